//! Narrow rooms: each node has a small disk of its own, whose blocks or inodes run out now and then, and deletions
//! are held early.

use std::path::PathBuf;
use std::time::Duration;

use crate::cluster::{Cluster, SmallDisk};

/// MiB of a disk.
const SIZE: u64 = 768;
/// Its inodes.
const INODES: u64 = 16_000;
/// A disk has so many more for each minute of a run, since the writers' own files grow by about that.
const MIB_A_MINUTE: u64 = 6;
const INODES_A_MINUTE: u64 = 200;
/// So many files can be deleted unasked.
pub(super) const HELD: u64 = 20;

/// Moves each node to a disk of its own.
pub(super) fn furnish(cluster: &mut Cluster, length: Duration) -> Vec<SmallDisk> {
    let minutes = length.as_secs() / 60;
    let (size, inodes) = (SIZE + minutes * MIB_A_MINUTE, INODES + minutes * INODES_A_MINUTE);
    let root: PathBuf = cluster.root().to_owned();
    (0..cluster.count())
        .map(|node| {
            let at = root.join(format!("disk{}", node + 1));
            let disk = SmallDisk::mount(&at, size, &["-N", &inodes.to_string()]);
            cluster.daemon_mut(node).entry.push(format!("--hold-deletes={HELD},1"));
            cluster.move_to(node, &disk);
            disk
        })
        .collect()
}
