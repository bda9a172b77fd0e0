//! The loop of a mirror: ask a node for the next tree, make the directory equal to it, and say so.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, RecvTimeoutError};
use pickbox_raft::clock;
use pickbox_store::files::Index;
use pickbox_store::mirrors::MirrorReport;
use pickbox_store::name::RelPath;

use super::copy::MirroredDirectory;
use super::failure::MirrorFailure;
use super::ledger::TreePosition;
use super::shared::MirrorBoard;
use super::uplink::Uplink;
use super::watching::LocalMarks;
use crate::daemon::notify::Notifier;
use crate::exit::{CliError, Exit};
use crate::text::output::say;

/// The pause grows by this much with each failure in a row...
const PAUSE_STEP: Duration = Duration::from_millis(100);
/// ...up to this.
const PAUSE_MAX: Duration = Duration::from_secs(2);
/// A pass that failed is not repeated for this many times its duration, which bounds the load of a lasting problem.
const REST_FACTOR: u32 = 4;
/// The longest such rest.
const REST_MAX: Duration = Duration::from_secs(10);
/// With `--once`, the failures in a row after which the mirror ends, for each node.
const ONCE_FAILURES_MAX: usize = 5;
/// Most problems that are remembered as logged.
const LOGGED_MAX: usize = 256;

/// How long a mirror runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lifetime {
    OneTree,
    UntilStopped,
}

#[derive(Debug)]
pub(super) struct MirrorLoop {
    directory: MirroredDirectory,
    uplink: Uplink,
    board: MirrorBoard,
    notifier: Notifier,
    lifetime: Lifetime,
    marks: LocalMarks,
    /// The tree that the directory wants. `None` until a node has listed one.
    wanted: Option<TreePosition>,
    /// The last tree that was completely in place.
    placed: Option<TreePosition>,
    problem: Option<String>,
    /// The problems since it last followed. Each node has its own, so they alternate for as long as an outage lasts.
    logged: BTreeSet<String>,
    /// After a failure that may last: no pass before this time.
    rests_until: Option<Instant>,
}

impl MirrorLoop {
    pub(super) fn new(
        directory: MirroredDirectory,
        uplink: Uplink,
        board: MirrorBoard,
        lifetime: Lifetime,
    ) -> Self {
        Self {
            marks: marks(&directory, lifetime),
            directory,
            uplink,
            board,
            notifier: Notifier::from_environment(),
            lifetime,
            wanted: None,
            placed: None,
            problem: None,
            logged: BTreeSet::new(),
            rests_until: None,
        }
    }

    /// Runs until the mirror is refused, its one tree is in place, or `running` is closed.
    pub(super) fn run(mut self, running: &Receiver<()>) -> Result<Exit, CliError> {
        self.show();
        if self.uplink.hello().is_some() && self.directory.is_taken_over() {
            // Services that wait for this one can use the files, even if no node answers.
            self.notifier.ready("has the files of its last run");
        }
        let (mut failures, mut pause) = (0_usize, Duration::ZERO);
        let mut lacked = None;
        while running.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
            let (text, exit) = match self.turn() {
                Ok(()) if self.lifetime == Lifetime::OneTree && self.placed.is_some() => {
                    self.problem = None;
                    self.uplink.report(&self.report());
                    return Ok(Exit::Ok);
                }
                Ok(()) => {
                    if self.rests_until.is_none() {
                        failures = 0;
                        self.set_problem(None);
                    }
                    pause = Duration::ZERO;
                    continue;
                }
                Err(MirrorFailure::Final(error)) => return Err(error),
                Err(MirrorFailure::Node(text)) => {
                    self.uplink.disconnect();
                    (text, Exit::Unreachable)
                }
                Err(MirrorFailure::Refused(why)) => {
                    self.uplink.disconnect();
                    (why.to_string(), Exit::Unreachable)
                }
                Err(MirrorFailure::Lacks(path)) => {
                    let text = format!(
                        "waits for '{path}': no reachable node has that version. Start the node that wrote it, or \
                         stop the program that keeps changing it"
                    );
                    // A busy file is likeliest to be there just after its next change, which this node will announce.
                    let version =
                        self.directory.wanted().get(&path).map(|entry| entry.body.clone());
                    let is_new = version != lacked;
                    lacked = version;
                    if is_new && self.lifetime == Lifetime::UntilStopped {
                        self.set_problem(Some(text));
                        pause = Duration::ZERO;
                        continue;
                    }
                    self.uplink.disconnect();
                    (text, Exit::Unreachable)
                }
                Err(MirrorFailure::Host(text)) => (text, Exit::Failed),
            };
            failures += 1;
            if self.lifetime == Lifetime::OneTree
                && failures >= ONCE_FAILURES_MAX * self.uplink.node_count()
            {
                say(format_args!("pickbox: The directory is not up to date: {text}."));
                return Ok(exit);
            }
            self.set_problem(Some(text));
            pause = PAUSE_STEP
                .saturating_mul(u32::try_from(failures).unwrap_or(u32::MAX))
                .min(PAUSE_MAX);
        }
        Ok(Exit::Ok)
    }

    fn turn(&mut self) -> Result<(), MirrorFailure> {
        let received = match self.receive() {
            Err(MirrorFailure::Final(error)) => return Err(MirrorFailure::Final(error)),
            received => received,
        };
        // A node that is cut off cannot say what is new, but it has the contents for repairs.
        if !matches!(received, Ok(()) | Err(MirrorFailure::Refused(_))) {
            self.uplink.disconnect();
        }
        // Some local changes can be undone without a node.
        match self.place() {
            Err(MirrorFailure::Final(error)) => Err(MirrorFailure::Final(error)),
            placed => received.and(placed),
        }
    }

    fn receive(&mut self) -> Result<(), MirrorFailure> {
        let floor = self.wanted.or(self.directory.position());
        let (position, parts) = self.uplink.next((self.wanted, floor), &self.report())?;
        self.directory.want(position, parts);
        self.wanted = Some(position);
        self.show();
        Ok(())
    }

    fn place(&mut self) -> Result<(), MirrorFailure> {
        let began = clock::now();
        let Some(position) =
            self.wanted.filter(|_| self.rests_until.is_none_or(|until| began >= until))
        else {
            return Ok(());
        };
        if self.directory.reopen_if_replaced()? {
            self.marks = marks(&self.directory, self.lifetime);
        }
        self.directory.suspect(self.marks.take());
        let passed = self.directory.pass(&mut self.uplink.supplier(position.index));
        let now = clock::now();
        let rest = ((now - began) * REST_FACTOR).min(REST_MAX);
        self.rests_until = matches!(passed, Err(MirrorFailure::Host(_) | MirrorFailure::Lacks(_)))
            .then(|| now + rest);
        passed.map(|changed| self.publish(position, changed))
    }

    /// Tells hooks, `wait` and the service manager that a tree is in place.
    fn publish(&mut self, position: TreePosition, paths: BTreeSet<RelPath>) {
        let (tree, index) = (self.directory.wanted(), position.index);
        if self.placed.is_none() || !paths.is_empty() {
            log::info!("event=tree_written index={index} paths={}", paths.len());
        }
        if self.placed.is_some_and(|placed| TreePosition { index, ..placed } == position) {
            let with_entry = |path| {
                let entry = tree.get(&path).map(|it| (it.body.clone(), it.attributes.clone()));
                (path, entry)
            };
            // Removing the top would remove everything, though only its attributes may be gone.
            let changes = paths
                .into_iter()
                .map(with_entry)
                .filter(|(path, it)| !path.is_root() || it.is_some());
            self.board.publish_step(index, changes);
        } else {
            let entries = tree
                .iter()
                .map(|(path, it)| (path.clone(), it.body.clone(), it.attributes.clone()));
            self.board.publish_tree(index, entries);
            self.notifier.ready(FOLLOWING);
        }
        self.placed = Some(position);
    }

    fn report(&self) -> MirrorReport {
        MirrorReport {
            placed_index: self.placed.map_or(Index::ZERO, |placed| placed.index),
            problem: self.problem.clone(),
            hooks: self.board.hooks(),
        }
    }

    fn set_problem(&mut self, problem: Option<String>) {
        if problem == self.problem {
            return;
        }
        if problem.is_none() || self.logged.len() >= LOGGED_MAX {
            self.logged.clear();
        }
        match &problem {
            Some(text) if !self.logged.insert(text.clone()) => {}
            Some(text) => log::warn!("event=not_following why=\"{text}\""),
            None => log::info!("event=following"),
        }
        self.notifier.status(problem.as_deref().unwrap_or(FOLLOWING));
        self.problem = problem;
        self.show();
    }

    fn show(&self) {
        self.board.update(|facts| {
            if let Some(hello) = self.uplink.hello() {
                facts.name.clone_from(&hello.name);
                facts.cluster_id = hello.cluster.to_string();
                facts.directory.clone_from(&hello.directory);
            }
            facts.source = self.uplink.address().map(str::to_owned);
            facts.problem.clone_from(&self.problem);
        });
    }
}

/// What the service manager shows when all is well. `pickbox setup` waits for it.
pub(crate) const FOLLOWING: &str = "follows the cluster";

fn marks(directory: &MirroredDirectory, lifetime: Lifetime) -> LocalMarks {
    match lifetime {
        Lifetime::OneTree => LocalMarks::unwatched(),
        Lifetime::UntilStopped => LocalMarks::watch(directory.folder()),
    }
}
