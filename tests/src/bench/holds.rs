//! How long requests wait while a large deletion is held and decided.
//!
//! A client asks the deleting node for its status, again and again. Its longest wait is the longest time for which that
//! node's engine did not take requests.

use std::fs;
use std::path::Path;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

use pickbox_support::clock;

use super::figures::Row;
use super::start;
use super::work::{new_file, write_burst};
use crate::cluster::Cluster;

const ASK_EVERY: Duration = Duration::from_millis(20);
/// A review of the holds begins this long after an edit at the latest, and has ended.
const REVIEW: Duration = Duration::from_secs(15);
const NODE: usize = 0;

/// Measures with a tree of `count` files in `directory`.
#[must_use]
pub fn holds(directory: &Path, count: usize, mut say: impl FnMut(&str)) -> Vec<Row> {
    let cluster = start(directory, "holds", 3);
    let tree = cluster.path(NODE, "tree");
    say(&format!("{count} files are replicated"));
    write_burst(&tree, count, 100);
    run(&cluster, &["sync", "--timeout", "30m"]);

    let mut rows = Vec::new();
    let mut measure = |what: &str, work: &dyn Fn()| {
        say(what);
        rows.extend(beside_requests(&cluster, &format!("{count} files: {what}"), work));
    };
    measure("moved away and held", &|| {
        fs::rename(&tree, directory.join("moved")).expect("a tree");
        await_hold(&cluster, count);
    });
    measure("rejected", &|| decide(&cluster, "reject"));
    measure("removed and held", &|| {
        fs::remove_dir_all(&tree).expect("a tree");
        await_hold(&cluster, count);
    });
    measure("an edit beside the hold", &|| {
        new_file(&cluster, NODE, "edit");
        std::thread::sleep(REVIEW);
    });
    measure("approved", &|| decide(&cluster, "approve"));
    assert!((0..3).all(|node| !cluster.path(node, "tree").exists()), "a node still has the tree");
    rows
}

fn run(cluster: &Cluster, words: &[&str]) {
    let (said, code) = cluster.pickbox(NODE, words);
    assert_eq!(code, Some(0), "{words:?}: {said}");
}

fn decide(cluster: &Cluster, verb: &str) {
    run(cluster, &[verb, "--all"]);
    run(cluster, &["sync", "--timeout", "30m"]);
}

/// Waits until the hold has all deletions. The first ones of a slow series may pass.
fn await_hold(cluster: &Cluster, count: usize) {
    cluster.await_that("the deletions are held", |cluster| {
        let status = cluster.status(NODE);
        let least = u64::try_from(count / 2).expect("a count");
        status.is_some_and(|it| it.pending_parts.held > least && it.pending_parts.undecided == 0)
    });
}

/// The time of some work, and the longest wait of a request meanwhile.
fn beside_requests(cluster: &Cluster, what: &str, work: &dyn Fn()) -> [Row; 2] {
    let (working, ended) = channel::<()>();
    let ask = move || {
        let mut longest = Duration::ZERO;
        while ended.recv_timeout(ASK_EVERY) == Err(RecvTimeoutError::Timeout) {
            let asked = clock::now();
            cluster.ask(NODE, "STATUS json").expect("an answer");
            longest = longest.max(asked.elapsed());
        }
        longest
    };
    let begun = clock::now();
    let longest = std::thread::scope(|scope| {
        let client = scope.spawn(ask);
        work();
        drop(working);
        client.join().expect("the client")
    });
    [
        Row::plain(what, format!("{:.1} s", begun.elapsed().as_secs_f64()), "-"),
        Row::plain(
            &format!("{what}: longest wait"),
            format!("{} ms", longest.as_millis()),
            "<= 1 s",
        ),
    ]
}
