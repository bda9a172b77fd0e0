//! What a host keeps of the turns that were taken over before it had sent their last changes.

use pickbox_raft_core::ids::Index;
use serde::{Deserialize, Serialize};

use crate::name::RelPath;

/// A request about the writes of one service that only the host that is asked has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostRequest {
    /// The directory of the service.
    #[serde(with = "crate::json_path::required")]
    pub directory: RelPath,
    /// What to do.
    pub action: LostAction,
}

/// What to do with them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LostAction {
    /// Only report them.
    List,
    /// Delete them, with all else that the host has set aside in that directory.
    Discard,
}

/// A turn whose directory the host has recorded as it left it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostTurn {
    /// The directory of the service.
    #[serde(with = "crate::json_path::required")]
    pub directory: RelPath,
    /// The token of the turn.
    pub token: Index,
    /// When a file in it was last changed, in milliseconds since 1970.
    pub changed_ms: u64,
    /// When it was recorded, likewise.
    pub recorded_ms: u64,
}

/// The answer to a [`LostRequest`]. It describes what the host had before the request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostReport {
    /// The path on the host that has a directory for each turn, [encoded](crate::json_path::encode) for JSON.
    pub place: String,
    /// The turns, the oldest first.
    pub turns: Vec<LostTurn>,
    /// How many changes in the directory of the service the host has set aside.
    pub set_aside: u64,
}
