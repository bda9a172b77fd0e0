//! Tells the log which files were in the folder before it was replicated: the *first files*. Their creations get a
//! note, so that an undo does not take them for new files and delete them.

use pickbox_types::time::Time;

use crate::engine::fatal::Fatal;
use crate::engine::lifecycle::adoption::was_there;
use crate::engine::lifecycle::engine_tables::set_meta_of;
use crate::engine::sightings::left_out::LeftOut;
use crate::engine::state::Engine;
use crate::index::IndexDb;
use crate::placed::Placed;

/// The row of the engine's table with the time at which the folder was adopted. It exists until those files are sent,
/// which may be long after the adoption has ended.
const FIRST_FILES_ROW: &str = "first_files";

/// Stores that the files from before this time are first files; durable with the next checkpoint.
pub(super) fn note(index: &IndexDb, since: Time) -> Result<(), Fatal> {
    set_meta_of(index, FIRST_FILES_ROW, &postcard::to_vec(&since).map_err(|_| Fatal::Encode)?)
}

impl Engine {
    pub(super) fn load_first_files(&mut self) -> Result<(), Fatal> {
        let bytes = self.meta(FIRST_FILES_ROW)?;
        self.lifecycle.first_files_before =
            bytes.and_then(|bytes| postcard::from_bytes(&bytes).ok());
        Ok(())
    }

    /// Whether the proposal that creates the file of a row marks it as a first file.
    pub(in crate::engine) fn is_first_file(&self, row: &Placed) -> bool {
        let known = self.lifecycle.first_files_before.zip(row.seen.as_ref());
        // A row with a base was in the log before. `was_there` goes by the birth time, so a file that was edited since
        // still counts; without birth times, it goes by the change time.
        row.base.is_none() && known.is_some_and(|(since, seen)| was_there(&seen.stat, since))
    }

    /// Ends the notes when all first files are in the log. An old file that turns up later was moved in by a user.
    pub(in crate::engine) fn end_first_files(&mut self) -> Result<(), Fatal> {
        // A first file may still wait in the outbox, for its transfer, to be found and read (`has_adopted`), or for an
        // operator's choice between `--merge` and `--discard-local`. Sent after the end, it would have no note, and an
        // undo would delete it. The same goes for one that turns up late (`may_find_first_files`).
        if self.lifecycle.first_files_before.is_some()
            && self.pending.queued_count() == 0
            && !self.pending.has_offers()
            && self.has_adopted()
            && !self.awaits_adoption_decision()
            && !self.may_find_first_files()?
        {
            self.lifecycle.first_files_before = None;
            self.drop_meta(FIRST_FILES_ROW)?;
        }
        Ok(())
    }

    /// Whether first files may still be left out until a person helps, or be on their way from there to the outbox.
    /// Meanwhile an old file that a user moves in gets the note too, which only keeps an undo from deleting it.
    fn may_find_first_files(&self) -> Result<bool, Fatal> {
        // The other reasons, such as a socket or a mount, normally stay for good.
        let is_kept_back = self.sightings.left_out.iter().any(|(_, why)| {
            matches!(
                why,
                LeftOut::Unreadable(_)
                    | LeftOut::Attributes(_)
                    | LeftOut::Unlisted(_)
                    | LeftOut::LongRules
                    | LeftOut::UndecodableRules
            )
        });
        // A walk may be on its way through a directory that has just become readable.
        if is_kept_back || self.deletions.held.is_walking() {
            return Ok(true);
        }
        // A walk reads nothing, so the files that it has found wait for a look first.
        for (id, _) in self.pending.looks() {
            if self.row(id)?.is_some_and(|row| self.is_first_file(&row)) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
