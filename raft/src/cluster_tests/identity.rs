//! The identity of nodes, and the fate of copies and old images, over real sockets and disks.

use std::fs;
use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;

use pickbox_raft_core::event::JoinAuthorization;
use pickbox_raft_core::ids::{Fingerprint, NodeId};

use super::rig::{NodeDirs, TestNode, join_at, leader, voters};
use crate::Start;
use crate::api::{Change, ChangeRefusal, TransferFailure};
use crate::net::tests::rig::wait_until;

/// Copies a state directory, also while the node runs. A running node renames its unfinished files, so a file that
/// was listed may be gone when its turn comes.
fn copy(from: &Path, to: &Path) {
    fs::create_dir(to).expect("a new directory");
    fs::set_permissions(to, fs::metadata(from).expect("a directory").permissions())
        .expect("a mode");
    for entry in fs::read_dir(from).expect("a listing") {
        let entry = entry.expect("an entry");
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            copy(&from, &to);
        } else if let Err(error) = fs::copy(&from, &to) {
            assert_eq!(error.kind(), ErrorKind::NotFound, "{}: {error}", from.display());
        }
    }
}

/// An unused address.
fn free_address() -> SocketAddr {
    TcpListener::bind("127.0.0.1:0").and_then(|listener| listener.local_addr()).expect("a port")
}

fn has_alarm(node: &TestNode, words: &str) -> bool {
    node.status().alarms.iter().any(|alarm| alarm.contains(words))
}

/// checklist 102: a node with a restored image of its state directory stops and gives the reason,
/// if the cluster has seen later runs. The cluster continues.
#[test]
fn an_old_image_is_found_out() {
    let place = NodeDirs::new();
    let mut nodes = place.three();
    let lead = leader(&mut nodes);
    let (node, other) = (nodes.remove(0), nodes.remove(0));
    let (name, address) = (node.me.name.clone(), node.address);
    node.stop();
    copy(&place.of(&name), &place.of("image"));
    let node = place.again(&name, address);
    wait_until("its new run is in the log", || {
        let run = node.me.incarnation;
        lead.seen.lock().unwrap().opened.contains(&run)
            && other.seen.lock().unwrap().opened.contains(&run)
    });
    node.stop();
    let image = TestNode::start(&place.of("image"), &name, Start::Existing, address.port());
    wait_until("it stops", || image.stopped().is_some());
    assert!(image.stopped().unwrap().contains("a copy or an old image"), "{:?}", image.stopped());
    lead.propose(b"on");
    wait_until("the others go on", || other.data().contains(&b"on".to_vec()));
}

/// Fault 67: a node that runs on a copy of a state directory stops, with the reason, while the
/// original is connected.
#[test]
fn a_copy_beside_the_original_is_refused() {
    let place = NodeDirs::new();
    let mut nodes = place.three();
    let lead = leader(&mut nodes);
    let name = nodes[0].me.name.clone();
    // A copy of a running log may end in the middle of a record, as after a crash.
    copy(&place.of(&name), &place.of("copy"));
    let twin = TestNode::start(&place.of("copy"), &name, Start::Existing, 0);
    wait_until("the copy is told", || twin.stopped().is_some_and(|why| why.contains("clone")));
    lead.propose(b"on");
    wait_until("the original takes part", || nodes[0].data().contains(&b"on".to_vec()));
    assert!(!twin.data().contains(&b"on".to_vec()));
}

/// checklist 99, 101: a node without state joins again under its name, as a new member that
/// replaces the former one. It is refused while the former one is connected.
#[test]
fn a_name_is_taken_over_when_its_node_has_gone() {
    let place = NodeDirs::new();
    let mut nodes = place.three();
    let lead = leader(&mut nodes);
    let node = nodes.remove(0);
    let (name, number) = (node.me.name.clone(), node.me.node);
    let join = Change::Join {
        name: name.clone(),
        address: free_address().to_string(),
        key: Fingerprint([9; 32]),
        warrant: JoinAuthorization::SameUser,
    };
    assert!(
        matches!(lead.change(join), Err(ChangeRefusal::Connected(member)) if member.id == number)
    );
    node.stop();
    let again = TestNode::start(&place.of("empty"), &name, join_at(&lead), 0);
    assert!(again.me.node > number, "a new number");
    wait_until("it is a voter", || voters(&lead) == 3);
    assert!(lead.status().members.iter().any(|m| m.member.id == again.me.node));
    lead.propose(b"on");
    wait_until("it takes part", || again.data().contains(&b"on".to_vec()));
    // If the former one returns, it learns that it was removed, and does no harm.
    let term = lead.status().role.term;
    let former = TestNode::start(&place.of(&name), &name, Start::Existing, 0);
    wait_until("the former one is told", || has_alarm(&former, "was removed from the cluster"));
    assert_eq!(lead.status().role.term, term, "checklist 92: nobody is disturbed");
}

/// checklist 91, 92: a member removes the leader. Another node leads, and the removed one learns of
/// its removal.
#[test]
fn a_leader_can_be_removed() {
    let place = NodeDirs::new();
    let mut nodes = place.three();
    let lead = leader(&mut nodes);
    let removed = nodes[0].change(Change::Remove(lead.me.node)).expect("removed");
    assert_eq!(removed.id, lead.me.node);
    let next = leader(&mut nodes);
    wait_until("two are left", || voters(&next) == 2);
    wait_until("it knows", || has_alarm(&lead, "was removed from the cluster"));
    next.propose(b"on");
    wait_until("the others go on", || nodes[0].data().contains(&b"on".to_vec()));
    assert_eq!(
        next.change(Change::Remove(NodeId::new(99))),
        Err(ChangeRefusal::NoSuchMember(NodeId::new(99)))
    );
}

/// A follower that removes itself learns the outcome, although the others no longer send to it.
#[test]
fn a_member_can_remove_itself() {
    let place = NodeDirs::new();
    let mut nodes = place.three();
    let lead = leader(&mut nodes);
    let me = nodes[0].me.node;
    assert_eq!(nodes[0].change(Change::Remove(me)).map(|member| member.id), Ok(me));
    wait_until("two are left", || voters(&lead) == 2);
}

/// checklist 138: a node that starts at another address is identified by its number, and the list
/// of members gets the new address.
#[test]
fn a_node_that_moved_has_its_address_listed() {
    let place = NodeDirs::new();
    let mut nodes = place.three();
    let lead = leader(&mut nodes);
    let node = nodes.remove(0);
    let (name, number) = (node.me.name.clone(), node.me.node);
    node.stop();
    let moved = TestNode::start(&place.of(&name), &name, Start::Existing, 0);
    wait_until("it is listed", || {
        let members = lead.status().members;
        members
            .iter()
            .any(|m| m.member.id == number && m.member.address == moved.address.to_string())
    });
}

/// checklist 106: any member can hand leadership to any voter, but not to an unknown node.
#[test]
fn leadership_is_handed_over_on_request() {
    let place = NodeDirs::new();
    let mut nodes = place.three();
    let lead = leader(&mut nodes);
    let to = nodes[1].me.node;
    assert_eq!(nodes[0].transfer(Some(NodeId::new(99))), Err(TransferFailure::NoTarget));
    // With a very slow disk a handover may fail, and is repeated.
    wait_until("it leads", || {
        let result = nodes[0].transfer(Some(to));
        assert!(matches!(result, Err(TransferFailure::TimedOut)) || result == Ok(to), "{result:?}");
        nodes[1].is_leader() && !lead.is_leader()
    });
}
