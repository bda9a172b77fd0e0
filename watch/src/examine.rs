//! Examines one path: its metadata, and the content of a small file.

use std::time::Duration;

use pickbox_fs::lease::Lease;
use pickbox_fs::{Dir, File, Folder, FolderError, READ_TRIES_MAX};
use pickbox_types::content_id::{ContentId, INLINE_BYTES_MAX};
use pickbox_types::name::{Name, RelPath};
use pickbox_types::observation::{Hint, Seen};
use pickbox_types::stat::{Kind, Stat};

/// How to treat a file that may be open for writing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Patience {
    /// Report it as busy.
    Wait,
    /// As `Wait`, and assume a writer if it cannot be determined, since the file was written a
    /// moment ago.
    WaitIfUnknown,
    /// Read it in any case: it has waited long enough.
    None,
}

/// What inotify has told about the writers of a file. Without fanotify, a lease is taken only for what is left in doubt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Evidence {
    /// Nothing: the file was found or renamed, or it was written some time ago and not closed.
    Lacking,
    /// No write without a close. That counts for a file that has changed within [`WATCHED`].
    NoWrite,
    /// A close, or a write a moment ago.
    Event,
}

/// A file that changed so recently did so while its directory was watched, or was found in a new one.
const WATCHED: Duration = Duration::from_secs(1);

/// Examines `path`. Also returns the inode number of its directory, or 0 if unknown. Reads the
/// content only if `hint` requires it.
pub(crate) fn examine(
    folder: &Folder,
    path: &RelPath,
    hint: Hint,
    patience: Patience,
) -> (u64, Seen) {
    let Some((parent, name)) = path.split() else {
        let root = folder.root().stat_self();
        return (0, root.map_or_else(|error| absent_or(&error), Seen::Directory));
    };
    let dir = match folder.dir(&parent) {
        Ok(dir) => dir,
        Err(FolderError::Absent(_) | FolderError::NotDirectory(_)) => return (0, Seen::ParentGone),
        Err(error) => return (0, Seen::Unreadable(error.errno())),
    };
    let ino = match dir.stat_self() {
        Ok(stat) => stat.ino,
        Err(error) => return (0, Seen::Unreadable(error.errno())),
    };
    (ino, examine_entry(&dir, &name, hint, (patience, Evidence::Lacking)))
}

/// Examines an entry of an open directory.
pub(crate) fn examine_entry(
    dir: &Dir,
    name: &Name,
    hint: Hint,
    patience: (Patience, Evidence),
) -> Seen {
    let mut last = None;
    for _ in 0..READ_TRIES_MAX {
        let seen = dir.stat(name).and_then(|stat| {
            last = Some(stat);
            look(dir, name, stat, hint, patience)
        });
        match seen {
            Ok(Some(seen)) => return seen,
            // Its metadata changed meanwhile, or an entry of another kind replaced it: examine it again.
            Ok(None) | Err(FolderError::WrongKind(_)) => {}
            Err(FolderError::Unstable(_)) => break,
            Err(error) => return absent_or(&error),
        }
    }
    last.map_or(Seen::Gone, Seen::Busy)
}

fn absent_or(error: &FolderError) -> Seen {
    match error {
        FolderError::Absent(_) => Seen::Gone,
        error => Seen::Unreadable(error.errno()),
    }
}

/// Examines an entry once. `None` if only its metadata changed meanwhile, so that it can be examined again at once.
fn look(
    dir: &Dir,
    name: &Name,
    stat: Stat,
    hint: Hint,
    patience: (Patience, Evidence),
) -> Result<Option<Seen>, FolderError> {
    Ok(Some(match stat.kind {
        Kind::Directory => Seen::Directory(stat),
        Kind::Special => Seen::Special(stat),
        Kind::Symlink => {
            let (stat, target) = dir.read_link(name)?;
            Seen::Symlink { stat, target }
        }
        Kind::File if !hint.wants_content() && !hint.has(Hint::CREATED) => Seen::StatOnly(stat),
        Kind::File => {
            let file = dir.open_read(name)?;
            if is_busy(dir, &file, patience) {
                return Ok(Some(Seen::Busy(stat)));
            }
            if !hint.wants_content() {
                return Ok(Some(Seen::StatOnly(stat)));
            }
            let seen = read(dir, name, &file, patience.0)?;
            match meanwhile(dir, &file, &seen, patience) {
                Meanwhile::Nothing => seen,
                Meanwhile::Metadata => return Ok(None),
                Meanwhile::Writer => Seen::Busy(stat),
            }
        }
    }))
}

fn is_busy(dir: &Dir, file: &File, (patience, evidence): (Patience, Evidence)) -> bool {
    if patience == Patience::None {
        return false;
    }
    let is_recent = |stat: &Stat| {
        let secs = u64::try_from(stat.ctime.secs).unwrap_or_default();
        dir.wall().saturating_sub(Duration::new(secs, stat.ctime.nanos)) < WATCHED
    };
    // The event of a truncation comes when its blocks are freed, which may be long after the file is empty.
    let is_evident = |stat: Stat| {
        stat.size > 0
            && (evidence == Evidence::Event || evidence == Evidence::NoWrite && is_recent(&stat))
    };
    let without_fanotify =
        || if file.stat().is_ok_and(is_evident) { Lease::Unknown } else { file.lease() };
    match file.writers().unwrap_or_else(without_fanotify) {
        Lease::Idle => false,
        Lease::Busy => true,
        Lease::Unknown => patience == Patience::WaitIfUnknown,
    }
}

/// What happened to a file while it was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Meanwhile {
    Nothing,
    /// Only its change time moved, as when git deletes the other name of an object that it has just linked. If the file
    /// counted as busy, later changes would overtake it (P10).
    Metadata,
    /// A program has it open, or has written to it. It may have truncated the file and not written yet. Its close will
    /// bring another event.
    Writer,
}

fn meanwhile(dir: &Dir, file: &File, seen: &Seen, patience: (Patience, Evidence)) -> Meanwhile {
    if patience.0 == Patience::None {
        return Meanwhile::Nothing;
    }
    if is_busy(dir, file, patience) {
        return Meanwhile::Writer;
    }
    match (seen.stat(), file.stat()) {
        (Some(read), Ok(now)) if read.same_to_ctime(&now) => Meanwhile::Nothing,
        (Some(read), Ok(now)) if read.same_content_hint(&now) => Meanwhile::Metadata,
        _ => Meanwhile::Writer,
    }
}

fn read(dir: &Dir, name: &Name, file: &File, patience: Patience) -> Result<Seen, FolderError> {
    let (stat, bytes) = dir.read_small_from(name, file, INLINE_BYTES_MAX)?;
    Ok(match bytes {
        Some(data) => {
            // The open file tells this in one call, where the store would need five. It belongs to `stat` only if
            // `meanwhile` finds no change afterwards.
            let is_bare = patience != Patience::None && file.is_bare();
            Seen::Small { stat, content: ContentId::of(&data), data, is_bare }
        }
        None => Seen::Large(stat),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn look_at(dir: &tempfile::TempDir, path: &str, hint: Hint) -> Seen {
        pickbox_fs::lease::ignore_sigio().unwrap();
        let folder = Folder::open(dir.path()).unwrap();
        examine(&folder, &RelPath::new(path).unwrap(), hint, Patience::Wait).1
    }

    #[test]
    fn each_kind_is_told() {
        let _no_forks = crate::forks::NoForks::hold();
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("small"), b"abc").unwrap();
        std::fs::write(dir.path().join("large"), vec![0; 32 * 1024 + 1]).unwrap();
        std::fs::create_dir(dir.path().join("d")).unwrap();
        std::os::unix::fs::symlink("x", dir.path().join("l")).unwrap();
        let wrote = Hint::WROTE;
        let Seen::Small { content, data, stat, .. } = look_at(&dir, "small", wrote) else {
            panic!()
        };
        assert_eq!((data.as_slice(), stat.size), (&b"abc"[..], 3));
        assert_eq!(content, ContentId::of(b"abc"));
        assert!(matches!(look_at(&dir, "large", wrote), Seen::Large(stat) if stat.size == 32769));
        assert!(matches!(look_at(&dir, "small", Hint::MOVED_HERE), Seen::StatOnly(_)));
        assert!(matches!(look_at(&dir, "d", wrote), Seen::Directory(_)));
        let link = look_at(&dir, "l", Hint::SCANNED);
        assert!(matches!(link, Seen::Symlink { target, .. } if target == b"x"));
        assert_eq!(look_at(&dir, "none", wrote), Seen::Gone);
        assert_eq!(look_at(&dir, "none/x", wrote), Seen::ParentGone);
        assert_eq!(look_at(&dir, "small/x", wrote), Seen::ParentGone);
        assert_eq!(look_at(&dir, "l/x", wrote), Seen::ParentGone);
        assert!(matches!(look_at(&dir, "", wrote), Seen::Directory(_)));
    }

    #[test]
    fn a_file_is_bare_only_without_attributes_and_with_a_check_after_the_read() {
        let _no_forks = crate::forks::NoForks::hold();
        let dir = tempfile::tempdir().unwrap();
        let (path, folder) = (dir.path().join("f"), Folder::open(dir.path()).unwrap());
        let is_bare = |patience| {
            let (_, seen) = examine(&folder, &RelPath::new("f").unwrap(), Hint::WROTE, patience);
            let Seen::Small { is_bare, .. } = seen else { panic!("{seen:?}") };
            is_bare
        };
        pickbox_fs::lease::ignore_sigio().unwrap();
        std::fs::write(&path, b"abc").unwrap();
        assert_eq!([Patience::Wait, Patience::None].map(is_bare), [true, false]);
        rustix::fs::setxattr(&path, "user.note", b"", rustix::fs::XattrFlags::empty()).unwrap();
        assert!(!is_bare(Patience::Wait));
    }

    /// trap T6: no part of a file is reported while its writer has it open.
    #[test]
    fn a_file_in_the_middle_of_a_write_is_busy() {
        let _no_forks = crate::forks::NoForks::hold();
        let dir = tempfile::tempdir().unwrap();
        let writer = std::fs::File::create(dir.path().join("f")).unwrap();
        assert!(matches!(look_at(&dir, "f", Hint::WROTE), Seen::Busy(_)));
        assert!(matches!(look_at(&dir, "f", Hint::CREATED), Seen::Busy(_)));
        assert!(matches!(look_at(&dir, "f", Hint::ATTRIBUTES), Seen::StatOnly(_)));
        drop(writer);
        assert!(matches!(look_at(&dir, "f", Hint::WROTE), Seen::Small { .. }));
        assert!(matches!(look_at(&dir, "f", Hint::CREATED), Seen::StatOnly(_)));
    }

    /// The deletion races with the looks, so it meets each of their steps in some round.
    #[test]
    fn a_file_that_loses_another_name_during_a_look_is_not_busy() {
        let _no_forks = crate::forks::NoForks::hold();
        let dir = tempfile::tempdir().unwrap();
        let (path, other) = (dir.path().join("object"), dir.path().join("other"));
        std::fs::write(&path, b"whole").unwrap();
        pickbox_fs::lease::ignore_sigio().unwrap();
        let folder = Folder::open(dir.path()).unwrap();
        let name = RelPath::new("object").unwrap();
        for round in 0..500 {
            std::fs::hard_link(&path, &other).unwrap();
            std::thread::scope(|scope| {
                let deletion = scope.spawn(|| std::fs::remove_file(&other).unwrap());
                while !deletion.is_finished() {
                    let (_, seen) = examine(&folder, &name, Hint::WROTE, Patience::Wait);
                    assert!(matches!(seen, Seen::Small { .. }), "round {round}: {seen:?}");
                }
            });
        }
    }

    /// trap T6: a program opens the file between the check for writers and the read. A file that is
    /// truncated and not written yet is not a version.
    #[test]
    fn a_file_that_is_emptied_between_probe_and_read_is_busy() {
        let _no_forks = crate::forks::NoForks::hold();
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("f");
        std::fs::write(&path, b"whole").unwrap();
        let ends = std::sync::atomic::AtomicBool::new(false);
        std::thread::scope(|scope| {
            scope.spawn(|| {
                while !ends.load(std::sync::atomic::Ordering::Relaxed) {
                    std::fs::write(&path, b"whole").unwrap();
                    // Longer than a look: no program opens it twice within one.
                    std::thread::sleep(std::time::Duration::from_micros(50));
                }
            });
            let (mut whole, mut busy) = (0, 0);
            let torn = loop {
                match look_at(&dir, "f", Hint::WROTE) {
                    Seen::Small { data, .. } if data == b"whole" => whole += 1,
                    Seen::Busy(_) => busy += 1,
                    other => break Some(other),
                }
                if whole >= 20_000 && busy >= 100 {
                    break None;
                }
            };
            ends.store(true, std::sync::atomic::Ordering::Relaxed);
            assert_eq!(torn, None);
        });
    }
}
