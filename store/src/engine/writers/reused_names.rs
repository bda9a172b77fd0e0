//! Names in a directory of this writer whose file was deleted, and that a program uses again.
//!
//! The new file, the *successor*, gets the row of the deleted file, as if it had overwritten it. For a SQLite database
//! beside them they are two files, though: older versions may name the first, and newer ones the second. So a copy of
//! the database *needs* a successor like any new file: it is not sent without it. In the directory of a service, a
//! successor also waits like a deletion, and goes into one change with the database. Elsewhere it keeps its turn,
//! because the other hosts may serve those files.
//!
//! The row of a deleted file *lingers* while a copy needs that file and its bytes can still be sent (`needed_files`). A
//! *draft* is the next proposal while it is put together. All this applies only in directories whose rule `writer`
//! names this host, since only there is the order of databases and files promised. In a service it applies only while
//! cuts are off.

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
    /// No file, or none that could be read yet.
    NothingComplete,
    /// A new file, which the row does not show yet.
    Successor,
}

/// The rows whose file was deleted since the log last got them.
#[derive(Debug, Default)]
pub(super) struct ReusedNames {
    /// The rows that still show the deleted file.
    outdated: BTreeMap<LocalId, AtName>,
    /// The rows that show a successor.
    successors: BTreeSet<LocalId>,
    /// The successors that came too late for the last draft. What that has of their rows is the former file.
    undrafted: BTreeSet<LocalId>,
}

impl ReusedNames {
    /// What is at the name of a row that still shows a deleted file; `None` for any other row.
    pub(super) fn outdated(&self, id: LocalId) -> Option<AtName> {
        self.outdated.get(&id).copied()
    }

    /// Notes that the file that a row shows is deleted.
    pub(super) fn outdate(&mut self, id: LocalId) {
        self.outdated.entry(id).or_insert(AtName::NothingComplete);
    }

    /// Notes that a row shows what is on the disk again.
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

    /// Notes that the log has a change of a row. Returns false if that was about the file before its successor.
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
        // A directory that was swapped with another one turns up elsewhere, with its files; `PAIRED` says that the
        // other half of the rename is in the folder. Taken for deleted, it would spoil copies for nothing.
        // A swapped file does count as deleted: its row stays at the name and gets the other file, while the row of a
        // directory moves with it.
        let is_swapped = row.is_seen_directory() && hint.has(Hint::PAIRED);
        // The event comes only once, so a deletion that an earlier look has reported counts too.
        let is_deleted =
            (hint.shows_deletion() && !is_swapped) || self.writers.reused.outdated(id).is_some();
        if is_deleted && self.own_directory(id)?.is_some() {
            // Each look starts from this, since an earlier successor may be gone; `defers_successor` notes one that it
            // finds. A copy that is made while a `Successor` has no row is given up, because it may refer to that file.
            self.writers.reused.outdated.insert(id, AtName::NothingComplete);
            // If its bytes can no longer be sent, the copies that need it are given up. They could have an SQL row for
            // a file that no host has.
            if !self.lingers(id)? {
                self.lose_needed(id)?;
            }
        }
        Ok(())
    }

    /// Notes that something was seen at the name of a row. Returns whether it is left for a later look, because the row
    /// still has to send the deleted file that a copy needs.
    pub(in crate::engine) fn defers_successor(&mut self, id: LocalId, kind: Kind) -> bool {
        let Some(at_name) = self.writers.reused.outdated.get_mut(&id) else { return false };
        *at_name = AtName::Successor;
        // Taking the successor in would drop the bytes of the deleted file, and so spoil the copy that needs it. If
        // none does, there is no reason to wait. A directory cannot wait: its entries are reported only once, and need
        // its row.
        kind != Kind::Directory && self.is_needed(id)
    }

    /// Notes a successor, if that is what a row is about to take in. Returns the hint with the deletion that an earlier
    /// look has reported.
    pub(in crate::engine) fn note_successor(
        &mut self,
        id: LocalId,
        row: &Placed,
        is_unchanged: bool,
        hint: Hint,
    ) -> Result<Hint, Fatal> {
        let is_outdated = self.writers.reused.outdated.remove(&id).is_some();
        // The same file is at its name again. After a creation it is a new one, even if it looks the same.
        let is_back = is_unchanged && !hint.has(Hint::CREATED);
        // The former file is deleted whether the row still shows it (`is_outdated`) or shows none. Taken for a mere
        // edit, the successor would not be awaited, and a database could be sent with the former file's bytes under
        // that name.
        if (is_outdated || row.seen.is_none()) && !is_back {
            // This gives up the copies that need the former file, and ends the row's waits, which were for that file.
            self.row_loses_file(id)?;
            self.succeed(id)?;
        }
        // `WENT` says that the name had disappeared, which is so even if the same file is back. The watcher reports
        // that only once. If the old or the new entry is a directory, `took_name` needs it to reuse the row. Otherwise
        // it would make a second row, and wait for the deleted entry to turn up elsewhere.
        Ok(if is_outdated { hint.with(Hint::WENT) } else { hint })
    }

    /// Notes that a new file takes the place of a deleted one.
    pub(in crate::engine) fn succeed(&mut self, id: LocalId) -> Result<(), Fatal> {
        if self.own_directory(id)?.is_none() {
            return Ok(());
        }
        self.writers.reused.successors.insert(id);
        // A proposal in flight has the former file, so its commit must not count for the successor. And one that goes
        // with the databases must not slip into a draft whose order is decided already. It could replace a file that
        // the log's version of a database still names.
        if self.pending.is_in_flight(id) || self.goes_with_databases(id)? {
            self.writers.reused.undrafted.insert(id);
        }
        // Without databases nothing waits for them, so they may be sent as rarely as any busy file.
        if self.writers.order.has_databases() {
            // No database waits for a file that keeps changing. A series of successors must not come to count as one,
            // or a database would be sent without them.
            self.contents.changing.forget(id);
        }
        Ok(())
    }

    /// Whether a row is a successor that may replace the deleted file only together with the databases.
    pub(super) fn goes_with_databases(&self, id: LocalId) -> Result<bool, Fatal> {
        // A successor that is a database itself (`is_ordered_database`) waits for the files beside it, and for no
        // database. It needs a new wait for each new content, which `waits_for_commits` skips for these successors.
        if !self.writers.reused.is_successor(id) || self.is_ordered_database(id) {
            return Ok(false);
        }
        let Some((row, path)) = self.row(id)?.zip(self.path_of_row(id)?) else { return Ok(false) };
        let mut services = self.index.rules().writers().filter(|(_, writer)| writer.lock.is_some());
        // Without a base, the log has no former file that a database could name.
        Ok(row.base.is_some()
            // The entries of a directory would have to wait with it. A symlink waits for the large files that it leads
            // to. A database takes its successors along without that wait, so the link could arrive before its target.
            && row.seen.is_some_and(|seen| seen.stat.kind == Kind::File)
            // Outside a service, other hosts may be serving the file.
            && services.any(|(directory, _)| path.is_within(&directory))
            // A database waits for other files. If waiting successors filled the outbox, those could not be sent.
            && self.has_room_to_wait(id)
            // Those files may also depend on an ignore file for their rules, which would be a cycle.
            && !is_ignore_file(&row.name)
            // A git repository has an order of its own: a change in it waits for its earlier large files, or a ref
            // could arrive before its object. A successor that goes with a database would skip that wait.
            && self.repository_of_row(id)?.is_none())
    }
}
