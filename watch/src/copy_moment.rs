//! Tells which files existed at the moment that the copy of a database shows.
//!
//! The store marks that moment by setting the mode of a directory beside the folder. All watches share one queue, so
//! this event lies exactly between the users' events before it and after it, however late it is read.

use std::time::Instant;

use pickbox_types::name::RelPath;
use pickbox_types::observation::{CopyMoment, Sighting};

use crate::tree::Key;
use crate::watcher::Watcher;

impl Watcher {
    /// Takes the event that marks the moment.
    pub(crate) fn pass_copy_moment(&mut self, now: Instant) {
        self.dirty.precede_copy(now);
        let deleted = self.dirty.deleted().filter_map(|key| self.path_of(key)).collect();
        let moment = CopyMoment { unwatched: self.newly_watched.clone(), deleted };
        self.outbox.push_back(Sighting::CopyMoment(moment));
    }

    /// A directory has appeared. Until it has a watch, files can come and go in it without an event.
    pub(crate) fn note_unwatched(&mut self, key: &Key) {
        self.newly_watched.extend(self.path_of(key));
    }

    fn path_of(&self, key: &Key) -> Option<RelPath> {
        self.tree.path(key.dir).map(|(_, dir)| dir.join(&key.name))
    }

    /// The queue is empty, so the next moment is later than all watches so far.
    pub(crate) fn note_empty_queue(&mut self) {
        if self.fresh.len() == 0 {
            self.newly_watched = Vec::new();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use pickbox_types::name::RelPath;
    use pickbox_types::observation::{CopyMoment, Hint, Place, Sighting};

    use crate::tests::{Rig, brief};

    fn mark_moment(rig: &Rig) {
        rig.watcher.folder(Place::Beside(0)).unwrap().root().raise_event().unwrap();
    }

    /// What is reported within `ms` as having existed at the moment.
    fn preceding(rig: &mut Rig, ms: u64) -> Vec<String> {
        let looks = rig.looks(ms).into_iter().filter(|it| it.hint.has(Hint::PRECEDES_COPY));
        looks.map(|it| format!("{} {}", it.path, brief(&it.seen))).collect()
    }

    #[test]
    fn of_the_files_that_nobody_saw_only_those_of_the_moment_are_reported() {
        let mut rig = Rig::new();
        let remove = |name| fs::remove_file(rig.at(name)).unwrap();
        rig.write("before", "1");
        remove("before");
        rig.write("across", "2");
        let mut open = fs::File::create(rig.at("open")).unwrap();
        std::io::Write::write_all(&mut open, b"3").unwrap();
        mark_moment(&rig);
        rig.write("after", "4");
        ["across", "open", "after"].into_iter().for_each(remove);
        assert_eq!(preceding(&mut rig, 300), ["across gone"]);
    }

    #[test]
    fn a_temporary_name_does_not_wait_and_a_rename_is_followed() {
        let mut rig = Rig::new();
        rig.write("a.tmp", "1");
        rig.write("b.tmp", "2");
        mark_moment(&rig);
        fs::rename(rig.at("b.tmp"), rig.at("b")).unwrap();
        assert_eq!(preceding(&mut rig, 0), ["a.tmp 1", "b 2"]);
    }

    #[test]
    fn the_moment_names_late_watches_and_unreported_deletions() {
        let mut rig = Rig::new();
        rig.mkdir("early");
        rig.write("deleted", "");
        rig.pass(0);
        fs::remove_file(rig.at("deleted")).unwrap();
        rig.mkdir("late");
        rig.watcher.drain(rig.now).unwrap();
        mark_moment(&rig);
        rig.watcher.step_fresh(100, rig.now);
        let unwatched = vec![RelPath::new("late").unwrap()];
        let deleted = [RelPath::new("deleted").unwrap()].into();
        assert!(rig.pass(0).contains(&Sighting::CopyMoment(CopyMoment { unwatched, deleted })));
    }
}
