//! Copies ignored files and small ignored directories within the folder, with their owners and rights. Files keep their
//! times too.
//!
//! This gives a directory the ignored files of the one that it replaces, such as a site's `.env` after a deployment.
//! Each entry is made in staging and then renamed, so no program sees a half-written file or wrong permissions.

use pickbox_fs::lease::Lease;
use pickbox_fs::{Dir, FolderError, Properties};
use pickbox_types::name::Name;
use pickbox_types::stat::{Kind, Stat};
use pickbox_types::xattr::Xattrs;

/// The most entries and bytes of one copy. The engine does nothing else meanwhile.
const ENTRIES_MAX: usize = 1_024;
pub(super) const BYTES_MAX: u64 = 16 << 20;
const DEPTH_MAX: usize = 32;
/// The right of a directory's owner to write to it.
const OWNER_WRITES: u16 = 0o200;
/// The names in staging; those of files end with a number. A start removes them, as drafts or as an empty directory.
const STAGED_FILE: &str = "t.draft.ignored";
const STAGED_DIRECTORY: &str = "ignored";

/// Why there is no copy.
#[derive(Debug)]
pub(super) enum NotCopied {
    /// It exceeds the limits on entries, bytes or depth.
    TooLarge,
    /// A program has a file open for writing, or changed it meanwhile, so the copy might be torn.
    InUse,
    /// The daemon cannot give a copy the same owner, group and mode. Other users would have access to it, or the
    /// program that needs it would not.
    OtherOwner,
    /// A call on the folder or on staging failed.
    Failed(FolderError),
    /// The bytes of a copy could not be written.
    Unwritten(std::io::Error),
}

impl From<FolderError> for NotCopied {
    fn from(error: FolderError) -> Self {
        Self::Failed(error)
    }
}

impl std::fmt::Display for NotCopied {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::TooLarge => {
                write!(f, "it has over {ENTRIES_MAX} entries or {} MiB", BYTES_MAX >> 20)
            }
            Self::InUse => f.write_str("a program has it open for writing"),
            Self::OtherOwner => f.write_str("the daemon cannot give a copy the same owner"),
            Self::Failed(error) => error.fmt(f),
            Self::Unwritten(error) => error.fmt(f),
        }
    }
}

/// Who may read a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Readers {
    /// Those who may read the original.
    Same,
    /// Only its owner, because a private directory protected the original.
    Owner,
}

/// What a copy may still take.
#[derive(Debug)]
struct CopyBudget {
    entries: usize,
    bytes: u64,
}

/// An entry that is to be copied, with all that is in it.
#[derive(Debug)]
struct Original {
    name: Name,
    stat: Stat,
    entries: Vec<Self>,
    readers: Readers,
}

/// Copies entries of one directory to the same names in another. Nothing is overwritten. All are checked first, and
/// nothing is copied unless all are small and without a writer: a database must not come without its side files. If a
/// copy fails after that check, the directories that were made stay, each with all of its files or none.
pub(super) fn copy(
    names: Vec<Name>,
    from: &Dir,
    to: &Dir,
    staging: &Dir,
    readers: Readers,
) -> Result<(), NotCopied> {
    let mut room = CopyBudget { entries: ENTRIES_MAX, bytes: BYTES_MAX };
    let mut originals = survey(from, names, &mut room, DEPTH_MAX)?;
    // Closing the topmost entries protects all that is below them.
    for original in &mut originals {
        original.readers = readers;
    }
    copy_entries(&originals, from, to, staging)
}

/// Lists what is to be copied, and takes it from `room`.
fn survey(
    dir: &Dir,
    names: Vec<Name>,
    room: &mut CopyBudget,
    depth: usize,
) -> Result<Vec<Original>, NotCopied> {
    let mut originals = Vec::new();
    for name in names {
        let stat = dir.stat(&name)?;
        let mut entries = Vec::new();
        // The limits on entries and bytes keep the engine from stalling. The one on depth bounds this recursion.
        if depth == 0 || room.entries == 0 || stat.size > room.bytes {
            return Err(NotCopied::TooLarge);
        }
        room.entries -= 1;
        room.bytes -= stat.size;
        match stat.kind {
            // Sockets, pipes and devices have no content to copy.
            Kind::Special => continue,
            // `Busy` means that a program has it open for writing. Where the file system cannot tell, the file is
            // copied, and only the comparison in `stage` notices a write.
            Kind::File if dir.open_read(&name)?.lease() == Lease::Busy => {
                return Err(NotCopied::InUse);
            }
            Kind::Directory => {
                let below = dir.open_dir(&name)?;
                // One name more than fits is enough to refuse a huge directory.
                let names = below.list()?.take(room.entries + 1).map(|entry| Ok(entry?.name));
                let names = names.collect::<Result<_, FolderError>>()?;
                entries = survey(&below, names, room, depth - 1)?;
            }
            Kind::File | Kind::Symlink => {}
        }
        originals.push(Original { name, stat, entries, readers: Readers::Same });
    }
    Ok(originals)
}

/// Copies entries of one directory. Its files come all or not at all.
fn copy_entries(
    originals: &[Original],
    from: &Dir,
    to: &Dir,
    staging: &Dir,
) -> Result<(), NotCopied> {
    let (directories, files): (Vec<_>, Vec<_>) =
        originals.iter().partition(|original| original.stat.kind == Kind::Directory);
    let drafts = (0..files.len()).map(|number| Name::made(format!("{STAGED_FILE}.{number}")));
    let files: Vec<_> = files.into_iter().zip(drafts).collect();
    if let Err(why) = copy_files(&files, from, to, staging) {
        // The next copy needs the same names in staging.
        for (_, draft) in &files {
            let _ = staging.unlink(draft);
        }
        return Err(why);
    }
    directories.into_iter().try_for_each(|original| copy_directory(original, from, to, staging))
}

/// Copies files and symlinks by way of their drafts. None appears before all are made, since a database without its
/// side files lacks commits. After a failure, drafts may be left in staging.
fn copy_files(
    files: &[(&Original, Name)],
    from: &Dir,
    to: &Dir,
    staging: &Dir,
) -> Result<(), NotCopied> {
    for (original, draft) in files {
        // If one name is taken, no file is copied. It may be the write-ahead log of another database, which the first
        // program to open the copy would apply to it. A failed look may hide such a file, so it ends the copy too.
        if to.look(&original.name).known()?.is_some() {
            return Err(FolderError::Exists(to.path().join(&original.name)).into());
        }
        stage(original, from, staging, draft)?;
    }
    // RACE: a kill between two renames leaves a database without its side files. The originals are still whole.
    for (placed, (original, draft)) in files.iter().enumerate() {
        if let Err(error) = staging.rename_no_replace(draft, to, &original.name) {
            // RACE: what a program has written to one of these copies in this moment is lost.
            for (original, draft) in files.iter().take(placed) {
                let _ = to.rename_no_replace(&original.name, staging, draft);
            }
            return Err(error.into());
        }
    }
    Ok(())
}

/// Copies a directory. It is filled in its place, so its time changes.
fn copy_directory(
    original: &Original,
    from: &Dir,
    to: &Dir,
    staging: &Dir,
) -> Result<(), NotCopied> {
    let staged = Name::made(STAGED_DIRECTORY.into());
    let placed = stage(original, from, staging, &staged).and_then(|()| {
        let new_dir = staging.open_dir(&staged)?;
        let mode = new_dir.stat_self()?.mode;
        // Only root can rename or fill a read-only directory. Its owner could take this right at any time.
        if mode & OWNER_WRITES == 0 {
            new_dir.set_own_mode(mode | OWNER_WRITES)?;
        }
        staging.rename_no_replace(&staged, to, &original.name)?;
        Ok((new_dir, mode))
    });
    if placed.is_err() {
        // The next copy needs the same name in staging.
        let _ = staging.rmdir(&staged);
    }
    let (new_dir, mode) = placed?;
    let below = from.open_dir(&original.name).map_err(NotCopied::from);
    let filled = below.and_then(|below| copy_entries(&original.entries, &below, &new_dir, staging));
    if mode & OWNER_WRITES == 0 {
        new_dir.set_own_mode(mode)?;
    }
    filled
}

/// Makes the copy of one entry in staging. A directory is still empty.
fn stage(original: &Original, from: &Dir, staging: &Dir, staged: &Name) -> Result<(), NotCopied> {
    let Original { name, stat, readers, .. } = original;
    match stat.kind {
        Kind::Directory => drop(staging.mkdir(staged, 0o700)?),
        Kind::Symlink => staging.symlink(staged, &from.read_link(name)?.1)?,
        // `Special` cannot occur here, since `survey` leaves those out.
        Kind::File | Kind::Special => {
            let (now, bytes) = from.read_small(name, stat.size)?;
            // It has grown or was written since the survey.
            let Some(bytes) = bytes else { return Err(NotCopied::InUse) };
            if !now.same_content_hint(stat) {
                return Err(NotCopied::InUse);
            }
            staging.create_anew(staged)?.write_all_at(&bytes, 0).map_err(NotCopied::Unwritten)?;
        }
    }
    let properties = Properties { mode: stat.masked_mode(), mtime: stat.mtime, ..Properties::OURS };
    staging.set_properties_ours(staged, properties.clone())?;
    // This passes on the owner, the group, the access lists and the extended attributes. `NONE` excepts none of them.
    staging.inherit(staged, &properties, from, name, stat, Xattrs::NONE)?;
    // A daemon that is not root may have been unable to pass on the owner or the group.
    let rights = |stat: &Stat| (stat.ids(), stat.masked_mode());
    // With another owner or group, the same mode would open the copy to other users.
    if rights(&staging.stat(staged)?) != rights(stat) {
        return Err(NotCopied::OtherOwner);
    }
    if *readers == Readers::Owner {
        close(staging, staged)?;
    }
    Ok(())
}

/// Takes all permissions for a file or directory from everybody but its owner.
pub(super) fn close(dir: &Dir, name: &Name) -> Result<(), FolderError> {
    let stat = dir.stat(name)?;
    let closed = Properties { mode: stat.mode & 0o700, mtime: stat.mtime, ..Properties::OURS };
    // A symlink has no permissions of its own.
    if stat.kind == Kind::Symlink {
        Ok(())
    } else {
        dir.set_properties(name, &stat, closed).map(drop)
    }
}

#[cfg(test)]
mod tests {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::PermissionsExt;

    use pickbox_fs::Folder;
    use pickbox_types::name::RelPath;
    use rustix::thread::{CapabilitySet, CapabilitySets, capabilities, set_capabilities};
    use tempfile::TempDir;

    use super::*;

    fn home_with(files: &[&str]) -> TempDir {
        let home = tempfile::tempdir().unwrap();
        for directory in ["old", "new", "staging"] {
            fs::create_dir(home.path().join(directory)).unwrap();
        }
        for file in files {
            let path = home.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, file).unwrap();
        }
        home
    }

    /// Copies from `old` to `new`. Capabilities belong to the thread, and without them permissions bind root too.
    fn copy_without_root(home: &TempDir, names: &[&str]) -> Result<(), NotCopied> {
        let folder = Folder::open(home.path()).unwrap();
        let dir = |path: &str| folder.dir(&RelPath::new(path.as_bytes()).unwrap()).unwrap();
        let names = names.iter().map(|name| Name::new(*name).unwrap()).collect();
        let own = capabilities(None).unwrap();
        set_capabilities(None, CapabilitySets { effective: CapabilitySet::empty(), ..own })
            .unwrap();
        let result = copy(names, &dir("old"), &dir("new"), &dir("staging"), Readers::Same);
        set_capabilities(None, own).unwrap();
        result
    }

    #[test]
    fn a_database_is_not_copied_without_its_wal() {
        let home = home_with(&["old/db", "old/db-wal", "new/db-wal"]);
        assert!(copy_without_root(&home, &["db", "db-wal"]).is_err());
        let count = |directory| fs::read_dir(home.path().join(directory)).unwrap().count();
        assert_eq!(["new", "staging"].map(count), [1, 0]);
        assert_eq!(fs::read(home.path().join("new/db-wal")).unwrap(), b"new/db-wal");
    }

    #[test]
    fn read_only_directories_are_copied_without_root() {
        let home = home_with(&["old/data/deep/key"]);
        let set_modes = |top: &str, mode| {
            for directory in ["data", "data/deep"] {
                let path = home.path().join(top).join(directory);
                fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
            }
        };
        set_modes("old", 0o550);
        copy_without_root(&home, &["data"]).unwrap();
        let mode = |path| home.path().join(path).metadata().unwrap().permissions().mode() & 0o777;
        assert_eq!(["new/data", "new/data/deep"].map(mode), [0o550; 2]);
        assert!(home.path().join("new/data/deep/key").exists());
        // Otherwise only root could remove them.
        set_modes("old", 0o700);
        set_modes("new", 0o700);
    }
}
