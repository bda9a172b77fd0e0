//! Asks the watcher to look at names and directories.
//!
//! The watcher is asked by path. If the directory is renamed before it looks, the path leads elsewhere: the name is
//! then asked for again at the new path.

use pickbox_types::name::{Name, RelPath};

use crate::engine::fatal::Fatal;
use crate::engine::ports::WatchRequest;
use crate::engine::sightings::LOOK_MS;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};

impl Engine {
    /// Has the watcher look at a name in a directory.
    pub(in crate::engine) fn ask_examine(
        &mut self,
        parent: LocalId,
        name: &Name,
    ) -> Result<(), Fatal> {
        // No answer comes from a directory with cuts.
        let path = self.path_of_row(parent)?.map(|it| it.join(name));
        let is_cut = path.as_ref().is_some_and(|it| self.cuts.covers(it));
        if parent != LocalId::QUARANTINE && !is_cut {
            self.sightings.lookups.insert(parent, name, self.clock.now_ms);
        }
        if self.sightings.lookups.clear_if_too_many() {
            self.ask_watch(WatchRequest::Rescan(RelPath::root()));
            return Ok(());
        }
        if let Some(path) = path {
            self.ask_watch(WatchRequest::Examine(path));
        }
        Ok(())
    }

    /// Has the watcher look at a name because of which a file cannot be placed. Placing is retried often, so a request
    /// that is pending is not repeated: a busy watcher gets less to do, not more.
    pub(in crate::engine) fn ask_while_waiting(
        &mut self,
        parent: LocalId,
        name: &Name,
    ) -> Result<(), Fatal> {
        if self.sightings.lookups.may_retry(parent, name, self.clock.now_ms) {
            self.ask_examine(parent, name)?;
        }
        Ok(())
    }

    /// Has the watcher look at a directory that was missing when it looked at an entry. One answer serves all entries.
    /// A request for each, and again for each directory above, would keep the watcher from reporting the rename.
    pub(super) fn ask_for_missed(&mut self, directory: RelPath) {
        let missed = &mut self.sightings.missed_directory;
        let now_ms = self.clock.now_ms;
        if missed.as_ref().is_none_or(|(asked, ms)| *asked != directory || ms + LOOK_MS <= now_ms) {
            *missed = Some((directory.clone(), now_ms));
            self.ask_watch(WatchRequest::Examine(directory));
        }
    }

    /// Has the watcher walk a directory.
    pub(in crate::engine) fn ask_rescan(&mut self, directory: LocalId) -> Result<(), Fatal> {
        if let Some(path) = self.path_of_row(directory)? {
            self.ask_watch(WatchRequest::Rescan(path));
        }
        Ok(())
    }

    /// Asks again for names that were asked for by a former path, after a directory was moved or renamed.
    pub(in crate::engine) fn ask_again(
        &mut self,
        before: &Placed,
        now: &Placed,
    ) -> Result<(), Fatal> {
        if self.sightings.lookups.is_empty()
            || (before.parent, &before.name) == (now.parent, &now.name)
        {
            return Ok(());
        }
        for (parent, name) in std::mem::take(&mut self.sightings.lookups).into_names() {
            if self.row(parent)?.is_some() || parent == LocalId::ROOT {
                self.ask_examine(parent, &name)?;
            }
        }
        Ok(())
    }
}
