//! Which bytes of the past a node keeps.

use std::fs;

use pickbox_fs::Space;
use pickbox_raft::api::{Delivery, Role, RoleChange};
use pickbox_raft_core::ids::{NodeId, Term};
use pickbox_types::content_id::ContentId;
use pickbox_types::files::{FileAnswer, FileQuery, Source, Step};
use pickbox_types::history_rows::HistoryFilter;
use pickbox_types::history_status::HistoryStatus;
use pickbox_types::interim::{SPARE_BYTES_MIN, TIMES_MAX};
use pickbox_types::node_status::NodeStatus;
use pickbox_types::past::PastQuery;
use pickbox_types::requests::{Answer, Query};
use pickbox_types::snapshots::SnapshotChange;
use pickbox_types::time::Time;

use super::files::{transact, write};
use super::fleet::{Fleet, rel, share};
use crate::contents::{ContentEvent, FetchFailure};
use crate::engine::Event;
use crate::locate::Catalog;

/// A disk on which old versions get 400 KiB, and packs 200 KiB.
const SMALL: Space = Space { total: 4_096_000, free: 1 << 40, total_files: 0, free_files: 0 };

/// A content of 40 KiB, which is too large for the log.
fn large(number: usize) -> String {
    format!("{number:8}").repeat(5 * 1024)
}

fn id(text: &str) -> ContentId {
    ContentId::of(text.as_bytes())
}

impl Fleet {
    fn on_small_disks(count: u64) -> Self {
        let mut fleet = Self::new(count);
        fleet.settle();
        fleet.hosts.iter_mut().for_each(|host| host.engine().disk.history.pretend(SMALL));
        fleet
    }

    /// Does the work of the syncer.
    fn trim(&mut self, at: usize) {
        let engine = self.hosts[at].engine();
        engine
            .disk
            .history
            .trim(&engine.index.reader(), Time { secs: i64::MAX, nanos: 0 })
            .unwrap();
    }

    fn keeps(&mut self, at: usize, text: &str) -> bool {
        self.hosts[at].engine().disk.history.has_version(id(text))
    }

    fn history(&mut self, at: usize) -> HistoryStatus {
        self.hosts[at].engine().history_status().unwrap()
    }

    fn snapshot_alarm(&mut self, at: usize) -> Option<String> {
        let alarms = self.hosts[at].engine().store_status().unwrap().alarms;
        alarms.into_iter().map(|alarm| alarm.text).find(|alarm| alarm.contains("snapshot"))
    }

    fn change_snapshots(&mut self, change: SnapshotChange) -> u64 {
        let index = self.done(0, FileQuery::Past(PastQuery::ChangeSnapshots(change)));
        self.settle();
        index.get()
    }

    fn take_snapshot(&mut self) -> u64 {
        self.change_snapshots(SnapshotChange::Create {
            name: "s".parse().unwrap(),
            is_copied: false,
        })
    }

    fn delete_snapshot(&mut self) {
        self.change_snapshots(SnapshotChange::Delete("s".parse().unwrap()));
    }

    fn read_version(&mut self, path: &str, index: pickbox_raft_core::ids::Index) -> String {
        match self.ask(0, Query::Cat { path: rel(path), index, offset: 0 }) {
            Answer::Piece(piece) => String::from_utf8(piece.data).unwrap(),
            other => panic!("{other:?}"),
        }
    }
}

/// The file of a spare is overwritten with a later version.
#[test]
fn a_version_of_a_busy_file_that_a_snapshot_has_is_no_spare() {
    let mut fleet = Fleet::new(1);
    let (pinned, mut versions) = ([TIMES_MAX, TIMES_MAX + 2], Vec::new());
    for number in 0..TIMES_MAX + 5 {
        let text = format!("{number:8}").repeat(usize::try_from(SPARE_BYTES_MIN / 8).unwrap());
        share(&mut fleet, 0, "busy", &text);
        versions.push(id(&text));
        if pinned.contains(&number) {
            let name = format!("s{number}").parse().unwrap();
            fleet.change_snapshots(SnapshotChange::Create { name, is_copied: false });
        }
    }
    let spares = |fleet: &mut Fleet| {
        fleet.checkpoint(0);
        let catalog = fleet.hosts[0].engine().index.reader();
        pinned.iter().filter(|it| catalog.interim(versions[**it]).unwrap().is_some()).count()
    };
    assert_eq!(spares(&mut fleet), 0);
    for number in pinned {
        fleet.change_snapshots(SnapshotChange::Delete(format!("s{number}").parse().unwrap()));
    }
    // One of the two may be the first in a period of the real clock, which is always kept.
    assert_ne!(spares(&mut fleet), 0);
}

#[test]
fn a_cluster_of_one_keeps_what_went_through_the_log() {
    for restart in [Fleet::kill, Fleet::stop] {
        let mut fleet = Fleet::new(1);
        share(&mut fleet, 0, "a", "before a checkpoint");
        fleet.checkpoint(0);
        let first = fleet.stat(0, "a").unwrap().version;
        let put = fleet.done(0, transact(vec![write("b", &large(1))]));
        fleet.settle();
        restart(&mut fleet, 0);
        fleet.start(0);
        fleet.settle();
        share(&mut fleet, 0, "a", "spoilt");
        share(&mut fleet, 0, "b", "spoilt");
        assert_eq!(fleet.read_version("a", first), "before a checkpoint");
        assert_eq!(fleet.read_version("b", put), large(1));
        assert_eq!(fleet.history(0).bytes_since.index, 0);
        let history = &fleet.hosts[0].engine().disk.history;
        history.drop_object(id("before a checkpoint")).unwrap();
        assert!(!fleet.keeps(0, "before a checkpoint"));
        assert!(fleet.history(0).bytes_since.index > put.get());
    }
}

#[test]
fn a_cluster_of_one_keeps_a_large_put() {
    let mut fleet = Fleet::new(1);
    fleet.settle();
    let query = FileQuery::Draft { from: None, announced_bytes: 0 };
    let FileAnswer::Draft(draft) = fleet.file(0, query) else { panic!() };
    for number in 0..30 {
        let engine = fleet.hosts[0].engine();
        engine.write_draft(draft, None, large(number).as_bytes());
    }
    fleet.done(0, transact(vec![Step::Put { path: rel("f"), content: Source::Draft(draft) }]));
    fleet.settle();
    share(&mut fleet, 0, "f", "spoilt");
    assert!(fleet.keeps(0, &(0..30).map(large).collect::<String>()));
}

#[test]
fn a_busy_file_is_thinned_out_and_the_status_says_so() {
    let mut fleet = Fleet::on_small_disks(2);
    share(&mut fleet, 0, "contract", &large(1_000));
    share(&mut fleet, 0, "contract", "spoilt");
    assert_eq!(fleet.history(1).bytes_since.index, 0);
    for number in 0..24 {
        if number == 12 {
            fleet.stop(1);
            fleet.start(1);
            fleet.hosts[1].engine().disk.history.pretend(SMALL);
        }
        // Saved by rename.
        fleet.hosts[0].write("new", &large(number));
        fs::rename(fleet.hosts[0].path("new"), fleet.hosts[0].path("busy")).unwrap();
        fleet.look(0);
        fleet.settle();
        fleet.trim(1);
    }
    assert!(fleet.hosts[1].engine().disk.history.held().bytes <= SMALL.total / 10);
    assert!([1_000, 0, 22].into_iter().all(|number| fleet.keeps(1, &large(number))));
    let dropped = (0..23).rfind(|number| !fleet.keeps(1, &large(*number))).unwrap();
    let of = HistoryFilter::Content(id(&large(dropped)));
    let row = fleet.hosts[1].engine().index.newest_history(&of, 1).unwrap().remove(0);
    assert_eq!(fleet.history(1).bytes_since.index, row.key.index.get());
}

#[test]
fn a_busy_small_file_leaves_the_copies_of_quiet_ones() {
    let mut fleet = Fleet::on_small_disks(1);
    share(&mut fleet, 0, "quiet", "still current");
    share(&mut fleet, 0, "once", "overwritten once");
    share(&mut fleet, 0, "once", "spoilt");
    for number in 0..40 {
        share(&mut fleet, 0, "busy", &large(number)[..30_000]);
        fleet.trim(0);
    }
    let history = &fleet.hosts[0].engine().disk.history;
    assert!(history.held().bytes + history.packed_bytes() <= SMALL.total * 3 / 20);
    assert!(fleet.keeps(0, "still current") && fleet.keeps(0, "overwritten once"));
}

#[test]
fn a_sparse_version_counts_by_its_blocks() {
    let mut fleet = Fleet::on_small_disks(1);
    let file = fs::File::create(fleet.hosts[0].state().join("staging/sparse")).unwrap();
    file.set_len(1 << 30).unwrap();
    let engine = fleet.hosts[0].engine();
    assert!(engine.keep_in_history(&"sparse".to_owned().into_bytes().try_into().unwrap(), id("x")));
    assert!(engine.disk.history.held().bytes <= 4096);
}

#[test]
fn young_versions_borrow_free_space_until_they_are_old_or_the_disk_fills() {
    let (all_young, none_young) = (Time::default(), Time { secs: i64::MAX, nanos: 0 });
    for (young, free, kept) in
        [(all_young, SMALL.free, 20..=20), (none_young, SMALL.free, 5..=10), (all_young, 0, 0..=0)]
    {
        let mut fleet = Fleet::on_small_disks(2);
        (0..20).for_each(|number| fleet.hosts[0].write(&format!("f{number}"), &large(number)));
        fleet.converge();
        (0..20).for_each(|number| fleet.hosts[0].write(&format!("f{number}"), "spoilt"));
        fleet.converge();
        let engine = fleet.hosts[1].engine();
        engine.disk.history.pretend(Space { free, ..SMALL });
        engine.disk.history.trim(&engine.index.reader(), young).unwrap();
        let count = (0..20).filter(|number| fleet.keeps(1, &large(*number))).count();
        assert!(kept.contains(&count), "{count} with {free} bytes free");
    }
}

#[test]
fn pinned_contents_stay_until_their_snapshot_is_deleted() {
    let mut fleet = Fleet::on_small_disks(2);
    (0..12).for_each(|number| fleet.hosts[0].write(&format!("f{number}"), &large(number)));
    share(&mut fleet, 0, "small", "pinned too");
    let snapshot = fleet.take_snapshot();
    (0..12).for_each(|number| fleet.hosts[0].write(&format!("f{number}"), "spoilt"));
    fleet.hosts[0].write("small", "spoilt");
    fleet.look(0);
    // The second node displaces the files, and is trimmed before its index is committed.
    for _ in 0..13 {
        fleet.commit(0);
        while fleet.deliver(0) | fleet.deliver(1) {}
    }
    let engine = fleet.hosts[1].engine();
    assert_eq!(engine.disk.history.held().objects, 13);
    assert!(!engine.index.reader().is_pinned(id(&large(0))).unwrap());
    fleet.trim(1);
    fleet.settle();
    let end_of_time = Time { secs: i64::MAX, nanos: 0 };
    for at in 0..2 {
        fleet.trim(at);
        let engine = fleet.hosts[at].engine();
        engine.disk.history.evict_older(&engine.index.reader(), end_of_time).unwrap();
        assert!((0..12).all(|number| fleet.keeps(at, &large(number))), "host {at}");
        assert!(fleet.keeps(at, "pinned too"));
        let share = fleet.hosts[at].engine().disk.history.allowance().versions.bytes;
        let history = fleet.history(at);
        assert_eq!((history.gap_of(snapshot).unwrap().missing, share), (0, 409_600));
        assert!(history.pinned_bytes >= 12 * 40 * 1024);
    }
    fleet.delete_snapshot();
    fleet.trim(1);
    assert_eq!(fleet.history(1).pinned_bytes, 0);
    assert!(fleet.hosts[1].engine().disk.history.held().bytes <= SMALL.total / 10);
}

#[test]
fn a_node_that_joins_later_fetches_the_snapshot() {
    let mut fleet = Fleet::new(2);
    share(&mut fleet, 0, "f", &large(1));
    share(&mut fleet, 0, "renamed", &large(2));
    let snapshot = fleet.take_snapshot();
    fs::rename(fleet.hosts[0].path("renamed"), fleet.hosts[0].path("g")).unwrap();
    share(&mut fleet, 0, "f", "spoilt");
    fleet.stop(1);
    fs::remove_dir_all(fleet.hosts[1].state().join("history")).unwrap();
    fleet.start(1);
    fleet.settle();
    assert!(fleet.keeps(1, &large(1)));
    assert!(!fleet.keeps(1, &large(2)), "it is still in the folder");
    assert_eq!(fleet.history(1).gap_of(snapshot).unwrap().missing, 0);
}

#[test]
fn contents_that_no_node_has_raise_an_alarm() {
    for count in [1, 2] {
        let mut fleet = Fleet::new(count);
        share(&mut fleet, 0, "f", &large(1));
        let snapshot = fleet.take_snapshot();
        fleet.lose_contents();
        fleet.hosts.iter().for_each(|host| host.write("f", "spoilt"));
        fleet.converge();
        for _ in 0..2 * (count - 1) {
            let (content, reason) = (id(&large(1)), FetchFailure::NobodyHasIt);
            assert_eq!(fleet.snapshot_alarm(0), None, "one failure proves little");
            fleet.give(0, Event::Content(ContentEvent::FetchFailed { content, reason }));
            fleet.settle();
        }
        assert_eq!(fleet.history(0).gap_of(snapshot).unwrap().lost, 1);
        assert!(fleet.snapshot_alarm(0).unwrap().starts_with("1 snapshot is incomplete"));
        fleet.delete_snapshot();
        assert_eq!(fleet.snapshot_alarm(0), None);
    }
}

#[test]
fn a_copied_snapshot_survives_an_overwrite_on_the_only_node() {
    let mut fleet = Fleet::on_small_disks(1);
    (0..12).for_each(|number| share(&mut fleet, 0, &format!("f{number}"), &large(number)));
    let name = "s".parse().unwrap();
    let before = NodeStatus::of(&fleet.hosts[0].engine().store_status().unwrap());
    let snapshot = fleet.change_snapshots(SnapshotChange::Create { name, is_copied: true });
    assert_eq!(before.gap_of(snapshot), None, "a report from before the snapshot says nothing");
    share(&mut fleet, 0, "later", &large(99));
    assert_eq!(fleet.history(0).gap_of(snapshot).unwrap().uncopied, 1, "not durable yet");
    fleet.hosts[0].engine().disk.history.sync_if_requested();
    assert_eq!(fleet.history(0).gap_of(snapshot).unwrap().uncopied, 0);
    fleet.trim(0);
    fleet.lose_contents();
    (0..12).for_each(|number| share(&mut fleet, 0, &format!("f{number}"), "spoilt"));
    fleet.trim(0);
    assert!((0..12).all(|number| fleet.keeps(0, &large(number))));
    assert!(!fleet.keeps(0, &large(99)));
    assert_eq!(fleet.snapshot_alarm(0), None);
}

#[test]
fn a_list_that_is_too_long_loses_the_rows_of_a_busy_file() {
    let mut fleet = Fleet::new(2);
    share(&mut fleet, 0, "contract", "good");
    share(&mut fleet, 0, "contract", "spoilt");
    (0..30).for_each(|number| share(&mut fleet, 0, "busy", &number.to_string()));
    fleet.hosts[0].engine().cluster.retention.told_rows_max = Some(10);
    let role = RoleChange { role: Role::Leader, term: Term::new(1), leader: Some(NodeId::new(1)) };
    fleet.give(0, Event::Log(Delivery::Role(role)));
    fleet.settle();
    fleet.assert_same();
    for at in 0..2 {
        let index = &fleet.hosts[at].engine().index;
        let is_listed =
            |text| !index.history(&HistoryFilter::Content(id(text)), None, 1).unwrap().is_empty();
        assert!(index.history_rows() <= 10 && ["good", "0", "28"].into_iter().all(is_listed));
        assert!(fleet.history(at).bytes_since.index > 0);
    }
}
