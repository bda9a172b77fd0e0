//! Promise P9: a node does not conflict with its own change, however it learns that the change was committed.

use std::fs;

use pickbox_raft::api::{Delivery, ProposalError};

use super::fleet::{Fleet, share};
use crate::engine::Event;

/// How the second host learns of its change.
#[derive(Clone, Copy, Debug)]
enum Way {
    State,
    RestartThenState,
    StateThenKill,
    /// From the entry, after another leader has refused the proposal.
    Refusal,
}

type Step = fn(&mut Fleet);

fn rename(fleet: &Fleet, at: usize, from: &str, to: &str) {
    fs::rename(fleet.hosts[at].path(from), fleet.hosts[at].path(to)).unwrap();
}

/// The second host does `first`, which is committed behind its back, and then `later`. Returns the files in the end.
fn outcome(way: Way, first: Step, later: Step) -> String {
    let mut fleet = Fleet::new(3);
    fleet.settle();
    share(&mut fleet, 1, "a", "0");
    first(&mut fleet);
    fleet.look(1);
    fleet.answer_asks(1);
    fleet.pass(1, 2_000);
    let serial = fleet.hosts[1].engine().outbound.in_flight.as_ref().unwrap().proposal.serial;
    fleet.settle_others(1);
    later(&mut fleet);
    (0..2).for_each(|at| fleet.look(at));
    fleet.settle_others(1);
    if matches!(way, Way::RestartThenState | Way::StateThenKill) {
        fleet.kill(1);
        fleet.start(1);
    }
    if let Way::Refusal = way {
        fleet.give(1, Event::Log(Delivery::Refused { serial, reason: ProposalError::NeedHolders }));
    } else {
        fleet.need_state(1, 0);
        (0..3).for_each(|_| fleet.pass(0, 100));
    }
    if let Way::StateThenKill = way {
        fleet.kill(1);
        fleet.start(1);
    }
    fleet.settle();
    fleet.converge();
    fleet.assert_same();
    let host = &fleet.hosts[2];
    let files = host.tree().into_keys().map(|path| {
        let text = fs::read_to_string(host.path(&path)).unwrap_or_default();
        format!("{}={text}", path.split('-').next().unwrap())
    });
    files.collect::<Vec<_>>().join(" ")
}

#[track_caller]
fn assert_outcome(first: Step, later: Step, expected: &str) {
    for way in [Way::State, Way::RestartThenState, Way::StateThenKill, Way::Refusal] {
        assert_eq!(outcome(way, first, later), expected, "{way:?}");
    }
}

const EDIT: Step = |fleet| fleet.hosts[1].write("a", "1");
const CREATE: Step = |fleet| fleet.hosts[1].write("b", "1");

#[test]
fn a_later_edit_builds_on_the_first() {
    assert_outcome(EDIT, |fleet| fleet.hosts[1].write("a", "22"), "a=22");
    assert_outcome(CREATE, |fleet| fleet.hosts[1].write("b", "22"), "a=0 b=22");
}

#[test]
fn a_change_that_its_author_took_back_stays_undone() {
    assert_outcome(EDIT, |fleet| fleet.hosts[1].write("a", "0"), "a=0");
    assert_outcome(CREATE, |it| fs::remove_file(it.hosts[1].path("b")).unwrap(), "a=0");
    assert_outcome(|it| rename(it, 1, "a", "b"), |it| rename(it, 1, "b", "a"), "a=0");
}

#[test]
fn what_another_host_made_of_the_change_counts() {
    assert_outcome(EDIT, |fleet| fleet.hosts[0].write("a", "other"), "a=other");
    assert_outcome(CREATE, |it| fs::remove_file(it.hosts[0].path("b")).unwrap(), "a=0");
    assert_outcome(CREATE, |it| rename(it, 0, "b", "c"), "a=0 c=1");
    assert_outcome(|it| rename(it, 1, "a", "b"), |it| rename(it, 0, "b", "c"), "c=0");
}

#[test]
fn a_true_conflict_has_one_copy_with_the_newest_edit() {
    let both: Step = |fleet| {
        fleet.hosts[0].write("a", "other");
        fleet.hosts[1].write("a", "22");
    };
    assert_outcome(EDIT, both, "a=other a.conflict=22");
    let too_late: Step = |fleet| {
        fleet.hosts[0].write("a", "other");
        fleet.look(0);
        fleet.settle_others(1);
        EDIT(fleet);
    };
    let again: Step = |fleet| fleet.hosts[1].write("a", "22");
    assert_outcome(too_late, again, "a=other a.conflict=22");
}
