//! Checks whether a program has a file open for writing, without any effect on that program.
//!
//! fanotify does not add an ignore mask to a file that is open for writing, unless the mask is meant to survive
//! modifications (`inode_is_open_for_write` in `fs/notify/fanotify/fanotify_user.c`). Removing the mask then fails
//! with `ENOENT`. This reads the same counter as a [lease](crate::lease) does, but it makes no `open` wait or fail,
//! and it works for every file that the daemon may read. No event is ever requested.
//!
//! The manual does not promise this behaviour, so it is tested once on a file in memory. Leases are used where that
//! test fails, before Linux 5.13, under a seccomp filter that forbids fanotify, and on file systems that it refuses.

use std::fmt::Display;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::sync::{LazyLock, Mutex, Once, PoisonError};

use nix::errno::Errno;
use nix::sys::fanotify::{EventFFlags, Fanotify, InitFlags, MarkFlags, MaskFlags};
use rustix::fs::{MemfdFlags, Mode, OFlags};

use crate::lease::Lease;

/// `FAN_REPORT_FID`, without which only `CAP_SYS_ADMIN` may use fanotify (`fanotify_init(2)`).
const REPORT_FID: InitFlags = InitFlags::from_bits_retain(0x200);

/// One group for the process, since a user may have only 128. Two checks of one file must not overlap.
static PROBE: LazyLock<Option<Mutex<Probe>>> =
    LazyLock::new(|| Probe::tested().inspect_err(log_fallback).ok().map(Mutex::new));

/// Complete once fanotify could not tell.
static FALLBACK: Once = Once::new();

#[cfg(any(test, feature = "simulated"))]
thread_local! {
    static IS_REFUSED: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

/// Makes this thread work as if the kernel refused fanotify.
#[cfg(any(test, feature = "simulated"))]
pub fn refuse_fanotify() {
    IS_REFUSED.set(true);
}

/// Whether fanotify could not tell for some file.
#[must_use]
pub fn has_failed() -> bool {
    FALLBACK.is_completed()
}

/// Checks whether a program has this regular file open for writing. `None` if fanotify cannot tell.
pub(super) fn open_for_writing(file: impl AsFd) -> Option<Lease> {
    #[cfg(any(test, feature = "simulated"))]
    if IS_REFUSED.get() {
        log_fallback(&Errno::EPERM);
        return None;
    }
    let mut probe = PROBE.as_ref()?.lock().unwrap_or_else(PoisonError::into_inner);
    probe.check(file.as_fd()).inspect_err(log_fallback).ok()
}

fn log_fallback(error: &impl Display) {
    FALLBACK.call_once(|| {
        log::info!(
            "event=writers_by_lease error=\"{error}\" note=\"fanotify cannot be used, so leases detect open \
             files where events do not; a program that opens a file with O_NONBLOCK at that moment gets EAGAIN. To avoid this, use \
             a current kernel and allow the system calls fanotify_init and fanotify_mark\""
        );
    });
}

/// A fanotify group that has no marks between two checks.
#[derive(Debug)]
struct Probe(Fanotify);

impl Probe {
    /// Opens a group, and makes sure that this kernel tells an open file from a closed one.
    fn tested() -> std::io::Result<Self> {
        let flags = InitFlags::FAN_CLASS_NOTIF | InitFlags::FAN_CLOEXEC | REPORT_FID;
        let mut probe = Self(Fanotify::init(flags, EventFFlags::O_RDONLY)?);
        // The descriptor of memfd_create(2) does not count as a writer.
        let file = rustix::fs::memfd_create(c"pickbox-probe", MemfdFlags::CLOEXEC)?;
        let closed = probe.check(file.as_fd())?;
        let path = format!("/proc/self/fd/{}", file.as_raw_fd());
        let _writer = rustix::fs::open(path, OFlags::WRONLY | OFlags::CLOEXEC, Mode::empty())?;
        match (closed, probe.check(file.as_fd())?) {
            (Lease::Idle, Lease::Busy) => Ok(probe),
            _ => Err(std::io::Error::other("this kernel's fanotify does not show writers")),
        }
    }

    fn check(&mut self, file: BorrowedFd<'_>) -> Result<Lease, Errno> {
        let mark = |flags| self.0.mark(flags, MaskFlags::FAN_OPEN, file, None::<&str>);
        mark(MarkFlags::FAN_MARK_ADD | MarkFlags::FAN_MARK_IGNORED_MASK)?;
        match mark(MarkFlags::FAN_MARK_REMOVE | MarkFlags::FAN_MARK_IGNORED_MASK) {
            Ok(()) => Ok(Lease::Idle),
            Err(Errno::ENOENT) => Ok(Lease::Busy),
            // The file has just become unreadable. A mark that stayed would hide its next writer.
            Err(errno) => mark(MarkFlags::FAN_MARK_FLUSH).and(Err(errno)),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

    use super::*;

    /// A file in a new directory, open for reading; `None` where leases are used.
    fn file() -> Option<(tempfile::TempDir, File)> {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("f"), b"x").unwrap();
        let file = File::open(dir.path().join("f")).unwrap();
        if open_for_writing(&file).is_none() {
            println!("skipped: fanotify cannot be used here");
            return None;
        }
        Some((dir, file))
    }

    /// trap T6.
    #[test]
    fn a_writer_shows_until_it_closes_also_without_a_name() {
        let Some((dir, reader)) = file() else { return };
        assert_eq!(open_for_writing(&reader), Some(Lease::Idle), "readers do not count");
        let writer = File::options().append(true).open(dir.path().join("f")).unwrap();
        assert_eq!(open_for_writing(&reader), Some(Lease::Busy));
        std::fs::remove_file(dir.path().join("f")).unwrap();
        assert_eq!(open_for_writing(&reader), Some(Lease::Busy));
        drop(writer);
        assert_eq!(open_for_writing(&reader), Some(Lease::Idle));
    }

    /// Source: vsftpd and truncate(1) open files with `O_NONBLOCK`, which a lease answers with `EAGAIN`.
    #[test]
    fn no_open_fails_while_the_file_is_checked() {
        const ROUNDS: u32 = 20_000;
        let Some((dir, _)) = file() else { return };
        crate::lease::ignore_sigio().unwrap();
        let folder = crate::Folder::open(dir.path()).unwrap();
        let checked =
            folder.root().open_read(&pickbox_types::name::Name::new("f").unwrap()).unwrap();
        let (checks, is_over) = (AtomicU32::new(0), AtomicBool::new(false));
        let (path, flags) = (dir.path().join("f"), OFlags::WRONLY | OFlags::NONBLOCK);
        let (mut opens, mut failures) = (0, 0);
        std::thread::scope(|scope| {
            scope.spawn(|| {
                while !is_over.load(Ordering::Relaxed) {
                    let _ = checked.lease();
                    checks.fetch_add(1, Ordering::Relaxed);
                }
            });
            while opens < ROUNDS || checks.load(Ordering::Relaxed) < ROUNDS {
                opens += 1;
                failures += u32::from(rustix::fs::open(&path, flags, Mode::empty()).is_err());
            }
            is_over.store(true, Ordering::Relaxed);
        });
        assert_eq!(failures, 0, "of {opens}");
    }
}
