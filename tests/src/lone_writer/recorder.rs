//! The past is exact: what `pickbox export` writes for an index is what a plain directory held at that moment.
//!
//! One writer makes the same random calls in the folder of a node and in a plain directory. After every few calls he
//! flushes, and records the index and the plain tree. In the end every node exports every recorded index, and so does
//! a node that joined afterwards.

use std::fs;
use std::os::unix::fs::lchown;
use std::path::Path;
use std::process::Command;
use std::thread;

use super::Habits;
use super::disk::{Inodes, Twins};
use crate::attributes::USERS;
use crate::cluster::{Cluster, Tree, differences, read_whole_tree, tool_program};

/// The directory in the folder in which he works.
const TOP: &str = "recorded";
/// One in so many calls is followed by a change of owner, if the test runs as root.
const CHOWN_EVERY: usize = 12;
/// The check ends after so many failures.
const FAILURES_MAX: usize = 5;
/// Moments that are checked at the same time. An export mostly waits for contents from other nodes.
const CHECKERS: usize = 4;

/// The size of a run.
#[derive(Clone, Copy, Debug)]
pub struct Recording {
    /// Decides what is done.
    pub seed: u64,
    /// Calls that succeed.
    pub operations: usize,
    /// Moments that are recorded, evenly among them.
    pub indices: usize,
}

/// The plain directory at one index.
struct Recorded {
    index: u64,
    tree: Tree,
    /// The calls since the moment before.
    calls: Vec<String>,
}

/// Records and checks. Returns what differs.
///
/// # Panics
/// When the nodes do not come to rest, or a program cannot be started.
#[must_use]
pub fn record(recording: Recording) -> Vec<String> {
    let mut cluster = Cluster::start(3);
    let moments = work(&cluster, recording);
    cluster.await_flushed();
    cluster.add_node();
    cluster.await_members();
    cluster.await_flushed();
    let address = |node| cluster.daemon(node).admin_address().to_string();
    let nodes: Vec<String> = (0..cluster.count()).map(address).collect();
    let root = cluster.root();
    let check_all = |moments: &[Recorded]| -> Vec<String> {
        let failures = moments.iter().filter_map(|moment| {
            let found = check(root, &nodes, moment);
            let (index, calls) = (moment.index, moment.calls.join("; "));
            (!found.is_empty())
                .then(|| format!("index {index}, after {calls}\n  {}", found.join("\n  ")))
        });
        failures.take(FAILURES_MAX).collect()
    };
    thread::scope(|scope| {
        let shares = moments.chunks(moments.len().div_ceil(CHECKERS).max(1));
        let checkers: Vec<_> = shares.map(|share| scope.spawn(|| check_all(share))).collect();
        let failures = checkers.into_iter().flat_map(|checker| checker.join().expect("a checker"));
        failures.take(FAILURES_MAX).collect()
    })
}

fn work(cluster: &Cluster, recording: Recording) -> Vec<Recorded> {
    let twins = Twins { folder: cluster.path(0, TOP), plain: cluster.root().join("plain") };
    let mut habits = Habits::new(recording.seed);
    twins.begin(&mut habits);
    let (mut moments, mut done) = (Vec::<Recorded>::new(), 0);
    let mut calls = Vec::new();
    while moments.len() < recording.indices {
        for call in habits.draw() {
            let [in_folder, in_plain] = twins.act(&call, &mut Inodes::default());
            assert_eq!(in_folder, in_plain, "{call}, after {calls:?}");
            if in_plain.is_ok() {
                calls.push(call.to_string());
                done += 1;
                let path = call.makes().filter(|_| habits.below(CHOWN_EVERY) == 0);
                calls.extend(path.and_then(|path| give_away(&twins, path, &mut habits)));
            }
        }
        if done * recording.indices < recording.operations * (moments.len() + 1) {
            continue;
        }
        let answer = cluster.ask(0, "FLUSH").expect("an answer");
        assert!(answer.starts_with("OK"), "{answer}, after {calls:?}");
        let index = cluster.status(0).expect("a status").applied_index;
        if moments.last().is_none_or(|last| last.index < index) {
            let (tree, calls) = (read_whole_tree(&twins.plain), std::mem::take(&mut calls));
            moments.push(Recorded { index, tree, calls });
        }
    }
    moments
}

/// Changes the owner of a path in both directories, if this user may.
fn give_away(twins: &Twins, path: &str, habits: &mut Habits) -> Option<String> {
    let id = USERS.get(habits.below(USERS.len() + 1)).map_or(0, |(_, id)| *id);
    for top in [&twins.folder, &twins.plain] {
        lchown(top.join(path), Some(id), Some(id)).ok()?;
    }
    Some(format!("chown -h {id}:{id} {path}"))
}

/// Exports a moment into a directory and as an archive, which GNU tar extracts, from the node at each address.
fn check(root: &Path, nodes: &[String], moment: &Recorded) -> Vec<String> {
    let scratch = tempfile::tempdir_in(root).expect("a directory");
    let mut found = Vec::new();
    let mut compare = |what: &str, copy: &Path| {
        let all = differences(&moment.tree, &read_whole_tree(copy));
        found.extend(all.iter().map(|difference| format!("{what}: {difference}")));
    };
    let (mut archives, mut errors) = (Vec::new(), Vec::new());
    for (number, address) in (1..).zip(nodes) {
        let name = &format!("node{number}");
        let mut export = Command::new(tool_program());
        export.args([
            "export",
            TOP,
            &format!("--at=@{}", moment.index),
            &format!("--addr={address}"),
        ]);
        archives.push(output(&mut export, &mut errors));
        output(export.arg("--to").arg(scratch.path().join(name)), &mut errors);
        compare(name, &scratch.path().join(name));
    }
    fs::write(scratch.path().join("tar"), archives.first().expect("a node")).expect("an archive");
    let mut extract = Command::new("tar");
    output(extract.args(["--acls", "--xattrs", "-xpf", "tar"]).current_dir(&scratch), &mut errors);
    compare("the archive", &scratch.path().join(TOP));
    archives.dedup();
    if archives.len() > 1 {
        errors.push("the nodes wrote different archives".to_owned());
    }
    [errors, found].concat()
}

/// The standard output of a command. If it fails, its message is added to `errors`.
fn output(command: &mut Command, errors: &mut Vec<String>) -> Vec<u8> {
    let output = command.output().expect("a program");
    if !output.status.success() {
        errors.push(format!("{command:?}: {}", String::from_utf8_lossy(&output.stderr)));
    }
    output.stdout
}
