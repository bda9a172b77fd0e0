//! Large files that may have been written though their size and times do not tell: a writer closed them, they were
//! renamed unwatched, or they have other names.
//!
//! The content worker reads them soon. While the doubt lasts, other bytes in them may be an edit; without it they would
//! count as corruption, and be undone.

use std::collections::BTreeMap;

use pickbox_types::content_id::INLINE_BYTES_MAX;

use super::evidence::WriteRisk;
use crate::placed::{LocalId, Placed};

/// The pause before a file is read grows with its size, so that a database that is opened all the time costs little.
const PAUSE_MS_MIN: u64 = 1_000;
/// The pause is one millisecond longer for so many bytes.
const PAUSE_BYTES_PER_MS: u64 = 20_000;
/// The worker does not answer for a file that is open for writing. It is asked again after so many pauses.
const PAUSES_BEFORE_RETRY: u64 = 10;
/// Files that the worker is asked to read in one tick.
const CHECKS_PER_TICK: usize = 64;

/// The files in doubt.
#[derive(Debug, Default)]
pub(in crate::engine) struct Doubts {
    rows: BTreeMap<LocalId, Doubt>,
    /// The earliest time of any of them.
    due_ms: Option<u64>,
}

#[derive(Clone, Copy, Debug)]
struct Doubt {
    risk: WriteRisk,
    due_ms: u64,
    pause_ms: u64,
    /// Whether the worker was asked after the last sign of a writer.
    is_asked: bool,
}

impl Doubts {
    /// Notes a sign that a file may have been written. Small files are left out, since they are read at once, and so
    /// are rows without a content, which are read anyway.
    pub(in crate::engine) fn insert(
        &mut self,
        id: LocalId,
        row: &Placed,
        risk: WriteRisk,
        now_ms: u64,
    ) {
        let size = row.content().and(row.seen.as_ref()).map_or(0, |seen| seen.stat.size);
        if size > INLINE_BYTES_MAX {
            let pause_ms = PAUSE_MS_MIN + size / PAUSE_BYTES_PER_MS;
            let due_ms = now_ms + pause_ms;
            // Further signs do not put the reading off, or a file that is opened all the time would never be read.
            let due_ms = self.rows.get(&id).map_or(due_ms, |doubt| doubt.due_ms.min(due_ms));
            // `Writer` outranks `OtherNames`. With it, other bytes are an edit. With only further hard links, they can
            // still be rot, if all names turn out to be watched.
            let risk = self.risk(id).map_or(risk, |known| known.max(risk));
            self.rows.insert(id, Doubt { risk, due_ms, pause_ms, is_asked: false });
            self.due_ms = Some(self.due_ms.map_or(due_ms, |other| other.min(due_ms)));
        }
    }

    pub(in crate::engine) fn risk(&self, id: LocalId) -> Option<WriteRisk> {
        self.rows.get(&id).map(|doubt| doubt.risk)
    }

    /// The files that a writer has had open. A flush reads these at once. It does not wait for files that merely have
    /// further hard links: other bytes in those may be rot, which its reading would send as an edit.
    pub(super) fn of_writers(&self) -> impl Iterator<Item = LocalId> {
        self.rows.iter().filter(|(_, doubt)| doubt.risk == WriteRisk::Writer).map(|(id, _)| *id)
    }

    pub(super) fn remove(&mut self, id: LocalId) {
        self.rows.remove(&id);
    }

    /// The worker found the expected bytes. That ends the doubt only if it was asked after the last sign of a writer;
    /// an earlier reading says nothing about that writer. Answers have no number, though: one to an earlier request
    /// counts too if it comes after the next request.
    pub(super) fn confirmed(&mut self, id: LocalId) {
        if self.rows.get(&id).is_some_and(|doubt| doubt.is_asked) {
            self.remove(id);
        }
    }

    pub(super) fn deadline(&self) -> Option<u64> {
        self.due_ms
    }

    /// The next files whose pause is over. Unless they are removed, they come again later.
    pub(super) fn take_due(&mut self, now_ms: u64) -> Vec<LocalId> {
        if self.due_ms.is_none_or(|due_ms| due_ms > now_ms) {
            return Vec::new();
        }
        let mut ids = Vec::new();
        for (id, doubt) in
            self.rows.iter_mut().filter(|(_, doubt)| doubt.due_ms <= now_ms).take(CHECKS_PER_TICK)
        {
            doubt.due_ms = now_ms + PAUSES_BEFORE_RETRY * doubt.pause_ms;
            doubt.is_asked = true;
            ids.push(*id);
        }
        self.due_ms = self.rows.values().map(|doubt| doubt.due_ms).min();
        ids
    }

    pub(super) fn into_rows(self) -> impl Iterator<Item = LocalId> {
        self.rows.into_keys()
    }
}
