//! Tells which files existed at the moment that the copy of a database shows.
//!
//! The store marks that moment by writing to a file in a directory beside the folder. All watches share one queue, so
//! this event lies exactly between the users' events before it and after it, however late it is read.

use std::time::Instant;

use inotify::EventMask;
use pickbox_types::moment_scope::MomentScope;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::observation::{CopyMoment, Seen, Sighting};

use crate::tree::Key;
use crate::watcher::Watcher;

impl Watcher {
    /// Takes the event that marks the moment.
    pub(crate) fn pass_copy_moment(&mut self, marker: &Name, now: Instant) {
        // If the rules have changed since the copy began, it counts for the whole folder.
        let directory =
            self.writers_directory(|it| MomentScope::of(it).has(marker)).unwrap_or_default();
        let counts =
            |key: &Key| self.tree.path(key.dir).is_some_and(|(_, it)| it.is_within(&directory));
        self.dirty.precede_copy(counts, now);
        // A new directory may have the path of a deleted one.
        let deleted = self.dirty.deleted().filter(|key| self.tree.is_linked(key.dir));
        let deleted = deleted.filter_map(|key| self.path_of(key)).collect();
        let moment = CopyMoment { directory, unwatched: self.newly_watched.clone(), deleted };
        self.outbox.push_back(Sighting::CopyMoment(moment));
    }

    /// A file was deleted. A later look would not tell that it had existed at the moment: its name may be used again.
    pub(crate) fn report_if_unseen(&mut self, key: &Key) {
        if self.dirty.take_precedence(key) {
            self.outbox.extend(self.path_of(key).map(Sighting::DeletedUnseen));
        }
    }

    /// Whether a look in a writer's directory may show the state after a deletion whose event is unread. That event has
    /// to come first, since a moment can lie before it.
    pub(crate) fn is_ahead_of_deletion(&mut self, key: &Key, dir: &RelPath, seen: &Seen) -> bool {
        !matches!(seen, Seen::Directory(_))
            && self.writers_directory(|it| dir.is_within(it)).is_some()
            && self.has_unread(key, EventMask::DELETE)
    }

    /// A directory has appeared. Until it has a watch, files can come and go in it without an event.
    pub(crate) fn note_unwatched(&mut self, key: &Key) {
        self.newly_watched.extend(self.path_of(key));
    }

    fn writers_directory(&self, is_meant: impl Fn(&RelPath) -> bool) -> Option<RelPath> {
        self.hot.shared().writers().map(|(directory, _)| directory).find(is_meant)
    }

    pub(crate) fn path_of(&self, key: &Key) -> Option<RelPath> {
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

    use pickbox_types::moment_scope::MomentScope;
    use pickbox_types::name::RelPath;
    use pickbox_types::observation::{CopyMoment, Hint, Place, Sighting};
    use pickbox_types::pattern::Pattern;
    use pickbox_types::rules::{RuleChange, RuleSet};

    use crate::tests::{Rig, brief};

    fn mark_moment(rig: &Rig) {
        let marker = MomentScope::of(&RelPath::new("app").unwrap()).marker(1);
        let beside = rig.watcher.folder(Place::Beside(0)).unwrap().root();
        beside.create_new(&marker).unwrap().write_all_at(b"\n", 0).unwrap();
    }

    /// A folder in which `app` has a writer.
    fn with_writer() -> Rig {
        let mut rig = Rig::new();
        let rule =
            RuleChange::Set(Pattern::parse("/app").unwrap(), vec!["writer=a".parse().unwrap()]);
        rig.watcher.hot.follow(RuleSet::default().changed(&rule).unwrap().into());
        rig.mkdir("app");
        rig.pass(0);
        rig
    }

    /// What is reported within `ms` as having existed at the moment.
    fn preceding(rig: &mut Rig, ms: u64) -> Vec<String> {
        let line = |sighting| match sighting {
            Sighting::Saw(it) if it.hint.has(Hint::PRECEDES_COPY) => {
                Some(format!("{} {}", it.path, brief(&it.seen)))
            }
            Sighting::DeletedUnseen(path) => Some(format!("{path} gone")),
            _ => None,
        };
        rig.pass(ms).into_iter().filter_map(line).collect()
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
    fn a_later_file_of_the_same_name_does_not_pass_for_that_of_the_moment() {
        for looks_before_events in [false, true] {
            let mut rig = with_writer();
            rig.write("app/upload", "1");
            rig.watcher.drain(rig.now).unwrap();
            mark_moment(&rig);
            fs::remove_file(rig.at("app/upload")).unwrap();
            rig.write("app/upload", "2");
            if looks_before_events {
                rig.watcher.hand_on(rig.now);
            }
            assert_eq!(preceding(&mut rig, 300), ["app/upload gone"]);
        }
    }

    #[test]
    fn a_moment_is_about_the_directory_of_its_database() {
        let mut rig = with_writer();
        rig.write("app/upload", "1");
        rig.write("elsewhere", "2");
        mark_moment(&rig);
        assert_eq!(preceding(&mut rig, 0), ["app/upload 1"]);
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
        let moment = CopyMoment { directory: RelPath::root(), unwatched, deleted };
        assert!(rig.pass(0).contains(&Sighting::CopyMoment(moment)));
    }
}
