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
/// The names in staging. A start removes both: one as a draft, the other as an empty directory.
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
/// copy fails after that check, the earlier ones stay, and the caller reports the failure in `status`.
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
    originals.iter().try_for_each(|original| copy_entry(original, from, to, staging))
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

fn copy_entry(original: &Original, from: &Dir, to: &Dir, staging: &Dir) -> Result<(), NotCopied> {
    let is_directory = original.stat.kind == Kind::Directory;
    let staged = Name::made(if is_directory { STAGED_DIRECTORY } else { STAGED_FILE }.into());
    let placed = stage(original, from, staging, &staged).and_then(|made| {
        staging.rename_no_replace(&staged, to, &original.name)?;
        Ok(made)
    });
    if placed.is_err() {
        // The next copy needs the same name in staging.
        let _ = if is_directory { staging.rmdir(&staged) } else { staging.unlink(&staged) };
    }
    // A directory is filled in its place, when it has its final mode. So its time changes, and only root can copy a
    // read-only one.
    let Some(made) = placed? else { return Ok(()) };
    let below = from.open_dir(&original.name)?;
    original.entries.iter().try_for_each(|entry| copy_entry(entry, &below, &made, staging))
}

/// Makes the copy of one entry in staging. Returns it if it is a directory, which is still empty.
fn stage(
    original: &Original,
    from: &Dir,
    staging: &Dir,
    staged: &Name,
) -> Result<Option<Dir>, NotCopied> {
    let Original { name, stat, readers, .. } = original;
    let mut made = None;
    match stat.kind {
        Kind::Directory => made = Some(staging.mkdir(staged, 0o700)?),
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
    Ok(made)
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
