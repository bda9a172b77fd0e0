//! From the `close` of a file on one node until the command of a hook has started on the others, beyond the quiet time.

use std::fs;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::Duration;

use pickbox_support::clock;

use super::figures::{Row, Sample};
use super::floor::EDIT_BYTES;
use super::work::{PACE, await_soon, edit, file_content};
use crate::cluster::{Cluster, HookRunner};

const QUIET: Duration = Duration::from_millis(100);
/// The hooks, and the directories that they follow.
const NAMES: [&str; 2] = ["plain", "copied"];

/// Measures `count` changes for a plain hook, and as many for one with `--copy-to`. The floor is the latency of
/// edits outside the hooks' paths, which are made in turn with the changes.
#[must_use]
pub fn hooks(directory: &Path, count: usize) -> Vec<Row> {
    let cluster = super::start(directory, "hooks", 3);
    for name in NAMES {
        fs::create_dir(cluster.path(0, name)).expect("a directory");
    }
    cluster.await_flushed();
    let _runners: Vec<_> = (0..cluster.count()).map(|node| start_runner(&cluster, node)).collect();
    let (mut edits, mut plain, mut copied) = (Vec::new(), Vec::new(), Vec::new());
    for number in 0..count {
        for (name, delays) in NAMES.into_iter().zip([&mut plain, &mut copied]) {
            delays.push(change(&cluster, name, number));
        }
        sleep(PACE);
        edits.push(edit(&cluster, number, Some(&file_content(number, EDIT_BYTES))));
    }
    let [edits, plain, copied] = [edits, plain, copied].map(Sample::new);
    [
        ("hook start p50, beyond the quiet time (floor: an edit)", &plain, 50, "<= 5 x floor"),
        ("hook start p95", &plain, 95, "-"),
        ("hook start p50, with a copy of one file", &copied, 50, "-"),
    ]
    .into_iter()
    .map(|(what, delays, percent, target)| {
        Row::times(what, delays.percentile(percent), edits.percentile(percent), target)
    })
    .collect()
}

/// The file that the command of a hook creates.
fn mark(cluster: &Cluster, node: usize, name: &str) -> PathBuf {
    cluster.root().join(format!("ran-{name}-{node}"))
}

fn start_runner(cluster: &Cluster, node: usize) -> HookRunner {
    let mut runner = HookRunner::new(cluster, node);
    let quiet = format!("--quiet-time={}ms", QUIET.as_millis());
    let copy = format!("--copy-to={}", cluster.root().join(format!("live-{node}")).display());
    let [plain, copied] = NAMES.map(|name| mark(cluster, node, name).display().to_string());
    runner.add(&["plain", "--on=plain", &quiet, "--", "touch", &plain]);
    runner.add(&["copied", "--on=copied", &quiet, &copy, "--", "touch", &copied]);
    runner.start();
    runner
}

/// Writes a file below the path of a hook, and waits until its command has run on the other nodes.
fn change(cluster: &Cluster, name: &str, number: usize) -> Duration {
    let (writer, nodes) = (number % cluster.count(), 0..cluster.count());
    // The marks of the run before. A hook also runs when it is added.
    for node in nodes.clone() {
        let mark = mark(cluster, node, name);
        cluster.await_that("the hook has run", |_| fs::remove_file(&mark).is_ok());
    }
    sleep(PACE);
    cluster.write(writer, &format!("{name}/file"), file_content(number, EDIT_BYTES));
    let due = clock::now() + QUIET;
    sleep(QUIET);
    for node in nodes.filter(|&node| node != writer) {
        let mark = mark(cluster, node, name);
        await_soon(cluster, due, "a hook does not run", || mark.exists());
    }
    due.elapsed()
}
