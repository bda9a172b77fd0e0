//! Things that were taken for others: what is new, what is unread, what only has the path of another.

use std::fs;

use pickbox_types::name::Name;
use pickbox_types::observation::{Hint, Observation, Sighting};
use rustix::fs::{CWD, FileType, Mode};

use super::fleet::{Fleet, rel, share};
use crate::placed::{LocalId, Placed};

/// One node makes a file of a directory while another puts something into it: both are kept, and nothing
/// waits for the other for ever.
#[test]
fn what_goes_into_a_directory_that_became_a_file_elsewhere_stands_beside_it() {
    let mut fleet = Fleet::new(2);
    fs::create_dir(fleet.hosts[0].path("d")).unwrap();
    share(&mut fleet, 0, "d/gone", "text");
    fs::remove_dir_all(fleet.hosts[0].path("d")).unwrap();
    fleet.hosts[0].write("d", "a file by now");
    // The watcher saw how the directory went: the file is its next version.
    let Some(Sighting::Saw(seen)) = fleet.see(0, &rel("d")) else { unreachable!("it is there") };
    fleet.tell(0, Sighting::Saw(Observation { hint: Hint::WENT, ..seen }));
    fleet.settle_others(1);
    fleet.hosts[1].write("d/new", "put into it meanwhile");
    // It hears of the file before its watcher tells of what is new.
    fleet.settle();
    fleet.converge();
    fleet.assert_same();
    let tree = fleet.hosts[0].tree();
    assert!(tree.keys().any(|path| path.starts_with("d.conflict-") && path.ends_with("/new")));
    assert_eq!(fleet.hosts[1].read("d"), "a file by now");
}

/// A directory was renamed, and a new one has its name: what is not in the new one is not gone.
#[test]
fn what_is_missing_in_a_new_directory_is_not_missing_in_the_former_one() {
    let mut fleet = Fleet::new(1);
    fs::create_dir(fleet.hosts[0].path("b")).unwrap();
    share(&mut fleet, 0, "b/c", "text");
    fs::rename(fleet.hosts[0].path("b"), fleet.hosts[0].path("a")).unwrap();
    fs::create_dir(fleet.hosts[0].path("b")).unwrap();
    let nothing = fleet.see(0, &rel("b/c")).unwrap();
    // What is open follows the directory, and would know better.
    fleet.hosts[0].engine().disk.dirs.clear();
    fleet.tell(0, nothing);
    for path in ["b", "a"] {
        let moved = fleet.see_moved(0, &rel(path)).unwrap();
        fleet.tell(0, moved);
    }
    fleet.settle();
    fleet.assert_same();
    assert_eq!(fleet.hosts[0].read("a/c"), "text");
}

/// A pipe that somebody put where a file was about to go is nobody's version: it comes back.
#[test]
fn a_pipe_does_not_stay_in_quarantine() {
    let mut fleet = Fleet::new(1);
    let kept = fleet.hosts[0].state().join("quarantine/q.1.1.pipe");
    rustix::fs::mknodat(CWD, &kept, FileType::Fifo, Mode::from_raw_mode(0o600), 0).unwrap();
    fleet.stop(0);
    fleet.start(0);
    fleet.look(0);
    fleet.settle();
    assert!(!kept.exists());
    let names = fs::read_dir(fleet.hosts[0].path(crate::engine::LOST_AND_FOUND)).unwrap();
    let names: Vec<_> = names.map(|entry| entry.unwrap().file_name()).collect();
    assert!(names.iter().any(|name| name.to_string_lossy().starts_with("pipe")), "{names:?}");
}

/// A file got a second name, and its directory another one before anybody looked: it is in there still, though
/// nobody tells of it there.
#[test]
fn a_second_name_does_not_empty_a_directory_that_was_renamed() {
    let mut fleet = Fleet::new(2);
    fs::create_dir(fleet.hosts[0].path("d")).unwrap();
    share(&mut fleet, 0, "d/a", "text");
    let path = |name: &str| fleet.hosts[0].path(name);
    fs::hard_link(path("d/a"), path("second")).unwrap();
    fs::rename(path("d"), path("nest")).unwrap();
    // As after a start: nothing is open that would follow the directory.
    fleet.hosts[0].engine().disk.dirs.clear();
    for name in ["second", "nest"] {
        let moved = fleet.see_moved(0, &rel(name)).unwrap();
        fleet.tell(0, moved);
    }
    fleet.calm(0);
    fleet.settle();
    fleet.assert_same();
    let tree = fleet.hosts[1].tree();
    assert!(tree.contains_key("nest/a") && tree.contains_key("second"), "{tree:?}");
}

/// A file vanished, went into a new directory of its name, and another file has that by the time anybody hears
/// of it: nothing stands in itself.
#[test]
fn a_file_does_not_go_into_itself() {
    let mut fleet = Fleet::new(2);
    share(&mut fleet, 0, "a", "text");
    let top = fleet.hosts[0].path("");
    let path = |name: &str| top.join(name);
    fs::rename(path("a"), path("away")).unwrap();
    let nothing = fleet.see(0, &rel("a")).unwrap();
    fleet.sight(0, nothing);
    fs::create_dir(path("a")).unwrap();
    fs::rename(path("away"), path("a/in")).unwrap();
    let inside = fleet.see_moved(0, &rel("a/in")).unwrap();
    fs::remove_dir_all(path("a")).unwrap();
    fs::write(path("a"), "the next").unwrap();
    fleet.sight(0, inside);
    fleet.converge();
    fleet.assert_same();
    assert_eq!(fleet.hosts[1].read("a"), "the next");
}

#[test]
fn a_deleted_file_does_not_take_its_inode_number_back() {
    let mut fleet = Fleet::new(1);
    share(&mut fleet, 0, "deleted", "text");
    share(&mut fleet, 0, "younger", "text");
    let engine = fleet.hosts[0].engine();
    let [(deleted, mut stale), (younger, row)] = ["deleted", "younger"].map(|path| {
        let id = engine.resolve_local(&rel(path)).unwrap().unwrap();
        (id, engine.row(id).unwrap().unwrap())
    });
    let (stat, former) = (row.seen.as_ref().unwrap().stat, &mut stale.seen.as_mut().unwrap().stat);
    (former.ino, former.btime.secs) = (stat.ino, stat.btime.secs - 1);
    for (id, row) in [(deleted, &stale), (younger, &row), (deleted, &stale)] {
        engine.set_row(id, Some(row)).unwrap();
    }
    assert_eq!(engine.tables().unwrap().of_inode(stat.ino).unwrap(), Some(younger));
}

/// Source: the simulated folder. A kill can leave a vacant row that no proposal names any more.
#[test]
fn a_vacant_row_keeps_no_deleted_row_in_quarantine() {
    let mut fleet = Fleet::new(1);
    let engine = fleet.hosts[0].engine();
    let (top, below) = (engine.rows.new_id(), engine.rows.new_id());
    for (id, parent) in [(top, LocalId::QUARANTINE), (below, top)] {
        let row =
            Placed { parent, name: Name::new("d").unwrap(), seen: None, base: None, hold: None };
        engine.set_row(id, Some(&row)).unwrap();
    }
    engine.set_row(top, None).unwrap();
    engine.check_nothing_is_forgotten().unwrap();
    engine.sweep_quarantine().unwrap();
    assert_eq!([top, below].map(|id| engine.row(id).unwrap()), [None, None]);
    assert_eq!(engine.pending.reason(top), None);
}

/// The last row below it goes first, as when the same change deletes that file.
#[test]
fn a_directory_that_is_deleted_while_its_creation_is_sent_does_not_come_back() {
    let mut fleet = Fleet::new(2);
    share(&mut fleet, 0, "old", "text");
    fs::create_dir(fleet.hosts[0].path("new")).unwrap();
    fleet.look(0);
    fs::rename(fleet.hosts[0].path("old"), fleet.hosts[0].path("new/old")).unwrap();
    let moved = fleet.see_moved(0, &rel("new/old")).unwrap();
    fleet.tell(0, moved);
    let below = fleet.hosts[0].engine().resolve_local(&rel("new/old")).unwrap().unwrap();
    fs::remove_dir_all(fleet.hosts[0].path("new")).unwrap();
    fleet.look(0);
    fleet.hosts[0].engine().set_row(below, None).unwrap();
    fleet.settle();
    assert!(!fleet.hosts[0].path("new").exists());
    fleet.assert_same();
}

#[test]
fn nothing_stays_below_a_directory_that_the_log_has_made_a_file() {
    let mut fleet = Fleet::new(2);
    fs::create_dir(fleet.hosts[0].path("d")).unwrap();
    share(&mut fleet, 0, "d/f", "text");
    fs::remove_file(fleet.hosts[1].path("d/f")).unwrap();
    fs::remove_dir_all(fleet.hosts[0].path("d")).unwrap();
    fleet.hosts[0].write("d", "a file by now");
    let Some(Sighting::Saw(seen)) = fleet.see(0, &rel("d")) else { unreachable!("it is there") };
    fleet.tell(0, Sighting::Saw(Observation { hint: Hint::WENT, ..seen }));
    fleet.settle_others(1);
    while fleet.deliver(1) {}
    assert_eq!(fleet.hosts[1].read("d"), "a file by now");
    assert_eq!(fleet.hosts[1].engine().check_nothing_is_forgotten().err(), None);
}
