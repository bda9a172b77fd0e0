//! How much the watcher is asked to look at.

use pickbox_types::name::RelPath;

use super::fleet::{Fleet, rel};
use crate::engine::ports::WatchRequest;
use crate::engine::sightings::pending_lookups::LOOKUPS_MAX;

/// More files than the engine asks for at a time.
const FILES: usize = LOOKUPS_MAX + 50;
/// So many that the engine gives the watcher some more time for them.
const READ: usize = 1_000;

/// How often the engine of a host has asked its watcher for something.
fn questions(fleet: &mut Fleet, at: usize) -> u64 {
    fleet.hosts[at].engine().clients.barriers.flushes.looks_asked
}

/// Thousands of files of the log cannot be placed, since a user's file has each name and the watcher has not told of it yet. A
/// watcher that is late gets each question once, however often placing is tried, and never a walk of the whole folder.
#[test]
fn a_late_watcher_is_not_asked_more_and_more() {
    let mut fleet = Fleet::new(2);
    for n in 0..FILES {
        fleet.hosts[0].write(&format!("f{n}"), "from host 0");
    }
    fleet.look(0);
    fleet.commit(0);
    for n in 0..FILES {
        fleet.hosts[1].write(&format!("f{n}"), "from host 1");
    }
    let before = questions(&mut fleet, 1);
    while fleet.deliver(1) {}
    for _ in 0..40 {
        fleet.pass(1, 100);
    }
    let count = questions(&mut fleet, 1) - before;
    assert!(count > 0 && count <= FILES.try_into().unwrap(), "{count} questions");
    let asks = fleet.asked(1);
    assert!(!asks.contains(&WatchRequest::Rescan(RelPath::root())));
    fleet.converge();
    fleet.assert_same();
    assert_eq!(fleet.hosts[0].tree().len(), 2 * FILES, "each has its copy");
}

/// Thousands of files have to be read before anything is decided about them, and the watcher says nothing: it is asked again,
/// the later the more it has to do.
#[test]
fn a_silent_watcher_is_asked_again_at_its_pace() {
    let mut fleet = Fleet::new(1);
    for n in 0..READ {
        fleet.hosts[0].write(&format!("f{n}"), "one");
    }
    fleet.look(0);
    fleet.converge();
    let before = questions(&mut fleet, 0);
    for n in 0..READ {
        let row = fleet.hosts[0].engine().resolve_local(&rel(&format!("f{n}"))).unwrap().unwrap();
        fleet.hosts[0].engine().look_again(row).unwrap();
    }
    for _ in 0..20 {
        fleet.pass(0, 1_000);
    }
    let count = questions(&mut fleet, 0) - before;
    // Every two seconds it would be asked ten times.
    assert!(count > 1_000 && count <= 8 * 1_000, "{count} questions in 20 s");
    fleet.converge();
}

#[test]
fn the_entries_of_a_missing_directory_cause_one_question() {
    let mut fleet = Fleet::new(1);
    std::fs::create_dir(fleet.hosts[0].path("d")).unwrap();
    let paths = ["d/a", "d/b", "d/c"];
    for path in paths {
        fleet.hosts[0].write(path, "text");
    }
    fleet.converge();
    std::fs::rename(fleet.hosts[0].path("d"), fleet.hosts[0].path("e")).unwrap();
    let before = questions(&mut fleet, 0);
    for path in paths {
        let nothing = fleet.see(0, &rel(path)).unwrap();
        fleet.sight(0, nothing);
    }
    assert_eq!(questions(&mut fleet, 0) - before, 1);
    assert_eq!(fleet.asked(0), [WatchRequest::Examine(rel("d"))]);
}
