//! Names in a writer's directory whose file was deleted, and that a program uses again.
//!
//! The *successor* gets the row of the deleted file, as if it had overwritten it. For a database they are two files,
//! though: older versions may name the first, and newer ones the second. So a copy needs a successor like any new file.
//! In the directory of a service, a successor also waits like a deletion, and goes into one change with the database.
//! Elsewhere it keeps its turn, because the other hosts may serve those files.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_types::ignored::is_ignore_file;
use pickbox_types::name::Name;
use pickbox_types::observation::Hint;
use pickbox_types::stat::Kind;

use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};

/// What the last look found at the name of a row that still shows a deleted file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AtName {
    NothingComplete,
    Successor,
}

/// The rows whose file was deleted since the log last got them.
#[derive(Debug, Default)]
pub(super) struct ReusedNames {
    /// Those that still show the deleted file.
    outdated: BTreeMap<LocalId, AtName>,
    /// Those that show a successor.
    successors: BTreeSet<LocalId>,
    /// The successors that came too late for the last draft.
    undrafted: BTreeSet<LocalId>,
}

impl ReusedNames {
    /// `None` unless the row shows a deleted file.
    pub(super) fn outdated(&self, id: LocalId) -> Option<AtName> {
        self.outdated.get(&id).copied()
    }

    pub(super) fn outdate(&mut self, id: LocalId) {
        self.outdated.entry(id).or_insert(AtName::NothingComplete);
    }

    /// A row shows what is on the disk again.
    pub(super) fn update(&mut self, id: LocalId) {
        self.outdated.remove(&id);
    }

    pub(super) fn is_successor(&self, id: LocalId) -> bool {
        self.successors.contains(&id)
    }

    pub(super) fn is_undrafted(&self, id: LocalId) -> bool {
        self.undrafted.contains(&id)
    }

    pub(super) fn begin_draft(&mut self) {
        self.undrafted.clear();
    }

    /// The log has a change of a row. Returns false if that was about the file before its successor.
    pub(super) fn landed(&mut self, id: LocalId) -> bool {
        let is_current = !self.is_undrafted(id);
        if is_current {
            self.successors.remove(&id);
        }
        is_current
    }

    pub(super) fn forget(&mut self, id: LocalId) {
        self.outdated.remove(&id);
        self.successors.remove(&id);
        self.undrafted.remove(&id);
    }
}

impl Engine {
    /// Before a look is taken in: notes whether the file that the row at its name shows was deleted.
    pub(in crate::engine) fn note_deletion(
        &mut self,
        parent: LocalId,
        name: &Name,
        hint: Hint,
    ) -> Result<(), Fatal> {
        if self.writers.own.is_empty() {
            return Ok(());
        }
        let Some((id, row)) = self.row_at(parent, name)? else { return Ok(()) };
        // A directory that was swapped with another one turns up elsewhere, with its files.
        let is_swapped = row.is_seen_directory() && hint.has(Hint::PAIRED);
        let is_deleted =
            hint.shows_deletion() && !is_swapped || self.writers.reused.outdated(id).is_some();
        if is_deleted && self.own_directory(id)?.is_some() {
            self.writers.reused.outdated.insert(id, AtName::NothingComplete);
            if !self.lingers(id)? {
                self.lose_needed(id)?;
            }
        }
        Ok(())
    }

    /// Something was seen at the name of a row. Returns whether it is left for a later look, since the row lingers.
    pub(in crate::engine) fn defers_successor(&mut self, id: LocalId, kind: Kind) -> bool {
        let Some(at_name) = self.writers.reused.outdated.get_mut(&id) else { return false };
        *at_name = AtName::Successor;
        // The entries of a directory are reported only once.
        kind != Kind::Directory && self.is_needed(id)
    }

    /// A row takes in what was seen at its name. Returns the hint with the deletion that an earlier look has reported.
    pub(in crate::engine) fn note_successor(
        &mut self,
        id: LocalId,
        row: &Placed,
        is_unchanged: bool,
        hint: Hint,
    ) -> Result<Hint, Fatal> {
        let is_outdated = self.writers.reused.outdated.remove(&id).is_some();
        let is_back = is_unchanged && !hint.has(Hint::CREATED);
        if (is_outdated || row.seen.is_none()) && !is_back {
            self.row_loses_file(id)?;
            self.succeed(id)?;
        }
        Ok(if is_outdated { hint.with(Hint::WENT) } else { hint })
    }

    /// A new file takes the place of a deleted one.
    pub(in crate::engine) fn succeed(&mut self, id: LocalId) -> Result<(), Fatal> {
        if self.own_directory(id)?.is_none() {
            return Ok(());
        }
        self.writers.reused.successors.insert(id);
        if self.pending.is_in_flight(id) || self.goes_with_databases(id)? {
            self.writers.reused.undrafted.insert(id);
        }
        if self.writers.order.has_databases() {
            // Several files in a row are not one that keeps changing, for which no database would wait.
            self.contents.changing.forget(id);
        }
        Ok(())
    }

    /// Whether a row is a successor that may replace the deleted file only together with the databases.
    pub(super) fn goes_with_databases(&self, id: LocalId) -> Result<bool, Fatal> {
        if !self.writers.reused.is_successor(id) || self.is_ordered_database(id) {
            return Ok(false);
        }
        let Some((row, path)) = self.row(id)?.zip(self.path_of_row(id)?) else { return Ok(false) };
        let mut services = self.index.rules().writers().filter(|(_, it)| it.lock.is_some());
        Ok(row.base.is_some()
            && row.seen.is_some_and(|seen| seen.stat.kind == Kind::File)
            && services.any(|(directory, _)| path.is_within(&directory))
            // A database waits for other files, so those must not depend on this one or on its room.
            && self.has_room_to_wait(id)
            && !is_ignore_file(&row.name)
            && self.repository_of_row(id)?.is_none())
    }
}
