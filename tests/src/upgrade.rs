//! A cluster moves to the next version and back, node by node, while programs write on every node.
//!
//! At no moment may it be without a quorum: a client goes on writing, and each step waits for a write that was
//! asked for after it. At rest everything that was acknowledged is there, and what was saved last on every node,
//! all digests are equal, and no node complains. Once the upgrade is finished all go by the rules of the next
//! version. If that has a new level, the former one refuses to work with what they left; otherwise it still works.
//! First of all, this version's client must work with the former daemons. A service of the release runs throughout.

mod behaviour;
mod client;
mod service;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use pickbox_support::clock;
use pickbox_types::node_status::Rules;

use self::service::Service;
use crate::cluster::{Cluster, Load, Signal};

/// Files that are there before.
const FILES: usize = 3_000;
/// Files in each directory.
const PER_DIRECTORY: usize = 100;
/// How long both versions work together after each step.
const TOGETHER: Duration = Duration::from_secs(1);
/// How long a write may wait.
const PATIENCE: Duration = Duration::from_secs(30);
const CLIENT_PAUSE: Duration = Duration::from_millis(20);
const SAVE_PAUSE: Duration = Duration::from_millis(5);
/// Files that each node saves again and again.
const NAMES: usize = 400;
/// The most saves of one node in a step. Without a bound, a slow step would leave more work for the next one, and a
/// former version on a busy machine would never catch up.
const SAVES_PER_STEP_MAX: usize = 2 * NAMES;

/// Where the cluster starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Beginning {
    /// With a release; it is upgraded to this version.
    Release,
    /// With this version; it is upgraded to one that has a level for tests.
    ThisVersion,
}

/// What is run.
#[derive(Clone, Debug)]
pub struct Options {
    /// `pickboxd` of the two versions, the former one first.
    pub programs: [PathBuf; 2],
    /// Nodes.
    pub nodes: usize,
    /// Decides where a daemon is killed and not stopped.
    pub seed: u64,
    /// What the former version is.
    pub beginning: Beginning,
}

/// What it came to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Report {
    /// Writes that clients were told to be done.
    pub acknowledged: usize,
    /// Files that were saved, now and then again, in the folders.
    pub saved: usize,
}

/// Goes there, back and there again, and finishes the upgrade.
///
/// # Panics
/// When anything is not as it has to be.
#[must_use]
pub fn run(options: &Options) -> Report {
    let Options { programs: [former, next], nodes, seed, beginning } = options;
    let mut cluster = Cluster::start_program(*nodes, former);
    client::use_everyday_commands(&cluster);
    for number in 0..FILES {
        let directory = format!("before{}", number / PER_DIRECTORY);
        fs::create_dir_all(cluster.path(number % nodes, &directory)).expect("a directory");
        let path = format!("{directory}/{number}");
        cluster.write(number % nodes, &path, format!("{number} of seed {seed}"));
    }
    cluster.await_agreement();
    let mut service = None;
    if *beginning == Beginning::Release {
        service = Service::start(&cluster, former);
        // The way back must work after this version has made conflict copies, too.
        restart_all(&mut cluster, next);
        behaviour::is_as_released(&cluster);
        restart_all(&mut cluster, former);
    }
    let progress = Progress::default();
    let folders: Vec<PathBuf> = (0..*nodes).map(|node| cluster.folder(node).to_owned()).collect();
    let mut load = Load::start(&cluster.doors(), 2, CLIENT_PAUSE);
    let mut has_new_level = false;
    let saved: BTreeMap<_, _> = std::thread::scope(|scope| {
        // Also when something fails: else the scope would wait for them for ever.
        let end = Ends(&progress.is_over);
        let writers = (0..).zip(&folders).map(|(node, folder)| (node, folder, &progress));
        let writers = writers
            .map(|(node, folder, progress)| scope.spawn(move || save(node, folder, progress)));
        let writers: Vec<_> = writers.collect();
        for program in [next, former, next] {
            for (node, number) in (0..*nodes).zip(*seed..) {
                // One of three is killed in place of being stopped.
                step(&mut cluster, &mut load, node, program, number.is_multiple_of(3));
                progress.steps.fetch_add(1, Ordering::Relaxed);
            }
        }
        has_new_level = finish(&cluster);
        let _ = load.await_write_after(clock::now(), PATIENCE);
        std::thread::sleep(TOGETHER);
        drop(end);
        writers.into_iter().flat_map(|writer| writer.join().expect("a writer")).collect()
    });
    let acknowledged = load.end();
    check(&cluster, *nodes);
    cluster.await_acknowledged(&acknowledged);
    for (path, text) in &saved {
        for node in 0..*nodes {
            let found = cluster.read(node, path);
            assert!(
                found.as_deref() == Some(text.as_bytes()),
                "{path} on node{}: {found:?}, not {text}\n{}",
                node + 1,
                cluster.describe()
            );
        }
    }
    if let Some(service) = service {
        service.check_upgraded(&mut cluster);
    }
    behaviour::is_new(&cluster);
    if has_new_level {
        refuse(&mut cluster, former);
    } else {
        assert_eq!(*beginning, Beginning::Release, "the level for tests was not reached");
        restart_all(&mut cluster, former);
        check(&cluster, *nodes);
    }
    Report { acknowledged: acknowledged.len(), saved: saved.len() }
}

/// Changes the version of each node in turn, while nothing is written.
fn restart_all(cluster: &mut Cluster, program: &Path) {
    for node in 0..cluster.count() {
        cluster.terminate(node);
        program.clone_into(&mut cluster.daemon_mut(node).program);
        cluster.restart(node);
        cluster.await_members();
    }
    cluster.await_agreement();
}

/// The level of the cluster, and the newest one that the first node knows.
fn levels(cluster: &Cluster) -> Rules {
    let report = cluster.status(0).expect("a status");
    let own = report.nodes.into_iter().find(|other| other.node_id == report.node_id);
    own.and_then(|own| own.vitals).expect("it says how it is").rules
}

/// Finishes the upgrade. Returns whether that raised the level.
fn finish(cluster: &Cluster) -> bool {
    let Rules { level, newest } = levels(cluster);
    // It is refused while a member is too busy to say what it knows.
    let end = clock::now() + PATIENCE;
    let answer = loop {
        let answer = cluster.ask(0, "FINISH_UPGRADE").expect("an answer");
        if answer.starts_with("OK index ") {
            break answer;
        }
        let is_early = answer.starts_with("ERROR blocked") && clock::now() < end;
        assert!(is_early, "{answer}\n{}", cluster.describe());
    };
    assert_eq!(levels(cluster).level, newest, "{answer}\n{}", cluster.describe());
    newest > level
}

/// There is no way back any more, and the former version says so and harms nothing.
fn refuse(cluster: &mut Cluster, former: &Path) {
    let daemon = cluster.daemon_mut(0);
    daemon.signal(Signal::TERM);
    let _ = daemon.await_exit();
    let next = std::mem::replace(&mut daemon.program, former.to_owned());
    daemon.start();
    let status = daemon.await_exit();
    let said = daemon.log_tail();
    assert!(status.is_some_and(|status| !status.success()), "{status:?}: {said}");
    assert!(said.contains("this program reads "), "{said}");
    daemon.program = next;
    cluster.restart(0);
    cluster.await_agreement();
}

/// What the writers know of the run.
#[derive(Default)]
struct Progress {
    steps: AtomicUsize,
    is_over: AtomicBool,
}

/// Tells the writers that it is over.
struct Ends<'a>(&'a AtomicBool);

impl Drop for Ends<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Saves files as editors do, beside and then by rename, until the end is called; what each holds at last.
fn save(node: usize, folder: &Path, progress: &Progress) -> BTreeMap<String, String> {
    let mut saved = BTreeMap::new();
    let (mut number, mut step, mut limit) = (0, 0, SAVES_PER_STEP_MAX);
    while !progress.is_over.load(Ordering::Relaxed) {
        std::thread::sleep(SAVE_PAUSE);
        let current = progress.steps.load(Ordering::Relaxed);
        if current != step {
            (step, limit) = (current, number + SAVES_PER_STEP_MAX);
        }
        if number == limit {
            continue;
        }
        let (path, text) =
            (format!("saved{node}-{}", number % NAMES), format!("{number} of node{node}"));
        let beside = folder.join(format!(".{path}.new"));
        fs::write(&beside, &text).expect("a file");
        fs::rename(&beside, folder.join(&path)).expect("a rename");
        saved.insert(path, text);
        number += 1;
    }
    saved
}

/// One node changes its version while the others go on.
fn step(cluster: &mut Cluster, load: &mut Load, node: usize, program: &Path, is_killed: bool) {
    let daemon = cluster.daemon_mut(node);
    if is_killed {
        daemon.signal(Signal::KILL);
        let _ = daemon.await_exit();
    } else {
        daemon.signal(Signal::TERM);
        let status = daemon.await_exit();
        assert!(status.is_some_and(|status| status.success()), "{}: {status:?}", daemon.name);
    }
    let _ = load.await_write_after(clock::now(), PATIENCE);
    program.clone_into(&mut cluster.daemon_mut(node).program);
    cluster.restart(node);
    cluster.await_members();
    let _ = load.await_write_after(clock::now(), PATIENCE);
    std::thread::sleep(TOGETHER);
}

/// At rest all nodes are equal, and say so.
fn check(cluster: &Cluster, nodes: usize) {
    cluster.await_agreement();
    for node in 0..nodes {
        let answer = cluster.ask(node, "FLUSH").expect("an answer");
        assert!(answer.starts_with("OK"), "node{}: {answer}\n{}", node + 1, cluster.describe());
    }
    cluster.await_agreement();
    for node in 0..nodes {
        // A node that has received the whole state at a restart then looks for old versions.
        cluster.await_that("the history is filled", |cluster| {
            let is_filling = |id: &String| id.starts_with("history-filling");
            cluster.problems(node).is_some_and(|ids| !ids.iter().any(is_filling))
        });
        let report = cluster.status(node).expect("a status");
        assert!(report.alarms.is_empty() && report.waiting.is_empty(), "{}", cluster.describe());
    }
}
