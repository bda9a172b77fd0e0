//! What the cuts are told, and what they have done for them.

use std::collections::BTreeSet;
use std::fmt;

use pickbox_raft_core::ids::Index;
use pickbox_types::cut_part::CutPart;
use pickbox_types::cuts::PauseAnswer;
use pickbox_types::cuts::open::PauseReport;
use pickbox_types::name::RelPath;
use pickbox_types::observation::WatchRequest;
use pickbox_types::op::Outcome;
use pickbox_types::record::FileId;
use pickbox_types::requests::Request;

use super::sealed::SealedCut;
use crate::contents::{ContentEvent, Ticket};
use crate::engine::sightings::left_out::LeftOut;
use crate::placed::{LocalId, Seen};

/// Something that has happened.
#[derive(Debug)]
pub(in crate::engine) enum CutEvent<'a> {
    /// Time has passed, or a job has ended.
    Pass,
    /// The log may have other turns or modes now.
    ServicesChanged,
    /// A supervisor has sent a message, and waits for the answer.
    Supervisor(Request, &'a PauseReport),
    /// The watcher has reported all marks from before the question with this number.
    Marked(u64),
    /// The content worker has news, perhaps about a file of a cut.
    Content(&'a ContentEvent),
    /// Single files are about to be proposed.
    BeforeFiles,
    /// A part of a cut is about to be proposed.
    BeforePart,
    /// The log has applied a part that this host proposed.
    PartApplied(&'a CutPart, &'a Outcome),
}

/// Something that has to be done.
#[derive(Debug)]
pub(in crate::engine) enum CutEffect {
    Watch(WatchRequest),
    Answer(Request, PauseAnswer),
    /// Make a request as a client would.
    Request(Request),
    /// Run this on another thread. [`CutEvent::Pass`] has to follow as soon as it has ended.
    StartJob(Work),
    /// Drop this on another thread, because removing large files takes a while.
    Discard(Box<dyn Litter>),
    /// Have the history give up so many bytes.
    MakeRoom(u64),
    /// Ask the other hosts how much room they have for old versions.
    AskForRoom,
    /// An attempt in this directory has failed, for the reason that the log should show.
    LogFailure(RelPath, String),

    /// Note in the index that this disk decides a turn, with [`noted_turns::add`](super::noted_turns::add).
    NoteTurn(Index),
    /// Make the folder and the index durable.
    Checkpoint,
    /// Cuts are on in a directory. All its pending work has to become marks.
    Began(RelPath),
    /// Cuts are off again. The rows at the `uneven` paths may not match the log.
    Ended {
        directory: RelPath,
        uneven: BTreeSet<RelPath>,
    },
    /// Read the file of a row, although it looks unchanged.
    TakeAsEdit(LocalId),

    /// A survey looks at a path, so what the watcher has said about it is outdated.
    Surveyed(RelPath),
    LeaveOut(RelPath, LeftOut),

    /// Offer the files of a cut, with [`Sending::begin`](super::sending::Sending::begin).
    Send(SealedCut),
    EndOffer(Ticket),
    /// Keep offers until the proposal in flight is decided.
    KeepOffers(Vec<Ticket>),

    /// The entry that is being applied has a cut, whose oldest change is from this time.
    Committed {
        directory: RelPath,
        since_ms: u64,
    },
    /// Drop a row and those below it.
    DropRows(LocalId),
    /// A file of the log need not be placed.
    CancelPlacing(FileId),
    /// Write the row at a path, so that any difference between this and the log is an edit.
    WriteRow(RelPath, Box<Seen>),
}

/// A job that takes too long for the engine's thread.
pub(in crate::engine) struct Work(pub(in crate::engine) Box<dyn FnOnce() + Send>);

impl fmt::Debug for Work {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Work")
    }
}

/// Values that remove files when they are dropped.
pub(in crate::engine) trait Litter: fmt::Debug + Send {}

impl<T: fmt::Debug + Send> Litter for T {}
