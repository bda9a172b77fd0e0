//! The queue of decisions that are being carried out: to hold deletions, and to approve or reject a hold.
//!
//! A decision changes each row of its holds, which takes seconds for a large one. So it is answered at once, and done a
//! slice of rows in each pass. Its rows stay held until their turn. After a crash, those that were left are a hold
//! again.

use std::collections::{BTreeSet, BinaryHeap, VecDeque};

use pickbox_types::breaker::Verdict;

use crate::placed::{HoldNote, LocalId};

/// The deletions that have yet to enter their hold, which is filled in slices too. Until its turn, a row still counts
/// as awaiting the mass-deletion check, so it is not sent. After a crash it is checked anew.
#[derive(Debug)]
pub(super) struct Intake {
    pub(super) hold: HoldNote,
    pub(super) rows: Vec<LocalId>,
}

/// The next row of a decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Turn {
    /// It has not been looked at. If it is a deleted directory, it has to be [put off](Decisions::put_off).
    First(LocalId),
    /// A directory whose entries are done.
    Last(LocalId),
}

#[derive(Debug)]
struct Decision {
    /// `Pass` for an approval, `Hold` for a rejection.
    verdict: Verdict,
    holds: Vec<u32>,
    /// The rows that have not had their first turn.
    rows: BTreeSet<LocalId>,
    /// Deleted directories that were put off, with their depths. The deepest comes first, because a directory can be
    /// deleted, or lose its row, only after its entries.
    directories: BinaryHeap<(usize, LocalId)>,
}

/// The open decisions, in the order in which they were made.
#[derive(Debug, Default)]
pub(in crate::engine) struct Decisions(VecDeque<Decision>);

impl Decisions {
    /// A person has decided about these rows, which are all that these holds have now.
    pub(super) fn push(&mut self, verdict: Verdict, holds: Vec<u32>, rows: BTreeSet<LocalId>) {
        self.0.push_back(Decision { verdict, holds, rows, directories: BinaryHeap::new() });
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether a hold is decided. It may still have rows, but must not be listed or decided again.
    ///
    /// A second decision could contradict the first, and would apply to just the rows that have not had their turn.
    pub(in crate::engine) fn covers(&self, hold: u32) -> bool {
        self.0.iter().any(|decision| decision.holds.contains(&hold))
    }

    /// Whether a rejection is still being carried out, so that files are yet to be brought back.
    ///
    /// `pickbox wait` does not succeed meanwhile, or a script would go on while the rejected deletions are still
    /// missing from the folder.
    pub(in crate::engine) fn has_rejection(&self) -> bool {
        self.0.iter().any(|decision| decision.verdict == Verdict::Hold)
    }

    /// Takes the next row. A decision ends only when this finds that it has none left, so that `put_off` still finds
    /// the decision of the row that was taken last.
    pub(super) fn next(&mut self) -> Option<(Verdict, Turn)> {
        while let Some(decision) = self.0.front_mut() {
            let first = decision.rows.pop_first().map(Turn::First);
            if let Some(turn) = first.or_else(|| Some(Turn::Last(decision.directories.pop()?.1))) {
                return Some((decision.verdict, turn));
            }
            self.0.pop_front();
        }
        None
    }

    /// Queues the directory that was just taken again: after all files, and after the directories that are deeper.
    pub(super) fn put_off(&mut self, id: LocalId, depth: usize) {
        if let Some(decision) = self.0.front_mut() {
            decision.directories.push((depth, id));
        }
    }
}
