//! Programs that follow what changes.

use std::fs;
use std::sync::mpsc::Receiver;

use pickbox_raft_core::ids::Index;
use pickbox_types::files::{FileAnswer, FileChange, FileQuery, FileRefusal, Step};
use pickbox_types::record::Body;
use pickbox_types::requests::{Answer, Query};

use super::files::{transact, write};
use super::fleet::{Fleet, rel, share};
use crate::engine::clients::recent_changes::{KEPT_BYTES_MAX, WATCHES_MAX};

fn changes(below: &str, after: Option<Index>) -> FileQuery {
    FileQuery::Changes { below: rel(below), after }
}

/// A program that follows a path, on any node.
struct Follower {
    below: &'static str,
    upto: Index,
}

impl Follower {
    fn new(fleet: &mut Fleet, below: &'static str) -> Self {
        match fleet.file(0, changes(below, None)) {
            FileAnswer::Changes { upto, changes } if changes.is_empty() => Self { below, upto },
            other => panic!("{other:?}"),
        }
    }

    /// All that there is to tell now, as text.
    fn next(&mut self, fleet: &mut Fleet, at: usize) -> Vec<String> {
        let answer = fleet.file(at, changes(self.below, Some(self.upto)));
        let FileAnswer::Changes { upto, changes } = answer else { panic!("{answer:?}") };
        assert!(changes.iter().all(|change| change.index > self.upto && change.index <= upto));
        self.upto = upto;
        changes.iter().map(shown).collect()
    }
}

fn shown(change: &FileChange) -> String {
    let FileChange { path, entry, from, by, .. } = change;
    let what = match entry.as_ref().map(|entry| &entry.body) {
        None => "-".to_owned(),
        Some(Body::Directory) => format!("{path}/"),
        Some(Body::File { size, .. }) => format!("{path} {size}"),
        Some(Body::Symlink { .. }) => format!("{path} ->"),
    };
    let name = from.as_ref().unwrap_or(path);
    if entry.is_none() || from.is_some() {
        format!("{name} {what} {by}")
    } else {
        format!("{what} {by}")
    }
}

/// P9: what changes places in a ring is told of with its names before and after; nobody sees another.
#[test]
fn no_passing_name_is_told() {
    let mut fleet = Fleet::new(2);
    fs::create_dir(fleet.hosts[0].path("d")).unwrap();
    share(&mut fleet, 0, "a", "one");
    share(&mut fleet, 0, "b", "two");
    let mut follower = Follower::new(&mut fleet, "");
    let rename = |fleet: &Fleet, from: &str, to: &str| {
        fs::rename(fleet.hosts[0].path(from), fleet.hosts[0].path(to)).unwrap();
    };
    for (from, to) in [("a", "x"), ("b", "a"), ("x", "b"), ("d", "x")] {
        rename(&fleet, from, to);
    }
    fs::create_dir(fleet.hosts[0].path("d")).unwrap();
    rename(&fleet, "x", "d/in");
    for path in ["a", "b", "d", "d/in"] {
        let look = fleet.see_moved(0, &rel(path)).unwrap();
        fleet.tell(0, look);
    }
    fleet.settle();
    fleet.converge();
    fleet.assert_same();
    let told = follower.next(&mut fleet, 1);
    assert!(
        told.iter().all(|line| !line.contains("conflict") && !line.contains(".pickbox")),
        "{told:?}"
    );
    assert!(told.contains(&"d d/in/ node1".to_owned()), "{told:?}");
}

/// Folder edits, renames (of directories too), deletions and conflict copies appear, the same on
/// whichever node is asked.
#[test]
fn whatever_happens_is_told_in_order_on_every_node() {
    let mut fleet = Fleet::new(3);
    let mut all = Follower::new(&mut fleet, "");
    fleet.done(0, transact(vec![write("d/f", "one")]));
    share(&mut fleet, 1, "g", "by hand");
    assert_eq!(all.next(&mut fleet, 1), ["d/ node1", "d/f 3 node1", "g 7 node2"]);
    std::fs::rename(fleet.hosts[2].path("d"), fleet.hosts[2].path("e")).unwrap();
    fleet.walk(2);
    fleet.converge();
    std::fs::remove_file(fleet.hosts[1].path("g")).unwrap();
    fleet.walk(1);
    fleet.converge();
    assert_eq!(all.next(&mut fleet, 0), ["d e/ node3", "g - node2"]);
    // Both edit at once: one of them lives on in a copy.
    for (at, text) in [(0, "left"), (1, "right")] {
        fleet.hosts[at].write("e/f", text);
        fleet.look(at);
    }
    fleet.converge();
    let told = all.next(&mut fleet, 2);
    assert_eq!(told.len(), 2, "{told:?}");
    assert!(told[0].starts_with("e/f ") && told[1].starts_with("e/f.conflict-"), "{told:?}");
}

/// A directory above that gets another name takes along what is followed.
#[test]
fn a_path_is_followed_with_what_is_above() {
    let mut fleet = Fleet::new(1);
    fleet.done(0, transact(vec![write("a/b/f", "x"), write("z", "x")]));
    let mut follower = Follower::new(&mut fleet, "a/b");
    fleet.done(0, transact(vec![write("a/c", "x"), write("a/b/f", "xy"), write("z", "y")]));
    assert_eq!(follower.next(&mut fleet, 0), ["a/b/f 2 node1"]);
    fleet.done(0, transact(vec![Step::Rename(rel("a"), rel("n")), write("z", "xyz")]));
    assert_eq!(follower.next(&mut fleet, 0), ["a n/ node1"]);
    fleet.done(0, transact(vec![Step::Rename(rel("n"), rel("a"))]));
    assert_eq!(follower.next(&mut fleet, 0), ["n a/ node1"]);
}

fn ask(fleet: &mut Fleet, below: &str, after: Index) -> Receiver<Answer> {
    fleet.ask_only(0, Query::File(changes(below, Some(after))))
}

/// A stream like etcd's, and an idle one costs nothing.
#[test]
fn who_asks_early_waits_for_what_concerns_it() {
    let mut fleet = Fleet::new(2);
    let upto = Follower::new(&mut fleet, "").upto;
    let [waits, idle] = ["a", "b"].map(|below| ask(&mut fleet, below, upto));
    assert!(waits.try_recv().is_err() && idle.try_recv().is_err());
    let engine = fleet.hosts[0].engine();
    let (now_ms, due_ms) = (engine.clock.now_ms, engine.clients.changes.due_ms());
    assert_eq!(due_ms, Some(now_ms + FileQuery::CHANGES_MS), "it sleeps until then");
    let query = Query::File(transact(vec![write("a/f", "x")]));
    let _answer = fleet.ask_only(0, query);
    fleet.commit(0);
    while fleet.deliver(0) {}
    let Ok(Answer::File(FileAnswer::Changes { changes, upto })) = waits.try_recv() else {
        panic!()
    };
    assert_eq!((changes.len(), changes[0].index), (2, upto));
    assert!(idle.try_recv().is_err());
    fleet.pass(0, FileQuery::CHANGES_MS);
    let nothing = Answer::File(FileAnswer::Changes { upto, changes: Vec::new() });
    assert_eq!(idle.try_recv(), Ok(nothing));
    let all: Vec<_> = (0..WATCHES_MAX).map(|_| ask(&mut fleet, "a", upto)).collect();
    assert_eq!(ask(&mut fleet, "a", upto).try_recv(), Ok(Answer::Busy));
    drop(all);
}

/// Resumable: over a stop, and over a kill, after which the log tells the rest.
#[test]
fn changes_outlive_a_start() {
    let mut fleet = Fleet::new(2);
    let mut follower = Follower::new(&mut fleet, "");
    fleet.done(0, transact(vec![write("a", "x")]));
    fleet.checkpoint(0);
    // A kill takes the index back to here.
    fleet.done(0, transact(vec![write("b", "x")]));
    let start = follower.upto;
    fleet.kill(0);
    for _ in 0..2 {
        fleet.start(0);
        fleet.settle();
        follower.upto = start;
        assert_eq!(follower.next(&mut fleet, 0), ["a 1 node1", "b 1 node1"]);
        fleet.stop(0);
    }
}

/// `Compacted` when it is too old: whoever follows lists anew and goes on from there.
#[test]
fn what_is_not_known_is_not_told_in_part() {
    let mut fleet = Fleet::new(1);
    let mut follower = Follower::new(&mut fleet, "");
    fleet.checkpoint(0);
    fleet.done(0, transact(vec![write("a", "x")]));
    // The index is ahead of what its last checkpoint knows of changes.
    fleet.close(0);
    fleet.start(0);
    let FileAnswer::Not(FileRefusal::Compacted(now)) =
        fleet.file(0, changes("", Some(follower.upto)))
    else {
        panic!()
    };
    follower.upto = now;
    fleet.done(0, transact(vec![write("b", "x")]));
    assert_eq!(follower.next(&mut fleet, 0), ["b 1 node1"]);
}

/// The changes of one pass can exceed the memory for all, so that some are forgotten before anybody is told.
#[test]
fn a_waiting_client_learns_that_it_has_missed_changes() {
    let mut fleet = Fleet::new(2);
    let deep = format!("a{}", format!("/{}", "d".repeat(250)).repeat(14));
    fs::create_dir_all(fleet.hosts[0].path(&deep)).unwrap();
    fleet.converge();
    let upto = Follower::new(&mut fleet, "a").upto;
    let waits = fleet.ask_only(1, Query::File(changes("a", Some(upto))));
    for number in 0..=KEPT_BYTES_MAX / deep.len() {
        fleet.hosts[0].write(&format!("{deep}/{number}"), "");
    }
    fleet.look(0);
    fleet.settle_others(1);
    fleet.backlog(1);
    fleet.pass(1, 1);
    let applied = fleet.hosts[1].engine().index.position().index;
    let refusal = Answer::File(FileAnswer::Not(FileRefusal::Compacted(applied)));
    assert!(fleet.ask(1, Query::File(changes("a", Some(upto)))) == refusal, "a new request");
    assert!(waits.try_recv() == Ok(refusal), "the waiting request");
}
