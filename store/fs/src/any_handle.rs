//! A descriptor of the kernel or of a simulated volume. Production builds do not have this: their
//! `FileHandle` is the kernel's.

use std::collections::VecDeque;
use std::path::Path;
use std::time::Duration;

use rustix::io::Errno;

use super::kernel::{self, OpenMode, Rename};
use super::list::ListedEntry;
use super::simulated;
use super::space::Space;
use crate::lease::{Lease, LockRequest};
use pickbox_types::stat::Stat;
use pickbox_types::time::Time;

type Result<T> = std::result::Result<T, Errno>;

/// The same calls as `kernel::FileHandle`, where they are documented.
#[derive(Debug)]
pub(super) enum FileHandle {
    Kernel(kernel::FileHandle),
    Simulated(simulated::SimulatedHandle),
}

/// As `kernel::Entries`.
#[derive(Debug)]
pub(super) enum Entries {
    Kernel(kernel::Entries),
    Simulated(simulated::SimulatedEntries),
}

macro_rules! either {
    ($self:ident, $handle:ident => $call:expr) => {
        match $self {
            Self::Kernel($handle) => $call,
            Self::Simulated($handle) => $call,
        }
    };
}

macro_rules! wrapped {
    ($self:ident, $handle:ident => $call:expr, $kind:ident) => {
        Ok(match $self {
            Self::Kernel($handle) => $kind::Kernel($call),
            Self::Simulated($handle) => $kind::Simulated($call),
        })
    };
}

impl FileHandle {
    pub(super) fn open(path: &Path) -> Result<Self> {
        kernel::FileHandle::open(path).map(Self::Kernel)
    }

    pub(super) fn open_for_metadata(path: &Path) -> Result<Self> {
        kernel::FileHandle::open_for_metadata(path).map(Self::Kernel)
    }

    pub(super) fn in_memory() -> Result<Self> {
        kernel::FileHandle::in_memory().map(Self::Kernel)
    }

    pub(super) fn open_beneath(&self, path: &[u8], what: OpenMode) -> Result<Self> {
        wrapped!(self, handle => handle.open_beneath(path, what)?, FileHandle)
    }

    pub(super) fn open_parent(&self) -> Result<Self> {
        wrapped!(self, handle => handle.open_parent()?, FileHandle)
    }

    pub(super) fn duplicate(&self) -> Result<Self> {
        wrapped!(self, handle => handle.duplicate()?, FileHandle)
    }

    pub(super) fn entries(&self) -> Result<Entries> {
        wrapped!(self, handle => handle.entries()?, Entries)
    }

    pub(super) fn stat(&self) -> Result<Stat> {
        either!(self, handle => handle.stat())
    }

    pub(super) fn stat_at(&self, name: &[u8]) -> Result<Stat> {
        either!(self, handle => handle.stat_at(name))
    }

    pub(super) fn allocated_at(&self, name: &[u8]) -> Result<u64> {
        match self {
            Self::Kernel(handle) => handle.allocated_at(name),
            Self::Simulated(handle) => handle.stat_at(name).map(|stat| stat.size),
        }
    }

    pub(super) fn read_link_at(&self, name: &[u8]) -> Result<Vec<u8>> {
        either!(self, handle => handle.read_link_at(name))
    }

    pub(super) fn proc_path(&self) -> String {
        match self {
            Self::Kernel(handle) => handle.proc_path(),
            Self::Simulated(_) => String::new(),
        }
    }

    pub(super) fn mount_identity(&self) -> String {
        either!(self, handle => handle.mount_identity())
    }

    pub(super) fn uptime_secs(&self) -> Option<i64> {
        either!(self, handle => handle.uptime_secs())
    }

    pub(super) fn file_system_magic(&self) -> Result<u32> {
        either!(self, handle => handle.file_system_magic())
    }

    pub(super) fn inode_flags(&self) -> Result<u32> {
        either!(self, handle => handle.inode_flags())
    }

    pub(super) fn wall(&self) -> Duration {
        either!(self, handle => handle.wall())
    }

    pub(super) fn space(&self) -> Result<Space> {
        either!(self, handle => handle.space())
    }

    pub(super) fn make_dir_at(&self, name: &[u8]) -> Result<()> {
        either!(self, handle => handle.make_dir_at(name))
    }

    pub(super) fn symlink_at(&self, target: &[u8], name: &[u8]) -> Result<()> {
        either!(self, handle => handle.symlink_at(target, name))
    }

    pub(super) fn rename_at(&self, from: &[u8], dir: &Self, to: &[u8], how: Rename) -> Result<()> {
        match (self, dir) {
            (Self::Kernel(handle), Self::Kernel(dir)) => handle.rename_at(from, dir, to, how),
            (Self::Simulated(handle), Self::Simulated(dir)) => handle.rename_at(from, dir, to, how),
            _ => Err(Errno::XDEV),
        }
    }

    pub(super) fn link_at(&self, from: &[u8], dir: &Self, to: &[u8]) -> Result<()> {
        match (self, dir) {
            (Self::Kernel(handle), Self::Kernel(dir)) => handle.link_at(from, dir, to),
            (Self::Simulated(handle), Self::Simulated(dir)) => handle.link_at(from, dir, to),
            _ => Err(Errno::XDEV),
        }
    }

    pub(super) fn unlink_at(&self, name: &[u8]) -> Result<()> {
        either!(self, handle => handle.unlink_at(name))
    }

    pub(super) fn remove_dir_at(&self, name: &[u8]) -> Result<()> {
        either!(self, handle => handle.remove_dir_at(name))
    }

    pub(super) fn sync(&self) -> Result<()> {
        either!(self, handle => handle.sync())
    }

    pub(super) fn sync_data(&self) -> Result<()> {
        either!(self, handle => handle.sync_data())
    }

    pub(super) fn sync_file_system(&self) -> Result<()> {
        either!(self, handle => handle.sync_file_system())
    }

    pub(super) fn set_mode(&self, mode: u16) -> Result<()> {
        either!(self, handle => handle.set_mode(mode))
    }

    pub(super) fn set_mtime(&self, mtime: Time) -> Result<()> {
        either!(self, handle => handle.set_mtime(mtime))
    }

    pub(super) fn set_mode_pinned(&self, mode: u16) -> Result<()> {
        match self {
            Self::Kernel(handle) => handle.set_mode_pinned(mode),
            Self::Simulated(handle) => handle.set_mode(mode),
        }
    }

    pub(super) fn set_mtime_pinned(&self, mtime: Time) -> Result<()> {
        match self {
            Self::Kernel(handle) => handle.set_mtime_pinned(mtime),
            Self::Simulated(handle) => handle.set_mtime(mtime),
        }
    }

    pub(super) fn set_owner(&self, uid: Option<u32>, gid: Option<u32>) -> Result<()> {
        either!(self, handle => handle.set_owner(uid, gid))
    }

    pub(super) fn attributes(&self) -> Result<Vec<u8>> {
        either!(self, handle => handle.attributes())
    }

    pub(super) fn attributes_of_open(&self) -> Result<Vec<u8>> {
        either!(self, handle => handle.attributes_of_open())
    }

    pub(super) fn attribute(&self, name: &[u8]) -> Result<Vec<u8>> {
        either!(self, handle => handle.attribute(name))
    }

    pub(super) fn remove_attribute(&self, name: &[u8]) -> Result<()> {
        either!(self, handle => handle.remove_attribute(name))
    }

    pub(super) fn set_attribute(&self, name: &[u8], value: &[u8]) -> Result<()> {
        either!(self, handle => handle.set_attribute(name, value))
    }

    pub(super) fn read_at(&self, buffer: &mut [u8], offset: u64) -> Result<usize> {
        either!(self, handle => handle.read_at(buffer, offset))
    }

    pub(super) fn write_at(&self, bytes: &[u8], offset: u64) -> Result<usize> {
        either!(self, handle => handle.write_at(bytes, offset))
    }

    pub(super) fn size_and_allocation(&self) -> Result<(u64, u64)> {
        match self {
            Self::Kernel(handle) => handle.size_and_allocation(),
            Self::Simulated(_) => Err(Errno::OPNOTSUPP),
        }
    }

    pub(super) fn next_data(&self, offset: u64) -> Result<u64> {
        match self {
            Self::Kernel(handle) => handle.next_data(offset),
            Self::Simulated(_) => Ok(offset),
        }
    }

    pub(super) fn reserve_ahead(&self, offset: u64, bytes: u64) -> Result<()> {
        match self {
            Self::Kernel(handle) => handle.reserve_ahead(offset, bytes),
            Self::Simulated(_) => Err(Errno::OPNOTSUPP),
        }
    }

    pub(super) fn reserve(&self, offset: u64, bytes: u64) -> Result<()> {
        either!(self, handle => handle.reserve(offset, bytes))
    }

    pub(super) fn resize(&self, bytes: u64) -> Result<()> {
        either!(self, handle => handle.resize(bytes))
    }

    pub(super) fn punch_hole(&self, offset: u64, bytes: u64) -> Result<()> {
        match self {
            Self::Kernel(handle) => handle.punch_hole(offset, bytes),
            // A simulated volume counts no blocks. Callers that cannot make a hole write zeros.
            Self::Simulated(_) => Err(Errno::OPNOTSUPP),
        }
    }

    pub(super) fn write_behind(&self, offset: u64, bytes: u64) {
        if let Self::Kernel(handle) = self {
            handle.write_behind(offset, bytes);
        }
    }

    pub(super) fn is_cached_at(&self, offset: u64) -> bool {
        match self {
            Self::Kernel(handle) => handle.is_cached_at(offset),
            Self::Simulated(_) => true,
        }
    }

    pub(super) fn clone_from(&self, source: &Self) -> Result<()> {
        match (self, source) {
            (Self::Kernel(handle), Self::Kernel(source)) => handle.clone_from(source),
            (Self::Simulated(handle), Self::Simulated(source)) => handle.clone_from(source),
            _ => Err(Errno::XDEV),
        }
    }

    /// The processor time of this thread so far. Simulated calls take none.
    pub(super) fn processor_time(&self) -> Duration {
        match self {
            Self::Kernel(handle) => handle.processor_time(),
            Self::Simulated(_) => Duration::ZERO,
        }
    }

    /// No simulated program can wait for a lease.
    pub(super) fn hold_lease(&self) -> bool {
        matches!(self, Self::Kernel(handle) if handle.hold_lease())
    }

    /// No simulated program takes locks.
    pub(super) fn lock_in_the_way(
        &self,
        request: LockRequest,
        bytes: std::ops::Range<u32>,
    ) -> Option<u32> {
        let Self::Kernel(handle) = self else { return None };
        handle.lock_in_the_way(request, bytes)
    }

    pub(super) fn is_open_elsewhere(&self) -> bool {
        matches!(self, Self::Kernel(handle) if handle.is_open_elsewhere())
    }

    /// Simulated programs keep files open only to write them.
    pub(super) fn is_open_only_here(&self) -> bool {
        match self {
            Self::Kernel(handle) => handle.is_open_only_here(),
            Self::Simulated(handle) => handle.lease() == Lease::Idle,
        }
    }

    pub(super) fn writers(&self) -> Option<Lease> {
        either!(self, handle => handle.writers())
    }

    pub(super) fn lease(&self) -> Lease {
        either!(self, handle => handle.lease())
    }
}

impl Entries {
    pub(super) fn fill(&mut self, page: &mut VecDeque<ListedEntry>) -> Result<u64> {
        either!(self, entries => entries.fill(page))
    }
}
