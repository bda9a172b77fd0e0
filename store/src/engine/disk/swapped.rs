//! Detects that a rename moved another file than the one meant.
//!
//! A rename works by name. If a user exchanges two files at that moment, it takes the wrong one, and the watcher has
//! not reported the exchange yet.

use pickbox_fs::{Dir, FolderError, Found};
use pickbox_types::name::Name;
use pickbox_types::stat::Kind;

use crate::placed::Placed;

/// The file that a rename moved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::engine) enum Moved {
    /// The file that was meant.
    Expected,
    /// Another one; it is back at its former name.
    OtherReturned,
    /// Another one; its former name was taken meanwhile, so it stays at the new one. It is a user's entry, and must not
    /// get the row. The caller has the watcher examine it there, or returns it from quarantine to the folder.
    Other,
    /// It could not be examined, and is back at its former name.
    Unknown(FolderError),
}

/// Checks the entry that the daemon has just renamed from the row's name in `from` to `now` in `to`. It is moved back
/// if it is not the directory of the row, or is a directory in place of its file. One file in place of another is an
/// edit and stays.
pub(in crate::engine) fn verify_rename(to: &Dir, now: &Name, from: &Dir, row: &Placed) -> Moved {
    // A row without a file has no inode to compare with. The next look at the new name finds what was moved.
    let Some(seen) = &row.seen else { return Moved::Expected };
    let stat = match to.look(now) {
        Found::Present(stat) => stat,
        // It may be the wrong entry, so the rename is undone if that is possible.
        Found::Unknown(error) if to.rename_no_replace(now, from, &row.name).is_ok() => {
            return Moved::Unknown(error);
        }
        // The rename stands, so the row follows it. The next look at the new name compares the inodes.
        Found::Absent | Found::Unknown(_) => return Moved::Expected,
    };
    let are_files = [stat.kind, seen.stat.kind].iter().all(|kind| *kind != Kind::Directory);
    // Programs save by renaming a new file over the old one, so another file at this name is the same file's next
    // version, which the next look finds. With a directory on either side, the row would stand for an unrelated entry,
    // and a user's directory would be moved with all that is in it.
    if are_files || seen.stat.same_inode(&stat) {
        return Moved::Expected;
    }
    match to.rename_no_replace(now, from, &row.name) {
        Ok(()) => Moved::OtherReturned,
        Err(_) => Moved::Other,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use pickbox_fs::simulated::FileSystem;
    use pickbox_types::record::Body;
    use pickbox_types::xattr::Xattrs;

    use super::*;
    use crate::placed::{LocalId, Seen};

    /// Renames `folder/a`, a directory by its row, while a user puts a file there. `again` says whether the user
    /// creates another file as soon as the name is free.
    fn take(again: bool) -> (Moved, FileSystem) {
        let fs = FileSystem::new();
        for dir in ["folder", "folder/a", "kept"] {
            fs.make_dir(dir).unwrap();
        }
        let [folder, kept] = ["folder", "kept"].map(|path| fs.folder(path).unwrap());
        let [name, new] = ["a", "q"].map(|name| Name::new(name).unwrap());
        let stat = folder.root().stat(&name).unwrap();
        let seen = Seen {
            stat,
            body: Some(Body::Directory),
            owner: None,
            xattrs: Xattrs::default(),
            unsupported: None,
        };
        let row = Placed {
            parent: LocalId::ROOT,
            name: name.clone(),
            seen: Some(seen),
            base: None,
            hold: None,
        };
        fs.rename("folder/a", "elsewhere").unwrap();
        fs.write("folder/a", b"a user's").unwrap();
        folder.root().rename_no_replace(&name, kept.root(), &new).unwrap();
        let (user, has_made) = (fs.clone(), AtomicBool::new(!again));
        fs.set_hook(Some(Box::new(move |call| {
            if call.what == "rename" && !has_made.swap(true, Ordering::Relaxed) {
                user.write("folder/a", b"the next")?;
            }
            Ok(())
        })));
        (verify_rename(kept.root(), &new, folder.root(), &row), fs)
    }

    #[test]
    fn a_file_that_took_the_name_of_a_directory_is_put_back() {
        let (took, fs) = take(false);
        assert_eq!(
            (took, fs.read("folder/a").unwrap()),
            (Moved::OtherReturned, b"a user's".to_vec())
        );
    }

    /// P2: the file must not count as the directory, or it is never examined.
    #[test]
    fn what_cannot_be_put_back_is_told() {
        let (took, fs) = take(true);
        assert_eq!((took, fs.read("kept/q").unwrap()), (Moved::Other, b"a user's".to_vec()));
        assert_eq!(fs.read("folder/a").unwrap(), b"the next");
    }
}
