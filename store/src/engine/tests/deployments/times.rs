//! The modification times of directories, by which `ls -t` finds the oldest releases.

use std::fs;
use std::time::{Duration, SystemTime};

use pickbox_types::observation::{Hint, Observation, Sighting};

use super::super::fleet::{Fleet, Way, rel, share};
use super::mkdir;

const RELEASE: &str = "releases/1";

fn time(fleet: &Fleet, at: usize) -> SystemTime {
    fleet.hosts[at].path(RELEASE).metadata().unwrap().modified().unwrap()
}

fn old(secs: u64) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(secs)
}

fn set_time(fleet: &Fleet, at: usize, time: SystemTime) {
    fs::File::open(fleet.hosts[at].path(RELEASE)).unwrap().set_modified(time).unwrap();
}

fn touch(fleet: &mut Fleet, at: usize, time: SystemTime) {
    set_time(fleet, at, time);
    let Some(Sighting::Saw(seen)) = fleet.see(at, &rel(RELEASE)) else { panic!() };
    fleet.tell(at, Sighting::Saw(Observation { hint: Hint::ATTRIBUTES, ..seen }));
    fleet.settle();
}

/// A host that placed a file within the same tick of the clock has shown that time already, and is a step ahead.
fn assert_everywhere(fleet: &Fleet, expected: SystemTime) {
    let step = Duration::from_micros(if expected > old(10_000) { 2 } else { 0 });
    let times = [0, 1, 2].map(|at| time(fleet, at));
    assert!(times.iter().all(|it| (expected..=expected + step).contains(it)), "{times:?}");
}

fn released() -> Fleet {
    let mut fleet = super::Fleet::new(3);
    mkdir(&fleet, 0, RELEASE);
    fleet.hosts[0].write("releases/1/page", "one");
    set_time(&fleet, 0, old(1_000));
    fleet.look(0);
    fleet.settle();
    assert_everywhere(&fleet, old(1_000));
    fleet
}

#[test]
fn a_directory_has_the_time_that_its_user_gave_it() {
    let mut fleet = released();
    let entries = fleet.log_len();
    share(&mut fleet, 1, "releases/1/page", "edited in place");
    assert_everywhere(&fleet, old(1_000));
    fleet.hosts[1].write("releases/1/more", "a new entry");
    let created = time(&fleet, 1);
    fleet.converge();
    assert_everywhere(&fleet, created);
    assert_eq!(fleet.log_len(), entries + 2, "times need no entries of their own");
    touch(&mut fleet, 2, old(500));
    assert_everywhere(&fleet, old(500));
    fs::remove_file(fleet.hosts[0].path("releases/1/more")).unwrap();
    let removed = time(&fleet, 0);
    fleet.converge();
    assert_everywhere(&fleet, removed);
    fleet.assert_same();
}

#[test]
fn a_node_that_joins_gets_the_times() {
    for way in [Way::Log, Way::State] {
        for is_empty in [true, false] {
            let mut fleet = released();
            set_time(&fleet, 2, old(9_000));
            if is_empty {
                fs::remove_dir_all(fleet.hosts[2].path("releases")).unwrap();
            }
            fleet.readmit(2, way);
            fleet.settle();
            fleet.converge();
            assert_everywhere(&fleet, old(1_000));
        }
    }
}

#[test]
fn the_time_of_a_write_before_a_kill_does_not_spread() {
    let mut fleet = released();
    fleet.checkpoint(1);
    fleet.hosts[0].write("releases/1/page", "two");
    fleet.look(0);
    fleet.commit(0);
    while fleet.deliver(1) {}
    assert_ne!(time(&fleet, 1), old(1_000));
    fleet.kill(1);
    fleet.start(1);
    fleet.settle();
    fleet.converge();
    assert_eq!([0, 2].map(|at| time(&fleet, at)), [old(1_000); 2]);
    assert_close_after(time(&fleet, 1), old(1_000));
}

fn assert_close_after(time: SystemTime, agreed: SystemTime) {
    assert!(time > agreed && time < agreed + Duration::from_millis(1), "{time:?}");
}

/// Dovecot and Python list a directory again only if it has another time.
#[test]
fn each_late_file_gives_its_directory_a_time_that_it_has_not_shown() {
    let mut fleet = released();
    let mut shown = vec![time(&fleet, 1)];
    for name in ["late", "later", "last"] {
        fleet.hosts[0].write(&format!("{RELEASE}/{name}"), name);
        set_time(&fleet, 0, old(1_000));
        fleet.converge();
        assert_close_after(time(&fleet, 1), old(1_000));
        assert!(!shown.contains(&time(&fleet, 1)), "{name}");
        shown.push(time(&fleet, 1));
        let entries = fleet.log_len();
        fleet.stop(1);
        fleet.start(1);
        fleet.converge();
        assert_eq!(fleet.log_len(), entries + 1, "a start sends no time");
    }
}

#[test]
fn the_time_of_an_ignored_file_does_not_spread_after_a_restart() {
    let mut fleet = released();
    share(&mut fleet, 0, ".pickboxignore", "*.pid\n");
    fleet.hosts[1].write("releases/1/worker.pid", "4711");
    fleet.stop(1);
    fleet.start(1);
    fleet.converge();
    assert_eq!([0, 2].map(|at| time(&fleet, at)), [old(1_000); 2]);
    assert!(time(&fleet, 1) > old(2_000));
}

#[test]
fn a_touch_while_the_daemon_is_stopped_is_replicated() {
    let mut fleet = released();
    fleet.stop(1);
    set_time(&fleet, 1, old(2_000));
    fleet.start(1);
    fleet.settle();
    assert_everywhere(&fleet, old(2_000));
}
