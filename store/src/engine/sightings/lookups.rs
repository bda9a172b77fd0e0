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
    /// Asks the watcher to look at a name in a directory, and notes the request as pending until the name is reported.
    pub(in crate::engine) fn ask_examine(
        &mut self,
        parent: LocalId,
        name: &Name,
    ) -> Result<(), Fatal> {
        let path = self.path_of_row(parent)?.map(|directory| directory.join(name));
        // A request that no answer ends would stay pending for ever. Changes in a service's directory are taken by cuts
        // instead of sightings, and sightings in quarantine end no request.
        let is_cut = path.as_ref().is_some_and(|path| self.cuts.covers(path));
        if parent != LocalId::QUARANTINE && !is_cut {
            self.sightings.lookups.insert(parent, name, self.clock.now_ms);
        }
        // One walk of the folder answers them all, and bounds the memory. A flush waits for that walk as for a look
        // (`ask_watch`).
        if self.sightings.lookups.clear_if_too_many() {
            self.ask_watch(WatchRequest::Rescan(RelPath::root()));
            return Ok(());
        }
        // Below a directory in quarantine there is no path yet. `ask_again` sends the request when that returns.
        if let Some(path) = path {
            self.ask_watch(WatchRequest::Examine(path));
        }
        Ok(())
    }

    /// Asks the watcher for a name because of which a file cannot be placed. Placing is retried often, so a request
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

    /// Asks the watcher to look at a directory that was missing when it looked at an entry. One answer serves all
    /// entries. A request for each, and again for each directory above, would keep the watcher from reporting the
    /// rename.
    pub(super) fn ask_for_missed(&mut self, directory: RelPath) {
        let missed = &mut self.sightings.missed_directory;
        let now_ms = self.clock.now_ms;
        // The request is repeated after a while, because a busy watcher may not have taken it.
        let is_asked = missed
            .as_ref()
            .is_some_and(|(asked, asked_ms)| *asked == directory && now_ms < asked_ms + LOOK_MS);
        if !is_asked {
            *missed = Some((directory.clone(), now_ms));
            self.ask_watch(WatchRequest::Examine(directory));
        }
    }

    /// Asks the watcher to walk a directory.
    pub(in crate::engine) fn ask_rescan(&mut self, directory: LocalId) -> Result<(), Fatal> {
        if let Some(path) = self.path_of_row(directory)? {
            self.ask_watch(WatchRequest::Rescan(path));
        }
        Ok(())
    }

    /// Asks the watcher to walk a directory whose contents have no rows. A link to it waits for that walk.
    pub(super) fn ask_listing(&mut self, directory: RelPath) {
        self.sightings.owed_listings.insert(directory.clone(), self.clock.now_ms);
        self.ask_watch(WatchRequest::Rescan(directory));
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
        // All are asked for again, without finding out which lie below the directory: a needless look does no harm.
        // Names in a directory that has no row any more are dropped: without a path they could not be asked for, and
        // would stay pending. The top of the folder has a path without a row.
        for (parent, name) in std::mem::take(&mut self.sightings.lookups).into_names() {
            if self.row(parent)?.is_some() || parent == LocalId::ROOT {
                self.ask_examine(parent, &name)?;
            }
        }
        Ok(())
    }
}
