//! A large file that changes in place costs what has changed, and keeps every promise.

use std::fs;
use std::io::Read;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::process::Child;

use pickbox_tests::cluster::{Cluster, MirrorProcess, SmallDisk, env_number};
use pickbox_tests::needs::{ROOT, lacks};
use pickbox_types::content_id::ContentId;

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
        Self::on(Cluster::start_with(3, flags))
    }

    fn on(cluster: Cluster) -> Self {
        let service = r#"exec 3<>"$F/app/table"; while sleep 0.05; do [ -e job ] && (cd "$F/app"; sh) <job && rm job; done"#;
        let first = own(&cluster, 0, FLAGS, service);
        await_service(&cluster, "node1", &[]);
        let second = own(&cluster, 1, FLAGS, service);
        await_service(&cluster, "node1", &["node2"]);
        // Until a host has applied the declarations, it patches copies.
        cluster.await_that("a standby without readers", |cluster| {
            let writers = cluster.status(1).map_or_default(|it| it.writers);
            writers.iter().flat_map(|it| &it.service).any(|it| it.without_readers.len() == 2)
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
fn a_host_without_the_service_writes_in_place() {
    let mut site = Site::start(&[]);
    let keeps_inode = |site: &mut Site| {
        let inode = |site: &Site| fs::metadata(site.cluster.path(2, TABLE)).unwrap().ino();
        site.cluster.assert_prints(0, &["sync"], 0, &[]);
        let before = inode(site);
        let table = site.write("changed");
        site.cluster.assert_prints(0, &["sync"], 0, &[]);
        assert!(site.cluster.read(2, TABLE) == Some(table));
        inode(site) == before
    };
    assert!(keeps_inode(&mut site));
    let former = ["rule", "set", "/app", "defaults=0.6"];
    site.cluster.assert_prints(0, &former, 1, &["behaviour of an earlier release"]);
    site.end();
}

#[test]
#[ignore = "needs built daemons and root: make test-cluster"]
fn cuts_do_not_fragment_a_file_on_xfs() {
    if lacks(&[ROOT, "mkfs.xfs", "filefrag"]) {
        return;
    }
    let mut cluster = Cluster::start(3);
    let disk = SmallDisk::formatted(&cluster.root().join("xfs"), 4_000, &["mkfs.xfs", "-q"]);
    cluster.move_to(0, &disk);
    cluster.await_members();
    let mut site = Site::on(cluster);
    let extents = |site: &Site| -> u64 {
        let count = r#"filefrag -s "$F/app/table" | awk '{ print $(NF - 2) }'"#;
        finish(start(&site.cluster, 0, count), 0, "").trim().parse().unwrap()
    };
    site.change();
    let before = extents(&site);
    // Only a write that meets a clone makes an extent, so these go on during the cuts.
    let scribble = "page=$(shuf -i 0-2047 -n 1); echo $page | dd of=table bs=4k seek=$page conv=notrunc status=none";
    work(&site.cluster, 0, &format!("while [ ! -e enough ]; do {scribble}; done &"));
    for _ in 0..10 {
        site.moment();
    }
    work(&site.cluster, 0, "touch enough");
    site.moment();
    assert_eq!(extents(&site), before);
    site.end();
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_former_writer_keeps_the_commits_that_were_only_in_its_wal() {
    if lacks(&["sqlite3"]) {
        return;
    }
    let mut site = Site::start(&[]);
    let commit = |site: &Site, node, statements: &str| {
        work(
            &site.cluster,
            node,
            &format!(r#"sqlite3 db ".dbconfig no_ckpt_on_close on" "{statements}""#),
        );
        site.cluster.assert_prints(node, &["sync"], 0, &[]);
    };
    let rows = "create table t as select value as id, 0 as mark, randomblob(3000) from generate_series(1, 300)";
    commit(&site, 0, &format!("pragma journal_mode=wal; {rows}; pragma wal_checkpoint(truncate)"));
    for id in [50, 100, 150] {
        commit(&site, 0, &format!("update t set mark = 1 where id = {id}"));
    }
    site.cluster.assert_prints(0, &["service", "move", "app", "node2"], 0, &[]);
    commit(&site, 1, "update t set mark = 1 where id = 250");

    let marked = r#"sqlite3 "$F/app/db" "select sum(id) from t where mark""#;
    assert_eq!(finish(start(&site.cluster, 0, marked), 0, "").trim(), "550");
    site.owners.reverse();
    site.owners.into_iter().for_each(stop);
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
    site.patches(1).iter().for_each(|patch| damage(patch));
    let (report, _) = site.cluster.pickbox(1, &["scrub"]);
    assert!(report.contains("corrupt") && !report.contains(" 0 corrupt"), "{report}");
    site.cluster.await_that("the repair", |it| {
        it.pickbox(1, &["scrub"]).0.contains(" 0 repaired, 0 problems")
    });
    site.change();
    assert!(site.exported(1, &moment) == table);
    site.end();
}

fn damage(patch: &Path) {
    let mut bytes = fs::read(patch).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::remove_file(patch).unwrap();
    fs::write(patch, bytes).unwrap();
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_program_that_has_the_file_open_on_a_standby_keeps_its_version() {
    let mut site = Site::start(&[]);
    let before = site.change();
    let mut reader = fs::File::open(site.cluster.path(1, TABLE)).unwrap();
    site.change();
    let mut read = Vec::new();
    reader.read_to_end(&mut read).unwrap();
    assert!(read == before);
    drop(reader);
    site.end();
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_half_written_file_is_replaced_and_only_an_edit_is_set_aside() {
    let mut site = Site::start(&[]);
    for is_edit in [false, true] {
        site.cluster.assert_prints(0, &["sync"], 0, &[]);
        site.cluster.assert_prints(1, &["pause"], 0, &[]);
        site.write("one");
        let place = site.changes * 100_000;
        let table = site.write("two");
        assert!(site.exported(1, &site.moment()) == table, "the standby has both patches");
        site.cluster.kill(1);
        let file = fs::File::options().write(true).open(site.cluster.path(1, TABLE)).unwrap();
        file.write_all_at(if is_edit { b"own\n" } else { b"one\n" }, place).unwrap();
        drop(file);
        site.cluster.restart(1);
        site.cluster.await_members();
        site.cluster.assert_prints(1, &["resume"], 0, &[]);
        site.cluster.await_content(TABLE, &table);
        assert_eq!(site.cluster.daemon(1).log_text().contains("event=set_aside "), is_edit);
    }
    site.owners.into_iter().for_each(stop);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_file_whose_patch_proves_damaged_is_not_taken_for_the_new_version() {
    let mut site = Site::start(&[]);
    site.cluster.assert_prints(0, &["sync"], 0, &[]);
    site.cluster.assert_prints(1, &["pause"], 0, &[]);
    let former = site.patches(1);
    let table = site.write("changed");
    assert!(site.exported(1, &site.moment()) == table, "the standby has the patch");
    site.patches(1).iter().filter(|patch| !former.contains(patch)).for_each(|patch| damage(patch));
    site.cluster.assert_prints(1, &["resume"], 0, &[]);
    site.cluster.assert_prints(1, &["wait"], 0, &[]);
    assert!(site.cluster.read(1, TABLE) == Some(table));
    site.end();
}

/// The files below a directory that have these bytes. Those that vanish meanwhile have none.
fn files_with(directory: &Path, bytes: &[u8]) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let kind = entry.file_type().unwrap();
        if kind.is_dir() {
            found.extend(files_with(&entry.path(), bytes));
        } else if kind.is_file() {
            let content = fs::read(entry.path()).unwrap_or_default();
            if content.windows(bytes.len()).any(|window| window == bytes) {
                found.push(entry.path());
            }
        }
    }
    found
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn forget_reaches_the_patches_of_all_hosts() {
    let mut site = Site::start(&[]);
    // A patch compresses its blocks, so the secret fills some with bytes that do not shrink.
    work(
        &site.cluster,
        0,
        "head -c 64k /dev/urandom | dd of=table bs=64k seek=9 conv=notrunc status=none",
    );
    let with_secret = site.cluster.read(0, TABLE).unwrap();
    let secret = &with_secret[600_000..600_032];
    let moment = site.moment();
    site.cluster.await_content(TABLE, &with_secret);
    // This is what `--discard-local` leaves of a host's former copy.
    let state = PathBuf::from(site.cluster.status(2).unwrap().state_dir.unwrap());
    fs::create_dir_all(state.join("discarded/app")).unwrap();
    fs::write(state.join("discarded").join(TABLE), &with_secret).unwrap();
    work(
        &site.cluster,
        0,
        "head -c 64k /dev/zero | dd of=table bs=64k seek=9 conv=notrunc status=none",
    );
    let table = site.change();
    site.cluster.assert_prints(0, &["service", "stop", "app"], 0, &[]);
    let holders = files_with(site.cluster.root(), secret);
    assert!(holders.len() > 3, "each host has it in a patch: {holders:?}");

    site.cluster.assert_prints(0, &["forget", TABLE], 0, &[]);
    assert_eq!(files_with(site.cluster.root(), secret), Vec::<PathBuf>::new());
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
