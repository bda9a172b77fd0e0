//! What a directory holds is not known before it was listed where it is.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use pickbox_types::name::Name;
use pickbox_types::observation::{Hint, Observation, Place, Seen, Sighting};
use rustix::thread::{CapabilitySet, CapabilitySets, capabilities, set_capabilities};

use super::fleet::{Fleet, rel, share};
use crate::engine::ports::WatchRequest;

fn left_out(fleet: &mut Fleet) -> Vec<String> {
    fleet.hosts[0].engine().sightings.left_out.iter().map(|(path, _)| path.to_string()).collect()
}

fn saw(path: &str, seen: Seen) -> Sighting {
    let (place, path, hint) = (Place::Folder, rel(path), Hint::SCANNED);
    Sighting::Saw(Observation { place, path, dir_ino: 0, seen, hint })
}

fn mkdir(fleet: &mut Fleet, path: &str) {
    fs::create_dir_all(fleet.hosts[0].path(path)).unwrap();
    fleet.look(0);
    fleet.settle();
}

fn cannot_be_listed(fleet: &mut Fleet, path: &str) {
    let (dir, errno) = (rel(path), rustix::io::Errno::ACCESS);
    fleet.sight(0, Sighting::Unlisted { dir, errno });
    assert_eq!(left_out(fleet), [path]);
}

fn exchange(fleet: &Fleet, one: &str, other: &str) {
    let path = |name: &str| fleet.hosts[0].path(name);
    fs::rename(path(one), path("between")).unwrap();
    fs::rename(path(other), path(one)).unwrap();
    fs::rename(path("between"), path(other)).unwrap();
}

/// Trap T28: what a look tells that is older than a directory, or that failed, says nothing of what the
/// directory holds.
#[test]
fn a_stale_look_does_not_make_up_for_a_list() {
    let mut fleet = Fleet::new(1);
    std::os::unix::fs::symlink("there", fleet.hosts[0].path("d")).unwrap();
    let link = fleet.see(0, &rel("d")).unwrap();
    fs::remove_file(fleet.hosts[0].path("d")).unwrap();
    mkdir(&mut fleet, "d");
    cannot_be_listed(&mut fleet, "d");
    let errno = rustix::io::Errno::ACCESS;
    for look in [link, saw("d", Seen::Gone), saw("d", Seen::Unreadable(errno))] {
        fleet.tell(0, look);
        let now = fleet.see(0, &rel("d")).unwrap();
        fleet.tell(0, now);
        assert_eq!(left_out(&mut fleet), ["d"]);
    }
    fleet.sight(0, Sighting::Listed { dir: rel("d"), ino: 0, names: Vec::<Name>::new() });
    assert!(left_out(&mut fleet).is_empty());
}

/// The file is ignored, and the directory that had its name was not. Either the file is reported, or only its name.
#[test]
fn a_failed_list_is_forgotten_when_an_ignored_file_takes_a_name_above_it() {
    for is_reported in [true, false] {
        let mut fleet = Fleet::new(1);
        share(&mut fleet, 0, ".pickboxignore", "/d\n!/d/\n");
        fleet.hosts[0].write("d", "ignored");
        cannot_be_listed(&mut fleet, "d/e");
        let sighting = if is_reported {
            fleet.see(0, &rel("d")).unwrap()
        } else {
            let names = rel(".pickboxignore/d").names().collect();
            Sighting::Listed { dir: rel(""), ino: 0, names }
        };
        fleet.tell(0, sighting);
        assert!(left_out(&mut fleet).is_empty(), "{is_reported}");
    }
}

/// The watcher does not enter it again, so no list would end the report.
#[test]
fn a_rule_for_directories_ends_the_report_of_a_failed_list() {
    let mut fleet = Fleet::new(1);
    mkdir(&mut fleet, "d");
    cannot_be_listed(&mut fleet, "d");
    fleet.hosts[0].write(".pickboxignore", "d/\n");
    let rules = fleet.see(0, &rel(".pickboxignore")).unwrap();
    fleet.tell(0, rules);
    fleet.settle();
    assert!(left_out(&mut fleet).is_empty());
    fleet.sight(0, Sighting::Unlisted { dir: rel("d"), errno: rustix::io::Errno::ACCESS });
    assert!(left_out(&mut fleet).is_empty(), "the watcher had not heard of the rule yet");
}

/// What stands in the place of a directory that could not be listed needs no list.
#[test]
fn what_is_no_directory_any_more_is_not_waited_for() {
    for text in [None, Some("a file")] {
        let mut fleet = Fleet::new(1);
        mkdir(&mut fleet, "d");
        cannot_be_listed(&mut fleet, "d");
        fs::remove_dir(fleet.hosts[0].path("d")).unwrap();
        if let Some(text) = text {
            fleet.hosts[0].write("d", text);
        }
        let look = fleet.see(0, &rel("d")).unwrap();
        fleet.tell(0, look);
        assert!(left_out(&mut fleet).is_empty(), "{text:?}");
        fleet.settle();
        fleet.assert_same();
    }
}

/// Nor does what was below it.
#[test]
fn what_was_below_what_is_no_directory_any_more_is_not_waited_for() {
    let mut fleet = Fleet::new(1);
    share(&mut fleet, 0, "d", "a file");
    cannot_be_listed(&mut fleet, "d/x");
    fleet.tell(0, saw("d/x", Seen::ParentGone));
    assert!(left_out(&mut fleet).is_empty());
    cannot_be_listed(&mut fleet, "d/x");
    let look = fleet.see(0, &rel("d")).unwrap();
    fleet.tell(0, look);
    assert!(left_out(&mut fleet).is_empty());
}

/// Trap T3: a directory took the place of another one, which goes half a second later. What is left out
/// below is in the new one.
#[test]
fn a_directory_that_lost_its_name_takes_nothing_along() {
    let mut fleet = Fleet::new(1);
    mkdir(&mut fleet, "d");
    mkdir(&mut fleet, "e/x");
    cannot_be_listed(&mut fleet, "e/x");
    fs::remove_dir(fleet.hosts[0].path("d")).unwrap();
    fs::rename(fleet.hosts[0].path("e"), fleet.hosts[0].path("d")).unwrap();
    let look = fleet.see_moved(0, &rel("d")).unwrap();
    fleet.tell(0, look);
    assert_eq!(left_out(&mut fleet), ["d/x"]);
    fleet.settle();
    assert_eq!(left_out(&mut fleet), ["d/x"]);
    fleet.assert_same();
}

/// Trap T3: a directory was taken for a file, found at another name and moved on before it was listed there.
#[test]
fn a_directory_that_moves_on_before_it_is_listed_is_listed_where_it_goes() {
    let mut fleet = Fleet::new(1);
    mkdir(&mut fleet, "one/in");
    share(&mut fleet, 0, "one/in/file", "in there");
    share(&mut fleet, 0, "two", "a file");
    share(&mut fleet, 0, "three", "another file");
    exchange(&fleet, "one", "two");
    let looks = [fleet.see(0, &rel("one")), fleet.see_moved(0, &rel("two"))];
    for look in looks {
        fleet.tell(0, look.unwrap());
    }
    exchange(&fleet, "two", "three");
    let looks = [fleet.see_moved(0, &rel("three")), fleet.see(0, &rel("two"))];
    for look in looks {
        fleet.tell(0, look.unwrap());
    }
    fleet.settle();
    fleet.assert_same();
}

/// A directory that was moved is walked if nobody told what it holds, and only then: the number of one
/// that is gone says nothing, a new one soon has it.
#[test]
fn a_directory_that_has_the_number_of_one_that_is_gone_is_not_walked() {
    for is_the_same in [false, true] {
        let mut fleet = Fleet::new(1);
        mkdir(&mut fleet, "d");
        let stat = fleet.hosts[0].engine().disk.folder.dir(&rel("d")).unwrap().stat_self().unwrap();
        let btime = if is_the_same { stat.btime } else { pickbox_types::time::Time::default() };
        fleet.hosts[0].engine().sightings.given_up.insert((stat.ino, btime));
        fs::rename(fleet.hosts[0].path("d"), fleet.hosts[0].path("e")).unwrap();
        let look = fleet.see_moved(0, &rel("e")).unwrap();
        fleet.tell(0, look);
        let walk = WatchRequest::Rescan(rel("e"));
        assert_eq!(fleet.asked(0).contains(&walk), is_the_same, "{:?}", fleet.asked(0));
    }
}

/// The look at a directory is discarded if it was renamed meanwhile. That must not cost a walk of the whole folder.
#[test]
fn a_file_in_an_unknown_directory_has_only_that_directory_walked() {
    let mut fleet = Fleet::new(2);
    share(&mut fleet, 0, "other", "text");
    fs::create_dir_all(fleet.hosts[0].path("new/below")).unwrap();
    fleet.hosts[0].write("new/below/f", "text");
    let look = fleet.see(0, &rel("new/below/f")).unwrap();
    fleet.sight(0, look);
    assert_eq!(fleet.asked(0), [WatchRequest::Rescan(rel("new"))]);
    fleet.settle();
    assert_eq!(fleet.hosts[1].read("new/below/f"), "text");
}

/// The first look at a renamed directory fails, so its rows go with the former name.
#[test]
fn a_renamed_directory_is_listed_after_a_failed_look() {
    let mut fleet = Fleet::new(1);
    mkdir(&mut fleet, "old");
    share(&mut fleet, 0, "old/file", "in there");
    fs::rename(fleet.hosts[0].path("old"), fleet.hosts[0].path("new")).unwrap();
    fleet.tell(0, saw("new", Seen::Unreadable(rustix::io::Errno::ACCESS)));
    fleet.tell(0, saw("old", Seen::Gone));
    let stat = fleet.hosts[0].engine().disk.folder.dir(&rel("new")).unwrap().stat_self().unwrap();
    fleet.tell(0, saw("new", Seen::Directory(stat)));
    assert!(fleet.asked(0).contains(&WatchRequest::Rescan(rel("new"))));
}

#[test]
fn a_failed_look_that_is_reported_after_its_directory_went_is_forgotten() {
    let mut fleet = Fleet::new(1);
    mkdir(&mut fleet, "d");
    share(&mut fleet, 0, "d/file", "in there");
    fs::remove_dir_all(fleet.hosts[0].path("d")).unwrap();
    fleet.tell(0, saw("d", Seen::Gone));
    fleet.tell(0, saw("d/file", Seen::Unreadable(rustix::io::Errno::ACCESS)));
    assert!(left_out(&mut fleet).is_empty());
}

/// A row lost its name to a directory that moved on, and was still missing when the directory above it was removed. Only
/// the last version of each row is replayed, so the loss of the name is not.
#[test]
fn a_row_below_a_removed_directory_is_given_up_after_a_kill() {
    for has_checkpoint in [true, false] {
        let mut fleet = Fleet::new(2);
        mkdir(&mut fleet, "d/c");
        if has_checkpoint {
            fleet.checkpoint(1);
        }
        fs::remove_dir_all(fleet.hosts[1].path("d")).unwrap();
        let engine = fleet.hosts[1].engine();
        let above = engine.resolve_local(&rel("d")).unwrap().unwrap();
        let below = engine.resolve_local(&rel("d/c")).unwrap().unwrap();
        let mut rival = engine.row(below).unwrap().unwrap();
        rival.base = None;
        rival.seen.as_mut().unwrap().stat.ino += 1;
        let id = engine.rows.new_id();
        for (id, row) in [(id, Some(&rival)), (id, None), (above, None)] {
            engine.set_row(id, row).unwrap();
        }
        engine.flush_journal().unwrap();
        fleet.kill(1);
        fs::remove_dir_all(fleet.hosts[0].path("d")).unwrap();
        fleet.look(0);
        fleet.settle();
        fleet.start(1);
        fleet.converge();
        fleet.assert_same();
        assert_eq!(fleet.hosts[1].engine().row(below).unwrap(), None, "{has_checkpoint}");
    }
}

/// The list was made before the file was placed, and the check of that fails.
#[test]
fn a_stale_list_deletes_nothing_when_its_check_fails() {
    let mut fleet = Fleet::new(2);
    mkdir(&mut fleet, "d");
    share(&mut fleet, 1, "d/file", "text");
    let (directory, all) = (fleet.hosts[0].path("d"), capabilities(None).unwrap());
    let mode = directory.metadata().unwrap().permissions();
    fs::set_permissions(&directory, PermissionsExt::from_mode(0o600)).unwrap();
    // Without them, the mode binds this thread even if it is root.
    set_capabilities(None, CapabilitySets { effective: CapabilitySet::empty(), ..all }).unwrap();
    fleet.sight(0, Sighting::Listed { dir: rel("d"), ino: 0, names: Vec::new() });
    set_capabilities(None, all).unwrap();
    fs::set_permissions(&directory, mode).unwrap();
    fleet.calm(0);
    fleet.settle();
    assert!(fleet.hosts[1].path("d/file").exists());
}

#[test]
fn a_renamed_directory_that_the_first_scan_cannot_list_keeps_its_files() {
    use pickbox_types::observation::Sighting::{Listed, Unlisted, WalkDone, WalkStarted};
    let mut fleet = Fleet::new(2);
    fs::create_dir(fleet.hosts[0].path("old")).unwrap();
    share(&mut fleet, 0, "old/f", "text");
    fleet.kill(0);
    fs::rename(fleet.hosts[0].path("old"), fleet.hosts[0].path("new")).unwrap();
    fleet.start(0);
    fleet.commit(0);
    while fleet.deliver(0) {}
    let ino = fleet.hosts[0].engine().disk.folder.identity().ino;
    for sighting in [
        WalkStarted(rel("")),
        Listed { dir: rel(""), ino, names: rel("new").names().collect() },
        fleet.see(0, &rel("new")).unwrap(),
        Unlisted { dir: rel("new"), errno: rustix::io::Errno::ACCESS },
        WalkDone { top: rel(""), complete: true },
    ] {
        fleet.tell(0, sighting);
    }
    for _ in 0..4 {
        fleet.pass(0, 5_000);
        fleet.commit(0);
        while fleet.deliver(0) || fleet.deliver(1) {}
    }
    assert_eq!(fleet.hosts[1].read("new/f"), "text");
}
