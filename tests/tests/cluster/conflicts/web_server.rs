//! Conflict copies under a real nginx with PHP.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use pickbox_tests::cluster::{Cluster, Signal, free, http};
use pickbox_tests::needs::{find, lacks};

/// A server that ends with the test.
pub(crate) struct WebProcess(pub(crate) Child);

impl Drop for WebProcess {
    fn drop(&mut self) {
        // With SIGKILL, php-fpm would leave its worker behind.
        let _ =
            rustix::process::kill_process(rustix::process::Pid::from_child(&self.0), Signal::TERM);
        let _ = self.0.wait();
    }
}

/// nginx with its files in `home`, and these lines in its `http` block.
fn nginx(home: &Path, lines: &str) -> Command {
    let at = home.display();
    let kinds = ["client_body", "fastcgi", "proxy", "uwsgi", "scgi"];
    let temporary = kinds.map(|kind| format!("{kind}_temp_path {at}/tmp;")).concat();
    let settings = format!(
        "daemon off; master_process off; pid {at}/nginx.pid; error_log stderr; events {{}}
         http {{ access_log off; {temporary} {lines} }}"
    );
    fs::write(home.join("nginx.conf"), settings).unwrap();
    let mut command = Command::new(find("nginx").unwrap());
    command.args(["-e", "stderr", "-c"]).arg(home.join("nginx.conf")).stdin(Stdio::null());
    command
}

fn start_php(home: &Path, port: u16) -> WebProcess {
    let settings = format!(
        "[global]\nerror_log = {}/php.log\ndaemonize = no\n\
         [www]\nlisten = 127.0.0.1:{port}\npm = static\npm.max_children = 1\n",
        home.display()
    );
    fs::write(home.join("php.conf"), settings).unwrap();
    let mut command = Command::new(find("php-fpm").unwrap());
    command.args(["--allow-to-run-as-root", "--fpm-config"]).arg(home.join("php.conf"));
    WebProcess(command.stdin(Stdio::null()).spawn().unwrap())
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_copy_of_a_script_is_run_and_its_source_is_not_served() {
    if lacks(&["nginx", "php-fpm"]) {
        return;
    }
    let cluster = Cluster::start(3);
    let save = |node, path: &str| {
        cluster.write(node, path, format!("<?php $password = 'secret'; echo 'run', {node};"));
    };
    save(2, "wp-config.php");
    cluster.make_conflicts(&["wp-config.php"], save);

    let (address, php) = (SocketAddr::from(([127, 0, 0, 1], free())), free());
    let site = format!(
        "server {{ listen {address}; root {};
           location ~ \\.php$ {{ include /etc/nginx/fastcgi.conf; fastcgi_pass 127.0.0.1:{php}; }} }}",
        cluster.folder(2).display()
    );
    let _php = start_php(cluster.root(), php);
    let _nginx = WebProcess(nginx(cluster.root(), &site).spawn().unwrap());
    let get =
        |name: &str| http::get(address, &format!("/{name}"), "").ok().map(|answer| answer.body);
    cluster.await_that("PHP answers", |_| {
        get("wp-config.php").is_some_and(|body| body.contains("run0"))
    });
    let names = fs::read_dir(cluster.folder(2)).unwrap().map(|entry| entry.unwrap().file_name());
    let bodies: Vec<_> = names.map(|name| get(name.to_str().unwrap()).unwrap()).collect();
    assert!(bodies.iter().any(|body| body.contains("run1")), "{bodies:?}");
    assert!(!bodies.iter().any(|body| body.contains("secret")), "{bodies:?}");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_hidden_copy_does_not_stop_nginx() {
    if lacks(&["nginx"]) {
        return;
    }
    let cluster = Cluster::start(3);
    cluster.assert_prints(0, &["rule", "set", "/hidden", "conflicts=hidden"], 0, &[]);
    let port = free();
    let save = |node, path: &str| {
        cluster.write(
            node,
            path,
            format!("server {{ listen 127.0.0.1:{port} default_server; }} # {node}\n"),
        );
    };
    let paths = ["hidden/shop.conf", "plain/shop.conf"];
    for path in paths {
        fs::create_dir(cluster.path(2, path).parent().unwrap()).unwrap();
        save(2, path);
    }
    cluster.make_conflicts(&paths, save);
    assert_eq!(cluster.conflict_copies("hidden"), [".shop.conf.conflict-node2-N.conf"]);
    for (pattern, is_valid) in
        [("hidden/*", true), ("hidden/*.conf", true), ("plain/*.conf", true), ("plain/*", false)]
    {
        let include = format!("include {};", cluster.path(2, pattern).display());
        let output = nginx(cluster.root(), &include).arg("-t").output().unwrap();
        assert_eq!(output.status.success(), is_valid, "{pattern}: {output:?}");
    }
}
