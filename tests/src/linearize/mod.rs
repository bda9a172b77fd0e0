//! The linearizability check: clients on all nodes read, write and lock few files by the file API
//! while nodes are killed, stopped and cut off; afterwards one order must explain every answer.
//!
//! How that is found out is told in `check`. What is done is decided by the seed; when it is done, and so
//! what comes of it, is not.

mod check;
mod faults;
mod history;
mod worker;

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use pickbox_support::clock;

pub use check::{Violation, check};
pub use history::{Change, Expected, Operation, Outcome, Version};
use worker::{Kind, Task, Worker};

use crate::cluster::{Cluster, Door, hosts};

/// What a run is told.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// Decides what is done.
    pub seed: u64,
    /// Nodes.
    pub nodes: usize,
    /// Whether a witness votes beside them. The faults hit it too.
    pub has_witness: bool,
    /// Operations of all clients together.
    pub operations: u64,
    /// Clients of each node.
    pub clients: usize,
    /// Files that they share.
    pub keys: u16,
}

/// Violations that are told.
const TOLD: usize = 12;

/// Runs the check and prints what it came to.
///
/// # Panics
/// When no order explains all answers, or a daemon ended by itself.
pub fn run(options: &Options) {
    let has_network = hosts::are_wanted();
    let mut cluster = if has_network {
        Cluster::start_on_hosts(options.nodes)
    } else {
        Cluster::start(options.nodes)
    };
    if options.has_witness {
        cluster.add_witness();
        cluster.await_ok();
    }
    let task =
        Task { begun: clock::now(), left: AtomicU64::new(options.operations), keys: options.keys };
    let (history, faults) = work(&mut cluster, options, &task, has_network);
    let took = clock::now().saturating_duration_since(task.begun);
    let operations: Vec<Operation> = history.iter().map(|(_, operation)| *operation).collect();
    let begun = clock::now();
    let violations = check(&operations);
    let checked = clock::now().saturating_duration_since(begun);
    tell(options, &history, &faults, took, checked);
    let told: Vec<String> =
        violations.iter().take(TOLD).map(|found| format!("{found:?}")).collect();
    say(&format!("{} violations", violations.len()));
    assert!(violations.is_empty(), "{}\n{}", told.join("\n"), cluster.describe());
    cluster.await_converged();
    if options.has_witness {
        // No fault has touched its disk, so it must still vote.
        cluster.await_ok();
    }
}

fn work(
    cluster: &mut Cluster,
    options: &Options,
    task: &Task,
    has_network: bool,
) -> (Vec<(Kind, Operation)>, BTreeMap<&'static str, u64>) {
    let doors = cluster.doors();
    std::thread::scope(|scope| {
        let clients = (0..options.clients * doors.len()).map(|number| {
            let door = &doors[number % doors.len()];
            scope.spawn(move || there(door, || Worker::new(task, door, number, options.seed).run()))
        });
        let clients: Vec<_> = clients.collect();
        let faults = faults::run(cluster, options.seed, &task.left, has_network);
        let join = |client: std::thread::ScopedJoinHandle<'_, _>| client.join().expect("a client");
        (clients.into_iter().flat_map(join).collect(), faults)
    })
}

/// On the host of a node: its admin port can be reached from nowhere else.
fn there<T: Send>(door: &Door, work: impl FnOnce() -> T + Send) -> T {
    match &door.host {
        Some(host) => host.within(work),
        None => work(),
    }
}

/// The table.
fn tell(
    options: &Options,
    history: &[(Kind, Operation)],
    faults: &BTreeMap<&'static str, u64>,
    took: Duration,
    checked: Duration,
) {
    let mut rows: BTreeMap<Kind, ([u64; 4], Vec<u64>)> = BTreeMap::new();
    for (kind, operation) in history {
        let (counts, times) = rows.entry(*kind).or_default();
        let column = match operation.outcome {
            Outcome::Read { .. } | Outcome::Changed { .. } | Outcome::Held { .. } => 0,
            Outcome::Conflict(_) => 1,
            Outcome::Refused => 2,
            Outcome::Unknown(_) => 3,
        };
        counts[column] += 1;
        if column == 0 {
            times.push(operation.ended - operation.begun);
        }
    }
    say("operation          done  conflict   refused   unknown    p50 ms    p99 ms");
    for (kind, (counts, mut times)) in rows {
        times.sort_unstable();
        let at = |percent: usize| {
            let nanos = times.get(times.len() * percent / 100).copied().unwrap_or_default();
            Duration::from_nanos(nanos).as_secs_f64() * 1e3
        };
        let [done, conflict, refused, unknown] = counts;
        let name = format!("{kind:?}");
        say(&format!(
            "{name:<12} {done:>10} {conflict:>9} {refused:>9} {unknown:>9} {:>9.2} {:>9.2}",
            at(50),
            at(99)
        ));
    }
    let faults: Vec<String> =
        faults.iter().map(|(what, count)| format!("{what} {count}")).collect();
    say(&format!("faults: {}", faults.join(", ")));
    say(&format!(
        "seed {}: {} operations by {} clients of {} nodes{} on {} files in {:.1} s, checked in {:.2} s",
        options.seed,
        history.len(),
        options.clients * options.nodes,
        options.nodes,
        if options.has_witness { " with a witness" } else { "" },
        options.keys,
        took.as_secs_f64(),
        checked.as_secs_f64()
    ));
}

fn say(line: &str) {
    println!("{line}");
}
