//! The record of one service, and how the entries of the log change it.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_raft_core::ids::Index;
use serde::{Deserialize, Serialize};

use super::{ServiceAction, ServiceEntry, ServiceRefusal, TurnReport};
use crate::cuts::CutMode;
use crate::locks::granted_at;
use crate::name::RelPath;
use crate::turnover::HostFate;
use crate::writers::Writer;

/// The turns that a record keeps.
const TURNS_KEPT: usize = 8;
/// So many failures within [`FAILURES_WITHIN_MS`] are a problem.
const FAILURES_MAX: usize = 3;
const FAILURES_WITHIN_MS: u64 = 30 * 60_000;
/// A service that has run for so long works.
const STEADY_MS: u64 = 60_000;

/// One service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceRecord {
    /// Its directory.
    #[serde(with = "crate::json_path::required")]
    pub directory: RelPath,
    /// The name of its unit. A command has none.
    pub name: Option<String>,
    /// What the admin wants.
    pub order: ServiceOrder,
    /// Why the latest move failed, if it did.
    pub move_failure: Option<MoveFailure>,
    /// The nodes that have it, and what is wrong with it on each.
    pub hosts: BTreeMap<String, Option<HostTrouble>>,
    /// Its latest turns, the oldest first.
    pub turns: Vec<Turn>,
    /// The times of its latest failures, in milliseconds since 1970.
    pub failures_ms: Vec<u64>,
    /// The nodes whose daemons have started since the writer last renewed its lock.
    pub restarted: BTreeSet<String>,
    /// The nodes on which the admin has declared that nothing but the service reads its files.
    pub without_readers: BTreeSet<String>,
    /// The latest runs of entries at which its directory is a cut, the oldest first.
    pub cut_runs: Vec<CutRun>,
    /// The hosts that a forced recovery has dropped. They are expected to have it again when they return.
    pub lost_hosts: BTreeSet<String>,
}

/// The most runs of cuts that a record remembers.
const CUT_RUNS_MAX: usize = 8;

/// The entries from a cut until the service next ran without cuts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CutRun {
    first: Index,
    last: Option<Index>,
}

/// What the admin wants of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ServiceOrder {
    /// It runs on any host.
    #[default]
    Run,
    /// It runs nowhere.
    Stop,
    /// Its next turn is on another host.
    Move {
        /// That node.
        to: String,
        /// The entry of this order.
        index: Index,
    },
    /// It runs nowhere until this node has brought its data.
    Adding(String),
    /// It is a plain service again. The record keeps the remaining supervisors from starting a second one.
    Removed,
    /// It runs nowhere, because a restore may have changed only a part of its directory.
    Restoring {
        /// The directory was whole at this index.
        whole_at: Index,
        /// Whether it stays stopped afterwards.
        is_stopped: bool,
    },
}

/// Why a service stayed where it was, or went to a third host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MoveFailure {
    /// Changes on the writer are held, or cannot be read.
    Held,
    /// A program outside the service has files open for writing.
    Open,
    /// The writer could not send its changes in time.
    Unsent,
    /// The destination did not take the service.
    NotTaken,
}

/// What is wrong with a service on one host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HostTrouble {
    /// Its unit is missing, masked or invalid.
    NoUnit,
    /// Its program is missing.
    NoProgram,
    /// Its account is missing.
    NoAccount,
    /// The directory cannot be brought up to date.
    NotReady,
    /// Its last start there failed.
    FailedToStart,
    /// Another host has taken over without this one's last changes. On the last writer, see
    /// [`ServiceRecord::awaited_turn`].
    LeftBehind,
    /// The host was replaced, and no supervisor has reported there since. The locks of the former one may still be held.
    Replaced,
}

/// The time for which one host had a service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Turn {
    /// The name of the node.
    pub node: String,
    /// The token of its lock.
    pub token: Index,
    /// When it began, in milliseconds since 1970.
    pub began_ms: u64,
    /// How far the start has come.
    pub phase: TurnPhase,
    /// How often the service failed and was restarted by its manager.
    pub crashes: u32,
    /// How it ended, if it has.
    pub end: Option<TurnEnd>,
    /// When it ended.
    pub ended_ms: Option<u64>,
    /// Whether it has ended, and all its changes are in the log.
    pub is_sent: bool,
    /// How its changes reach the log. Cuts end when it is sent.
    pub cuts: CutMode,
    /// See [`TurnReport::LargeCut`]. It is 0 again when that cut has taken effect.
    pub least_ttl_ms: u64,
}

/// How far the start of a service has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum TurnPhase {
    /// Nothing was reported. A supervisor of 0.4.0 never reports, and takes no orders.
    #[default]
    Claimed,
    /// The service is starting.
    Starting,
    /// It has started.
    Started,
}

/// How a turn ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum TurnEnd {
    /// By `pickbox service move`.
    Moved,
    /// By `pickbox service stop`.
    Stopped,
    /// Its supervisor was told to stop, as at a shutdown.
    Terminated,
    /// The service ended without an error.
    Exited,
    /// The service failed, with this exit code as a shell reports it.
    Failed(u8),
    /// The same, at its start.
    FailedToStart(u8),
    /// The lock expired.
    Lost,
    /// The lock was released without a report.
    Released,
}

/// The state of a service in one word.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ServiceState {
    /// Its first host is bringing the data.
    Adding,
    /// A host is starting it.
    Starting,
    /// It runs.
    Running,
    /// It has failed repeatedly, and has not run for long since.
    Failing,
    /// It is on its way to another host.
    Moving,
    /// It was told to stop, and still runs.
    Stopping,
    /// It is stopped on purpose.
    Stopped,
    /// A restore of its directory has not finished.
    Restoring,
    /// It should run, but no host has it.
    Down,
    /// It was taken out of the cluster.
    Removed,
}

impl Turn {
    fn mark_sent(&mut self) {
        (self.is_sent, self.cuts) = (true, CutMode::Off);
    }
}

impl ServiceOrder {
    /// Why no turn may begin.
    #[must_use]
    pub fn bar(&self) -> Option<ServiceRefusal> {
        match self {
            Self::Run | Self::Move { .. } => None,
            Self::Stop => Some(ServiceRefusal::Stopped),
            Self::Adding(_) => Some(ServiceRefusal::Adding),
            Self::Removed => Some(ServiceRefusal::Removed),
            Self::Restoring { .. } => Some(ServiceRefusal::Restoring),
        }
    }

    /// Only the end of a restore lifts its bar. A further restore keeps the index of the first.
    fn apply_to_restoring(&mut self, action: &ServiceAction) -> Result<(), ServiceRefusal> {
        let Self::Restoring { is_stopped, .. } = self else { return Ok(()) };
        match action {
            ServiceAction::Restore(_) => {}
            ServiceAction::Stop => *is_stopped = true,
            ServiceAction::Restored => *self = if *is_stopped { Self::Stop } else { Self::Run },
            _ => return Err(ServiceRefusal::Restoring),
        }
        Ok(())
    }
}

impl ServiceRecord {
    /// A service that has never run.
    #[must_use]
    pub fn new(directory: RelPath) -> Self {
        Self { directory, ..Self::default() }
    }

    /// The word by which commands find it: its name, or else its directory.
    #[must_use]
    pub fn label(&self) -> String {
        self.name.clone().unwrap_or_else(|| self.directory.to_string())
    }

    /// The turn that has not ended.
    #[must_use]
    pub fn running(&self) -> Option<&Turn> {
        self.turns.last().filter(|turn| turn.end.is_none())
    }

    /// The latest turn, if its host may have changes that the log lacks.
    #[must_use]
    pub fn unsent(&self) -> Option<&Turn> {
        self.turns.last().filter(|turn| !turn.is_sent)
    }

    /// Whether a supervisor of 0.5.0 or later has reported on it. Before level 10, none could.
    #[must_use]
    pub fn has_reports(&self) -> bool {
        let is_reported =
            |turn: &Turn| turn.phase != TurnPhase::Claimed || turn.cuts != CutMode::Off;
        !self.hosts.is_empty() || !self.cut_runs.is_empty() || self.turns.iter().any(is_reported)
    }

    /// Whether it runs with cuts or did so last, so that its past is taken back in whole cuts.
    #[must_use]
    pub fn uses_cuts(&self) -> bool {
        self.cut_runs.last().is_some_and(|it| it.last.is_none())
            || self.turns.last().is_some_and(|it| it.cuts != CutMode::Off)
    }

    /// Whether its directory is known to have been a cut at this entry.
    #[must_use]
    pub fn was_cut_at(&self, index: Index) -> bool {
        self.cut_runs.iter().any(|it| it.first <= index && it.last.is_none_or(|last| index <= last))
    }

    /// Returns whether the cut at this entry begins a run.
    pub(super) fn note_cut(&mut self, index: Index) -> bool {
        if let Some(turn) = self.turns.last_mut() {
            turn.least_ttl_ms = 0;
        }
        let begins = self.cut_runs.last().is_none_or(|it| it.last.is_some());
        if begins {
            self.cut_runs.push(CutRun { first: index, last: None });
            self.cut_runs.drain(..self.cut_runs.len().saturating_sub(CUT_RUNS_MAX));
        }
        begins
    }

    /// If cuts are on before the service starts, its directory counts as the first one.
    fn follow_cut_mode(&mut self, index: Index) {
        let Some(&Turn { cuts, phase, .. }) = self.unsent() else { return };
        match (cuts, self.cut_runs.last_mut()) {
            (CutMode::On, _) if phase != TurnPhase::Started => _ = self.note_cut(index),
            (CutMode::Off | CutMode::Failed, Some(run)) => _ = run.last.get_or_insert(index),
            _ => {}
        }
    }

    /// The turn whose changes reach the log only in cuts.
    #[must_use]
    pub fn cut_turn(&self) -> Option<&Turn> {
        self.turns.last().filter(|turn| turn.cuts == CutMode::On)
    }

    /// The unsent turn, if its host has barred a takeover: it is paused, or its last cut is
    /// [too old](crate::cuts::STALE_CUT_MS). The host ends this when it has sent its changes, and so does the admin's
    /// order to start the service.
    #[must_use]
    pub fn awaited_turn(&self) -> Option<&Turn> {
        self.unsent().filter(|turn| self.trouble_on(&turn.node) == Some(HostTrouble::LeftBehind))
    }

    /// Whether it has run with cuts since they were last off. Cuts are turned on before it starts, so they count only
    /// if they have outlasted the supervisor's report that it cannot be paused.
    #[must_use]
    pub fn has_had_cuts(&self, wall_ms: u64) -> bool {
        let Some(CutRun { first, last: None }) = self.cut_runs.last().copied() else {
            return false;
        };
        let next_tokens = self.turns.iter().skip(1).map(|it| Some(it.token)).chain([None]);
        self.turns.iter().zip(next_tokens).any(|(turn, next)| {
            let length_ms = turn.ended_ms.unwrap_or(wall_ms).saturating_sub(turn.began_ms);
            next.map_or(turn.cuts == CutMode::On, |next| first < granted_at(next))
                && length_ms >= STEADY_MS
        })
    }

    /// What is wrong with it on a node.
    #[must_use]
    pub fn trouble_on(&self, node: &str) -> Option<HostTrouble> {
        self.hosts.get(node).copied().flatten()
    }

    /// Whether it has failed repeatedly, and has not run for long since.
    #[must_use]
    pub fn is_failing(&self) -> bool {
        self.failures_ms.len() >= FAILURES_MAX
    }

    /// Its state.
    #[must_use]
    pub fn state(&self) -> ServiceState {
        match (&self.order, self.running().map(|turn| turn.phase)) {
            (ServiceOrder::Adding(_), _) => ServiceState::Adding,
            (ServiceOrder::Removed, _) => ServiceState::Removed,
            (ServiceOrder::Restoring { .. }, _) => ServiceState::Restoring,
            (ServiceOrder::Stop, Some(_)) => ServiceState::Stopping,
            (ServiceOrder::Stop, None) => ServiceState::Stopped,
            _ if self.is_failing() => ServiceState::Failing,
            (ServiceOrder::Move { .. }, _) => ServiceState::Moving,
            (ServiceOrder::Run, None) => ServiceState::Down,
            (ServiceOrder::Run, Some(TurnPhase::Starting)) => ServiceState::Starting,
            (ServiceOrder::Run, Some(_)) => ServiceState::Running,
        }
    }

    pub(super) fn follow_members(&mut self, fate: impl Fn(&str) -> HostFate) {
        let lost = std::mem::take(&mut self.lost_hosts).into_iter().map(|node| (node, None));
        for (node, trouble) in lost.chain(std::mem::take(&mut self.hosts)) {
            match fate(&node) {
                // Only the host itself or the admin ends the report of changes that were left behind.
                HostFate::Replaced if trouble != Some(HostTrouble::LeftBehind) => {
                    self.hosts.insert(node, Some(HostTrouble::Replaced));
                }
                HostFate::Stays | HostFate::Replaced => _ = self.hosts.insert(node, trouble),
                HostFate::Lost => _ = self.lost_hosts.insert(node),
                HostFate::Removed => {}
            }
        }
        let is_member = |node: &String| matches!(fate(node), HostFate::Stays | HostFate::Replaced);
        self.restarted.retain(is_member);
        self.without_readers.retain(is_member);
    }

    fn forget_host(&mut self, node: &str) {
        self.hosts.remove(node);
        self.lost_hosts.remove(node);
        self.without_readers.remove(node);
    }

    /// Takes up the rule of the directory. Returns whether the record stays.
    pub(super) fn follow_writer(&mut self, writer: Option<&Writer>, wall_ms: u64) -> bool {
        let Some(Writer { node, lock }) = writer else {
            return self.order == ServiceOrder::Removed;
        };
        match *lock {
            Some(token) if self.turns.last().is_some_and(|turn| turn.token == token) => {}
            Some(token) => self.begin_turn(Turn {
                node: node.clone(),
                token,
                began_ms: wall_ms,
                ..Turn::default()
            }),
            None if self.turns.is_empty() => {}
            // The admin has chosen a writer, so the former one's changes no longer count.
            None => {
                self.turns.clear();
                return self.order.bar().is_some();
            }
        }
        true
    }

    fn begin_turn(&mut self, mut turn: Turn) {
        // Otherwise the unsent changes of a writer that goes on would reach the log file by file.
        if self.cut_turn().is_some_and(|former| former.node == turn.node) {
            turn.cuts = CutMode::On;
        }
        if let ServiceOrder::Move { to, .. } = std::mem::take(&mut self.order) {
            self.move_failure = (to != turn.node).then_some(MoveFailure::NotTaken);
        }
        self.restarted.clear();
        self.turns.push(turn);
        self.turns.drain(..self.turns.len().saturating_sub(TURNS_KEPT));
    }

    /// The writer has renewed its lock.
    pub(super) fn renew(&mut self, wall_ms: u64) {
        self.restarted.clear();
        let Some(turn) = self.running().filter(|it| it.phase != TurnPhase::Starting) else {
            return;
        };
        let since_ms = self.failures_ms.iter().copied().fold(turn.began_ms, u64::max);
        if wall_ms.saturating_sub(since_ms) < self.steady_after_ms() {
            return;
        }
        // It works where it had failed to start, so the cause was not the host. That excuses the others too.
        if self.trouble_on(&turn.node) == Some(HostTrouble::FailedToStart) {
            for trouble in self.hosts.values_mut() {
                trouble.take_if(|it| *it == HostTrouble::FailedToStart);
            }
        }
        if self.is_failing() {
            self.failures_ms.clear();
        }
    }

    /// A service that fails every few minutes has not recovered after one.
    fn steady_after_ms(&self) -> u64 {
        let pairs = self.failures_ms.iter().zip(self.failures_ms.iter().skip(1));
        let gap = pairs.map(|(one, next)| next.saturating_sub(*one)).min().unwrap_or(0);
        (2 * gap.min(FAILURES_WITHIN_MS)).max(STEADY_MS)
    }

    pub(super) fn end_turn(&mut self, how: TurnEnd, wall_ms: u64) {
        let Some(turn) = self.turns.last_mut().filter(|it| it.end.is_none()) else { return };
        (turn.end, turn.ended_ms, turn.least_ttl_ms) = (Some(how), Some(wall_ms), 0);
        if let TurnEnd::FailedToStart(_) = how {
            self.hosts
                .entry(turn.node.clone())
                .or_default()
                .get_or_insert(HostTrouble::FailedToStart);
        }
        if let TurnEnd::Failed(_) | TurnEnd::FailedToStart(_) = how {
            self.count_failure(wall_ms);
        }
    }

    fn count_failure(&mut self, wall_ms: u64) {
        if self.is_failing() {
            self.failures_ms.remove(0);
        } else {
            self.failures_ms.retain(|at_ms| wall_ms.saturating_sub(*at_ms) < FAILURES_WITHIN_MS);
        }
        self.failures_ms.push(wall_ms);
    }

    pub(super) fn apply(
        &mut self,
        action: &ServiceAction,
        entry: ServiceEntry<'_>,
    ) -> Result<(), ServiceRefusal> {
        match (action, self.order.bar()) {
            (ServiceAction::Add(_), _) => _ = self.hosts.entry(entry.node.to_owned()).or_default(),
            (ServiceAction::Added, _) => {
                if self.order == ServiceOrder::Adding(entry.node.to_owned()) {
                    self.order = ServiceOrder::Run;
                }
            }
            // These change its details.
            (
                ServiceAction::Define(_)
                | ServiceAction::Notice(_)
                | ServiceAction::Condition(_)
                | ServiceAction::Maintain(_)
                | ServiceAction::Settings(_)
                | ServiceAction::Attributes(_),
                _,
            ) => {}
            // One that names its cut changes files, and does not come here.
            (ServiceAction::FallBack(_), _) => return Err(ServiceRefusal::CutOutdated),
            (ServiceAction::Leave, _) => self.forget_host(entry.node),
            (ServiceAction::Forget(node), _) => self.forget_host(node),
            (ServiceAction::NoReaders(true), _) => {
                self.without_readers.insert(entry.node.to_owned());
            }
            (ServiceAction::NoReaders(false), _) => _ = self.without_readers.remove(entry.node),
            (ServiceAction::Stand { trouble, .. }, _) => {
                self.hosts.insert(entry.node.to_owned(), *trouble);
            }
            (ServiceAction::Report(token, report), _) => {
                self.report(*token, *report, entry.wall_ms);
                if matches!(report, TurnReport::Cuts(_) | TurnReport::Started) {
                    self.follow_cut_mode(entry.index);
                }
            }
            (ServiceAction::Restore(_), _) if self.running().is_some() => {
                return Err(ServiceRefusal::NotStopped);
            }
            (ServiceAction::Restore(index), bar @ (None | Some(ServiceRefusal::Stopped))) => {
                self.order =
                    ServiceOrder::Restoring { whole_at: *index, is_stopped: bar.is_some() };
            }
            (_, Some(ServiceRefusal::Restoring)) => return self.order.apply_to_restoring(action),
            (ServiceAction::Restored, _) => {}
            (ServiceAction::Remove, Some(_)) if self.running().is_none() => {
                self.order = ServiceOrder::Removed;
                self.turns.clear();
            }
            (ServiceAction::Remove, _) => return Err(ServiceRefusal::NotStopped),
            (ServiceAction::Start, None | Some(ServiceRefusal::Stopped)) => self.start(),
            (ServiceAction::Stop, None | Some(ServiceRefusal::Stopped)) => {
                self.order = ServiceOrder::Stop;
            }
            (ServiceAction::Move(to), None) => {
                self.move_failure = None;
                self.order = match self.running() {
                    Some(turn) if turn.node == *to => ServiceOrder::Run,
                    _ => ServiceOrder::Move { to: to.clone(), index: entry.index },
                };
            }
            (_, Some(refusal)) => return Err(refusal),
        }
        Ok(())
    }

    fn start(&mut self) {
        if std::mem::take(&mut self.order) == ServiceOrder::Stop {
            self.failures_ms.clear();
            // The admin may have changed the data on the writer meanwhile.
            if let Some(turn) = self.turns.last_mut().filter(|it| it.is_sent) {
                turn.is_sent = false;
                self.restarted.clear();
            }
        }
        for trouble in self.hosts.values_mut() {
            trouble.take_if(|it| *it != HostTrouble::Replaced);
        }
    }

    fn report(&mut self, token: Index, report: TurnReport, wall_ms: u64) {
        let Some((turn, earlier)) = self.turns.split_last_mut() else { return };
        match report {
            _ if turn.token != token => {}
            TurnReport::Sent if turn.end.is_some() => turn.mark_sent(),
            TurnReport::Cuts(mode) if !turn.is_sent => turn.cuts = mode,
            TurnReport::LargeCut(ttl_ms) => turn.least_ttl_ms = ttl_ms,
            TurnReport::Sent | TurnReport::Cuts(_) => {}
            _ if turn.end.is_some() => {}
            TurnReport::GaveUpWaiting => {
                if let Some(former) = earlier.last().filter(|it| !it.is_sent) {
                    self.hosts.insert(former.node.clone(), Some(HostTrouble::LeftBehind));
                }
            }
            TurnReport::Starting => turn.phase = TurnPhase::Starting,
            TurnReport::Started => turn.phase = TurnPhase::Started,
            TurnReport::Crashed(count) => {
                let new = turn.crashes..count;
                turn.crashes = turn.crashes.max(count);
                new.take(FAILURES_MAX).for_each(|_| self.count_failure(wall_ms));
            }
            TurnReport::MoveFailed(of, why) => {
                if matches!(self.order, ServiceOrder::Move { index, .. } if index == of) {
                    (self.order, self.move_failure) = (ServiceOrder::Run, Some(why));
                }
            }
            TurnReport::Ended { how, is_sent } => {
                if is_sent {
                    turn.mark_sent();
                }
                self.end_turn(how, wall_ms);
            }
        }
    }
}
