//! The life of an engine: start, checkpoints, state transfer.
//!
//! - `startup` opens the engine. [`folder_identity`](crate::engine::disk::folder_identity) accepts or refuses the
//!   folder, `file_recovery`, `outage_recovery` and `own_writes` repair what the last run left behind.
//! - `adopt` and `existing_files` compare the files of a folder that is new to this node; `filling` knows when
//!   it has had all files.
//! - `checkpoint` makes the index and the files durable, and `kept_log` decides which entries the log may drop then.
//! - [`catchup`] transfers the whole tree to a node that was away for too long.

mod adopt;
pub(super) mod adoption;
pub(super) mod catchup;
mod checkpoint;
pub(super) mod checkpoint_state;
pub(super) mod engine_tables;
mod existing_files;
mod file_recovery;
mod filling;
mod first_files;
mod kept_log;
pub(super) mod lost;
pub(super) mod open_index;
pub(super) mod options;
pub(super) mod outage;
mod outage_evidence;
mod outage_matching;
mod outage_quarantine;
mod outage_recovery;
mod outage_scan;
mod outage_verdict;
mod own_writes;
mod racy;
mod racy_files;
mod renamed;
mod startup;
mod tick;

use std::collections::{BTreeMap, BTreeSet, HashSet};

use pickbox_raft_core::ids::Index;
use pickbox_types::record::FileId;
use pickbox_types::time::Time;

use self::adoption::Adoption;
use self::catchup::StateTransfer;
use self::checkpoint_state::{CheckpointState, Unsynced};
use self::kept_log::KeptLog;
use self::outage::Outage;
use self::racy_files::{ExplainedChanges, RacyFiles};
use crate::contents::Ticket;

/// How far the start is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum StartPhase {
    /// The log is applied up to the opening entry of this run. Disk and log are not compared yet.
    #[default]
    Replaying,
    /// Disk and log are compared, but the first scan of the folder is not complete.
    Scanning,
    /// The first scan is complete.
    Live,
}

/// How far the first filling of the folder is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Filling {
    /// The node has not caught up and compared its folder yet.
    Starting,
    /// The files up to this entry are on their way.
    Until(Index),
    /// It is over, but the index does not say so yet.
    Ending,
    /// It is over.
    #[default]
    Over,
}

/// The state of start, checkpoints and state transfer.
#[derive(Debug, Default)]
pub(super) struct Lifecycle {
    pub(super) phase: StartPhase,
    /// The adoption of existing files, while it is in progress.
    pub(super) adoption: Option<Adoption>,
    filling: Filling,
    /// See `first_files`.
    first_files_before: Option<Time>,
    /// Offers to no other node: their files are only read.
    reading: HashSet<Ticket>,

    /// Files that a power outage may have damaged.
    pub(super) suspects: BTreeSet<FileId>,
    /// The last entry in which this node has sent each file, where a power outage has made it forget that.
    own_writes: BTreeMap<FileId, pickbox_raft_core::ids::Index>,
    /// Files that may have changed unseen at the end of the last run.
    pub(super) racy: RacyFiles,
    pub(super) explained: ExplainedChanges,
    /// When this run began, if the last one ended by a power outage. An empty file with an older change time may be damaged.
    outage_time: Option<Time>,
    /// A power outage whose damage is not repaired yet.
    pub(super) outage: Option<Outage>,
    /// What that outage may have undone. It is known once the log is applied.
    outage_span: Option<outage_matching::OutageSpan>,
    /// Whether a part of the folder was out of reach of the last walk after that outage.
    has_unscanned: bool,
    /// The files whose inodes were not found after that outage, by inode number and birth time.
    unfound: BTreeMap<(u64, Time), FileId>,
    pub(super) recovered: u64,
    pub(super) unsynced: Unsynced,
    pub(super) bytes_since_checkpoint: u64,
    /// Whether there are changes that readers of the index do not see yet.
    pub(super) index_changed: bool,
    pub(super) checkpoint: CheckpointState,
    kept_log: KeptLog,
    pub(super) catchup: StateTransfer,
}

impl Lifecycle {
    pub(super) fn new(adoption: Option<Adoption>) -> Self {
        Self { adoption, ..Self::default() }
    }
}
