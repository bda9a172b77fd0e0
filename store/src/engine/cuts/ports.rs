//! The events that the state machine of cuts takes, and the effects that it asks the engine to carry out.
//!
//! A *cut* is the state of a service's directory at one moment. A *mark* says that a path may have changed, a *survey*
//! compares the marked paths with the log, and the *supervisor* is the process that runs and pauses the service. A
//! *turn* is the time for which one host holds the service's lock, and its *token* is the entry that granted it.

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

/// Something that has happened outside the machine.
#[derive(Debug)]
pub(in crate::engine) enum CutEvent<'a> {
    /// Time has passed, or a job has ended.
    Pass,
    /// The log may have begun or ended a turn, or turned its cuts on or off.
    ServicesChanged,
    /// A supervisor has sent a message, and waits for the answer. After a report of a pause, the service waits too.
    Supervisor(Request, &'a PauseReport),
    /// The watcher has answered the question with this number. So it has reported every change from before the question,
    /// and a survey that begins now misses none of them.
    Marked(u64),
    /// The content worker has news, perhaps that a majority holds a file of a cut, or that the file has changed.
    Content(&'a ContentEvent),
    /// Single files are about to be proposed. A service whose cuts kept failing may send those for a while, as long as
    /// the only file that it overwrites is one SQLite database, which is sent as a consistent copy. Once that time is
    /// over or it overwrites another file, its files are withheld here. Otherwise the database could arrive with a
    /// version of that file from another moment.
    BeforeFiles,
    /// A part of a cut is about to be proposed. Cuts with a file that has changed or is unreadable are given up first.
    BeforePart,
    /// The log has applied a part that this host proposed. A large cut has several, and takes effect with the last.
    PartApplied(&'a CutPart, &'a Outcome),
}

/// Something that the engine has to do. It does so before the machine goes on, since later work may read the result.
#[derive(Debug)]
pub(in crate::engine) enum CutEffect {
    /// Pass a request on to the watcher.
    Watch(WatchRequest),
    /// Answer the waiting message of a supervisor, which pauses the service or lets it run accordingly.
    Answer(Request, PauseAnswer),
    /// Make a request as a client would, to change the record of a service or to *pin* a cut: to keep it as a snapshot
    /// after a mass deletion, until the admin decides.
    Request(Request),
    /// Run this on another thread. [`CutEvent::Pass`] has to follow as soon as it has ended, because the service may be
    /// paused until the result is taken.
    StartJob(Work),
    /// Drop this on another thread. Removing large copies takes a while, and the engine has to go on renewing locks.
    Discard(Box<dyn Litter>),
    /// Remove so many bytes of old versions from the history, because the copies for a cut did not fit on the disk.
    MakeRoom(u64),
    /// Ask the other hosts how much room they have for old versions. That decides whether a later cut counts as a mass
    /// overwrite, and a cut does not wait for the answers.
    AskForRoom,
    /// Write to the daemon's log why an attempt in this directory has failed.
    LogFailure(RelPath, String),

    /// Store in the index that this disk has all files of the turn with this token, by
    /// [`noted_turns::add`](super::noted_turns::add). A cut deletes from the log whatever the disk lacks. So a disk
    /// that was replaced or restored, and therefore has no such note, must not take cuts just because the log says they
    /// are on.
    NoteTurn(Index),
    /// Make the folder and the index durable before cuts are turned on. Otherwise a power outage could lose files that
    /// were just placed, and the next cut would delete them everywhere.
    Checkpoint,
    /// Cuts are on in a directory. Turn all its pending work into marks, so that no single file is sent between cuts.
    Began(RelPath),
    /// Cuts are off again, so replicate the directory file by file. At the `uneven` paths the rows may not match the
    /// log: a change was unsent when cuts began, or the log may have a cut whose rows were not written. No event would
    /// show that, so compare those explicitly.
    Ended { directory: RelPath, uneven: BTreeSet<RelPath> },
    /// Read the file of a row although it looks unchanged, and take other bytes for an edit. Cuts have ended while the
    /// file was *in doubt*: it was last read while it was open for writing, so a queued write may have landed under the
    /// same times. Otherwise that write would never be sent, and a scrub would take it for corruption.
    TakeAsEdit(LocalId),

    /// A survey looks at a path. Forget that it was open or not replicated: the survey finds out anew.
    Surveyed(RelPath),
    /// Note that a path cannot be replicated, and why, so that the status can report it.
    LeaveOut(RelPath, LeftOut),

    /// Offer the files of a finished cut to the peers, with [`Sending::begin`](super::sending::Sending::begin).
    Send(SealedCut),
    /// End the offer of a file that no proposal will name, so that the peers need not keep it any longer.
    EndOffer(Ticket),
    /// Keep these offers until the proposal in flight is decided. Their cut is given up here, but the log may still
    /// commit it, and then needs the files.
    KeepOffers(Vec<Ticket>),

    /// Tell the measurement of lag that the entry being applied has a cut, whose oldest change is from this time.
    Committed { directory: RelPath, since_ms: u64 },
    /// Drop a row and those below it, because the committed cut has nothing there, or a file in place of a directory.
    DropRows(LocalId),
    /// Do not place this file of the log. The change came from this disk, where the service may have moved on since.
    CancelPlacing(FileId),
    /// Write the row at a path as the committed cut saw it, with the log's version as its base. Any difference between
    /// the two then counts as a local edit, and not as a conflict.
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
