//! Decides what happens to existing files of a joining node that the cluster does not have. They must neither spread to
//! all nodes nor be lost unless an operator says so.
//!
//! The node joins first, because only then it knows the files of the cluster. Equal files are *adopted*: they stay in
//! place and count as the log's ([`crate::engine::lifecycle::adopt`]). While other files remain and no operator has
//! decided about them, nothing is proposed and nothing placed, so the folder stays as it is. If none remain after the
//! first scan, the node continues by itself. A file that is to be discarded and cannot be moved stops it in the same
//! way.

use pickbox_fs::{Dir, FolderError};
use pickbox_types::name::{Name, RelPath};
use pickbox_types::record::Body;

use crate::engine::disk::state_dir::DISCARDED;
use crate::engine::fatal::Fatal;
use crate::engine::lifecycle::adoption::{Adoption, ExistingFilesPolicy};
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};

/// Names that are tried for a file that is moved out of the folder.
const NAMES_MAX: u32 = 100;

impl Engine {
    /// The policy in force. Outside an adoption all files are edits, which is what `Merge` means.
    fn existing_files_policy(&self) -> ExistingFilesPolicy {
        self.lifecycle.adoption.as_ref().map_or(ExistingFilesPolicy::Merge, Adoption::rule)
    }

    pub(super) fn discards_existing_files(&self) -> bool {
        self.existing_files_policy() == ExistingFilesPolicy::Discard
    }

    /// Whether the folder must stay as it is, because an operator must decide or may have to.
    pub(in crate::engine) fn awaits_adoption_decision(&self) -> bool {
        // Until all files are compared (`has_adopted`), one that differs may still be found. The count is of those that
        // were found. In both cases, going on would send them or make conflict copies of them unasked.
        let has_found_any = self.pending.awaiting_operator_count() > 0;
        match self.existing_files_policy() {
            ExistingFilesPolicy::Ask => has_found_any || !self.has_adopted(),
            // The operator has decided, and files are moved out as they are found, so the end of the comparison is not
            // awaited. Only files that could not be moved out wait here.
            ExistingFilesPolicy::Discard => has_found_any,
            ExistingFilesPolicy::Merge => false,
        }
    }

    /// Ends asking and discarding once nothing is left for them. Old files that turn up later were moved in by a user.
    /// This is a step of its own in the pass: between the reading of the last file and its comparison, it would make
    /// that file count as an edit.
    pub(in crate::engine) fn end_adoption_policy(&mut self) {
        match self.existing_files_policy() {
            ExistingFilesPolicy::Ask if !self.awaits_adoption_decision() => {
                log::info!("event=folder_adopted differing=0");
            }
            // Any earlier, the files that are not compared yet or could not be moved would be sent instead of
            // discarded.
            ExistingFilesPolicy::Discard
                if self.has_adopted() && !self.awaits_adoption_decision() => {}
            _ => return,
        }
        if let Some(adoption) = &mut self.lifecycle.adoption {
            adoption.decide(ExistingFilesPolicy::Merge);
        }
    }

    /// Handles a file that the log does not have at its place. False if the caller is to treat it as an edit.
    pub(in crate::engine) fn handle_existing_file(
        &mut self,
        id: LocalId,
        row: &Placed,
    ) -> Result<bool, Fatal> {
        // A file that was made or changed in any way since the adoption began, even by `chmod`, is an edit. A restart
        // may continue the adoption, and would otherwise discard what users have saved since the join.
        let Some(seen) = row.seen.as_ref().filter(|seen| self.is_old(seen)) else {
            return Ok(false);
        };
        let is_directory = seen.body.as_ref() == Some(&Body::Directory);
        match self.existing_files_policy() {
            ExistingFilesPolicy::Merge => Ok(false),
            // A directory has no content of its own; its files are asked about. Asking about it too would stop the node
            // for a mere empty directory, which is sent unasked instead.
            ExistingFilesPolicy::Ask if is_directory => Ok(false),
            ExistingFilesPolicy::Ask => {
                self.pending.await_operator(id);
                Ok(true)
            }
            ExistingFilesPolicy::Discard => self.discard(id, row),
        }
    }

    /// Moves a file or a whole directory out of the folder, to where the operator can still find it. A directory takes
    /// along all that is in it, newer and ignored files too. What cannot be moved waits for the operator. False if the
    /// row has no path in the folder, so that there is nothing to move out.
    fn discard(&mut self, id: LocalId, row: &Placed) -> Result<bool, Fatal> {
        let Some(path) = self.path_of_row(id)? else { return Ok(false) };
        let moved = self.dir(row.parent).and_then(|dir| {
            let to = self.discarded(&path)?;
            // The journal or write-ahead log of a database belongs to that file, and must not meet the cluster's
            // version.
            // They are listed before the move, while the database beside them still shows what they are.
            let side_files = self.side_files_of(&dir, &row.name);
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
                self.pending.await_operator(id);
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
        if !self.awaits_adoption_decision() || self.pending.awaiting_operator_count() == 0 {
            return None;
        }
        let count = self.pending.awaiting_operator_count();
        if self.discards_existing_files() {
            return Some(format!(
                "{count} files that were in the folder when this host joined could not be moved \
                 to {} (see the `waiting` lines; the daemon's log has the errors), so replication \
                 is stopped. Move them out of the folder yourself, or fix the cause and restart \
                 the daemon",
                self.disk.state.path_of(DISCARDED).display()
            ));
        }
        Some(format!(
            "the folder was not empty when this host joined: {count} files in it differ from \
             the cluster's or exist only here (see the `waiting` lines). Nothing was \
             changed, and replication has not started. Restart the daemon with --merge to \
             keep both (files that differ become conflict copies, and the others are added), \
             or with --discard-local to move these files to {} and use the \
             cluster's files",
            self.disk.state.path_of(DISCARDED).display()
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
