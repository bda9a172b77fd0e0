//! Files with unexpected bytes, until it is certain that no event of a write is still on its way from the watcher. Only
//! then may the bytes count as corruption (*rot*); a repair before that could undo an edit.
//!
//! The engine sends the watcher a numbered question, a *barrier*, which it answers after all earlier events. An answer
//! counts for a file only if the question was asked after the file was read.

use std::collections::BTreeMap;

use pickbox_types::content_id::ContentId;

use super::evidence::WriteRisk;
use crate::placed::LocalId;

/// The watcher is asked again after this time: it may have been too busy to take the request.
const ASK_AGAIN_MS: u64 = 10_000;

/// A file that may be rotten.
#[derive(Clone, Copy, Debug)]
pub(super) struct RotSuspect {
    /// The content of its row.
    pub(super) expected: ContentId,
    /// The hash of its bytes.
    pub(super) found: ContentId,
    /// Why the file may have been written although its times do not show it.
    pub(super) risk: Option<WriteRisk>,
    /// The answers of the watcher after which the file had changed again. After a few of them (`ROUNDS_MAX` in
    /// `verdict`), the file is taken to be in use, and its bytes count as an edit.
    pub(super) rounds: u32,
}

/// The suspects, each with the number of the first request whose answer counts for it.
#[derive(Debug, Default)]
pub(super) struct RotSuspects {
    rows: BTreeMap<LocalId, (RotSuspect, u64)>,
    /// The number of the last question.
    asked: u64,
    /// When the watcher is asked next.
    due_ms: u64,
}

impl RotSuspects {
    /// Adds a suspect, and makes a question due. The same finding again keeps its question, so that repeated readings
    /// do not put off the verdict.
    pub(super) fn insert(&mut self, id: LocalId, suspect: RotSuspect) {
        if let Some((known, _)) = self.rows.get_mut(&id)
            && (known.expected, known.found) == (suspect.expected, suspect.found)
        {
            // A risk speaks for an edit. If a later reading dropped it, that edit could be undone as rot.
            known.risk = known.risk.max(suspect.risk);
            return;
        }
        self.rows.insert(id, (suspect, self.asked + 1));
        self.due_ms = 0;
    }

    pub(super) fn get(&self, id: LocalId) -> Option<&RotSuspect> {
        self.rows.get(&id).map(|(suspect, _)| suspect)
    }

    pub(super) fn remove(&mut self, id: LocalId) {
        self.rows.remove(&id);
    }

    pub(super) fn len(&self) -> usize {
        self.rows.len()
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = LocalId> + '_ {
        self.rows.keys().copied()
    }

    pub(super) fn deadline(&self) -> Option<u64> {
        (!self.rows.is_empty()).then_some(self.due_ms)
    }

    /// The number of a question to the watcher, if one is due.
    pub(super) fn next_barrier(&mut self, now_ms: u64) -> Option<u64> {
        self.deadline().filter(|due_ms| *due_ms <= now_ms)?;
        self.asked += 1;
        self.due_ms = now_ms + ASK_AGAIN_MS;
        Some(self.asked)
    }

    /// The suspects for which the answer to a question counts.
    pub(super) fn answered(&self, number: u64) -> Vec<(LocalId, RotSuspect)> {
        let rows = self.rows.iter().filter(|(_, (_, first))| *first <= number);
        rows.map(|(id, (suspect, _))| (*id, *suspect)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A request that was made before the bytes were read says nothing about writes until then.
    #[test]
    fn only_a_later_request_counts_for_a_suspect() {
        let (expected, found) = (ContentId::of(b"sound"), ContentId::of(b"round"));
        let suspect = RotSuspect { expected, found, risk: None, rounds: 0 };
        let mut suspects = RotSuspects::default();
        suspects.insert(LocalId::new(20), suspect);
        let first = suspects.next_barrier(0).unwrap();
        assert_eq!(suspects.next_barrier(1), None);
        suspects.insert(LocalId::new(21), suspect);
        let second = suspects.next_barrier(2).unwrap();
        assert_eq!([first, second].map(|number| suspects.answered(number).len()), [1, 2]);
    }
}
