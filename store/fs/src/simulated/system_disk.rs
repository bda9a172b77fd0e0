//! A second disk for some files of one directory, as when a daemon's state is on the system disk and its folder is not.
//!
//! Syncing one of these files makes nothing else durable, and a power cut takes the two disks back to different moments.

use std::sync::Arc;

use super::FileSystem;
use super::volume::{DirEntry, Id, InodeContent, Inodes, Result, Volume};

/// The regular files of a directory whose names pass a test.
#[derive(Clone, Copy, Debug)]
pub(super) struct SystemDisk {
    directory: Id,
    has_name: fn(&[u8]) -> bool,
}

impl SystemDisk {
    fn files(self, inodes: &Inodes) -> Vec<(Vec<u8>, DirEntry)> {
        let directory = inodes.get(&self.directory).map(|inode| &inode.content);
        let Some(InodeContent::Directory { entries, .. }) = directory else { return Vec::new() };
        let is_file =
            |id| inodes.get(&id).is_some_and(|it| matches!(it.content, InodeContent::File));
        let files =
            entries.iter().filter(|(name, entry)| (self.has_name)(name) && is_file(entry.id));
        files.map(|(name, entry)| (name.clone(), *entry)).collect()
    }

    pub(super) fn has(self, inodes: &Inodes, id: Id) -> bool {
        self.files(inodes).iter().any(|(_, entry)| entry.id == id)
    }

    /// Gives the moment `to` the files that this disk has at the moment `from`.
    pub(super) fn copy(self, from: &Inodes, to: &mut Inodes) {
        let outdated = self.files(to);
        let files = self.files(from);
        to.extend(files.iter().filter_map(|(_, it)| Some((it.id, from.get(&it.id)?.clone()))));
        let directory = to.get_mut(&self.directory).map(|inode| &mut Arc::make_mut(inode).content);
        if let Some(InodeContent::Directory { entries, .. }) = directory {
            entries.retain(|name, _| outdated.iter().all(|(old, _)| old != name));
            entries.extend(files);
        }
    }
}

impl Volume {
    /// Makes the names and times on the system disk durable, if a file is there. Returns whether it is.
    pub(super) fn commit_system_disk(&mut self, id: Id) -> bool {
        let Some(disk) = self.system_disk.filter(|disk| disk.has(&self.inodes, id)) else {
            return false;
        };
        for moment in &mut self.snapshots {
            disk.copy(&self.inodes, moment);
        }
        true
    }
}

impl FileSystem {
    /// Puts the regular files of a directory on a disk of their own, if their names pass a test.
    ///
    /// # Errors
    /// If there is no such directory.
    pub fn set_system_disk(&self, directory: &str, has_name: fn(&[u8]) -> bool) -> Result<()> {
        let mut volume = self.volume();
        let directory = volume.walk(Volume::ROOT, directory.as_bytes())?.id;
        volume.system_disk = Some(SystemDisk { directory, has_name });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sync_on_the_system_disk_saves_nothing_of_the_other() {
        let fs = FileSystem::new();
        fs.make_dir("state").unwrap();
        fs.set_system_disk("state", |name| name == b"index").unwrap();
        fs.write_back();
        fs.write("state/stamp", b"lost").unwrap();
        let index = fs.open("state/index").unwrap();
        index.append(b"kept").unwrap();
        index.sync_data().unwrap();
        fs.cut_power(&mut |_| 0);
        assert_eq!(fs.names("state").unwrap(), ["index"]);
        assert_eq!(fs.read("state/index").unwrap(), b"kept");
    }
}
