//! Snapshots of a whole volume, as a hypervisor or a volume manager takes them.

use std::collections::BTreeMap;

use super::FileSystem;
use super::volume::{Data, Id, Inodes};

/// A volume at one moment.
#[derive(Clone, Debug)]
pub struct Image {
    inodes: Inodes,
    data: BTreeMap<Id, Data>,
}

impl FileSystem {
    /// Writes everything back, as `fsfreeze` does, and takes a snapshot.
    #[must_use]
    pub fn image(&self) -> Image {
        let mut volume = self.volume();
        volume.sync_all();
        Image { inodes: volume.inodes.clone(), data: volume.data.clone() }
    }

    /// Puts a snapshot of this volume in its place, with the same inodes and times. Nothing is open any more.
    pub fn roll_back(&self, image: &Image) {
        let mut volume = self.volume();
        (volume.snapshots, volume.data) = (vec![image.inodes.clone()], image.data.clone());
        volume.cut_power(&mut |_| 0);
    }
}
