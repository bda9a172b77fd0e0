//! The rule `writer`.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};

use pickbox_fs::Folder;
use pickbox_types::observation::{Hint, Observation, Sighting};
use pickbox_types::pattern::Pattern;
use pickbox_types::requests::{Answer, Query};
use pickbox_types::rules::RuleChange;
use pickbox_types::services::{LostAction, LostRequest};
use rustix::thread::{CapabilitySet, CapabilitySets, capabilities, set_capabilities};

use super::durability::cut_power;
use super::fleet::{Fleet, rel, share};
use crate::engine::StateDir;

/// Two hosts with the file `app/f`, whose writer is the first one.
pub(super) fn app(text: &str) -> Fleet {
    let mut fleet = Fleet::new(2);
    fleet.converge();
    fs::create_dir(fleet.hosts[0].path("app")).unwrap();
    share(&mut fleet, 0, "app/f", text);
    let writer = format!("writer={}", fleet.hosts[0].engine().name).parse().unwrap();
    let rule = RuleChange::Set(Pattern::parse("/app").unwrap(), vec![writer]);
    assert!(matches!(fleet.ask(0, Query::ChangeRules(rule)), Answer::Committed(_)));
    fleet.converge();
    fleet
}

#[test]
fn an_edit_of_any_size_on_another_host_is_set_aside() {
    for size in [1, 40_000] {
        let (agreed, edit) = ("a".repeat(size), "b".repeat(size + 1));
        let mut fleet = app(&agreed);
        let entries = fleet.log_len();
        fleet.hosts[1].write("app/f", &edit);
        fleet.converge();
        assert_eq!((fleet.hosts[1].read("app/f"), fleet.log_len()), (agreed, entries));
        let mut sets = fs::read_dir(fleet.hosts[1].state().join("discarded/writer")).unwrap();
        let kept = sets.next().unwrap().unwrap().path().join("files/app/f");
        assert_eq!(fs::read_to_string(kept).unwrap(), edit);
    }
}

#[test]
fn a_writer_does_not_conflict_with_a_version_that_a_power_cut_made_it_forget() {
    let mut fleet = app("first");
    cut_power(&mut fleet, 0);
    let (state, saved) = (fleet.hosts[0].state(), fleet.hosts[0].state().with_extension("saved"));
    super::tools::copy_tree(&state, &saved);
    fleet.start(0);
    fleet.converge();
    share(&mut fleet, 0, "app/f", "sent");
    share(&mut fleet, 0, "app/new", "sent");
    fleet.kill(0);
    // The sent mark is synced.
    fs::copy(state.join("sent"), saved.join("sent")).unwrap();
    fs::remove_dir_all(&state).unwrap();
    fs::rename(&saved, &state).unwrap();
    for path in ["app/f", "app/new"] {
        fleet.hosts[0].write(path, "unsent");
        // The clock of the file system may not have moved since the last version.
        fs::File::open(fleet.hosts[0].path(path))
            .unwrap()
            .set_modified(std::time::UNIX_EPOCH)
            .unwrap();
    }
    fleet.start(0);
    fleet.converge();
    assert_eq!(["app/f", "app/new"].map(|path| fleet.hosts[1].read(path)), ["unsent"; 2]);
    assert_eq!(fs::read_dir(fleet.hosts[1].path("app")).unwrap().count(), 2);
}

#[test]
fn a_new_mode_from_the_writer_does_not_reach_another_hard_link() {
    for size in [1, 40_000] {
        let text = "a".repeat(size);
        let mut fleet = app(&text);
        fs::hard_link(fleet.hosts[1].path("app/f"), fleet.hosts[1].path("twin")).unwrap();
        fleet.converge();
        let mode = |fleet: &Fleet, path| fs::metadata(fleet.hosts[1].path(path)).unwrap().mode();
        let before = mode(&fleet, "twin");
        fs::set_permissions(fleet.hosts[0].path("app/f"), fs::Permissions::from_mode(0o700))
            .unwrap();
        fleet.converge();
        assert_eq!((mode(&fleet, "app/f") & 0o777, mode(&fleet, "twin")), (0o700, before));
        assert_eq!(fleet.hosts[1].read("app/f"), text);
    }
}

#[test]
fn the_oldest_and_the_newest_sets_are_kept() {
    let mut fleet = app("agreed");
    let sets = fleet.hosts[1].state().join("discarded/writer");
    for number in 0..200 {
        fs::create_dir_all(sets.join(format!("1970-{number:03}/files/app"))).unwrap();
    }
    fleet.hosts[1].write("app/f", "stray");
    fleet.converge();
    let is_gone = |number: &usize| !sets.join(format!("1970-{number:03}")).exists();
    assert_eq!((0..200).filter(is_gone).collect::<Vec<_>>(), [100]);
    let newest = fs::read_dir(&sets).unwrap().map(|it| it.unwrap().path()).max().unwrap();
    assert_eq!(fs::read_to_string(newest.join("files/app/f")).unwrap(), "stray");
}

#[test]
fn a_directory_keeps_the_time_that_its_writer_gave_it() {
    let mut fleet = app("agreed");
    let time = |fleet: &Fleet| fs::metadata(fleet.hosts[1].path("app")).unwrap().mtime();
    let (agreed, entries) = (time(&fleet), fleet.log_len());
    let later = std::time::UNIX_EPOCH + std::time::Duration::from_secs(4_000_000_000);
    fs::File::open(fleet.hosts[1].path("app")).unwrap().set_modified(later).unwrap();
    let Some(Sighting::Saw(seen)) = fleet.see(1, &rel("app")) else { panic!() };
    fleet.tell(1, Sighting::Saw(Observation { hint: Hint::ATTRIBUTES, ..seen }));
    fleet.settle();
    assert_eq!((time(&fleet), fleet.log_len()), (agreed, entries));
}

#[test]
fn a_file_counts_as_kept_only_if_no_other_one_had_taken_its_name() {
    let mut fleet = app("agreed");
    fleet.hosts[1].write("app/new", "first");
    let late = fleet.see(1, &rel("app/new")).unwrap();
    fs::rename(fleet.hosts[1].path("app/new"), fleet.hosts[1].path("rescued")).unwrap();
    fleet.hosts[1].write("app/new", "second");
    fleet.tell(1, late);
    let changes = fleet.hosts[1].state().join("discarded/writer");
    let has_list =
        |set: std::io::Result<fs::DirEntry>| set.unwrap().path().join("changes").exists();
    assert!(!fs::read_dir(changes).into_iter().flatten().any(has_list));
    fleet.converge();
    assert_eq!(fleet.hosts[0].read("rescued"), "first");
}

/// Without the alarm, the records of lost turns expire.
#[test]
fn sets_that_cannot_be_opened_do_not_count_as_dealt_with() {
    let mut fleet = app("agreed");
    fleet.hosts[1].write("app/f", "stray");
    fleet.converge();
    let sets = fleet.hosts[1].state().join("discarded/writer");
    let engine = fleet.hosts[1].engine();
    let request = LostRequest { directory: rel("app"), action: LostAction::List };
    let report = || (engine.set_aside_alarm().is_some(), engine.review_sets(&request).ok());
    assert_eq!(report(), (true, Some(1)));

    let own = capabilities(None).unwrap();
    fs::set_permissions(&sets, fs::Permissions::from_mode(0o000)).unwrap();
    // Capabilities belong to the thread. Without them, permissions bind root too.
    set_capabilities(None, CapabilitySets { effective: CapabilitySet::empty(), ..own }).unwrap();
    let while_closed = report();
    set_capabilities(None, own).unwrap();
    fs::set_permissions(&sets, fs::Permissions::from_mode(0o700)).unwrap();
    assert_eq!(while_closed, (true, None));

    fs::remove_dir_all(&sets).unwrap();
    assert_eq!(report(), (false, Some(0)));
}

/// The host was given a work directory after it had set changes aside in its state directory.
#[test]
fn sets_count_in_the_state_directory_and_in_the_work_directory() {
    let mut fleet = app("agreed");
    fleet.hosts[1].write("app/f", "stray");
    fleet.converge();
    let state = fleet.hosts[1].state();
    let top = fleet.hosts[1].path("");
    let work = state.with_file_name("work");
    let [former, present] = [&state, &work].map(|place| place.join("discarded/writer"));
    fs::create_dir_all(&present).unwrap();
    let set = fs::read_dir(&former).unwrap().next().unwrap().unwrap().file_name();
    let mut report = |work: &std::path::Path| {
        let engine = fleet.hosts[1].engine();
        let opened = StateDir::open(state.clone()).unwrap();
        let near = Folder::open(work).unwrap();
        engine.disk.state =
            opened.beside((&engine.disk.folder, &top), Some((&near, work))).unwrap();
        let request = LostRequest { directory: rel("app"), action: LostAction::List };
        let alarm = format!("{:?}", engine.set_aside_alarm());
        let named = [&former, &present].map(|place| alarm.contains(place.to_str().unwrap()));
        (named, engine.review_sets(&request).unwrap())
    };
    assert_eq!(report(&state), ([true, false], 1), "both are the same directory");
    fs::rename(former.join(&set), present.join(&set)).unwrap();
    assert_eq!(report(&work), ([false, true], 1));
    super::tools::copy_tree(&present.join(&set), &former.join(&set));
    assert_eq!(report(&work), ([false, true], 2));
    fs::remove_dir_all(&present).unwrap();
    assert_eq!(report(&work), ([true, false], 1));
}
