//! The rows of this disk. Every change goes to the index and to the journal, from which the next run recovers the rows
//! after a kill.
//!
//! The index is durable only at checkpoints. Without the journal, a kill would lose the rows of the files placed since,
//! and the next run would take those files for a user's edits. A *note* is one record of the journal.
//!
//! The rows share a transaction with the agreed tree, so the [`IndexDb`] is an argument here.
//!
//! - `journal_file.rs`: the files of the journal.
//! - `relations.rs`: the reads that relate a row to the agreed tree.

pub(super) mod journal_file;
mod relations;
#[cfg(test)]
mod tests;

use pickbox_fs::{Dir, FolderError};
use pickbox_types::name::{DEPTH_MAX, Name, RelPath};
use pickbox_types::owner::OwnerRule;
use pickbox_types::time::Time;

use self::journal_file::JournalFile;
use crate::engine::row_view::without_owner;
use crate::index::{IndexDb, IndexError};
use crate::placed::journal::{self, Note, ProposalNote};
use crate::placed::{LocalId, Placed, Tables};

/// The writer of the rows and of their journal.
#[derive(Debug)]
pub(super) struct Rows {
    journal: JournalFile,
    /// Notes that are not written to the journal yet.
    notes: Vec<u8>,
    next_id: LocalId,
    change_count: u64,
    /// Whether owners are replicated. If not, readers do not see them, so that a `chown` is no change.
    rule: OwnerRule,
}

/// What writing a row changed, for the parts of the engine that follow it.
#[derive(Debug)]
pub(super) struct RowChange {
    /// The row before.
    pub(super) former: Option<Placed>,
    /// Whether its former name still led to the row. If not, the left-out paths below that name are another
    /// directory's, and must not move with this row.
    pub(super) had_name: bool,
    /// Another row, whose name this one took. That row stays without a name, since its file may turn up elsewhere.
    pub(super) deprived: Option<LocalId>,
}

/// Reads rows.
#[derive(Clone, Copy, Debug)]
pub(super) struct RowReader<'a> {
    index: &'a IndexDb,
    rule: OwnerRule,
}

impl Rows {
    pub(super) fn new(journal: JournalFile, rule: OwnerRule) -> Self {
        Self { journal, notes: Vec::new(), next_id: LocalId::FIRST, change_count: 0, rule }
    }

    /// Continues behind the highest number in the index, once the former journals are replayed.
    ///
    /// An earlier start would give out the number of a row that only a journal has, and two files would share it.
    pub(super) fn resume(&mut self, index: &IndexDb) -> Result<(), IndexError> {
        self.next_id = Tables::of(index)?.next_id()?;
        Ok(())
    }

    pub(super) fn reader<'a>(&self, index: &'a IndexDb) -> RowReader<'a> {
        RowReader { index, rule: self.rule }
    }

    /// A number that no row has had in this run.
    pub(super) fn new_id(&mut self) -> LocalId {
        let id = self.next_id;
        self.next_id = LocalId::new(id.get() + 1);
        id
    }

    /// A number above those of all rows.
    pub(super) fn end(&self) -> LocalId {
        self.next_id
    }

    /// How often a row was written or removed in this run.
    #[cfg(any(test, feature = "simulated"))]
    pub(super) fn change_count(&self) -> u64 {
        self.change_count
    }

    /// Writes or removes a row. Its note waits in memory until [`Self::write_notes`].
    pub(super) fn put(
        &mut self,
        index: &IndexDb,
        id: LocalId,
        row: Option<&Placed>,
    ) -> Result<RowChange, IndexError> {
        let mut tables = Tables::of(index)?;
        self.change_count += 1;
        // Both facts are read before the write, which changes the names.
        let deprived = tables.displaced_by(id, row)?;
        let had_name = !tables.is_nameless(id)?;
        journal::encode(&Note::Row(id, row), &mut self.notes);
        let former = tables.put_displacing(id, row, deprived)?;
        Ok(RowChange { former, had_name, deprived })
    }

    /// Notes the row that a file is about to get. The note must be written before the folder changes: after a kill in
    /// between, only the note tells the engine's own write from a user's edit.
    pub(super) fn note_intent(&mut self, id: LocalId, row: &Placed) {
        journal::encode(&Note::Intent(id, row), &mut self.notes);
    }

    /// Notes the proposal in flight, or that there is none. The note must be written before the proposal leaves: the
    /// log may commit it after a kill, and the next run has to know which rows it was about.
    pub(super) fn note_flight(&mut self, note: Option<ProposalNote>) {
        journal::encode(&Note::Flight(note), &mut self.notes);
    }

    /// Writes the notes to the journal. Those that the disk refuses stay for the next attempt.
    pub(super) fn write_notes(&mut self) -> std::io::Result<()> {
        if self.notes.is_empty() {
            return Ok(());
        }
        self.journal.append(&mut self.notes)
    }

    /// Reserves disk space for further notes, so that the writer of a service can go on for a while if the disk fills.
    pub(super) fn keep_reserve(&mut self) {
        self.journal.keep_reserve();
    }

    /// Whether no note waits in memory. A kill would lose such a note, so the change of the folder or the proposal that
    /// it announces has to wait.
    pub(super) fn are_notes_written(&self) -> bool {
        self.notes.is_empty()
    }

    /// Begins the next journal, for a checkpoint.
    pub(super) fn rotate_journal(&mut self, state: &Dir) -> Result<(), FolderError> {
        self.journal.rotate(state)
    }

    /// Removes the journals that a checkpoint has made unnecessary.
    ///
    /// Until the checkpoint is durable, they are the only record of their rows.
    pub(super) fn remove_older_journals(&self, state: &Dir) -> Result<(), FolderError> {
        self.journal.remove_older(state)
    }

    /// When the former run last wrote its journal, by the clock that stamps files.
    pub(super) fn former_written(&self) -> Option<Time> {
        self.journal.former_written()
    }

    /// Lets the disk take only so many more bytes of the journal.
    #[cfg(test)]
    pub(super) fn limit_journal(&mut self, room: Option<usize>) {
        self.journal.room = room;
    }
}

impl RowReader<'_> {
    /// A row, without its owners if those are not replicated.
    pub(super) fn get(self, id: LocalId) -> Result<Option<Placed>, IndexError> {
        Ok(Tables::of(self.index)?.get(id)?.map(|row| without_owner(row, self.rule)))
    }

    /// The row at a name, if the name still belongs to it.
    pub(super) fn at(
        self,
        parent: LocalId,
        name: &Name,
    ) -> Result<Option<(LocalId, Placed)>, IndexError> {
        let Some(id) = Tables::of(self.index)?.at(parent, name)? else { return Ok(None) };
        Ok(self.get(id)?.map(|row| (id, row)))
    }

    /// The path of a row on this disk; `None` if it is outside the folder.
    pub(super) fn path(self, id: LocalId) -> Result<Option<RelPath>, IndexError> {
        let tables = Tables::of(self.index)?;
        let mut names = Vec::new();
        let mut at = id;
        // The bound ends the walk even if rows form a cycle.
        for _ in 0..DEPTH_MAX {
            if at == LocalId::ROOT {
                return Ok(Some(RelPath::root().join_all(names.iter().rev())));
            }
            let Some(row) = tables.shared(at)? else { return Ok(None) };
            names.push(row.name.clone());
            at = row.parent;
        }
        Ok(None)
    }

    /// The row at a path of this disk.
    pub(super) fn resolve(self, path: &RelPath) -> Result<Option<LocalId>, IndexError> {
        let tables = Tables::of(self.index)?;
        let mut at = LocalId::ROOT;
        for name in path.names() {
            let Some(id) = tables.at(at, &name)? else { return Ok(None) };
            at = id;
        }
        Ok(Some(at))
    }

    /// The rows below a directory, unless they are more than `limit`.
    ///
    /// The limit lets a caller choose another way if the directory is large, since the engine does nothing else
    /// meanwhile. A part of the rows is never returned, as it would be taken for all.
    pub(super) fn below(
        self,
        directory: LocalId,
        limit: usize,
    ) -> Result<Option<Vec<LocalId>>, IndexError> {
        let tables = Tables::of(self.index)?;
        let mut rows = Vec::new();
        // `rows` is also the queue of a breadth-first search. One row beyond the limit shows that it is exceeded.
        let mut at = Some(directory);
        let mut next = 0;
        while let Some(parent) = at {
            let children = tables.children(parent, None, limit + 1 - rows.len())?;
            rows.extend(children.into_iter().map(|(_, id)| id));
            if rows.len() > limit {
                return Ok(None);
            }
            at = rows.get(next).copied();
            next += 1;
        }
        Ok(Some(rows))
    }

    /// Whether a row is this directory or lies below it.
    pub(super) fn is_within(self, id: LocalId, directory: LocalId) -> Result<bool, IndexError> {
        let tables = Tables::of(self.index)?;
        let mut at = id;
        for _ in 0..DEPTH_MAX {
            if at == directory {
                return Ok(true);
            }
            let Some(row) = tables.shared(at)? else { break };
            at = row.parent;
        }
        Ok(false)
    }
}
