//! Lists the directory of a service that another host has taken over, and keeps those of its files that the cluster
//! cannot be relied on to have. `pickbox export --lost` rebuilds the directory from this record.
//!
//! Other files are listed only with their content id. A hard link changes a file's change time, so linking all would
//! make the daemon read every upload again.

use std::error::Error;

use pickbox_fs::{Dir, Folder, FolderError, Found, Holes, free_bytes};
use pickbox_types::name::{Name, RelPath};
use pickbox_types::record::{Attributes, Body};
use pickbox_types::stat::{Kind, Stat};
use pickbox_types::time::Time;

use crate::contents::live_file::copy;
use crate::engine::fatal::Fatal;
use crate::engine::writers::keep;
use crate::lost_turns::{KeptFile, LostEntry, empty_file, kept_name};

/// A file that was written so shortly before the last change of the directory is kept, even if it looks like the
/// cluster's version. After queued writes its times prove nothing, and the history drops the versions
/// of busy files first. An older file is trusted to be the log's version, and the export needs the cluster's
/// copy of it.
const BUSY_SECS: i64 = 24 * 3_600;

/// What the engine knows of an entry on the disk.
#[derive(Debug)]
pub(in crate::engine) struct EntryFacts {
    pub(in crate::engine) attributes: Attributes,
    /// The content of the log's version that the entry has, unless it has changed since.
    pub(in crate::engine) logged: Option<Body>,
}

/// The files that a record keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) enum Keep {
    /// The cluster has the versions of the others.
    ChangedOrBusy,
    /// Any file may differ from what the cluster has.
    All,
}

/// Tells the [`EntryFacts`].
pub(in crate::engine) trait EntryView {
    /// Which files the record has to keep.
    fn keep(&self) -> Keep;

    /// `None` if the attributes of the entry cannot be read.
    fn facts(&mut self, path: &RelPath, stat: &Stat) -> Result<Option<EntryFacts>, Fatal>;
}

/// The entries of a directory, from the top down.
pub(super) struct DirectoryListing {
    entries: Vec<ListedEntry>,
    /// The latest change time among them.
    pub(super) changed: Time,
    keep: Keep,
}

struct ListedEntry {
    entry: LostEntry,
    /// The metadata of a regular file with bytes.
    file: Option<Stat>,
}

impl DirectoryListing {
    /// Lists all at and below `top`. An entry that cannot be read is listed without a body, so that the export can tell
    /// that it is missing.
    pub(super) fn of(
        folder: &Folder,
        top: &RelPath,
        view: &mut impl EntryView,
    ) -> Result<Self, Fatal> {
        let mut listing = Self { entries: Vec::new(), changed: Time::default(), keep: view.keep() };
        let mut waiting = vec![(top.clone(), folder.look(top))];
        while let Some((path, stat)) = waiting.pop() {
            let Some(stat) = stat.present() else {
                listing.entries.push(ListedEntry::unreadable(path));
                continue;
            };
            let body = match stat.kind {
                // Sockets, pipes and mounts are no data.
                Kind::Special => continue,
                Kind::Directory => children(folder, &path).ok().map(|all| {
                    waiting.extend(all);
                    Body::Directory
                }),
                Kind::Symlink => link_body(folder, &path),
                // An empty file needs no keeping. The body of any other comes from the log, if that has it.
                Kind::File => (stat.size == 0).then(empty_file),
            };
            listing.changed = listing.changed.max(stat.ctime);
            let Some(EntryFacts { attributes, logged }) = view.facts(&path, &stat)? else {
                // Its attributes are unknown, so it is listed without a body. That holds even for a directory whose
                // names could be read. The export would have no directory to put its entries into, so the record lacks
                // them too, including unsent files.
                waiting.retain(|(below, _)| !below.is_within(&path));
                listing.entries.push(ListedEntry::unreadable(path));
                continue;
            };
            let file = (stat.kind == Kind::File && stat.size > 0).then_some(stat);
            let entry = LostEntry {
                path,
                // The record is read only on this host, so it has the disk's numbers in place of the owner's names.
                attributes: Attributes { mtime: stat.mtime, owner: None, ..attributes },
                uid: stat.uid,
                gid: stat.gid,
                body: if file.is_some() { logged } else { body },
                kept: None,
            };
            listing.entries.push(ListedEntry { entry, file });
        }
        Ok(listing)
    }

    /// Keeps the files in `record`, and returns all entries.
    pub(super) fn keep_files(self, folder: &Folder, record: &Dir) -> Vec<LostEntry> {
        // Counted from the present time, no file would be busy on a host that was down for more than a day.
        let busy_since = self.changed.secs.saturating_sub(BUSY_SECS);
        let mut entries = Vec::new();
        for (position, ListedEntry { mut entry, file }) in self.entries.into_iter().enumerate() {
            // Only a regular file with bytes needs keeping. The entry says all about any other.
            if let Some(stat) = file
                // A file without a body is not known to be the log's version, so this may be its only copy. A busy one
                // is kept although it has a body, for the reasons at `BUSY_SECS`. Its modification time counts, since
                // the change time also moves without a write, as by a `chmod`.
                && (self.keep == Keep::All || entry.body.is_none() || stat.mtime.secs >= busy_since)
                // `split` fails only for the top of the folder, which is no file. If the directory cannot be opened,
                // the entry stays in the list without a kept file.
                && let Some((above, name)) = entry.path.split()
                && let Ok(dir) = folder.dir(&above)
            {
                let keeper = if is_of_database(&dir, &name) { copy_file } else { link_file };
                // A file that cannot be kept does not cost the rest of the record.
                entry.kept = keeper(&dir, &name, record, &kept_name(position)).ok();
            }
            entries.push(entry);
        }
        entries
    }
}

impl ListedEntry {
    fn unreadable(path: RelPath) -> Self {
        let attributes = Attributes::default();
        let entry = LostEntry { path, attributes, uid: 0, gid: 0, body: None, kept: None };
        Self { entry, file: None }
    }
}

/// The paths and the metadata of a directory's entries, the last name first.
type Children = Vec<(RelPath, Found<Stat>)>;

fn children(folder: &Folder, path: &RelPath) -> Result<Children, FolderError> {
    let dir = folder.dir(path)?;
    let mut names =
        dir.list()?.map(|entry| Ok(entry?.name)).collect::<Result<Vec<_>, FolderError>>()?;
    names.sort_unstable();
    Ok(names.iter().rev().map(|name| (path.join(name), dir.look(name))).collect())
}

fn link_body(folder: &Folder, path: &RelPath) -> Option<Body> {
    let (above, name) = path.split()?;
    let (_, target) = folder.dir(&above).and_then(|dir| dir.read_link(&name)).ok()?;
    Some(Body::Symlink { target })
}

/// Whether a file is an SQLite database, or its log or journal. These are copied, because the daemon neither rolls back
/// nor updates a database that has a second name. With a link, the database in the folder could not be rolled back or
/// written into when the cluster's version is put back.
pub(super) fn is_of_database(dir: &Dir, name: &Name) -> bool {
    // The first test is for the database, the second for a file beside it. In doubt a file is linked, which takes no
    // space.
    dir.database(name).surely_exists() || dir.database_beside(name).surely_exists()
}

/// Keeps a file by a hard link, or by a copy where no link is allowed. Its size and time let the export notice if the
/// service writes to it later.
fn link_file(from: &Dir, name: &Name, to: &Dir, kept: &Name) -> Result<KeptFile, Box<dyn Error>> {
    keep(from, name, to, kept)?;
    let Stat { size, mtime, .. } = to.stat(kept)?;
    Ok(KeptFile { size, mtime })
}

/// Keeps a file by a copy, which shares its blocks where the file system can do that.
fn copy_file(from: &Dir, name: &Name, to: &Dir, kept: &Name) -> Result<KeptFile, Box<dyn Error>> {
    let original = from.open_read(name)?;
    let size = original.stat()?.size;
    // The copy may take only half of the free space: the cluster's version of the file needs room too.
    if free_bytes(to)? / 2 < size {
        return Err("no room".into());
    }
    let target = to.create_new(kept)?;
    if !target.clone_from(&original) {
        copy(&original, &target, size, Holes::Pages).inspect_err(|_| drop(to.unlink(kept)))?;
    }
    Ok(KeptFile { size, mtime: target.stat()?.mtime })
}
