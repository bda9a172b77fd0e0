//! Gives up the file of an [interim](pickbox_types::interim) version as a *spare*, which is turned into a later version.

use pickbox_fs::Dir;
use pickbox_types::content_id::ContentId;
use pickbox_types::interim::SPARE_BYTES_MIN;
use pickbox_types::name::Name;

use super::origin::Suspicion;
use super::{HistoryStore, Usage, lock};

/// Large objects that are remembered. So many files can be busy at a time.
const CANDIDATES_MAX: usize = 256;

impl Usage {
    /// Notes a new object, which may turn out to be an interim version.
    pub(super) fn note_candidate(&mut self, content: ContentId, size: u64) {
        if size >= SPARE_BYTES_MIN {
            self.candidates.truncate(CANDIDATES_MAX - 1);
            self.candidates.push_front((content, size));
        }
    }
}

impl HistoryStore {
    /// The large objects of this run that the committed index knows, with their sizes, the newest first. None on a disk
    /// with reflinks, where it costs little to keep each version.
    #[must_use]
    pub fn spare_candidates(&self) -> Vec<(ContentId, u64)> {
        let usage = self.usage();
        let known = usage.candidates.iter().filter(|(it, _)| !usage.recent.contains_key(it));
        known.filter(|_| !self.has_reflinks()).copied().collect()
    }

    /// An object is no candidate any more.
    pub(crate) fn dismiss_candidate(&self, content: ContentId) {
        self.usage().candidates.retain(|(it, _)| *it != content);
    }

    /// Moves an object to `name` in `to`, unless a program can see it. `is_free` is asked while no snapshot can
    /// secure it. Returns whether it was moved.
    pub fn give_up(
        &self,
        content: ContentId,
        (to, name): (&Dir, &Name),
        is_free: impl FnOnce() -> bool,
    ) -> bool {
        let _moves = lock(&self.moves);
        if self.set_aside_if_written(content, Suspicion::None) != Ok(false) {
            return false;
        }
        let is_recent = self.usage().recent.contains_key(&content);
        let is_needed = self.usage().whole_cuts.contains(&content);
        let moved = self.remove_object(content, |dir, object| {
            let may_go = !is_recent && !is_needed && dir.is_unshared(object) && is_free();
            if may_go {
                dir.rename_no_replace(object, to, name)?;
                // Else a power outage could leave other bytes under this hash.
                dir.sync().inspect_err(|_| drop(to.unlink(name)))?;
            }
            Ok(may_go)
        });
        moved.is_ok_and(|it| it.count > 0)
    }
}
