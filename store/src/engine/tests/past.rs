//! The leader's upkeep of the exact past, and old versions by their exact paths.

use std::fs;
use std::ops::ControlFlow;

use pickbox_raft_core::ids::Index;
use pickbox_types::files::FileQuery;
use pickbox_types::history_rows::HISTORY_KEPT_MS;
use pickbox_types::observation::{Hint, Observation, Place, Seen, Sighting};
use pickbox_types::past::{
    ChangeNote, ChangeOrder, ChangeQuery, ChangeRow, ChangeScope, PastQuery,
};
use pickbox_types::requests::{Answer, Query};
use pickbox_types::snapshots::SnapshotChange;

use super::durability::{forget, lead};
use super::fleet::{Fleet, rel, share};

const HOUR_MS: u64 = 60 * 60 * 1_000;

fn change(fleet: &mut Fleet, change: SnapshotChange) -> Index {
    fleet.done(0, FileQuery::Past(PastQuery::ChangeSnapshots(change)))
}

#[test]
fn the_leader_takes_scheduled_snapshots_and_keeps_the_newest() {
    let mut fleet = Fleet::new(3);
    lead(&mut fleet, 0);
    change(&mut fleet, SnapshotChange::Schedule { hourly: Some(2), daily: None });
    let mut names = std::collections::BTreeSet::new();
    for hour in 1..=3 {
        forget(&mut fleet, 0, [hour * HOUR_MS; 3]);
        let all = fleet.hosts[0].engine().index.snapshots().clone();
        assert_eq!(all.all().len(), 2);
        assert!(names.insert(all.all()[1].name.clone()), "a new one in each hour");
        assert_eq!(fleet.hosts[2].engine().index.snapshots(), &all);
    }
}

#[test]
fn old_changes_are_removed_except_those_of_a_snapshot() {
    let mut fleet = Fleet::new(3);
    lead(&mut fleet, 0);
    share(&mut fleet, 0, "f", "one");
    let name = || "kept".parse().unwrap();
    let at = change(&mut fleet, SnapshotChange::Create { name: name(), is_copied: false });
    share(&mut fleet, 1, "f", "two!");
    share(&mut fleet, 1, "f", "three");
    let rows = |fleet: &mut Fleet| fleet.hosts[1].engine().index.past().unwrap().rows;
    forget(&mut fleet, 0, [HISTORY_KEPT_MS / 3 * 4, 0, 0]);
    assert_eq!(rows(&mut fleet), 3, "the leader's clock is wrong");
    for _ in 0..2 {
        forget(&mut fleet, 0, [HISTORY_KEPT_MS + HOUR_MS; 3]);
    }
    assert_eq!(rows(&mut fleet), 1);
    assert!(fleet.hosts[1].engine().index.entry_at(&rel("f"), at).unwrap().is_some());
    change(&mut fleet, SnapshotChange::Delete(name()));
    forget(&mut fleet, 0, [HISTORY_KEPT_MS + HOUR_MS; 3]);
    assert_eq!(rows(&mut fleet), 0);
}

/// The list of displaced versions knows this one only under its later path.
#[test]
fn a_version_is_read_by_the_path_that_it_had_then() {
    let mut fleet = Fleet::new(2);
    fs::create_dir(fleet.hosts[0].path("site")).unwrap();
    share(&mut fleet, 0, "site/index", "one");
    let index = fleet.stat(0, "site/index").unwrap().version;
    fs::rename(fleet.hosts[0].path("site"), fleet.hosts[0].path("old")).unwrap();
    fleet.converge();
    share(&mut fleet, 0, "old/index", "two!");
    let answer = fleet.ask(1, Query::Version { path: rel("site/index"), index, offset: 0 });
    assert!(matches!(&answer, Answer::Piece(piece) if piece.data == b"one"), "{answer:?}");
}

/// Without the note, an undo would delete the file as a new one.
#[test]
fn a_first_file_that_is_unreadable_at_first_gets_its_note() {
    let mut fleet = Fleet::new(2);
    fleet.kill(1);
    fs::remove_dir_all(fleet.hosts[1].state()).unwrap();
    fs::create_dir(fleet.hosts[1].state()).unwrap();
    let folder = fleet.hosts[1].path("");
    fs::remove_dir_all(&folder).unwrap();
    fs::create_dir(&folder).unwrap();
    fleet.hosts[1].write("closed", "text");
    let outside = fleet.hosts[1].state().with_extension("old");
    fs::write(&outside, "text").unwrap();
    std::thread::sleep(std::time::Duration::from_millis(20));
    fleet.start(1);
    fleet.commit(1);
    while fleet.deliver(1) {}
    let (place, path, hint) = (Place::Folder, rel("closed"), Hint::SCANNED);
    let seen = Seen::Unreadable(rustix::io::Errno::ACCESS);
    fleet.sight(1, Sighting::WalkStarted(rel("")));
    fleet.sight(1, Sighting::Saw(Observation { place, path, dir_ino: 0, seen, hint }));
    fleet.tell(1, Sighting::WalkDone { top: rel(""), complete: true });
    fleet.pass(1, 1_000);
    assert!(fleet.hosts[1].engine().has_adopted());
    // A walk finds it before it is read.
    fleet.walk(1);
    fleet.pass(1, 1_000);
    fleet.converge();
    fs::rename(outside, fleet.hosts[1].path("moved in")).unwrap();
    fleet.converge();
    let mut notes = Vec::new();
    let take = |row: ChangeRow| {
        notes.push(row.more.note);
        ControlFlow::Continue(())
    };
    let index = &fleet.hosts[0].engine().index;
    let query = ChangeQuery { order: ChangeOrder::OldestFirst, ..ChangeQuery::default() };
    index.search_changes((&query, ChangeScope::Files), take).unwrap();
    assert_eq!(notes, [Some(ChangeNote::Existing), None]);
}
