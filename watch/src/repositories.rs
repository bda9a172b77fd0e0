//! Keeps the refs of a git repository behind its objects (P10).
//!
//! A push can make hundreds of directories for objects, and then renames a ref into place. The events tell only of the
//! directories, and one turn of the watcher does not list them all.

use std::time::Instant;

use pickbox_types::name::Name;
use pickbox_types::observation::Hint;
use pickbox_types::time::Time;

use crate::dirty::{DEFER_MAX, Mark};
use crate::run::LIST_ENTRIES;
use crate::tree::{DirId, Key};
use crate::watcher::Watcher;

impl Watcher {
    /// The directory of objects that has to be reported before a file, which changed at this time.
    pub(crate) fn objects_before(&self, mark: &Mark, changed: Time, now: Instant) -> Option<DirId> {
        let may_wait = self.turn_of == Some(mark.id)
            && mark.hint.has(Hint::PAIRED)
            && now < mark.first + DEFER_MAX;
        let has_older = self.dirty.has_found(mark.zone, changed);
        if !may_wait || !has_older && !self.fresh.has_work() {
            return None;
        }
        let objects = self.objects_beside(mark.key.dir)?;
        let is_within = |key: Key| self.tree.is_within(key.dir, objects);
        (has_older || self.fresh.unlisted(&self.tree).any(is_within)).then_some(objects)
    }

    /// Lists some new directories, first those of these objects.
    pub(crate) fn list_objects(&mut self, objects: DirId, now: Instant) {
        self.fresh.bring_forward(|key| self.tree.is_within(key.dir, objects));
        self.step_fresh(LIST_ENTRIES, now);
    }

    /// The directory `objects` of the repository that a directory is in.
    fn objects_beside(&self, mut dir: DirId) -> Option<DirId> {
        let (objects, refs) = (Name::new("objects").ok()?, Name::new("refs").ok()?);
        loop {
            if self.tree.child(dir, &refs).is_some()
                && let Some(found) = self.tree.child(dir, &objects)
            {
                return Some(found);
            }
            dir = self.tree.key(dir)?.dir;
        }
    }
}
