//! `examples/nginx`.

use std::fs;
use std::net::TcpListener;

use pickbox_tests::cluster::Cluster;

use super::host::{KilledOnDrop, WebHost};
use crate::web_server::WebProcess;

/// Follows the README on all hosts. Returns their nginx and their runners.
pub(super) fn install(
    cluster: &Cluster,
    hosts: &[WebHost],
) -> (Vec<WebProcess>, Vec<KilledOnDrop>) {
    hosts[0].follow("nginx", "On one host");
    let install = |host: &WebHost| {
        let (packaged, runner) = (host.start_nginx(cluster), host.start_runner());
        host.follow("nginx", "On each host");
        drop(packaged);
        (host.start_nginx(cluster), runner)
    };
    hosts.iter().map(install).unzip()
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn an_edit_is_served_and_a_typo_or_a_failed_reload_is_reported() {
    let cluster = Cluster::start(2);
    let hosts = WebHost::all(&cluster);
    let services = install(&cluster, &hosts);
    let edit = |line: &str| {
        let site = fs::read_to_string(hosts[1].path("examples/nginx/config/sites/default.conf"));
        let site = site.unwrap().replace("server {", &format!("server {{ {line}"));
        cluster.write(1, "nginx/sites/default.conf", site);
        hosts[1].try_run(&hosts[1].commands_of("nginx", "After an edit"))
    };
    edit("return 200 new;").unwrap();
    let error = edit("retrun 200 newer;").unwrap_err();
    assert!(error.contains("unknown directive") && error.contains("retrun"), "{error}");
    for host in &hosts {
        host.await_page(&cluster, "new");
    }

    // `nginx -t` and `systemctl reload` both accept a port that is in use.
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let site = format!("server {{ listen {}; }}", taken.local_addr().unwrap());
    hosts[0].write("etc/nginx/conf.d/taken.conf", &site);
    let error = hosts[0].try_run("reload-nginx 1").unwrap_err();
    assert!(error.contains("nginx did not load the new configuration"), "{error}");

    // An nginx that is not running is no proof of a good configuration.
    drop(services);
    hosts[0].write("etc/nginx/conf.d/taken.conf", "retrun;");
    let error = hosts[0].try_run("reload-nginx").unwrap_err();
    assert!(error.contains("unknown directive"), "{error}");
}
