//! Renames for file systems where renameat2(2) takes no flags: NFS, SMB, most of FUSE, ZFS before
//! 2.2.
//!
//! A rename that is one step elsewhere takes two or three here, by link(2) and rename(2). The name
//! of a file is never missing. The name of a directory, or of a file without hard links, is free
//! for some microseconds. Files left by a crash between the steps are found in `staging` at the
//! next start.

use std::os::fd::BorrowedFd;
use std::sync::Once;
use std::sync::atomic::{AtomicU64, Ordering};

use rustix::fs::{AtFlags, linkat, renameat, statat, unlinkat};
use rustix::io::{Errno, Result};

/// Counter for unique names of entries that are put aside.
static ASIDE: AtomicU64 = AtomicU64::new(0);

/// An entry of a directory.
pub(super) type EntryName<'a> = (BorrowedFd<'a>, &'a [u8]);

/// Renames an entry to a free name.
pub(super) fn rename_no_replace(from: EntryName<'_>, to: EntryName<'_>) -> Result<()> {
    match linkat(from.0, from.1, to.0, to.1, AtFlags::empty()) {
        Ok(()) => {
            // A program may have put another file at the name meanwhile: that one stays.
            // RACE: for the time of one call it may still do so.
            if !is_same(from, to)? {
                return Ok(());
            }
            let gone = unlinkat(from.0, from.1, AtFlags::empty());
            if gone.is_err() {
                unlinkat(to.0, to.1, AtFlags::empty())?;
            }
            gone
        }
        Err(errno) if is_no_link(errno) => match statat(to.0, to.1, AtFlags::SYMLINK_NOFOLLOW) {
            Ok(_) => Err(Errno::EXIST),
            // RACE: what takes the name now is replaced, if it is a file. So it is by any rename(2).
            Err(Errno::NOENT) => renameat(from.0, from.1, to.0, to.1),
            Err(errno) => Err(errno),
        },
        Err(errno) => Err(errno),
    }
}

/// Whether two names belong to the same file.
fn is_same(one: EntryName<'_>, other: EntryName<'_>) -> Result<bool> {
    let inode = |entry: EntryName<'_>| match statat(entry.0, entry.1, AtFlags::SYMLINK_NOFOLLOW) {
        Ok(stat) => Ok(Some(stat.st_ino)),
        Err(Errno::NOENT) => Ok(None),
        Err(errno) => Err(errno),
    };
    Ok(inode(one)? == inode(other)?)
}

/// Logs once that the file system has no atomic renames.
fn log_fallback() {
    static LOGGED: Once = Once::new();
    LOGGED.call_once(|| {
        log::info!(
            "event=stepwise_renames text=\"this file system cannot swap two files \
             atomically: if a file is edited locally at the moment when an edit from another \
             host arrives, one of the two edits can be lost\""
        );
    });
}

/// Swaps `live`, which users see, with `other`, which they do not.
pub(super) fn exchange(live: EntryName<'_>, other: EntryName<'_>) -> Result<()> {
    log_fallback();
    let number = ASIDE.fetch_add(1, Ordering::Relaxed);
    let name = format!("x.{}.{number}", std::process::id());
    let aside = (other.0, name.as_bytes());
    let put = match linkat(live.0, live.1, aside.0, aside.1, AtFlags::empty()) {
        // RACE: what a program of this host puts at the name now is lost.
        Ok(()) => renameat(other.0, other.1, live.0, live.1).or_else(|errno| {
            unlinkat(aside.0, aside.1, AtFlags::empty())?;
            Err(errno)
        }),
        linked => linked,
    };
    match put {
        Err(errno) if is_no_link(errno) || errno == Errno::NOTDIR => {
            renameat(live.0, live.1, aside.0, aside.1)?;
            if let Err(errno) = rename_no_replace(other, live) {
                rename_no_replace(aside, live)?;
                return Err(errno);
            }
        }
        other => other?,
    }
    renameat(aside.0, aside.1, other.0, other.1)
}

/// Whether link(2) is not possible: a directory, another user's file, or no hard links.
fn is_no_link(errno: Errno) -> bool {
    matches!(errno, Errno::PERM | Errno::OPNOTSUPP | Errno::NOSYS | Errno::MLINK)
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};
    use std::os::fd::AsFd;
    use std::os::unix::fs::MetadataExt;

    use super::*;

    /// The result is the same as with flags, for files, symlinks and non-empty directories.
    #[test]
    fn steps_come_to_the_same_as_one() {
        let temp = tempfile::tempdir().unwrap();
        let at = |name: &str| temp.path().join(name);
        fs::create_dir(at("live")).unwrap();
        fs::create_dir(at("own")).unwrap();
        let (live, own) = (File::open(at("live")).unwrap(), File::open(at("own")).unwrap());
        let (live, own) = (live.as_fd(), own.as_fd());
        let make = |name: &str, kind: &str| match kind {
            "file" => fs::write(at(name), name).unwrap(),
            "link" => std::os::unix::fs::symlink(name, at(name)).unwrap(),
            _ => fs::create_dir_all(at(name).join("full")).unwrap(),
        };
        let inode = |name: &str| fs::symlink_metadata(at(name)).unwrap().ino();
        for (number, one) in ["file", "link", "directory"].into_iter().enumerate() {
            for (index, other) in ["file", "link", "directory"].into_iter().enumerate() {
                let name = format!("{number}{index}");
                let (shown, kept) = (format!("live/{name}"), format!("own/{name}"));
                make(&shown, one);
                make(&kept, other);
                let before = (inode(&shown), inode(&kept));
                exchange((live, name.as_bytes()), (own, name.as_bytes())).unwrap();
                assert_eq!((inode(&kept), inode(&shown)), before, "{one} with {other}");
                let taken = rename_no_replace((own, name.as_bytes()), (live, name.as_bytes()));
                assert_eq!(taken, Err(Errno::EXIST), "{one}");
                rename_no_replace((own, name.as_bytes()), (live, b"free")).unwrap();
                assert_eq!(inode("live/free"), before.0);
                fs::rename(at("live/free"), at(&kept)).unwrap();
            }
        }
        let absent = (live, b"absent".as_slice());
        assert_eq!(exchange(absent, (own, b"00")), Err(Errno::NOENT));
        assert_eq!(exchange((live, b"00"), (own, b"absent")), Err(Errno::NOENT));
        assert_eq!(exchange((live, b"22"), (own, b"absent")), Err(Errno::NOENT));
        assert_eq!(rename_no_replace(absent, (own, b"new")), Err(Errno::NOENT));
        let left =
            fs::read_dir(at("own")).unwrap().count() + fs::read_dir(at("live")).unwrap().count();
        assert_eq!(left, 18, "nothing lies about");
    }
}
