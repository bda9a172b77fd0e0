//! Why a row of this disk waits. A new variant does not compile until [`super::explanation`] has its message.
//!
//! The *outbox* is the queue of rows with a change to send, and a *draft* is an attempt to build the next proposal from
//! it. A *hold* is changes that await a person's approval.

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
    /// It is in the outbox, and waits for its turn, or for what kept the last draft from taking it.
    Queued(Option<Blocker>),
    /// It is proposed and not committed.
    InFlight,
    /// The log cannot take it as it is, for example because its path is too long. It is tried again when it is next
    /// compared, as after a change of the file.
    Refused,
    /// It was in the folder before the node joined, and differs from the log.
    AwaitsOperator,
    /// It is in quarantine.
    Quarantined(Quarantined),
}

/// Why a draft cannot take a row of the outbox.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) enum Blocker {
    /// Its path changes constantly and has used up this budget of versions.
    RateLimit(Rate),
    /// No majority holds its content yet.
    Content,
    /// Its file has unexpected bytes: it is being checked, or its sound content is being fetched. Sending the bytes
    /// would spread the damage.
    Corrupt,
    /// It is the old name of a large file whose content is being sent for this new name. If the deletion went first,
    /// the other hosts would have the file under neither name meanwhile.
    NewName(LocalId),
    /// A large file goes first, so that no host shows a change without a file that it may refer to: one that was saved
    /// before, or one that it leads to. The large file is the given row or below it. Without a row, the wait ends by
    /// time.
    LargeFile(Option<LocalId>),
    /// The rule `order=strict` applies to it, and this earlier change is not committed yet. Without one, it waits for
    /// the end of a walk, which may still find earlier large files.
    StrictOrder(Option<LocalId>),
    /// It is in the directory of a service that this host writes, where no SQLite database may name a missing file on
    /// another host. So a database waits for new files, and a deletion for the databases.
    Commits,
    /// It is in the directory of a service whose cuts are being turned on again. It leaves with the next cut.
    Cuts,
    /// It is a deletion of something that this symlink in the log still leads to. The link's change goes first, or it
    /// would dangle on the other hosts.
    Link(LocalId),
    /// It is a directory that was moved or made readable after files below it were deleted. Those go first, or other
    /// hosts would show the deleted files in the new place or to more users.
    Deletions,
    /// It is held, or depends on a deletion or overwrite that is.
    HeldDeletion,
    /// Ignore rules that are not committed yet would ignore it. Sending it first would publish what a user has just
    /// excluded.
    Rules,
    /// The log does not have its directory yet.
    Directory,
    /// It depends on the change of this row, which frees its name, for example.
    Needs(LocalId, Delay),
    /// It is a new directory, about to be merged into this one, which the log has renamed to its name. If it were sent,
    /// the log would answer with that directory, which has a row already, and it would be sent again and again.
    Merge(FileId),
    /// Its own file has to be examined, weighed or brought back from quarantine.
    Unsettled,
    /// It replaces a version, and the other nodes are being asked whether their histories have room for the old one.
    HistoryRoom,
    /// A change of it was committed many times without effect. It is tried again at this time.
    Repeats { until_ms: u64 },
}

/// What holds up the row that another one needs. A wait behind `order=strict` has no limit, so it must not be reported
/// as a stall.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) enum Delay {
    LargeFile,
    StrictOrder,
    Other,
}

/// Why a row stays in quarantine: outside the folder, as a former version that may still be written to, or as a file
/// whose name is taken. The *sweep* visits these rows and moves them on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) enum Quarantined {
    /// The sweep has not come to it yet, or needs another step.
    Unexamined,
    /// It waits until its name in the folder is free. If it is unread, it may have an edit that is found only then, so
    /// a flush waits for it. One that is read hides no edit, and waits only to be placed, so a flush passes it.
    ForName { is_unread: bool },
    /// It is a former version that a program still has open for writing.
    Writer,
    /// It is a former version that a mount of this single file still shows.
    Mounted,
    /// It is a former version of a database, to which a connection has committed nothing. The connection is still open
    /// and may yet commit, so the file cannot go to the history.
    Reader,
    /// It is a former version of a database, to which a connection has committed. Those commits reach no other host
    /// while it is open.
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
    ///
    /// Any error that is kept raises an alarm at once.
    pub(in crate::engine) fn returning(errno: Errno) -> Self {
        Self::Returning(Some(errno).filter(|errno| *errno != Errno::NOENT))
    }
}

impl Blocker {
    /// Whether only an event ends the wait: a report of the content worker, or a person's decision. No timer has to
    /// start another draft for such a row.
    ///
    /// `Content` ends with the worker's report, and `HeldDeletion` with the decision. Polling for these would wake the
    /// engine for hours or days. All other blockers are polled. Some end by time alone, such as `RateLimit` and
    /// `Repeats`, and without a timer their rows would wait for an unrelated event.
    pub(super) fn ends_by_event(self) -> bool {
        matches!(self, Self::Content | Self::HeldDeletion)
    }

    /// The blocker of a row that needs `row`, which has this one.
    pub(in crate::engine) fn behind(self, row: LocalId) -> Self {
        match self {
            // The cause is passed along a chain of rows, so that each report names what really has to happen. Behind a
            // hold, a flush would otherwise wait for a row that only a person can free.
            Self::HeldDeletion | Self::Needs(..) => self,
            Self::StrictOrder(_) => Self::Needs(row, Delay::StrictOrder),
            // With this delay the row keeps its place in the outbox, so that later changes stay behind it. With `Other`
            // it goes to the end.
            Self::Content | Self::LargeFile(_) => Self::Needs(row, Delay::LargeFile),
            _ => Self::Needs(row, Delay::Other),
        }
    }
}
