//! Real directories, real inotify, and a clock that the test moves: nothing sleeps.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, OpenOptions};
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use pickbox_fs::Folder;
use pickbox_types::ignored::{IGNORE_FILE, Ignored, Rules};
use pickbox_types::name::RelPath;
use pickbox_types::observation::{Hint, Observation, Place, Seen, Sighting};

use crate::events::Drained;
use crate::forks::NoForks;
use crate::watcher::{WatchOptions, Watcher};

pub(crate) struct Rig {
    temp: tempfile::TempDir,
    pub(crate) watcher: Watcher,
    pub(crate) now: Instant,
    _no_forks: NoForks,
}

impl Rig {
    /// A folder prepared by `make`, its first walk done.
    pub(crate) fn with(make: impl FnOnce(&std::path::Path)) -> Self {
        Self::with_options(WatchOptions::default(), make)
    }

    /// The same with these options.
    pub(crate) fn with_options(options: WatchOptions, make: impl FnOnce(&std::path::Path)) -> Self {
        pickbox_fs::lease::ignore_sigio().unwrap();
        let no_forks = NoForks::hold();
        let temp = tempfile::tempdir().unwrap();
        for dir in ["folder", "quarantine", "outside"] {
            fs::create_dir(temp.path().join(dir)).unwrap();
        }
        make(&temp.path().join("folder"));
        let open = |name: &str| Folder::open(&temp.path().join(name)).unwrap();
        let now = pickbox_support::clock::now();
        let watcher =
            Watcher::open(open("folder"), vec![open("quarantine")], options, now).unwrap();
        let mut rig = Self { temp, watcher, now, _no_forks: no_forks };
        rig.pass(0);
        rig
    }

    pub(crate) fn new() -> Self {
        Self::with(|_| {})
    }

    pub(crate) fn at(&self, path: &str) -> PathBuf {
        self.temp.path().join("folder").join(path)
    }

    pub(crate) fn write(&self, path: &str, text: &str) {
        fs::write(self.at(path), text).unwrap();
    }

    pub(crate) fn mkdir(&self, path: &str) {
        fs::create_dir_all(self.at(path)).unwrap();
    }

    /// Takes the watch of a directory away, as if there had been none left for it.
    pub(crate) fn unwatch(&mut self, path: &str) {
        let watcher = &mut self.watcher;
        let id = watcher.tree.find(watcher.root().unwrap(), &RelPath::new(path).unwrap()).unwrap();
        let wd = watcher.tree.get_mut(id).unwrap().wd.take().unwrap();
        watcher.source.remove(wd);
        watcher.wds.remove(wd);
        watcher.unwatched.insert(id);
    }

    fn mv(&self, from: &str, to: &str) {
        fs::rename(self.at(from), self.at(to)).unwrap();
    }

    /// Works until nothing is left to do, lets `ms` pass, and works again. Returns all sightings.
    pub(crate) fn pass(&mut self, ms: u64) -> Vec<Sighting> {
        let mut sightings = self.work();
        if ms > 0 {
            self.now += Duration::from_millis(ms);
            sightings.extend(self.work());
        }
        sightings
    }

    fn work(&mut self) -> Vec<Sighting> {
        loop {
            while self.watcher.drain(self.now).unwrap() == Drained::More {}
            self.watcher.expire_moves(self.now);
            let fresh = self.watcher.step_fresh(100, self.now);
            let looked = self.watcher.hand_on(self.now);
            let walked = self.watcher.step_walk(100, self.now);
            let swept = self.watcher.step_linked(self.now);
            if !fresh && !looked && !walked && !swept {
                return self.watcher.outbox.drain(..).collect();
            }
        }
    }

    pub(crate) fn looks(&mut self, ms: u64) -> Vec<Observation> {
        self.pass(ms).into_iter().flat_map(Sighting::into_looks).collect()
    }

    /// The last observation of each path, in short form.
    pub(crate) fn seen(&mut self, ms: u64) -> BTreeMap<String, String> {
        let looks = self.looks(ms).into_iter();
        looks.map(|look| (look.path.to_string(), brief(&look.seen))).collect()
    }

    /// Moves the clock to the next check of the folder's path.
    fn check_root(&mut self) {
        self.now += crate::watcher::CHECK_ROOT_EVERY;
        self.watcher.check_root(self.now).unwrap();
    }

    fn watches(&self) -> usize {
        self.watcher.counts().watches.used
    }
}

pub(crate) fn brief(seen: &Seen) -> String {
    match seen {
        Seen::Small { data, .. } => String::from_utf8_lossy(data).into_owned(),
        Seen::Gone => "gone".into(),
        Seen::ParentGone => "parent gone".into(),
        Seen::Directory(_) => "dir".into(),
        Seen::StatOnly(_) => "stat".into(),
        other => format!("{other:?}"),
    }
}

fn map(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
    pairs.iter().map(|(path, seen)| ((*path).to_owned(), (*seen).to_owned())).collect()
}

#[test]
fn a_written_file_is_seen_with_its_content() {
    let mut rig = Rig::new();
    rig.write("f", "hello");
    let looks = rig.looks(0);
    assert_eq!(looks.len(), 1);
    assert_eq!((brief(&looks[0].seen), looks[0].place), ("hello".into(), Place::Folder));
    assert!(looks[0].hint.has(Hint::WROTE));
    assert!(rig.looks(1000).is_empty(), "and once only");
}

/// The first walk finds everything, parents first, and reports its end.
#[test]
fn the_first_walk_lists_the_whole_folder() {
    let temp = tempfile::tempdir().unwrap();
    fs::create_dir_all(temp.path().join("a/b")).unwrap();
    fs::write(temp.path().join("a/b/f"), "x").unwrap();
    fs::write(temp.path().join("top"), "x").unwrap();
    let now = pickbox_support::clock::now();
    let watcher =
        Watcher::open(Folder::open(temp.path()).unwrap(), Vec::new(), WatchOptions::default(), now)
            .unwrap();
    let mut rig = Rig { temp, watcher, now, _no_forks: NoForks::hold() };
    let sightings = rig.pass(0);
    let root = RelPath::root();
    assert_eq!(sightings.first(), Some(&Sighting::WalkStarted(root.clone())));
    assert_eq!(sightings.last(), Some(&Sighting::WalkDone { top: root, complete: true }));
    let listed: BTreeMap<String, usize> = sightings
        .iter()
        .filter_map(|sighting| match sighting {
            Sighting::Listed { dir, names, .. } => Some((dir.to_string(), names.len())),
            _ => None,
        })
        .collect();
    assert_eq!(listed, BTreeMap::from([(String::new(), 2), ("a".into(), 1), ("a/b".into(), 1)]));
    let saw: Vec<_> = sightings
        .into_iter()
        .flat_map(Sighting::into_looks)
        .map(|look| (look.path.to_string(), brief(&look.seen)))
        .collect();
    let place = |path: &str| saw.iter().position(|(saw, _)| saw == path).unwrap();
    assert!(place("a") < place("a/b") && place("a/b") < place("a/b/f"));
    assert_eq!(saw[place("a/b/f")].1, "stat", "a walk reads no contents");
}

/// trap T1, fault 53 (I1): events beyond the queue's limit are lost; one walk finds the changes.
#[test]
fn an_overflow_costs_a_walk_and_nothing_else() {
    let mut rig = Rig::new();
    rig.mkdir("d");
    rig.pass(0);
    for at in 0..crate::limits::read("max_queued_events") {
        let path = rig.at(&format!("d/junk{at}"));
        File::create(&path).unwrap();
        fs::remove_file(&path).unwrap();
    }
    rig.write("d/late", "said after the queue was full");
    rig.mkdir("new/deep");
    rig.write("new/deep/f", "x");
    let mut sightings = rig.pass(11_000);
    sightings.extend(rig.pass(0));
    let counts = rig.watcher.counts();
    assert_eq!((counts.overflows, counts.whole_walks), (1, 2), "the first walk and one for this");
    assert!(sightings.contains(&Sighting::WalkDone { top: RelPath::root(), complete: true }));
    let looks = sightings.into_iter().flat_map(Sighting::into_looks);
    let found: BTreeSet<String> = looks.map(|look| look.path.to_string()).collect();
    assert!(["d/late", "new", "new/deep", "new/deep/f"].iter().all(|p| found.contains(*p)));
    rig.write("new/deep/f", "watched now");
    assert_eq!(rig.seen(0), map(&[("new/deep/f", "watched now")]));
}

/// The lost events may have told of a write, and the walk for them may be seconds away.
#[test]
fn a_chmod_after_lost_events_does_not_vouch_for_the_content() {
    let mut rig = Rig::new();
    rig.write("f", "text");
    rig.pass(0);
    for (mode, is_complete) in [(0o600, true), (0o640, false)] {
        if !is_complete {
            rig.watcher.lost_events();
        }
        fs::set_permissions(rig.at("f"), fs::Permissions::from_mode(mode)).unwrap();
        let looks = rig.pass(20).into_iter().flat_map(Sighting::into_looks);
        let hints: Vec<Hint> = looks.map(|look| look.hint).collect();
        assert!(hints[0].has(Hint::ATTRIBUTES));
        assert_eq!(hints[0] == Hint::ATTRIBUTES, is_complete, "{hints:?}");
    }
}

/// The store takes a rename within the folder as proof that the content is the same.
#[test]
fn a_rename_does_not_vouch_for_a_file_that_was_outside_the_folder() {
    let mut rig = Rig::new();
    rig.write("f", "text");
    rig.pass(0);
    let outside = tempfile::tempdir().unwrap();
    let outside = outside.path().join("f");
    let routes = [
        (vec![rig.at("f"), rig.at("x"), rig.at("g")], false),
        (vec![rig.at("g"), outside.clone(), rig.at("x"), rig.at("y"), rig.at("h")], true),
        (vec![rig.at("h"), rig.at("x"), outside, rig.at("h")], true),
    ];
    for (route, may_miss_write) in routes {
        for step in route.windows(2) {
            fs::rename(&step[0], &step[1]).unwrap();
        }
        let mut looks = rig.pass(20).into_iter().flat_map(Sighting::into_looks);
        let hint = looks.find(|look| look.seen.stat().is_some()).unwrap().hint;
        assert_eq!(hint.has(Hint::INCOMPLETE), may_miss_write, "{route:?}: {hint:?}");
        rig.pass(1_000);
    }
}

/// trap T1: a walk that is needed again and again runs less and less often.
#[test]
fn walks_back_off() {
    let mut rig = Rig::new();
    let mut starts = Vec::new();
    for ms in 0..2000_u64 {
        rig.watcher.lost_events();
        if rig.pass(1).iter().any(|s| matches!(s, Sighting::WalkStarted(_))) {
            starts.push(ms);
        }
    }
    assert_eq!(starts, [99, 299, 699, 1499], "0.1, 0.2, 0.4, 0.8 s after each other");
}

/// The subtrees whose walk has ended, from a list of sightings.
fn done(sightings: Vec<Sighting>) -> Vec<String> {
    let top = |sighting| match sighting {
        Sighting::WalkDone { top, .. } => Some(top.to_string()),
        _ => None,
    };
    sightings.into_iter().filter_map(top).collect()
}

/// Each walk makes the next one wait: three subtrees cost one pause, and none if a flush waits.
#[test]
fn subtrees_that_wait_are_walked_together() {
    let mut rig = Rig::with(|folder| {
        for name in ["a", "b", "c"] {
            fs::create_dir(folder.join(name)).unwrap();
        }
    });
    let request = |rig: &mut Rig| {
        for name in ["a", "b", "c"] {
            rig.watcher.walks.request(RelPath::new(name).unwrap());
        }
    };
    request(&mut rig);
    assert_eq!(done(rig.pass(0)), [""; 0], "the first walk was just now");
    assert_eq!(done(rig.pass(100)), ["a", "b", "c"]);
    request(&mut rig);
    assert_eq!(done(rig.pass(0)), [""; 0]);
    rig.watcher.walk_soon(rig.now);
    assert_eq!(done(rig.pass(0)), ["a", "b", "c"]);
}

/// trap T28: files are deleted all the time, and each deletion waits for the next one.
#[test]
fn a_walk_that_a_flush_waits_for_waits_for_no_more_deletions() {
    let mut rig = Rig::with(|folder| {
        for number in 0..10 {
            fs::write(folder.join(number.to_string()), "").unwrap();
        }
    });
    fs::remove_file(rig.at("9")).unwrap();
    rig.pass(100);
    rig.watcher.walks.request(RelPath::root());
    for number in 0..5 {
        fs::remove_file(rig.at(&number.to_string())).unwrap();
        assert_eq!(done(rig.pass(100)), [""; 0], "more may come");
    }
    rig.watcher.dirty.hurry_deletes(rig.now);
    assert_eq!(done(rig.pass(0)), [""]);
}

/// trap T2, fault 56: the kernel only reports `a`; everything below is found by listing.
#[test]
fn a_tree_made_in_one_go_is_seen_whole() {
    let mut rig = Rig::new();
    rig.mkdir("a/b/c");
    rig.write("a/b/c/f", "deep");
    let seen = rig.seen(0);
    let whole = [("a", "dir"), ("a/b", "dir"), ("a/b/c", "dir"), ("a/b/c/f", "deep")];
    assert_eq!(seen, map(&whole));
    rig.write("a/b/c/f", "again");
    assert_eq!(rig.seen(0), map(&[("a/b/c/f", "again")]));
}

/// trap T3: a renamed directory is not listed again, and its files are found under the new path.
#[test]
fn a_renamed_directory_stays_watched() {
    let mut rig = Rig::with(|folder| {
        fs::create_dir_all(folder.join("a/b")).unwrap();
        fs::write(folder.join("a/b/f"), "1").unwrap();
    });
    rig.write("a/b/f", "2");
    rig.mv("a", "x");
    let looks = rig.looks(0);
    let seen: BTreeMap<_, _> =
        looks.iter().map(|look| (look.path.to_string(), brief(&look.seen))).collect();
    assert_eq!(seen, map(&[("a", "gone"), ("x", "dir"), ("x/b/f", "2")]));
    assert!(
        looks
            .iter()
            .filter(|look| look.path.names().count() == 1)
            .all(|look| look.hint.has(Hint::PAIRED))
    );
    rig.write("x/b/g", "3");
    assert_eq!(rig.seen(0), map(&[("x/b/g", "3")]));
    assert!(rig.looks(1000).is_empty());
    assert_eq!(rig.watches(), 4, "folder, quarantine, x, x/b");
}

/// trap T3: a directory that left the folder must not report events for its old place.
#[test]
fn a_directory_moved_out_is_unwatched() {
    let mut rig = Rig::with(|folder| fs::create_dir_all(folder.join("a/b")).unwrap());
    assert_eq!(rig.watches(), 4);
    let out = rig.temp.path().join("outside/a");
    fs::rename(rig.at("a"), &out).unwrap();
    assert!(rig.looks(0).is_empty(), "it may come back under another name");
    assert_eq!(rig.seen(250), map(&[("a", "gone")]));
    rig.pass(0);
    assert_eq!(rig.watches(), 2);
    fs::write(out.join("b/f"), "not ours").unwrap();
    rig.mkdir("a/b");
    assert_eq!(rig.seen(0), map(&[("a", "dir"), ("a/b", "dir")]));
    fs::remove_dir_all(rig.at("a")).unwrap();
    fs::rename(&out, rig.at("back")).unwrap();
    let seen = rig.seen(1000);
    let whole = [
        ("a", "gone"),
        ("a/b", "parent gone"),
        ("back", "dir"),
        ("back/b", "dir"),
        ("back/b/f", "not ours"),
    ];
    assert_eq!(seen, map(&whole));
}

/// trap T3: moved out and in again before its watch was removed.
#[test]
fn a_directory_that_comes_back_soon_stays_watched() {
    let mut rig = Rig::with(|folder| fs::create_dir_all(folder.join("a/b")).unwrap());
    let out = rig.temp.path().join("outside/a");
    fs::rename(rig.at("a"), &out).unwrap();
    rig.pass(100);
    fs::rename(&out, rig.at("a")).unwrap();
    rig.pass(0);
    rig.pass(500);
    assert_eq!(rig.watches(), 4);
    rig.write("a/b/f", "1");
    assert_eq!(rig.seen(0), map(&[("a/b/f", "1")]));
}

/// trap T3, T10: four events and two cookies; both directories are found at the right place.
#[test]
fn exchanged_directories_are_told_apart() {
    let mut rig = Rig::with(|folder| {
        fs::create_dir_all(folder.join("a/in-a")).unwrap();
        fs::create_dir_all(folder.join("b/in-b")).unwrap();
    });
    let folder = Folder::open(&rig.at("")).unwrap();
    let name = |text: &str| pickbox_types::name::Name::new(text).unwrap();
    folder.root().exchange(&name("a"), folder.root(), &name("b")).unwrap();
    rig.pass(0);
    rig.pass(1000);
    rig.write("a/in-b/f", "1");
    rig.write("b/in-a/f", "2");
    assert_eq!(rig.seen(0), map(&[("a/in-b/f", "1"), ("b/in-a/f", "2")]));
    assert_eq!(rig.watches(), 6);
}

/// trap T3: two names are swapped by a third one, and a parent is moved to its child's place.
#[test]
fn renames_in_a_circle_converge() {
    let mut rig = Rig::with(|folder| {
        fs::create_dir_all(folder.join("a/b/c")).unwrap();
        fs::create_dir_all(folder.join("x")).unwrap();
    });
    rig.mv("a/b", "t");
    rig.mv("a", "t/a");
    rig.mv("t", "a");
    rig.mv("x", "b");
    rig.mv("b", "x");
    rig.pass(0);
    rig.pass(1000);
    rig.write("a/c/f", "1");
    rig.write("a/a/f", "2");
    rig.write("x/f", "3");
    assert_eq!(rig.seen(0), map(&[("a/a/f", "2"), ("a/c/f", "1"), ("x/f", "3")]));
    assert_eq!(rig.watches(), 6);
}

/// trap T3, T13: a rename replaces an empty directory; a file takes a directory's name.
#[test]
fn covered_and_replaced_directories_are_forgotten() {
    let mut rig = Rig::with(|folder| {
        fs::create_dir_all(folder.join("a/in")).unwrap();
        fs::create_dir_all(folder.join("b")).unwrap();
    });
    rig.mv("a", "b");
    rig.pass(0);
    rig.pass(1000);
    assert_eq!(rig.watches(), 4);
    rig.write("b/in/f", "1");
    assert_eq!(rig.seen(0), map(&[("b/in/f", "1")]));
    fs::remove_dir_all(rig.at("b")).unwrap();
    rig.write("b", "a file");
    let seen = rig.seen(1000);
    let whole = [("b", "a file"), ("b/in", "parent gone"), ("b/in/f", "parent gone")];
    assert_eq!(seen, map(&whole));
    rig.pass(0);
    assert_eq!((rig.watches(), rig.watcher.tree.linked_count()), (2, 2));
}

/// trap T6: a file is not reported while its writer has it open, and is complete once it is closed.
#[test]
fn an_open_file_waits_for_its_close() {
    let mut rig = Rig::new();
    let mut file = File::create(rig.at("f")).unwrap();
    for _ in 0..20 {
        file.write_all(b"part ").unwrap();
        assert!(rig.looks(1000).is_empty());
        assert_eq!(rig.watcher.counts().open_for_writing, 1);
    }
    drop(file);
    assert_eq!(rig.seen(0), map(&[("f", &"part ".repeat(20))]));
    assert_eq!((rig.watcher.counts().open_for_writing, rig.watcher.counts().dirty), (0, 0));
}

/// trap T6, T7: after half a minute a snapshot of an open file is taken, and another only if it
/// changed.
#[test]
fn a_file_that_stays_open_is_seen_hot() {
    let mut rig = Rig::new();
    let mut file = OpenOptions::new().create(true).append(true).open(rig.at("log")).unwrap();
    file.write_all(b"1").unwrap();
    let mut hot = Vec::new();
    for second in 0..100 {
        if second == 70 {
            file.write_all(b"2").unwrap();
        }
        for look in rig.looks(1000) {
            assert!(look.hint.has(Hint::HOT));
            hot.push((second, brief(&look.seen)));
        }
    }
    assert_eq!(hot.len(), 2, "{hot:?}");
    assert!((30..34).contains(&hot[0].0) && hot[0].1 == "1", "{hot:?}");
    assert!((70..100).contains(&hot[1].0) && hot[1].1 == "12", "{hot:?}");
    drop(file);
    let last = rig.looks(0);
    assert!(last.len() == 1 && !last[0].hint.has(Hint::HOT));
}

/// Half an upload is not reported, however long it takes. The cluster's rule needs no setting on this node.
#[test]
fn a_file_that_a_rule_skips_is_seen_when_it_is_closed() {
    use pickbox_types::pattern::Pattern;
    use pickbox_types::rules::{RuleChange, RuleSet};

    let mut rig = Rig::new();
    let skip =
        RuleChange::Set(Pattern::parse("*.zip").unwrap(), vec!["open=skip".parse().unwrap()]);
    rig.watcher.hot.follow(RuleSet::default().changed(&skip).unwrap().into());
    let mut file = OpenOptions::new().create(true).append(true).open(rig.at("a.zip")).unwrap();
    for _ in 0..70 {
        file.write_all(b"1").unwrap();
        assert_eq!(rig.looks(1000), []);
    }
    drop(file);
    let last = rig.looks(0);
    assert!(last.len() == 1 && last[0].seen.stat().unwrap().size == 70, "{last:?}");
}

/// One program keeps a log open while others open and close it for each line.
#[test]
fn closes_of_other_writers_do_not_put_off_the_snapshot() {
    let mut rig = Rig::new();
    let open =
        |rig: &Rig| OpenOptions::new().create(true).append(true).open(rig.at("log")).unwrap();
    let _kept = open(&rig);
    let mut hot = 0;
    for _ in 0..70 {
        open(&rig).write_all(b"1").unwrap();
        hot += rig.looks(1000).iter().filter(|look| look.hint.has(Hint::HOT)).count();
    }
    assert_eq!(hot, 2);
}

/// Opens a new file, writes to it, and renames it to `log`.
fn put_open_file(rig: &Rig, text: &str) -> File {
    let mut file = File::create(rig.at("next")).unwrap();
    file.write_all(text.as_bytes()).unwrap();
    rig.mv("next", "log");
    file
}

/// The contents that are reported within so many seconds.
fn contents_within(rig: &mut Rig, seconds: usize) -> Vec<String> {
    let looks = (0..seconds).flat_map(|_| rig.looks(1000));
    looks.filter(|it| matches!(it.seen, Seen::Small { .. })).map(|it| brief(&it.seen)).collect()
}

/// Source: the simulated folder, which got a file that had been open for 2 s.
#[test]
fn an_open_file_does_not_inherit_the_wait_of_the_one_whose_name_it_takes() {
    let mut rig = Rig::new();
    let _first = put_open_file(&rig, "first");
    assert_eq!(contents_within(&mut rig, 28), [""; 0]);
    let _second = put_open_file(&rig, "second");
    assert_eq!(contents_within(&mut rig, 28), [""; 0]);
    assert_eq!(contents_within(&mut rig, 5), ["second"]);
}

#[test]
fn a_name_that_open_files_keep_taking_is_still_seen_hot() {
    let mut rig = Rig::new();
    let mut seen = Vec::new();
    for number in 0..10 {
        let _open = put_open_file(&rig, &number.to_string());
        seen.extend(contents_within(&mut rig, 20));
    }
    assert_eq!(seen, ["4", "8"]);
}

/// The store may have dropped the first snapshot, and asks for the file until it has one.
#[test]
fn an_open_file_that_the_store_asks_for_is_seen_hot_again() {
    let mut rig = Rig::new();
    let mut file = File::create(rig.at("log")).unwrap();
    file.write_all(b"1").unwrap();
    let mut hot = 0;
    for _ in 0..70 {
        rig.now += Duration::from_secs(1);
        rig.watcher.answer(RelPath::new("log").unwrap(), rig.now);
        hot += rig.looks(0).iter().filter(|look| look.hint.has(Hint::HOT)).count();
    }
    assert_eq!(hot, 2);
}

/// Source: trap T7. If a file was reported while it was open, its deletion must be reported too.
#[test]
fn a_hot_file_that_is_deleted_is_told_to_be_gone() {
    let mut rig = Rig::new();
    let mut file = File::create(rig.at("log")).unwrap();
    file.write_all(b"1").unwrap();
    assert_eq!(rig.seen(1000), map(&[]));
    assert_eq!(rig.seen(31_000), map(&[("log", "1")]));
    fs::remove_file(rig.at("log")).unwrap();
    assert_eq!(rig.seen(1000), map(&[("log", "gone")]));
}

/// trap T16, T6: a hard link and an empty file get no close and are reported all the same. A link
/// has its content already, so a file written after it does not overtake it, such as a git ref
/// after its object (P10).
#[test]
fn what_appears_without_a_writer_is_seen_soon() {
    let mut rig = Rig::with(|folder| fs::write(folder.join("f"), "x").unwrap());
    fs::hard_link(rig.at("f"), rig.at("g")).unwrap();
    std::os::unix::fs::symlink("f", rig.at("l")).unwrap();
    let seen = rig.seen(0);
    assert!(seen.contains_key("l") && seen.get("g").is_some_and(|text| text == "x"), "{seen:?}");
    File::create(rig.at("empty")).unwrap();
    assert_eq!(rig.seen(0).get("empty").map(String::as_str), Some(""));
}

/// Only its change time tells such a file from a new one whose writer has yet to begin.
#[test]
fn an_empty_file_that_was_linked_here_is_seen_soon() {
    let mut rig = Rig::with(|folder| fs::write(folder.join("f"), "").unwrap());
    // The clock of the file system advances in ticks, and the link must come in a later one than the file.
    let changed = |name: &str| fs::metadata(rig.at(name)).unwrap().modified().unwrap();
    fs::write(rig.at("tick"), "x").unwrap();
    while changed("tick") <= changed("f") {
        fs::write(rig.at("tick"), "x").unwrap();
    }
    rig.seen(0);
    fs::hard_link(rig.at("f"), rig.at("g")).unwrap();
    assert_eq!(rig.seen(0).get("g").map(String::as_str), Some(""));
}

/// P11. A closed directory that is emptied and then opened to others shows nobody its old files:
/// deletions wait for each other, but not longer than for a new mode of a directory above them.
#[test]
fn what_went_from_a_directory_is_told_before_its_new_mode() {
    use std::os::unix::fs::PermissionsExt;

    let mut rig = Rig::with(|folder| {
        fs::create_dir_all(folder.join("d/e")).unwrap();
        fs::write(folder.join("d/e/secret"), "x").unwrap();
        fs::write(folder.join("other"), "x").unwrap();
    });
    fs::remove_file(rig.at("d/e/secret")).unwrap();
    fs::remove_file(rig.at("other")).unwrap();
    fs::set_permissions(rig.at("d"), fs::Permissions::from_mode(0o755)).unwrap();
    fs::set_permissions(rig.at("d"), fs::Permissions::from_mode(0o711)).unwrap();
    let paths = |looks: Vec<Observation>| -> Vec<_> {
        looks.into_iter().map(|look| look.path.to_string()).collect()
    };
    let mut told = paths(rig.looks(0));
    told.dedup();
    assert_eq!(told, ["d/e/secret", "d"], "the other waits for more");
    assert_eq!(paths(rig.looks(1_000)), ["other"]);
}

/// P10. The store must not propose the move before the deletion, which is reported later.
#[test]
fn the_move_of_a_directory_says_whether_deletions_in_it_are_still_to_come() {
    let mut rig = Rig::with(|folder| {
        fs::create_dir_all(folder.join("emptied/sub")).unwrap();
        fs::create_dir(folder.join("whole")).unwrap();
        fs::write(folder.join("emptied/sub/secret"), "x").unwrap();
        fs::write(folder.join("other"), "x").unwrap();
    });
    fs::remove_file(rig.at("other")).unwrap();
    fs::remove_file(rig.at("emptied/sub/secret")).unwrap();
    fs::rename(rig.at("emptied"), rig.at("one")).unwrap();
    fs::rename(rig.at("whole"), rig.at("two")).unwrap();
    let looks = rig.looks(0);
    let is_incomplete = |path: &str| {
        let look = looks.iter().find(|look| look.path.to_string() == path).expect(path);
        look.hint.has(Hint::INCOMPLETE)
    };
    assert_eq!((is_incomplete("one"), is_incomplete("two")), (true, false));
}

/// P10. Files in a new directory have no event, and yet they existed before the changes that came
/// after them.
#[test]
fn what_is_in_a_new_directory_is_told_before_what_came_later() {
    let mut rig = Rig::new();
    fs::create_dir_all(rig.at("objects/ab")).unwrap();
    fs::write(rig.at("objects/ab/cd"), "bytes").unwrap();
    fs::write(rig.at("ref"), "abcd").unwrap();
    std::thread::sleep(Duration::from_millis(20));
    fs::write(rig.at("objects/ab/later"), "bytes").unwrap();
    let paths: Vec<_> = rig.looks(0).into_iter().map(|look| look.path.to_string()).collect();
    assert_eq!(paths, ["objects", "objects/ab", "objects/ab/cd", "ref", "objects/ab/later"]);
}

/// trap T8: vim keeps a backup by renaming, tries `4913`, and holds a swap file.
#[test]
fn a_save_by_vim_is_one_replacement() {
    let mut rig = Rig::with(|folder| fs::write(folder.join("f"), "old").unwrap());
    let _swap = File::create(rig.at(".f.swp")).unwrap();
    assert!(rig.looks(500).is_empty());
    File::create(rig.at("4913")).unwrap();
    assert!(rig.looks(1).is_empty());
    fs::remove_file(rig.at("4913")).unwrap();
    rig.mv("f", "f~");
    assert!(rig.looks(1).is_empty(), "the file is not taken as gone");
    rig.write("f", "new");
    assert_eq!(rig.seen(1), map(&[("f", "new")]));
    fs::remove_file(rig.at("f~")).unwrap();
    fs::remove_file(rig.at(".f.swp")).unwrap();
    assert_eq!(rig.seen(3000), map(&[("f~", "gone")]));
}

/// trap T8: write beside, rename over: rsync, sed -i, git, most editors.
#[test]
fn a_save_by_rename_is_seen_under_its_final_name_only() {
    let mut rig = Rig::with(|folder| fs::write(folder.join("f"), "old").unwrap());
    for part in [".f.AbC123", "sedq7XkZ2", "f.tmp"] {
        rig.write(part, part);
        assert!(rig.looks(1).is_empty());
        rig.mv(part, "f");
        let looks = rig.looks(0);
        assert_eq!(looks.len(), 1);
        assert_eq!((looks[0].path.to_string(), brief(&looks[0].seen)), ("f".into(), part.into()));
    }
    assert!(rig.looks(5000).is_empty());
}

/// Trap T8: temporary files of editors, office programs, git and rsync are not reported; one that
/// lasts is an ordinary file after two seconds.
#[test]
fn passing_names_are_delayed_and_never_left_out() {
    let names = [".#f", ".~lock.f.odt#", "index.lock", ".f.AbC123", "4913", ".f.swp", "f~"];
    let mut rig = Rig::new();
    for name in names {
        if name == ".#f" {
            // The lock of emacs is a symlink that leads nowhere.
            std::os::unix::fs::symlink("somebody@host.1", rig.at(name)).unwrap();
        } else {
            rig.write(name, "passing");
        }
        assert_eq!(rig.seen(1_000), map(&[]), "{name}");
        fs::remove_file(rig.at(name)).unwrap();
    }
    assert_eq!(rig.seen(5_000), map(&[]), "gone before anybody looked");
    for name in names {
        rig.write(name, "lasting");
    }
    assert_eq!(rig.seen(1_900), map(&[]));
    let seen = rig.seen(200);
    assert_eq!(seen, names.map(|name| (name.to_owned(), "lasting".to_owned())).into());
}

/// trap T5: files that the daemon places itself are examined, but not read.
#[test]
fn a_file_moved_in_is_looked_at_only() {
    let mut rig = Rig::new();
    fs::write(rig.temp.path().join("outside/s"), "ours").unwrap();
    fs::rename(rig.temp.path().join("outside/s"), rig.at("f")).unwrap();
    assert_eq!(rig.seen(0), map(&[("f", "stat")]));
    fs::set_permissions(rig.at("f"), std::os::unix::fs::PermissionsExt::from_mode(0o600)).unwrap();
    assert_eq!(rig.seen(0), map(&[("f", "stat")]));
    rig.watcher.answer(RelPath::new("f").unwrap(), rig.now);
    assert_eq!(rig.seen(0), map(&[("f", "ours")]));
    rig.watcher.answer(RelPath::new("no/such").unwrap(), rig.now);
    assert_eq!(rig.seen(0), map(&[("no/such", "parent gone")]));
}

/// trap T6: if the store asks for a file during a write, the watcher reports it as busy and again
/// later.
#[test]
fn an_asked_open_file_is_answered_twice() {
    let mut rig = Rig::new();
    let file = File::create(rig.at("f")).unwrap();
    rig.pass(100);
    rig.watcher.answer(RelPath::new("f").unwrap(), rig.now);
    let looks = rig.looks(0);
    assert!(looks.len() == 1 && matches!(looks[0].seen, Seen::Busy(_)));
    assert!(looks[0].hint.has(Hint::ASKED));
    drop(file);
    assert_eq!(rig.seen(0), map(&[("f", "")]));
}

/// trap T11: a late write through an old descriptor is reported at the inode's current path.
#[test]
fn late_writes_in_quarantine_are_seen() {
    let mut rig = Rig::with(|folder| fs::write(folder.join("f"), "old").unwrap());
    let mut writer = OpenOptions::new().append(true).open(rig.at("f")).unwrap();
    fs::rename(rig.at("f"), rig.temp.path().join("quarantine/1.0")).unwrap();
    rig.pass(1000);
    writer.write_all(b"+late").unwrap();
    assert!(rig.looks(100).is_empty());
    drop(writer);
    let looks = rig.looks(0);
    assert_eq!(looks.len(), 1);
    assert_eq!((looks[0].place, looks[0].path.to_string()), (Place::Beside(0), "1.0".into()));
    assert_eq!(brief(&looks[0].seen), "old+late");
}

/// trap T20, T27, fault 46: a folder that is moved away or removed is not a mass deletion.
#[test]
fn the_end_of_the_folder_is_told() {
    // Its own descriptor keeps the inode alive, so the kernel sends no event for the folder itself.
    let mut rig = Rig::with(|folder| fs::write(folder.join("f"), "x").unwrap());
    fs::remove_dir_all(rig.at("")).unwrap();
    assert_eq!(rig.pass(1000), [Sighting::RootGone], "no delete is reported");
    let mut rig = Rig::new();
    fs::remove_dir(rig.at("")).unwrap();
    rig.watcher.check_root(rig.now).unwrap();
    assert_eq!(rig.pass(0), []);
    rig.check_root();
    assert_eq!(rig.pass(0), [Sighting::RootGone]);
}

/// trap T20, fault 46: another directory at its path is not the folder. When the folder is back,
/// all of it is walked, and nothing counts as deleted.
#[test]
fn a_folder_that_was_replaced_is_taken_up_again_when_it_is_back() {
    let mut rig = Rig::with(|folder| fs::write(folder.join("f"), "x").unwrap());
    let (folder, away) = (rig.at(""), rig.temp.path().join("moved"));
    fs::rename(&folder, &away).unwrap();
    assert!(rig.pass(0).contains(&Sighting::RootGone));
    fs::create_dir(&folder).unwrap();
    rig.check_root();
    assert_eq!(rig.pass(1000), [], "told once, and the other one is nobody's business");
    fs::write(away.join("g"), "made meanwhile").unwrap();
    fs::remove_dir(&folder).unwrap();
    fs::rename(&away, &folder).unwrap();
    rig.check_root();
    let told = rig.pass(1000);
    assert_eq!(told.first(), Some(&Sighting::RootBack), "{told:?}");
    let done = Sighting::WalkDone { top: RelPath::root(), complete: true };
    assert!(told.contains(&done), "{told:?}");
    assert!(
        !told.iter().any(|told| matches!(told, Sighting::Saw(look) if look.seen == Seen::Gone))
    );
}

/// trap T20: a directory above was renamed, which has no event.
#[test]
fn a_folder_that_went_with_the_directory_above_is_missed() {
    let above = tempfile::tempdir().unwrap();
    fs::create_dir_all(above.path().join("a/folder")).unwrap();
    let now = pickbox_support::clock::now();
    let folder = Folder::open(&above.path().join("a/folder")).unwrap();
    let watcher = Watcher::open(folder, Vec::new(), WatchOptions::default(), now).unwrap();
    let mut rig = Rig { temp: above, watcher, now, _no_forks: NoForks::hold() };
    rig.pass(0);
    fs::rename(rig.temp.path().join("a"), rig.temp.path().join("b")).unwrap();
    rig.check_root();
    assert_eq!(rig.pass(0), [Sighting::RootGone]);
}

/// trap T20: the store learns when it has all deletions that belong together.
#[test]
fn deletes_that_go_together_are_told_to_be_all() {
    let mut rig = Rig::with(|folder| {
        for name in ["a", "b", "c"] {
            fs::write(folder.join(name), name).unwrap();
        }
    });
    let mut told = Vec::new();
    for name in ["a", "b", "c"] {
        fs::remove_file(rig.at(name)).unwrap();
    }
    while rig.watcher.drain(rig.now).unwrap() == Drained::More {}
    rig.now += Duration::from_millis(250);
    while rig.watcher.hand_on(rig.now) {
        rig.watcher.report_deletions_complete();
        told.extend(rig.watcher.outbox.drain(..));
    }
    assert_eq!(told.len(), 4, "{told:?}");
    assert_eq!(told.last(), Some(&Sighting::DeletionsComplete), "{told:?}");
    // During a walk the deletions are not complete.
    fs::write(rig.at("d"), "d").unwrap();
    rig.watcher.walks.request(RelPath::root());
    rig.now += Duration::from_millis(200);
    let mut listed = Vec::new();
    while rig.watcher.step_walk(1, rig.now) || rig.watcher.hand_on(rig.now) {
        rig.watcher.report_deletions_complete();
        listed.extend(rig.watcher.outbox.drain(..));
    }
    rig.watcher.report_deletions_complete();
    listed.extend(rig.watcher.outbox.drain(..));
    let done = Sighting::WalkDone { top: RelPath::root(), complete: true };
    assert_eq!(listed[listed.len() - 2..], [done, Sighting::DeletionsComplete], "{listed:?}");
    assert_eq!(
        listed.iter().filter(|told| **told == Sighting::DeletionsComplete).count(),
        1,
        "{listed:?}"
    );
}

/// trap T4, fault 54: directories without a watch are listed regularly instead, and counted.
#[test]
fn without_watches_directories_are_swept() {
    let mut rig = Rig::with(|folder| fs::create_dir_all(folder.join("a/b")).unwrap());
    rig.unwatch("a/b");
    rig.write("a/b/f", "unseen");
    assert!(rig.looks(1000).is_empty());
    assert_eq!(rig.watcher.counts().unwatched, 1);
    let sightings = rig.pass(30_000);
    let listed = sightings.iter().any(|s| {
        matches!(s, Sighting::Listed { dir, names, .. } if dir.to_string() == "a/b" && names.len() == 1)
    });
    assert!(listed, "{sightings:?}");
    assert_eq!(rig.watcher.counts().unwatched, 0, "there was room again");
}

/// fault 50: a directory that may not be read is reported, not taken as empty.
#[test]
fn what_cannot_be_listed_is_named() {
    // Root may read everything, so another mount is used as the directory that cannot be entered.
    let now = pickbox_support::clock::now();
    let folder = Folder::open(std::path::Path::new("/")).unwrap();
    let mut watcher = Watcher::open(folder, Vec::new(), WatchOptions::default(), now).unwrap();
    let root = watcher.root().unwrap();
    let name = pickbox_types::name::Name::new("proc").unwrap();
    watcher.push_fresh(crate::tree::Key { dir: root, name }, crate::lane::EnterReason::Appeared);
    watcher.step_fresh(10, now);
    let dir = RelPath::new("proc").unwrap();
    let errno = rustix::io::Errno::XDEV;
    assert_eq!(watcher.outbox.pop_front(), Some(Sighting::Unlisted { dir, errno }));
}

#[test]
fn a_directory_that_shows_only_names_cannot_be_listed() {
    let mut rig = Rig::new();
    rig.mkdir("d");
    rig.write("d/f", "text");
    let set_mode =
        |rig: &Rig, mode| fs::set_permissions(rig.at("d"), fs::Permissions::from_mode(mode));
    set_mode(&rig, 0o400).unwrap();
    // Capabilities belong to a thread (capabilities(7)). Without them the mode binds root too.
    let unprivileged = || {
        let mut sets = rustix::thread::capabilities(None).unwrap();
        sets.effective = rustix::thread::CapabilitySet::empty();
        rustix::thread::set_capabilities(None, sets).unwrap();
        rig.pass(0)
    };
    let sightings = std::thread::scope(|scope| scope.spawn(unprivileged).join().unwrap());
    set_mode(&rig, 0o700).unwrap();
    let (dir, errno) = (RelPath::new("d").unwrap(), rustix::io::Errno::ACCESS);
    assert!(sightings.contains(&Sighting::Unlisted { dir, errno }), "{sightings:?}");
    assert!(!sightings.iter().any(|it| matches!(it, Sighting::Listed { .. })), "{sightings:?}");
}

/// Runs one ignored test of this program in a user namespace with its own inotify limit. This needs
/// no privileges and affects no other program. False if the host forbids such namespaces.
fn in_a_namespace(limit: &str, test: &str) -> bool {
    let script = format!("echo {limit} && exec \"$0\" --ignored --exact tests::{test}");
    let program = std::env::current_exe().unwrap();
    let unshare = |script: &str| {
        let mut command = std::process::Command::new("unshare");
        crate::forks::output(command.args(["-Ur", "sh", "-c", script]).arg(&program))
    };
    if !unshare("true").is_ok_and(|output| output.status.success()) {
        println!("skipped: no user namespaces here: {test} was not run");
        return false;
    }
    let output = unshare(&script).unwrap();
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success() && said.contains("1 passed"), "{said}{output:?}");
    true
}

/// trap T4, fault 54 (I2): the sixth directory gets no watch, and its files are found all the same.
#[test]
fn at_the_limit_of_watches_the_rest_is_swept() {
    in_a_namespace("5 > /proc/sys/user/max_inotify_watches", "with_five_watches");
}

#[test]
#[ignore = "runs within at_the_limit_of_watches_the_rest_is_swept"]
fn with_five_watches() {
    let mut rig = Rig::with(|folder| {
        for at in 0..6 {
            fs::create_dir_all(folder.join(format!("d{at}/in"))).unwrap();
        }
    });
    let counts = rig.watcher.counts();
    assert_eq!((counts.watches.needed, counts.watches.used, counts.watches.limit), (14, 5, 5));
    assert_eq!(counts.unwatched, 9);
    // The exact text of `STATUS` and the log.
    let alarm = "the folder needs 14 inotify watches but has only 5, because all programs of this user \
        share a limit of 5; the other directories are scanned every 30 s. To watch all of them, \
        run: sysctl -w user.max_inotify_watches=524288; \
        to keep the setting after a reboot: echo user.max_inotify_watches=524288 >> /etc/sysctl.d/60-pickbox-host.conf";
    assert_eq!(counts.watches.to_string(), alarm);
    for at in 0..6 {
        rig.write(&format!("d{at}/in/f"), "x");
    }
    let soon = rig.looks(1000).len();
    assert!(soon < 6, "not all are watched");
    let later: BTreeSet<_> = rig.looks(30_000).into_iter().map(|look| look.path).collect();
    let files = later.iter().filter(|path| path.as_bytes().ends_with(b"/f")).count();
    assert!(files + soon >= 6, "{later:?}");
    for at in 0..6 {
        fs::remove_dir_all(rig.at(&format!("d{at}"))).unwrap();
    }
    rig.pass(1000);
    rig.pass(30_000);
    assert_eq!(rig.watcher.counts().unwatched, 0, "directories that are gone need no sweep");
    rig.mkdir("again");
    rig.pass(0);
    assert_eq!(rig.watches(), 3);
}

/// trap T4, fault 55 (I2): a clear error with the command that helps, not "too many open files".
#[test]
fn without_an_instance_the_error_says_what_to_do() {
    in_a_namespace("0 > /proc/sys/user/max_inotify_instances", "with_no_instance");
}

#[test]
#[ignore = "runs within without_an_instance_the_error_says_what_to_do"]
fn with_no_instance() {
    let temp = tempfile::tempdir().unwrap();
    let folder = Folder::open(temp.path()).unwrap();
    let error =
        Watcher::open(folder, Vec::new(), WatchOptions::default(), pickbox_support::clock::now())
            .unwrap_err();
    assert!(error.to_string().contains("sysctl -w fs.inotify.max_user_instances="), "{error}");
}

fn ignored(text: &str) -> Arc<Ignored> {
    let rules = Arc::new(Rules::parse(text.as_bytes()));
    Arc::new(Ignored::new([(RelPath::root(), rules)].into()))
}

/// Trap T4: ignored directories get no watch, existing watches are removed, and set again later.
#[test]
fn ignored_directories_take_no_watch() {
    let mut rig = Rig::with(|folder| {
        fs::create_dir_all(folder.join("deps/a/b")).unwrap();
        fs::create_dir_all(folder.join("src")).unwrap();
    });
    let all = rig.watches();
    rig.watcher.ignore(ignored("deps/\n*.o\n"));
    rig.pass(0);
    assert_eq!(rig.watches(), all - 3);
    rig.mkdir("src/deps/x/y");
    rig.write("deps/a/f", "x");
    rig.write("src/f.o", "x");
    rig.write("src/f.c", "x");
    let seen = rig.seen(2000);
    assert_eq!(rig.watches(), all - 3, "not for a new one either");
    assert_eq!(seen.get("src/f.c").unwrap(), "x");
    assert!(!seen.keys().any(|path| path.contains("f.o") || path.contains("deps/")), "{seen:?}");
    rig.watcher.ignore(Arc::default());
    rig.watcher.walks.request(RelPath::root());
    let seen = rig.seen(2000);
    assert_eq!(rig.watches(), all + 3);
    assert!(seen.contains_key("deps/a/f") && seen.contains_key("src/f.o"), "{seen:?}");
}

/// Trap T12: the deletion of a directory may wait for the last ignored file in it.
#[test]
fn that_an_ignored_thing_went_is_told() {
    let mut rig = Rig::new();
    rig.watcher.ignore(ignored("*.o\n"));
    rig.write("a.o", "x");
    assert_eq!(rig.seen(2000), map(&[]));
    fs::remove_file(rig.at("a.o")).unwrap();
    assert_eq!(rig.seen(2000), map(&[("a.o", "gone")]));
}

/// A directory that is moved to an ignored place is left alone from then on, and one that is moved
/// out counts as new.
#[test]
fn a_directory_moves_over_the_border() {
    let mut rig = Rig::with(|folder| fs::create_dir_all(folder.join("a/b")).unwrap());
    rig.watcher.ignore(ignored("out/\n"));
    let all = rig.watches();
    rig.mv("a", "out");
    rig.pass(2000);
    assert_eq!(rig.watches(), all - 2);
    rig.write("out/b/f", "x");
    rig.mv("out", "in");
    let seen = rig.seen(2000);
    assert_eq!(rig.watches(), all);
    assert!(seen.contains_key("in/b/f"), "{seen:?}");
}

/// The rules of a directory are reported right after it, before its other entries, since they
/// decide about these. Files that a program writes after the rules are reported after them.
#[test]
fn rules_are_told_first() {
    let first_file = |sightings: Vec<Sighting>| {
        let looks = sightings.into_iter().flat_map(Sighting::into_looks);
        let mut files = looks.filter(|look| !matches!(look.seen, Seen::Directory(_)));
        files.next().unwrap().path.to_string()
    };
    let mut rig = Rig::new();
    for name in [".a", "b.o", IGNORE_FILE, "z"] {
        rig.write(name, "*.o\n");
    }
    assert_eq!(first_file(rig.pass(0)), IGNORE_FILE, "written together");
    rig.watcher.walks.request(RelPath::root());
    assert_eq!(first_file(rig.pass(20_000)), IGNORE_FILE, "walked");
    rig.mkdir("../outside/d");
    fs::write(rig.at("../outside/d/a.o"), "x").unwrap();
    fs::write(rig.at("../outside/d/.pickboxignore"), "*.o").unwrap();
    rig.mv("../outside/d", "d");
    assert_eq!(first_file(rig.pass(0)), "d/.pickboxignore", "appeared");
}

/// Source: vsftpd opens with `O_NONBLOCK` for each append, and a lease answers that with `EAGAIN`.
#[test]
fn without_fanotify_no_open_of_a_file_that_keeps_being_appended_to_fails() {
    use rustix::fs::{Mode, OFlags};
    pickbox_fs::writers::refuse_fanotify();
    let mut rig = Rig::with(|folder| fs::write(folder.join("f"), "x").unwrap());
    let (path, flags) = (rig.at("f"), OFlags::WRONLY | OFlags::APPEND | OFlags::NONBLOCK);
    let append = || {
        let opened = rustix::fs::open(&path, flags, Mode::empty());
        opened.map(|fd| File::from(fd).write_all(b"x").unwrap())
    };
    let failures = std::thread::scope(|scope| {
        let client = scope.spawn(|| (0..30_000).filter(|_| append().is_err()).count());
        while !client.is_finished() {
            rig.pass(0);
        }
        client.join().unwrap()
    });
    assert_eq!(failures, 0);
}

/// trap T6
#[test]
fn without_fanotify_a_file_is_not_read_while_its_next_writer_has_it() {
    pickbox_fs::writers::refuse_fanotify();
    let mut rig = Rig::new();
    rig.write("f", "first");
    rig.watcher.drain(rig.now).unwrap();
    let mut writer = File::create(rig.at("f")).unwrap();
    writer.write_all(b"half").unwrap();
    assert!(rig.watcher.hand_on(rig.now) && rig.watcher.outbox.is_empty());
    for ms in [20, 1_000] {
        assert!(rig.looks(ms).is_empty(), "{ms}");
    }
    drop(writer);
    let looks = rig.looks(0);
    assert!(
        matches!(&looks[..], [Observation { seen: Seen::Small { data, .. }, .. }] if data == b"half")
    );
}
