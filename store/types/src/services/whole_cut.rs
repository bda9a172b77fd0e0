//! The return of a service to an earlier cut, when no reachable host has the contents of its last one.

use pickbox_raft_core::ids::Index;
use serde::{Deserialize, Serialize};

use crate::name::RelPath;
use crate::past::ChangeRow;

/// A cut of which one host has all contents.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WholeCut {
    /// The directory of the service was that cut after this entry.
    pub index: Index,
    /// Its time, in milliseconds since 1970.
    pub wall_ms: u64,
    /// The last entry that the host had applied when it chose the cut.
    pub chosen_at: Index,
}

/// Whether a change that concerns a directory can be taken back without touching anything outside it. That is not so
/// for a move across its border, nor for the creation, deletion or move of the directory itself.
#[must_use]
pub fn stays_inside(row: &ChangeRow, directory: &RelPath) -> bool {
    let path = &row.head.path;
    match &row.head.from {
        Some(from) => from.is_within(directory) && path.is_within(directory),
        None => path != directory || row.is_time() || row.before.is_some() && row.after.is_some(),
    }
}
