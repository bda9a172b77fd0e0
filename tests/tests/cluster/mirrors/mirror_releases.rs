//! Deployments on a mirror, under the requests of nginx.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use pickbox_tests::cluster::{Cluster, MirrorProcess, env_number, free_pair};
use pickbox_tests::needs::lacks;
use rustix::fs::{CWD, RenameFlags, renameat_with};

use crate::support::scripts::{change, run};

/// A web server, until it is dropped.
struct Nginx(Child, u16);

impl Drop for Nginx {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

impl Nginx {
    fn serve(cluster: &Cluster, root: &Path) -> Self {
        let ((port, _), home) = (free_pair(), cluster.root().join("nginx"));
        let kinds = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
        let temporary = kinds.map(|kind| format!("{kind}_temp_path {kind};")).concat();
        let settings = format!(
            "daemon off; master_process off; pid pid; error_log log; events {{}}
            http {{ access_log off; {temporary} server {{ listen 127.0.0.1:{port}; root {}; }} }}",
            root.display()
        );
        fs::create_dir(&home).unwrap();
        fs::write(home.join("conf"), settings).unwrap();
        let mut nginx = Command::new("nginx");
        nginx.env("PATH", "/usr/sbin:/usr/bin").args(["-c", "conf", "-p"]).arg(home);
        let nginx = Self(nginx.stdin(Stdio::null()).spawn().expect("nginx"), port);
        cluster.await_that("nginx serves the site", |_| nginx.get("a").is_ok());
        nginx
    }

    /// The release that a file is of.
    fn get(&self, path: &str) -> Result<u32, String> {
        let mut stream = TcpStream::connect(("127.0.0.1", self.1)).map_err(|it| it.to_string())?;
        let mut answer = String::new();
        write!(stream, "GET /{path} HTTP/1.0\r\n\r\n").unwrap();
        stream.read_to_string(&mut answer).unwrap();
        answer.rsplit_once("\r\n\r\n").and_then(|(_, body)| body.trim().parse().ok()).ok_or(answer)
    }

    /// Asks for the first and the last file of the site while `work` runs. Returns the number of requests.
    fn under_requests(&self, work: impl FnOnce()) -> usize {
        let is_over = AtomicBool::new(false);
        let ask = || {
            let (mut newest, mut count) = (0, 0);
            for path in
                ["a", "sub/z"].iter().cycle().take_while(|_| !is_over.load(Ordering::Acquire))
            {
                let release = self.get(path).unwrap();
                assert!(
                    release >= newest,
                    "{path} is of release {release}, after a file of {newest}"
                );
                (newest, count) = (release, count + 1);
                std::thread::sleep(Duration::from_micros(500));
            }
            count
        };
        std::thread::scope(|scope| {
            let asking = scope.spawn(ask);
            let worked = catch_unwind(AssertUnwindSafe(work));
            is_over.store(true, Ordering::Release);
            worked.unwrap();
            asking.join().unwrap()
        })
    }
}

fn write_release(cluster: &Cluster, path: &str, release: u32) {
    fs::create_dir_all(cluster.path(0, path).join("sub")).unwrap();
    for name in (0..10).map(|number| format!("f{number}")).chain(["a", "sub/z"].map(str::to_owned))
    {
        cluster.write(0, &format!("{path}/{name}"), release.to_string());
    }
}

/// The releases of one test. `make test-releases` has more.
fn release_count() -> u32 {
    env_number("RELEASES", 12).try_into().unwrap()
}

/// Deploys releases with `switch`, which gets the number of the one at `next`. The mirror has `source`, and nginx serves
/// `served` of it.
fn deploy([source, served, next]: [&str; 3], count: u32, switch: impl Fn(&Cluster, u32)) {
    let cluster = Cluster::start(2);
    write_release(&cluster, "site/www", 0);
    change(&cluster, 0, "ln -s www site/current");
    let mut mirror = MirrorProcess::new(&cluster, "edge", source);
    mirror.start(&[]);
    let nginx = Nginx::serve(&cluster, &mirror.folder.join(served));
    run(&cluster, 0, "pickbox wait --mirrors");
    let requests = nginx.under_requests(|| {
        for release in 1..=count {
            write_release(&cluster, next, release);
            // A release that is switched to at once arrives in the same step.
            if release % 2 == 0 {
                cluster.await_flushed();
            }
            switch(&cluster, release);
            cluster.await_that("the release is served", |_| nginx.get("a") == Ok(release));
        }
    });
    assert!(requests > 100, "{requests} requests");
    run(&cluster, 0, "pickbox flush; pickbox wait --mirrors");
    mirror.await_equal_to(&cluster, &cluster.path(0, source));
    assert!(!mirror.state.join("aside").exists());
}

fn exchange(cluster: &Cluster, _: u32) {
    let [next, www] = ["site/next", "site/www"].map(|path| cluster.path(0, path));
    renameat_with(CWD, &next, CWD, &www, RenameFlags::EXCHANGE).unwrap();
    change(cluster, 0, "pickbox flush; rm -r site/next");
}

#[test]
#[ignore = "real daemons"]
fn no_request_fails_while_a_directory_is_exchanged() {
    if lacks(&["nginx"]) {
        return;
    }
    deploy(["site", "www", "site/next"], release_count(), exchange);
}

#[test]
#[ignore = "real daemons"]
fn no_request_fails_while_the_mirrored_directory_is_exchanged() {
    if lacks(&["nginx"]) {
        return;
    }
    deploy(["site/www", "", "site/next"], release_count(), exchange);
}

#[test]
#[ignore = "real daemons"]
fn no_request_fails_while_a_link_is_switched() {
    if lacks(&["nginx"]) {
        return;
    }
    deploy(["site", "current", "site/next"], release_count(), |cluster, release| {
        let old = release.saturating_sub(2);
        let script = format!(
            "cd site; mv next r{release}; ln -s r{release} link; mv -T link current; rm -rf r{old}"
        );
        change(cluster, 0, &script);
    });
}

/// A member has a gap here. The mirror waits for the second rename.
#[test]
#[ignore = "real daemons"]
fn no_request_fails_between_two_renames() {
    if lacks(&["nginx"]) {
        return;
    }
    for [source, served] in [["site", "www"], ["site/www", ""]] {
        deploy([source, served, "next"], 5, |cluster, _| {
            change(
                cluster,
                0,
                "mv site/www old; sleep 0.2; mv next site/www; pickbox flush; rm -r old",
            );
        });
    }
}

#[test]
#[ignore = "real daemons"]
fn a_mirror_keeps_its_tree_unless_its_directory_is_deleted() {
    let cluster = Cluster::start(2);
    write_release(&cluster, "www", 1);
    let mut mirror = MirrorProcess::new(&cluster, "edge", "www");
    mirror.start(&[]);
    mirror.await_equal_to(&cluster, &cluster.path(0, "www"));
    for (script, why) in [("mv www v1", "was renamed"), ("ln -s v1 www", "is a symlink")] {
        change(&cluster, 0, script);
        cluster.await_that(why, |cluster| cluster.pickbox(1, &["mirrors"]).0.contains(why));
        cluster.assert_prints(0, &["wait", "--mirrors", "--timeout", "1"], 1, &[why]);
        mirror.await_equal_to(&cluster, &cluster.path(0, "v1"));
    }
    let fetched = mirror.fetched_bytes();
    change(&cluster, 0, "rm www; mv v1 www; pickbox flush; pickbox wait --mirrors");
    assert_eq!(mirror.fetched_bytes(), fetched);
    change(&cluster, 0, "mv www ../gone; pickbox flush; pickbox wait --mirrors");
    assert_eq!(fs::read_dir(&mirror.folder).unwrap().count(), 0);
}
