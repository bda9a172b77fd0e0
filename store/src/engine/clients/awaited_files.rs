//! Finds the pending work that concerns one path, so that a `flush` or `wait` of that path is not delayed by the rest
//! of the folder.
//!
//! Work concerns a path if it is at or below the path, or is a directory above it, whose rename or mode affects all
//! below. Both the place in the log and the place on this disk count, so a rename counts at both of its ends.

use pickbox_raft_core::ids::Index;
use pickbox_types::name::RelPath;
use pickbox_types::record::{Body, FileId};

use crate::engine::clients::explain::PendingItem;
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;
use crate::placed::LocalId;

/// Files that one search returns. The next search follows when they are placed. They are the newest ones, which are
/// placed last, so there are few searches however many files wait.
const AWAITED_MAX: usize = 64;
/// Up to this many pending files are looked at one by one, without a walk of the path.
const FEW_FILES: usize = 16;

impl Engine {
    /// The paths of some work: on this disk, and for a row also in the log.
    pub(in crate::engine) fn paths_of_item(
        &self,
        item: PendingItem,
    ) -> Result<Vec<RelPath>, Fatal> {
        let file = if let PendingItem::Row(id) = item { self.file_of(id)? } else { None };
        let in_log = file.map(|file| self.index.path_of(file)).transpose()?;
        let mut paths = vec![self.path_of_item(item)?];
        paths.extend(in_log.flatten());
        Ok(paths)
    }

    /// Whether some work concerns a path.
    pub(super) fn item_concerns(&self, item: PendingItem, below: &RelPath) -> Result<bool, Fatal> {
        // All work concerns the root, so `is_root` only saves looking up the paths.
        Ok(below.is_root() || self.paths_of_item(item)?.iter().any(|path| path.overlaps(below)))
    }

    /// Whether a path is a symlink or leads through one, in the log or on this disk. It can then mean any file, so
    /// callers wait for the whole folder, or they would miss the changes at the target. Both places count, since a link
    /// may be committed and not placed yet, or made here and not sent yet.
    pub(in crate::engine) fn has_symlink(&self, path: &RelPath) -> Result<bool, Fatal> {
        let mut file = Some(FileId::ROOT);
        let mut row = Some(LocalId::ROOT);
        for name in path.names() {
            file = file.map_or(Ok(None), |parent| self.index.lookup(parent, &name))?;
            if let Some(parent) = row {
                row = self.tables()?.at(parent, &name)?;
            }
            let in_log =
                file.map_or(Ok(None), |id| self.index.record(id))?.map(|record| record.body);
            let on_disk = row.map_or(Ok(None), |id| self.row(id))?.and_then(|row| row.seen?.body);
            if in_log.into_iter().chain(on_disk).any(|body| matches!(body, Body::Symlink { .. })) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether a file of the log concerns a path, where it is to go or where this disk still has it.
    fn file_concerns(&self, id: FileId, below: &RelPath) -> Result<bool, Fatal> {
        if self.index.path_of(id)?.is_some_and(|path| path.overlaps(below)) {
            return Ok(true);
        }
        let Some(row) = self.row_of(id)? else { return Ok(false) };
        Ok(self.shown_path(row)?.overlaps(below))
    }

    /// Whether the folder lacks a change that an entry up to `index` made to a file. Later changes do not count, or a
    /// wait in a busy folder would never end.
    pub(super) fn is_awaited(&self, id: FileId, index: Index) -> bool {
        self.lacks_since(id).is_some_and(|since| since <= index)
    }

    /// Some of the files that keep a path from being complete up to an entry. The blocked ones come first: they need a
    /// person, so a wait has to fail at once instead of running into its timeout. The order of the rest only saves
    /// searches: the newest are placed last, so they are preferred.
    pub(super) fn awaited_files(
        &self,
        below: &RelPath,
        index: Index,
    ) -> Result<Vec<FileId>, Fatal> {
        let unplaced = &self.inbound.unplaced;
        let blocked = self.inbound.stuck.blocked();
        // Files whose new version waits behind an undecided change of this disk. They leave the unplaced ones, so
        // without them a wait would succeed although the folder lacks that version.
        let outdated = self.inbound.outdated.all();
        let pending = unplaced.all().len() + outdated.len();
        let mut found = Vec::new();
        // Walks the path if it has no more files than are pending, and else goes through the pending files. So the cost
        // follows the smaller of the two. Both ways find the files that concern the path, so these conditions only save
        // time.
        if pending > FEW_FILES
            && let Some(files) = self.files_around(below, pending)?
        {
            found.extend(files.into_iter().filter(|id| self.is_awaited(*id, index)));
            found.sort_by_key(|id| {
                std::cmp::Reverse((blocked.contains(id), self.lacks_since(*id), *id))
            });
            // Most files were found twice: in the log and on this disk.
            found.dedup();
            found.truncate(AWAITED_MAX);
            return Ok(found);
        }
        // The blocked files are taken first below, and must not be listed twice.
        let others = outdated
            .chain(unplaced.all().rev())
            .map(|(_, id)| id)
            .filter(|id| !blocked.contains(id));
        for id in blocked.iter().copied().chain(others) {
            if found.len() == AWAITED_MAX {
                break;
            }
            if self.is_awaited(id, index) && self.file_concerns(id, below)? {
                found.push(id);
            }
        }
        Ok(found)
    }

    /// The files at, below and above a path, in the log and on this disk; `None` if either has more than `most`.
    fn files_around(&self, below: &RelPath, most: usize) -> Result<Option<Vec<FileId>>, Fatal> {
        let index = &self.index;
        let tables = self.tables()?;
        let mut files = Vec::new();
        let mut rows = Vec::new();
        let mut file = Some(FileId::ROOT);
        let mut row = Some(LocalId::ROOT);
        for name in below.names() {
            files.extend(file);
            rows.extend(row);
            file = file.map_or(Ok(None), |parent| index.lookup(parent, &name))?;
            row = row.map_or(Ok(None), |parent| tables.at(parent, &name))?;
        }
        let in_log = subtree(file, most, |id, limit| Ok(index.children(id, None, limit)?))?;
        let Some(in_log) = in_log else { return Ok(None) };
        let on_disk = subtree(row, most, |id, limit| Ok(tables.children(id, None, limit)?))?;
        let Some(on_disk) = on_disk else { return Ok(None) };
        files.extend(in_log);
        for row in rows.into_iter().chain(on_disk) {
            files.extend(self.file_of(row)?);
        }
        Ok(Some(files))
    }
}

/// An entry and all below it; `None` if they are more than `most`.
fn subtree<T: Copy, N>(
    top: Option<T>,
    most: usize,
    children: impl Fn(T, usize) -> Result<Vec<(N, T)>, Fatal>,
) -> Result<Option<Vec<T>>, Fatal> {
    let mut all = top.into_iter().collect::<Vec<_>>();
    let mut next = 0;
    while let Some(id) = all.get(next).copied() {
        if all.len() > most {
            return Ok(None);
        }
        let found = children(id, most + 1 - all.len())?;
        all.extend(found.into_iter().map(|(_, child)| child));
        next += 1;
    }
    Ok(Some(all))
}
