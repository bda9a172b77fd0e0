//! The orders of the admin and the reports of the hosts, as the log has them.

use pickbox_raft_core::ids::Index;
use serde::{Deserialize, Serialize};

use super::{
    AttributeFinding, HostCondition, HostTrouble, MaintenanceStep, MoveFailure, Notice,
    ServiceParts, SettingsFinding, TurnEnd, WholeCut,
};
use crate::cuts::CutMode;
use crate::level::Level;
use crate::name::RelPath;
use crate::rules::RuleRefusal;

/// A change of one service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceChange {
    /// The directory of the service.
    #[serde(with = "crate::json_path::required")]
    pub directory: RelPath,
    /// What happens to it.
    pub action: ServiceAction,
}

/// What happens to a service. "This host" is the one that proposes it. Each action is safe to repeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ServiceAction {
    /// This host gets the service of this name. If that is new, this host becomes its writer, and brings the data.
    Add(String),
    /// The data that this host has brought is complete, so the service may start.
    Added,
    /// Run it. This also cancels a move, and clears the troubles of its hosts and the report of dropped attributes.
    Start,
    /// Run it nowhere.
    Stop,
    /// Run it on this node.
    Move(String),
    /// Take a stopped service out of the cluster, with its rule `writer`.
    Remove,
    /// This host no longer has the service.
    Leave,
    /// This host has a supervisor for it.
    Stand {
        /// A name for a service that has none yet.
        name: Option<String>,
        /// Why this host could not run it.
        trouble: Option<HostTrouble>,
    },
    /// News of the turn with this token. It is ignored if another turn has begun since.
    Report(Index, TurnReport),
    /// A restore begins to change its directory, which is whole at this index.
    Restore(Index),
    /// Its directory is whole again.
    Restored,
    /// Whether nothing but the service reads its files on this host, so that their former versions may be patched.
    NoReaders(bool),
    /// This node is no longer meant to have the service. A supervisor that runs there enters it again.
    Forget(String),
    /// A host needs these parts to stand by.
    Define(Box<ServiceParts>),
    /// What the supervisor of this host has found, if anything.
    Notice(Option<Notice>),
    /// The condition on this host.
    Condition(Box<HostCondition>),
    /// The attributes that only the disk of this host has, if there are any.
    Attributes(Option<Box<AttributeFinding>>),
    /// Its maintenance begins, is confirmed or ends.
    Maintain(MaintenanceStep),
    /// The `--settings` that this host has.
    Settings(Box<SettingsFinding>),
    /// No reachable host has its last cut: its directory returns to the newest one that this host has whole, and this
    /// host becomes its writer. A client passes `None`, and the daemon names the cut.
    FallBack(Option<WholeCut>),
}

impl ServiceAction {
    /// The lowest level that knows it.
    #[must_use]
    pub fn level(&self) -> Level {
        match self {
            Self::Attributes(_) | Self::Maintain(_) | Self::Settings(_) | Self::FallBack(_) => {
                Level::UPKEEP
            }
            Self::Define(_) | Self::Notice(_) | Self::Condition(_) => Level::DEFAULTS,
            _ => Level::SERVICES,
        }
    }
}

/// What the writer reports of its turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum TurnReport {
    /// It has waited in vain for the last changes of the former writer.
    GaveUpWaiting,
    /// It is starting the service.
    Starting,
    /// The service has started.
    Started,
    /// The service has failed so often in this turn, and its manager restarts it.
    Crashed(u32),
    /// It keeps the service, in spite of the move that the entry with this index has ordered.
    MoveFailed(Index, MoveFailure),
    /// No process of the service is left.
    Ended {
        /// The reason.
        how: TurnEnd,
        /// Whether all its changes are in the log.
        is_sent: bool,
    },
    /// All changes of a turn that has ended are in the log.
    Sent,
    /// Its changes reach the log in this way from now on.
    Cuts(CutMode),
    /// Its next cut has so many files that no node renews locks while it applies that. So all services are to hold
    /// theirs for at least so many milliseconds.
    LargeCut(u64),
}

/// Why a service was not changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServiceRefusal {
    /// The cluster's level is too low for it.
    NeedsUpgrade,
    /// No service has this directory.
    NoSuchService,
    /// The name is not one of a unit.
    BadName,
    /// Another service has the name, or this one has another name.
    NameTaken,
    /// There is no room for another service.
    TooMany,
    /// No member has the name of the destination.
    NoSuchNode,
    /// Its first host has not brought all the data yet.
    Adding,
    /// It is stopped.
    Stopped,
    /// A restore of its directory has not finished.
    Restoring,
    /// It has to be stopped first.
    NotStopped,
    /// No host runs it, or it is moving.
    NotRunning,
    /// It was taken out of the cluster.
    Removed,
    /// Its rule `writer` cannot be changed.
    Rule(RuleRefusal),
    /// Its state has changed since the cut was chosen to which it should return.
    CutOutdated,
}
