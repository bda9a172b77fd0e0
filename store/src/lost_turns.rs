//! The record of a service's directory as a host left it at a takeover (docs/internals/format.md).
//!
//! The daemon writes it into `discarded/turns/TOKEN/`, and `pickbox export --lost` reads it.

use pickbox_raft_core::ids::Index;
use pickbox_types::content_id::ContentId;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::record::{Attributes, Body};
use pickbox_types::time::Time;
use serde::{Deserialize, Serialize};

/// The [state file](crate::state_file) with the [`LostTurn`](pickbox_types::services::LostTurn). It is written last.
pub const TURN_FILE: &str = "turn";
/// The state file with all [`LostEntry`]s. Each directory comes directly before its contents.
pub const ENTRIES_FILE: &str = "entries";

/// A file, directory or symlink.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostEntry {
    /// Its path in the folder.
    pub path: RelPath,
    /// Its attributes, without the owner.
    pub attributes: Attributes,
    /// The number of its user on this host.
    pub uid: u32,
    /// The number of its group on this host.
    pub gid: u32,
    /// What it was, if that is known without its kept file. The bytes of such a file are a version of the cluster.
    pub body: Option<Body>,
    /// Its file in the record. An entry with neither this nor a body could not be read or kept.
    pub kept: Option<KeptFile>,
}

/// A file in the record. It is usually a hard link, which a program can still overwrite by its name in the folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptFile {
    /// Its size when it was kept.
    pub size: u64,
    /// Its modification time then.
    pub mtime: Time,
}

/// The body of a file without bytes.
#[must_use]
pub fn empty_file() -> Body {
    Body::File { size: 0, content: ContentId::of(&[]) }
}

/// The name of the directory with the record of a turn.
#[must_use]
pub fn turn_name(token: Index) -> Name {
    Name::made(token.to_string())
}

/// The name of the kept file of the entry at this position.
#[must_use]
pub fn kept_name(position: usize) -> Name {
    Name::made(position.to_string())
}
