//! Notices writes through mounts that the daemon cannot see, and tells whether such a mount may exist.
//!
//! - A bind mount of a single file follows that file when it is renamed. The kernel reports a write through such a mount
//!   to the directory that has the file now, whichever mount namespace the program is in.
//! - A mount, like an open file, keeps the directory entry by which it was made, and that keeps its directory. So the
//!   kernel reports the deletion of a directory only when nothing uses its former entries any more.

use std::collections::BTreeSet;
use std::io;
use std::os::unix::ffi::OsStrExt;

use inotify::{EventMask, Inotify, WatchMask};
use pickbox_types::name::Name;

use crate::{Dir, File, FileHandle};

/// Room for the events of one read. An event takes up to 272 bytes.
const BUFFER_BYTES: usize = 4096;
/// The most reads of one call, so that a program that keeps writing cannot hold the caller up. They cover the kernel's
/// default queue of 16,384 events.
const READS_MAX: usize = 512;
/// A write through a mapping raises only the second event.
const WRITES: WatchMask = WatchMask::MODIFY.union(WatchMask::CLOSE_WRITE);

/// What has happened since the last look.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Writes {
    /// The names of the files in the watched directories that were written, or closed by a writer.
    pub names: BTreeSet<Name>,
    /// Whether that happened to one of the files of [`WriteWatch::add_file`].
    pub has_watched_files: bool,
    /// Whether a [`Probe`] has ceased to be in use.
    pub has_free_probes: bool,
    /// Whether the kernel has dropped events, so that any file may have been written.
    pub are_incomplete: bool,
}

/// A deleted directory, of which [`WriteWatch::is_in_use`] tells whether a program still uses a file that was in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Probe(Option<i32>);

/// A set of watched directories and files. It takes an inotify instance when the first one is added.
///
/// A simulated volume has no mounts, and is not watched.
#[derive(Debug, Default)]
pub struct WriteWatch {
    inotify: Option<Inotify>,
    /// The events that were read, but not taken yet.
    writes: Writes,
    /// The watches of the probes that are in use.
    probes: BTreeSet<i32>,
}

impl WriteWatch {
    /// Watches the files directly in a directory.
    ///
    /// # Errors
    /// When the daemon's user has no inotify instance or watch left.
    pub fn add(&mut self, dir: &Dir) -> io::Result<()> {
        self.watch(&dir.handle, WRITES | WatchMask::EXCL_UNLINK).map(drop)
    }

    /// Watches one file, by whichever name it is written.
    ///
    /// # Errors
    /// As [`Self::add`].
    pub fn add_file(&mut self, file: &File) -> io::Result<()> {
        self.watch(&file.handle, WRITES).map(drop)
    }

    /// Watches an empty directory that the caller deletes next, and the files that were in it.
    ///
    /// # Errors
    /// As [`Self::add`].
    #[expect(clippy::needless_pass_by_value, reason = "an open directory would be in use")]
    pub fn add_probe(&mut self, dir: Dir) -> io::Result<Probe> {
        let watch = self.watch(&dir.handle, WRITES | WatchMask::DELETE_SELF)?;
        self.probes.extend(watch);
        Ok(Probe(watch))
    }

    /// Whether a file that was in the directory is still mounted or open, by the name that it had there.
    pub fn is_in_use(&mut self, probe: Probe) -> bool {
        self.read_events();
        probe.0.is_some_and(|watch| self.probes.contains(&watch))
    }

    /// Takes the writes that have ended before this call. It does not wait.
    pub fn take(&mut self) -> Writes {
        self.read_events();
        std::mem::take(&mut self.writes)
    }

    fn watch(&mut self, handle: &FileHandle, mask: WatchMask) -> io::Result<Option<i32>> {
        #[cfg(any(test, feature = "simulated"))]
        if matches!(handle, FileHandle::Simulated(_)) {
            return Ok(None);
        }
        let inotify = match &mut self.inotify {
            Some(inotify) => inotify,
            none => none.insert(Inotify::init()?),
        };
        let watch = inotify.watches().add(handle.proc_path(), mask)?;
        Ok(Some(watch.get_watch_descriptor_id()))
    }

    fn read_events(&mut self) {
        let Some(inotify) = &mut self.inotify else { return };
        let mut buffer = [0; BUFFER_BYTES];
        for _ in 0..READS_MAX {
            let Ok(events) = inotify.read_events(&mut buffer) else { break };
            for event in events {
                if event.mask.contains(EventMask::Q_OVERFLOW) {
                    self.writes.are_incomplete = true;
                } else if event.mask.contains(EventMask::DELETE_SELF) {
                    self.probes.remove(&event.wd.get_watch_descriptor_id());
                    self.writes.has_free_probes = true;
                } else if let Some(name) = event.name {
                    self.writes.names.extend(Name::new(name.as_bytes()).ok());
                } else if event.mask.intersects(EventMask::MODIFY | EventMask::CLOSE_WRITE) {
                    self.writes.has_watched_files = true;
                }
            }
        }
    }
}
