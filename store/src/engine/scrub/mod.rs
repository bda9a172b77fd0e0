//! Rot: bytes that changed on the disk while size and times did not. The content worker finds it.
//!
//! [`repair`] replaces rotten files. [`order`] has the scrubs that an admin orders, and the engine's part of `fsck`.

mod order;
mod repair;

use std::collections::{BTreeMap, BTreeSet};

use crate::content_id::ContentId;
use crate::locate::LocalFile;
use crate::placed::LocalId;
use crate::scrub::{Findings, ScrubReport};

/// Rotten files that may wait for their contents. The next scrub finds any others again.
const ROTTEN_MAX: usize = 4_096;

/// The rot that this node knows of.
#[derive(Debug, Default)]
pub(super) struct Scrubs {
    /// Rotten files that wait for their contents, with the hashes of their bytes.
    rotten: BTreeMap<LocalId, (LocalFile, ContentId)>,
    /// Large files that a program had open for writing while their times stayed. Other bytes in them are an edit.
    written: BTreeSet<LocalId>,
    /// The worker's part of the last ordered scrub.
    ordered: Option<ScrubReport>,
    /// The engine's part of it.
    repaired: Findings,
    problems: Findings,
    /// Rotten files since the start.
    found: u64,
}

impl Scrubs {
    pub(super) fn wants(&self, content: ContentId) -> bool {
        self.rotten.values().any(|(file, _)| file.content == content)
    }

    pub(super) fn found(&self) -> u64 {
        self.found
    }

    /// A writer closed this file, and neither its size nor its times tell whether it wrote.
    pub(super) fn note_writer(&mut self, row: LocalId) {
        self.written.insert(row);
    }

    /// The row is gone.
    pub(super) fn forget(&mut self, row: LocalId) {
        self.written.remove(&row);
    }
}
