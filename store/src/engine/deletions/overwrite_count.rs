//! The versions that this node has displaced lately, and the room that the other nodes have for them.

use std::collections::BTreeSet;

use pickbox_types::brake::{Brake, BrakeRule, DisplacedVersion, HistoryRoom};
use pickbox_types::content_id::ContentId;
use pickbox_types::record::FileId;
use serde::{Deserialize, Serialize};

/// The state of the brake on mass overwriting.
#[derive(Debug, Default)]
pub(in crate::engine) struct Overwrites {
    pub(super) rule: BrakeRule,
    pub(super) count: OverwriteCount,
    /// When the other nodes were first asked for their room in this run or after a pause, and when last.
    pub(super) asked_ms: Option<(u64, u64)>,
    /// The bytes that this node has made snapshots pin since then.
    pub(super) pinned_bytes: u64,
    /// Busy files that pass although overwrites are held.
    pub(super) busy: BTreeSet<FileId>,
}

/// The part that each checkpoint stores. The entries after a checkpoint are applied, and so counted, again.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct OverwriteCount {
    pub(super) brake: Brake,
    pub(super) room: HistoryRoom,
    /// The bytes that snapshots can still pin on the other nodes.
    pub(super) pinnable_bytes: u64,
}

/// The count with the overwrites of a proposal in the making.
#[derive(Debug, Default)]
pub(in crate::engine) struct DraftCount {
    /// `None` until the draft has an overwrite.
    pub(super) brake: Option<Brake>,
    pub(super) contents: BTreeSet<ContentId>,
    pub(super) pinned_bytes: u64,
}

/// What a change costs the histories.
#[derive(Clone, Copy, Debug)]
pub(in crate::engine) enum HistoryCost {
    /// It displaces nothing that exists only there afterwards.
    Nothing,
    /// A snapshot keeps these bytes.
    Pinned(u64),
    Version(DisplacedVersion, ContentId),
}

impl Overwrites {
    pub(super) fn by(rule: BrakeRule) -> Self {
        Self { rule, ..Self::default() }
    }
}
