//! `pickbox forget`: afterwards no file in the state directory of any node has the secret.

use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};

use pickbox_tests::cluster::{Cluster, HookRunner};

use crate::guarantees::files::noise;

pub(crate) const SECRET: &str = "hunter2-is-the-password";
/// The first bytes of a zstd frame (RFC 8878, 3.1.1).
const ZSTD_MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];

fn has_secret(bytes: &[u8]) -> bool {
    // Most of a log segment is zeros.
    let bytes =
        bytes.chunks(4_096).filter(|block| **block != [0; 4_096]).collect::<Vec<_>>().concat();
    let is_in = |bytes: &[u8]| bytes.windows(SECRET.len()).any(|part| part == SECRET.as_bytes());
    let inflated = |at: usize| {
        let mut inflated = Vec::new();
        let frame = zstd::Decoder::new(&bytes[at..]).unwrap().single_frame();
        // Random bytes can begin like a frame.
        let _ = frame.take(4 << 20).read_to_end(&mut inflated);
        inflated
    };
    is_in(&bytes)
        || bytes.windows(4).enumerate().any(|(at, head)| head == ZSTD_MAGIC && is_in(&inflated(at)))
}

/// The files below a directory that have the secret, also in compressed form.
pub(crate) fn traces(directory: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for path in fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()) {
        if path.is_dir() {
            found.extend(traces(&path));
        } else if path.is_file() && fs::read(&path).is_ok_and(|bytes| has_secret(&bytes)) {
            found.push(path);
        }
    }
    found
}

#[track_caller]
fn assert_clean(cluster: &Cluster, nodes: &[usize]) {
    for node in nodes {
        assert_eq!(traces(&cluster.daemon(*node).state), Vec::<PathBuf>::new());
    }
}

/// Writes a version, waits until all running nodes have it, and returns its entry.
fn save(cluster: &Cluster, node: usize, path: &str, content: impl AsRef<[u8]>) -> u64 {
    cluster.write(node, path, &content);
    cluster.await_content(path, content);
    cluster.await_flushed();
    cluster.status(node).unwrap().applied_index
}

fn rename(cluster: &Cluster, from: &str, to: &str) {
    fs::rename(cluster.path(0, from), cluster.path(0, to)).unwrap();
    cluster.await_gone(from);
    cluster.await_flushed();
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_forgotten_secret_is_in_no_file_of_any_node() {
    let mut cluster = Cluster::start(3);
    fs::create_dir(cluster.path(0, "conf")).unwrap();
    let other = save(&cluster, 0, "other", "first");
    save(&cluster, 0, "other", "second");
    // A small version, one that the log compresses, and one that does not go through the log.
    save(&cluster, 0, "conf/key", SECRET);
    save(&cluster, 1, "conf/key", SECRET.repeat(1_000));
    save(&cluster, 0, "conf/large", [noise(1, 2 << 20), SECRET.into()].concat());
    let leaked = save(&cluster, 2, "conf/key", format!("key={SECRET}"));
    cluster.assert_prints(0, &["snapshot", "create", "leaked"], 0, &[]);
    // The third node is away with the secret in its folder, for longer than the log will reach.
    cluster.terminate(2);
    let _leader = cluster.leader();
    rename(&cluster, "conf", "settings");
    rename(&cluster, "settings/key", "+key");
    save(&cluster, 0, "+key", "key=new");
    fs::remove_file(cluster.path(1, "settings/large")).unwrap();
    cluster.await_gone("settings/large");

    cluster.assert_prints(
        0,
        &["forget", "conf", "--dry-run"],
        0,
        &["Would forget 4 old versions", "+key"],
    );
    cluster.assert_prints(0, &["forget", "+key", "--dry-run"], 0, &["Would forget 3 old versions"]);
    assert!((0..3).all(|node| !traces(&cluster.daemon(node).state).is_empty()));
    let forget = ["forget", "conf"];
    let said = [
        "cannot be undone",
        "node1: removed",
        "node2: removed",
        "node3: NOT YET removed: it is offline",
    ];
    cluster.await_that("node3 is known to be offline", |cluster| {
        cluster.pickbox(0, &["held"]).0.contains("offline")
    });
    cluster.assert_prints(0, &forget, 1, &said);
    cluster.assert_prints(0, &["forget", "conf", "--dry-run"], 1, &said);
    assert_clean(&cluster, &[0, 1]);
    assert!(cluster.daemon(1).log_text().contains("event=forgotten path=\"conf\" by=node1"));

    // It needs no further command.
    cluster.restart(2);
    cluster.await_that("node3 is done", |cluster| {
        cluster.daemon(2).log_text().contains("event=forgotten_removed")
    });
    assert!(cluster.daemon(2).log_text().contains("event=state_installed"));
    assert_clean(&cluster, &[2]);
    cluster.assert_prints(2, &forget, 0, &["node3: removed"]);

    cluster.kill(1);
    cluster.restart(1);
    cluster.await_converged();
    for node in 0..3 {
        cluster.assert_prints(node, &["cat", &format!("other@{other}")], 0, &["first"]);
        let answer = cluster.ask(node, &format!("CAT +as-of conf/key@{leaked}")).unwrap();
        assert!(answer.starts_with("ERROR gone") && answer.contains("pickbox forget"), "{answer}");
        assert_eq!(cluster.read(node, "+key").unwrap(), b"key=new");
        assert_eq!(cluster.status(node).unwrap().alarms, Vec::<String>::new());
    }
    assert_clean(&cluster, &[0, 1, 2]);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_secret_that_is_still_in_the_folder_is_named_and_can_be_written_again() {
    let cluster = Cluster::start(1);
    save(&cluster, 0, "key", SECRET);
    save(&cluster, 0, "backup", SECRET);
    // A refused write is in the log, but is no version of any file.
    let refused = format!(
        r#"TXN {{"if":[{{"path":"key","version":null}}],"do":[{{"op":"put","path":"key","text":"{SECRET}!"}}]}}"#
    );
    assert!(cluster.ask(0, &refused).unwrap().starts_with("ERROR"));
    cluster.assert_prints(
        0,
        &["forget", "key"],
        0,
        &["Forgot 0 old", "still in the folder as:\n  backup"],
    );
    save(&cluster, 0, "key", "new");
    cluster.assert_prints(0, &["forget", "key"], 1, &["NOT forgotten", "  backup"]);
    fs::remove_file(cluster.path(0, "backup")).unwrap();
    cluster.assert_prints(0, &["forget", "key"], 0, &["Forgot 1 old version", "node1: removed"]);
    assert_clean(&cluster, &[0]);
    cluster.assert_prints(0, &["forget", "never"], 1, &["not-found"]);

    let again = save(&cluster, 0, "key", SECRET);
    save(&cluster, 0, "key", "newer");
    cluster.assert_prints(
        0,
        &["forget", "backup", "--dry-run"],
        0,
        &["Would forget 1 old version"],
    );
    cluster.assert_prints(0, &["cat", &format!("key@{again}")], 0, &[SECRET]);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_hidden_conflict_copy_is_forgotten_with_its_file() {
    let cluster = Cluster::start(2);
    cluster.assert_prints(0, &["rule", "set", "*", "conflicts=hidden"], 0, &[]);
    save(&cluster, 0, "conf", "first");
    cluster.make_conflicts(&["conf"], |node, path| {
        cluster.write(node, path, format!("{SECRET} {node}"));
    });
    cluster.assert_prints(0, &["resolve", "conf", "--take", "node1"], 0, &[]);
    save(&cluster, 0, "conf", "new");
    cluster.assert_prints(0, &["forget", "conf"], 0, &[]);
    assert_clean(&cluster, &[0, 1]);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn forget_names_the_other_files_snapshots_and_hooks_that_it_concerns() {
    let cluster = Cluster::start(2);
    fs::create_dir(cluster.path(0, "site")).unwrap();
    save(&cluster, 0, "site/page", SECRET);
    let mut runner = HookRunner::new(&cluster, 1);
    let copy = cluster.root().join("live").display().to_string();
    runner.start();
    runner.add(&["publisher", "--on", "site", "--copy-to", &copy, "--", "true"]);
    save(&cluster, 0, "site/stray", SECRET);
    cluster.assert_prints(0, &["snapshot", "create", "release"], 0, &[]);
    save(&cluster, 0, "site/page", "new");
    save(&cluster, 0, "site/stray", "other");
    cluster.assert_prints(0, &["wait", "--all", "--hooks"], 0, &[]);
    cluster.assert_prints(0, &["forget", "site/stray", "--dry-run"], 0, &["site/page", "release"]);
    cluster.assert_prints(0, &["forget", "site/stray"], 0, &["site/page", "publisher"]);
    cluster.assert_prints(0, &["snapshot", "list"], 0, &["forgotten"]);
}
