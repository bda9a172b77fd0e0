//! Checks that only the daemon's user can access the daemon's files.

use std::ffi::OsStr;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use pickbox_support::terminal::shell_path;
use rustix::fs::{self, AtFlags, Dir, FileType, Mode, OFlags};

/// Refuses a file or directory that others can access or that belongs to another user. The error
/// names the command that repairs it.
///
/// # Errors
/// Permission denied, with an explanation.
pub(super) fn check(fd: impl AsFd, path: &Path) -> io::Result<()> {
    judge(&fs::fstat(fd)?, path)
}

/// Checks everything in the state directory and in that of the log, because a secret file may have
/// been copied from elsewhere. Deeper directories hold users' files, which keep their modes; they
/// can be reached only through this directory.
///
/// # Errors
/// As [`check`], for the first file that is refused.
pub(super) fn check_entries(directory: &OwnedFd, path: &Path) -> io::Result<()> {
    for entry in Dir::read_from(directory)? {
        let name = entry?.file_name().to_owned();
        if matches!(name.to_bytes(), b"." | b"..") {
            continue;
        }
        let below = path.join(OsStr::from_bytes(name.to_bytes()));
        let stat = fs::statat(directory, &name, AtFlags::SYMLINK_NOFOLLOW)?;
        match FileType::from_raw_mode(stat.st_mode) {
            FileType::RegularFile => judge(&stat, &below)?,
            FileType::Directory => {
                judge(&stat, &below)?;
                if name.to_bytes() == b"wal" {
                    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW;
                    let log = fs::openat(directory, &name, flags | OFlags::CLOEXEC, Mode::empty())?;
                    check_entries(&log, &below)?;
                }
            }
            // Others connect to a socket; the directory decides who can.
            _ => {}
        }
    }
    Ok(())
}

fn judge(stat: &fs::Stat, path: &Path) -> io::Result<()> {
    let (mode, shown) = (Mode::from_raw_mode(stat.st_mode), shell_path(path));
    let own = rustix::process::geteuid().as_raw();
    let why = if stat.st_uid != own {
        let owner = stat.st_uid;
        format!(
            "{shown} belongs to another user (uid {owner}), but this command runs as uid {own}: run it as the owner \
             (`sudo -u '#{owner}' ...`), or, if uid {own} is the user that runs the daemon, run `chown -R {own} {shown}`"
        )
    } else if mode.intersects(Mode::RWXG | Mode::RWXO) {
        let mode = mode.as_raw_mode();
        format!(
            "other users can access {shown} (mode {mode:03o}): run `chmod go-rwx {shown}`. They may already have \
             read its contents"
        )
    } else {
        return Ok(());
    };
    Err(io::Error::new(io::ErrorKind::PermissionDenied, why))
}
