//! `pickbox forget`: removes old versions from every place on this node's disk.
//!
//! The log says which contents are forgotten. Each node compares the last such entry with the last one that it has
//! carried out, so it makes no difference whether it learnt of it by an entry or by a whole state, and when.

mod leftovers;
mod purge;
mod requests;

use std::collections::BTreeSet;

use crossbeam_channel::Receiver;
use pickbox_raft_core::ids::Index;
use pickbox_types::history_rows::HistoryKey;
use pickbox_types::name::RelPath;

/// How far this node is.
#[derive(Debug, Default)]
pub(super) struct Forgetting {
    /// All that was forgotten up to this entry is removed.
    done: Index,
    purge: Option<Purge>,
}

/// The removal of all that was forgotten up to an entry.
#[derive(Debug)]
struct Purge {
    through: Index,
    step: PurgeStep,
    /// Whether nothing could bring a forgotten content into the history any more when the steps began.
    is_final: bool,
    /// The sizes of the forgotten contents.
    sizes: BTreeSet<u64>,
    log: LogErasure,
    /// Why the steps have to be repeated.
    waits: Option<String>,
    /// No step is taken before this time.
    next_ms: u64,
}

/// The places beside the log, in the order in which they are cleared.
#[derive(Clone, Debug, PartialEq, Eq)]
enum PurgeStep {
    Begin,
    /// The forgotten contents after this row, in the history.
    Listed(HistoryKey),
    /// Contents that no row names, in this group of the history.
    Unlisted(u8),
    /// These directories below `discarded`.
    Discarded(Vec<RelPath>),
    End,
}

/// The removal of the entries from the files of the replicated log.
#[derive(Debug, Default)]
struct LogErasure {
    /// Receives the answer to the last request.
    answer: Option<Receiver<bool>>,
    /// No further checkpoint is asked for before this time.
    next_checkpoint_ms: u64,
    is_done: bool,
}
