//! The whole cluster at a glance, and what has waited for long.

use std::collections::VecDeque;
use std::sync::mpsc::Receiver;

use pickbox_raft_core::ids::NodeId;
use pickbox_types::alarm::Alarm;
use pickbox_types::node_status::{NodeStatus, OverdueWork, WorkKind};
use pickbox_types::problem_kind::ProblemKind;
use pickbox_types::requests::{Answer, PeerReport, Query, Scope};
use pickbox_types::transfers::{Direction, TransferCounts};

use super::fleet::{Fleet, rel, share};
use crate::contents::{AdvancingOffers, ContentEvent, Ticket, TransferProgress};
use crate::engine::cluster::latency_tracker::{FOLLOW_EVERY_MS, GIVE_UP_MS};
use crate::engine::cluster::peer_status_cache::{
    ANSWER_MS, ASK_AGAIN_MS, FRESH_MS, STATUS_REQUESTS_MAX,
};
use crate::engine::cluster::stall_detector::{LATE_MS, SAMPLE_MS};
use crate::engine::ports::{Event, StoreStatus};

fn look(answers: &Receiver<Answer>) -> (StoreStatus, Vec<PeerReport>) {
    match answers.try_recv() {
        Ok(Answer::Cluster(here, others)) => (*here, others),
        other => panic!("{other:?}"),
    }
}

/// Looks, and takes the next pass of the loop: then it is known who could not be told.
fn glance(fleet: &mut Fleet) -> (StoreStatus, Vec<PeerReport>) {
    let answers = fleet.ask_only(0, Query::Cluster);
    fleet.pass(0, 0);
    look(&answers)
}

fn late(fleet: &mut Fleet, at: usize) -> Option<OverdueWork> {
    let answers = fleet.ask_only(at, Query::Status);
    let Ok(Answer::Status(status)) = answers.try_recv() else { panic!("a status") };
    status.late
}

/// Lets time pass as the loop of the thread does: it wakes while something is open.
fn wait(fleet: &mut Fleet, at: usize, ms: u64) {
    for _ in 0..ms / SAMPLE_MS {
        fleet.pass(at, SAMPLE_MS);
    }
}

#[test]
fn each_node_says_how_it_is() {
    let mut fleet = Fleet::new(3);
    share(&mut fleet, 0, "f", "one");
    let answers = fleet.ask_only(0, Query::Cluster);
    let (here, others) = look(&answers);
    assert_eq!(others.len(), 2);
    for neighbour in others {
        let (age_ms, vitals) = neighbour.vitals.expect("it answers");
        assert_eq!((age_ms, neighbour.silent), (0, false));
        assert_eq!(vitals.applied_index, here.applied.get());
        assert_eq!(vitals.placed_index, here.placed.get());
        assert_eq!(vitals.root_digest, here.digest);
    }
}

/// An idle cluster says nothing, and many who look cost no more than one.
#[test]
fn nobody_is_asked_but_for_who_looks() {
    let mut fleet = Fleet::new(3);
    share(&mut fleet, 0, "f", "one");
    fleet.pass(0, 60_000);
    fleet.wire = Some(VecDeque::new());
    let said = |fleet: &Fleet| fleet.wire.as_ref().map_or(0, VecDeque::len);
    fleet.pass(0, 60_000);
    fleet.ask_only(0, Query::Status);
    assert_eq!(said(&fleet), 0);
    let first: Vec<_> = (0..3).map(|_| fleet.ask_only(0, Query::Cluster)).collect();
    assert_eq!(said(&fleet), 2, "one question to each");
    while let Some(letter) = fleet.wire.as_mut().and_then(VecDeque::pop_front) {
        fleet.carry(letter);
    }
    assert!(first.iter().all(|answers| answers.try_recv().is_ok()));
    glance(&mut fleet);
    assert_eq!(said(&fleet), 0, "they have just said it");
    fleet.pass(0, FRESH_MS);
    fleet.ask_only(0, Query::Cluster);
    assert_eq!(said(&fleet), 2);
}

#[test]
fn a_status_after_a_wait_includes_the_awaited_entry() {
    let mut fleet = Fleet::new(2);
    let (before, _) = glance(&mut fleet);
    share(&mut fleet, 0, "f", "one");
    let index = Some(fleet.hosts[0].engine().index.position().index);
    let wait = Query::Wait { index, scope: Scope::All, below: rel("f"), timeout_ms: 1_000 };
    // However long that took, the former status is recent.
    let now_ms = fleet.hosts[0].engine().clock.now_ms;
    let cache = &mut fleet.hosts[0].engine().cluster.peer_statuses;
    cache.take_status(NodeId::new(2), Box::new(NodeStatus::of(&before)), now_ms + 60_000);
    let Answer::Placed(index) = fleet.ask(0, wait) else { panic!("not placed") };
    let (_, others) = glance(&mut fleet);
    assert_eq!(others[0].vitals.as_ref().unwrap().1.applied_index, index.get());
}

#[test]
fn a_node_that_has_joined_is_not_shown_as_joining() {
    let mut fleet = Fleet::new(2);
    let (status, _) = glance(&mut fleet);
    let joining =
        NodeStatus::of(&status).with_alarms(vec![Alarm::new(ProblemKind::Joining, "loading")]);
    let engine = fleet.hosts[0].engine();
    engine.cluster.peer_statuses.take_status(
        NodeId::new(2),
        Box::new(joining),
        engine.clock.now_ms,
    );
    let (_, others) = glance(&mut fleet);
    assert_eq!(others[0].vitals.as_ref().unwrap().1.alarms, [""; 0]);
}

/// Who looks wants to see what is wrong, and soon.
#[test]
fn who_is_dead_or_silent_does_not_keep_the_answer() {
    let mut fleet = Fleet::new(3);
    share(&mut fleet, 0, "f", "one");
    glance(&mut fleet);
    fleet.kill(2);
    fleet.pass(0, FRESH_MS);
    let (_, others) = glance(&mut fleet);
    assert_eq!(others[0].vitals.as_ref().map(|(age_ms, _)| *age_ms), Some(0));
    assert_eq!(others[1].vitals.as_ref().map(|(age_ms, _)| *age_ms), Some(FRESH_MS));
    fleet.pass(0, FRESH_MS);
    fleet.wire = Some(VecDeque::new());
    let answers = fleet.ask_only(0, Query::Cluster);
    fleet.pass(0, ANSWER_MS - 100);
    assert!(answers.try_recv().is_err(), "it may still answer");
    fleet.pass(0, 100);
    let (_, others) = look(&answers);
    assert!(others[0].silent && others[1].silent, "no status counts as current: {others:?}");
    glance(&mut fleet);
    assert_eq!(fleet.wire.as_ref().map(VecDeque::len), Some(1), "it is left alone for a while");
    fleet.pass(0, ASK_AGAIN_MS);
    let asked: Vec<_> =
        (0..=STATUS_REQUESTS_MAX).map(|_| fleet.ask_only(0, Query::Cluster)).collect();
    assert!(asked.iter().all(|answers| answers.try_recv().is_ok()), "no more than so many wait");
}

#[test]
fn a_request_that_was_lost_is_repeated_soon() {
    let mut fleet = Fleet::new(2);
    share(&mut fleet, 0, "f", "one");
    fleet.wire = Some(VecDeque::new());
    let answers = fleet.ask_only(0, Query::Cluster);
    fleet.pass(0, 2 * ANSWER_MS);
    assert!(look(&answers).1[0].silent);
    fleet.wire = None;
    glance(&mut fleet);
    assert!(!glance(&mut fleet).1[0].silent);
}

/// What goes its way is never late, however much of it there is.
#[test]
fn ordinary_work_is_not_late() {
    let mut fleet = Fleet::new(2);
    for round in 0..2 * LATE_MS / SAMPLE_MS {
        share(&mut fleet, 0, "f", &format!("{round}"));
        fleet.hosts[0].write("f", &format!("{round} again"));
        fleet.look(0);
        fleet.pass(0, SAMPLE_MS);
        assert_eq!(late(&mut fleet, 0), None, "round {round}");
    }
    fleet.settle();
    wait(&mut fleet, 0, LATE_MS);
    fleet.pass(0, 3_600_000);
    fleet.hosts[0].write("f", "after an hour of rest");
    fleet.look(0);
    assert_eq!(late(&mut fleet, 0), None);
}

/// A change that no proposal takes along, and one that cannot be placed, are told with the reason.
#[test]
fn what_does_not_get_on_is_late() {
    let mut fleet = Fleet::new(2);
    share(&mut fleet, 0, "f", "one");
    wait(&mut fleet, 0, 2 * SAMPLE_MS);
    fleet.hosts[0].write("g", "never committed");
    fleet.look(0);
    wait(&mut fleet, 0, LATE_MS + 2 * SAMPLE_MS);
    let told = late(&mut fleet, 0).expect("it waits for long");
    assert!(told.what == WorkKind::Proposing && told.for_ms >= LATE_MS, "{told:?}");
    assert_eq!(told.detail.as_deref(), Some("g: sent to the cluster, not committed yet"));
    fleet.settle();
    wait(&mut fleet, 0, 2 * SAMPLE_MS);
    assert_eq!(late(&mut fleet, 0), None, "it is over");

    fleet.loses_contents = true;
    fleet.hosts[0].write("large", &"x".repeat(100_000));
    fleet.look(0);
    fleet.settle();
    wait(&mut fleet, 1, LATE_MS + 2 * SAMPLE_MS);
    let told = late(&mut fleet, 1).expect("it lacks a content");
    assert_eq!(told.what, WorkKind::Placing);
    assert!(told.detail.is_some_and(|why| why.starts_with("large on node2: ")));
    assert!(fleet.hosts[1].engine().index.resolve(&rel("large")).unwrap().is_some());
}

#[test]
fn a_slow_transfer_is_late_only_when_it_stands_still() {
    for (at, direction) in [(0, Direction::Out), (1, Direction::In)] {
        let mut fleet = Fleet::new(2);
        (fleet.has_slow_offers, fleet.loses_contents) = (at == 0, at == 1);
        fleet.hosts[0].write("large", &"x".repeat(100_000));
        fleet.look(0);
        fleet.settle();
        wait(&mut fleet, at, LATE_MS + 2 * SAMPLE_MS);
        for (rate, is_late) in [(32_768, false), (3, true)] {
            let (subject, peers, size, present) = (None, Vec::new(), 100_000, 50_000);
            let progress =
                TransferProgress { subject, direction, peers, size, present, reused: 0, rate };
            let advancing = AdvancingOffers::only(Ticket(if is_late { 77 } else { 1 }));
            let event =
                ContentEvent::Transfers(vec![progress], TransferCounts::default(), advancing);
            fleet.give(at, Event::Content(event));
            assert_eq!(late(&mut fleet, at).is_some(), is_late, "{direction:?} at {rate}");
        }
    }
}

/// Only while somebody looks, and only when it is in every folder that can be reached.
#[test]
fn an_edit_is_followed_until_it_is_everywhere() {
    let mut fleet = Fleet::new(3);
    share(&mut fleet, 0, "f", "nobody looks");
    let spread = |fleet: &mut Fleet| glance(fleet).0.spread.counts;
    let edit = |fleet: &mut Fleet, text: &str| {
        fleet.hosts[0].write("f", text);
        fleet.look(0);
        fleet.commit(0);
        while fleet.deliver(0) || fleet.deliver(1) {}
    };
    assert_eq!(spread(&mut fleet), [0; 10]);
    edit(&mut fleet, "the third node is late");
    fleet.pass(0, 30);
    assert_eq!(spread(&mut fleet), [0; 10]);
    while fleet.deliver(2) {}
    assert_eq!(spread(&mut fleet), [0, 0, 0, 0, 1, 0, 0, 0, 0, 0], "less than 50 ms");
    fleet.kill(2);
    edit(&mut fleet, "too soon after the last one");
    fleet.pass(0, FOLLOW_EVERY_MS);
    assert_eq!(spread(&mut fleet).iter().sum::<u64>(), 1);
    edit(&mut fleet, "the third node is dead");
    fleet.pass(0, 0);
    assert_eq!(spread(&mut fleet)[0], 1);
    fleet.pass(0, FOLLOW_EVERY_MS);
    fleet.hosts[0].write("f", "never committed");
    fleet.look(0);
    wait(&mut fleet, 0, GIVE_UP_MS);
    assert_eq!(spread(&mut fleet)[9], 1);
}
