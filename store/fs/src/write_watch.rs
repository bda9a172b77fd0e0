//! Notices writes to the files in some of the daemon's own directories.
//!
//! A bind mount of a single file follows that file when it is renamed. The kernel reports a write through such a mount
//! to the directory that has the file now, whichever mount namespace the program is in.

use std::collections::BTreeSet;
use std::io;
use std::os::unix::ffi::OsStrExt;

use inotify::{EventMask, Inotify, WatchMask};
use pickbox_types::name::Name;

use crate::Dir;

/// Room for the events of one read. An event takes up to 272 bytes.
const BUFFER_BYTES: usize = 4096;
/// The most reads of one call, so that a program that keeps writing cannot hold the caller up. They cover the kernel's
/// default queue of 16,384 events.
const READS_MAX: usize = 512;

/// The writes since the last look.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Writes {
    /// The names of the files that were written, or closed by a writer.
    pub names: BTreeSet<Name>,
    /// Whether the kernel has dropped events, so that any file may have been written.
    pub are_incomplete: bool,
}

/// A set of watched directories. It takes an inotify instance when the first one is added.
#[derive(Debug, Default)]
pub struct WriteWatch(Option<Inotify>);

impl WriteWatch {
    /// Watches the files directly in a directory. A simulated volume has no mounts, and is not watched.
    ///
    /// # Errors
    /// When the daemon's user has no inotify instance or watch left.
    pub fn add(&mut self, dir: &Dir) -> io::Result<()> {
        #[cfg(any(test, feature = "simulated"))]
        if matches!(dir.handle, crate::FileHandle::Simulated(_)) {
            return Ok(());
        }
        let inotify = match &mut self.0 {
            Some(inotify) => inotify,
            none => none.insert(Inotify::init()?),
        };
        // A write through a mapping raises only the second event.
        let mask = WatchMask::MODIFY | WatchMask::CLOSE_WRITE | WatchMask::EXCL_UNLINK;
        inotify.watches().add(dir.proc_path(), mask).map(drop)
    }

    /// Takes the writes that have ended before this call. It does not wait.
    pub fn take(&mut self) -> Writes {
        let mut writes = Writes::default();
        let Some(inotify) = &mut self.0 else { return writes };
        let mut buffer = [0; BUFFER_BYTES];
        for _ in 0..READS_MAX {
            let Ok(events) = inotify.read_events(&mut buffer) else { break };
            for event in events {
                writes.are_incomplete |= event.mask.contains(EventMask::Q_OVERFLOW);
                writes.names.extend(event.name.and_then(|name| Name::new(name.as_bytes()).ok()));
            }
        }
        writes
    }
}
