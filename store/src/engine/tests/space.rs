//! Trap T21: a full disk.

use pickbox_fs::simulated::FileSystem;
use pickbox_raft_core::ids::NodeId;
use pickbox_types::content_id::ContentId;
use pickbox_types::requests::{Answer, Query, Scope};

use super::fleet::{Fleet, rel};
use super::tools::set_immutable;
use crate::contents::message::OfferRefusal;
use crate::contents::{ContentEvent, FetchFailure, Ticket};
use crate::engine::{Event, StateDir};

fn shared(fleet: &mut Fleet, path: &str) {
    fleet.hosts[0].write(path, path);
    fleet.look(0);
    fleet.settle();
}

/// The node rests, says why, refuses writes, and goes on by itself.
#[test]
fn a_full_disk_is_waited_out() {
    let mut fleet = Fleet::new(3);
    fleet.hosts[1].engine().disk.space.told = Some(1_000_000);
    fleet.settle();
    for path in ["a", "b"] {
        shared(&mut fleet, path);
    }
    fleet.hosts[1].write("mine", "mine");
    fleet.look(1);
    fleet.settle();
    assert_eq!(fleet.hosts[2].read("b"), "b", "the others go on");
    let tree: Vec<_> = fleet.hosts[1].tree().into_keys().collect();
    assert_eq!(tree, ["mine"]);
    let status = fleet.hosts[1].engine().store_status().unwrap();
    assert!(status.waiting[0].contains("the disk is full (1000000 bytes"), "{status:?}");
    let put = Query::Put { path: rel("x"), data: b"x".to_vec() };
    assert_eq!(fleet.ask(1, put), Answer::NoSpace);

    fleet.hosts[1].engine().disk.space.told = Some(20 * 1024 * 1024);
    fleet.settle();
    assert!(fleet.hosts[1].engine().waits_for_space(), "not back and forth at the edge");
    fleet.hosts[1].engine().disk.space.told = None;
    fleet.settle();
    fleet.converge();
    fleet.assert_same();
    assert_eq!(fleet.hosts[0].tree().len(), 3);
    assert_eq!(fleet.hosts[1].engine().metrics.counters.space_shortages, 1);
}

/// A disk with bytes and without inodes is as full as any.
#[test]
fn a_disk_without_inodes_is_waited_out() {
    let mut fleet = Fleet::new(3);
    fleet.hosts[1].engine().disk.space.fake_free_files = Some(10);
    shared(&mut fleet, "a");
    assert!(fleet.hosts[1].tree().is_empty());
    let status = fleet.hosts[1].engine().store_status().unwrap();
    assert!(status.waiting[0].contains("no inodes for new files (10 are free"), "{status:?}");
    assert!(
        !fleet.hosts[1].engine().disk.history.trim_requests().is_empty(),
        "old versions make room"
    );
    fleet.hosts[1].engine().disk.space.fake_free_files = None;
    fleet.settle();
    fleet.converge();
    fleet.assert_same();
}

#[test]
fn a_content_that_cannot_be_had_is_counted() {
    let mut fleet = Fleet::new(1);
    let content = ContentId::of(b"lost");
    for reason in [FetchFailure::NobodyHasIt, FetchFailure::Busy, FetchFailure::NoSpace] {
        let failed = ContentEvent::FetchFailed { content, reason };
        fleet.hosts[0].engine().event(Event::Content(failed)).unwrap();
    }
    assert_eq!(
        fleet.hosts[0].engine().metrics.counters.fetch_failures,
        2,
        "to wait for others is no failure"
    );
}

/// A content that no majority has room for waits, and the nodes that lack it are named.
#[test]
fn who_has_no_room_for_a_file_is_named() {
    let mut fleet = Fleet::new(3);
    shared(&mut fleet, "big");
    let engine = fleet.hosts[0].engine();
    let file = engine.index.resolve(&rel("big")).unwrap().unwrap();
    let row = engine.row_of(file).unwrap().unwrap();
    let stat = engine.row(row).unwrap().unwrap().seen.unwrap().stat;
    let ticket = Ticket(99);
    engine.pending.begin_offer(row, ticket, stat);
    for (peer, reason) in
        [(2, OfferRefusal::NoSpace), (3, OfferRefusal::Busy), (3, OfferRefusal::Disk)]
    {
        let peer = NodeId::new(peer);
        engine.event(Event::Content(ContentEvent::Refused { ticket, peer, reason })).unwrap();
    }
    let waiting = engine.store_status().unwrap().waiting;
    let expected = "big: waiting until a majority of the hosts can store it: node2 has no space for it, \
                    node3 cannot write to its disk";
    assert_eq!(waiting, [expected]);
    engine.event(Event::Content(ContentEvent::Changed(ticket))).unwrap();
    let waiting = engine.store_status().unwrap().waiting;
    assert!(waiting.iter().all(|line| !line.contains("no space")), "{waiting:?}");
}

/// The journal is cut in the middle of a note: nothing is exposed before it is whole, and it is
/// read back after a kill.
#[test]
fn a_journal_without_room_is_continued() {
    for room in [0, 1, 9, 40, 200] {
        let mut fleet = Fleet::new(3);
        shared(&mut fleet, "a");
        fleet.hosts[1].engine().rows.limit_journal(Some(room));
        fleet.hosts[0].write("a", "changed");
        fleet.look(0);
        fleet.settle();
        shared(&mut fleet, "b");
        if room < 100 {
            assert_eq!(fleet.hosts[1].read("a"), "a", "room for {room} bytes");
            let status = fleet.hosts[1].engine().store_status().unwrap();
            assert!(status.blocked > 0, "{status:?}");
        }
        fleet.hosts[1].engine().rows.limit_journal(None);
        fleet.settle();
        fleet.kill(1);
        fleet.start(1);
        fleet.settle();
        fleet.converge();
        fleet.assert_same();
        assert_eq!(fleet.hosts[1].read("a"), "changed");
        assert_eq!(fleet.hosts[1].engine().store_status().unwrap().recovered, 0);
    }
}

/// Ended while it rests, as by a service manager: the next start finds everything.
#[test]
fn a_stop_on_a_full_disk_is_clean() {
    let mut fleet = Fleet::new(3);
    shared(&mut fleet, "a");
    fleet.hosts[1].engine().disk.space.told = Some(0);
    shared(&mut fleet, "b");
    fleet.stop(1);
    fleet.start(1);
    fleet.settle();
    fleet.converge();
    fleet.assert_same();
}

/// What is blocked is tried again, however much there is: nothing waits behind the first.
#[test]
fn what_is_blocked_keeps_nothing_else_waiting() {
    let mut fleet = Fleet::new(2);
    for name in ["many", "one"] {
        std::fs::create_dir(fleet.hosts[0].path(name)).unwrap();
    }
    fleet.look(0);
    fleet.settle();
    let (many, one) = (fleet.hosts[1].path("many"), fleet.hosts[1].path("one"));
    if !set_immutable(&many, true) || !set_immutable(&one, true) {
        println!("skipped: immutable directories need root and ext4");
        return;
    }
    for number in 0..300 {
        fleet.hosts[0].write(&format!("many/{number}"), "x");
    }
    fleet.look(0);
    fleet.settle();
    fleet.hosts[0].write("one/more", "x");
    fleet.look(0);
    fleet.settle();
    let status = fleet.hosts[1].engine().store_status().unwrap();
    assert_eq!(status.blocked, 301);
    assert!(set_immutable(&one, false));
    for _ in 0..3 {
        fleet.pass(1, 100);
    }
    assert_eq!(fleet.hosts[1].read("one/more"), "x");
    assert!(set_immutable(&many, false));
    fleet.converge();
    fleet.assert_same();
}

/// Gives a host a state directory that takes no byte, and returns its real one.
fn fill_state_directory(fleet: &mut Fleet, at: usize) -> StateDir {
    let volume = FileSystem::new();
    let full = StateDir::simulated(volume.folder("").unwrap()).unwrap();
    volume.set_capacity(0);
    let disk = &mut fleet.hosts[at].engine().disk;
    disk.space.told = Some(0);
    std::mem::replace(&mut disk.state, full)
}

fn free_state_directory(fleet: &mut Fleet, at: usize, real: StateDir) {
    let disk = &mut fleet.hosts[at].engine().disk;
    disk.space.told = None;
    disk.state = real;
}

/// The daemon goes on, since it still votes, and gets the order when it has space.
#[test]
fn an_order_to_pause_that_cannot_be_stored_is_not_confirmed() {
    let pause = |scope| Query::SetPause(scope, Some("test".to_owned()));
    let mut fleet = Fleet::new(2);
    let real = fill_state_directory(&mut fleet, 1);
    assert_eq!(fleet.ask(0, pause(Scope::All)), Answer::PauseChanged(None));
    assert_eq!(fleet.ask(1, pause(Scope::Here)), Answer::NoSpace);
    assert!(!fleet.hosts[1].engine().cluster.pause.is_on());
    free_state_directory(&mut fleet, 1, real);
    fleet.settle();
    assert!(fleet.hosts[1].engine().cluster.pause.is_on());

    // The disk fills before the node has noted that all members have resumed.
    let _answer = fleet.ask_only(0, Query::SetPause(Scope::All, None));
    let real = fill_state_directory(&mut fleet, 0);
    fleet.pass(0, 10_000);
    fleet.hosts[0].engine().pause_tick().unwrap();
    free_state_directory(&mut fleet, 0, real);
    shared(&mut fleet, "a");
    assert_eq!(fleet.hosts[1].read("a"), "a");
}
