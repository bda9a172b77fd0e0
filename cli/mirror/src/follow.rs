//! The loop of a mirror: ask a node for the next tree, make the directory equal to it, and say so.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, RecvTimeoutError};
use pickbox_admin::mirror::{FeedRefusal, OrderedChange};
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::notify::Notifier;
use pickbox_base::text::output::say;
use pickbox_checkout::{CopyFailure, ListedPart, TreePosition, WantedTree};
use pickbox_raft_core::ids::Index;
use pickbox_support::clock;
use pickbox_types::mirrors::MirrorReport;
use pickbox_types::name::RelPath;
use pickbox_types::owner::AccountMapping;
use pickbox_types::past::Depth;
use pickbox_types::record::Body;
use pickbox_types::stat::Stat;

use crate::failure::MirrorFailure;
use crate::patience::{Absence, SuccessorWait};
use crate::shared::MirrorBoard;
use crate::site::MirrorSite;
use crate::uplink::Uplink;
use crate::watching::LocalMarks;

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
/// With `--once`, the failures for each node after which it takes a tree that no majority confirms.
const UNCONFIRMED_AFTER: usize = 2;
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
    site: MirrorSite,
    uplink: Uplink,
    board: MirrorBoard,
    notifier: Notifier,
    lifetime: Lifetime,
    /// The local changes, and the directory in which they are looked for.
    marks: (LocalMarks, Stat),
    /// The newest tree that a node has told of.
    seen: Option<TreePosition>,
    /// The tree at which the spares were last reviewed.
    reviewed: Option<TreePosition>,
    /// While the cluster has no directory for this mirror.
    absence: Option<Absence>,
    successors: SuccessorWait,
    /// The failures in a row.
    failures: usize,
    /// With `--once`: whether no majority has confirmed the tree.
    is_unconfirmed: bool,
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
        site: MirrorSite,
        uplink: Uplink,
        board: MirrorBoard,
        lifetime: Lifetime,
    ) -> Self {
        Self {
            marks: marks(&site, lifetime),
            site,
            seen: None,
            reviewed: None,
            absence: None,
            successors: SuccessorWait::default(),
            failures: 0,
            is_unconfirmed: false,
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
        if self.uplink.hello().is_some() && self.site.directory.is_taken_over() {
            // Services that wait for this one can use the files, even if no node answers.
            self.notifier.ready("has the files of its last run");
        }
        let (mut pause, mut lacked) = (Duration::ZERO, None);
        while running.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
            pause = Duration::ZERO;
            let (text, exit) = match self.turn() {
                Ok(()) => match self.after_success() {
                    Some(exit) => return Ok(exit),
                    None => continue,
                },
                Err(MirrorFailure::Final(error)) => return Err(error),
                Err(MirrorFailure::Passing(CopyFailure::Lacks(path))) => {
                    let text = format!(
                        "waits for '{path}': no reachable host has that version. Start the host that wrote it, or \
                         stop the program that keeps changing it"
                    );
                    // A busy file is likeliest to be there just after its next change, which this node will announce.
                    let version =
                        self.site.directory.wanted().get(&path).map(|entry| entry.body.clone());
                    let is_new = version != lacked;
                    lacked = version;
                    if is_new && self.lifetime == Lifetime::UntilStopped {
                        self.set_problem(Some(text));
                        continue;
                    }
                    (text, Exit::Unreachable)
                }
                Err(MirrorFailure::Passing(
                    failure @ (CopyFailure::Node(_) | CopyFailure::Refused(_)),
                )) => (failure.to_string(), Exit::Unreachable),
                Err(MirrorFailure::Passing(failure)) => (failure.to_string(), Exit::Failed),
            };
            if exit == Exit::Unreachable {
                self.uplink.disconnect();
            }
            self.failures += 1;
            if self.lifetime == Lifetime::OneTree
                && self.failures >= ONCE_FAILURES_MAX * self.uplink.node_count()
            {
                say(format_args!("pickbox: The directory is not up to date: {text}."));
                self.uplink.sign_off();
                return Ok(exit);
            }
            self.set_problem(Some(text));
            pause = PAUSE_STEP
                .saturating_mul(u32::try_from(self.failures).unwrap_or(u32::MAX))
                .min(PAUSE_MAX);
        }
        Ok(Exit::Ok)
    }

    /// Says how the mirror is after a turn without a failure. Returns the exit code if it ends.
    fn after_success(&mut self) -> Option<Exit> {
        let directory = self.uplink.hello().map(|hello| &hello.directory);
        let problem =
            self.absence.zip(directory).and_then(|(it, path)| it.problem(path, clock::now()));
        if self.rests_until.is_none() {
            self.set_problem(problem.clone());
        }
        if self.lifetime == Lifetime::UntilStopped {
            self.failures = if self.rests_until.is_none() { 0 } else { self.failures };
            return None;
        }
        let exit = match problem {
            Some(text) => {
                say(format_args!("pickbox: The mirror {text}."));
                Exit::Failed
            }
            None if self.placed.is_none() => return None,
            None if self.is_unconfirmed => {
                say(
                    "pickbox: The directory may not be up to date: it has the tree of a host that reaches no majority.",
                );
                Exit::Unreachable
            }
            None => Exit::Ok,
        };
        self.uplink.report(&self.report());
        self.uplink.sign_off();
        Some(exit)
    }

    fn turn(&mut self) -> Result<(), MirrorFailure> {
        let received = match self.receive() {
            Err(MirrorFailure::Final(error)) => return Err(MirrorFailure::Final(error)),
            received => received,
        };
        // A node that is cut off cannot say what is new, but it has the contents for repairs.
        if !matches!(received, Ok(()) | Err(MirrorFailure::Passing(CopyFailure::Refused(_)))) {
            self.uplink.disconnect();
        }
        // Some local changes can be undone without a node.
        let placed = self.place();
        self.review_spares();
        match placed {
            Err(MirrorFailure::Final(error)) => Err(MirrorFailure::Final(error)),
            placed => received.and(placed),
        }
    }

    /// Deletes the spares that are old, or that `pickbox forget` may have meant. That is an entry of the log, so the node is
    /// asked once for each tree, before it hears that the tree is in place.
    fn review_spares(&mut self) {
        let is_new = std::mem::replace(&mut self.reviewed, self.seen) != self.seen;
        self.site.directory.spares().retain(|path, tree| {
            self.lifetime == Lifetime::UntilStopped
                && (!is_new || self.uplink.is_forgotten(path, tree.index) == Some(false))
        });
    }

    /// Has a majority confirm the node's tree. If no node can, it goes on without.
    fn confirm(&mut self) -> Result<(), MirrorFailure> {
        let confirmed = self.uplink.confirm();
        self.is_unconfirmed = confirmed.is_err();
        match confirmed {
            Err(MirrorFailure::Passing(CopyFailure::Refused(FeedRefusal::Behind)))
                if self.failures >= UNCONFIRMED_AFTER * self.uplink.node_count() =>
            {
                Ok(())
            }
            other => other,
        }
    }

    fn receive(&mut self) -> Result<(), MirrorFailure> {
        if self.lifetime == Lifetime::OneTree && self.wanted.is_none() {
            self.confirm()?;
        }
        let floor = self.seen.or(self.site.directory.position());
        let (position, mut parts) = self.uplink.next((self.seen, floor), &self.report())?;
        self.site.set_mapping(self.uplink.mapping());
        let (root, now) = (RelPath::root(), clock::now());
        let has_top = self.uplink.hello().is_some_and(|hello| !hello.directory.is_root());
        if let Some(part) = parts.iter().find(|part| has_top && part.path == root) {
            let since = self.absence.map_or(now, |absence| absence.since);
            let state =
                (!part.entries.contains_key(&root)).then(|| self.uplink.absent_top(position.index));
            self.absence = state.transpose()?.map(|state| Absence { state, since });
        }
        let has_files = self.site.directory.has_entries();
        if self.absence.take_if(|absence| absence.is_final(has_files, now)).is_some() {
            parts = vec![ListedPart { path: root, depth: Depth::All, entries: WantedTree::new() }];
        }
        if self.absence.is_none() {
            let changes = self.changes(position, &parts)?;
            let may_remove =
                parts.iter().any(|it| it.depth != Depth::Zero || it.entries.is_empty());
            if may_remove && let Some(from) = self.tree_before(position) {
                self.site.directory.keep_aside(self.uplink.untracked(from, position.index)?);
            }
            self.site.directory.want(position, parts, &changes);
            self.wanted = Some(position);
        }
        self.seen = Some(position);
        self.show();
        Ok(())
    }

    /// The changes that lead to a tree. The node is not asked if their order cannot matter.
    fn changes(
        &mut self,
        to: TreePosition,
        parts: &[ListedPart],
    ) -> Result<Vec<OrderedChange>, MirrorFailure> {
        let is_file =
            |part: &&ListedPart| part.entries.values().all(|it| it.body != Body::Directory);
        if parts.iter().all(|part| part.depth == Depth::Zero)
            && parts.iter().filter(is_file).count() <= 1
        {
            return Ok(parts
                .iter()
                .filter(is_file)
                .map(|part| OrderedChange::Edit(part.path.clone()))
                .collect());
        }
        self.tree_before(to).map_or(Ok(Vec::new()), |from| self.uplink.changes(from, to.index))
    }

    /// The tree from which changes of the log lead to this one.
    fn tree_before(&self, to: TreePosition) -> Option<Index> {
        let from = self.wanted.or(self.site.directory.position())?;
        (self.site.directory.is_taken_over() && from.epoch == to.epoch && from.is_before(to))
            .then_some(from.index)
    }

    fn place(&mut self) -> Result<(), MirrorFailure> {
        let began = clock::now();
        let directory = &self.site.directory;
        let is_filled = |name: &RelPath| directory.awaits_move_to(name);
        let waits = self.successors.lasts(directory.gaps(), is_filled, began)
            && self.lifetime == Lifetime::UntilStopped;
        let rests = self.rests_until.is_some_and(|until| began < until);
        let Some(position) = self.wanted.filter(|_| !waits && !rests) else { return Ok(()) };
        self.site.prepare()?;
        if !self.marks.1.same_inode(self.site.directory.folder().identity()) {
            self.marks = marks(&self.site, self.lifetime);
        }
        self.site.directory.suspect(self.marks.0.take());
        let passed = self.site.directory.pass(&mut self.uplink.supplier(position.index));
        let now = clock::now();
        let rest = ((now - began) * REST_FACTOR).min(REST_MAX);
        let may_last = matches!(
            passed,
            Err(CopyFailure::Host(_) | CopyFailure::Full(_) | CopyFailure::Lacks(_))
        );
        self.rests_until = may_last.then(|| now + rest);
        if let Err(CopyFailure::Occupied(first)) = &passed {
            return Err(MirrorFailure::Final(super::paths::occupied(&self.site.path, first)));
        }
        let published = passed.map(|changed| self.publish(position, changed));
        self.site.directory.replaced().clear();
        self.show();
        Ok(published?)
    }

    /// Tells hooks, `wait` and the service manager that a tree is in place.
    fn publish(&mut self, position: TreePosition, paths: BTreeSet<RelPath>) {
        let (tree, index) = (self.site.directory.wanted(), position.index);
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
            self.board.publish_tree(position, entries);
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
            facts.gaps = self.site.directory.rights().gaps();
            facts.owners_by_number = self.uplink.mapping() == AccountMapping::ByNumber;
        });
    }
}

/// What the service manager shows when all is well. `pickbox setup` waits for it.
pub const FOLLOWING: &str = "follows the cluster";

fn marks(site: &MirrorSite, lifetime: Lifetime) -> (LocalMarks, Stat) {
    let folder = site.directory.folder();
    let marks = match lifetime {
        Lifetime::OneTree => LocalMarks::unwatched(),
        Lifetime::UntilStopped => LocalMarks::watch(folder),
    };
    (marks, *folder.identity())
}
