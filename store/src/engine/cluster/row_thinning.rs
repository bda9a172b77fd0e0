//! The choice of rows to remove from a list of versions that is too long. [`crate::thinning`] has the order.
//!
//! The leader reads the list a page at a time, and then proposes the chosen rows in several entries.

use crate::history_rows::{HistoryKey, HistoryRow, PRUNE_ROWS_MAX};
use crate::name::RelPath;
use crate::thinning::{Directories, HistorySize, Lineage, OldVersion, YOUNG_MS, to_remove};

/// Rows that are read in one step, some 2 us each.
pub(super) const PAGE_ROWS: usize = 8_192;

/// One round of thinning.
#[derive(Debug, Default)]
pub(in crate::engine) struct RowThinning {
    /// The rows that were read so far, newest first.
    keys: Vec<HistoryKey>,
    versions: Vec<OldVersion>,
    directories: Directories,
    /// The time of the first of them.
    newest_ms: Option<u64>,
    /// The rows that are still to be removed, the first at the end.
    chosen: Vec<HistoryKey>,
}

impl RowThinning {
    /// The row before which the next page begins.
    pub(super) fn cursor(&self) -> Option<HistoryKey> {
        self.keys.last().copied()
    }

    /// Takes in the next page. After the last one, chooses rows so that at most `rows_max` are left.
    pub(super) fn read(
        &mut self,
        page: &[HistoryRow],
        rows_max: u64,
        exists: impl Fn(&RelPath) -> bool,
    ) {
        let version = |row: &HistoryRow| OldVersion {
            lineage: Lineage::of(row, self.directories.above(&row.path, &exists)),
            bytes: 0,
            is_busy: false,
            is_young: self.newest_ms.get_or_insert(row.wall_ms).abs_diff(row.wall_ms) < YOUNG_MS,
        };
        self.keys.extend(page.iter().map(|row| row.key));
        self.versions.extend(page.iter().map(version));
        if page.len() == PAGE_ROWS {
            return;
        }
        let Self { mut keys, mut versions, directories, .. } = std::mem::take(self);
        keys.reverse();
        versions.reverse();
        let removed = to_remove(
            &versions,
            &directories,
            HistorySize { objects: rows_max, ..HistorySize::ALL },
        );
        self.chosen = removed.into_iter().filter_map(|at| keys.get(at).copied()).collect();
    }

    pub(super) fn has_chosen(&self) -> bool {
        !self.chosen.is_empty()
    }

    /// The rows for one entry.
    pub(super) fn take_chosen(&mut self) -> Vec<HistoryKey> {
        self.chosen.split_off(self.chosen.len().saturating_sub(PRUNE_ROWS_MAX))
    }
}
