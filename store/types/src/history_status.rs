//! What a node reports about the bytes of old versions and snapshots on its disk.

use serde::{Deserialize, Serialize};

/// Most snapshots whose gaps one report lists.
pub const GAPS_MAX: usize = 1_024;

/// The history of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryStatus {
    /// The bytes that old versions may take now. Pinned ones do not count against this.
    pub room_bytes: u64,
    /// Their number, likewise.
    pub room_objects: u64,
    /// The bytes of the old versions that snapshots pin.
    pub pinned_bytes: u64,
    /// Their number.
    pub pinned_objects: u64,
    /// The bytes of the copies of small files, which are taken from the replicated log.
    pub packed_bytes: u64,
    /// The bytes that snapshots can still pin before the disk is nearly full.
    pub pinnable_bytes: u64,
    /// The number of versions, likewise.
    pub pinnable_objects: u64,
    /// Whether copies on this disk share their blocks with the original (reflinks).
    pub has_reflinks: bool,
    /// The entry from which on names, modes and owners are exact. None before `finish-upgrade`.
    pub names_since: Option<Horizon>,
    /// The node has the bytes of all versions that were displaced after this entry. In a cluster of several, those that
    /// it overwrote or deleted itself are left to the others.
    pub bytes_since: Horizon,
    /// The contents of the snapshots up to this entry have been looked for.
    pub checked_index: u64,
    /// The snapshots of which the node lacks something.
    pub gaps: Vec<SnapshotGap>,
}

/// An entry of the log, and its time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Horizon {
    /// The entry; 0 for the beginning of the cluster.
    pub index: u64,
    /// Its time, in milliseconds since 1970; 0 for the beginning.
    pub wall_ms: u64,
}

/// The contents of a snapshot that a node lacks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotGap {
    /// The index of the snapshot.
    pub index: u64,
    /// Contents that are neither in the node's folder nor in its history.
    pub missing: u64,
    /// Those of them that no reachable node has.
    pub lost: u64,
    /// Contents that are still only in the folder, although the snapshot was made with `--copy`.
    pub uncopied: u64,
    /// Contents of either kind that the disk has no room for, or cannot store.
    pub refused: u64,
}

impl HistoryStatus {
    /// What the node lacks of the snapshot at this index; None while it does not know.
    #[must_use]
    pub fn gap_of(&self, index: u64) -> Option<SnapshotGap> {
        let listed = self.gaps.iter().find(|gap| gap.index == index).copied();
        (index <= self.checked_index)
            .then(|| listed.unwrap_or(SnapshotGap { index, ..SnapshotGap::default() }))
    }
}

/// The entry after which the bytes of all versions are on one of these nodes, in a cluster of `members`.
///
/// Only one node displaced a version. So of two nodes that are complete since an entry, at least one has it.
#[must_use]
pub fn bytes_complete_since<'a>(
    nodes: impl Iterator<Item = &'a HistoryStatus>,
    members: usize,
) -> Option<Horizon> {
    let mut horizons: Vec<_> = nodes.map(|node| node.bytes_since).collect();
    horizons.sort_unstable();
    horizons.get(usize::from(members > 1)).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_is_as_complete_as_its_second_best_node() {
        let since = |indices: &[u64], members| {
            let node = |index: &u64| HistoryStatus {
                bytes_since: Horizon { index: *index, wall_ms: 0 },
                ..HistoryStatus::default()
            };
            let nodes: Vec<_> = indices.iter().map(node).collect();
            bytes_complete_since(nodes.iter(), members).map(|horizon| horizon.index)
        };
        assert_eq!(since(&[7], 1), Some(7));
        assert_eq!(since(&[90, 0, 7], 3), Some(7));
        assert_eq!(since(&[7], 3), None, "the others may lack what this host overwrote");
    }
}
