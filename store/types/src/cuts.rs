//! Cuts: the directory of a service as it was while all its processes were paused.
//!
//! The supervisor pauses, and the daemon decides when. This module has what they say to each other.

pub mod doubts;
pub mod growth;
pub mod limit;
pub mod marks;
pub mod open;
pub mod pace;
pub mod plan;

use pickbox_raft_core::ids::Index;
use serde::{Deserialize, Serialize};

use crate::name::RelPath;

/// The longest pause, unless the admin sets another or [cuts need more](limit).
pub const PAUSE_MAX_MS_DEFAULT: u64 = 1_000;
/// The longest pause of a service that has ended. No admin can set as much, so the daemon learns of the end by it.
pub const PAUSE_MAX_MS_ENDED: u64 = 120_000;
/// If cuts keep failing and the log lacks changes of this age, a takeover waits for the admin.
pub const STALE_CUT_MS: u64 = 300_000;
/// The daemon answers [`PauseStep::Ready`] within this time, except while it turns cuts on.
pub const READY_HELD_MS: u64 = 1_000;

/// How the changes of a turn reach the log. If its writer begins the next turn before it is sent, cuts stay on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CutMode {
    /// File by file.
    #[default]
    Off,
    /// In cuts.
    On,
    /// File by file, because cuts kept failing, and the service overwrites only one SQLite database.
    Failed,
}

/// A message of the supervisor. It sends one at a time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PauseMessage {
    /// The directory of the service.
    #[serde(with = "crate::json_path::required")]
    pub directory: RelPath,
    /// The token of its turn.
    pub token: Index,
    /// The state of the service.
    pub step: PauseStep,
}

/// The state of a service, as its supervisor reports it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PauseStep {
    /// It can be paused. The first such message of a turn turns cuts on, and is answered when they are.
    Ready {
        /// Its files, as listed after the last answer.
        open: Vec<OpenInode>,
        /// The longest pause.
        pause_max_ms: u64,
    },
    /// Not all of it can be paused. Unless it has had cuts, they are turned off until the next `Ready`.
    Unable,
    /// All its processes are paused. The answer comes when the files are secured.
    Paused {
        /// The number in [`PauseAnswer::Pause`].
        number: u64,
        /// Its files, as listed during this pause.
        open: Vec<OpenInode>,
    },
    /// It runs again, or could not be paused in time.
    Resumed {
        /// The number in [`PauseAnswer::Pause`].
        number: u64,
        /// The length of the pause, from the first process that stopped.
        pause_us: u64,
        /// Whether it stayed paused until the answer to `Paused`. Only then does the cut count.
        is_whole: bool,
    },
}

/// What the daemon wants of a supervisor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PauseAnswer {
    /// Let the service run, and send the next message at once.
    Run,
    /// Pause it. This answers only `Ready`.
    Pause(u64),
    /// This node knows no such turn, or its level or rules allow no cuts. Ask again after a while.
    NoTurn,
}

/// A file on the folder's file system that a service can write to without opening it again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenInode {
    /// Its inode number.
    pub ino: u64,
    /// The widest access that a process has.
    pub access: WriteAccess,
}

/// How a file can be written, from the narrowest access to the widest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum WriteAccess {
    /// Only through descriptors that have `O_APPEND`, or stand at the end of the file.
    Appends,
    /// Through a descriptor.
    Writes,
    /// Through a shared mapping, which raises no event and need not change its times.
    Maps,
}

/// How the cuts of a service are getting on, as its writer reports it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CutStatus {
    /// The cuts that this run of the daemon has committed in this turn.
    pub count: u64,
    /// The pauses for them and for failed attempts.
    pub pauses: u64,
    /// The sum of these pauses.
    pub paused_us: u64,
    /// The median of the recent pauses.
    pub median_pause_us: u64,
    /// The longest of them.
    pub longest_pause_us: u64,
    /// What the admin has to know.
    pub trouble: Option<CutTrouble>,
    /// The first of the files that cause it. Without trouble, they are those that have [outgrown](Self::has_outgrown)
    /// the cuts.
    pub files: Vec<String>,
}

impl CutStatus {
    /// Whether cuts succeed, but are too rare because of the size of the changed files.
    #[must_use]
    pub fn has_outgrown(&self) -> bool {
        self.trouble.is_none() && !self.files.is_empty()
    }
}

/// Why cuts are late, have stopped, or do not cover all changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CutTrouble {
    /// The writer or too many other nodes lack the room for the next cut, which waits.
    NoRoom,
    /// The changed files could not be secured within the longest pause.
    TooSlow,
    /// The supervisor did not answer, or could not pause the service in time.
    NoPause,
    /// The daemon cannot read a changed file, or the log cannot take it.
    Unreadable,
    /// An SQLite database was always in a transaction that cannot be rolled back in a copy.
    BusyDatabase,
    /// A process outside the service writes to files in its directory.
    Outsider,
}
