//! Collects garbage: lists of contents that have left this disk, and remnants that no transfer took over.
//!
//! No event tells that a program overwrote the last file with a content. So the lists are looked at in turn. This
//! removes no bytes of any file, so it cannot harm a reader.

use std::collections::BTreeSet;
use std::time::Duration;

use pickbox_types::content_id::ContentId;

use super::ContentWorker;
use crate::contents::chunk_index::IndexedList;
use crate::contents::chunks::Chunk;

/// The time between two rounds.
pub(super) const UPKEEP_EVERY: Duration = Duration::from_secs(10);
/// Lists that a round looks at in turn, besides two for each new one.
const LISTS_MIN: usize = 32;
const LISTS_MAX: usize = 4_096;

/// The state between two rounds.
#[derive(Debug, Default)]
pub(super) struct Upkeep {
    pub(super) due: Duration,
    /// The list that was looked at last.
    cursor: Option<u64>,
    /// Lists added since the last round.
    added: usize,
    /// Lists that seemed useless in the last round. A file may have been between two places then.
    doubtful: BTreeSet<u64>,
}

impl ContentWorker {
    pub(super) fn add_to_index(&mut self, content: ContentId, chunks: Vec<Chunk>) {
        self.upkeep.added += 1;
        self.parts.chunks.add(content, chunks);
    }

    /// Does a round if it is due.
    pub(super) fn keep_up(&mut self, now: Duration) {
        self.remnants.expire(&self.parts.staging, now);
        if now < self.upkeep.due {
            return;
        }
        self.upkeep.due = now + UPKEEP_EVERY;
        if !self.has_space(0) {
            self.remnants.expire(&self.parts.staging, Duration::MAX);
        }
        // An open file keeps its blocks when it is deleted.
        self.served.clear();
        self.drop_sole_copies(now);
        self.release_cut_copies(now);
        self.patches.keep_up(&self.machine, now);
        let doubtful = std::mem::take(&mut self.upkeep.doubtful);
        for list in self.next_lists(&doubtful) {
            if self.is_useful(&list) {
                continue;
            }
            if doubtful.contains(&list.number) {
                self.parts.chunks.remove(list.number);
            } else {
                self.upkeep.doubtful.insert(list.number);
            }
        }
        self.parts.chunks.sync();
    }

    /// The doubtful lists, the next ones in turn, and the newest: most versions are short-lived.
    fn next_lists(&mut self, doubtful: &BTreeSet<u64>) -> Vec<IndexedList> {
        let Upkeep { cursor, added, .. } = &mut self.upkeep;
        let newest = (2 * std::mem::take(added)).min(LISTS_MAX);
        self.parts.chunks.read(|tables| {
            let mut lists = tables.lists_before(cursor.unwrap_or(u64::MAX), LISTS_MIN + newest)?;
            *cursor = lists.get(LISTS_MIN + newest - 1).map(|list| list.number);
            lists.extend(tables.lists_before(u64::MAX, newest)?);
            for number in doubtful {
                lists.extend(tables.lists_before(number.saturating_add(1), 1)?);
            }
            lists.sort_unstable_by_key(|list| list.number);
            lists.dedup();
            Ok(lists)
        })
    }

    /// Whether a list is whole, and its content is on this disk. Files of the folder are not opened for that.
    pub(super) fn is_useful(&self, list: &IndexedList) -> bool {
        let IndexedList { content, is_whole, .. } = *list;
        is_whole
            && (self.machine.is_staged(content)
                || self.parts.history.has(content)
                || !self.holders(content).is_empty()
                || self.lists.offered(content).is_some())
    }
}
