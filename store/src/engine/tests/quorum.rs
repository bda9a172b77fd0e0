//! P6: a client's write without a majority.

use std::sync::mpsc::TryRecvError;

use pickbox_raft::api::{Delivery, ProposalError};
use pickbox_raft_core::ids::NodeId;
use pickbox_raft_core::log::Content;
use pickbox_types::requests::{Answer, Query};

use super::fleet::{Fleet, rel};
use crate::engine::Event;
use crate::engine::cluster::leader_state::REFUSED_AFTER_MS;

fn put(path: &str) -> Query {
    Query::Put { path: rel(path), data: path.as_bytes().to_vec() }
}

#[test]
fn a_write_without_a_leader_is_refused_and_never_proposed() {
    let mut fleet = Fleet::new(3);
    fleet.leader(1, None);
    let first = fleet.ask_only(1, put("first"));
    fleet.pass(1, REFUSED_AFTER_MS - 200);
    assert_eq!(first.try_recv(), Err(TryRecvError::Empty));
    fleet.pass(1, 300);
    assert_eq!(first.try_recv(), Ok(Answer::NoQuorum));
    // From now on it is known.
    assert_eq!(fleet.ask_only(1, put("a")).try_recv(), Ok(Answer::NoQuorum));
    let remove = Query::Remove { path: rel("a") };
    assert_eq!(fleet.ask_only(1, remove).try_recv(), Ok(Answer::NoQuorum));
    fleet.leader(1, Some(NodeId::new(3)));
    fleet.settle();
    assert!(fleet.hosts[0].tree().is_empty());
    assert!(matches!(fleet.ask(1, put("b")), Answer::Committed(_)));
}

/// What was proposed is unknown after 10 s, and may be committed after all; what waited behind it
/// is refused before.
#[test]
fn a_proposed_write_is_unknown_when_the_leader_is_lost() {
    let mut fleet = Fleet::new(3);
    fleet.pass(1, 100_000);
    let (sent, waiting) = (fleet.ask_only(1, put("sent")), fleet.ask_only(1, put("waiting")));
    fleet.leader(1, None);
    fleet.pass(1, 1_100);
    assert_eq!(waiting.try_recv(), Ok(Answer::NoQuorum));
    fleet.pass(1, 8_800);
    assert_eq!(sent.try_recv(), Err(TryRecvError::Empty));
    fleet.pass(1, 200);
    assert_eq!(sent.try_recv(), Ok(Answer::Unknown));
    fleet.leader(1, Some(NodeId::new(3)));
    fleet.settle();
    fleet.converge();
    fleet.assert_same();
    assert_eq!(fleet.hosts[0].read("sent"), "sent");
    assert_eq!(fleet.hosts[0].tree().len(), 1);
    assert!(matches!(fleet.ask(1, put("again")), Answer::Committed(_)));
}

/// A leader that is found again in time: nobody notices, whether the write came before or meanwhile.
#[test]
fn a_short_election_costs_no_write() {
    let mut fleet = Fleet::new(3);
    let sent = fleet.ask_only(1, put("sent"));
    fleet.leader(1, None);
    let meanwhile = fleet.ask_only(1, put("meanwhile"));
    fleet.pass(1, 900);
    fleet.leader(1, Some(NodeId::new(2)));
    fleet.pass(1, 20_000);
    fleet.settle();
    assert!(matches!(sent.try_recv(), Ok(Answer::Committed(_))));
    assert!(matches!(meanwhile.try_recv(), Ok(Answer::Committed(_))));
}

/// The second host has proposed `sent`, which one leader refuses and an earlier one may still commit. `unsent` waits
/// behind it. `end` makes the host give up both. Returns their answers.
fn answers_after_a_refusal(end: fn(&mut Fleet)) -> [Answer; 2] {
    let mut fleet = Fleet::new(3);
    let sent = fleet.ask_only(1, put("sent"));
    let unsent = fleet.ask_only(1, put("unsent"));
    let proposal = fleet.hosts[1].proposed.take().unwrap();
    let refusal = Delivery::Refused { serial: proposal.serial, reason: ProposalError::NeedHolders };
    fleet.hosts[1].engine().event(Event::Log(refusal)).unwrap();
    end(&mut fleet);
    fleet.append(Content::Proposal((*proposal).clone()));
    while fleet.deliver(0) {}
    assert!(fleet.hosts[0].engine().index.resolve(&rel("sent")).unwrap().is_some());
    [sent, unsent].map(|answer| answer.try_recv().unwrap())
}

/// Source: the protocol, by which nothing was changed after any error but `unknown`.
#[test]
fn a_write_that_was_proposed_is_not_refused_for_a_full_disk() {
    let answers = answers_after_a_refusal(|fleet| {
        fleet.hosts[1].engine().disk.space.told = Some(0);
        fleet.pass(1, 1);
    });
    assert_eq!(answers, [Answer::Unknown, Answer::NoSpace]);
}

/// Source: as above.
#[test]
fn a_write_that_was_proposed_is_not_refused_at_a_stop() {
    let answers = answers_after_a_refusal(|fleet| fleet.hosts[1].engine().give_up_requests());
    assert!(matches!(answers, [Answer::Unknown, Answer::Unavailable(_)]), "{answers:?}");
}
