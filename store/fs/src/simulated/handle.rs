//! The daemon's descriptors on a simulated volume: the same calls as `kernel::FileHandle`.

use std::collections::VecDeque;
use std::sync::MutexGuard;
use std::time::Duration;

use rustix::io::Errno;

use super::events::Mask;
use super::names::{NamePosition, RenameKind};
use super::volume::{DirEntry, Inode, InodeContent, Result};
use super::{FileSystem, Id, Link, Volume};
use crate::kernel::{OpenMode, Rename};
use crate::lease::Lease;
use crate::list::ListedEntry;
use crate::space::Space;
use pickbox_types::name::Name;
use pickbox_types::stat::Stat;
use pickbox_types::time::Time;

/// An open descriptor of the daemon.
#[derive(Debug)]
pub(crate) struct SimulatedHandle {
    fs: FileSystem,
    at: DirEntry,
    writes: bool,
    life: u64,
    boot: u64,
}

/// A listing that returns a few entries at a time, so that names can change in between.
#[derive(Debug)]
pub(crate) struct SimulatedEntries {
    dir: SimulatedHandle,
    /// The last entry returned, in the order of [`order`].
    after: Option<(u64, Vec<u8>)>,
}

/// Entries of one page.
const PAGE_ENTRIES: usize = 4;

/// The order of entries in a listing. As on real disks it does not follow the names: it is a hash
/// (FNV-1a).
fn order(name: &[u8]) -> u64 {
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    name.iter().fold(0xcbf2_9ce4_8422_2325, step)
}

impl Drop for SimulatedHandle {
    fn drop(&mut self) {
        let mut volume = self.fs.volume();
        if volume.boot != self.boot {
            return;
        }
        if self.writes {
            volume.send_event(self.at.link, self.at.id, Mask::CLOSE_WRITE);
        }
        volume.closed(self.at.id, self.writes);
    }
}

impl SimulatedHandle {
    pub(super) fn root(fs: &FileSystem) -> Self {
        let volume = fs.volume();
        let (life, boot) = (volume.life, volume.boot);
        drop(volume);
        let at = DirEntry { id: Volume::ROOT, link: Link(0) };
        Self { fs: fs.clone(), at, writes: false, life, boot }.counted()
    }

    fn counted(self) -> Self {
        self.fs.volume().opened(self.at.id, self.writes);
        self
    }

    /// Counts as open for writing from now on.
    pub(super) fn may_write(&mut self) {
        let mut volume = self.fs.volume();
        volume.closed(self.at.id, self.writes);
        volume.opened(self.at.id, true);
        drop(volume);
        self.writes = true;
    }

    pub(super) fn id(&self) -> Id {
        self.at.id
    }

    pub(super) fn file_system(&self) -> &FileSystem {
        &self.fs
    }

    /// Starts a call: the hook runs first, then time passes.
    fn call(&self, what: &'static str, name: &[u8]) -> Result<MutexGuard<'_, Volume>> {
        let dead = |volume: &Volume| volume.life != self.life || volume.boot != self.boot;
        if dead(&self.fs.volume()) {
            return Err(Errno::IO);
        }
        self.fs.interrupt(what, |volume| volume.name_of(self.at, name))?;
        let mut volume = self.fs.volume();
        if dead(&volume) {
            return Err(Errno::IO);
        }
        volume.tick();
        Ok(volume)
    }

    fn with(&self, at: DirEntry, writes: bool) -> Self {
        Self { fs: self.fs.clone(), at, writes, life: self.life, boot: self.boot }.counted()
    }

    fn name<'n>(&self, name: &'n [u8]) -> NamePosition<'n> {
        NamePosition { dir: self.at.id, name }
    }
}

/// Opening and looking.
impl SimulatedHandle {
    pub(crate) fn open_beneath(&self, path: &[u8], what: OpenMode) -> Result<Self> {
        let mut volume = self.call("openat2", path)?;
        if what == OpenMode::Create {
            let made = volume.make(self.name(path), InodeContent::File, 0o600)?;
            drop(volume);
            return Ok(self.with(made, true));
        }
        let mut found = volume.walk(self.at.id, path)?;
        if found.link == Link(0) {
            found.link = self.at.link;
        }
        match (what, &volume.inode(found.id)?.content) {
            (OpenMode::Directory, InodeContent::Directory { .. }) | (OpenMode::Metadata, _) => {}
            (OpenMode::Directory, _) => return Err(Errno::NOTDIR),
            (_, InodeContent::Symlink(_)) => return Err(Errno::LOOP),
            _ => {}
        }
        drop(volume);
        Ok(self.with(found, false))
    }

    pub(crate) fn open_parent(&self) -> Result<Self> {
        let volume = self.call("openat", b"..")?;
        let InodeContent::Directory { parent, .. } = volume.inode(self.at.id)?.content else {
            return Err(Errno::NOTDIR);
        };
        drop(volume);
        Ok(self.with(DirEntry { id: parent, link: Link(0) }, false))
    }

    pub(crate) fn duplicate(&self) -> Result<Self> {
        drop(self.call("fcntl", b"")?);
        Ok(self.with(self.at, self.writes))
    }

    pub(crate) fn stat(&self) -> Result<Stat> {
        self.call("statx", b"")?.stat(self.at.id)
    }

    pub(crate) fn stat_at(&self, name: &[u8]) -> Result<Stat> {
        let volume = self.call("statx", name)?;
        volume.stat(volume.entry(self.at.id, name)?.id)
    }

    pub(crate) fn read_link_at(&self, name: &[u8]) -> Result<Vec<u8>> {
        let volume = self.call("readlinkat", name)?;
        match &volume.inode(volume.entry(self.at.id, name)?.id)?.content {
            InodeContent::Symlink(target) => Ok(target.clone()),
            _ => Err(Errno::INVAL),
        }
    }

    pub(crate) fn entries(&self) -> Result<SimulatedEntries> {
        let volume = self.call("openat", b".")?;
        volume.entries(self.at.id)?;
        drop(volume);
        Ok(SimulatedEntries { dir: self.with(self.at, false), after: None })
    }

    pub(crate) fn mount_identity(&self) -> String {
        format!("simulated {}", self.fs.volume().boot)
    }

    pub(crate) fn uptime_secs(&self) -> Option<i64> {
        let volume = self.fs.volume();
        i64::try_from((volume.clock_ns - volume.booted_ns?).div_ceil(1_000_000_000)).ok()
    }

    #[expect(clippy::unused_self, reason = "as the kernel's")]
    pub(crate) fn file_system_magic(&self) -> Result<u32> {
        Err(Errno::NOSYS)
    }

    #[expect(clippy::unused_self, reason = "as the kernel's")]
    pub(crate) fn inode_flags(&self) -> Result<u32> {
        Err(Errno::NOTTY)
    }

    pub(crate) fn wall(&self) -> Duration {
        Duration::from_nanos(self.fs.volume().clock_ns)
    }

    pub(crate) fn space(&self) -> Result<Space> {
        let volume = self.call("fstatfs", b"")?;
        let (total, free) = (volume.capacity_bytes, volume.free_bytes());
        Ok(Space { total, free, total_files: 0, free_files: 0 })
    }
}

impl SimulatedEntries {
    pub(crate) fn fill(&mut self, page: &mut VecDeque<ListedEntry>) -> Result<u64> {
        let volume = self.dir.call("getdents64", b"")?;
        // A removed directory has nothing to list.
        volume.is_there(self.dir.at.id)?;
        let entries = volume.entries(self.dir.at.id)?;
        let mut names: Vec<_> = entries.keys().map(|name| (order(name), name.clone())).collect();
        names.sort();
        let rest = names.into_iter().filter(|name| Some(name) > self.after.as_ref());
        let mut last = None;
        for key in rest.take(PAGE_ENTRIES) {
            if let Some(entry) = entries.get(&key.1)
                && let Ok(name) = Name::new(key.1.as_slice())
            {
                let inode = volume.inode(entry.id)?;
                page.push_back(ListedEntry { name, kind: Some(inode.kind()), ino: inode.number });
            }
            last = Some(key);
        }
        drop(volume);
        self.after = last.or(self.after.take());
        Ok(0)
    }
}

/// Changing what is in a directory.
impl SimulatedHandle {
    pub(crate) fn make_dir_at(&self, name: &[u8]) -> Result<()> {
        self.call("mkdirat", name)?.make_dir(self.name(name), 0o700).map(|_| ())
    }

    pub(crate) fn symlink_at(&self, target: &[u8], name: &[u8]) -> Result<()> {
        let mut volume = self.call("symlinkat", name)?;
        volume.make(self.name(name), InodeContent::Symlink(target.to_vec()), 0o777).map(|_| ())
    }

    pub(crate) fn rename_at(&self, from: &[u8], dir: &Self, to: &[u8], how: Rename) -> Result<()> {
        let how = match how {
            Rename::NoReplace => RenameKind::NoReplace,
            Rename::Exchange => RenameKind::Exchange,
        };
        let mut volume = match how {
            RenameKind::Exchange => self.call("exchange", from)?,
            _ => dir.call("rename", to)?,
        };
        volume.rename(self.name(from), dir.name(to), how)
    }

    pub(crate) fn link_at(&self, from: &[u8], dir: &Self, to: &[u8]) -> Result<()> {
        let mut volume = dir.call("linkat", to)?;
        let id = volume.entry(self.at.id, from)?.id;
        volume.link(id, dir.name(to))
    }

    pub(crate) fn unlink_at(&self, name: &[u8]) -> Result<()> {
        self.call("unlinkat", name)?.unlink(self.name(name))
    }

    pub(crate) fn remove_dir_at(&self, name: &[u8]) -> Result<()> {
        self.call("rmdir", name)?.remove_dir(self.name(name))
    }

    pub(crate) fn sync(&self) -> Result<()> {
        self.call("fsync", b"")?.sync(self.at.id);
        Ok(())
    }

    pub(crate) fn sync_data(&self) -> Result<()> {
        self.call("fdatasync", b"")?.sync_data(self.at.id);
        Ok(())
    }

    pub(crate) fn sync_file_system(&self) -> Result<()> {
        self.call("syncfs", b"")?.sync_all();
        Ok(())
    }
}

/// Changing the attributes of an inode.
impl SimulatedHandle {
    pub(crate) fn set_mode(&self, mode: u16) -> Result<()> {
        let mut volume = self.call("fchmod", b"")?;
        volume.inode(self.at.id)?.check_daemon_owns()?;
        volume.change_inode(self.at.id, self.at.link, |inode| inode.set_mode(mode))
    }

    pub(crate) fn set_mtime(&self, mtime: Time) -> Result<()> {
        let mut volume = self.call("utimensat", b"")?;
        volume.inode(self.at.id)?.check_daemon_owns()?;
        volume.change_inode(self.at.id, self.at.link, |inode| inode.mtime = mtime)
    }

    pub(crate) fn set_owner(&self, uid: Option<u32>, gid: Option<u32>) -> Result<()> {
        let mut volume = self.call("fchownat", b"")?;
        let inode = volume.inode(self.at.id)?;
        inode.check_daemon_owns()?;
        if uid.is_some_and(|uid| uid != inode.uid) {
            return Err(Errno::PERM);
        }
        volume.change_inode(self.at.id, self.at.link, |inode| {
            inode.gid = gid.unwrap_or(inode.gid);
        })
    }

    pub(crate) fn attributes(&self) -> Result<Vec<u8>> {
        let volume = self.call("listxattr", b"")?;
        let names = volume.inode(self.at.id)?.attributes.keys();
        Ok(names.flat_map(|name| name.iter().copied().chain([0])).collect())
    }

    pub(crate) fn attributes_of_open(&self) -> Result<Vec<u8>> {
        self.attributes()
    }

    pub(crate) fn attribute(&self, name: &[u8]) -> Result<Vec<u8>> {
        let volume = self.call("getxattr", b"")?;
        volume.inode(self.at.id)?.attributes.get(name).cloned().ok_or(Errno::NODATA)
    }

    pub(crate) fn remove_attribute(&self, name: &[u8]) -> Result<()> {
        let mut volume = self.call("removexattr", b"")?;
        volume.inode(self.at.id)?.check_daemon_changes(name)?;
        if !volume.inode(self.at.id)?.attributes.contains_key(name) {
            return Err(Errno::NODATA);
        }
        volume.change_inode(self.at.id, self.at.link, |inode| {
            inode.attributes.remove(name);
        })
    }

    pub(crate) fn set_attribute(&self, name: &[u8], value: &[u8]) -> Result<()> {
        let mut volume = self.call("setxattr", b"")?;
        volume.inode(self.at.id)?.check_daemon_changes(name)?;
        volume.inode(self.at.id)?.check_attribute(name)?;
        volume.change_inode(self.at.id, self.at.link, |inode| inode.set_attribute(name, value))
    }
}

/// The bytes of a file.
impl SimulatedHandle {
    pub(crate) fn read_at(&self, buffer: &mut [u8], offset: u64) -> Result<usize> {
        self.call("pread", b"")?.read(self.at.id, buffer, offset)
    }

    pub(crate) fn write_at(&self, bytes: &[u8], offset: u64) -> Result<usize> {
        let mut volume = self.call("pwrite", b"")?;
        volume.store(self.at.id, bytes, offset)?;
        volume.send_event(self.at.link, self.at.id, Mask::MODIFY);
        Ok(bytes.len())
    }

    pub(crate) fn reserve(&self, offset: u64, bytes: u64) -> Result<()> {
        let len = usize::try_from(offset.saturating_add(bytes)).map_err(|_| Errno::FBIG)?;
        let mut volume = self.call("fallocate", b"")?;
        let held = volume.data.get(&self.at.id).ok_or(Errno::ISDIR)?.now.len();
        if held < len { volume.resize(self.at.id, len) } else { Ok(()) }
    }

    pub(crate) fn resize(&self, bytes: u64) -> Result<()> {
        let len = usize::try_from(bytes).map_err(|_| Errno::FBIG)?;
        self.call("ftruncate", b"")?.resize(self.at.id, len)
    }

    pub(crate) fn clone_from(&self, source: &Self) -> Result<()> {
        let mut volume = self.call("ficlone", b"")?;
        if !volume.has_clones {
            return Err(Errno::OPNOTSUPP);
        }
        let bytes = volume.data.get(&source.at.id).ok_or(Errno::ISDIR)?.now.clone();
        volume.resize(self.at.id, bytes.len())?;
        volume.store(self.at.id, &bytes, 0)
    }

    #[expect(clippy::unnecessary_wraps, reason = "as for the kernel's files")]
    pub(crate) fn writers(&self) -> Option<Lease> {
        Some(self.lease())
    }

    pub(crate) fn lease(&self) -> Lease {
        match self.call("fcntl", b"") {
            Ok(volume) if !volume.has_leases => Lease::Unknown,
            Ok(volume) if volume.inode(self.at.id).and_then(Inode::check_daemon_owns).is_err() => {
                Lease::Unknown
            }
            Ok(volume) if volume.has_writers(self.at.id) => Lease::Busy,
            Ok(_) => Lease::Idle,
            Err(_) => Lease::Unknown,
        }
    }
}
