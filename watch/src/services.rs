//! Keeps the changes of a service from waiting behind a burst elsewhere: its marks take turns with the others, and its
//! flush waits only for its own directory.

use std::time::Instant;

use foldhash::HashMap;
use pickbox_types::ignored::is_ignore_file;
use pickbox_types::name::RelPath;
use pickbox_types::observation::{Place, Question, WatchFocus};
use pickbox_types::zones::Zone;

use crate::barriers::Asks;
use crate::dirty::Mark;
use crate::tree::Key;
use crate::watcher::Watcher;

/// The flush of a service's directory.
#[derive(Debug)]
pub(crate) struct ServiceFlush {
    id: Question,
    directory: RelPath,
    /// The last walk whose marks were made due for it.
    hurried_walk: Option<u64>,
    /// Once all is listed: a number above the marks of that moment, and those of them that concern the directory.
    awaited: Option<(u64, Vec<u64>)>,
}

impl ServiceFlush {
    pub(crate) fn begin(id: Question, directory: RelPath, watcher: &mut Watcher) -> Self {
        watcher.sweep_at(&directory);
        watcher.retry_unlisted_for_cut(&directory);
        Self { id, directory, hurried_walk: None, awaited: None }
    }

    /// Answers the flush if all is reported, and returns whether it did.
    pub(crate) fn pass(&mut self, watcher: &mut Watcher, asks: Asks, now: Instant) -> bool {
        watcher.dirty.hurry_deletes(now);
        if self.awaited.is_none() && self.is_listed(watcher, now) && asks == Asks::Done {
            watcher.dirty.hurry_all(now);
            let mut marks: Vec<_> = watcher.marks_at(&self.directory).map(|mark| mark.id).collect();
            // A mark can be owed again, so the order decides when the flush ends. That of a hash map would differ
            // between two runs of a seed. The oldest is awaited first.
            marks.sort_unstable_by(|a, b| b.cmp(a));
            self.awaited = Some((watcher.dirty.next_id(), marks));
        }
        let Some((noted, marks)) = &mut self.awaited else { return false };
        while marks.pop_if(|id| !watcher.dirty.is_owed(*id)).is_some() {}
        if marks.is_empty() {
            watcher.flushed(self.id, *noted);
        }
        marks.is_empty()
    }

    /// Whether all that has changed in the directory has a mark. If a walk is needed for that, it is hurried.
    fn is_listed(&mut self, watcher: &mut Watcher, now: Instant) -> bool {
        if !watcher.walks.seeks_at(&self.directory) {
            return !watcher.has_fresh_at(&self.directory);
        }
        watcher.walks.hurry();
        if let Some(walk) = watcher.walks.listed_at()
            && self.hurried_walk.replace(walk) != Some(walk)
        {
            watcher.dirty.hurry_all(now);
        }
        false
    }
}

impl Watcher {
    /// Takes an [`Ask::Focus`](crate::Ask::Focus).
    pub(crate) fn focus(&mut self, WatchFocus { zones, is_exclusive }: WatchFocus) {
        self.dirty.serve_services_only(is_exclusive);
        if zones != self.zones {
            self.zones = zones;
            self.assign_zones();
        }
    }

    pub(crate) fn zone_of(&self, key: &Key) -> Zone {
        if self.zones.is_empty() {
            return Zone::Folder;
        }
        self.path_of(key).map_or(Zone::Folder, |path| self.zones.at(&path))
    }

    /// Finds the marks that have come into the directory of a service without an event of their own.
    pub(crate) fn assign_zones(&mut self) {
        let moved = self.dirty.all().filter(|mark| self.zone_of(&mark.key) != mark.zone);
        for key in moved.map(|mark| mark.key.clone()).collect::<Vec<_>>() {
            self.dirty.assign(&key, self.zone_of(&key));
        }
    }

    /// Whether a name is in or above a directory.
    pub(crate) fn concerns(&self, key: &Key, directory: &RelPath) -> bool {
        self.path_of(key).is_some_and(|path| path.overlaps(directory))
    }

    /// Whether new directories of a zone are being listed, or wait for an event that says where they went.
    pub(crate) fn has_unlisted(&self, zone: Zone) -> bool {
        self.fresh.len() > 0
            && (!zone.is_service() || self.has_fresh_at(&self.zones.directory(zone)))
    }

    fn has_fresh_at(&self, directory: &RelPath) -> bool {
        self.fresh.unlisted(&self.tree).any(|key| self.concerns(&key, directory))
    }

    /// The marks that decide what the directory of a service has. The engine itself examines quarantine at a flush.
    fn marks_at(&self, directory: &RelPath) -> impl Iterator<Item = &Mark> {
        let (zone, mut paths) = (Zone::of_service(directory), HashMap::default());
        self.dirty.all().filter(move |mark| {
            let Key { dir, name } = &mark.key;
            let Some((Place::Folder, path)) =
                paths.entry(*dir).or_insert_with(|| self.tree.path(*dir))
            else {
                return false;
            };
            mark.zone == zone
                || path.overlaps(directory)
                    && (is_ignore_file(name) || path.join(name).overlaps(directory))
        })
    }
}

#[cfg(test)]
mod tests {
    use pickbox_types::observation::Sighting;

    use super::*;
    use crate::tests::Rig;

    fn app() -> RelPath {
        RelPath::new("srv/app").unwrap()
    }

    /// A service beside a hundred unreported files.
    fn beside_burst(is_exclusive: bool) -> Rig {
        let mut rig = Rig::new();
        for directory in ["srv", "srv/app", "srv/other", "made"] {
            rig.mkdir(directory);
        }
        rig.write("srv/app/old", "0");
        rig.pass(0);
        rig.watcher.focus(WatchFocus { zones: [app()].into_iter().collect(), is_exclusive });
        (0..100).for_each(|number| rig.write(&format!("srv/other/{number}"), "1"));
        rig
    }

    /// What is reported until a flush is answered: the number of files of the burst, and the other paths.
    fn flush(rig: &mut Rig) -> (usize, Vec<String>) {
        rig.watcher.drain(rig.now).unwrap();
        let mut flush = ServiceFlush::begin(Question::Flush(1), app(), &mut rig.watcher);
        while !flush.pass(&mut rig.watcher, Asks::Done, rig.now) {
            assert!(rig.watcher.step_fresh(100, rig.now) || rig.watcher.hand_on(rig.now));
        }
        let paths = rig.watcher.outbox.drain(..).filter_map(|sighting| match sighting {
            Sighting::Saw(it) => Some(it.path.to_string()),
            _ => None,
        });
        let (burst, others): (Vec<_>, _) = paths.partition(|it| it.starts_with("srv/other/"));
        (burst.len(), others)
    }

    #[test]
    fn a_service_takes_turns_with_a_burst_and_keeps_its_own_order() {
        for (is_exclusive, turns) in [(false, 2), (true, 0)] {
            let (mut rig, paths) =
                (beside_burst(is_exclusive), ["srv/app/c", "srv/app/a", "srv/app/b"]);
            for path in paths {
                rig.write(path, "2");
            }
            assert_eq!(flush(&mut rig), (turns, paths.map(str::to_owned).to_vec()));
            rig.watcher.focus(WatchFocus::default());
            assert_eq!(rig.seen(0).len(), 100 - turns);
        }
    }

    #[test]
    fn a_file_that_leaves_a_service_is_found_before_it_is_missed() {
        let mut rig = beside_burst(true);
        std::fs::rename(rig.at("srv/app/old"), rig.at("out")).unwrap();
        assert_eq!(flush(&mut rig).1, ["out", "srv/app/old"]);
    }

    #[test]
    fn a_flush_waits_for_files_in_directories_that_are_new_or_were_moved_in() {
        let mut rig = beside_burst(true);
        rig.write("made/file", "2");
        std::fs::rename(rig.at("made"), rig.at("srv/app/moved")).unwrap();
        rig.mkdir("srv/app/new");
        rig.write("srv/app/new/file", "3");
        let (_, paths) = flush(&mut rig);
        assert_eq!(paths.iter().filter(|it| it.ends_with("/file")).count(), 2, "{paths:?}");
    }
}
