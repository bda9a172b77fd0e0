//! The versions that this node has displaced lately, and the room that the other nodes have for them.
//!
//! A version is *displaced* when its file is overwritten or deleted. Then only the histories of the other nodes have
//! it. The *brake* counts such versions, so that changes can be held before they push each other out of those
//! histories.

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
    /// When the other nodes were first asked for their room in this run or after a minute without questions, and when
    /// last. The first time limits the wait for answers, after which the last known room counts. The last one spaces
    /// the questions.
    pub(super) asked_ms: Option<(u64, u64)>,
    /// The bytes that this node has displaced into snapshots since it last asked. The reported `pinnable_bytes` do not
    /// include them yet.
    pub(super) pinned_bytes: u64,
    /// The few files that change constantly, and pass although overwrites are held. A log or a database in use would
    /// otherwise stop replicating until a person decides. With more than a few, a mass overwrite could pass this way.
    pub(super) busy: BTreeSet<FileId>,
}

/// The part that each checkpoint stores. The entries after a checkpoint are applied, and so counted, again.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct OverwriteCount {
    pub(super) brake: Brake,
    /// The room in the largest history of the other nodes. One copy of a version is enough to bring it back.
    pub(super) room: HistoryRoom,
    /// The bytes that snapshots can still pin on the node with that largest history. Beyond them, a version that a
    /// snapshot keeps counts like any other.
    pub(super) pinnable_bytes: u64,
}

/// The count with the overwrites of a *draft*, a proposal in the making. The real count changes only when an entry is
/// applied, so without this one a single proposal could displace any amount.
#[derive(Debug, Default)]
pub(in crate::engine) struct DraftCount {
    /// A copy of the real count, made at the first overwrite of the draft.
    pub(super) brake: Option<Brake>,
    /// The contents that the draft displaces. A history stores equal contents once, so they count once.
    pub(super) contents: BTreeSet<ContentId>,
    /// The bytes that the draft displaces and snapshots keep.
    pub(super) pinned_bytes: u64,
}

/// What a change costs the histories.
#[derive(Clone, Copy, Debug)]
pub(in crate::engine) enum HistoryCost {
    /// It displaces nothing that only the histories would have afterwards, as with a new file, a rename or a content
    /// that another file has too. An exempt change counts as this too.
    Nothing,
    /// A snapshot keeps these bytes.
    Pinned(u64),
    /// This version takes room in the histories.
    Version(DisplacedVersion, ContentId),
}

impl Overwrites {
    pub(super) fn by(rule: BrakeRule) -> Self {
        Self { rule, ..Self::default() }
    }
}
