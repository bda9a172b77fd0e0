//! Large files on their way between nodes, as people see them.

use serde::{Deserialize, Serialize};

use crate::name::RelPath;

/// Whether a file comes to this node or leaves it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Direction {
    /// This node receives it.
    In,
    /// This node offers it.
    Out,
}

/// One file on its way.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransferLine {
    /// The file. An old version, or a write through the file API, may have no path.
    #[serde(with = "crate::json_path::optional")]
    pub path: Option<RelPath>,
    /// Whether it comes or goes.
    pub direction: Direction,
    /// The nodes that send it, or the one that receives it.
    pub nodes: Vec<String>,
    /// Its size.
    pub size: u64,
    /// The bytes that the receiver has.
    #[serde(rename = "done_bytes")]
    pub present: u64,
    /// Those of them that it found on its own disk.
    #[serde(rename = "reused_bytes")]
    pub reused: u64,
    /// By how many bytes a second `present` grows.
    #[serde(rename = "bytes_per_second")]
    pub rate: u64,
}

/// Bytes of contents beside the log, since the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TransferCounts {
    /// Sent, after compression.
    pub sent: u64,
    /// Received, before decompression.
    pub received: u64,
    /// Found on this disk instead.
    pub reused: u64,
}
