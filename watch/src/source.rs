//! The source of events: the kernel, or a simulated volume.

use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::ffi::OsStrExt;

use inotify::{EventMask, Inotify, WatchMask};
#[cfg(any(test, feature = "simulated"))]
use pickbox_fs::simulated::Notifier;
use pickbox_fs::{Dir, Folder};
use pickbox_types::name::Name;
use rustix::io::Errno;

/// Buffer size of one read: about a thousand events.
const READ_BYTES: usize = 64 * 1024;
/// Events in one read of a simulated queue.
#[cfg(any(test, feature = "simulated"))]
const READ_EVENTS: usize = 16;
/// Limits of a simulated queue, small enough to be reached.
#[cfg(any(test, feature = "simulated"))]
pub(crate) const SIMULATED_EVENTS_MAX: usize = 64;
#[cfg(any(test, feature = "simulated"))]
const SIMULATED_WATCHES_MAX: usize = 1 << 20;

/// An event, copied from the kernel's buffer.
#[derive(Debug)]
pub(crate) struct InotifyEvent {
    pub(crate) wd: i32,
    pub(crate) mask: EventMask,
    pub(crate) cookie: u32,
    pub(crate) name: Option<Name>,
}

/// Why a watch could not be set.
#[derive(Debug)]
pub(crate) enum AddError {
    /// The user's limit of watches, or the kernel's memory for them, is used up.
    Limit,
    /// Any other error; usually the directory is gone.
    Gone(std::io::Error),
}

/// An inotify instance.
#[derive(Debug)]
pub(crate) enum EventSource {
    Kernel {
        inotify: Inotify,
        buffer: Vec<u8>,
    },
    #[cfg(any(test, feature = "simulated"))]
    Simulated(Notifier),
}

impl EventSource {
    /// Opens an instance for events in `folder` and beside it.
    #[cfg_attr(
        not(any(test, feature = "simulated")),
        expect(unused_variables, reason = "the kernel has one for all")
    )]
    pub(crate) fn open(folder: &Folder) -> std::io::Result<Self> {
        #[cfg(any(test, feature = "simulated"))]
        if let Some(volume) = folder.simulated() {
            let notifier = volume.notifier(SIMULATED_EVENTS_MAX, SIMULATED_WATCHES_MAX);
            return Ok(Self::Simulated(notifier));
        }
        Ok(Self::Kernel { inotify: Inotify::init()?, buffer: vec![0; READ_BYTES] })
    }

    /// Watches an open directory. It is named by `/proc/self/fd`, and therefore without
    /// `IN_DONT_FOLLOW`: this magic link is the only one that is followed.
    pub(crate) fn add(&self, dir: &Dir, mask: WatchMask) -> Result<i32, AddError> {
        match self {
            Self::Kernel { inotify, .. } => {
                let added = inotify.watches().add(dir.proc_path(), mask);
                added.map(|wd| wd.get_watch_descriptor_id()).map_err(|error| {
                    let errno = error.raw_os_error().map(Errno::from_raw_os_error);
                    match errno {
                        Some(Errno::NOSPC | Errno::NOMEM) => AddError::Limit,
                        _ => AddError::Gone(error),
                    }
                })
            }
            #[cfg(any(test, feature = "simulated"))]
            Self::Simulated(notifier) => notifier.watch(dir, mask.bits()).ok_or(AddError::Limit),
        }
    }

    /// Removes a watch. If the kernel has removed it already, nothing happens.
    pub(crate) fn remove(&self, wd: i32) {
        match self {
            Self::Kernel { inotify, .. } => {
                // EINVAL: the kernel was faster. Its IN_IGNORED comes all the same.
                let _ = rustix::fs::inotify::remove_watch(inotify, wd);
            }
            #[cfg(any(test, feature = "simulated"))]
            Self::Simulated(notifier) => notifier.unwatch(wd),
        }
    }

    /// Takes events from the queue.
    ///
    /// # Errors
    /// `WouldBlock` when it is empty.
    pub(crate) fn read(&mut self) -> std::io::Result<Vec<InotifyEvent>> {
        match self {
            Self::Kernel { inotify, buffer } => {
                inotify.read_events(buffer).map(|events| events.map(InotifyEvent::from).collect())
            }
            #[cfg(any(test, feature = "simulated"))]
            Self::Simulated(notifier) => {
                let events = notifier.read(READ_EVENTS);
                if events.is_empty() {
                    return Err(std::io::ErrorKind::WouldBlock.into());
                }
                Ok(events.into_iter().map(InotifyEvent::from).collect())
            }
        }
    }

    /// Size of the events in the queue in bytes (`FIONREAD`).
    pub(crate) fn unread_bytes(&self) -> u64 {
        match self {
            Self::Kernel { inotify, .. } => rustix::io::ioctl_fionread(inotify).unwrap_or(0),
            #[cfg(any(test, feature = "simulated"))]
            Self::Simulated(notifier) => notifier.unread_bytes(),
        }
    }

    /// The descriptor to poll.
    pub(crate) fn raw_fd(&self) -> RawFd {
        match self {
            Self::Kernel { inotify, .. } => inotify.as_raw_fd(),
            #[cfg(any(test, feature = "simulated"))]
            Self::Simulated(_) => -1,
        }
    }
}

impl From<inotify::Event<&std::ffi::OsStr>> for InotifyEvent {
    fn from(event: inotify::Event<&std::ffi::OsStr>) -> Self {
        Self {
            wd: event.wd.get_watch_descriptor_id(),
            mask: event.mask,
            cookie: event.cookie,
            // Only a foreign file system can have an invalid name; walks skip it too.
            name: event.name.and_then(|name| Name::new(name.as_bytes()).ok()),
        }
    }
}

#[cfg(any(test, feature = "simulated"))]
impl From<pickbox_fs::simulated::Event> for InotifyEvent {
    fn from(event: pickbox_fs::simulated::Event) -> Self {
        let mask = EventMask::from_bits_truncate(event.mask.0);
        Self { wd: event.wd, mask, cookie: event.cookie, name: Name::new(event.name).ok() }
    }
}
