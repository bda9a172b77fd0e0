//! What the rest of the engine notes for a directory in which cuts are on: the paths that may have changed (*marks*),
//! and the flushes that wait for a cut.
//!
//! Flushes have rising numbers, and a cut satisfies all that came before it. So three numbers stand for all of them: the
//! last that was demanded, the last that was covered, and the last that was refused.

use std::collections::BTreeSet;

use pickbox_types::cuts::CutTrouble;
use pickbox_types::cuts::marks::{CutMark, CutMarks};
use pickbox_types::name::RelPath;

use super::sealed::SendFailure;

/// A directory in which cuts are on.
#[derive(Debug, Default)]
pub(super) struct CutDirectory {
    pub(super) path: RelPath,
    /// The marks that no survey has taken yet.
    marks: CutMarks,
    /// The time of the oldest mark.
    pub(super) marked_ms: Option<u64>,
    /// The paths at which the rows do not match the log, such as those of changes that were unsent when cuts began.
    /// They are compared when cuts end. The walk that follows then compares only the disk with the rows, so such a
    /// change would never be sent.
    pub(super) uneven: BTreeSet<RelPath>,
    /// The number of the last flush.
    pub(super) demanded: u64,
    /// The number of the last flush that a cut has satisfied.
    pub(super) covered: u64,
    /// The last flush that gets no cut because cuts keep failing, and the cause. It fails instead of waiting in vain.
    refused: Option<(u64, CutTrouble)>,
    /// Why the cut that was being sent will not take effect. The attempt picks this up at its next step.
    pub(super) send_failure: Option<SendFailure>,
}

impl CutDirectory {
    pub(super) fn new(path: RelPath) -> Self {
        Self { path, ..Self::default() }
    }

    /// Marks a path. Too many marks collapse into one for the whole directory, which bounds the memory.
    pub(super) fn mark(&mut self, path: RelPath, mark: CutMark, now_ms: u64) {
        self.marks.insert_bounded(path, mark, &self.path);
        self.marked_ms.get_or_insert(now_ms);
    }

    /// Moves the marks to `other`, and returns the time of the oldest.
    pub(super) fn hand_marks_to(&mut self, other: &mut CutMarks) -> Option<u64> {
        other.append(&mut self.marks);
        self.marked_ms.take()
    }

    pub(super) fn marks(&self) -> &CutMarks {
        &self.marks
    }

    pub(super) fn mark_count(&self) -> usize {
        self.marks.len()
    }

    /// Whether a flush waits for a cut.
    pub(super) fn is_urgent(&self) -> bool {
        self.owes(self.demanded)
    }

    /// Whether the flush with this number still waits: no cut has satisfied it, and it was not refused.
    pub(super) fn owes(&self, number: u64) -> bool {
        self.covered < number && self.refusal(number).is_none()
    }

    /// Why the flush with this number gets no cut. A cut that has covered it after all outweighs the refusal, and a
    /// later flush gets an attempt of its own.
    pub(super) fn refusal(&self, number: u64) -> Option<CutTrouble> {
        let (last, why) = self.refused?;
        (self.covered < number && number <= last).then_some(why)
    }

    /// Notes that the flushes up to this number get no cut.
    pub(super) fn refuse_flushes(&mut self, last: u64, why: CutTrouble) {
        self.refused = Some((last, why));
    }
}
