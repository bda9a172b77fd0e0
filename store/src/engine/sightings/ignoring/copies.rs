//! Copies ignored files and small ignored directories within the folder, with their owners, rights and times.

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
    TooLarge,
    InUse,
    /// The daemon cannot give a copy the same owner, group and mode.
    OtherOwner,
    Failed(FolderError),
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
    Same,
    /// Only its owner, because a closed directory protected the original.
    Owner,
}

/// An entry that is to be copied, with all that is in it.
#[derive(Debug)]
struct Original {
    name: Name,
    stat: Stat,
    entries: Vec<Self>,
    readers: Readers,
}

/// Copies entries of one directory to the same names in another. Nothing is overwritten, and nothing is copied unless
/// all of them are small and closed.
pub(super) fn copy(
    names: Vec<Name>,
    (from, to): (&Dir, &Dir),
    staging: &Dir,
    readers: Readers,
) -> Result<(), NotCopied> {
    let mut originals = survey(from, names, &mut (ENTRIES_MAX, BYTES_MAX), DEPTH_MAX)?;
    for original in &mut originals {
        original.readers = readers;
    }
    originals.iter().try_for_each(|original| copy_entry(original, from, to, staging))
}

/// Lists what is to be copied. `room` is the number of entries and bytes that are left.
fn survey(
    dir: &Dir,
    names: Vec<Name>,
    room: &mut (usize, u64),
    depth: usize,
) -> Result<Vec<Original>, NotCopied> {
    let mut originals = Vec::new();
    for name in names {
        let stat = dir.stat(&name)?;
        let mut entries = Vec::new();
        let left = room.0.checked_sub(1).zip(room.1.checked_sub(stat.size));
        *room = left.filter(|_| depth > 0).ok_or(NotCopied::TooLarge)?;
        match stat.kind {
            Kind::Special => continue,
            Kind::File if dir.open_read(&name)?.lease() == Lease::Busy => {
                return Err(NotCopied::InUse);
            }
            Kind::Directory => {
                let below = dir.open_dir(&name)?;
                let names = below.list()?.take(room.0 + 1).map(|entry| Ok(entry?.name));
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
        let _ = if is_directory { staging.rmdir(&staged) } else { staging.unlink(&staged) };
    }
    let Some(made) = placed? else { return Ok(()) };
    let below = from.open_dir(&original.name)?;
    original.entries.iter().try_for_each(|entry| copy_entry(entry, &below, &made, staging))
}

/// Makes the copy of one entry in staging. Returns it if it is a directory, which is still empty.
fn stage(
    Original { name, stat, readers, .. }: &Original,
    from: &Dir,
    staging: &Dir,
    staged: &Name,
) -> Result<Option<Dir>, NotCopied> {
    let mut made = None;
    match stat.kind {
        Kind::Directory => made = Some(staging.mkdir(staged, 0o700)?),
        Kind::Symlink => staging.symlink(staged, &from.read_link(name)?.1)?,
        Kind::File | Kind::Special => {
            let (now, bytes) = from.read_small(name, stat.size)?;
            let bytes = bytes.filter(|_| now.same_content_hint(stat)).ok_or(NotCopied::InUse)?;
            staging.create_anew(staged)?.write_all_at(&bytes, 0).map_err(NotCopied::Unwritten)?;
        }
    }
    let properties = Properties { mode: stat.masked_mode(), mtime: stat.mtime, ..Properties::OURS };
    staging.set_properties_ours(staged, properties.clone())?;
    staging.inherit(staged, &properties, from, name, stat, Xattrs::NONE)?;
    let rights = |stat: &Stat| (stat.ids(), stat.masked_mode());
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
    if stat.kind == Kind::Symlink {
        Ok(())
    } else {
        dir.set_properties(name, &stat, closed).map(drop)
    }
}
