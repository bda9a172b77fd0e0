//! A node joins, and comes back after every file changed. It joins by the whole state, and comes back by the kept log if
//! the changes fit into that.
//!
//! | figure | begins | ends |
//! |---|---|---|
//! | floor | before `cp -a` of the same tree | after `sync -f` |
//! | joining, coming back | before the process is born | all nodes agree, and nothing is pending |

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use pickbox_support::clock;

use super::figures::{Row, number};
use super::floor;
use super::work::{FILE_BYTES, TICKS_PER_SECOND, write_burst};
use crate::cluster::{Cluster, Place};

/// How long a node may take before the measuring is given up.
const CATCH_UP_MAX: Duration = Duration::from_hours(1);
/// A node is away for longer than the time between two checkpoints.
const AWAY: Duration = Duration::from_secs(65);
/// Pause between two questions, so that asking is no load.
const ASK_EVERY: Duration = Duration::from_millis(50);

/// Measures with each number of files in `directory`, which must not exist.
#[must_use]
pub fn catch_up(directory: &Path, file_counts: &[usize], mut say: impl FnMut(&str)) -> Vec<Row> {
    let mut rows = Vec::new();
    for &count in file_counts {
        say(&format!("{count} files"));
        let root = directory.join(count.to_string());
        fs::create_dir_all(&root).expect("the bench directory");
        let mut cluster =
            Cluster::start_in(Place { logs: root.clone(), root, launcher: Vec::new() }, 2);
        write_beyond_the_log(&cluster, count, FILE_BYTES);
        let node = cluster.prepare_node();
        rows.extend(measure(&mut cluster, node, count, "joining"));
        let copied = copy(cluster.folder(0), &cluster.root().join("copy"));
        let placed = floor::placing(cluster.root(), count, 1);
        rows.push(Row::times("one thread that only places as many files", placed, copied, "-"));
        let replaced = floor::replacing(cluster.root(), count);
        rows.push(Row::times(
            "the same thread replaces them, and keeps the old ones",
            replaced,
            copied,
            "-",
        ));
        cluster.terminate(node);
        write_burst(cluster.folder(0), count, FILE_BYTES - 1);
        await_rest(&cluster);
        std::thread::sleep(AWAY);
        rows.extend(measure(&mut cluster, node, count, "coming back"));
    }
    rows
}

/// Writes all files, and waits until checkpoints have dropped the first of their entries.
fn write_beyond_the_log(cluster: &Cluster, count: usize, size: usize) {
    let first = cluster.counter(0, "log_last").expect("a status") + 1;
    write_burst(cluster.folder(0), count, size);
    await_rest(cluster);
    cluster.await_that("the log is cut", |cluster| {
        std::thread::sleep(ASK_EVERY);
        cluster.running().into_iter().all(|node| cluster.counter(node, "log_first") > Some(first))
    });
}

fn measure(cluster: &mut Cluster, node: usize, count: usize, what: &str) -> [Row; 3] {
    let copied = copy(cluster.folder(0), &cluster.root().join(what));
    let ticks = |cluster: &Cluster| -> u64 {
        cluster.running().into_iter().map(|node| cluster.daemon(node).cpu_ticks()).sum()
    };
    let (begun, ticks_before) = (clock::now(), ticks(cluster));
    cluster.daemon_mut(node).start();
    await_rest(cluster);
    let (taken, daemon) = (begun.elapsed(), cluster.daemon(node));
    let cpu_us = number(daemon.cpu_ticks()) / TICKS_PER_SECOND * 1e6 / number(count);
    let cost = format!("{cpu_us:.0} us, {} MiB", daemon.memory_kb("VmHWM") / 1024);
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let spread = number(ticks(cluster) - ticks_before) / TICKS_PER_SECOND / number(cores);
    cluster.await_converged();
    [
        Row::times(&format!("{what}, {count} files"), taken, copied, "the same a file"),
        Row::plain("its CPU time a file, and peak memory", cost, "-"),
        // No number of threads could do the same work faster.
        Row::times(
            "CPU time of all nodes, over all cores",
            Duration::from_secs_f64(spread),
            copied,
            "-",
        ),
    ]
}

fn copy(from: &Path, to: &Path) -> Duration {
    let run = |command: &mut Command| assert!(command.status().expect("coreutils").success());
    run(Command::new("sync").arg("-f").arg(from));
    let begun = clock::now();
    run(Command::new("cp").arg("-a").args([from, to]));
    run(Command::new("sync").arg("-f").arg(to));
    begun.elapsed()
}

pub(super) fn await_rest(cluster: &Cluster) {
    let end = clock::now() + CATCH_UP_MAX;
    while !cluster.agrees() {
        assert!(clock::now() < end, "no rest within {CATCH_UP_MAX:?}\n{}", cluster.describe());
        std::thread::sleep(ASK_EVERY);
    }
}
