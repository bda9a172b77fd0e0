//! Why a row of this disk waits. A new variant does not compile until [`super::explanation`] has its message.

use pickbox_types::record::FileId;
use rustix::io::Errno;

use crate::engine::outbound::budget::Rate;
use crate::placed::LocalId;

/// The reason why a row waits. Times are in milliseconds of this run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) enum Wait {
    /// The watcher was asked to examine it, and is asked again at this time.
    Look { at_ms: u64 },
    /// It left its place. If it is not found elsewhere by this time, it counts as deleted.
    Missing { until_ms: u64 },
    /// Its deletion awaits the mass-deletion check.
    Weighing,
    /// Its deletion is in the hold with this number.
    Held(u32),
    /// Its large content is on its way to a majority.
    Offered,
    /// It is in the outbox, and waits for its turn or for this.
    Queued(Option<Blocker>),
    /// It is proposed and not committed.
    InFlight,
    /// The log cannot take it as it is.
    Refused,
    /// It was in the folder before the node joined, and differs from the log.
    AwaitsOperator,
    /// It is in quarantine.
    Quarantined(Quarantined),
}

/// Why a draft cannot take a row of the outbox.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) enum Blocker {
    /// Its path has used up this budget.
    RateLimit(Rate),
    /// No majority holds its content yet.
    Content,
    /// Its file has unexpected bytes: it is being checked, or its sound content is being fetched.
    Corrupt,
    /// It is the old name of a large file whose content is being sent for this new name.
    NewName(LocalId),
    /// A large file goes first: one that was saved before, or one that it leads to. It is this row or below
    /// it. Without a row, the wait ends by time.
    LargeFile(Option<LocalId>),
    /// The rule `order=strict` applies to it, and this earlier change is not committed yet. Without one, it waits for a walk.
    StrictOrder(Option<LocalId>),
    /// In a directory of this writer: a database waits for files, or a deletion for databases.
    Commits,
    /// It is in the directory of a service whose cuts are being turned on again.
    Cuts,
    /// It is a deletion of something that this symlink in the log still leads to.
    Link(LocalId),
    /// It is a directory that was moved or made readable after files below it were deleted.
    Deletions,
    /// It depends on a deletion that is held.
    HeldDeletion,
    /// Ignore rules that are not committed yet would ignore it.
    Rules,
    /// The log does not have its directory yet.
    Directory,
    /// It depends on the change of this row, which frees its name, for example.
    Needs(LocalId, Delay),
    /// It is a new directory, about to be merged into this one of the log.
    Merge(FileId),
    /// Its own file has to be examined, weighed or brought back from quarantine.
    Unsettled,
    /// It replaces a version, and the room in the histories is being measured.
    HistoryRoom,
    /// The same change was committed many times without effect. It is tried again at this time.
    Repeats { until_ms: u64 },
}

/// What holds up the row that another one needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) enum Delay {
    LargeFile,
    StrictOrder,
    Other,
}

/// Why a row stays in quarantine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) enum Quarantined {
    /// The sweep has not come to it yet, or needs another step.
    Unexamined,
    /// It waits until its name in the folder is free. If it is unread, it may have an edit that is found only then.
    ForName { is_unread: bool },
    /// It is a former version that a program still has open for writing.
    Writer,
    /// It is a former version that a mount of this single file still shows.
    Mounted,
    /// It is a former version of a database, to which a connection has committed nothing.
    Reader,
    /// The same with commits, which reach no other host while it is open.
    Commits,
    /// It is a former version, and the daemon may not check whether a program has it open.
    PossibleWriter { until_ms: u64 },
    /// The file system refuses to read or move it.
    Failed(Errno),
    /// It is a former version without an edit, and the history cannot take it.
    NotKept(Errno),
    /// It has an edit and has to go back into the folder. The file system may have refused that.
    Returning(Option<Errno>),
}

impl Quarantined {
    /// The reason after an error on the way back. A missing directory is none to report: a user has just deleted it.
    pub(in crate::engine) fn returning(errno: Errno) -> Self {
        Self::Returning(Some(errno).filter(|errno| *errno != Errno::NOENT))
    }
}

impl Blocker {
    /// Whether only an event ends the wait: a report of the content worker, or a person's decision.
    pub(super) fn ends_by_event(self) -> bool {
        matches!(self, Self::Content | Self::HeldDeletion)
    }

    /// The blocker of a row that needs `row`, which has this one.
    pub(in crate::engine) fn behind(self, row: LocalId) -> Self {
        match self {
            Self::HeldDeletion | Self::Needs(..) => self,
            Self::StrictOrder(_) => Self::Needs(row, Delay::StrictOrder),
            Self::Content | Self::LargeFile(_) => Self::Needs(row, Delay::LargeFile),
            _ => Self::Needs(row, Delay::Other),
        }
    }
}
