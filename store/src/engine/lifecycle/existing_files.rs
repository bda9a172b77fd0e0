//! Decides what happens to existing files that the cluster does not know, on a node that joins or that returns from
//! before the history ([`super::folder_age`]). They must neither spread to all nodes nor be lost unless an operator says
//! so.
//!
//! The node joins first, because only then it knows the files of the cluster. Equal files are *adopted*: they stay in
//! place and count as the log's ([`crate::engine::lifecycle::adopt`]). While other files remain and no operator has
//! decided about them, nothing is proposed and nothing placed, so the folder stays as it is. If none remain after the
//! first scan, the node continues by itself. A file that cannot be read, or is to be discarded and cannot be moved,
//! stops it in the same way.

use pickbox_fs::{Dir, FolderError, Found};
use pickbox_types::name::{DEPTH_MAX, Name, RelPath};
use pickbox_types::stat::{Kind, Stat};

use crate::engine::databases::side_files::side_files_of;
use crate::engine::disk::state_dir::DISCARDED;
use crate::engine::fatal::Fatal;
use crate::engine::lifecycle::Start;
use crate::engine::lifecycle::adoption::{self, Adoption, ExistingFilesPolicy};
use crate::engine::lifecycle::folder_age::{FolderAge, may_precede_history};
use crate::engine::sightings::left_out::LeftOut;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};

/// Names that are tried for a file that is moved out of the folder.
const NAMES_MAX: u32 = 100;

impl Engine {
    /// The policy in force. Outside an adoption all files are edits, which is what `Merge` means.
    fn existing_files_policy(&self) -> ExistingFilesPolicy {
        let adoption = self.lifecycle.adoption.as_ref();
        adoption.map_or(ExistingFilesPolicy::Merge, |adoption| adoption.policy(self.index.past()))
    }

    pub(super) fn discards_existing_files(&self) -> bool {
        self.existing_files_policy() == ExistingFilesPolicy::Discard
    }

    fn is_returning(&self) -> bool {
        self.lifecycle.adoption.as_ref().is_some_and(Adoption::is_return)
    }

    /// How many existing entries keep this node from replicating until an operator acts.
    pub(in crate::engine) fn undecided_count(&self) -> usize {
        let unreadable = self.lifecycle.adoption.as_ref().map_or(0, Adoption::unreadable);
        self.pending.awaiting_operator_count() + unreadable
    }

    /// Whether the folder must stay as it is, because an operator must decide or may have to.
    pub(in crate::engine) fn awaits_adoption_decision(&self) -> bool {
        // Until all files are compared (`has_adopted`), one that differs may still be found. The count is of those that
        // were found. In both cases, going on would send them or make conflict copies of them unasked.
        let has_found_any = self.undecided_count() > 0;
        match self.existing_files_policy() {
            // A member goes on until it finds one. Its files in the directories of services are only set aside while it
            // may place, and the comparison does not end before that.
            ExistingFilesPolicy::Ask if self.is_returning() => has_found_any,
            ExistingFilesPolicy::Ask => has_found_any || !self.has_adopted(),
            // The operator has decided, and files are moved out as they are found, so the end of the comparison is not
            // awaited. Only files that could not be read or moved out wait here.
            ExistingFilesPolicy::Discard => has_found_any,
            ExistingFilesPolicy::Merge => false,
        }
    }

    /// Begins to ask about the files without rows, if the last run may have left files of the log among them and the
    /// history no longer reaches back to it. Call it when the log is applied, before any file is compared.
    pub(super) fn ask_after_long_absence(&mut self) -> Result<(), Fatal> {
        // This log continues the node's own, so the index alone tells the age.
        let age = FolderAge { index: self.lifecycle.checkpoint.floor.index, newest_ms: u64::MAX };
        if self.lifecycle.adoption.is_some() || !may_precede_history(Some(age), self.index.past()) {
            return Ok(());
        }
        let Start { flag, time } = self.lifecycle.start;
        adoption::note_return_with_rows(&self.index, flag, time)?;
        self.lifecycle.adoption = adoption::under_way(&self.index, None)?;
        // After a kill, the next start might no longer see a reason to ask.
        Ok(self.index.checkpoint()?)
    }

    /// Ends asking and discarding once nothing is left for them. Old files that turn up later were moved in by a user.
    /// This is a step of its own in the pass: between the reading of the last file and its comparison, it would make
    /// that file count as an edit.
    pub(in crate::engine) fn end_adoption_policy(&mut self) -> Result<(), Fatal> {
        let Some(adoption) = &self.lifecycle.adoption else { return Ok(()) };
        // Any earlier, the files that are not compared yet would be sent unasked. A walk may be on its way through a
        // directory that has just become readable.
        if adoption.is_settled() || !self.has_adopted() || self.deletions.held.is_walking() {
            return Ok(());
        }
        let policy = self.existing_files_policy();
        // What cannot be read cannot be compared either. If the node went on, the `chmod` that repairs it would release
        // it to all hosts. `Merge` has asked for just that.
        let unreadable =
            if policy == ExistingFilesPolicy::Merge { 0 } else { self.count_unreadable(adoption) };
        let is_former = adoption.is_former();
        let is_narrowed = adoption.is_narrowed();
        let is_open = self.pending.awaiting_operator_count() + unreadable > 0
            // The adoption of a former folder goes on for the paths that are out of reach.
            || (is_former && (is_narrowed || !self.unread_paths()?.is_empty()));
        let Some(adoption) = &mut self.lifecycle.adoption else { return Ok(()) };
        adoption.note_unreadable(unreadable);
        if !is_open {
            adoption.settle();
            if policy == ExistingFilesPolicy::Ask {
                log::info!("event=folder_adopted differing=0");
            }
        }
        Ok(())
    }

    /// How many entries from before the adoption are left out because they cannot be read.
    fn count_unreadable(&self, adoption: &Adoption) -> usize {
        let unreadable = self.sightings.left_out.iter().filter(|(path, why)| {
            matches!(why, LeftOut::Unreadable(_) | LeftOut::Attributes(_) | LeftOut::Unlisted(_))
                && adoption.covers(path)
        });
        let looks = unreadable.map(|(path, _)| self.disk.folder.look(path));
        looks.filter(|found| found.may_be(|stat| adoption.was_there(stat))).count()
    }

    /// Whether the file of a row is one that an operator decides about, unless the log turns out to have it.
    pub(in crate::engine) fn is_up_for_decision(&self, id: LocalId, row: &Placed) -> bool {
        let (Some(adoption), Some(seen)) = (&self.lifecycle.adoption, &row.seen) else {
            return false;
        };
        // With a base, the log had this file, and the difference is a user's edit. A restart may continue the adoption,
        // and must not discard what users have saved since it began.
        self.existing_files_policy() != ExistingFilesPolicy::Merge
            && row.base.is_none()
            && adoption.is_up_for_decision(id, seen)
    }

    /// Handles a file that the log does not have at its place. False if the caller is to treat it as an edit.
    pub(in crate::engine) fn handle_existing_file(
        &mut self,
        id: LocalId,
        row: &Placed,
    ) -> Result<bool, Fatal> {
        if !self.is_up_for_decision(id, row) || self.is_past_adoption(row)? {
            return Ok(false);
        }
        let is_return = self.is_returning();
        // In the directory of a service the file is set aside in any case, so there is nothing to ask.
        if is_return
            && (self.fence_around(row)?.is_some() || self.is_leftover_of_service(id, row)?)
        {
            return Ok(false);
        }
        if self.discards_existing_files() {
            // Such a directory stays, and its entries are discarded one by one.
            if row.is_seen_directory()
                && let Found::Present(parent) = Found::from(self.dir(row.parent))
                && self.may_hold_edits(&parent, &row.name, DEPTH_MAX)?
            {
                return Ok(false);
            }
            return self.discard(id, row);
        }
        // A directory has no content of its own; its files are asked about. Asking about it too would stop a join for a
        // mere empty directory, which is sent unasked instead. After a return it may be one that the cluster has
        // deleted.
        if row.is_seen_directory() && !is_return {
            return Ok(false);
        }
        self.await_decision(id, row);
        Ok(true)
    }

    /// Whether users may have made, written or moved something below a directory since the adoption began. The disk is
    /// asked, because the entries may have no rows yet. What cannot be listed goes with the directory, and is not lost.
    fn may_hold_edits(&self, parent: &Dir, name: &Name, depth_left: usize) -> Result<bool, Fatal> {
        let listed = Found::from(parent.open_dir(name))
            .and_then(|dir| dir.names().map(|names| (dir, names)));
        let (Found::Present((dir, names)), Some(adoption)) = (listed, &self.lifecycle.adoption)
        else {
            return Ok(false);
        };
        for name in names {
            let Found::Present(stat) = dir.look(&name) else { continue };
            let is_edit = if stat.kind == Kind::Directory {
                !adoption.was_there(&stat)
                    || (depth_left > 0 && self.may_hold_edits(&dir, &name, depth_left - 1)?)
            } else {
                !adoption.is_old(&stat)
            };
            if is_edit || self.is_replicated_inode(&stat)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether an inode stands for a file of the log. Discarding it would delete that file on all hosts.
    fn is_replicated_inode(&self, stat: &Stat) -> Result<bool, Fatal> {
        let row = match self.tables()?.of_inode(stat.ino)? {
            Some(id) => self
                .row(id)?
                .filter(|row| row.seen.as_ref().is_some_and(|seen| seen.stat.same_inode(stat))),
            // The walk has missed it at its former name already.
            None => self.gone_as(stat)?.map(|(_, row)| row),
        };
        Ok(row.and_then(|row| row.base).is_some_and(|base| !base.is_superseded()))
    }

    fn await_decision(&mut self, id: LocalId, row: &Placed) {
        self.pending.await_operator(id);
        if let (Some(adoption), Some(seen)) = (&mut self.lifecycle.adoption, &row.seen) {
            adoption.note_undecided(id, seen);
        }
    }

    /// Moves a file or a whole directory out of the folder, to where the operator can still find it. A directory takes
    /// along all that is in it, ignored files too. What cannot be moved waits for the operator. False if the
    /// row has no path in the folder, so that there is nothing to move out.
    fn discard(&mut self, id: LocalId, row: &Placed) -> Result<bool, Fatal> {
        let Some(path) = self.path_of_row(id)? else { return Ok(false) };
        let moved = self.dir(row.parent).and_then(|dir| {
            let to = self.discarded(&path)?;
            // The journal or write-ahead log of a database belongs to that file, and must not meet the cluster's
            // version.
            // They are listed before the move, while the database beside them still shows what they are.
            let side_files = side_files_of(&dir, &row.name);
            move_aside(&dir, &row.name, &to)?;
            side_files.iter().try_for_each(|name| move_aside(&dir, name, &to))
        });
        match moved {
            // If the file is gone already, its row still has to go, or it would be proposed. A side file that has
            // vanished since it was listed ends here too; the side files after it are then not moved.
            Ok(()) | Err(FolderError::Absent(_)) => {
                let to = self.disk.state.path_of(DISCARDED);
                log::warn!("event=discarded path=\"{path}\" to=\"{}/{path}\"", to.display());
                // The entries of a directory have left with it. `set_row` alone would leave their rows behind.
                self.children_vanish(id)?;
                self.set_row(id, None)?;
                Ok(true)
            }
            Err(error) => {
                log::warn!("event=not_discarded path=\"{path}\" error=\"{error}\"");
                // As an edit it would reach all hosts, which is what the operator has ruled out.
                self.await_decision(id, row);
                Ok(true)
            }
        }
    }

    /// The directory that takes files moved out of the directory of `path`, created if missing.
    fn discarded(&self, path: &RelPath) -> Result<Dir, FolderError> {
        let mut at = self.disk.state.child(DISCARDED)?;
        let above = path.split().map_or_default(|(above, _)| above);
        for name in above.names() {
            at = match at.mkdir(&name, 0o700) {
                Err(FolderError::Exists(_)) => at.open_dir(&name)?,
                other => other?,
            };
        }
        Ok(at)
    }

    /// The line of STATUS when an operator must decide. It has no file names, because any user of the host may read it.
    pub(in crate::engine) fn adoption_trouble(&self) -> Option<String> {
        let adoption = self.lifecycle.adoption.as_ref()?;
        let count = self.undecided_count();
        if !self.awaits_adoption_decision() || count == 0 {
            return None;
        }
        let discarded = self.disk.state.path_of(DISCARDED);
        let discarded = discarded.display();
        if self.discards_existing_files() {
            let verb = if adoption.unreadable() == 0 { "moved" } else { "read or moved" };
            return Some(format!(
                "{count} files that were in the folder when this host joined could not be {verb} \
                 to {discarded} (see the `waiting` lines; the daemon's log has the errors), so \
                 replication is stopped. Move them out of the folder yourself, or fix the cause \
                 and restart the daemon"
            ));
        }
        let cause = if adoption.is_return() {
            format!(
                "this host's folder may be older than the history: the cluster does not know \
                 {count} of its files (see the `waiting` lines). They were either deleted or \
                 replaced long ago, or never sent, so replication is stopped"
            )
        } else {
            format!(
                "the folder was not empty when this host joined: {count} files in it differ from \
                 the cluster's or exist only here (see the `waiting` lines). Nothing was \
                 changed, and replication has not started"
            )
        };
        let leftover = |flag| {
            format!(
                ". The daemon's present {flag} does not count, because it was set before this \
                 question: to choose it, first restart once without it"
            )
        };
        let leftover = match adoption.leftover_flag() {
            ExistingFilesPolicy::Ask => String::new(),
            ExistingFilesPolicy::Merge => leftover("--merge"),
            ExistingFilesPolicy::Discard => leftover("--discard-local"),
        };
        Some(format!(
            "{cause}. Restart the daemon with --merge to keep both (files that differ become \
             conflict copies, and the others are added), or with --discard-local to move these \
             files to {discarded} and use the cluster's files{leftover}"
        ))
    }
}

/// Moves an entry to another directory, under its name or a similar one.
fn move_aside(from: &Dir, name: &Name, to: &Dir) -> Result<(), FolderError> {
    let mut last = from.rename_no_replace(name, to, name);
    for number in 1..NAMES_MAX {
        let Err(FolderError::Exists(_)) = last else { return last };
        let mut other = name.as_bytes().to_vec();
        other.extend_from_slice(format!(".{number}").as_bytes());
        let Ok(other) = Name::new(other) else { return last };
        last = from.rename_no_replace(name, to, &other);
    }
    last
}
