//! A file system in memory, for the simulator and for tests.
//!
//! It behaves like Linux as far as the daemon and its users can tell: inode numbers that are reused
//! at once, birth and change times, hard links, descriptors that go on writing to deleted or
//! displaced files, writes through mappings without an event, exchanges, event queues that
//! overflow, full disks, and power cuts. `conformance.rs` runs the same operations on it and on a
//! real file system and compares every answer. Access lists and modes act on each other, and the
//! daemon may not change files of other users. Missing are: permission to read or write, mounts, holes.
//!
//! It has its own time, which moves with each call. The daemon uses it through [`crate::Folder`].
//! Before each of its calls a *hook* may act as a user, refuse the call, or kill the daemon. Users
//! act by paths: see [`user`].

mod events;
mod handle;
mod image;
mod names;
mod permissions;
mod power_cut;
mod system_disk;
pub mod user;
mod volume;

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

pub use events::{Event, Mask};
pub(super) use handle::{SimulatedEntries, SimulatedHandle};
pub use image::Image;
use rustix::io::Errno;
use volume::{Id, Link, Volume};

use super::{Dir, File, Folder, Result};
use pickbox_types::name::{Name, RelPath};

/// A call that the daemon is about to make.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    /// The name of the call, as in section 2 of the manual.
    pub what: &'static str,
    /// The path that it is about, from the root of the volume; empty if the file has no name.
    pub path: String,
}

/// Runs before a call of the daemon, and may refuse it.
pub type Hook = Box<dyn FnMut(&Call) -> std::result::Result<(), Errno> + Send>;

/// A simulated volume; clones share it.
#[derive(Clone)]
pub struct FileSystem(Arc<Shared>);

struct Shared {
    volume: Mutex<Volume>,
    /// `None` while the hook runs, so that its own actions are not interrupted.
    hook: Mutex<Option<Hook>>,
}

impl fmt::Debug for FileSystem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FileSystem").finish_non_exhaustive()
    }
}

impl Default for FileSystem {
    fn default() -> Self {
        Self::new()
    }
}

impl FileSystem {
    /// An empty volume.
    #[must_use]
    pub fn new() -> Self {
        let (volume, hook) = (Mutex::new(Volume::new()), Mutex::new(None));
        Self(Arc::new(Shared { volume, hook }))
    }

    fn volume(&self) -> MutexGuard<'_, Volume> {
        self.0.volume.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn hook_slot(&self) -> MutexGuard<'_, Option<Hook>> {
        self.0.hook.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Opens a directory as the daemon does.
    ///
    /// # Errors
    /// As [`Folder::open`].
    pub fn folder(&self, path: &str) -> Result<Folder> {
        let opened = self.open_directory(path.as_bytes());
        let handle =
            opened.map_err(|errno| super::FolderError::from_errno(RelPath::root(), errno))?;
        Ok(Folder { at: Some(path.into()), ..Folder::over(handle)? })
    }

    pub(super) fn open_directory(&self, path: &[u8]) -> rustix::io::Result<super::FileHandle> {
        let opened = SimulatedHandle::root(self).open_beneath(path, super::OpenMode::Directory);
        opened.map(super::FileHandle::Simulated)
    }

    /// Sets the hook that runs before each call of the daemon.
    pub fn set_hook(&self, hook: Option<Hook>) {
        *self.hook_slot() = hook;
    }

    /// Runs the hook. Nothing is locked meanwhile.
    fn interrupt(
        &self,
        what: &'static str,
        place: impl FnOnce(&Volume) -> String,
    ) -> std::result::Result<(), Errno> {
        let Some(mut hook) = self.hook_slot().take() else { return Ok(()) };
        let path = place(&self.volume());
        let verdict = hook(&Call { what, path });
        self.hook_slot().get_or_insert(hook);
        verdict
    }

    /// Kills the daemon: its descriptors do nothing any more.
    pub fn kill(&self) {
        self.volume().life += 1;
    }

    /// Counts the lives of the daemon.
    #[must_use]
    pub fn life(&self) -> u64 {
        self.volume().life
    }

    /// Simulates a power cut: data that was not synced may be lost, and nothing is open any more.
    /// `dice(n)` returns a number below n.
    pub fn cut_power(&self, dice: &mut dyn FnMut(u64) -> u64) {
        self.volume().cut_power(dice);
    }

    /// Lets power cuts leave only the beginning of what was appended to a file, as they do if the kernel was just
    /// writing it back.
    pub fn allow_short_files(&self) {
        self.volume().leaves_short_files = true;
    }

    /// Lets the daemon see that each power cut from now on is a reboot. Otherwise it looks like a new mount.
    pub fn show_uptime(&self) {
        self.volume().booted_ns = Some(0);
    }

    /// Writes everything to the disk, as the kernel does by itself within half a minute.
    pub fn write_back(&self) {
        self.volume().sync_all();
    }

    /// Lets time pass.
    pub fn pass(&self, time: Duration) {
        self.volume().clock_ns += u64::try_from(time.as_nanos()).unwrap_or(0);
    }

    /// Rounds timestamps to multiples of this (4 ms on kernels before 6.13).
    pub fn set_stamps(&self, granularity: Duration) {
        self.volume().stamp_ns = u64::try_from(granularity.as_nanos()).unwrap_or(1).max(1);
    }

    /// Sets the capacity for the bytes of files.
    pub fn set_capacity(&self, bytes: u64) {
        self.volume().capacity_bytes = bytes;
    }

    /// Free capacity in bytes.
    #[must_use]
    pub fn free_bytes(&self) -> u64 {
        self.volume().free_bytes()
    }

    /// Sets whether the daemon can see that a file is open for writing.
    pub fn set_leases(&self, told: bool) {
        self.volume().has_leases = told;
    }

    /// Whether files can share blocks.
    pub fn set_clones(&self, shared: bool) {
        self.volume().has_clones = shared;
    }

    /// Sets the limits of inotify instances that are opened later: events in the queue
    /// (`fs.inotify.max_queued_events`) and watches (`max_user_watches`).
    pub fn set_notifier_limits(&self, events_max: usize, watches_max: usize) {
        let mut volume = self.volume();
        (volume.queue_max, volume.watches_max) = (events_max, watches_max);
    }

    /// Opens an inotify instance with these limits, or those of the volume if they are lower.
    #[must_use]
    pub fn notifier(&self, events_max: usize, watches_max: usize) -> Notifier {
        let mut volume = self.volume();
        let number = volume.next();
        let (events_max, watches_max) =
            (events_max.min(volume.queue_max), watches_max.min(volume.watches_max));
        volume.queues.open(number, events_max, watches_max);
        drop(volume);
        Notifier { fs: self.clone(), number }
    }
}

/// An inotify instance.
#[derive(Debug)]
pub struct Notifier {
    fs: FileSystem,
    number: u64,
}

impl Notifier {
    /// Watches a directory; `None` when there are no watches left.
    #[must_use]
    pub fn watch(&self, dir: &Dir, mask: u32) -> Option<i32> {
        let super::FileHandle::Simulated(handle) = &dir.handle else { return None };
        self.fs.volume().queues.watch(self.number, handle.id(), Mask(mask))
    }

    /// Ends a watch.
    pub fn unwatch(&self, wd: i32) {
        self.fs.volume().queues.unwatch(self.number, wd);
    }

    /// Takes events from the queue, oldest first.
    #[must_use]
    pub fn read(&self, events_max: usize) -> Vec<Event> {
        self.fs.volume().queues.read(self.number, events_max)
    }

    /// Bytes of the events in the queue.
    #[must_use]
    pub fn unread_bytes(&self) -> u64 {
        self.fs.volume().queues.unread_bytes(self.number)
    }
}

impl Drop for Notifier {
    fn drop(&mut self) {
        self.fs.volume().queues.close(self.number);
    }
}

impl Dir {
    /// Opens a file of our own on a simulated volume for reading and writing.
    ///
    /// # Errors
    /// As [`Dir::open_read`].
    pub fn open_simulated(&self, name: &Name) -> Result<File> {
        let mut file = self.open_read(name)?;
        if let super::FileHandle::Simulated(handle) = &mut file.handle {
            handle.may_write();
        }
        Ok(file)
    }
}

impl Folder {
    /// The simulated volume that has this folder, if it is simulated.
    #[must_use]
    pub fn simulated(&self) -> Option<&FileSystem> {
        match &self.root.handle {
            super::FileHandle::Simulated(handle) => Some(handle.file_system()),
            super::FileHandle::Kernel(_) => None,
        }
    }
}
