//! Properties of the file system that has a directory: its type, and identifiers for this boot and
//! this mount. If either of these changes, data that was only in the page cache may be lost.

use super::{Dir, Folder};

/// Identifies this boot and this mount of the file system; equal in all mount namespaces.
#[must_use]
pub fn mount_identity(dir: &Dir) -> String {
    dir.handle.mount_identity()
}

/// `FS_CASEFOLD_FL` (`linux/fs.h`).
const CASEFOLD: u32 = 0x4000_0000;

/// `OVERLAYFS_SUPER_MAGIC` (`linux/magic.h`).
const OVERLAY: u32 = 0x794c_7630;

/// File systems that can change without an event on this host (`statfs(2)`, `linux/magic.h`), with
/// their names and who changes them.
const SILENT: [(u32, &str, &str); 14] = [
    (0x0000_6969, "NFS", "other hosts"),
    (0x0000_517b, "SMB", "other hosts"),
    (0xff53_4d42, "CIFS", "other hosts"),
    (0xfe53_4d42, "SMB2", "other hosts"),
    (0x6573_5546, "FUSE", "the FUSE server or its other clients"),
    (0x0102_1997, "9p", "the host that shares it"),
    (0x00c3_6400, "Ceph", "other hosts"),
    (0x5346_414f, "AFS", "other hosts"),
    (0x7375_7245, "Coda", "other hosts"),
    (0x0bd0_0bd0, "Lustre", "other hosts"),
    (0x0116_1970, "GFS2", "other hosts"),
    (0x7461_636f, "OCFS2", "other hosts"),
    (0x786f_4256, "a VirtualBox shared folder", "the host that shares it"),
    (OVERLAY, "overlayfs", "programs that write to the underlying directories"),
];

/// Btrfs, F2FS and ZFS: a sync of one file can reach the disk without earlier changes of others.
const UNORDERED: [u32; 3] = [0x9123_683e, 0xf2f5_2010, 0x2fc1_2fc1];

/// Ext4, XFS and Btrfs.
const TIMING_MAPPED_WRITES: [u32; 3] = [0xef53, 0x5846_5342, 0x9123_683e];

/// A file system that can change without an inotify event on this host (trap T27).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SilentFileSystem {
    /// Its name.
    pub name: &'static str,
    /// Who changes files without an event here.
    pub changed_by: &'static str,
}

/// The file system with this `f_type`, if inotify misses some changes on it.
fn silent(magic: u32) -> Option<SilentFileSystem> {
    let found = SILENT.iter().find(|(known, ..)| *known == magic);
    found.map(|&(_, name, changed_by)| SilentFileSystem { name, changed_by })
}

impl Folder {
    /// Whether the first write through a mapping after a sync is known to change the times of a file. On tmpfs it does not.
    #[must_use]
    pub fn times_mapped_writes(&self) -> bool {
        self.is_simulated()
            || self
                .root()
                .handle
                .file_system_magic()
                .is_ok_and(|magic| TIMING_MAPPED_WRITES.contains(&magic))
    }
}

impl Dir {
    /// The file system of this directory, if it can change without an event here. `None` also if
    /// this cannot be determined.
    #[must_use]
    pub fn silent_file_system(&self) -> Option<SilentFileSystem> {
        self.handle.file_system_magic().ok().and_then(silent)
    }

    /// Whether a change in `other` survives a power cut only together with all earlier changes of
    /// names, modes and times in this directory, as in one journal of ext4 or XFS. False also if
    /// this cannot be determined.
    #[must_use]
    pub fn is_ordered_with(&self, other: &Self) -> bool {
        let device = |dir: &Self| dir.stat_self().ok().map(|stat| stat.dev);
        let is_remote = |magic| magic != OVERLAY && silent(magic).is_some();
        let magic = self.handle.file_system_magic();
        magic.is_ok_and(|magic| !UNORDERED.contains(&magic) && !is_remote(magic))
            && device(self).is_some_and(|own| Some(own) == device(other))
    }

    /// Seconds since the host of this directory booted, rounded up; `None` in most simulations.
    #[must_use]
    pub fn uptime_secs(&self) -> Option<i64> {
        self.handle.uptime_secs()
    }

    /// Whether names in this directory that differ only in case are the same name
    /// (`FS_CASEFOLD_FL`, trap T15). False also if this cannot be determined.
    #[must_use]
    pub fn ignores_case(&self) -> bool {
        self.handle.inode_flags().is_ok_and(|flags| flags & CASEFOLD != 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Folder;

    /// Source: trap T27; the numbers are those of `linux/magic.h`.
    #[test]
    fn file_systems_that_change_from_elsewhere_are_known() {
        for (magic, name) in [(0x6969, "NFS"), (0x6573_5546, "FUSE"), (0x794c_7630, "overlayfs")] {
            assert_eq!(silent(magic).map(|silent| silent.name), Some(name));
        }
        for (magic, name) in [(0xef53, "ext4"), (0x0102_1994, "tmpfs"), (0x5846_5342, "xfs")] {
            assert_eq!(silent(magic), None, "{name}");
        }
    }

    /// `/proc` is not shared and does not ignore case; both questions work for any directory.
    #[test]
    fn a_plain_directory_is_neither_quiet_nor_folding() {
        let folder = Folder::open(std::path::Path::new("/proc")).unwrap();
        assert_eq!(
            (folder.root().silent_file_system(), folder.root().ignores_case()),
            (None, false)
        );
    }
}
