//! The system calls. Each method is one call, or a few that belong together.
//!
//! There are no decisions here. Names are checked before, and errors are returned as they are.

use std::collections::VecDeque;
use std::io::IoSliceMut;
use std::num::NonZeroU64;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::path::Path;
use std::time::Duration;

use rustix::fs::{
    Advice, AtFlags, CWD, FallocateFlags, Gid, Mode, OFlags, RawDir, RenameFlags, ResolveFlags,
    StatxFlags, Timespec, Timestamps, Uid, XattrFlags,
};
use rustix::io::{Errno, ReadWriteFlags};

use super::list::ListedEntry;
use super::rename_fallback;
use super::space::Space;
use super::stat::{MountRoot, kind_of, stat_of};
use crate::lease::{self, Lease, LockRequest};
use crate::writers;
use pickbox_types::name::Name;
use pickbox_types::stat::{Kind, Stat};
use pickbox_types::time::Time;

type Result<T> = std::result::Result<T, Errno>;

/// `NFS_SUPER_MAGIC` (statfs(2)).
const NFS: u32 = 0x6969;

/// `BTRFS_SUPER_MAGIC` (statfs(2)).
const BTRFS: u32 = 0x9123_683e;
/// The inode number that only the root of a subvolume has on Btrfs.
const SUBVOLUME: u64 = 256;

/// How every path is walked.
const RESOLVE: ResolveFlags = ResolveFlags::BENEATH
    .union(ResolveFlags::NO_SYMLINKS)
    .union(ResolveFlags::NO_MAGICLINKS)
    .union(ResolveFlags::NO_XDEV);

const OPEN_DIRECTORY: OFlags =
    OFlags::RDONLY.union(OFlags::DIRECTORY).union(OFlags::CLOEXEC).union(OFlags::NOFOLLOW);

/// `O_NONBLOCK`: do not wait for the other end of a pipe or for a lease. `O_NOCTTY`: do not take a
/// terminal as the controlling one.
const OPEN_READ: OFlags = OFlags::RDONLY
    .union(OFlags::NOFOLLOW)
    .union(OFlags::NONBLOCK)
    .union(OFlags::NOCTTY)
    .union(OFlags::CLOEXEC);

const OPEN_NEW: OFlags = OFlags::RDWR
    .union(OFlags::CREATE)
    .union(OFlags::EXCL)
    .union(OFlags::CLOEXEC)
    .union(OFlags::NOFOLLOW);

const STATX: StatxFlags = StatxFlags::BASIC_STATS.union(StatxFlags::BTIME);

/// The present, for utimensat(2).
const NOW: Timespec = Timespec { tv_sec: 0, tv_nsec: rustix::fs::UTIME_NOW };

/// Longest list of names (`XATTR_LIST_MAX`) and longest value (`XATTR_SIZE_MAX`), xattr(7).
const XATTR_BYTES_MAX: usize = 64 * 1024;
/// Buffer size for the first try; most lists and values fit.
const XATTR_BYTES: usize = 512;
/// Buffer size for one `getdents64(2)`: about a thousand entries.
const PAGE_BYTES: usize = 32 * 1024;

/// The purpose of opening an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OpenMode {
    /// A directory, for listing and opening what is below.
    Directory,
    /// A file, for reading.
    Read,
    /// A file, for reading and writing.
    Update,
    /// A new file with mode 0600, for reading and writing.
    Create,
    /// Any entry, only for metadata (`O_PATH`): it is not opened for reading, so no device wakes
    /// up.
    Metadata,
}

impl OpenMode {
    fn flags(self) -> (OFlags, Mode) {
        match self {
            Self::Directory => (OPEN_DIRECTORY, Mode::empty()),
            Self::Read => (OPEN_READ, Mode::empty()),
            Self::Update => (OFlags::RDWR | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty()),
            Self::Create => (OPEN_NEW, Mode::RUSR | Mode::WUSR),
            Self::Metadata => (OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty()),
        }
    }
}

/// How an entry is renamed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rename {
    /// To a free name.
    NoReplace,
    /// Swapped with the other entry.
    Exchange,
}

/// An open descriptor.
#[derive(Debug)]
pub(super) struct FileHandle(OwnedFd);

/// The entries of a directory, read page by page.
#[derive(Debug)]
pub(super) struct Entries {
    fd: OwnedFd,
    /// Empty: the kernel fills its capacity.
    buffer: Vec<u8>,
}

/// Opening, and reading metadata.
impl FileHandle {
    /// Opens a directory by a path from the operator.
    pub(super) fn open(path: &Path) -> Result<Self> {
        let flags = OPEN_DIRECTORY - OFlags::NOFOLLOW;
        rustix::fs::open(path, flags, Mode::empty()).map(Self)
    }

    /// Opens a directory by a path from the operator, only for metadata: this works without read
    /// permission.
    pub(super) fn open_for_metadata(path: &Path) -> Result<Self> {
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        rustix::fs::open(path, flags, Mode::empty()).map(Self)
    }

    /// Opens an entry at `path` below this directory.
    pub(super) fn open_beneath(&self, path: &[u8], what: OpenMode) -> Result<Self> {
        let (flags, mode) = what.flags();
        let open = |flags| rustix::fs::openat2(&self.0, path, flags, mode, RESOLVE);
        if what == OpenMode::Read { keeping_atime(flags, open) } else { open(flags) }.map(Self)
    }

    /// The parent directory. No path from outside is used, and it is only opened for metadata.
    pub(super) fn open_parent(&self) -> Result<Self> {
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        rustix::fs::openat(&self.0, c"..", flags, Mode::empty()).map(Self)
    }

    pub(super) fn duplicate(&self) -> Result<Self> {
        let cloned = self.0.try_clone();
        cloned.map(Self).map_err(|error| Errno::from_io_error(&error).unwrap_or(Errno::IO))
    }

    pub(super) fn in_memory() -> Result<Self> {
        rustix::fs::memfd_create(c"pickbox", rustix::fs::MemfdFlags::CLOEXEC).map(Self)
    }

    pub(super) fn stat(&self) -> Result<Stat> {
        rustix::fs::statx(&self.0, c"", AtFlags::EMPTY_PATH, STATX)
            .map(|statx| stat_of(&statx, MountRoot::AsItIs))
    }

    /// The bytes of the blocks that an entry of this directory takes; statx(2) counts them in units of 512.
    pub(super) fn allocated_at(&self, name: &[u8]) -> Result<u64> {
        let flags = AtFlags::SYMLINK_NOFOLLOW | AtFlags::NO_AUTOMOUNT;
        Ok(rustix::fs::statx(&self.0, name, flags, STATX)?.stx_blocks.saturating_mul(512))
    }

    /// Metadata of an entry of this directory; a symlink is not followed.
    pub(super) fn stat_at(&self, name: &[u8]) -> Result<Stat> {
        let flags = AtFlags::SYMLINK_NOFOLLOW | AtFlags::NO_AUTOMOUNT;
        let statx = rustix::fs::statx(&self.0, name, flags, STATX)?;
        let stat = stat_of(&statx, MountRoot::Special);
        // A subvolume is not a mount, but rename(2) treats it as another file system.
        let may_be = stat.kind == Kind::Directory && stat.ino == SUBVOLUME;
        let is_subvolume = may_be && self.file_system_magic() == Ok(BTRFS);
        Ok(if is_subvolume { Stat { kind: Kind::Special, ..stat } } else { stat })
    }

    pub(super) fn read_link_at(&self, name: &[u8]) -> Result<Vec<u8>> {
        rustix::fs::readlinkat(&self.0, name, Vec::new()).map(std::ffi::CString::into_bytes)
    }

    /// Starts a listing with its own offset. The directory is opened anew: Btrfs does not list
    /// entries that are newer than the opening, and a watch may have been set since the first one.
    pub(super) fn entries(&self) -> Result<Entries> {
        let open = |flags| rustix::fs::openat(&self.0, c".", flags, Mode::empty());
        let fd = keeping_atime(OPEN_DIRECTORY, open)?;
        Ok(Entries { fd, buffer: Vec::with_capacity(PAGE_BYTES) })
    }

    /// A path for exactly this inode, for calls that only take a path.
    pub(super) fn proc_path(&self) -> String {
        format!("/proc/self/fd/{}", self.0.as_raw_fd())
    }

    /// Identifies this boot, and this mount of the file system if the kernel shows it.
    pub(super) fn mount_identity(&self) -> String {
        // OUR OWN FILE: the kernel's, not the user's.
        let boot = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
        format!("{} {}", boot.trim(), self.mounting().unwrap_or(0))
    }

    /// A number that the file system got when its device was mounted. The mount id of `statx(2)`
    /// does not do: it differs between mount namespaces, and a service manager makes one for each
    /// start. The kernel shows some file systems on devices as a directory below `/sys/fs`, whose
    /// inode number is not reused within a boot (`kernfs`).
    fn mounting(&self) -> Option<u64> {
        let mask = StatxFlags::BASIC_STATS;
        let device = rustix::fs::statx(&self.0, c"", AtFlags::EMPTY_PATH, mask).ok()?;
        let (major, minor) = (device.stx_dev_major, device.stx_dev_minor);
        let link =
            rustix::fs::readlink(format!("/sys/dev/block/{major}:{minor}"), Vec::new()).ok()?;
        let name = link.to_bytes().rsplit(|byte| *byte == b'/').next()?.to_vec();
        let shown = |kind: &&str| {
            let path = [b"/sys/fs/", kind.as_bytes(), b"/", &name].concat();
            rustix::fs::stat(path).ok()
        };
        ["ext4", "xfs", "f2fs"].iter().find_map(shown).map(|stat| stat.st_ino)
    }

    #[expect(clippy::unused_self, reason = "a simulated file system has its own host")]
    pub(super) fn uptime_secs(&self) -> Option<i64> {
        // The type of the field depends on the processor.
        i64::try_from(i128::from(rustix::system::sysinfo().uptime)).ok()
    }

    /// The type of the file system (`statfs(2)`, `f_type`).
    pub(super) fn file_system_magic(&self) -> Result<u32> {
        let kind = rustix::fs::fstatfs(&self.0)?.f_type.to_le_bytes();
        // A magic number has 32 bits; the width and sign of the field depend on the processor.
        Ok(u32::from_le_bytes(kind.first_chunk().copied().unwrap_or_default()))
    }

    /// The flags of an inode (`ioctl_iflags(2)`).
    pub(super) fn inode_flags(&self) -> Result<u32> {
        rustix::fs::ioctl_getflags(&self.0).map(|flags| flags.bits())
    }

    /// The time since 1970 by the clock that sets file timestamps.
    #[expect(clippy::unused_self, reason = "a simulated disk has a clock of its own")]
    pub(super) fn wall(&self) -> Duration {
        pickbox_support::clock::wall()
    }

    pub(super) fn space(&self) -> Result<Space> {
        let stat = rustix::fs::fstatvfs(&self.0)?;
        let bytes = |blocks: u64| blocks.saturating_mul(stat.f_frsize);
        Ok(Space {
            total: bytes(stat.f_blocks),
            free: bytes(stat.f_bavail),
            total_files: stat.f_files,
            free_files: stat.f_favail,
        })
    }
}

/// Opens with `O_NOATIME`, so that reading leaves the access time alone. Only the owner and `CAP_FOWNER` may
/// (open(2)); others read as any program does.
fn keeping_atime(flags: OFlags, open: impl Fn(OFlags) -> Result<OwnedFd>) -> Result<OwnedFd> {
    match open(flags | OFlags::NOATIME) {
        Err(Errno::PERM) => open(flags),
        other => other,
    }
}

impl Entries {
    /// Reads entries into `page`: at least one, unless there are none left. Returns how many were
    /// skipped because their names are not valid.
    pub(super) fn fill(&mut self, page: &mut VecDeque<ListedEntry>) -> Result<u64> {
        let mut skipped = 0;
        let mut raw = RawDir::new(&self.fd, self.buffer.spare_capacity_mut());
        while let Some(entry) = raw.next() {
            let entry = entry?;
            let bytes = entry.file_name().to_bytes();
            match Name::new(bytes) {
                _ if matches!(bytes, b"." | b"..") => {}
                Err(_) => skipped += 1,
                Ok(name) => {
                    let kind = kind_of(entry.file_type());
                    page.push_back(ListedEntry { name, kind, ino: entry.ino() });
                }
            }
            // A page that had nothing but dots is followed by the next at once.
            if raw.is_buffer_empty() && !page.is_empty() {
                break;
            }
        }
        Ok(skipped)
    }
}

/// Changing the entries of a directory.
impl FileHandle {
    pub(super) fn make_dir_at(&self, name: &[u8]) -> Result<()> {
        rustix::fs::mkdirat(&self.0, name, Mode::RWXU)
    }

    pub(super) fn symlink_at(&self, target: &[u8], name: &[u8]) -> Result<()> {
        rustix::fs::symlinkat(target, &self.0, name)
    }

    pub(super) fn rename_at(&self, from: &[u8], dir: &Self, to: &[u8], how: Rename) -> Result<()> {
        let flags = match how {
            Rename::NoReplace => RenameFlags::NOREPLACE,
            Rename::Exchange => RenameFlags::EXCHANGE,
        };
        let renamed = rustix::fs::renameat_with(&self.0, from, &dir.0, to, flags);
        if renamed != Err(Errno::INVAL) {
            return renamed;
        }
        let (from, to) = ((self.0.as_fd(), from), (dir.0.as_fd(), to));
        match how {
            Rename::NoReplace => rename_fallback::rename_no_replace(from, to),
            Rename::Exchange => rename_fallback::exchange(from, to),
        }
    }

    pub(super) fn link_at(&self, from: &[u8], dir: &Self, to: &[u8]) -> Result<()> {
        rustix::fs::linkat(&self.0, from, &dir.0, to, AtFlags::empty())
    }

    pub(super) fn unlink_at(&self, name: &[u8]) -> Result<()> {
        rustix::fs::unlinkat(&self.0, name, AtFlags::empty())
    }

    pub(super) fn remove_dir_at(&self, name: &[u8]) -> Result<()> {
        rustix::fs::unlinkat(&self.0, name, AtFlags::REMOVEDIR)
    }

    pub(super) fn sync(&self) -> Result<()> {
        rustix::fs::fsync(&self.0)
    }

    pub(super) fn sync_data(&self) -> Result<()> {
        rustix::fs::fdatasync(&self.0)
    }

    /// Writes everything on this file system to the disk.
    pub(super) fn sync_file_system(&self) -> Result<()> {
        rustix::fs::syncfs(&self.0)
    }
}

/// Changing the attributes of an inode.
///
/// fchmod(2) and similar calls refuse `O_PATH` handles, and fchmodat2(2) is newer than the kernels
/// that we support. The magic link leads to exactly the inode behind the handle. It is slow, so
/// the calls that every new file needs try the handle first: `O_PATH` gives `EBADF` (open(2)).
impl FileHandle {
    pub(super) fn set_mode(&self, mode: u16) -> Result<()> {
        rustix::fs::fchmod(&self.0, bits(mode))
    }

    /// For a new file. The access time is set too, since some FUSE file systems ignore a single
    /// time.
    pub(super) fn set_mtime(&self, mtime: Time) -> Result<()> {
        rustix::fs::futimens(&self.0, &times(NOW, mtime))
    }

    pub(super) fn set_mode_pinned(&self, mode: u16) -> Result<()> {
        match self.set_mode(mode) {
            Err(Errno::BADF) => {
                rustix::fs::chmodat(CWD, self.proc_path(), bits(mode), AtFlags::empty())
            }
            other => other,
        }
    }

    /// For an existing entry, which keeps its access time.
    pub(super) fn set_mtime_pinned(&self, mtime: Time) -> Result<()> {
        // RACE: a program that reads the file between the two calls leaves no trace in the access time.
        let read =
            rustix::fs::statx(&self.0, c"", AtFlags::EMPTY_PATH, StatxFlags::ATIME)?.stx_atime;
        let atime = Timespec { tv_sec: read.tv_sec, tv_nsec: read.tv_nsec.into() };
        rustix::fs::utimensat(CWD, self.proc_path(), &times(atime, mtime), AtFlags::empty())
    }

    /// `None` leaves the user or group as it is.
    pub(super) fn set_owner(&self, uid: Option<u32>, gid: Option<u32>) -> Result<()> {
        let (uid, gid) = (uid.map(Uid::from_raw), gid.map(Gid::from_raw));
        rustix::fs::chownat(&self.0, c"", uid, gid, AtFlags::EMPTY_PATH)
    }

    /// The names of the extended attributes, each followed by a zero byte.
    pub(super) fn attributes(&self) -> Result<Vec<u8>> {
        let path = self.proc_path();
        read_growing(|buffer| rustix::fs::listxattr(&path, buffer))
    }

    /// The same without the detour over /proc, for a handle that is open for reading.
    pub(super) fn attributes_of_open(&self) -> Result<Vec<u8>> {
        read_growing(|buffer| rustix::fs::flistxattr(&self.0, buffer))
    }

    pub(super) fn attribute(&self, name: &[u8]) -> Result<Vec<u8>> {
        read_growing(|buffer| match rustix::fs::fgetxattr(&self.0, name, &mut *buffer) {
            Err(Errno::BADF) => rustix::fs::getxattr(self.proc_path(), name, buffer),
            other => other,
        })
    }

    pub(super) fn remove_attribute(&self, name: &[u8]) -> Result<()> {
        rustix::fs::removexattr(self.proc_path(), name)
    }

    pub(super) fn set_attribute(&self, name: &[u8], value: &[u8]) -> Result<()> {
        rustix::fs::setxattr(self.proc_path(), name, value, XattrFlags::empty())
    }
}

/// Calls `ask` with a short buffer, and again with the longest one if that was too short.
fn read_growing(mut ask: impl FnMut(&mut [u8]) -> Result<usize>) -> Result<Vec<u8>> {
    let mut bytes = vec![0; XATTR_BYTES];
    let count = match ask(&mut bytes) {
        Err(Errno::RANGE) => {
            bytes.resize(XATTR_BYTES_MAX, 0);
            ask(&mut bytes)?
        }
        other => other?,
    };
    bytes.truncate(count);
    Ok(bytes)
}

/// Reading and writing a file.
impl FileHandle {
    /// One read(2); 0 at the end of the file.
    pub(super) fn read_at(&self, buffer: &mut [u8], offset: u64) -> Result<usize> {
        rustix::io::pread(&self.0, buffer, offset)
    }

    /// The length of this file, and the bytes of its blocks.
    pub(super) fn size_and_allocation(&self) -> Result<(u64, u64)> {
        let stat = rustix::fs::statx(&self.0, c"", AtFlags::EMPTY_PATH, STATX)?;
        Ok((stat.stx_size, stat.stx_blocks.saturating_mul(512)))
    }

    /// The first offset from this one on that is in no hole; `ENXIO` if there is none (lseek(2)).
    pub(super) fn next_data(&self, offset: u64) -> Result<u64> {
        rustix::fs::seek(&self.0, rustix::fs::SeekFrom::Data(offset))
    }

    /// One write(2).
    pub(super) fn write_at(&self, bytes: &[u8], offset: u64) -> Result<usize> {
        rustix::io::pwrite(&self.0, bytes, offset)
    }

    /// Reserves these bytes on the disk, and extends the file to their end.
    pub(super) fn reserve(&self, offset: u64, bytes: u64) -> Result<()> {
        rustix::fs::fallocate(&self.0, FallocateFlags::empty(), offset, bytes)
    }

    /// The same without a change of its size.
    pub(super) fn reserve_ahead(&self, offset: u64, bytes: u64) -> Result<()> {
        rustix::fs::fallocate(&self.0, FallocateFlags::KEEP_SIZE, offset, bytes)
    }

    pub(super) fn resize(&self, bytes: u64) -> Result<()> {
        rustix::fs::ftruncate(&self.0, bytes)
    }

    /// Frees the space of these bytes; they read as zeros afterwards.
    pub(super) fn punch_hole(&self, offset: u64, bytes: u64) -> Result<()> {
        let how = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        rustix::fs::fallocate(&self.0, how, offset, bytes)
    }

    /// Asks the kernel to start writing dirty pages, without waiting. Dirty pages stay in the cache
    /// (mm/fadvise.c: `POSIX_FADV_DONTNEED` starts write-back first).
    pub(super) fn write_behind(&self, offset: u64, bytes: u64) {
        let _ = rustix::fs::fadvise(&self.0, offset, NonZeroU64::new(bytes), Advice::DontNeed);
    }

    /// preadv2(2): with `RWF_NOWAIT`, a read that would wait for the disk fails with `EAGAIN`.
    pub(super) fn is_cached_at(&self, offset: u64) -> bool {
        let mut byte = [0];
        let buffers = &mut [IoSliceMut::new(&mut byte)];
        rustix::io::preadv2(&self.0, buffers, offset, ReadWriteFlags::NOWAIT) != Err(Errno::AGAIN)
    }

    /// Makes this file share the blocks of another.
    /// The processor time of this thread so far.
    #[expect(clippy::unused_self, reason = "a simulated file has a clock of its own")]
    pub(super) fn processor_time(&self) -> Duration {
        pickbox_support::clock::processor_time()
    }

    pub(super) fn clone_from(&self, source: &Self) -> Result<()> {
        rustix::fs::ioctl_ficlone(&self.0, &source.0)
    }

    pub(super) fn hold_lease(&self) -> bool {
        lease::hold(&self.0)
    }

    pub(super) fn lock_in_the_way(
        &self,
        request: LockRequest,
        bytes: std::ops::Range<u32>,
    ) -> Option<u32> {
        lease::lock_in_the_way(&self.0, request, bytes)
    }

    pub(super) fn is_open_elsewhere(&self) -> bool {
        lease::is_open_elsewhere(&self.0) == Some(true)
    }

    pub(super) fn is_open_only_here(&self) -> bool {
        lease::is_open_elsewhere(&self.0) == Some(false)
    }

    pub(super) fn writers(&self) -> Option<Lease> {
        writers::open_for_writing(&self.0)
    }

    pub(super) fn lease(&self) -> Lease {
        if let Some(found) = self.writers() {
            return found;
        }
        match lease::open_for_writing(&self.0) {
            // An NFSv4 server grants a lease only with a delegation, whether there is a writer or
            // not.
            Lease::Busy if self.file_system_magic() == Ok(NFS) => Lease::Unknown,
            other => other,
        }
    }
}

fn bits(mode: u16) -> Mode {
    Mode::from_bits_truncate(mode.into())
}

/// The access time is set too. For the modification time alone, inotify reports `IN_MODIFY`, as for a write
/// (`fsnotify_change` in include/linux/fsnotify.h). The file would be read, and rot in it would count as an edit.
fn times(last_access: Timespec, mtime: Time) -> Timestamps {
    let last_modification = Timespec { tv_sec: mtime.secs, tv_nsec: mtime.nanos.into() };
    Timestamps { last_access, last_modification }
}
