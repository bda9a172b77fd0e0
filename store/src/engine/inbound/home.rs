//! Where a file in quarantine belongs: its *home*.
//!
//! Quarantine is a directory beside the folder. A file there has left the folder, and has to go back if a user edited
//! it. Its directory may have been deleted since, and so may those above. A [`Home`] then names each of them with its
//! access rights, so that they can be made again. No other directory stands in for a missing one: it might show a
//! private file to more users.

use pickbox_types::name::{DEPTH_MAX, Name, RelPath};
use pickbox_types::record::{Attributes, Body, FileId};

use crate::engine::fatal::Fatal;
use crate::engine::inbound::displaced::{former_file, former_name};
use crate::engine::state::Engine;
use crate::index::last_place::{LastPlace, Trace};
use crate::placed::{LocalId, Placed};

/// The private directory, at the top of the folder, for files whose directory is not known any more.
pub const LOST_AND_FOUND: &str = "pickbox-lost+found";
/// The mode of a directory whose former rights are not known. It may have been private.
const PRIVATE_MODE: u16 = 0o700;

/// A directory that has to be made again.
#[derive(Clone, Debug)]
pub(super) struct MissingDirectory {
    pub(super) name: Name,
    pub(super) attributes: Attributes,
}

impl MissingDirectory {
    fn new(name: Name, attributes: Option<Attributes>) -> Self {
        let private = || Attributes { mode: PRIVATE_MODE, ..Attributes::default() };
        Self { name, attributes: attributes.unwrap_or_else(private) }
    }
}

/// The place of a file, from a directory that exists: a [`FileId`] of the log, or a [`LocalId`] of this disk.
#[derive(Clone, Debug)]
pub(in crate::engine) struct Home<Id> {
    pub(super) top: Id,
    /// The directories between that one and the file, from the top down.
    pub(super) missing: Vec<MissingDirectory>,
    pub(in crate::engine) name: Name,
}

impl<Id: Copy> Home<Id> {
    /// The file's own directory, if that exists.
    pub(in crate::engine) fn directory(&self) -> Option<Id> {
        self.missing.is_empty().then_some(self.top)
    }

    fn path_from(&self, top: RelPath) -> RelPath {
        top.join_all(self.missing.iter().map(|directory| &directory.name).chain([&self.name]))
    }
}

impl Engine {
    /// The home of a row in quarantine, in the log's tree.
    pub(in crate::engine) fn home_in_log(&self, row: &Placed) -> Result<Home<FileId>, Fatal> {
        self.home(row, FileId::ROOT, |id| Ok(self.is_logged_directory(id)?.then_some(id)))
    }

    /// The home of a row in quarantine, on this disk.
    pub(super) fn home_on_disk(&self, id: LocalId, row: &Placed) -> Result<Home<LocalId>, Fatal> {
        self.home(row, LocalId::ROOT, |file| {
            let Some(local) = self.row_of(file)? else { return Ok(None) };
            // A directory cannot return into one that is below itself. Nor can anything return into a row whose
            // directory is gone from this disk or has become a file: it counts as missing, and is made again.
            let is_usable = self.is_directory(local)? && !self.rows().is_within(local, id)?;
            Ok(is_usable.then_some(local))
        })
    }

    /// The path of a row on this disk. For a row in quarantine, or below one, it leads through that row's home.
    /// `None` if the row does not exist.
    pub(in crate::engine) fn home_path(&self, id: LocalId) -> Result<Option<RelPath>, Fatal> {
        if let Some(path) = self.path_of_row(id)? {
            return Ok(Some(path));
        }
        let mut names = Vec::new();
        let mut at = id;
        let top = loop {
            let Some(row) = self.row(at)? else { break None };
            if names.len() >= DEPTH_MAX {
                break None;
            }
            if row.parent == LocalId::QUARANTINE {
                break self.home_path_in_log(&row)?;
            }
            names.push(row.name);
            at = row.parent;
        };
        Ok(top.map(|top| top.join_all(names.iter().rev())))
    }

    /// The path in the log's tree at which a row in quarantine belongs.
    pub(in crate::engine) fn home_path_in_log(
        &self,
        row: &Placed,
    ) -> Result<Option<RelPath>, Fatal> {
        let home = self.home_in_log(row)?;
        Ok(self.index.path_of(home.top)?.map(|top| home.path_from(top)))
    }

    /// Climbs from a former place of a row through deleted directories, up to the first for which `existing` has an id.
    /// If no place leads to one, the home is in [`LOST_AND_FOUND`].
    fn home<Id: Copy>(
        &self,
        row: &Placed,
        root: Id,
        existing: impl Fn(FileId) -> Result<Option<Id>, Fatal>,
    ) -> Result<Home<Id>, Fatal> {
        for (mut at, name) in self.former_places(row)? {
            let mut missing = Vec::new();
            // No valid path is deeper. The bound also ends the climb if the last places form a cycle.
            while missing.len() < DEPTH_MAX {
                // The other kind of trace is a directory of which the history knows only the path. It has no id to look
                // up.
                if let Trace::File(id) = at
                    && let Some(top) = existing(id)?
                {
                    missing.reverse();
                    return Ok(Home { top, missing, name });
                }
                let Some(LastPlace { parent, name, attributes }) = self.index.last_place(&at)?
                else {
                    break;
                };
                missing.push(MissingDirectory::new(name, attributes));
                at = parent;
            }
        }
        let missing = vec![MissingDirectory::new(Name::made(LOST_AND_FOUND.into()), None)];
        Ok(Home { top: root, missing, name: former_name(&row.name) })
    }

    /// The places that a row in quarantine may return to, the best first. One is the file's last place in the log. A
    /// displaced file, which a new version or a deletion took out of the folder, prefers the place where its user
    /// edited it, unless that directory is gone and the file lives on in another.
    fn former_places(&self, row: &Placed) -> Result<Vec<(Trace, Name)>, Fatal> {
        // If the base is lost, the name in quarantine may still tell the file, since it contains the file's id.
        let Some(file) = row.base.as_ref().map(|base| base.id).or_else(|| former_file(&row.name))
        else {
            return Ok(Vec::new());
        };
        let last = self.index.last_place(&Trace::File(file))?;
        let mut places: Vec<_> = last.into_iter().map(|last| (last.parent, last.name)).collect();
        if let Some(base) = &row.base
            // Any other file here is *evicted*: it only waits for its name, and belongs where the log has it. Its base
            // names its place in quarantine and has no parent, so the next test would exclude it too.
            && row.is_displaced()
            // A base has no parent if the log did not have the directory, so there is nothing to climb from.
            && let Some(parent) = base.view.place.parent
            // If the directory is deleted and the file lives on elsewhere, the edit belongs beside that file, and the
            // directory must not be made again. If the file is deleted too, there is no such file to go beside.
            && (self.is_logged_directory(parent)? || self.index.record(file)?.is_none())
        {
            places.insert(0, (Trace::File(parent), base.view.place.name.clone()));
        }
        Ok(places)
    }

    fn is_logged_directory(&self, id: FileId) -> Result<bool, Fatal> {
        Ok(id == FileId::ROOT
            || self.index.record(id)?.is_some_and(|record| record.body == Body::Directory))
    }
}
