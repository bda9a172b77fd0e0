//! Locks of programs, over clients, leaders and time.

use pickbox_raft::api::{Delivery, Role, RoleChange};
use pickbox_raft_core::ids::{Index, NodeId, Term};
use pickbox_types::files::{FileAnswer, FileQuery, FileRefusal, Transaction};
use pickbox_types::op::Refusal;
use pickbox_types::requests::{Answer, Query};

use super::files::{transact, write};
use super::fleet::{Fleet, rel, share};
use crate::engine::Event;

const TTL_MS: u64 = 600_000;

impl Fleet {
    /// Has one host lead, and the others know it.
    pub(super) fn lead(&mut self, leader: usize) {
        for at in 0..self.hosts.len() {
            let role = if at == leader { Role::Leader } else { Role::Follower };
            let leader = Some(NodeId::new(u64::try_from(leader).unwrap() + 1));
            let change = RoleChange { role, term: Term::new(1), leader };
            self.give(at, Event::Log(Delivery::Role(change)));
        }
    }

    fn lock(&mut self, at: usize, path: &str, renew: Option<Index>) -> FileAnswer {
        self.file(at, FileQuery::Lock { path: rel(path), ttl_ms: TTL_MS, renew })
    }

    pub(super) fn locked(&mut self, at: usize, path: &str) -> Index {
        match self.lock(at, path, None) {
            FileAnswer::Locked { token } => token,
            other => panic!("{other:?}"),
        }
    }

    fn write_with(&mut self, at: usize, path: &str, tokens: Vec<Index>) -> FileAnswer {
        let steps = vec![write(path, "x")];
        self.file(at, FileQuery::Transact(Transaction { steps, tokens, ..Transaction::default() }))
    }
}

/// Binding for the API, advisory for the folder.
#[test]
fn a_lock_binds_programs_and_no_folder() {
    let mut fleet = Fleet::new(2);
    let token = fleet.locked(0, "d");
    let locked = FileAnswer::Not(FileRefusal::Locked { path: rel("d") });
    assert_eq!(fleet.lock(1, "d/f", None), locked);
    assert_eq!(fleet.write_with(1, "d/f", Vec::new()), locked);
    let put = Query::Put { path: rel("d/f"), data: b"x".to_vec() };
    assert_eq!(fleet.ask(1, put), Answer::Refused(Refusal::Locked));
    assert!(matches!(fleet.write_with(1, "d/f", vec![token]), FileAnswer::Done(_)));
    share(&mut fleet, 1, "d/f", "by hand");
    fleet.converge();
    assert_eq!(fleet.hosts[0].read("d/f"), "by hand");
    fleet.done(1, FileQuery::Unlock { path: rel("d"), token });
    let over = FileAnswer::Not(FileRefusal::NoLock);
    assert_eq!(fleet.write_with(0, "d/f", vec![token]), over, "a token fences its holder out");
    assert!(fleet.locked(1, "d/f") > token);
}

/// An entry is the token of one lock, however many are asked for at once.
#[test]
fn each_lock_has_a_token_of_its_own() {
    let mut fleet = Fleet::new(1);
    let ask = |path: &str| Query::File(FileQuery::Lock { path: rel(path), ttl_ms: 1, renew: None });
    let answers: Vec<_> = ["a", "b", "c", "a"].map(|path| fleet.ask_only(0, ask(path))).into();
    fleet.settle();
    let mut tokens = Vec::new();
    for answer in &answers[..3] {
        let Ok(Answer::File(FileAnswer::Locked { token })) = answer.try_recv() else { panic!() };
        tokens.push(token);
    }
    assert!(tokens.is_sorted_by(|one, next| one < next));
    let last = answers[3].try_recv().unwrap();
    assert_eq!(last, Answer::File(FileAnswer::Not(FileRefusal::Locked { path: rel("a") })));
}

/// Expiry is an entry of the leader, after its own monotonic time; a new leader starts the TTL
/// anew.
#[test]
fn a_lock_ends_by_the_clock_of_who_leads() {
    let mut fleet = Fleet::new(3);
    fleet.lead(0);
    let token = fleet.locked(1, "f");
    fleet.pass(0, TTL_MS / 2);
    fleet.pass(1, 2 * TTL_MS);
    fleet.settle();
    assert_eq!(fleet.lock(2, "f", Some(token)), FileAnswer::Locked { token });
    fleet.pass(0, TTL_MS / 2 + 1);
    fleet.settle();
    assert_eq!(fleet.lock(2, "f", Some(token)), FileAnswer::Locked { token }, "it was heard of");
    fleet.pass(0, TTL_MS / 2);
    fleet.lead(1);
    fleet.pass(0, TTL_MS);
    fleet.pass(1, TTL_MS / 2);
    fleet.settle();
    assert_eq!(fleet.lock(0, "f", None), FileAnswer::Not(FileRefusal::Locked { path: rel("f") }));
    fleet.pass(1, TTL_MS / 2 + 1);
    fleet.settle();
    assert_eq!(fleet.lock(2, "f", Some(token)), FileAnswer::Not(FileRefusal::NoLock));
    assert!(fleet.locked(0, "f") > token);
}

/// Locks are agreed state: they are there after a start, and in a state that is taken over.
#[test]
fn locks_outlive_a_start() {
    let mut fleet = Fleet::new(2);
    let token = fleet.locked(0, "f");
    fleet.checkpoint(1);
    fleet.stop(1);
    fleet.start(1);
    fleet.settle();
    let locked = FileAnswer::Not(FileRefusal::Locked { path: rel("f") });
    assert_eq!(fleet.file(1, transact(vec![write("f", "x")])), locked);
    assert!(matches!(fleet.write_with(1, "f", vec![token]), FileAnswer::Done(_)));
}

/// The engine's time stands still during a pass, in which it can apply a renewal that was sent much later.
#[test]
fn the_time_of_a_lock_starts_after_the_turn_that_counted_it() {
    let mut fleet = Fleet::new(1);
    let token = fleet.locked(0, "f");
    let leads = RoleChange { role: Role::Leader, term: Term::new(1), leader: Some(NodeId::new(1)) };
    fleet.hosts[0].engine().event(Event::Log(Delivery::Role(leads))).unwrap();
    fleet.pass(0, TTL_MS / 2);
    fleet.pass(0, TTL_MS / 2 + 1);
    fleet.settle();
    assert_eq!(fleet.lock(0, "f", Some(token)), FileAnswer::Locked { token });
}

#[test]
fn polling_for_a_lock_writes_nothing_to_the_log() {
    let mut fleet = Fleet::new(2);
    let token = fleet.locked(0, "d");
    assert_eq!(fleet.lock(1, "d/f", None), FileAnswer::Not(FileRefusal::Locked { path: rel("d") }));
    let listed = fleet.file(1, FileQuery::Locks);
    assert!(matches!(listed, FileAnswer::Locks(locks) if locks.get(token).is_some()));
    assert_eq!(fleet.locked(1, "other").get(), token.get() + 1);
}
