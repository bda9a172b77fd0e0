//! Members of several versions, and a log that needs a later one than this.

use pickbox_raft_core::ids::{Incarnation, NodeId, Serial};
use pickbox_raft_core::log::{Content, Payload, Proposal};
use pickbox_types::level::Level;
use pickbox_types::op::{Change, Op};
use pickbox_types::requests::{Answer, Query};

use super::fleet::{Fleet, LEVEL, rel, share};
use crate::agreed::level;
use crate::agreed::payload::{self, VERSIONED_FORMAT};
use crate::engine::cluster::peer_status_cache::ANSWER_MS;
use crate::engine::state::Engine;

/// An entry as version 7.1.2 would write it.
fn append_later(fleet: &mut Fleet) {
    let payload = Payload::Data(vec![VERSIONED_FORMAT, 7, 1, 2, 0, 0]);
    let (origin, incarnation) = (NodeId::new(2), Incarnation::new(2001));
    let proposal =
        Proposal { origin, incarnation, serial: Serial::new(99), holders: None, payload };
    fleet.append(Content::Proposal(proposal));
}

/// checklist 139. What cannot be applied is not applied as nothing: the node stops there, says what it needs, and touches no
/// file; also after a kill.
#[test]
fn a_node_stops_at_an_entry_of_a_later_version() {
    let mut fleet = Fleet::new(2);
    share(&mut fleet, 0, "before", "text");
    let applied = fleet.hosts[1].engine().store_status().unwrap().applied;
    append_later(&mut fleet);
    fleet.settle();
    fleet.hosts[1].write("mine", "is not lost");
    let tree = fleet.hosts[1].tree();
    for _ in 0..2 {
        fleet.look(1);
        fleet.settle();
        let status = fleet.hosts[1].engine().store_status().unwrap();
        assert_eq!(status.applied, applied);
        assert!(
            status.alarms[0].text.contains("needs Pickbox 7.1.2 or later"),
            "{:?}",
            status.alarms
        );
        let put = Query::Put { path: rel("put"), data: b"x".to_vec() };
        for query in [Query::Flush { below: rel(""), timeout_ms: 9 }, put] {
            let answer = fleet.ask_only(1, query).try_recv();
            assert!(matches!(answer, Ok(Answer::Blocked(_))), "{answer:?}");
        }
        assert!(fleet.hosts[1].proposed.is_none());
        assert_eq!(fleet.hosts[1].tree(), tree);
        fleet.kill(1);
        fleet.start(1);
    }
}

impl Fleet {
    /// Another program on the same state.
    pub(super) fn put(&mut self, at: usize, newest: Level) {
        self.stop(at);
        self.hosts[at].newest = newest;
        self.start(at);
        self.settle();
    }

    pub(super) fn level(&mut self, at: usize) -> Level {
        self.hosts[at].engine().store_status().unwrap().rules.level
    }

    pub(super) fn raise(&mut self, at: usize) -> Answer {
        let answers = self.ask_only(at, Query::RaiseLevel);
        // The others are asked, and whoever is away is waited for.
        for _ in 0..3 {
            self.settle();
            self.pass(at, ANSWER_MS);
        }
        self.settle();
        answers.try_recv().expect("an answer")
    }
}

/// checklist 139. Node by node to the next version and back, as long as nobody ends that; then all go by the new rules
/// from the same entry on.
#[test]
fn the_level_rises_when_every_member_knows_it_and_somebody_says_so() {
    let mut fleet = Fleet::new(3);
    share(&mut fleet, 0, "before", "text");
    for at in [0, 1] {
        fleet.put(at, level::TEST_LEVEL);
        fleet.pass(at, 60_000);
        fleet.settle();
        assert_eq!(fleet.level(at), LEVEL, "not by itself: there is a way back");
    }
    let answer = fleet.raise(0);
    let Answer::Blocked(why) = answer else { panic!("node3 does not know it: {answer:?}") };
    assert!(why.contains("node3") && !why.contains("node2"), "{why}");
    fleet.put(1, LEVEL);
    share(&mut fleet, 1, "back", "text");
    for at in [1, 2] {
        fleet.put(at, level::TEST_LEVEL);
    }
    let Answer::Committed(raised) = fleet.raise(2) else { panic!("all know it") };
    share(&mut fleet, 1, "after", "text");
    fleet.converge();
    for at in 0..3 {
        assert_eq!(fleet.level(at), level::TEST_LEVEL);
        fleet.kill(at);
        fleet.start(at);
        fleet.settle();
        assert_eq!(fleet.level(at), level::TEST_LEVEL, "after a kill too");
    }
    fleet.converge();
    assert_eq!(fleet.raise(1), Answer::Committed(raised), "asked again it says since when");
}

/// Who was there when somebody looked may be another program by now.
#[test]
fn a_member_that_is_away_has_not_agreed() {
    let mut fleet = Fleet::new(2);
    for at in 0..2 {
        fleet.put(at, level::TEST_LEVEL);
    }
    assert!(matches!(fleet.ask(0, Query::Cluster), Answer::Cluster(..)));
    fleet.kill(1);
    fleet.pass(0, 2_000);
    let answer = fleet.raise(0);
    let Answer::Blocked(why) = answer else { panic!("node2 is away: {answer:?}") };
    assert!(why.contains("node2 (no answer)") && !why.contains("node1"), "{why}");
    fleet.start(1);
    fleet.settle();
    assert!(matches!(fleet.raise(0), Answer::Committed(_)));
}

/// checklist 139. A member that was put back to the former version meanwhile stops at the entry that raises the level, and
/// goes on there once it knows more.
#[test]
fn who_does_not_know_the_new_level_stops_where_it_begins() {
    let mut fleet = Fleet::new(2);
    for at in 0..2 {
        fleet.put(at, level::TEST_LEVEL);
    }
    fleet.put(1, LEVEL);
    let change = Change { wall_ms: 1, ops: vec![Op::Raise(level::TEST_LEVEL)] };
    let payload = Payload::Data(payload::encode(&change, LEVEL).unwrap());
    let Engine { me: origin, incarnation, ref outbound, .. } = *fleet.hosts[0].engine();
    let last_serial = outbound.last_serial;
    let serial = last_serial.next();
    fleet.append(Content::Proposal(Proposal {
        origin,
        incarnation,
        serial,
        holders: None,
        payload,
    }));
    fleet.settle();
    assert_eq!([fleet.level(0), fleet.level(1)], [level::TEST_LEVEL, LEVEL]);
    let status = fleet.hosts[1].engine().store_status().unwrap();
    assert!(
        status.alarms[0].text.contains("needs Pickbox 0.250.0 or later"),
        "{:?}",
        status.alarms
    );
    fleet.put(1, level::TEST_LEVEL);
    assert_eq!(fleet.level(1), level::TEST_LEVEL);
    share(&mut fleet, 1, "after", "text");
    fleet.converge();
}
