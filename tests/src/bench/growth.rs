//! Whether the cost of a file stays the same while the folder grows, and what an edit costs with many nodes.

use std::path::Path;

use pickbox_raft::clock;

use super::catch_up::await_rest;
use super::figures::{Row, number};
use super::{floor, start, work};

/// Files of one step.
const STEP_FILES: usize = 10_000;
const FILE_BYTES: usize = 1024;

/// Writes files in steps until there are so many, and reports the steps that reach 10,000, 100,000 and so on.
#[must_use]
pub fn growth(directory: &Path, file_count: usize, mut say: impl FnMut(&str)) -> Vec<Row> {
    let (cluster, mut rows) = (start(directory, "nodes", 3), Vec::new());
    for step in 1..=file_count / STEP_FILES {
        let (begun, cpu_us) = (clock::now(), work::cpu_us(&cluster));
        let files = (step - 1) * STEP_FILES..step * STEP_FILES;
        work::write_files(&cluster.path(0, &format!("step{step}")), files.clone(), FILE_BYTES);
        cluster.ask(0, "FLUSH").expect("an answer");
        await_rest(&cluster);
        let time = format!("{:.0} us", begun.elapsed().as_secs_f64() * 1e6 / number(STEP_FILES));
        let cpu = format!("{:.0} us", (work::cpu_us(&cluster) - cpu_us) / number(STEP_FILES));
        let memory = work::memory(&cluster, "VmHWM");
        say(&format!("{} files: {time} and {cpu} of CPU a file, {memory}", files.end));
        if step == 10_usize.pow(step.ilog10()) {
            let figures =
                [("time a file", time), ("CPU a file, all nodes", cpu), ("peak memory", memory)];
            rows.extend(
                figures.map(|(what, it)| {
                    Row::plain(&format!("{} files: {what}", files.end), it, "flat")
                }),
            );
        }
    }
    rows
}

/// The time until an edit is in the folders of so many nodes. The floor is that of three.
#[must_use]
pub fn many_nodes(directory: &Path, node_count: usize, edit_count: usize) -> Vec<Row> {
    let best = floor::latency(directory, edit_count);
    work::latency(&start(directory, "nodes", node_count), edit_count, &best, "<= 20 ms")
}
