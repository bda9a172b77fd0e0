//! Whether the cost of a file stays the same while the folder grows, and what an edit costs with many nodes.

use std::path::Path;
use std::time::Duration;

use pickbox_support::clock;

use super::catch_up::await_rest;
use super::figures::{Row, number};
use super::{floor, start, work};
use crate::cluster::Cluster;

/// Files of one step.
const STEP_FILES: usize = 10_000;
const FILE_BYTES: usize = 1024;
/// Steps whose mean is reported. Only some steps have a checkpoint.
const MEAN_STEPS: usize = 10;

/// What a file of one step cost.
#[derive(Clone, Copy, Debug)]
struct Cost {
    time: Duration,
    /// Of all nodes.
    cpu: Duration,
    /// The time of plain system calls that place one. It shows how the file system grows.
    floor: Duration,
}

/// Writes files in steps until there are so many, and reports the last steps up to 10,000, 100,000 and so on.
#[must_use]
pub fn growth(directory: &Path, file_count: usize, mut say: impl FnMut(&str)) -> Vec<Row> {
    let (cluster, mut rows, mut costs) = (start(directory, "nodes", 3), Vec::new(), Vec::new());
    for step in 1..=file_count / STEP_FILES {
        costs.push(write_step(&cluster, directory, step));
        let (files, memory) = (step * STEP_FILES, work::memory(&cluster, "VmHWM"));
        say(&format!("{files} files: {:.0?}, {memory}", costs[step - 1]));
        if step != 10_usize.pow(step.ilog10()) {
            continue;
        }
        let last = &costs[step.saturating_sub(MEAN_STEPS)..];
        let mean_us = |of: fn(&Cost) -> Duration| {
            last.iter().map(of).sum::<Duration>().as_secs_f64() * 1e6 / number(last.len())
        };
        let floor = mean_us(|cost| cost.floor);
        let row = |what, us| Row::rates(&format!("{files} files: {what}"), us, floor, "us", "flat");
        rows.extend([
            row("time a file", mean_us(|cost| cost.time)),
            row("CPU a file, all nodes", mean_us(|cost| cost.cpu)),
            Row::plain(&format!("{files} files: peak memory"), memory, "flat"),
        ]);
    }
    rows
}

fn write_step(cluster: &Cluster, directory: &Path, step: usize) -> Cost {
    let files = (step - 1) * STEP_FILES..step * STEP_FILES;
    let begun = clock::now();
    floor::place_files(&directory.join("floor"), files.clone(), FILE_BYTES).expect("files");
    let floor = begun.elapsed();
    let (begun, cpu_us) = (clock::now(), work::cpu_us(cluster));
    work::write_files(&cluster.path(0, &format!("step{step}")), files, FILE_BYTES);
    cluster.ask(0, "FLUSH").expect("an answer");
    await_rest(cluster);
    let cpu = Duration::from_secs_f64((work::cpu_us(cluster) - cpu_us) / 1e6);
    let [time, cpu, floor] =
        [begun.elapsed(), cpu, floor].map(|all| all.div_f64(number(STEP_FILES)));
    Cost { time, cpu, floor }
}

/// The time until an edit is in the folders of so many nodes. The floor is that of three.
#[must_use]
pub fn many_nodes(directory: &Path, node_count: usize, edit_count: usize) -> Vec<Row> {
    let best = floor::latency(directory, edit_count);
    work::latency(&start(directory, "nodes", node_count), edit_count, &best, "<= 20 ms")
}
