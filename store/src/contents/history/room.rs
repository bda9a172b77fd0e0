//! How much of the disk the history may take.
//!
//! Pinned versions have no limit. All else shares the space that is not needed otherwise: unpinned versions get up to a
//! tenth of the disk or the size that the admin has set, and the packs up to a twentieth. Unless a size is set, young
//! versions may borrow more, as long as a fifth of the disk stays free.

use pickbox_fs::Space;
use pickbox_types::thinning::HistorySize;

/// Unpinned versions may use a tenth of the bytes of the file system, and of its inodes.
const SHARE_DIVISOR: u64 = 10;
/// The packs may use a twentieth of its bytes,
const PACKS_DIVISOR: u64 = 20;
/// and a third of the space that is left for both.
const PACKS_TIGHT_DIVISOR: u64 = 3;
/// History shrinks if less than a twentieth of the file system is free.
const FREE_DIVISOR: u64 = 20;
/// Borrowing leaves a fifth of the file system free.
const RESERVE_DIVISOR: u64 = 5;
/// On any disk, history shrinks if less than this is free. The engine pauses only with less (see
/// `engine/disk/space.rs`).
pub(crate) const KEPT_FREE: HistorySize = HistorySize { objects: 1_024, bytes: 96 * 1024 * 1024 };

/// What the history can give back to the disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Removable {
    pub(super) versions: HistorySize,
    pub(super) packed_bytes: u64,
}

/// The limits of the history on one disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Allowance {
    /// For unpinned versions.
    pub versions: HistorySize,
    /// For them together with the young ones that borrow space.
    pub ceiling: HistorySize,
    /// For the packs.
    pub packed_bytes: u64,
    /// What could be pinned in addition before the disk is nearly full.
    pub pinnable: HistorySize,
}

impl Allowance {
    pub(super) const ALL: Self = Self {
        versions: HistorySize::ALL,
        ceiling: HistorySize::ALL,
        packed_bytes: u64::MAX,
        pinnable: HistorySize::ALL,
    };

    /// What other nodes may count on. A version that is restored needs its space a second time, so half of the ceiling.
    #[must_use]
    pub fn promised(&self) -> HistorySize {
        let half = HistorySize { objects: self.ceiling.objects / 2, bytes: self.ceiling.bytes / 2 };
        self.versions.plus(half.minus(self.versions))
    }

    /// These limits within what a quota leaves to the versions and the packs together.
    pub(super) fn under(self, quota: HistorySize, packed_bytes: u64) -> Self {
        if quota == HistorySize::ALL {
            return self;
        }
        let packs = self.packed_bytes.min(quota.bytes / PACKS_TIGHT_DIVISOR);
        let left = HistorySize { bytes: quota.bytes - packs.min(packed_bytes), ..quota };
        let (versions, ceiling) = (self.versions.at_most(left), self.ceiling.at_most(left));
        Self { versions, ceiling, packed_bytes: packs, ..self }
    }

    /// The limits that leave enough of the disk free, and `wanted` bytes if that is possible at all. `size` is
    /// what the admin has set.
    pub(super) fn of(space: &Space, removable: Removable, wanted: u64, size: Option<u64>) -> Self {
        let Removable { versions, packed_bytes } = removable;
        let bytes = space.free.saturating_add(versions.bytes).saturating_add(packed_bytes);
        let wanted = if bytes >= wanted { wanted } else { 0 };
        // A total of 0 means that the file system has no limit.
        let left = |total: u64, available: u64, kept_free: u64| match total {
            0 => u64::MAX,
            _ => available.saturating_sub((total / FREE_DIVISOR).max(kept_free)),
        };
        let part = |total: u64, divisor: u64| if total == 0 { u64::MAX } else { total / divisor };
        let files = space.free_files.saturating_add(versions.objects);
        let pinnable = HistorySize {
            objects: left(space.total_files, files, KEPT_FREE.objects),
            bytes: left(space.total, bytes, KEPT_FREE.bytes.max(wanted)),
        };
        let packs = part(space.total, PACKS_DIVISOR).min(pinnable.bytes / PACKS_TIGHT_DIVISOR);
        let beside_packs = pinnable.bytes.saturating_sub(packs.min(packed_bytes));
        let versions = HistorySize {
            objects: part(space.total_files, SHARE_DIVISOR).min(pinnable.objects),
            bytes: size.unwrap_or_else(|| part(space.total, SHARE_DIVISOR)).min(beside_packs),
        };
        let reserve = |total: u64, least: u64| (total / RESERVE_DIVISOR).max(least);
        let objects = left(space.total_files, files, reserve(space.total_files, KEPT_FREE.objects));
        let bytes = bytes.saturating_sub(packed_bytes);
        let bytes = left(space.total, bytes, reserve(space.total, KEPT_FREE.bytes.max(wanted)));
        let more = HistorySize { objects, bytes }.minus(versions);
        let ceiling = if size.is_some() { versions } else { versions.plus(more) };
        Self { versions, ceiling, packed_bytes: packs, pinnable }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// A large file that was refused has room once old versions are removed.
    #[test]
    fn old_versions_go_for_a_file_that_has_no_room() {
        let gib = 1 << 30;
        let space = Space { total: 100 * gib, free: 6 * gib, total_files: 0, free_files: 0 };
        let held = Removable { versions: HistorySize::one(10 * gib), packed_bytes: 0 };
        let limit = |wanted| Allowance::of(&space, held, wanted, None).versions.bytes;
        assert_eq!([limit(0), limit(8 * gib)], [10 * gib, 8 * gib]);
        assert_eq!(limit(17 * gib), 10 * gib, "removing all of them would not help");
    }

    proptest! {
        /// P8: on any disk, history leaves room for other files as long as it can, and never takes more than its share.
        #[test]
        fn the_share_leaves_room(
            total in 1u64..10_000_000,
            free in 0u64..10_000_000,
            objects in 0u64..1_000_000,
            packed in 0u64..1_000_000,
        ) {
            let (free, block) = (free.min(total), 4096);
            let space = Space {
                total: total * block,
                free: free * block,
                total_files: total,
                free_files: free,
            };
            let versions = HistorySize { objects, bytes: objects * block };
            let held = Removable { versions, packed_bytes: packed * block };
            let limit = Allowance::of(&space, held, 0, None);
            let left_free = (space.free + versions.bytes).saturating_sub(limit.ceiling.bytes);
            prop_assert!(limit.ceiling.bytes == limit.versions.bytes || left_free >= space.total / RESERVE_DIVISOR);
            let set = Allowance::of(&space, held, 0, Some(block));
            prop_assert!(set.ceiling == set.versions && set.versions.bytes <= block);
            prop_assert!(limit.versions.objects <= total / SHARE_DIVISOR);
            prop_assert!(limit.versions.bytes <= space.total / SHARE_DIVISOR);
            let freed = versions.minus(limit.versions);
            let wanted = (total / FREE_DIVISOR).max(KEPT_FREE.objects);
            prop_assert!(free + freed.objects >= wanted || limit.versions.objects == 0);
            let unpacked = held.packed_bytes.saturating_sub(limit.packed_bytes);
            let wanted = (space.total / FREE_DIVISOR).max(KEPT_FREE.bytes);
            prop_assert!(space.free + freed.bytes + unpacked >= wanted || limit.versions.bytes == 0);
        }
    }
}
