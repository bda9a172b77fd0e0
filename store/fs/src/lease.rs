//! Checks by a lease whether a program has a file open for writing, where fanotify cannot tell
//! (`writers.rs`). This is the only, audited `unsafe` code of the daemon.
//!
//! `fcntl(F_SETLEASE, F_RDLCK)` succeeds only while no program has the file open for writing, which
//! includes a writer that only holds a shared mapping. Neither std nor rustix offer it. The lease
//! is released within the same call: while it is held, a program that opens the file for writing
//! waits (fcntl(2), "Leases"), or fails with `O_NONBLOCK`.
//!
//! The locks of open file descriptions that SQLite databases need are here for the same reason.

#![expect(unsafe_code, reason = "F_SETLEASE is in neither rustix nor std; audited below")]

use std::ops::Range;
use std::os::fd::{AsFd, AsRawFd};

/// The result of the check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lease {
    /// No program has the file open for writing.
    Idle,
    /// A program has the file open for writing.
    Busy,
    /// Unknown: fanotify cannot tell, and either the file is not ours and `CAP_LEASE` is missing, or
    /// the file system has no leases.
    Unknown,
}

/// Checks whether a program has this regular file open for writing. `file` must be open for reading
/// only. Call [`ignore_sigio`] once before.
#[must_use]
pub fn open_for_writing(file: impl AsFd) -> Lease {
    let fd = file.as_fd().as_raw_fd();
    // SAFETY: F_SETLEASE takes an int by value and touches no memory of ours; `fd` is open, since
    // `file` is borrowed over both calls.
    // RACE: a program that opens the file for writing between the two calls waits for the second,
    // microseconds; with O_NONBLOCK it gets EAGAIN, as from any lease.
    let granted = unsafe { libc::fcntl(fd, libc::F_SETLEASE, libc::F_RDLCK) };
    let refusal = std::io::Error::last_os_error();
    if granted == 0 {
        // SAFETY: as above.
        unsafe { libc::fcntl(fd, libc::F_SETLEASE, libc::F_UNLCK) };
        return Lease::Idle;
    }
    match refusal.raw_os_error() {
        Some(libc::EAGAIN) => Lease::Busy,
        _ => Lease::Unknown,
    }
}

/// Takes a read lease that lasts until the file is closed: a program that opens it for writing
/// waits until then. False if one has it open already, or leases are not available.
pub(crate) fn hold(file: impl AsFd) -> bool {
    // SAFETY: F_SETLEASE takes an int by value and touches no memory of ours.
    unsafe { libc::fcntl(file.as_fd().as_raw_fd(), libc::F_SETLEASE, libc::F_RDLCK) == 0 }
}

/// A request about the locks on a range of bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LockRequest {
    /// Take a read lock until this descriptor is closed. Unlike a classic POSIX lock, it survives
    /// the close of other descriptors of the file.
    TakeRead,
    /// The same for a write lock. The file must be open for writing.
    TakeWrite,
    /// Only ask whether a read lock could be taken.
    TestRead,
    /// Only ask whether a write lock could be taken.
    TestWrite,
}

/// Whether a lock of somebody else is in the way of a request, and then the number of its process,
/// or 0 if the kernel does not tell. Never waits. A file system without locks has none in the way.
pub(crate) fn lock_in_the_way(
    file: impl AsFd,
    request: LockRequest,
    bytes: Range<u32>,
) -> Option<u32> {
    let (command, kind) = match request {
        LockRequest::TakeRead => (libc::F_OFD_SETLK, libc::F_RDLCK),
        LockRequest::TakeWrite => (libc::F_OFD_SETLK, libc::F_WRLCK),
        LockRequest::TestRead => (libc::F_OFD_GETLK, libc::F_RDLCK),
        LockRequest::TestWrite => (libc::F_OFD_GETLK, libc::F_WRLCK),
    };
    // SAFETY: `flock` consists of integers. Zeros mean SEEK_SET, and the pid that these calls need.
    let mut lock: libc::flock = unsafe { std::mem::zeroed() };
    lock.l_type = kind.try_into().unwrap_or_default();
    (lock.l_start, lock.l_len) = (bytes.start.into(), (bytes.end - bytes.start).into());
    // SAFETY: the kernel reads and writes one `flock`, which outlives the call.
    if unsafe { libc::fcntl(file.as_fd().as_raw_fd(), command, &raw mut lock) } != 0 {
        let errno = std::io::Error::last_os_error().raw_os_error();
        // Nothing may be written without the lock.
        let is_refused = request == LockRequest::TakeWrite;
        return (is_refused || matches!(errno, Some(libc::EAGAIN | libc::EACCES))).then_some(0);
    }
    let is_met = command == libc::F_OFD_GETLK && i32::from(lock.l_type) != libc::F_UNLCK;
    is_met.then(|| lock.l_pid.try_into().unwrap_or(0))
}

/// Whether any other descriptor or mapping has the file open, also just for reading. `None` if leases
/// are not available. Like [`open_for_writing`], it holds a lease for a moment.
pub(crate) fn is_open_elsewhere(file: impl AsFd) -> Option<bool> {
    let fd = file.as_fd().as_raw_fd();
    // SAFETY: F_SETLEASE takes an int by value and touches no memory of ours.
    if unsafe { libc::fcntl(fd, libc::F_SETLEASE, libc::F_WRLCK) } != 0 {
        let errno = std::io::Error::last_os_error().raw_os_error();
        return (errno == Some(libc::EAGAIN)).then_some(true);
    }
    // SAFETY: as above.
    unsafe { libc::fcntl(fd, libc::F_SETLEASE, libc::F_UNLCK) };
    Some(false)
}

/// Ignores `SIGIO`, which the kernel sends when a lease is broken and which ends a process by
/// default. Must run before the first check; may run more than once.
///
/// # Errors
/// Does not happen: the kernel only refuses `SIGKILL` and `SIGSTOP`.
pub fn ignore_sigio() -> std::io::Result<()> {
    // SAFETY: SIG_IGN installs no code of ours, so nothing can run in signal context.
    match unsafe { libc::signal(libc::SIGIO, libc::SIG_IGN) } {
        libc::SIG_ERR => Err(std::io::Error::last_os_error()),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::fs::{File, OpenOptions};

    use super::*;

    fn probe(path: &std::path::Path) -> Lease {
        ignore_sigio().unwrap();
        open_for_writing(File::open(path).unwrap())
    }

    /// trap T6: a file is reported as soon as its writer is done, without a guessed delay.
    #[test]
    fn a_writer_shows_until_it_closes() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("f");
        let writer = File::create(&path).unwrap();
        assert_eq!(probe(&path), Lease::Busy);
        drop(writer);
        assert_eq!(probe(&path), Lease::Idle);
        assert_eq!(probe(&path), Lease::Idle, "the lease was given back");
        let _reader = File::open(&path).unwrap();
        assert_eq!(probe(&path), Lease::Idle, "readers do not count");
    }

    /// trap T6, T7: a writer that closed its descriptor and holds only a shared mapping.
    #[test]
    fn a_writer_by_mmap_alone_shows() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("f");
        std::fs::write(&path, [0; 4096]).unwrap();
        let file = OpenOptions::new().read(true).write(true).open(&path).unwrap();
        let (read_write, shared) = (libc::PROT_READ | libc::PROT_WRITE, libc::MAP_SHARED);
        // SAFETY: a fresh mapping of a file of one page, unmapped below, never dereferenced.
        let map = unsafe {
            libc::mmap(std::ptr::null_mut(), 4096, read_write, shared, file.as_raw_fd(), 0)
        };
        assert_ne!(map, libc::MAP_FAILED);
        drop(file);
        assert_eq!(probe(&path), Lease::Busy);
        // SAFETY: mapped above, used nowhere.
        assert_eq!(unsafe { libc::munmap(map, 4096) }, 0);
        assert_eq!(probe(&path), Lease::Idle);
    }

    #[test]
    fn a_read_lock_lasts_until_its_own_descriptor_is_closed() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("f");
        std::fs::write(&path, b"x").unwrap();
        let meets =
            |request, bytes| lock_in_the_way(File::open(&path).unwrap(), request, bytes).is_some();
        let holder = File::open(&path).unwrap();
        assert_eq!(lock_in_the_way(&holder, LockRequest::TakeRead, 5..7), None);
        assert!(!meets(LockRequest::TestRead, 5..7) && !meets(LockRequest::TestWrite, 7..9));
        assert!(meets(LockRequest::TestWrite, 6..9));
        drop(holder);
        assert!(!meets(LockRequest::TestWrite, 6..9));
    }

    /// The check does not delay a program that opens the file for writing right after it.
    #[test]
    fn a_probe_leaves_nothing_behind() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("f");
        std::fs::write(&path, b"x").unwrap();
        ignore_sigio().unwrap();
        let reader = File::open(&path).unwrap();
        assert_eq!(open_for_writing(&reader), Lease::Idle);
        let _writer = OpenOptions::new().write(true).open(&path).unwrap();
        assert_eq!(open_for_writing(&reader), Lease::Busy);
    }
}
