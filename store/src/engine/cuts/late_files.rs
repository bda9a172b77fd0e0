//! Keeps the rows of SQLite databases together with their files when a process outside the service writes both.
//!
//! Such a process is not paused. So it can close a file after the *survey* (the look at all changed paths in the
//! pause), and commit a row for it before the database is copied. The cut would then have the row without its file.
//!
//! The pause therefore ends with a second survey, which only adds such *late files* to the draft of the cut. A file
//! without its row does no harm. The survey leaves out the databases themselves, because newer commits could name still
//! later files, and a deletion makes it fail. The *marks* of the changed paths stay for the next cut, which takes the
//! rest.

use pickbox_fs::Found;
use pickbox_types::cuts::marks::{CutMark, CutMarks};
use pickbox_types::name::RelPath;
use pickbox_types::stat::Stat;

use super::draft::CutDraft;
use super::service::{Interruption, ServiceCuts};
use super::step::Step;
use crate::securing::Obstacle;
use crate::sqlite::SideFile;
use crate::sqlite::files::may_be_database;

/// Whether a draft has a changed SQLite database. Only then can a row name a late file. A database without new bytes
/// has only the rows of the last cut. Any other kind of file gets no such promise, so a second survey would only
/// lengthen the pause.
pub(super) fn has_commits(draft: &CutDraft) -> bool {
    draft.present().any(|(_, entry)| {
        entry.has_new_bytes() && entry.secured().is_some_and(|secured| secured.database.is_some())
    })
}

impl Step<'_> {
    /// Hands the second survey the paths that have changed during the pause.
    pub(super) fn mark_late_files(
        &mut self,
        service: &mut ServiceCuts,
    ) -> Result<(), Interruption> {
        let marks = self
            .cuts
            .directories
            .get(&service.directory)
            .map(|directory| directory.marks().clone());
        for (path, mark) in marks.iter().flat_map(CutMarks::all) {
            if self.is_late(&service.draft, path, *mark)? {
                service.draft.unsurveyed.insert(path.clone(), *mark);
            }
        }
        Ok(())
    }

    /// Whether a path that was marked during the pause may have a late file. Fails if the cut cannot be made whole.
    fn is_late(
        &mut self,
        draft: &CutDraft,
        path: &RelPath,
        mark: CutMark,
    ) -> Result<bool, Interruption> {
        // A journal or write-ahead log would bring its database into the survey, and that has to stay as it was copied.
        // This comes before the test for deletions, since a commit deletes its journal, which must not fail the
        // attempt. Only the name is tested.
        if path.split().is_some_and(|(_, name)| SideFile::parse_name(&name).is_some()) {
            return Ok(false);
        }
        // A row of the copied database may name the deleted file, whether that was the surveyed one or a later one of
        // its name. Its bytes are gone, so the attempt fails. An ignored file would not have been in the cut anyway.
        // The watcher sets `was_deleted` only for files, so the rules for directories do not apply (`false`).
        if mark.was_deleted && !self.is_ignored_in_cut(draft, path, false)? {
            return Err(Interruption::File(path.clone(), Obstacle::Changed));
        }
        match (self.known_for_cut(draft, path)?, self.view.folder().look(path)) {
            // It is ignored, or was renamed. Then its new name has a mark of its own, and the draft keeps the old one
            // too, so that a row finds the file under either.
            (_, Found::Absent) => Ok(false),
            // It looks as the first survey found it. That proves nothing if the whole tree of a directory is marked
            // (`is_tree`), since a late file can be deep below.
            (Some(known), Found::Present(now)) if known.same_to_ctime(&now) && !mark.is_tree => {
                let secured = draft.entries.get(path).and_then(|entry| entry.as_ref()?.secured());
                // An outside process that had it open may have finished it since, without changing its times.
                Ok(secured.is_some_and(|secured| secured.has_other_writer))
            }
            // It is new or changed, or the look has failed. The survey then looks itself, and fails if it cannot.
            _ => Ok(true),
        }
    }

    /// Whether the second survey takes what is `now` at a path, where the draft has `known`. It removes nothing and
    /// takes no database.
    pub(super) fn takes_late(
        &self,
        path: &RelPath,
        known: Option<Stat>,
        now: Option<Stat>,
    ) -> Result<bool, Interruption> {
        // Nothing is removed, because a row of the copied database may still name the file.
        let Some(now) = now else { return Ok(false) };
        // A file in place of a directory, or the reverse, cannot be added without removing something that a row may
        // name.
        if known.is_some_and(|known| known.kind != now.kind) {
            return Err(Interruption::File(path.clone(), Obstacle::Changed));
        }
        // A newer copy of a database could name files that are later still. The first test only checks kind and size,
        // which saves opening most files.
        Ok(!(may_be_database(&now) && self.is_sqlite_file(path)))
    }
}
