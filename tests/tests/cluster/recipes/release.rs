//! `examples/release`.

use std::os::unix::fs::PermissionsExt;

use pickbox_tests::cluster::Cluster;
use pickbox_tests::needs::lacks;

use super::host::WebHost;

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn only_a_whole_release_that_works_is_served() {
    if lacks(&["curl", "nginx", "pgrep", "php", "php-fpm", "rsync"]) {
        return;
    }
    let cluster = Cluster::start(2);
    let hosts = WebHost::all(&cluster);
    let mut services = Vec::new();
    for host in &hosts {
        services.push((host.start_runner(), host.start_nginx(&cluster), host.start_php(&cluster)));
        host.follow("release", "On each host");
        cluster.await_that("nginx has the site", |_| host.request("GET /", b"\r\n").is_ok());
    }
    let deploy = |name: &str, code: &str| {
        hosts[0].write("var/tmp/build/lib/a name.php", &format!("<?php echo '{name}';"));
        let index = format!("<?php require 'lib/a name.php'; {code}");
        hosts[0].write("var/tmp/build/index.php", &index);
        hosts[0].try_run(&hosts[0].commands_of("release", "Deploying"))
    };
    let await_pages = |text| hosts.iter().for_each(|host| host.await_page(&cluster, text));
    deploy("one", "echo 1;").unwrap();
    await_pages("one1");

    // A deployment that was interrupted after its first file.
    cluster.write(0, "site/lib/a name.php", "<?php echo 'half';");
    let wait = "pickbox flush /srv/shared/site; pickbox wait --all --hooks /srv/shared/site";
    let error = hosts[0].try_run(wait).unwrap_err();
    assert!(error.contains("The release is incomplete"), "{error}");
    let error = deploy("two", "echo (;").unwrap_err();
    assert!(error.contains("syntax error"), "{error}");
    let error = deploy("three", "http_response_code(403);").unwrap_err();
    assert!(error.contains("403"), "{error}");
    await_pages("one1");

    hosts[0].run("install -m 600 /dev/null /var/tmp/build/.env");
    deploy("four", "echo 4;").unwrap();
    await_pages("four4");
    assert_eq!(hosts[1].get("/.checksums").unwrap_err(), "status 404");
    assert_eq!(hosts[1].get("/.env").unwrap_err(), "status 404");
    let secret = hosts[1].path("var/www/site/.env").metadata().unwrap();
    assert_eq!(secret.permissions().mode() & 0o777, 0o640);

    hosts[1].follow("release", "Removing it");
    hosts[1].assert_no_recipe();
    deploy("five", "echo 5;").unwrap();
    hosts[1].await_page(&cluster, "four4");
    hosts[1].write("var/www/site/new.txt", "by hand");
    assert_eq!(hosts[1].get("/new.txt").as_deref(), Ok("by hand"));
}
