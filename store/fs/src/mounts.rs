//! The mounts in a folder and of its parts. Mounting raises no inotify event, so only the kernel's table is up to date.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io::ErrorKind;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use pickbox_types::name::RelPath;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;

use crate::Folder;

/// The mounts that concern a folder, as far as this process can see them. It does not see those of a container.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FolderMounts {
    /// The mount points below the top of the folder.
    pub points: BTreeSet<RelPath>,
    /// The inode numbers of the single files of the folder's file system that are mounted somewhere.
    pub files: BTreeSet<u64>,
}

impl Folder {
    /// Reads the mount table. The result is empty if this process may not read it.
    #[must_use]
    pub fn mounts(&self) -> FolderMounts {
        let path = self.at.as_ref().filter(|_| !self.is_simulated());
        let Some(top) = path.and_then(|path| path.canonicalize().ok()) else {
            return FolderMounts::default();
        };
        let table = MountLine::table_of("self");
        let listed = table.iter().filter_map(|line| line.point_below(&top));
        // The table also has mounts that a later one hides.
        let is_in_effect =
            |path: &RelPath| self.dir(path).is_err_and(|error| error.errno() == Errno::XDEV);
        FolderMounts {
            points: listed.filter(is_in_effect).collect(),
            files: self.mounted_files(&table, &top),
        }
    }

    fn mounted_files(&self, table: &[MountLine], top: &Path) -> BTreeSet<u64> {
        let Some(own) = innermost(table, top) else { return BTreeSet::new() };
        // Other file systems are not examined, because one on the network may hang.
        let alike = table.iter().filter(|line| line.device == own.device);
        alike
            .filter_map(|line| line.point.symlink_metadata().ok())
            .filter(|found| found.is_file() && found.dev() == self.stat.dev)
            .map(|found| found.ino())
            .collect()
    }
}

/// Tells when the mount table of this process has changed, at the cost of one system call (`proc_pid_mounts(5)`).
#[derive(Debug)]
pub struct MountTableWatch(Option<std::fs::File>);

impl MountTableWatch {
    /// Begins to watch for the mounts of a folder. A simulated folder has none.
    #[must_use]
    pub fn new(folder: &Folder) -> Self {
        let open = || std::fs::File::open("/proc/self/mountinfo").ok();
        Self((!folder.is_simulated()).then(open).flatten())
    }

    /// Whether something was mounted or unmounted since the last call.
    pub fn has_changed(&mut self) -> bool {
        let Some(table) = &self.0 else { return false };
        let mut polled = [PollFd::new(table, PollFlags::PRI)];
        poll(&mut polled, Some(&Timespec::default())) != Ok(0)
    }
}

/// The mount that contains a place, which is absolute and has no symlinks.
fn innermost<'a>(table: &'a [MountLine], place: &Path) -> Option<&'a MountLine> {
    let around = table.iter().filter(|line| place.starts_with(&line.point));
    around.max_by_key(|line| line.point.as_os_str().len())
}

/// The original paths of a place in a bind mount. `place` is absolute and has no symlinks, but need not exist.
#[must_use]
pub fn bind_sources(place: &Path) -> Vec<PathBuf> {
    let mounts = MountLine::table_of("self");
    let Some(bind) = innermost(&mounts, place) else { return Vec::new() };
    let inode = |path: &Path| path.metadata().map(|it| (it.dev(), it.ino()));
    let through = |other: &MountLine| {
        let mut source = bind.source_in(other)?;
        let is_same = match inode(&source) {
            // A later mount may hide either of the two.
            Ok(found) => found == inode(&bind.point).ok()?,
            // A service's account reaches its data only through the mount, so it has to believe the table.
            Err(error) => error.kind() == ErrorKind::PermissionDenied,
        };
        source.extend(place.strip_prefix(&bind.point).ok()?);
        is_same.then_some(source)
    };
    mounts.iter().filter_map(through).collect()
}

/// One mount of the table.
#[derive(Debug)]
pub struct MountLine {
    /// Its number, which no other mount of the host has.
    pub id: u64,
    /// The number of the mount that contains its mount point.
    pub parent: u64,
    /// The device of its file system, as `major:minor`.
    pub device: Vec<u8>,
    /// The directory that it shows, from the top of its file system.
    pub root: PathBuf,
    /// Where it is mounted.
    pub point: PathBuf,
    /// Whether it has the option `rw`.
    pub is_writable: bool,
    /// The type of its file system.
    pub kind: Vec<u8>,
}

impl MountLine {
    /// The mounts of a process, which is a number or `self`. There are none if its table cannot be read.
    #[must_use]
    pub fn table_of(process: impl std::fmt::Display) -> Vec<Self> {
        let table = std::fs::read(format!("/proc/{process}/mountinfo")).unwrap_or_default();
        table.split(|byte| *byte == b'\n').filter_map(Self::parse).collect()
    }

    /// Reads one line of a table.
    #[must_use]
    pub fn parse(line: &[u8]) -> Option<Self> {
        let path = |number| field(line, number).map(|bytes| OsString::from_vec(bytes).into());
        let id = |number| str::from_utf8(&field(line, number)?).ok()?.parse().ok();
        let kind = line.split(|byte| *byte == b' ').skip_while(|it| *it != b"-").nth(1);
        Some(Self {
            id: id(0)?,
            parent: id(1)?,
            device: field(line, 2)?,
            root: path(3)?,
            point: path(4)?,
            is_writable: field(line, 5)?.starts_with(b"rw"),
            kind: kind.unwrap_or_default().to_vec(),
        })
    }

    /// The path of this mount's directory in a mount that shows more of the same file system.
    fn source_in(&self, other: &Self) -> Option<PathBuf> {
        let rest = self.root.strip_prefix(&other.root).ok()?;
        (self.device == other.device && self.root != other.root).then(|| other.point.join(rest))
    }

    /// The path of the mount point from `top` on, if it lies below that.
    fn point_below(&self, top: &Path) -> Option<RelPath> {
        let rest = self.point.strip_prefix(top).ok()?;
        RelPath::new(rest.as_os_str().as_bytes()).ok().filter(|path| !path.is_root())
    }
}

/// A field of a line, without its octal escapes (`proc_pid_mountinfo(5)`).
fn field(line: &[u8], number: usize) -> Option<Vec<u8>> {
    let mut pieces = line.split(|byte| *byte == b' ').nth(number)?.split(|byte| *byte == b'\\');
    let mut path = pieces.next()?.to_vec();
    for piece in pieces {
        let (digits, rest) = piece.split_at_checked(3)?;
        path.push(u8::from_str_radix(str::from_utf8(digits).ok()?, 8).ok()?);
        path.extend(rest);
    }
    Some(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bind_mount_has_its_source_in_a_wider_mount_of_its_device() {
        let mount = |line: &str| MountLine::parse(line.as_bytes()).unwrap();
        let bind = mount(r"40 1 8:1 /@srv/my\040site/wiki /var/lib/wiki rw");
        assert_eq!(
            bind.source_in(&mount("2 1 8:1 /@srv /srv rw")),
            Some("/srv/my site/wiki".into())
        );
        for other in [&mount("2 1 8:2 / / rw"), &mount("2 1 8:1 /@ / rw"), &bind] {
            assert_eq!(bind.source_in(other), None);
        }
    }

    #[test]
    fn only_a_mount_below_the_top_has_a_path() {
        let line = br"36 35 98:0 /data /srv/my\040site/a\134b/c rw - ext4 /dev/sda1 rw";
        let below = |top: &str| MountLine::parse(line).unwrap().point_below(Path::new(top));
        assert_eq!(below("/srv/my site"), Some(RelPath::new(r"a\b/c").unwrap()));
        for top in ["/srv/my", "/data", r"/srv/my site/a\b/c"] {
            assert_eq!(below(top), None);
        }
    }
}
