//! Looks up rows, their paths and their records. These are short forms of what [`RowReader`] and the index answer, with
//! the error turned into [`Fatal`].
//!
//! A *row* ([`Placed`], numbered by a [`LocalId`]) describes an entry of this disk. A *record* ([`Record`], numbered by
//! a [`FileId`]) describes a file of the log. The two trees differ while changes are on their way, so one file can have
//! two paths. Nothing here looks at the disk.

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

    /// The index's tables of rows.
    pub(super) fn tables(&self) -> Result<Tables<'_>, Fatal> {
        Ok(Tables::of(&self.index)?)
    }

    pub(super) fn row(&self, id: LocalId) -> Result<Option<Placed>, Fatal> {
        Ok(self.rows().get(id)?)
    }

    /// The row with this name in the directory whose row is `parent`.
    pub(super) fn row_at(
        &self,
        parent: LocalId,
        name: &Name,
    ) -> Result<Option<(LocalId, Placed)>, Fatal> {
        Ok(self.rows().at(parent, name)?)
    }

    /// The row that stands for a file of the log.
    pub(super) fn row_of(&self, file: FileId) -> Result<Option<LocalId>, Fatal> {
        Ok(self.tables()?.of_file(file)?)
    }

    /// The path of a row on this disk; `None` if it is outside the folder, as in quarantine.
    pub(super) fn path_of_row(&self, id: LocalId) -> Result<Option<RelPath>, Fatal> {
        Ok(self.rows().path(id)?)
    }

    /// The number of directories between the top of the folder and a row; 0 if the row has no path in the folder.
    /// It only orders work on directories and their entries. Rows in quarantine get no order among themselves from it.
    pub(super) fn depth(&self, row: &Placed) -> Result<usize, Fatal> {
        let path = self.path_of_row(row.parent)?;
        Ok(path.map_or(0, |path| path.names().count()))
    }

    /// The row at a path of this disk.
    pub(super) fn resolve_local(&self, path: &RelPath) -> Result<Option<LocalId>, Fatal> {
        Ok(self.rows().resolve(path)?)
    }

    /// The next page of the rows in a directory, by name; `None` after the last. `after` is the last name of the former
    /// page, and is moved on.
    pub(super) fn next_children(
        &self,
        directory: LocalId,
        after: &mut Option<Name>,
    ) -> Result<Option<Vec<(Name, LocalId)>>, Fatal> {
        Ok(self.rows().next_children(directory, after)?)
    }

    /// The `stat` that the file of a row had when it was seen last; `None` if it is gone.
    pub(super) fn seen_stat(&self, id: LocalId) -> Result<Option<Stat>, Fatal> {
        Ok(self.rows().seen_stat(id)?)
    }

    /// The file of the log that a row stands for; `None` if the log does not have it.
    pub(super) fn file_of(&self, id: LocalId) -> Result<Option<FileId>, Fatal> {
        Ok(self.rows().file_of(id)?)
    }

    /// The directory and name of a row, in the log's terms. A row in quarantine keeps the place of its base, since no
    /// user moved it.
    pub(super) fn place_of(&self, row: &Placed) -> Result<Place, Fatal> {
        Ok(self.rows().place_of(row)?)
    }

    /// What was last seen of a row's file, in the form that `reconcile` compares.
    pub(super) fn actual(&self, row: &Placed) -> Result<Actual, Fatal> {
        Ok(self.rows().actual(row)?)
    }

    /// A record in the form that `reconcile` compares: without its owner if owners are not replicated.
    pub(super) fn agreed_of(&self, record: &Record) -> Agreed {
        self.rows().agreed_of(record)
    }

    /// The log's version of a file, in the form that `reconcile` compares; `None` if the log does not have the file.
    pub(super) fn agreed(&self, id: FileId) -> Result<Option<Agreed>, Fatal> {
        Ok(self.index.record(id)?.map(|record| self.agreed_of(&record)))
    }

    /// The path of a file of the log, for decisions that go by path, such as whether a mount hides it or which writer's
    /// directory it is in. Its path on this disk is preferred, since a user's rename may not be in the log yet. If it
    /// is not placed yet or in quarantine, this is its path in the log: without one, it would escape those decisions.
    /// `None` if it has neither.
    pub(super) fn path_of_file(&self, id: FileId) -> Result<Option<RelPath>, Fatal> {
        match self.row_of(id)?.map_or(Ok(None), |local| self.path_of_row(local))? {
            None => Ok(self.index.path_of(id)?),
            on_disk => Ok(on_disk),
        }
    }
}
