//! When a later epoch stops a node.

use std::time::Duration;

use pickbox_raft_core::ids::{Epoch, NodeId};
use pickbox_raft_core::supersession::{Credence, LaterEpochs, RETURN_WITHIN, Supersession};
use pickbox_raft_core::time::Time;
use proptest::prelude::*;

const OWN: Epoch = Epoch::new(1);
const LATER: Epoch = Epoch::new(2);
const MEMBER: NodeId = NodeId::new(2);

fn at(seconds: u64) -> Time {
    Time::default().after(Duration::from_secs(seconds))
}

fn fresh() -> Supersession {
    Supersession::new(OWN, LaterEpochs::default())
}

/// checklist 136: only the node that was left behind stops.
#[test]
fn only_a_later_epoch_from_a_server_stops_a_node() {
    let mut node = fresh();
    assert_eq!(node.hear(MEMBER, OWN, at(0)), Credence::NotLater);
    assert_eq!(node.hear(MEMBER.as_witness(), LATER, at(0)), Credence::FromWitness);
    assert!(!node.is_superseded());
    assert_eq!(node.hear(MEMBER, LATER, at(0)), Credence::Believed);
    assert_eq!(node.later().latest(), Some((MEMBER, LATER)));
}

#[test]
fn a_member_that_was_just_connected_is_believed_once_it_stays_away() {
    let mut node = fresh();
    node.see(MEMBER, at(100));
    let limit = 100 + RETURN_WITHIN.as_secs();
    assert_eq!(node.hear(MEMBER, LATER, at(limit - 1)), Credence::OriginalMayRun);
    assert_eq!(node.hear(MEMBER, LATER, at(limit)), Credence::Believed);
}

#[test]
fn a_stop_outlasts_a_restart_but_not_the_next_epoch() {
    let mut node = fresh();
    node.hear(MEMBER, LATER, at(0));
    assert!(Supersession::new(OWN, node.later().clone()).is_superseded());
    assert!(!Supersession::new(LATER, node.later().clone()).is_superseded());
}

#[test]
fn no_member_ends_a_stop_whose_record_is_unreadable() {
    let mut node = Supersession::new(OWN, LaterEpochs::unknown(OWN));
    assert!(!node.see(MEMBER, at(0)) && node.is_superseded());
}

proptest! {
    /// Each step is a member, whether it names a later epoch or is connected, and the seconds since the last step.
    #[test]
    fn a_node_is_stopped_while_a_member_has_left_its_epoch(
        steps in proptest::collection::vec((1_u64..4, any::<bool>(), 0_u64..15), 0..40),
    ) {
        let (mut node, mut now, mut past) = (fresh(), 0, Vec::new());
        for (member, is_later, seconds) in steps {
            now += seconds;
            if is_later {
                node.hear(NodeId::new(member), LATER, at(now));
            } else {
                node.see(NodeId::new(member), at(now));
            }
            past.push((member, is_later, now));
            let has_left = |member: u64| {
                let last = |kind| past.iter().rposition(|it| (it.0, it.1) == (member, kind));
                match (last(true), last(false)) {
                    (Some(named), Some(seen)) => {
                        named > seen && past[named].2 >= past[seen].2 + RETURN_WITHIN.as_secs()
                    }
                    (named, _) => named.is_some(),
                }
            };
            prop_assert_eq!(node.is_superseded(), (1..4).any(has_left));
        }
    }
}
