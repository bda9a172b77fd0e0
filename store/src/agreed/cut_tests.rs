//! Cuts take effect at one entry, or not at all.

use pickbox_raft_core::ids::{Incarnation, Index, NodeId, Serial};
use pickbox_raft_core::log::{Content, Payload, Proposal};
use pickbox_types::cut_part::{CutPart, first_part};
use pickbox_types::cuts::CutMode;
use pickbox_types::files::{FileRefusal, Step, Transaction};
use pickbox_types::locks::LockOp;
use pickbox_types::op::{Incoming, Op, Outcome, Refusal};
use pickbox_types::pattern::Pattern;
use pickbox_types::rules::{RuleChange, RuleKey, ServiceDefaults};
use pickbox_types::services::{ServiceAction, ServiceChange, TurnReport};
use proptest::prelude::*;

use super::level::Level;
use super::world::{World, directory, file, put, rel};
use crate::index::{Cursor, EntryResult, IndexDb};

const TOKEN: Index = Index::new(3);
const MALFORMED: Outcome = Outcome::Refused(Refusal::Malformed);
const NO_TURN: Outcome = Outcome::Not(FileRefusal::NoLock);

fn set_mode(mode: CutMode) -> Op {
    let action = ServiceAction::Report(TOKEN, TurnReport::Cuts(mode));
    Op::Service(ServiceChange { directory: rel("app"), action })
}

/// Node 1 has a turn with cuts in `app`.
fn world() -> World {
    let mut world = World::new();
    world.change(1, vec![Op::Raise(Level::SERVICES)]);
    let take = Op::Lock(LockOp::Take { path: rel("app"), ttl_ms: 10_000 });
    assert_eq!(world.outcome(1, take), Outcome::Locked { token: TOKEN });
    let claim = Op::Rule(RuleChange::Claim(Pattern::of_path(&rel("app")).unwrap(), TOKEN));
    world.change(1, vec![claim, set_mode(CutMode::On)]);
    world
}

#[test]
fn a_raise_keeps_the_defaults_with_which_a_service_has_run() {
    let mut former = World::new();
    former.change(1, vec![Op::Raise(Level::UNTRACK)]);
    former.outcome(1, Op::Lock(LockOp::Take { path: rel("app"), ttl_ms: 10_000 }));
    former.change(
        1,
        vec![Op::Rule(RuleChange::Claim(Pattern::of_path(&rel("app")).unwrap(), TOKEN))],
    );
    for (mut world, keeps) in [(former, ServiceDefaults::Of040), (world(), ServiceDefaults::Of050)]
    {
        world.change(1, vec![Op::Raise(Level::DEFAULTS)]);
        assert_eq!(world.index.rules().policy(b"app", true).defaults, keeps);
    }
}

#[test]
fn a_raise_to_level_12_marks_the_services_that_have_no_older_defaults() {
    let pattern = Pattern::of_path(&rel("app")).unwrap();
    let defaults = |world: &World| world.index.rules().policy(b"app", true).defaults;
    let mut of_050 = world();
    of_050.change(1, vec![Op::Raise(Level::UPKEEP)]);
    assert_eq!(defaults(&of_050), ServiceDefaults::Of050);
    for (is_unset, keeps) in [(false, ServiceDefaults::Of050), (true, ServiceDefaults::Of060)] {
        let mut world = world();
        world.change(1, vec![Op::Raise(Level::DEFAULTS)]);
        if is_unset {
            let unset = RuleChange::Unset(pattern.clone(), vec![RuleKey::Defaults]);
            world.change(1, vec![Op::Rule(unset)]);
        }
        world.change(1, vec![Op::Raise(Level::UPKEEP)]);
        assert_eq!(defaults(&world), keeps);
    }
}

#[test]
fn level_11_takes_no_rule_that_version_0_6_0_cannot_read() {
    let mut world = world();
    world.change(1, vec![Op::Raise(Level::DEFAULTS)]);
    let pattern = Pattern::of_path(&rel("app")).unwrap();
    let before = world.index.rules().clone();
    for assignment in ["defaults=0.6", "attributes=drop"] {
        for change in [RuleChange::Set, RuleChange::Restore] {
            let change = change(pattern.clone(), vec![assignment.parse().unwrap()]);
            assert_eq!(change.level(), Level::UPKEEP);
            world.change(1, vec![Op::Rule(change)]);
            assert_eq!(*world.index.rules(), before);
        }
    }
}

fn part(offset: usize, steps: &[Step<Incoming>]) -> CutPart {
    let (offset, steps) = (offset.try_into().unwrap(), steps.to_vec());
    CutPart { directory: rel("app"), token: TOKEN, number: 1, offset, steps, is_last: false }
}

fn last(offset: usize, steps: &[Step<Incoming>]) -> Op {
    Op::Cut(CutPart { is_last: true, ..part(offset, steps) })
}

fn write(path: &str) -> Step<Incoming> {
    Step::Put { path: rel(path), content: file(path) }
}

/// The same world with the first step of a cut.
fn begun() -> World {
    let mut world = world();
    assert_eq!(world.outcome(1, Op::Cut(part(0, &[write("app/first")]))), Outcome::Nothing);
    assert!(has_steps(&world));
    world
}

fn has_steps(world: &World) -> bool {
    world.index.compared_digest() != world.index.digest()
}

/// Goes on with a node that has received the state in pages.
fn transfer(world: &mut World) {
    let (snapshot, mut index) = (world.index.snapshot().unwrap(), IndexDb::in_memory().unwrap());
    let (mut cursor, mut importer) = (Some(Cursor::default()), index.import_start().unwrap());
    while let Some(from) = cursor {
        let page = snapshot.page(&from, 100).unwrap();
        index.import_page(&mut importer, &page.bytes).unwrap();
        cursor = page.next;
    }
    drop(snapshot);
    index.import_install(importer).unwrap();
    assert_eq!(index.compared_digest(), world.index.compared_digest());
    world.index = index;
}

fn any_step() -> impl Strategy<Value = Step<Incoming>> {
    let path = || prop::sample::select(vec!["app/a", "app/b", "app/d/a", "app/d/b"]);
    prop_oneof![
        8 => path().prop_map(write),
        1 => path().prop_map(|it| Step::Put { path: rel(it), content: directory() }),
        2 => path().prop_map(|it| Step::Remove(rel(it))),
        2 => (path(), path()).prop_map(|(from, to)| Step::Rename(rel(from), rel(to))),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn a_cut_in_any_parts_is_one_transaction_also_across_state_transfers(
        parts in prop::collection::vec(prop::collection::vec(any_step(), 1..4), 1..4),
    ) {
        let (mut model, mut world, mut offset) = (world(), world(), 0);
        let (end, earlier) = parts.split_last().unwrap();
        for steps in earlier {
            prop_assert_eq!(world.outcome(1, Op::Cut(part(offset, steps))), Outcome::Nothing);
            prop_assert!(world.paths().is_empty());
            offset += steps.len();
            transfer(&mut world);
        }
        let whole = Transaction { checks: vec![], steps: parts.concat(), tokens: vec![TOKEN] };
        let expected = model.outcome(1, Op::Transact(whole));
        prop_assert_eq!(world.outcome(1, last(offset, end)), expected);
        prop_assert_eq!(world.listing(), model.listing());
        prop_assert!(!has_steps(&world));
        world.index.check_sums();
    }
}

#[test]
fn the_last_entry_of_a_long_cut_shows_all_its_steps() {
    let content = file(&"x".repeat(30_000));
    let step = |n| Step::Put { path: rel(&format!("app/{n}")), content: content.clone() };
    let steps: Vec<_> = (0..50).map(step).collect();
    let (mut world, first) = (world(), first_part(&steps));
    world.change(1, vec![Op::Cut(part(0, first))]);
    let applied = world.change(1, vec![last(first.len(), &steps[first.len()..])]);
    let EntryResult::Change { change, effects, .. } = applied.what else { panic!() };
    assert!(change.ops == [last(0, &steps)]);
    assert_eq!((first.len(), effects.touched.len()), (30, 51));
}

#[test]
fn only_the_turn_with_cuts_may_cut_even_after_its_lock_has_ended() {
    let mut world = begun();
    assert_eq!(world.outcome(2, last(1, &[])), NO_TURN);
    assert_eq!(world.outcome(1, Op::Cut(CutPart { token: TOKEN.next(), ..part(0, &[]) })), NO_TURN);
    world.change(1, vec![Op::Lock(LockOp::Release { path: rel("app"), token: TOKEN })]);
    assert_eq!(world.outcome(1, last(1, &[])), Outcome::Transacted);
    assert_eq!(world.paths(), ["app/", "app/first"]);
}

#[test]
fn a_bad_part_ends_its_cut_and_its_change() {
    let forged =
        Step::Put { path: rel("app/f"), content: Incoming { inline: Some(vec![1]), ..file("x") } };
    let stolen = Step::Rename(rel("other"), rel("app/f"));
    for bad in [last(2, &[]), last(1, &[write("apple")]), last(1, &[stolen]), last(1, &[forged])] {
        let mut world = begun();
        assert_eq!(
            world.outcomes(1, vec![bad, put("beside", file("x"))]),
            [MALFORMED, Outcome::Nothing]
        );
        assert!(world.paths().is_empty() && !has_steps(&world));
    }
}

#[test]
fn collected_steps_end_with_a_new_cut_the_mode_or_a_forget() {
    for end in [last(0, &[]), set_mode(CutMode::Failed), Op::Forget(rel("app/first"))] {
        let mut world = begun();
        world.change(1, vec![end]);
        assert!(!has_steps(&world));
        assert_eq!(world.outcomes(1, vec![set_mode(CutMode::On), last(1, &[])])[1], MALFORMED);
        assert!(world.paths().is_empty());
    }
}

#[test]
fn collected_steps_end_with_the_run_of_the_writer_only() {
    let mut world = begun();
    for (node, stay) in [(2, true), (1, false)] {
        world.apply(Content::Proposal(Proposal {
            origin: NodeId::new(node),
            incarnation: Incarnation::new(7_000),
            serial: Serial::new(1),
            holders: None,
            payload: Payload::Open { name: format!("node{node}") },
        }));
        assert_eq!(has_steps(&world), stay);
    }
}
