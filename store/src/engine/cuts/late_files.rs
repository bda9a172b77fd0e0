//! Keeps the rows of SQLite databases together with their files when a process outside the service writes both.
//!
//! Such a process is not paused, so it can close a file and commit its row between the survey and the copy of the
//! database. The pause therefore ends with a second survey, which only adds *late files*. It leaves out the databases
//! themselves, because these may be newer than the copies, and a deletion makes it fail. Its marks stay for the next cut.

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

/// Whether a draft has commits that the log lacks.
pub(super) fn has_commits(draft: &CutDraft) -> bool {
    draft
        .present()
        .any(|(_, it)| it.has_new_bytes() && it.secured().is_some_and(|it| it.database.is_some()))
}

impl Step<'_> {
    /// Has the paths surveyed that have changed during the pause.
    pub(super) fn mark_late_files(
        &mut self,
        service: &mut ServiceCuts,
    ) -> Result<(), Interruption> {
        let marks = self.cuts.directories.get(&service.directory).map(|it| it.marks().clone());
        for (path, mark) in marks.iter().flat_map(CutMarks::all) {
            if self.is_late(&service.draft, path, *mark)? {
                service.draft.unsurveyed.insert(path.clone(), *mark);
            }
        }
        Ok(())
    }

    fn is_late(
        &mut self,
        draft: &CutDraft,
        path: &RelPath,
        mark: CutMark,
    ) -> Result<bool, Interruption> {
        if path.split().is_some_and(|(_, name)| SideFile::parse_name(&name).is_some()) {
            return Ok(false);
        }
        // A row of the copy may name the deleted file, whether that was the surveyed one or a later one of its name.
        if mark.was_deleted && !self.is_ignored_in_cut(draft, path, false)? {
            return Err(Interruption::File(path.clone(), Obstacle::Changed));
        }
        match (self.known_for_cut(draft, path)?, self.view.folder().look(path)) {
            (_, Found::Absent) => Ok(false),
            (Some(known), Found::Present(now)) if known.same_to_ctime(&now) && !mark.is_tree => {
                let secured = draft.entries.get(path).and_then(|it| it.as_ref()?.secured());
                Ok(secured.is_some_and(|it| it.has_other_writer))
            }
            _ => Ok(true),
        }
    }

    /// Whether the second survey takes what is `now` at a path, where the draft has `known`.
    pub(super) fn takes_late(
        &self,
        path: &RelPath,
        known: Option<Stat>,
        now: Option<Stat>,
    ) -> Result<bool, Interruption> {
        let Some(now) = now else { return Ok(false) };
        if known.is_some_and(|it| it.kind != now.kind) {
            return Err(Interruption::File(path.clone(), Obstacle::Changed));
        }
        Ok(!(may_be_database(&now) && self.is_sqlite_file(path)))
    }
}
