//! Short forms of what [`RowReader`] and the index answer.

use pickbox_types::name::{Name, RelPath};
use pickbox_types::reconcile::{Agreed, Place};
use pickbox_types::record::{FileId, Record};
use pickbox_types::stat::Stat;

use crate::engine::fatal::Fatal;
use crate::engine::row_view::Actual;
use crate::engine::rows::RowReader;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed, Tables};

impl Engine {
    pub(super) fn rows(&self) -> RowReader<'_> {
        self.rows.reader(&self.index)
    }

    pub(super) fn tables(&self) -> Result<Tables<'_>, Fatal> {
        Ok(Tables::of(&self.index)?)
    }

    pub(super) fn row(&self, id: LocalId) -> Result<Option<Placed>, Fatal> {
        Ok(self.rows().get(id)?)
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

    pub(super) fn next_children(
        &self,
        directory: LocalId,
        after: &mut Option<Name>,
    ) -> Result<Option<Vec<(Name, LocalId)>>, Fatal> {
        Ok(self.rows().next_children(directory, after)?)
    }

    pub(super) fn seen_stat(&self, id: LocalId) -> Result<Option<Stat>, Fatal> {
        Ok(self.rows().seen_stat(id)?)
    }

    pub(super) fn file_of(&self, id: LocalId) -> Result<Option<FileId>, Fatal> {
        Ok(self.rows().file_of(id)?)
    }

    pub(super) fn place_of(&self, row: &Placed) -> Result<Place, Fatal> {
        Ok(self.rows().place_of(row)?)
    }

    pub(super) fn actual(&self, row: &Placed) -> Result<Actual, Fatal> {
        Ok(self.rows().actual(row)?)
    }

    pub(super) fn agreed_of(&self, record: &Record) -> Agreed {
        self.rows().agreed_of(record)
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
