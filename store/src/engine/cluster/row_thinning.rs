//! Chooses the rows to remove from a list of old versions that is too long, so that a busy file does not push out the
//! versions of all others. [`pickbox_types::thinning`] has the order.
//!
//! The leader reads the list a page at a time, so that edits do not wait, and then proposes the chosen rows in several
//! entries.

use pickbox_types::history_rows::{HistoryKey, HistoryRow, PRUNE_ROWS_MAX};
use pickbox_types::name::RelPath;
use pickbox_types::thinning::{Directories, HistorySize, Lineage, OldVersion, YOUNG_MS, to_remove};

/// Rows that are read in one step, some 2 us each.
pub(super) const PAGE_ROWS: usize = 8_192;

/// One round of thinning.
#[derive(Debug, Default)]
pub(in crate::engine) struct RowThinning {
    /// The last row that was read.
    cursor: Option<HistoryKey>,
    /// The number of rows that stay because a kept cut has them. A *cut* is a state of a service that can be restored,
    /// and it needs the versions of all its files.
    spared: u64,
    /// The other rows that were read so far, newest first.
    keys: Vec<HistoryKey>,
    versions: Vec<OldVersion>,
    /// The directories above those rows, among which the room is shared.
    directories: Directories,
    /// The time of the newest of those rows. A version counts as young by this time, so thinning does not depend on
    /// this node's clock, which may be wrong. The young versions of a mass deletion or overwrite are kept before
    /// others.
    newest_ms: Option<u64>,
    /// The rows that are still to be removed. The least valuable ones are at the end, and go first.
    chosen: Vec<HistoryKey>,
}

impl RowThinning {
    /// The row before which the next page begins.
    pub(super) fn cursor(&self) -> Option<HistoryKey> {
        self.cursor
    }

    /// Takes in the next page, newest row first. After the last one, chooses rows so that at most `rows_max` are left.
    /// Up to half of them are those of the newest kept cuts; with more, a busy service would leave no room for other
    /// files. `exists` says whether the agreed tree has a directory: the deleted ones below a directory have only one
    /// share of the room together.
    pub(super) fn read(
        &mut self,
        page: &[HistoryRow],
        rows_max: u64,
        exists: impl Fn(&RelPath) -> bool,
        is_in_cut: impl Fn(&HistoryRow) -> bool,
    ) {
        // `is_busy` only changes which size counts as bulky, so it has no effect without bytes. A busy file shows by
        // the number of its rows.
        let mut version = |row: &HistoryRow| OldVersion {
            lineage: Lineage::of(row, self.directories.above(&row.path, &exists)),
            // Only the number of rows is limited here. Each node limits the bytes itself.
            bytes: 0,
            is_busy: false,
            is_young: self.newest_ms.get_or_insert(row.wall_ms).abs_diff(row.wall_ms) < YOUNG_MS,
        };
        for row in page {
            self.cursor = Some(row.key);
            if self.spared < rows_max / 2 && is_in_cut(row) {
                self.spared += 1;
            } else {
                self.keys.push(row.key);
                self.versions.push(version(row));
            }
        }
        // More may follow a full page. The room can only be shared when all rows are known.
        if page.len() == PAGE_ROWS {
            return;
        }
        let Self { mut keys, mut versions, directories, spared, .. } = std::mem::take(self);
        // `to_remove` needs the oldest first, or it would take the oldest version of a file for its newest.
        keys.reverse();
        versions.reverse();
        let removed = to_remove(
            &versions,
            &directories,
            HistorySize { objects: rows_max.saturating_sub(spared), ..HistorySize::ALL },
        );
        self.chosen = removed.into_iter().filter_map(|at| keys.get(at).copied()).collect();
    }

    pub(super) fn has_chosen(&self) -> bool {
        !self.chosen.is_empty()
    }

    /// The rows for one entry. Their number is limited because each engine does nothing else while it removes them.
    pub(super) fn take_chosen(&mut self) -> Vec<HistoryKey> {
        self.chosen.split_off(self.chosen.len().saturating_sub(PRUNE_ROWS_MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::agreed::world::{World, file};

    #[test]
    fn the_rows_of_the_newest_cuts_stay_and_the_list_gets_short_enough() {
        let mut world = World::new();
        for number in 0..=100 {
            world.put(1, "f", file(&number.to_string()));
        }
        let rows = world.index.history_before(None, PAGE_ROWS).unwrap();
        let of_cuts: Vec<_> = rows.iter().step_by(3).map(|row| row.key).collect();
        let mut thinning = RowThinning::default();
        thinning.read(&rows, 20, |_| true, |row| of_cuts.contains(&row.key));
        let chosen = thinning.take_chosen();
        assert!(chosen.len() >= 80 && !of_cuts[..10].iter().any(|key| chosen.contains(key)));
    }
}
