//! The life of an engine: start, checkpoints, state transfer.
//!
//! | file | job |
//! |---|---|
//! | `options`, `open_index` | what an engine is opened with |
//! | `startup` | opens the engine and replays the journal |
//! | `lost` | moves the former state aside when the node is admitted anew |
//! | `file_recovery` | sorts out what the last run left in staging and quarantine |
//! | `racy`, `racy_files` | read files again that may have changed unseen around the last stop |
//! | `adopt`, `adoption` | *adoption*: compare files that have no rows with the log, to tell old copies from edits |
//! | `renamed` | recognises files that the cluster has renamed since, during an adoption |
//! | `existing_files` | asks about, merges or discards the files that only a joining or returning node has |
//! | `undecided` | tells those files from the edits that users make meanwhile |
//! | `folder_age` | tells whether a returning folder is older than the history |
//! | `first_files` | marks the files that were there before replication, so that no undo deletes them |
//! | `filling` | knows when a new folder has had all files |
//! | `outage`, `outage_recovery` | detect a power outage, and restore the files that it damaged |
//! | `outage_scan` | keeps all work back until the folder is scanned after an outage |
//! | `outage_matching` | recognises entries from the log whose rows an outage has lost |
//! | `outage_evidence`, `outage_verdict` | tell damage from a user's edit |
//! | `outage_quarantine` | sorts out what an outage left in quarantine |
//! | `own_writes`, `own_verdict` | judge a file against the version that this node sent just before an outage |
//! | `first_look` | reads recently changed files before programs save them again |
//! | `checkpoint`, `checkpoint_state` | make the index and the files durable |
//! | `second_copy` | beside a witness, knows whether the contents that the other server committed alone are synced here |
//! | `kept_log` | decides which entries the log may drop |
//! | [`catchup`] | transfers the whole tree to a node that was away for too long |
//! | `engine_tables` | the engine's own values in the index |
//! | `tick` | timer work |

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
mod first_look;
mod folder_age;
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
mod own_verdict;
mod own_writes;
mod racy;
mod racy_files;
mod renamed;
mod second_copy;
mod startup;
mod tick;
mod undecided;

use std::collections::{BTreeMap, BTreeSet, HashSet};

use pickbox_raft_core::ids::Index;
use pickbox_types::record::FileId;
use pickbox_types::stat::Stat;
use pickbox_types::time::Time;

use self::adoption::{Adoption, ExistingFilesPolicy};
use self::catchup::StateTransfer;
use self::checkpoint_state::{CheckpointState, Unsynced};
use self::first_look::FirstLook;
use self::folder_age::AgeNotes;
use self::kept_log::KeptLog;
use self::outage::Outage;
use self::own_writes::OwnWrites;
use self::racy_files::{ExplainedChanges, RacyFiles};
use self::second_copy::SecondCopy;
use crate::contents::Ticket;

/// How far the start is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum StartPhase {
    /// The log is applied up to the opening entry of this run. Disk and log are not compared yet.
    #[default]
    Replaying,
    /// The log has the opening entry of this run, but its level is too old to replicate files. Only a raise is proposed.
    Opened,
    /// Disk and log are compared, but the first scan of the folder is not complete. `is_live` holds from here on.
    Scanning,
    /// The first scan is complete: `has_scanned`.
    Live,
}

/// How far the first filling of the folder is. Until it ends, the node reports its folder as incomplete, so that a load
/// balancer sends no requests to this host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Filling {
    /// The node has not caught up and compared its folder yet.
    Starting,
    /// The files up to this entry are on their way.
    Until(Index),
    /// It is over, but the index does not say so yet: that waits for the next checkpoint, which syncs the files.
    /// Otherwise a power outage could leave a folder that lacks files and counts as filled.
    Ending,
    /// It is over.
    #[default]
    Over,
}

/// What an adoption needs to know of the start of this run, if it begins later.
#[derive(Clone, Copy, Debug, Default)]
struct Start {
    /// `--merge` or `--discard-local`.
    flag: ExistingFilesPolicy,
    /// By the clock that stamps files.
    time: Time,
}

/// The state of start, checkpoints and state transfer.
#[derive(Debug, Default)]
pub(super) struct Lifecycle {
    pub(super) phase: StartPhase,
    /// The adoption of existing files, while it is in progress.
    pub(super) adoption: Option<Adoption>,
    start: Start,
    age_notes: AgeNotes,
    filling: Filling,
    /// Files that were made before this time were in the folder before it was replicated. `None` once they are all
    /// sent.
    first_files_before: Option<Time>,
    /// The large files that are only hashed on this node, because they probably equal a version of the log.
    reading: HashSet<Ticket>,

    /// Files that a power outage may have damaged.
    pub(super) suspects: BTreeSet<FileId>,
    /// What is known of the files that this node sent just before it.
    pub(super) own_writes: OwnWrites,
    /// What recently changed files had at the start after it.
    pub(super) first_look: FirstLook,
    /// Files that may have changed unseen at the end of the last run.
    pub(super) racy: RacyFiles,
    /// Files whose last change was surely no write, so that the next run need not read them again.
    pub(super) explained: ExplainedChanges,
    /// When this run began, if the last one ended by a power outage. An empty file with an older change time may be
    /// damaged: file systems can keep a new name and lose its bytes.
    outage_time: Option<Time>,
    /// A power outage whose damage is not repaired yet.
    pub(super) outage: Option<Outage>,
    /// What that outage may have undone. It is known once the log is applied.
    outage_span: Option<outage_matching::OutageSpan>,
    /// Whether a part of the folder was out of reach of the last walk after that outage. When it comes within reach,
    /// another walk has to end before the outage is closed, or leftovers there would be sent as edits.
    has_unscanned: bool,
    /// The files whose inodes were not found after that outage, by inode number and birth time, since numbers are
    /// reused. One that turns up under another name is recognised by this, and is not sent as a new file.
    unfound: BTreeMap<(u64, Time), FileId>,
    /// How many files this run has restored or taken up after an unclean stop, for the status.
    pub(super) recovered: u64,
    /// The files that the next checkpoint has to sync.
    pub(super) unsynced: Unsynced,
    /// The size of the entries since the last checkpoint. Any other change that needs a checkpoint makes it at least 1.
    pub(super) bytes_since_checkpoint: u64,
    /// Whether there are changes that readers of the index do not see yet.
    pub(super) index_changed: bool,
    pub(super) checkpoint: CheckpointState,
    kept_log: KeptLog,
    pub(super) second_copy: SecondCopy,
    pub(super) catchup: StateTransfer,
}

impl Lifecycle {
    /// Whether a file was made before the adoption began, even if it has changed since.
    pub(super) fn predates_adoption(&self, stat: &Stat) -> bool {
        self.adoption.as_ref().is_some_and(|adoption| adoption.was_there(stat))
    }
}
