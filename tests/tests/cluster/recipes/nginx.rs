//! `examples/nginx`.

use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::{PermissionsExt, symlink};

use pickbox_tests::cluster::Cluster;
use pickbox_tests::needs::lacks;

use super::host::{KilledOnDrop, WebHost};
use crate::conflicts::web_server::WebProcess;

const PLAIN_SITE: &str = "server { listen 80; root /var/www/html; }";
/// It includes the files of Debian's package by relative paths.
const PHP_SITE: &str = r"server {
    listen 80;
    root /var/www/html;
    index index.php;
    location ~ \.php$ { include snippets/fastcgi-php.conf; fastcgi_pass unix:/run/php/php-fpm.sock; }
    location /api/ { include proxy_params; proxy_pass http://unix:/run/api.sock; }
}";
const DROP_IN: &str = "etc/systemd/system/nginx.service.d/live.conf";

/// Stops the nginx that `systemctl restart` has started, which is no child of the test.
struct StoppedOnDrop<'a>(&'a WebHost);

impl Drop for StoppedOnDrop<'_> {
    fn drop(&mut self) {
        let _ = self.0.try_run("systemctl stop nginx");
    }
}

/// Gives a host its default site, in Debian's way.
fn enable_site(host: &WebHost, site: &str) {
    let available = "etc/nginx/sites-available/default";
    host.write(available, &host.for_nginx(site));
    symlink(host.path(available), host.path("etc/nginx/sites-enabled/default")).unwrap();
}

/// Follows the README on all hosts. Returns their nginx and their runners.
pub(super) fn install(
    cluster: &Cluster,
    hosts: &[WebHost],
) -> (Vec<WebProcess>, Vec<KilledOnDrop>) {
    enable_site(&hosts[0], PLAIN_SITE);
    hosts[0].follow("nginx", "On one host");
    let install = |host: &WebHost| {
        let (packaged, runner) = (host.start_nginx(cluster), host.start_runner());
        let restarted = StoppedOnDrop(host);
        host.follow("nginx", "On each host");
        drop((restarted, packaged));
        (host.start_nginx(cluster), runner)
    };
    hosts.iter().map(install).unzip()
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_debian_site_with_php_is_served_after_the_recipe_and_after_each_failure_of_it() {
    if lacks(&["nginx", "pgrep", "php-fpm"]) {
        return;
    }
    let cluster = Cluster::start(2);
    let hosts = WebHost::all(&cluster);
    let mut services = Vec::new();
    for host in &hosts {
        enable_site(host, PHP_SITE);
        host.write("var/www/html/index.php", "<?php echo 6 * 7;");
        let started = (host.start_nginx(&cluster), host.start_php(&cluster), host.start_runner());
        services.push((StoppedOnDrop(host), started));
    }
    hosts[0].follow("nginx", "On one host");
    let paste = || hosts[0].try_run(&hosts[0].commands_of("nginx", "On each host"));
    let fails_with = |reason: &str| {
        let error = paste().unwrap_err();
        assert!(error.contains(reason), "{error}");
        assert!(!hosts[0].path(DROP_IN).exists());
        hosts[0].await_page(&cluster, "42");
    };
    let set_extra_site = |site: &str| {
        cluster.write(0, "nginx/sites/extra.conf", site);
        hosts[0].run("pickbox sync /srv/shared/nginx");
    };

    set_extra_site("include missing.conf;");
    fails_with("missing.conf");

    // This passes the check, and fails only at the start.
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    set_extra_site(&format!("server {{ listen {}; }}", taken.local_addr().unwrap()));
    fails_with("runs with its former configuration");

    set_extra_site("");
    for host in &hosts {
        host.follow("nginx", "On each host");
        assert!(host.path(DROP_IN).exists());
        host.await_page(&cluster, "42");
    }
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_linked_key_that_only_its_directory_protects_stays_private() {
    if lacks(&["nginx"]) {
        return;
    }
    let cluster = Cluster::start(1);
    let host = &WebHost::all(&cluster)[0];
    host.write("etc/ssl/private/keys/site.key", "secret");
    host.run(
        "chmod -R a+rX /etc/ssl/private /etc/nginx/snippets
         chmod 700 /etc/ssl/private
         ln -s /etc/ssl/private/keys/site.key /etc/nginx/site.key
         ln -s /etc/ssl/private/keys /etc/nginx/snippets/keys",
    );
    host.follow("nginx", "On one host");
    let mode = |path| cluster.path(0, path).metadata().unwrap().permissions().mode() & 0o777;
    let copies = ["nginx/site.key", "nginx/snippets/keys", "nginx/snippets"];
    assert_eq!(copies.map(mode), [0o600, 0o700, 0o755]);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_site_that_nginx_rejects_is_taken_out_again() {
    if lacks(&["nginx", "pgrep"]) {
        return;
    }
    let cluster = Cluster::start(1);
    let host = &WebHost::all(&cluster)[0];
    let _nginx = host.start_nginx(&cluster);
    host.commands_of("nginx", "After an edit");
    let add = |line: &str| {
        host.try_run(&format!("examples/nginx/add-site a.conf <<<'server {{ listen 80; {line} }}'"))
    };
    let site = || fs::read_to_string(host.path("etc/nginx/conf.d/a.conf")).ok();
    assert!(add("retrun 200 a;").unwrap_err().contains("unknown directive"));
    assert_eq!(site(), None);

    add("return 200 b;").unwrap();
    let good = site();
    add("retrun 200 c;").unwrap_err();
    assert_eq!(site(), good);
    host.await_page(&cluster, "b");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn an_edit_is_served_and_a_typo_or_a_failed_reload_is_reported() {
    if lacks(&["nginx", "pgrep"]) {
        return;
    }
    let cluster = Cluster::start(2);
    let hosts = WebHost::all(&cluster);
    let services = install(&cluster, &hosts);
    let edit = |line: &str| {
        let site = hosts[1].for_nginx(PLAIN_SITE).replace("server {", &format!("server {{ {line}"));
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

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn after_the_removal_nginx_has_the_last_edit_and_reads_its_usual_files() {
    if lacks(&["nginx", "pgrep"]) {
        return;
    }
    let cluster = Cluster::start(1);
    let hosts = WebHost::all(&cluster);
    let (host, _services) = (&hosts[0], install(&cluster, &hosts));
    let _restarted = StoppedOnDrop(host);
    cluster.write(0, "nginx/snippets/page.conf", "return 200 shared;");
    cluster.write(
        0,
        "nginx/sites/default.conf",
        host.for_nginx("server { listen 80; include snippets/page.conf; }"),
    );
    host.follow("nginx", "After an edit");

    // This passes the check, and fails only at the start.
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    host.write("etc/nginx/conf.d/extra.conf", "include extra/*;");
    host.write(
        "etc/nginx/extra/taken",
        &format!("server {{ listen {}; }}", taken.local_addr().unwrap()),
    );
    let error = host.try_run(&host.commands_of("nginx", "Removing it")).unwrap_err();
    assert!(error.contains("(nginx)") && error.contains("Nothing was changed"), "{error}");
    assert!(host.path(DROP_IN).exists());
    host.await_page(&cluster, "shared");

    host.run("rm /etc/nginx/extra/taken; examples/nginx/unshare-nginx");
    host.assert_no_recipe();
    host.await_page(&cluster, "shared");
    host.write(
        "etc/nginx/sites-available/default",
        &host.for_nginx("server { listen 80; return 200 own; }"),
    );
    host.run("examples/nginx/reload-nginx");
    host.await_page(&cluster, "own");
}
