//! Reads rows, and relates them to the agreed tree: their files, their places and their actual state.

use crate::engine::fatal::Fatal;
use crate::engine::row_view::{Actual, agreed_version};
use crate::engine::rows::RowReader;
use crate::engine::state::Engine;
use crate::folder::Stat;
use crate::name::{Name, RelPath};
use crate::placed::{LocalId, Placed, Tables};
use crate::reconcile::{Agreed, Place, View};
use crate::record::{FileId, Record};

/// Rows of a directory that are read together.
const CHILDREN_PAGE: usize = 1024;

impl Engine {
    pub(super) fn rows(&self) -> RowReader<'_> {
        self.rows.reader(&self.index)
    }

    pub(super) fn tables(&self) -> Result<Tables<'_>, Fatal> {
        Ok(Tables::of(&self.index)?)
    }

    /// The next rows in a directory, in pages by name. `after` is the last name of the previous page and moves on.
    /// `None` after the last page.
    pub(super) fn next_children(
        &self,
        directory: LocalId,
        after: &mut Option<Name>,
    ) -> Result<Option<Vec<(Name, LocalId)>>, Fatal> {
        let page = self.tables()?.children(directory, after.as_ref(), CHILDREN_PAGE)?;
        if let Some((last, _)) = page.last() {
            *after = Some(last.clone());
        }
        Ok(Some(page).filter(|page| !page.is_empty()))
    }

    pub(super) fn row(&self, id: LocalId) -> Result<Option<Placed>, Fatal> {
        Ok(self.rows().get(id)?)
    }

    /// The `stat` that the file of a row had when it was seen last; `None` if it is gone.
    pub(super) fn seen_stat(&self, id: LocalId) -> Result<Option<Stat>, Fatal> {
        Ok(self.tables()?.shared(id)?.and_then(|row| row.seen.as_ref().map(|seen| seen.stat)))
    }

    pub(super) fn row_at(
        &self,
        parent: LocalId,
        name: &Name,
    ) -> Result<Option<(LocalId, Placed)>, Fatal> {
        Ok(self.rows().at(parent, name)?)
    }

    pub(super) fn row_of(&self, file: FileId) -> Result<Option<LocalId>, Fatal> {
        Ok(self.tables()?.of_file(file)?)
    }

    pub(super) fn path_of_row(&self, id: LocalId) -> Result<Option<RelPath>, Fatal> {
        Ok(self.rows().path(id)?)
    }

    /// The number of directories above a row.
    pub(super) fn depth(&self, row: &Placed) -> Result<usize, Fatal> {
        let path = self.path_of_row(row.parent)?;
        Ok(path.map_or(0, |path| path.names().count()))
    }

    pub(super) fn resolve_local(&self, path: &RelPath) -> Result<Option<LocalId>, Fatal> {
        Ok(self.rows().resolve(path)?)
    }

    /// The file of the log that a row stands for; `None` if the log does not have it.
    pub(super) fn file_of(&self, id: LocalId) -> Result<Option<FileId>, Fatal> {
        if id == LocalId::ROOT {
            return Ok(Some(FileId::ROOT));
        }
        Ok(self.tables()?.shared(id)?.and_then(|row| row.base.as_ref().map(|base| base.id)))
    }

    pub(super) fn place_of(&self, row: &Placed) -> Result<Place, Fatal> {
        if let (LocalId::QUARANTINE, Some(base)) = (row.parent, &row.base) {
            // The engine moved it to quarantine, not a user, so its place did not change.
            return Ok(base.view.place.clone());
        }
        Ok(Place { parent: self.file_of(row.parent)?, name: row.name.clone() })
    }

    /// The actual state of a row's file: the third picture.
    pub(super) fn actual(&self, row: &Placed) -> Result<Actual, Fatal> {
        let Some(seen) = &row.seen else { return Ok(Actual::Gone) };
        let Some(body) = seen.body.clone().filter(|_| !seen.lacks_names()) else {
            return Ok(Actual::Unread);
        };
        let place = self.place_of(row)?;
        Ok(Actual::Known(View { body, attributes: seen.attributes(), place }))
    }

    pub(super) fn agreed_of(&self, record: &Record) -> Agreed {
        agreed_version(record, self.disk.owners.rule)
    }

    pub(super) fn agreed(&self, id: FileId) -> Result<Option<Agreed>, Fatal> {
        Ok(self.index.record(id)?.map(|record| self.agreed_of(&record)))
    }

    /// The path of a file of the log: on this disk if it has a row there, else in the log. `None` if neither has it.
    pub(super) fn path_of_file(&self, id: FileId) -> Result<Option<RelPath>, Fatal> {
        match self.row_of(id)?.map_or(Ok(None), |local| self.path_of_row(local))? {
            None => Ok(self.index.path_of(id)?),
            on_disk => Ok(on_disk),
        }
    }
}
