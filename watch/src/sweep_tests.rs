//! Changes without an event, which are found by regular checks. As in `tests`, the test moves the
//! clock.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::time::Duration;

use pickbox_fs::Folder;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::observation::{Hint, Observation, Question, Sighting};

use crate::barriers::{Asks, Barriers};
use crate::hot::{HotPolicy, HotRules};
use crate::linked::LINKED_EVERY;
use crate::tests::{Rig, brief};
use crate::watcher::{WatchOptions, Watcher};

fn options(scan_every: Option<u64>, hot: &[&str]) -> WatchOptions {
    let hot = HotRules::parse(hot.iter().copied()).unwrap();
    WatchOptions { scan_every: scan_every.map(Duration::from_secs), hot }
}

/// Writes to a file of the folder without an event inside: through a descriptor that was opened by
/// a name outside, which is gone by now. A write through `mmap` has no event either, and also
/// changes the file's times.
fn write_silently(rig: &mut Rig, path: &str, text: &str) {
    let outside = rig.at("../outside/name");
    fs::hard_link(rig.at(path), &outside).unwrap();
    let mut file = OpenOptions::new().append(true).open(&outside).unwrap();
    fs::remove_file(outside).unwrap();
    rig.pass(1000);
    file.write_all(text.as_bytes()).unwrap();
}

/// Source: the simulated folder, in which one directory was listed 211 times.
#[test]
fn a_directory_that_appears_again_and_again_is_queued_once() {
    let mut rig = Rig::new();
    for _ in 0..20 {
        rig.mkdir("new");
        fs::remove_dir(rig.at("new")).unwrap();
    }
    rig.mkdir("new");
    rig.write("new/file", "text");
    rig.watcher.drain(rig.now).unwrap();
    assert_eq!(rig.watcher.fresh.len(), 1);
    assert_eq!(rig.seen(1000)["new/file"], "text");
}

/// Source: trap T7, fault 59. The full scan finds changes without an event within its interval.
#[test]
fn the_full_scan_finds_what_raised_no_event() {
    let mut rig = Rig::with_options(options(Some(3600), &[]), |_| {});
    rig.write("f", "one");
    rig.pass(0);
    write_silently(&mut rig, "f", " two");
    let size = |rig: &mut Rig, ms| {
        let mut looks = rig.looks(ms).into_iter().filter(|look| look.path.as_bytes() == b"f");
        looks.next_back().and_then(|look| look.seen.stat().map(|stat| stat.size))
    };
    assert_eq!(size(&mut rig, 2_000_000), None, "nobody says so");
    assert_eq!(size(&mut rig, 1_600_000), Some(7), "an hour after the start");
    let mut rig = Rig::with_options(options(None, &[]), |_| {});
    rig.write("f", "one");
    rig.pass(0);
    write_silently(&mut rig, "f", " two");
    assert_eq!(size(&mut rig, 100_000_000), None, "the scan is off");
}

/// Source: trap T22. Nobody waits for a scan without a known reason, and a walk that is needed
/// interrupts it.
#[test]
fn a_scan_is_nothing_that_is_pending_and_gives_way() {
    let mut rig = Rig::with_options(options(Some(100), &[]), |folder| {
        for at in 0..50 {
            fs::create_dir_all(folder.join(format!("d{at}/in"))).unwrap();
        }
    });
    let started = |sightings: &[Sighting]| {
        sightings.iter().filter(|s| matches!(s, Sighting::WalkStarted(_))).count()
    };
    rig.now += Duration::from_secs(100);
    rig.watcher.step_walk(1, rig.now);
    rig.watcher.step_walk(20, rig.now);
    assert_eq!(started(rig.watcher.outbox.make_contiguous()), 1);
    assert_eq!(rig.watcher.counts().walks, 0, "nobody waits for it");
    rig.watcher.lost_events();
    let sightings = rig.pass(0);
    assert_eq!(started(&sightings), 2, "the needed walk did not wait for the scan");
    let done = sightings.iter().filter(|s| matches!(s, Sighting::WalkDone { .. })).count();
    assert_eq!(done, 1, "the scan was given up");
    let top = rig.watcher.root().unwrap();
    let held = rig.watcher.tree.get(top).unwrap().hold_count();
    assert_eq!(held, 50, "by what hangs on it alone");
}

/// Source: trap T16 (measured: a write through a name outside raises no event inside).
#[test]
fn a_write_through_a_name_outside_is_found_within_seconds() {
    let mut rig = Rig::new();
    rig.write("f", "one");
    fs::hard_link(rig.at("f"), rig.at("../outside/f")).unwrap();
    rig.pass(1000);
    assert_eq!(rig.watcher.counts().linked, 1);
    fs::write(rig.at("../outside/f"), "two").unwrap();
    let every = u64::try_from(LINKED_EVERY.as_millis()).unwrap();
    let looks = rig.looks(every);
    let last = looks.last().map(|look| (look.path.to_string(), brief(&look.seen)));
    assert_eq!(last, Some(("f".to_owned(), "two".to_owned())));
    assert!(rig.looks(every).is_empty(), "and once only");
    fs::remove_file(rig.at("../outside/f")).unwrap();
    rig.pass(every);
    assert_eq!(rig.watcher.counts().linked, 0, "one name needs no sweep");
}

#[test]
fn a_link_is_reported_after_all_files_of_a_release_that_was_moved_in() {
    let mut rig = Rig::new();
    for number in 0..900 {
        let directory = rig.at(&format!("../outside/release/{}", number % 3));
        fs::create_dir_all(&directory).unwrap();
        fs::write(directory.join(number.to_string()), "page").unwrap();
    }
    rig.pass(1000);
    fs::rename(rig.at("../outside/release"), rig.at("r2")).unwrap();
    std::os::unix::fs::symlink("r2", rig.at("link")).unwrap();
    fs::rename(rig.at("link"), rig.at("current")).unwrap();
    let looks = [rig.looks(1), rig.looks(1000)].concat();
    let before = looks.iter().take_while(|look| look.path.to_string() != "current");
    assert_eq!(before.filter(|look| brief(&look.seen) == "page").count(), 900);
    assert!(looks.iter().any(|look| look.path.to_string() == "current"));
}

/// A file gets a second name and is written through it, and another file takes that name, all
/// before it is examined.
#[test]
fn a_write_through_a_name_that_nobody_saw_is_found_by_a_flush() {
    let mut rig = Rig::new();
    rig.write("a", "one");
    fs::create_dir(rig.at("d")).unwrap();
    rig.write("d/a", "one");
    rig.pass(1000);
    for at in ["", "d/"] {
        let [file, second, new] = ["a", "c", "c.new"].map(|name| rig.at(&format!("{at}{name}")));
        for end in ["replaced", "deleted"] {
            let text = format!("{at}{end}");
            fs::hard_link(&file, &second).unwrap();
            fs::write(&second, &text).unwrap();
            if end == "replaced" {
                fs::write(&new, "another").unwrap();
                fs::rename(&new, &second).unwrap();
            } else {
                fs::remove_file(&second).unwrap();
            }
            let path = format!("{at}a");
            let is_told =
                |looks: Vec<Observation>| looks.iter().any(|l| l.path.to_string() == path);
            assert!(!is_told(rig.looks(1000)), "no event tells");
            rig.watcher.walk_soon(rig.now);
            assert!(is_told(rig.looks(1000)), "{text}");
            let _ = fs::remove_file(&second);
            rig.pass(1000);
        }
    }
}

/// The first name is in another directory, and the second one is renamed before it goes.
#[test]
fn a_write_through_a_passing_name_elsewhere_is_found_by_a_flush() {
    let mut rig = Rig::new();
    fs::create_dir(rig.at("d")).unwrap();
    rig.write("d/a", "one");
    rig.pass(1000);
    fs::hard_link(rig.at("d/a"), rig.at("e")).unwrap();
    rig.write("e", "another");
    fs::rename(rig.at("e"), rig.at("e~")).unwrap();
    rig.write("e", "new");
    fs::remove_file(rig.at("e~")).unwrap();
    rig.pass(1000);
    rig.watcher.walk_soon(rig.now);
    assert!(rig.looks(1000).iter().any(|look| look.path.to_string() == "d/a"));
}

/// Source: trap T16. Files with several names at the start are found by the walk; deleted ones are
/// dropped.
#[test]
fn files_with_several_names_are_known_from_the_start() {
    let mut rig = Rig::with(|folder| {
        for at in 0..200 {
            fs::create_dir_all(folder.join(format!("d{}", at % 7))).unwrap();
            let path = folder.join(format!("d{}/f{at}", at % 7));
            fs::write(&path, "x").unwrap();
            fs::hard_link(path, folder.join(format!("../outside/f{at}"))).unwrap();
        }
    });
    assert_eq!(rig.watcher.counts().linked, 200);
    for at in [0, 63, 64, 65, 199] {
        fs::write(rig.at(&format!("../outside/f{at}")), "changed").unwrap();
    }
    let changed = rig.looks(3000).into_iter().filter(|look| brief(&look.seen) == "changed");
    assert_eq!(changed.count(), 5, "over all slices");
    for at in 0..7 {
        fs::remove_dir_all(rig.at(&format!("d{at}"))).unwrap();
    }
    rig.pass(1000);
    rig.pass(3000);
    assert_eq!(rig.watcher.counts().linked, 0);
    // The directories are looked for a few more times.
    for _ in 0..10 {
        rig.pass(1000);
    }
    let root = rig.watcher.root().unwrap();
    assert_eq!(rig.watcher.tree.get(root).unwrap().hold_count(), 0);
}

/// Source: trap T7.
#[test]
fn a_file_that_stays_open_is_left_alone_where_a_rule_says_so() {
    let mut rig = Rig::with_options(options(None, &["*.db=skip"]), |_| {});
    let mut append = ["x.db", "x.log"].map(|name| {
        let mut file = OpenOptions::new().create(true).append(true).open(rig.at(name)).unwrap();
        file.write_all(b"1").unwrap();
        file
    });
    let mut hot = Vec::new();
    for _ in 0..60 {
        hot.extend(rig.looks(1000).into_iter().map(|look| look.path.to_string()));
    }
    assert_eq!(hot, ["x.log"]);
    let counts = rig.watcher.counts();
    let open = |at: usize| (counts.open_files[at].path.to_string(), counts.open_files[at].policy);
    assert_eq!(open(0), ("x.log".to_owned(), HotPolicy::Snapshot), "hot ones come first");
    assert_eq!(open(1), ("x.db".to_owned(), HotPolicy::Skip));
    assert_eq!((counts.hot, counts.open_for_writing), (1, 2));
    append[0].write_all(b"2").unwrap();
    drop(append);
    let looks = rig.looks(0);
    let seen = looks.iter().find(|look| look.path.as_bytes() == b"x.db").unwrap();
    assert_eq!((brief(&seen.seen), seen.hint.has(Hint::HOT)), ("12".to_owned(), false));
    assert!(rig.watcher.counts().open_files.is_empty());
}

/// Source: trap T27, fault 51. `/` has mounts below it on any Linux.
#[test]
fn mounts_below_the_folder_are_named_and_not_entered() {
    let now = pickbox_support::clock::now();
    let folder = Folder::open(std::path::Path::new("/")).unwrap();
    let mut watcher = Watcher::open(folder, Vec::new(), options(None, &[]), now).unwrap();
    let dir = watcher.root().unwrap();
    let key = crate::tree::Key { dir, name: Name::new("proc").unwrap() };
    watcher.push_fresh(key.clone(), crate::lane::EnterReason::Appeared);
    watcher.step_fresh(10, now);
    let notices = watcher.counts().notices;
    assert!(
        notices.contains(
            &"proc: another file system is mounted there, and is not replicated".to_owned()
        )
    );
    assert!(watcher.tree.child(key.dir, &key.name).is_none(), "it is not entered");
    assert_eq!(watcher.counts().alarms, Vec::<String>::new());
}

/// Source: trap T4, fault 54: STATUS shows the missing watches and the command that helps, as long
/// as they are missing.
#[test]
fn missing_watches_are_an_alarm() {
    let mut rig = Rig::with(|folder| fs::create_dir_all(folder.join("a")).unwrap());
    assert_eq!(rig.watcher.counts().alarms, Vec::<String>::new());
    rig.unwatch("a");
    let alarms = rig.watcher.counts().alarms;
    let words = ["needs 3 inotify watches", "run: sysctl -w fs.inotify.max_user_watches="];
    assert!(alarms.len() == 1 && words.iter().all(|word| alarms[0].contains(word)), "{alarms:?}");
    rig.pass(30_000);
    assert_eq!(rig.watcher.counts().alarms, Vec::<String>::new(), "there was room again");
}

/// Each flush asks for a sweep, and here they come faster than sweeps end.
#[test]
fn a_flush_waits_for_its_own_sweep_and_for_no_later_one() {
    let mut rig = Rig::with(|folder| {
        for at in 0..20 {
            fs::create_dir(folder.join(format!("d{at}"))).unwrap();
            fs::write(folder.join(format!("d{at}/f")), "one").unwrap();
        }
    });
    write_silently(&mut rig, "d0/f", " two");
    let (mut barriers, mut sightings, now) = (Barriers::default(), Vec::new(), rig.now);
    for id in 0..500 {
        rig.watcher.doubted.extend(rig.watcher.root());
        barriers.flush(Question::Flush(id), &mut rig.watcher, now);
        rig.watcher.step_walk(1, now);
        rig.watcher.hand_on(now);
        sightings.extend(rig.watcher.outbox.drain(..));
        barriers.pass(&mut rig.watcher, Asks::Done, now);
    }
    let answer = sightings.iter().position(|it| matches!(it, Sighting::Flushed(_))).unwrap();
    assert!(format!("{:?}", &sightings[..answer]).contains("size: 7"), "the write comes first");
}

/// The watch stays with the former directory, and no event tells of the rename.
#[test]
fn a_sweep_enters_a_directory_that_replaced_a_watched_one() {
    let mut rig = Rig::with(|folder| fs::create_dir_all(folder.join("a/e")).unwrap());
    rig.unwatch("a");
    fs::rename(rig.at("a/e"), rig.at("../outside/e")).unwrap();
    rig.mkdir("a/e");
    rig.write("a/e/f", "new");
    assert_eq!(rig.seen(30_000).get("a/e/f").map(String::as_str), Some("new"));
}

/// The store asks again whenever it hears of a directory that it cannot remove.
#[test]
fn requests_for_a_directory_do_not_starve_its_entries() {
    let mut rig = Rig::with(|folder| fs::create_dir(folder.join("d")).unwrap());
    rig.write("d/f~", "backup");
    assert!(rig.looks(0).is_empty(), "a temporary name waits");
    rig.now += crate::dirty::TRANSIENT_WAIT * 2;
    for _ in 0..3 {
        rig.watcher.answer(RelPath::new("d").unwrap(), rig.now);
        rig.watcher.hand_on(rig.now);
    }
    let looks = rig.watcher.outbox.drain(..).flat_map(Sighting::into_looks);
    let paths: Vec<_> = looks.map(|look| look.path.to_string()).collect();
    assert_eq!(paths, ["d", "d/f~", "d", "d"]);
}
