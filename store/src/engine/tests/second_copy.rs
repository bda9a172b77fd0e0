//! Beside a witness, the status is `OK` once both servers report the log as placed. From then on, the other server may be
//! lost and this one may lose its power, so each reported content has to be synced.

use pickbox_raft_core::ids::{Index, NodeId};
use pickbox_raft_core::log::Content;
use pickbox_raft_core::members::{Member, MemberRole};

use super::durability::{cut_power, tear};
use super::fleet::{Fleet, rel, share};
use crate::syncer::SyncDone;

/// Two servers and a witness. A power outage has torn `f` on host 1, which has applied the log, but has not scanned yet.
/// Returns the entry that last changed `f` too.
fn torn_beside_a_witness() -> (Fleet, Index) {
    let mut fleet = Fleet::new(2);
    let mut members = fleet.hosts[0].engine().index.members().clone();
    members.members.push(Member {
        id: NodeId::new(3).as_witness(),
        name: "witness".to_owned(),
        address: "127.0.0.1:8003".to_owned(),
        role: MemberRole::Voter,
        key: None,
    });
    fleet.append(Content::Members(members));
    share(&mut fleet, 0, "f", "the old version");
    fleet.checkpoint(1);
    share(&mut fleet, 0, "f", "the newer version");
    let index = &fleet.hosts[0].engine().index;
    let file = index.resolve(&rel("f")).unwrap().unwrap();
    let changed = index.record(file).unwrap().unwrap().changed;
    cut_power(&mut fleet, 1);
    tear(&fleet.hosts[1], "f", "");
    fleet.start(1);
    fleet.commit(1);
    while fleet.deliver(1) {}
    (fleet, changed)
}

/// The placed index that host 1 tells the leader.
fn reported(fleet: &mut Fleet) -> Index {
    let engine = fleet.hosts[1].engine();
    engine.report_progress().unwrap();
    engine.metrics.reported.1
}

/// Host 1 has repaired `f`, and reports its entry only after a further checkpoint.
fn assert_awaits_checkpoint(mut fleet: Fleet, changed: Index) {
    assert_eq!(fleet.hosts[1].read("f"), "the newer version");
    assert!(reported(&mut fleet) < changed, "the repaired file is not synced");
    assert!(fleet.hosts[1].engine().placed_index() >= changed);
    fleet.checkpoint(1);
    assert_eq!(reported(&mut fleet), fleet.hosts[1].engine().index.position().index);
}

#[test]
fn a_checkpoint_before_the_repair_of_a_file_does_not_cover_it() {
    let (mut fleet, changed) = torn_beside_a_witness();
    fleet.checkpoint(1);
    fleet.look(1);
    fleet.settle();
    assert_awaits_checkpoint(fleet, changed);
}

#[test]
fn a_checkpoint_that_began_before_the_repair_of_a_file_does_not_cover_it() {
    let (mut fleet, changed) = torn_beside_a_witness();
    fleet.hosts[1].engine().begin_checkpoint().unwrap().unwrap();
    fleet.look(1);
    fleet.settle();
    fleet.hosts[1].engine().synced(&SyncDone { failed: None }).unwrap();
    assert_awaits_checkpoint(fleet, changed);
}
