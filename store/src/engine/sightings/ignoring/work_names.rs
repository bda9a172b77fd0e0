//! The built-in rule for the work files of package managers, and its end for [names that last](super::rpm_names).
//!
//! While dpkg or rpm unpacks a package, it makes files such as `NAME.dpkg-new` or `NAME;6779a1f0`, and renames them
//! later. If those were replicated, hosts that upgrade at once would rename and delete each other's. A user's file may
//! have a name like rpm's, such as `report;20270104`. So those names are ignored only for a while.

use pickbox_fs::Found;
use pickbox_types::ignored::work_files::{rpm_digits, work_paths};
use pickbox_types::name::RelPath;
use pickbox_types::stat::Kind;

use super::rpm_names::Candidate;
use crate::engine::fatal::Fatal;
use crate::engine::ports::WatchRequest;
use crate::engine::state::Engine;

impl Engine {
    /// Whether a path is a work file of a package manager, or lies below one. Those that are replicated already stay so.
    pub(in crate::engine) fn is_work_file(
        &self,
        path: &RelPath,
        is_dir: bool,
    ) -> Result<bool, Fatal> {
        Ok(self.work_file_at_or_above(path, is_dir)?.is_some())
    }

    /// The topmost work file at or above a path.
    pub(super) fn work_file_at_or_above(
        &self,
        path: &RelPath,
        is_dir: bool,
    ) -> Result<Option<RelPath>, Fatal> {
        let ignoring = &self.sightings.ignoring;
        for work in work_paths(path) {
            // A line with `!` overrules the built-in rule. Anything above `path` is a directory.
            let is_included = ignoring.here.includes(&work, is_dir || work != *path);
            if !is_included
                // A name that has outlasted the wait is a user's, and could never get its row if it stayed ignored.
                && !ignoring.rpm_names.has_outlasted(&work)
                // A name with a row is replicated, even before the log has it. Its changes here must still be sent.
                && self.resolve_local(&work)?.is_none()
                // A record without a row is yet to be placed. If it were ignored, this host would lack the file.
                && self.index.resolve(&work)?.is_none()
            {
                return Ok(Some(work));
            }
        }
        Ok(None)
    }

    /// Begins the wait for a work file, if it has a name of rpm and does not wait yet. The names of dpkg are ignored
    /// for good.
    pub(super) fn note_work_file(&mut self, path: RelPath) -> Result<(), Fatal> {
        // If each look began the wait anew, a file that is looked at often would never be replicated.
        if rpm_digits(path.as_bytes()).is_none()
            || self.sightings.ignoring.rpm_names.is_waiting(&path)
        {
            return Ok(());
        }
        // After a failed look the name stays ignored. The next sighting of it, as by a walk, comes here again.
        let Found::Present(stat) = self.disk.folder.look(&path) else { return Ok(()) };
        let parent = path.split().map_or(Ok(None), |(above, _)| self.resolve_local(&above))?;
        let candidate = Candidate { since_ms: self.clock.now_ms, ino: stat.ino, parent };
        self.sightings.ignoring.rpm_names.wait_for(path, candidate);
        Ok(())
    }

    /// Asks the watcher to examine the files whose names have outlasted any installation, so that they are replicated.
    pub(in crate::engine) fn rpm_names_pass(&mut self) -> Result<(), Fatal> {
        let now_ms = self.clock.now_ms;
        if !self.sightings.ignoring.rpm_names.begin_review(now_ms) {
            return Ok(());
        }
        for path in self.sightings.ignoring.rpm_names.take_outlasted() {
            // The note is needed until the file has a row, which keeps it replicated from then on, or is gone. A failed
            // look keeps the note (`may_exist`), or a user's file would be ignored again for another whole wait.
            if self.resolve_local(&path)?.is_none() && self.disk.folder.look(&path).may_exist() {
                self.sightings.ignoring.rpm_names.note_outlasted(path);
            }
        }
        for (path, candidate) in self.sightings.ignoring.rpm_names.take_due(now_ms) {
            self.end_wait(path, candidate)?;
        }
        Ok(())
    }

    fn end_wait(&mut self, noted: RelPath, candidate: Candidate) -> Result<(), Fatal> {
        // A directory above it may have been renamed during the wait.
        let above = candidate.parent.map_or(Ok(None), |id| self.path_of_row(id))?;
        let path = above.zip(noted.split()).map_or(noted, |(above, (_, name))| above.join(&name));
        match self.disk.folder.look(&path) {
            // rpm has renamed it.
            Found::Absent => {}
            // The next review tries again.
            Found::Unknown(_) => self.sightings.ignoring.rpm_names.wait_for(path, candidate),
            // Another file has the name, and gets a wait of its own. It may be a work file that rpm has just made.
            Found::Present(stat) if stat.ino != candidate.ino => self.note_work_file(path)?,
            Found::Present(stat) => {
                self.sightings.ignoring.rpm_names.note_outlasted(path.clone());
                self.ask_watch(WatchRequest::Examine(path.clone()));
                if stat.kind == Kind::Directory {
                    // Its entries were ignored with it.
                    self.ask_watch(WatchRequest::Rescan(path));
                }
            }
        }
        Ok(())
    }
}
