//! `pickbox forget`: removes old versions from every place on this node's disk.
//!
//! The log says which contents are forgotten. Each node compares the last such entry with the last one that it has
//! carried out, so it makes no difference whether it learnt of it by an entry or by a whole state, and when.
//!
//! - `requests.rs`: the client's request, and the progress that clients see.
//! - `purge.rs`: the steps that clear the history and the replicated log.
//! - `leftovers.rs`: the other places where the bytes can be.

mod leftovers;
mod purge;
mod requests;

use std::collections::BTreeSet;

use crossbeam_channel::Receiver;
use pickbox_raft_core::ids::Index;
use pickbox_types::history_rows::HistoryKey;
use pickbox_types::name::RelPath;

/// How far this node is with removing forgotten versions.
#[derive(Debug, Default)]
pub(super) struct Forgetting {
    /// All that was forgotten up to this entry is removed.
    done: Index,
    purge: Option<Purge>,
}

/// The removal of all that was forgotten up to an entry.
#[derive(Debug)]
struct Purge {
    /// The last `forget` that it covers. A later one starts a new purge, since the steps so far have passed over its
    /// contents.
    through: Index,
    step: PurgeStep,
    /// Whether nothing could bring a forgotten content into the history any more when the steps began. If not, a
    /// content may arrive behind the steps, so they are repeated. It can come from a file in the folder whose successor
    /// is not placed yet, from quarantine, or from a transfer.
    is_final: bool,
    /// The sizes of the forgotten contents. A discarded file of another size need not be hashed.
    sizes: BTreeSet<u64>,
    log: LogErasure,
    /// Why the steps have to be repeated.
    waits: Option<String>,
    /// No step is taken before this time. It is set only when the disk has refused a step, which would otherwise fail
    /// and be logged at each tick.
    next_ms: u64,
}

/// The places beside the log, in the order in which they are cleared.
#[derive(Clone, Debug, PartialEq, Eq)]
enum PurgeStep {
    /// Checks whether a forgotten content may still come into the history.
    Begin,
    /// The forgotten contents after this row, in the history.
    Listed(HistoryKey),
    /// Contents of the history that belong to no known version, among those whose hash begins with this byte. Any of
    /// them may be of the forgotten file, so all go, also unrelated ones such as rejected overwrites.
    Unlisted(u8),
    /// These directories of the files that `--discard-local` moved aside when the node joined. Only files with a
    /// forgotten content are removed there.
    Discarded(Vec<RelPath>),
    /// All places were visited. Unless that was final, the steps begin again when nothing is in the way.
    End,
}

/// The removal of the entries from the files of the replicated log.
#[derive(Debug, Default)]
struct LogErasure {
    /// Receives the log's answer to the last request: whether the entries are gone.
    answer: Option<Receiver<bool>>,
    /// The log keeps entries until a checkpoint covers them. No further one is asked for before this time.
    next_checkpoint_ms: u64,
    is_done: bool,
}
