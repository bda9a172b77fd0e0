//! One writer, nobody else: what he did is the result, on his node and on all others (promise P9).
//!
//! Each of many short sequences of what programs do has a directory of its own in the folder of a node, and
//! every call is made in a plain directory at the same moment. At rest that is the judge of all nodes: names,
//! kinds, contents, modes, times of files, links, owners, attributes, access lists, and no copies.
//! Some sequences begin with a call that is made on all nodes at once. In the end nothing is pending, and `fsck` finds
//! nothing. On the writer's node the very inodes have
//! to be his: it touches nothing that no other node changed. Daemons may be killed meanwhile, so that he
//! works while none runs, or hosts may be cut off.

mod calls;
mod disk;
mod partitions;
mod recorder;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use pickbox_support::clock;

pub use self::calls::{Call, Habits};
use self::disk::Twins;
pub use self::partitions::Outage;
pub use self::recorder::{Recording, record};
use crate::cluster::{Cluster, differences, read_whole_tree};
use crate::raft_sim::Random;

/// Sequences that one cluster sees; more, and the next begins.
const PIECE: usize = 2_000;
/// One in so many sequences begins with the same call on all nodes.
const TOGETHER_EVERY: usize = 4;
/// Writers on each node.
const WRITERS: usize = 4;
/// Failures that are told in full.
const TOLD: usize = 5;
/// Where they work who have others beside them.
pub const DIRECTORY: &str = "alone";
/// Between two daemons that end, in milliseconds.
const KILL_EVERY_MS: (u64, u64) = (700, 3_000);

/// What a run is told.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// Decides what is done, not when.
    pub seed: u64,
    /// Nodes; the sequences take turns on them.
    pub nodes: usize,
    /// How many sequences.
    pub cases: usize,
    /// What befalls the daemons.
    pub faults: Faults,
}

/// What befalls the daemons meanwhile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Faults {
    /// Nothing.
    None,
    /// They are killed and started again, one after the other.
    Kills,
    /// Their hosts are cut off, one after the other, twice in each of these ways. It needs root.
    Partitions(&'static [Outage]),
}

/// Runs all sequences, and tells of them; what ended otherwise than in a plain directory, if any did.
///
/// # Panics
/// When the nodes do not come to rest.
#[must_use]
pub fn run(options: &Options) -> Vec<String> {
    let mut failures = Vec::new();
    for first in (0..options.cases).step_by(PIECE) {
        let cases = PIECE.min(options.cases - first);
        let begun = clock::now();
        let (faults, mut found) = piece(options, first, cases);
        println!(
            "sequences {first} to {} of seed {}: {} differ, {faults} kills or outages, {:.0?}",
            first + cases - 1,
            options.seed,
            found.len(),
            clock::now().saturating_duration_since(begun)
        );
        failures.append(&mut found);
        if failures.len() >= TOLD {
            break;
        }
    }
    failures
}

fn piece(options: &Options, first: usize, cases: usize) -> (u64, Vec<String>) {
    let mut cluster = match options.faults {
        Faults::Partitions(_) => Cluster::start_on_hosts(options.nodes),
        Faults::None | Faults::Kills => Cluster::start(options.nodes),
    };
    let plain = cluster.root().join("plain");
    let mut all: Vec<Case> = (first..first + cases)
        .map(|number| {
            let folder = cluster.folder(number % options.nodes);
            Case::new(options.seed, PathBuf::from(number.to_string()), folder, &plain)
        })
        .collect();
    let mut habits = Habits::new(options.seed);
    for case in &all {
        case.twins.begin(&mut habits);
    }
    cluster.await_flushed();
    begin_together(&cluster, &mut all, &mut habits);
    let (writers, seed) = (WRITERS * options.nodes, options.seed ^ 0xdead);
    let (told, faults) = match options.faults {
        Faults::None => (work_on(&all, writers), 0),
        Faults::Kills => std::thread::scope(|scope| {
            let work = scope.spawn(|| work_on(&all, writers));
            let kills = kill(&mut cluster, seed, || work.is_finished());
            (work.join().expect("the writers"), kills)
        }),
        Faults::Partitions(kinds) => {
            let (mut random, mut left) = (Random::new(seed), kinds.repeat(2));
            let (mut told, mut outages) = (Vec::new(), 0);
            for part in all.chunks(cases.div_ceil(left.len())) {
                let outage = left.swap_remove(random.below(left.len()));
                told.extend(outage.during(&cluster, &mut random, || work_on(part, writers)));
                outages += 1;
            }
            (told, outages)
        }
    };
    cluster.await_flushed();
    let mut failures: Vec<_> = told.into_iter().filter_map(|done| done.judge(&cluster)).collect();
    failures.extend(cluster.fsck());
    (faults, failures)
}

/// Does all sequences, so many at a time.
fn work_on(cases: &[Case], writers: usize) -> Vec<Done> {
    let next = AtomicUsize::new(0);
    let work = || {
        let mine = std::iter::from_fn(|| cases.get(next.fetch_add(1, Ordering::Relaxed)));
        mine.map(Case::work).collect::<Vec<_>>()
    };
    std::thread::scope(|scope| {
        let writers: Vec<_> = (0..writers).map(|_| scope.spawn(work)).collect();
        writers.into_iter().flat_map(|writer| writer.join().expect("a writer")).collect()
    })
}

/// Makes the same call on all nodes at once for some sequences, and waits until the nodes agree.
fn begin_together(cluster: &Cluster, cases: &mut [Case], habits: &mut Habits) {
    for case in cases.iter_mut().step_by(TOGETHER_EVERY) {
        let call = habits.draw_for_all();
        case.twins.act_on_all(
            &call,
            (0..cluster.count()).map(|node| cluster.folder(node).join(&case.name)),
        );
        case.together = Some(call);
    }
    cluster.await_flushed();
    for case in cases {
        // The time of any one node wins.
        if let Some(path) = case.together.as_ref().and_then(Call::makes) {
            case.twins.same_time(path);
        }
    }
}

/// Ends one daemon after the other without warning, and starts it again.
fn kill(cluster: &mut Cluster, seed: u64, is_over: impl Fn() -> bool) -> u64 {
    let (mut random, mut kills) = (Random::new(seed), 0);
    while !is_over() {
        std::thread::sleep(Duration::from_millis(random.between(KILL_EVERY_MS.0, KILL_EVERY_MS.1)));
        let node = random.below(cluster.count());
        cluster.kill(node);
        std::thread::sleep(Duration::from_millis(random.pick(&[20, 200, 1_500]).unwrap_or(20)));
        cluster.restart(node);
        kills += 1;
    }
    kills
}

/// Goes on with one sequence after the other in `DIRECTORY` of a folder while others work beside it, until
/// the end is called, but at this pace at most: all of them are kept, and nodes that are killed all the time walk through all at
/// each start. `plain` is his alone.
#[must_use]
pub fn work_beside(
    seed: u64,
    (folder, plain): (&Path, &Path),
    pace: Duration,
    over: &AtomicBool,
) -> Vec<Done> {
    let mut done = Vec::new();
    while !over.load(Ordering::Relaxed) {
        let name = format!("{DIRECTORY}/{seed}-{}", done.len());
        let case = Case::new(seed, PathBuf::from(name), folder, plain);
        case.twins.begin(&mut Habits::new(case.seed));
        let begun = clock::now();
        done.push(case.work());
        std::thread::sleep(pace.saturating_sub(clock::now().duration_since(begun)));
    }
    done
}

/// One sequence, and where it is done.
#[derive(Clone, Debug)]
struct Case {
    /// Its directory in all folders.
    name: PathBuf,
    seed: u64,
    twins: Twins,
    /// The call that was made on all nodes before it.
    together: Option<Call>,
}

/// What was done, and how it went.
#[derive(Debug)]
pub struct Done {
    case: Case,
    calls: Vec<String>,
    inodes: disk::Inodes,
    /// A call that went otherwise in the folder.
    differs: Option<String>,
}

impl Case {
    fn new(seed: u64, name: PathBuf, folder: &Path, plain: &Path) -> Self {
        let number = name.to_string_lossy().bytes().fold(seed, |number, byte| {
            (number ^ u64::from(byte)).wrapping_mul(0x9e37_79b9_7f4a_7c15)
        });
        let twins = Twins { folder: folder.join(&name), plain: plain.join(&name) };
        Self { name, seed: number, twins, together: None }
    }

    fn work(&self) -> Done {
        let mut habits = Habits::new(self.seed);
        let mut inodes = self.twins.inodes();
        let mut calls: Vec<_> =
            self.together.iter().map(|call| format!("on all nodes: {call}")).collect();
        let mut differs = None;
        for _ in 0..3 + habits.below(6) {
            for call in habits.draw() {
                let pause = [0, 0, 0, 0, 1, 5, 30, 120].get(habits.below(8)).copied().unwrap_or(0);
                let [folder, plain] = self.twins.act(&call, &mut inodes);
                if folder != plain && differs.is_none() {
                    differs = Some(format!("{call}: {folder:?} in the folder, plain {plain:?}"));
                }
                if plain.is_ok() {
                    calls.push(call.to_string());
                }
                if pause > 0 {
                    calls.push(format!("sleep 0.{pause:03}"));
                    std::thread::sleep(Duration::from_millis(pause));
                }
            }
        }
        Done { case: self.clone(), calls, inodes, differs }
    }
}

impl Done {
    /// What is otherwise on any node, with what led to it.
    #[must_use]
    pub fn judge(self, cluster: &Cluster) -> Option<String> {
        let Case { name, twins, .. } = &self.case;
        let must = read_whole_tree(&twins.plain);
        let mut found: Vec<String> = self.differs.into_iter().collect();
        for node in cluster.running() {
            let is = read_whole_tree(&cluster.folder(node).join(name));
            let told = differences(&must, &is);
            found.extend(told.into_iter().map(|told| format!("node{}: {told}", node + 1)));
        }
        if found.is_empty() {
            found = self.inodes.touched(twins);
        }
        let told = format!(
            "sequence {}: {}\n  {}",
            twins.folder.display(),
            self.calls.join("; "),
            found.join("\n  ")
        );
        (!found.is_empty()).then_some(told)
    }
}

/// Makes a directory with all above it.
fn make(path: &Path) {
    fs::create_dir_all(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
}
