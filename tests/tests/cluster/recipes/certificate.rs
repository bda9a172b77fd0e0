//! `examples/certificate`.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use pickbox_tests::cluster::{Cluster, free};
use pickbox_tests::needs::lacks;

use super::host::WebHost;

const LINEAGE: &str = "/etc/letsencrypt/live/www.example.org";

/// Makes a certificate with this serial number, and files it as certbot does.
fn renew(host: &WebHost, number: u32) {
    host.run(&format!(
        "mkdir -p {LINEAGE} /etc/letsencrypt/archive/www.example.org
         cd {LINEAGE}
         archive=../../archive/www.example.org
         openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -set_serial {number} \
             -subj /CN=www.example.org -keyout $archive/privkey{number}.pem -out $archive/fullchain{number}.pem
         ln -sf $archive/privkey{number}.pem privkey.pem
         ln -sf $archive/fullchain{number}.pem fullchain.pem"
    ));
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_renewed_certificate_goes_live_only_with_its_key() {
    if lacks(&["curl", "nginx", "openssl", "pgrep"]) {
        return;
    }
    let cluster = Cluster::start(2);
    let (mut hosts, ports) = (WebHost::all(&cluster), [free(), free()]);
    renew(&hosts[0], 1);
    hosts[0].follow("certificate", "On the host with certbot");
    let mut services = Vec::new();
    for (host, port) in hosts.iter_mut().zip(ports) {
        host.replace("listen 443", &format!("listen 127.0.0.1:{port}"));
        services.push((host.start_runner(), host.start_nginx(&cluster)));
        host.follow("certificate", "On each host");
    }
    let await_serial = |numbers: [u32; 2]| {
        for (port, number) in ports.into_iter().zip(numbers) {
            let ask =
                format!("openssl s_client -connect 127.0.0.1:{port} | openssl x509 -noout -serial");
            let is_served = |printed: String| printed.contains(&format!("serial=0{number}\n"));
            cluster.await_that("the certificate is served", |_| {
                hosts[0].try_run(&ask).is_ok_and(is_served)
            });
        }
    };
    await_serial([1, 1]);

    // The scripts of a site on port 80 must not be served as text on this port.
    hosts[0].write("var/www/html/config.php", "<?php $password = 1;");
    let url = format!("https://127.0.0.1:{}/config.php", ports[0]);
    let status = hosts[0].try_run(&format!("curl -sk -o /dev/null -w '%{{http_code}}' {url}"));
    assert_eq!(status.as_deref(), Ok("404"));

    // Half of a renewal.
    let live_chain =
        || fs::read(hosts[1].path("etc/ssl/live/www.example.org/fullchain.pem")).unwrap();
    let before = live_chain();
    renew(&hosts[0], 2);
    let error = hosts[0].try_run(&format!(
        "cp {LINEAGE}/fullchain.pem /srv/shared/tls/www.example.org/
         pickbox flush /srv/shared/tls
         pickbox wait --all --hooks /srv/shared/tls"
    ));
    assert!(error.as_ref().unwrap_err().contains("the key does not match"), "{error:?}");
    assert!(hosts[1].try_run("pickbox wait --hooks /srv/shared/tls").is_err());
    assert_eq!(live_chain(), before);

    hosts[0].run(&format!(
        "RENEWED_LINEAGE={LINEAGE} /etc/letsencrypt/renewal-hooks/deploy/publish-certificate"
    ));
    await_serial([2, 2]);
    let key = hosts[1].path("etc/ssl/live/www.example.org/privkey.pem").symlink_metadata().unwrap();
    assert_eq!(key.permissions().mode(), 0o100_600, "a private file, and no symlink");

    hosts[1].follow("certificate", "Removing it");
    hosts[0].follow("certificate", "Removing it from the host with certbot");
    hosts.iter().for_each(WebHost::assert_no_recipe);
    renew(&hosts[0], 3);
    hosts[0].run("for hook in /etc/letsencrypt/renewal-hooks/deploy/*; do $hook; done");
    hosts[1].run("examples/nginx/reload-nginx");
    await_serial([3, 2]);
}
