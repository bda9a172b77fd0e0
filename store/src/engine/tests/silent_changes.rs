//! Changes that size and times do not show.

use std::fs::File;
use std::process::Command;
use std::time::{Duration, SystemTime};

use pickbox_types::content_id::ContentId;
use pickbox_types::name::RelPath;

use super::fleet::{Fleet, Host, rel, share};
use crate::contents::ContentCommand;
use crate::engine::ports::WatchRequest;
use crate::placed::LocalId;

/// The paths that a host has asked its watcher to look at.
fn examined(fleet: &Fleet, at: usize) -> Vec<RelPath> {
    let path = |ask: &WatchRequest| match ask {
        WatchRequest::Examine(path) => Some(path.clone()),
        _ => None,
    };
    fleet.asked(at).iter().filter_map(path).collect()
}

/// What the clock of the file system would say if it did not tick between the last look and now.
fn hold_the_clock(fleet: &mut Fleet, at: usize, path: &str) {
    let engine = fleet.hosts[at].engine();
    let id: LocalId = engine.resolve_local(&rel(path)).unwrap().unwrap();
    let mut row = engine.row(id).unwrap().unwrap();
    let (directory, name) = rel(path).split().unwrap();
    let stat = engine.disk.folder.dir(&directory).unwrap().stat(&name).unwrap();
    row.seen.as_mut().unwrap().stat = stat;
    engine.set_row(id, Some(&row)).unwrap();
}

/// Source: trap T18. A file that was changed right after the watcher stopped, in the tick in which it
/// had been read, looks as it did.
#[test]
fn a_change_in_the_tick_of_the_last_look_is_found_at_the_start() {
    let mut fleet = Fleet::new(2);
    share(&mut fleet, 0, "f", "one");
    share(&mut fleet, 0, "large", &"a".repeat(40_000));
    fleet.stop(0);
    fleet.hosts[0].write("f", "two");
    fleet.hosts[0].write("large", &"b".repeat(40_000));
    fleet.start(0);
    while fleet.deliver(0) {}
    hold_the_clock(&mut fleet, 0, "f");
    hold_the_clock(&mut fleet, 0, "large");
    fleet.walk(0);
    fleet.settle();
    assert_eq!(fleet.hosts[1].read("f"), "two");
    assert!(fleet.hosts[1].read("large").starts_with("bb"));
    fleet.converge();
    fleet.assert_same();
}

/// Source: trap T18. What changed before that is not read again, and nothing twice.
#[test]
fn only_what_changed_at_the_end_of_the_former_run_is_read_again() {
    let mut fleet = Fleet::new(1);
    share(&mut fleet, 0, "old", "1");
    // More than a tick of the clock that stamps files.
    std::thread::sleep(Duration::from_millis(20));
    share(&mut fleet, 0, "late", "1");
    fleet.stop(0);
    fleet.start(0);
    let engine = fleet.hosts[0].engine();
    let (root, name) = rel("late").split().unwrap();
    let stat = engine.disk.folder.dir(&root).unwrap().stat(&name).unwrap();
    assert!(engine.lifecycle.racy.since.is_some_and(|since| since < stat.ctime), "both are late");
    engine.lifecycle.racy.since = Some(stat.ctime);
    while fleet.deliver(0) {}
    fleet.walk(0);
    assert_eq!(examined(&fleet, 0), [rel("late")]);
    fleet.settle();
    fleet.walk(0);
    assert_eq!(fleet.asked(0), []);
}

#[test]
fn a_large_file_that_is_read_again_at_the_start_is_offered_to_nobody() {
    let mut fleet = Fleet::new(2);
    share(&mut fleet, 0, "large", &"a".repeat(40_000));
    fleet.stop(0);
    fleet.told.clear();
    fleet.start(0);
    while fleet.deliver(0) {}
    fleet.walk(0);
    fleet.settle();
    let peers = fleet.told.iter().filter_map(|(_, told)| match told {
        ContentCommand::Offer(offer) => Some(offer.peers.len()),
        _ => None,
    });
    assert_eq!(peers.collect::<Vec<_>>(), [0]);
}

/// Source: fault 41. Times that lie hide no edit: the change time, which nobody can set, tells.
#[test]
fn a_time_that_lies_hides_no_edit() {
    let mut fleet = Fleet::new(2);
    let future = SystemTime::UNIX_EPOCH + Duration::from_secs(4_000_000_000);
    let times = [SystemTime::UNIX_EPOCH, future, SystemTime::UNIX_EPOCH + Duration::from_secs(9)];
    for (round, time) in times.into_iter().enumerate() {
        let set = |fleet: &Fleet| {
            let file = File::options().write(true).open(fleet.hosts[0].path("f")).unwrap();
            file.set_modified(time).unwrap();
        };
        fleet.hosts[0].write("f", &format!("{round} a"));
        set(&fleet);
        fleet.walk(0);
        fleet.settle();
        assert_eq!(fleet.hosts[1].read("f"), format!("{round} a"));
        fleet.hosts[0].write("f", &format!("{round} b"));
        set(&fleet);
        fleet.walk(0);
        fleet.settle();
        assert_eq!(fleet.hosts[1].read("f"), format!("{round} b"), "size and time are the same");
    }
    fleet.assert_same();
}

#[test]
fn a_file_that_is_placed_ahead_of_the_first_scan_is_not_read_back() {
    let mut fleet = Fleet::new(2);
    fleet.stop(1);
    for name in ["kept", "edited"] {
        share(&mut fleet, 0, name, "one");
    }
    fleet.let_the_clock_tick(0);
    fleet.start(1);
    while fleet.deliver(1) {}
    assert_eq!(fleet.hosts[1].read("edited"), "one");
    fleet.hosts[1].write("edited", "two");
    fleet.walk(1);
    assert_eq!(examined(&fleet, 1), [rel("edited")]);
    fleet.converge();
    assert_eq!(fleet.hosts[0].read("edited"), "two");
}

/// An error that says nothing about the file is no sign of a write, however often it comes.
#[test]
fn rot_is_not_sent_because_the_daemon_is_out_of_descriptors() {
    const ALONE: &str = "PICKBOX_TEST_ALONE";
    if std::env::var_os(ALONE).is_none() {
        // The other tests need their descriptors, so this one runs again in a process of its own.
        let script = "ulimit -n 256 && exec \"$0\" because_the_daemon_is_out_of_descriptors";
        let mut shell = Command::new("sh");
        shell.args(["-c", script]).arg(std::env::current_exe().unwrap()).env(ALONE, "1");
        let output = shell.output().unwrap();
        let said = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success() && said.contains("1 passed"), "{said}");
        return;
    }
    let mut fleet = Fleet::new(2);
    let write = |host: &Host, text| {
        host.write("f", text);
        File::open(host.path("f")).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
    };
    write(&fleet.hosts[0], "sound");
    fleet.converge();
    write(&fleet.hosts[1], "round");
    hold_the_clock(&mut fleet, 1, "f");
    let engine = fleet.hosts[1].engine();
    let id = engine.resolve_local(&rel("f")).unwrap().unwrap();
    let row = engine.row(id).unwrap().unwrap();
    assert!(engine.suspect_rot(id, &row, ContentId::of(b"round"), None).unwrap());
    let all: Vec<_> = std::iter::from_fn(|| File::open("/dev/null").ok()).collect();
    for _ in 0..10 {
        engine.suspects_flushed(u64::MAX).unwrap();
    }
    drop(all);
    fleet.converge();
    assert_eq!([fleet.hosts[0].read("f"), fleet.hosts[1].read("f")], ["sound"; 2]);
}
