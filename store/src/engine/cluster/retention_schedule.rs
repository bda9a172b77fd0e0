//! When the leader shortens the list of old (*displaced*) versions, and how long that list may be.

use pickbox_types::history_rows::HISTORY_ROWS_MAX;

use super::row_thinning::RowThinning;

/// Interval at which the leader checks the list.
pub(in crate::engine) const PRUNE_EVERY_MS: u64 = 60_000;
/// The shorter interval while one entry cannot remove all old rows: some 4,000 rows a second.
pub(in crate::engine) const PRUNE_MORE_MS: u64 = 250;
/// The list may take one part in so many of the disk.
const DISK_DIVISOR: u64 = 50;
/// The space that a row takes with its keys.
const ROW_BYTES: u64 = 512;

/// The time of the next check, and the result of the last one.
#[derive(Debug, Default)]
pub(in crate::engine) struct RetentionSchedule {
    pub(in crate::engine) next_ms: u64,
    /// The next proposal removes the versions that were displaced before this time.
    pub(in crate::engine) before_ms: Option<u64>,
    /// Until this time of the engine's own clock, the wall clock of this node may decide what is old: a majority has
    /// reported about the same time of day. A clock that is far ahead would remove all versions.
    pub(super) trusted_until: u64,
    /// The choice of single rows to remove when the list is too long, whatever their age. It takes most from the
    /// busiest files and directories.
    pub(super) thinning: RowThinning,
    /// The limit that a test sets.
    #[cfg(test)]
    pub(in crate::engine) told_rows_max: Option<u64>,
}

/// How many displaced versions may be listed on a disk of this size.
pub(super) fn rows_max(disk_bytes: Option<u64>) -> u64 {
    let fit = disk_bytes.map_or(u64::MAX, |bytes| bytes / DISK_DIVISOR / ROW_BYTES);
    fit.min(HISTORY_ROWS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_takes_its_part_of_a_small_disk() {
        assert_eq!(rows_max(None), HISTORY_ROWS_MAX);
        assert_eq!(rows_max(Some(1 << 40)), HISTORY_ROWS_MAX);
        assert_eq!(rows_max(Some(256_000_000)), 10_000);
    }
}
