//! The large files that a change under `order=strict` waits for; see [`super::strict_out`].

use std::collections::{BTreeMap, BTreeSet};

use crate::folder::Stat;
use crate::placed::LocalId;
use crate::time::Time;

/// When a content was written: milliseconds of this run, then the change time for files that were found together.
pub(super) type WriteTime = (u64, Time);

#[derive(Clone, Copy, Debug)]
struct LargeFile {
    /// Since when the log lacks a content of this file.
    since_ms: u64,
    written: WriteTime,
    stat: Stat,
}

/// The large files of this disk whose content the log does not have yet.
#[derive(Debug, Default)]
pub(super) struct UnsentFiles {
    files: BTreeMap<LocalId, LargeFile>,
    by_age: BTreeSet<(u64, LocalId)>,
    /// The last strict change other than a deletion that was queued behind such files, and when.
    pub(super) last_edit: Option<(LocalId, u64)>,
}

impl UnsentFiles {
    pub(super) fn insert(&mut self, id: LocalId, stat: Stat, now_ms: u64) {
        let written = (now_ms, stat.ctime);
        let file = self.files.entry(id).or_insert(LargeFile { since_ms: now_ms, written, stat });
        if !file.stat.same_content_hint(&stat) {
            (file.written, file.stat) = (written, stat);
        }
        self.by_age.insert((file.since_ms, id));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.files.is_empty()
    }

    /// The log has the content of a file, or will not get it.
    pub(super) fn remove(&mut self, id: LocalId) {
        if let Some(file) = self.files.remove(&id) {
            self.by_age.remove(&(file.since_ms, id));
        }
    }

    /// The files that were unsent at this time.
    pub(super) fn since(&self, at_ms: u64) -> impl Iterator<Item = LocalId> + '_ {
        self.by_age.iter().take_while(move |(since_ms, _)| *since_ms <= at_ms).map(|(_, id)| *id)
    }

    /// A total order, so that no two large files wait for each other.
    pub(super) fn rank(&self, id: LocalId) -> Option<(WriteTime, LocalId)> {
        Some((self.files.get(&id)?.written, id))
    }
}
