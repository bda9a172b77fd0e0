//! The files of clients that write in a rapid series are placed a few at a time.

use std::time::Duration;

use super::fleet::{Fleet, rel};
use crate::engine::ports::{Answer, Query, Scope};

fn ask_put(fleet: &mut Fleet, number: usize) -> std::sync::mpsc::Receiver<Answer> {
    fleet.ask_only(0, Query::Put { path: rel(&format!("f{number}")), data: b"text".to_vec() })
}

fn commit_to_all(fleet: &mut Fleet) {
    fleet.commit(0);
    assert!(fleet.deliver(0) && fleet.deliver(1));
}

fn placed(fleet: &Fleet) -> [usize; 2] {
    [0, 1].map(|at| fleet.hosts[at].tree().len())
}

/// A client of host 0 has written so many files, and no time has passed.
fn after_writes(count: usize) -> Fleet {
    let mut fleet = Fleet::new(2);
    for number in 0..count {
        let answer = ask_put(&mut fleet, number);
        commit_to_all(&mut fleet);
        assert!(matches!(answer.try_recv(), Ok(Answer::Committed(_))), "no answer is held");
    }
    fleet
}

#[test]
fn a_pause_of_the_client_brings_the_files_to_its_node_first() {
    let mut fleet = after_writes(20);
    assert_eq!(placed(&fleet), [16, 16]);
    for (ms, expected) in [(1, [20, 16]), (3, [20, 20])] {
        fleet.pass(0, ms);
        fleet.pass(1, ms);
        assert_eq!(placed(&fleet), expected);
    }
}

#[test]
fn a_write_that_is_not_committed_holds_no_file_for_long() {
    let mut fleet = after_writes(20);
    let _answer = ask_put(&mut fleet, 20);
    for (ms, expected) in [(3, 16), (1, 20)] {
        fleet.pass(0, ms);
        assert_eq!(placed(&fleet)[0], expected);
    }
}

#[test]
fn the_engine_sleeps_until_the_files_are_due() {
    let mut fleet = after_writes(20);
    for (at, us) in [(0, 500), (1, 4_000)] {
        let engine = fleet.hosts[at].engine();
        assert_eq!((engine.has_work(), engine.longest_sleep()), (false, Duration::from_micros(us)));
    }
}

#[test]
fn a_stop_places_the_held_files() {
    let mut fleet = after_writes(20);
    fleet.stop(1);
    assert_eq!(placed(&fleet), [16, 20]);
}

#[test]
fn many_files_are_not_held() {
    assert_eq!(placed(&after_writes(85)), [80, 80]);
}

#[test]
fn a_wait_is_not_held() {
    let mut fleet = after_writes(20);
    let index = fleet.hosts[0].engine().index.position().index;
    let wait =
        Query::Wait { index: Some(index), scope: Scope::All, below: rel(""), timeout_ms: 1_000 };
    let answer = fleet.ask_only(0, wait);
    assert_eq!((answer.try_recv(), placed(&fleet)), (Ok(Answer::Placed(index)), [20, 20]));
}

#[test]
fn an_edit_in_a_folder_is_not_held() {
    let mut fleet = after_writes(20);
    fleet.hosts[0].write("edit", "text");
    let seen = fleet.see(0, &rel("edit")).unwrap();
    fleet.sight(0, seen);
    commit_to_all(&mut fleet);
    assert_eq!(placed(&fleet), [21, 21]);
}

#[test]
fn held_files_outlive_a_checkpoint_and_a_kill() {
    let mut fleet = after_writes(20);
    fleet.checkpoint(1);
    for at in [0, 1] {
        fleet.kill(at);
    }
    for at in [0, 1] {
        fleet.start(at);
    }
    fleet.converge();
    fleet.assert_same();
    assert_eq!(placed(&fleet), [20, 20]);
}
