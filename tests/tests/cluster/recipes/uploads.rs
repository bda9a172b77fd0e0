//! `examples/uploads`. `ROUNDS=20` makes 120 reads in each test.

use std::fs;

use pickbox_tests::cluster::{Cluster, env_number, free};
use pickbox_tests::needs::lacks;

use super::host::{WORKERS, WebHost};
use crate::conflicts::web_server::WebProcess;
use crate::guarantees::files::noise;

const SIZES: [usize; 3] = [20 << 10, 500 << 10, 5 << 20];

fn install(cluster: &Cluster, hosts: &[WebHost], heading: &str) -> Vec<[WebProcess; 2]> {
    hosts[0].follow("uploads", "On one host");
    let install = |host: &WebHost| {
        let services = [host.start_nginx(cluster), host.start_php(cluster)];
        host.follow("uploads", heading);
        cluster.await_that("nginx has the site", |_| host.request("GET /", b"\r\n").is_ok());
        services
    };
    hosts.iter().map(install).collect()
}

/// Uploads a file, which must succeed. Returns its address, and the messages of nginx and PHP.
fn upload(host: &WebHost, content: &[u8]) -> (String, String) {
    let start = "--edge\r\nContent-Disposition: form-data; name=\"file\"; filename=\"a\"\r\n\r\n";
    let form = [start.as_bytes(), content, b"\r\n--edge--\r\n"].concat();
    let fields = format!(
        "Content-Type: multipart/form-data; boundary=edge\r\nContent-Length: {}\r\n\r\n",
        form.len()
    );
    let answer = host.request("POST /upload.php", &[fields.as_bytes(), &form].concat());
    let (status, path) = answer.unwrap();
    let path = String::from_utf8(path).unwrap();
    let log = fs::read_to_string(host.path("var/log/nginx/error.log")).unwrap();
    assert_eq!(status, 201, "{path}\n{log}");
    (path.trim().to_owned(), log)
}

/// Uploads a file through one host and reads it at once through the others. Returns their statuses.
fn upload_and_read(hosts: &[WebHost], writer: usize, content: &[u8]) -> Vec<u16> {
    let (path, log) = upload(&hosts[writer], content);
    // The application logs a wait that fails, and goes on.
    assert!(!log.contains("PHP message"), "{log}");
    let read = |reader: usize| {
        let (status, body) = hosts[reader].request(&format!("GET {path}"), b"\r\n").unwrap();
        assert!(status != 200 || body == content, "{path} has other bytes");
        status
    };
    (0..hosts.len()).filter(|reader| *reader != writer).map(read).collect()
}

fn assert_all_reads_succeed(hosts: &[WebHost]) {
    let mut statuses = Vec::new();
    for round in 0..env_number("ROUNDS", 1) {
        for (number, size) in SIZES.into_iter().enumerate() {
            let content = noise(u64::try_from(round * SIZES.len() + number + 1).unwrap(), size);
            statuses.extend(upload_and_read(hosts, (round + number) % hosts.len(), &content));
        }
    }
    assert_eq!(statuses, vec![200; statuses.len()]);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn no_read_misses_an_upload_when_the_application_waits() {
    if lacks(&["nginx", "pgrep", "php-fpm"]) {
        return;
    }
    let cluster = Cluster::start(3);
    let mut hosts = WebHost::all(&cluster);
    for host in &mut hosts {
        // On a loaded machine a transfer can take longer than the default timeouts.
        host.replace("--timeout=10s", "--timeout=2m");
        host.write("etc/nginx/conf.d/patience.conf", "fastcgi_read_timeout 2m;");
    }
    let _services = install(&cluster, &hosts, "The application waits");
    assert_all_reads_succeed(&hosts);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn uploads_succeed_while_one_of_two_servers_is_dead() {
    if lacks(&["nginx", "pgrep", "php-fpm"]) {
        return;
    }
    let mut cluster = Cluster::start(2);
    let hosts = WebHost::all(&cluster);
    let _services = install(&cluster, &hosts, "The application waits");
    cluster.kill(1);
    let (path, log) = upload(&hosts[0], b"alone");
    assert!(log.contains("is not on all hosts yet"), "{log}");
    assert_eq!(hosts[0].get(&path).as_deref(), Ok("alone"));

    // Nor does the survivor need its own daemon.
    cluster.kill(0);
    upload(&hosts[0], b"without a daemon");
    cluster.restart(0);
    cluster.restart(1);
    cluster.await_that("the other server has it", |_| hosts[1].get(&path).is_ok());
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn no_read_misses_an_upload_when_nginx_asks_the_other_hosts() {
    if lacks(&["nginx", "pgrep", "php-fpm"]) {
        return;
    }
    let cluster = Cluster::start(3);
    let (mut hosts, ports) = (WebHost::all(&cluster), [free(), free(), free()]);
    for (host, own) in hosts.iter_mut().zip(ports) {
        host.replace("listen 8180", &format!("listen 127.0.0.1:{own}"));
        host.replace("10.0.0.0/24", "127.0.0.1");
        for (number, port) in (1..).zip(ports) {
            host.replace(&format!("10.0.0.{number}:8180"), &format!("127.0.0.1:{port}"));
        }
    }
    let mut services = install(&cluster, &hosts, "nginx asks the other hosts");
    assert_all_reads_succeed(&hosts);

    // This file is certain to be on one host only.
    cluster.assert_prints(0, &["pause", "for a test"], 0, &[]);
    assert_eq!(upload_and_read(&hosts, 0, b"only here"), [200, 200]);

    // A file that no host has costs one request to each.
    assert_eq!(hosts[0].get("/uploads/nowhere").unwrap_err(), "status 404");
    let asked = |host: &WebHost| {
        let log = fs::read_to_string(host.path("var/log/nginx/access.log")).unwrap();
        log.matches("/uploads/nowhere").count()
    };
    cluster.await_that("each host was asked once", |_| hosts.iter().map(asked).eq([2, 1, 1]));

    // The hosts are asked in another order each time.
    drop(services.pop());
    for _ in 0..3 {
        assert_eq!(upload_and_read(&hosts[..2], 0, b"while a host is down"), [200]);
        assert_eq!(hosts[1].get("/uploads/nowhere").unwrap_err(), "status 404");
    }
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn uploads_need_no_daemon_after_the_recipe_is_removed() {
    if lacks(&["nginx", "pgrep", "php-fpm"]) {
        return;
    }
    let mut cluster = Cluster::start(1);
    let hosts = WebHost::all(&cluster);
    let _services = install(&cluster, &hosts, "The application waits");
    let (earlier, _) = upload(&hosts[0], b"earlier");
    hosts[0].follow("uploads", "Removing it");
    cluster
        .await_that("the old workers are gone", |_| hosts[0].workers("run/nginx.pid") == WORKERS);
    cluster.kill(0);
    let (later, log) = upload(&hosts[0], b"later");
    assert!(!log.contains("PHP message"), "{log}");
    assert_eq!([earlier, later].map(|path| hosts[0].get(&path).unwrap()), ["earlier", "later"]);
}
