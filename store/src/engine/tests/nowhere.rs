//! Contents that no member has any more: nobody waits for them for ever, and nothing that is somewhere is given up.

use pickbox_types::breaker::HoldRule;
use pickbox_types::content_id::ContentId;
use pickbox_types::requests::{Answer, HoldChoice, Query};

use super::fleet::{Fleet, share};
use crate::contents::{ContentEvent, FetchFailure};
use crate::engine::Event;

const TEXTS: [&str; 2] = ["one", "two"];

/// Three nodes that hold every deletion, and what is left of two files that were deleted on all of them.
fn emptied() -> Fleet {
    let mut fleet = Fleet::new(3);
    for at in 0..3 {
        fleet.stop(at);
        fleet.hosts[at].hold_rule = HoldRule::Above { files: 0, percent: 0 };
        fleet.start(at);
    }
    for text in TEXTS {
        share(&mut fleet, 0, text, text);
    }
    fleet.converge();
    for at in 0..3 {
        for text in TEXTS {
            std::fs::remove_file(fleet.hosts[at].path(text)).unwrap();
        }
    }
    for at in 0..3 {
        fleet.look(at);
    }
    fleet.settle();
    fleet
}

impl Fleet {
    fn reject_all(&mut self, at: usize) {
        let answer = self.ask(at, Query::Reject(HoldChoice::All));
        assert!(matches!(answer, Answer::Decided { count: 1.. }), "{answer:?}");
    }

    /// The content workers have asked everybody in vain.
    fn fail_fetches(&mut self, content: ContentId) {
        let reason = FetchFailure::NobodyHasIt;
        for at in 0..3 {
            if self.hosts[at].is_up() {
                self.give(at, Event::Content(ContentEvent::FetchFailed { content, reason }));
            }
        }
    }

    fn fail_all_fetches(&mut self) {
        for text in TEXTS {
            self.fail_fetches(ContentId::of(text.as_bytes()));
        }
    }

    fn pass_all(&mut self, ms: u64) {
        for _ in 0..ms / 1_000 {
            for at in 0..3 {
                if self.hosts[at].is_up() {
                    self.pass(at, 1_000);
                }
            }
            self.settle();
        }
    }

    fn files(&mut self) -> u64 {
        self.hosts[0].engine().index.counts().files
    }
}

#[test]
fn a_file_whose_content_is_nowhere_is_given_up() {
    let mut fleet = emptied();
    (0..3).for_each(|at| fleet.reject_all(at));
    fleet.fail_all_fetches();
    fleet.pass_all(25_000);
    fleet.converge();
    assert_eq!(fleet.files(), 0);
    assert!((0..3).all(|at| fleet.hosts[at].engine().inbound.stuck.is_empty()));
}

/// Whoever does not answer may have it.
#[test]
fn a_member_that_is_away_is_waited_for() {
    let mut fleet = emptied();
    fleet.stop(2);
    (0..2).for_each(|at| fleet.reject_all(at));
    fleet.fail_all_fetches();
    fleet.pass_all(60_000);
    assert_eq!(fleet.files(), 2);
    // It is back, and had a copy in its history.
    std::fs::write(fleet.hosts[2].state().join("history/kept"), "one").unwrap();
    fleet.start(2);
    let staging = fleet.hosts[2].state().join("staging/k");
    std::fs::write(staging, "one").unwrap();
    let kept = pickbox_types::name::Name::new("k").unwrap();
    fleet.hosts[2].engine().keep_in_history(&kept, ContentId::of(b"one"));
    fleet.settle();
    fleet.pass_all(30_000);
    assert_eq!(fleet.files(), 2, "nobody has decided there yet");
    fleet.reject_all(2);
    fleet.fail_all_fetches();
    fleet.pass_all(30_000);
    assert_eq!(fleet.files(), 1, "the other is nowhere");
}

/// A node has not got the newest version yet when that is lost: what it has is the newest then.
#[test]
fn an_older_version_that_stands_somewhere_comes_back() {
    let mut fleet = emptied();
    (0..3).for_each(|at| fleet.reject_all(at));
    fleet.settle();
    share(&mut fleet, 1, "f", "old");
    fleet.converge();
    fleet.loses_contents = true;
    let new = "new ".repeat(20_000);
    share(&mut fleet, 0, "f", &new);
    std::fs::remove_file(fleet.hosts[0].path("f")).unwrap();
    fleet.look(0);
    fleet.settle();
    fleet.reject_all(0);
    fleet.fail_fetches(ContentId::of(new.as_bytes()));
    fleet.lose_contents();
    fleet.pass_all(25_000);
    fleet.loses_contents = false;
    fleet.converge();
    assert_eq!([0, 1, 2].map(|at| fleet.hosts[at].read("f")), ["old"; 3]);
}
