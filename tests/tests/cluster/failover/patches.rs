//! A large file that changes in place costs what has changed, and keeps every promise.

use std::fs;
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::process::Child;

use pickbox_store::content_id::ContentId;
use pickbox_tests::cluster::{Cluster, MirrorProcess, env_number};
use pickbox_tests::needs::lacks;

use super::pinned::work;
use super::services::{await_service, own, stop};
use crate::locks::{await_file, finish, start};

const FLAGS: &str = "--ttl 60 --max-pause 20s --no-readers";
const TABLE: &str = "app/table";
const SIZE: u64 = 8 << 20;

/// A service on the first node that keeps a table open, and a standby on the second. The third only has the folder.
struct Site {
    cluster: Cluster,
    owners: Vec<Child>,
    changes: u64,
}

impl Site {
    fn start(flags: &[&str]) -> Self {
        let cluster = Cluster::start_with(3, flags);
        let service = r#"exec 3<>"$F/app/table"; while sleep 0.05; do [ -e job ] && (cd "$F/app"; sh) <job && rm job; done"#;
        let first = own(&cluster, 0, FLAGS, service);
        await_service(&cluster, "node1", &[]);
        let second = own(&cluster, 1, FLAGS, service);
        await_service(&cluster, "node1", &["node2"]);
        // A supervisor declares this only after it stands by. Until then, its host patches copies.
        cluster.await_that("a standby without readers", |cluster| {
            let writers = cluster.status(1).map(|it| it.writers).unwrap_or_default();
            writers.iter().flat_map(|it| &it.service).any(|it| it.without_readers.contains("node2"))
        });
        work(&cluster, 0, &format!("seq 9999999 | head -c {SIZE} >>table"));
        let mut site = Self { cluster, owners: vec![second, first], changes: 0 };
        site.change();
        site
    }

    /// Overwrites a few bytes on the writer, and returns the table.
    fn write(&mut self, text: &str) -> Vec<u8> {
        self.changes += 1;
        let place = self.changes * 100_000;
        work(
            &self.cluster,
            0,
            &format!("echo {text} | dd of=table bs=1 seek={place} conv=notrunc status=none"),
        );
        self.cluster.read(0, TABLE).unwrap()
    }

    /// The same, until all nodes have it.
    fn change(&mut self) -> Vec<u8> {
        let table = self.write("changed");
        self.cluster.await_content(TABLE, &table);
        table
    }

    fn moment(&self) -> String {
        format!("@{}", finish(start(&self.cluster, 0, r#""$P" flush $A"#), 0, "").trim())
    }

    fn exported(&self, node: usize, moment: &str) -> Vec<u8> {
        let to = format!("out{node}{moment}");
        finish(
            start(&self.cluster, node, &format!(r#""$P" export $A app --at {moment} --to {to}"#)),
            0,
            "",
        );
        fs::read(self.cluster.root().join(to).join("table")).unwrap()
    }

    /// The files of a node's patches.
    fn patches(&self, node: usize) -> Vec<PathBuf> {
        let state = self.cluster.status(node).unwrap().state_dir.unwrap();
        let search = format!("find {state} -path '*/patches/*' -type f");
        let found = finish(start(&self.cluster, node, &search), 0, "");
        assert!(!found.is_empty(), "{search}");
        found.lines().map(PathBuf::from).collect()
    }

    fn end(self) {
        self.owners.into_iter().for_each(stop);
        self.cluster.await_converged();
        assert_eq!(self.cluster.fsck(), [""; 0]);
    }
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_standby_writes_in_place_and_every_recent_cut_can_be_read() {
    let mut site = Site::start(&[]);
    site.change();
    site.cluster.assert_prints(0, &["sync"], 0, &[]);
    let inode = |site: &Site| fs::metadata(site.cluster.path(1, TABLE)).unwrap().ino();
    let (before, read) = (inode(&site), site.cluster.daemon(1).bytes_read());
    // A reader of the standby's file would make it patch a copy, so the test waits without looking.
    let mut cut = |_| {
        let table = site.write("changed");
        site.cluster.assert_prints(0, &["sync"], 0, &[]);
        (table, site.moment())
    };
    let cuts: Vec<_> = (0..8).map(&mut cut).collect();
    assert!(site.cluster.daemon(1).bytes_read() - read < SIZE, "the standby has read the file");
    assert_eq!(inode(&site), before);
    for (node, (table, moment)) in (0..3).cycle().zip(&cuts) {
        assert!(site.exported(node, moment) == *table, "{moment}");
    }
    let (table, moment) = &cuts[2];
    site.cluster.assert_prints(0, &["service", "stop", "app"], 0, &[]);
    let restore = ["restore", "app", "--at", moment, "--dry-run"];
    site.cluster.assert_prints(0, &restore, 0, &["the service would lose what it wrote after"]);
    site.cluster.assert_prints(0, &restore[..4], 0, &[]);
    site.cluster.await_content(TABLE, table);
    site.cluster.assert_prints(0, &["service", "start", "app"], 0, &[]);
    site.change();
    site.end();
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn released_requests_and_mirrors_get_the_sha256_of_the_file() {
    let mut site = Site::start(&[]);
    let mut mirror = MirrorProcess::new(&site.cluster, "edge", "app");
    mirror.start(&[]);
    let table = site.change();
    let sha256 = ContentId::of(&table).to_string();
    let tree = format!("TREE app {} all", site.moment().trim_start_matches('@'));
    for (node, line) in [(0, "STAT app/table"), (1, "LIST app"), (0, &tree)] {
        let answer = site.cluster.ask(node, line).unwrap();
        assert!(answer.contains(&sha256), "{line}: {answer}");
    }
    site.cluster.assert_prints(1, &["stat", "--json", TABLE], 0, &[&sha256]);
    mirror.await_equal_to(&site.cluster, &site.cluster.path(0, "app"));
    site.end();
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_current_version_has_its_sha256_and_the_others_have_it_on_request() {
    let mut site = Site::start(&[]);
    let from = site.moment().trim_start_matches('@').to_owned();
    let [older, current] = [site.change(), site.change()].map(|it| ContentId::of(&it).to_string());
    let cluster = &site.cluster;
    // Each node has to compute the sums for itself.
    cluster.assert_prints(0, &["find-content", &current], 0, &[TABLE, &current]);
    cluster.assert_prints(0, &["find-content", &older], 1, &[]);
    let log = cluster.pickbox(1, &["log", "--json", "app"]).0;
    assert!(log.contains(&current) && !log.contains(&older), "{log}");
    cluster.assert_prints(1, &["log", "--json", "--sha256", TABLE], 0, &[&current, &older]);
    cluster.assert_prints(1, &["find-content", &older], 0, &[TABLE]);

    let watch = format!(r#"exec "$P" watch $A --json --sha256 --from {from} {TABLE} >watched"#);
    let mut watch = start(cluster, 0, &watch);
    cluster.await_that("both sums", |it| {
        let watched = fs::read_to_string(it.root().join("watched")).unwrap_or_default();
        watched.contains(&older) && watched.contains(&current)
    });
    watch.kill().unwrap();
    watch.wait().unwrap();
    site.end();
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_scrub_repairs_a_patch_and_a_patched_file_from_another_host() {
    let mut site = Site::start(&[]);
    let (table, moment) = (site.change(), site.moment());
    site.change();
    for patch in site.patches(1) {
        let mut bytes = fs::read(&patch).unwrap();
        *bytes.last_mut().unwrap() ^= 1;
        fs::remove_file(&patch).unwrap();
        fs::write(patch, bytes).unwrap();
    }
    let (report, _) = site.cluster.pickbox(1, &["scrub"]);
    assert!(report.contains("corrupt") && !report.contains(" 0 corrupt"), "{report}");
    site.cluster.await_that("the repair", |it| {
        it.pickbox(1, &["scrub"]).0.contains(" 0 repaired, 0 problems")
    });
    site.change();
    assert!(site.exported(1, &moment) == table);
    site.end();
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn forget_reaches_the_patches_of_all_hosts() {
    let mut site = Site::start(&[]);
    site.write("secret");
    let moment = site.moment();
    site.changes -= 1;
    let table = site.change();
    site.cluster.assert_prints(0, &["service", "stop", "app"], 0, &[]);
    site.cluster.assert_prints(0, &["forget", TABLE], 0, &[]);
    for node in 0..3 {
        assert!(site.patches(node).len() <= 1, "{:?}", site.patches(node));
        site.cluster.assert_prints(node, &["get", &format!("{TABLE}{moment}")], 1, &[]);
    }
    site.cluster.await_content(TABLE, table);
    site.cluster.assert_prints(0, &["service", "start", "app"], 0, &[]);
    site.change();
    site.end();
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_standby_that_was_away_catches_up_and_takes_over() {
    let mut site = Site::start(&[]);
    site.cluster.kill(1);
    let table = ["one", "two", "three"].map(|text| site.write(text))[2].clone();
    site.cluster.restart(1);
    site.cluster.await_content(TABLE, &table);
    await_service(&site.cluster, "node1", &["node2"]);
    site.cluster.assert_prints(0, &["service", "move", "app", "node2"], 0, &[]);
    work(&site.cluster, 1, "echo moved | dd of=table conv=notrunc status=none");
    site.cluster.await_content(TABLE, [b"moved\n", &table[6..]].concat());
    site.owners.reverse();
    site.end();
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_cut_that_waits_for_an_upload_beyond_the_promise_is_a_problem() {
    let cluster = Cluster::start_with(3, &["--bulk-rate=64K"]);
    let mut owner = own(
        &cluster,
        0,
        FLAGS,
        r#"head -c 30M /dev/urandom >upload; mv upload "$F/app"; exec sleep 600"#,
    );
    cluster.await_that("the problem", |it| {
        it.pickbox(0, &["status"]).0.contains(" s behind with sending the changes")
    });
    owner.kill().unwrap();
    owner.wait().unwrap();
}

/// `EXERCISER` is a command that takes a file, and prints a line for each change. It stands still while its pipe is full.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn an_exercised_file_is_equal_on_all_hosts_after_each_cut() {
    if lacks(&["python3"]) {
        return;
    }
    let cluster = Cluster::start(3);
    fs::write(cluster.root().join("scribbler.py"), include_str!("scribbler.py")).unwrap();
    finish(start(&cluster, 0, "mkfifo lines"), 0, "");
    let command = std::env::var("EXERCISER").unwrap_or("python3 scribbler.py".to_owned());
    let service =
        format!(r#"{command} "$F/app/table" >lines 2>&1 & echo $! >draft; mv draft pid; wait"#);
    let first = own(&cluster, 0, FLAGS, &service);
    await_file(&cluster, "pid");
    let mut lines = fs::File::open(cluster.root().join("lines")).unwrap();
    let pid = fs::read_to_string(cluster.root().join("pid")).unwrap();
    let second = own(&cluster, 1, FLAGS, "exec sleep 600");
    await_service(&cluster, "node1", &["node2"]);
    let mut former = None;
    for cut in 0..env_number("CUTS", 10) {
        lines.read_exact(&mut [0; 8_192]).unwrap();
        cluster.await_that("a full pipe", |_| {
            fs::read_to_string(format!("/proc/{}/wchan", pid.trim())).unwrap().contains("pipe_w")
        });
        cluster.assert_prints(0, &["sync"], 0, &[]);
        let table = cluster.read(0, TABLE);
        assert!(
            table != former && (1..3).all(|node| cluster.read(node, TABLE) == table),
            "cut {cut}"
        );
        former = table;
    }
    stop(second);
    stop(first);
}
