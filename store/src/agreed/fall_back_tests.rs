//! A service returns to an earlier cut exactly, or not at all.

use pickbox_raft_core::ids::Index;
use pickbox_types::cut_part::CutPart;
use pickbox_types::cuts::CutMode;
use pickbox_types::files::Step;
use pickbox_types::locks::LockOp;
use pickbox_types::op::{Incoming, Op, Outcome};
use pickbox_types::pattern::Pattern;
use pickbox_types::record::{Attributes, Body};
use pickbox_types::rules::RuleChange;
use pickbox_types::services::{ServiceAction, ServiceChange, ServiceRefusal, TurnReport, WholeCut};
use pickbox_types::time::Time;
use proptest::prelude::*;

use super::level::Level;
use super::world::{World, attributes, directory, file, now, rel, symlink};

const TOKEN: Index = Index::new(3);
const OUTDATED: Outcome = Outcome::Service(Err(ServiceRefusal::CutOutdated));

fn order(action: ServiceAction) -> Op {
    Op::Service(ServiceChange { directory: rel("app"), action })
}

fn cut(world: &mut World, steps: Vec<Step<Incoming>>) {
    let directory = rel("app");
    let part = CutPart { directory, token: TOKEN, number: 0, offset: 0, steps, is_last: true };
    world.outcome(1, Op::Cut(part));
}

fn put(path: &str, content: Incoming) -> Step<Incoming> {
    Step::Put { path: rel(path), content }
}

/// Node 1 has a turn in `app`, and has made a cut.
fn world() -> World {
    let mut world = World::new();
    world.change(1, vec![Op::Raise(Level::UPKEEP)]);
    world.outcome(1, Op::Lock(LockOp::Take { path: rel("app"), ttl_ms: 10_000 }));
    let claim = Op::Rule(RuleChange::Claim(Pattern::of_path(&rel("app")).unwrap(), TOKEN));
    world
        .change(1, vec![claim, order(ServiceAction::Report(TOKEN, TurnReport::Cuts(CutMode::On)))]);
    cut(&mut world, vec![put("app/a/b", file("first"))]);
    world
}

fn end_turn(world: &mut World) {
    world.outcome(1, Op::Lock(LockOp::Release { path: rel("app"), token: TOKEN }));
}

fn fall_back(world: &mut World, index: Index, chosen_at: Index) -> Outcome {
    let cut = WholeCut { index, wall_ms: 1, chosen_at };
    world.outcome(2, order(ServiceAction::FallBack(Some(cut))))
}

/// All that a folder shows.
fn tree(world: &World) -> Vec<(String, Body, Attributes)> {
    let records = world.index.records(None, usize::MAX).unwrap().into_iter();
    let path = |id| world.index.path_of(id).unwrap().unwrap().to_string();
    let mut all: Vec<_> = records.map(|(id, it)| (path(id), it.body, it.attributes)).collect();
    all.sort_by(|one, other| one.0.cmp(&other.0));
    all
}

/// Few names, so that files and directories often take each other's places.
fn steps() -> impl Strategy<Value = Vec<Step<Incoming>>> {
    let path = || "app(/[abc]){1,2}".prop_map(|it| rel(&it));
    let content = prop_oneof![
        "[xy]".prop_map(|it| file(&it)),
        Just(directory()),
        Just(directory()),
        Just(symlink("x"))
    ];
    let step = prop_oneof![
        3 => (path(), content).prop_map(|(path, content)| Step::Put { path, content }),
        2 => path().prop_map(Step::Remove),
        4 => (path(), path()).prop_map(|(from, to)| Step::Rename(from, to)),
        1 => path().prop_map(|it| Step::Attributes(it, attributes(0o700))),
        1 => (path(), 1..9_i64).prop_map(|(it, secs)| Step::DirectoryTime(it, Time { secs, nanos: 0 })),
    ];
    prop::collection::vec(step, 0..30)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn the_directory_is_as_it_was_whatever_has_happened_since(earlier in steps(), later in steps()) {
        let mut world = world();
        for step in earlier {
            cut(&mut world, vec![step]);
        }
        let index = now(&world);
        let expected = tree(&world);
        for step in later {
            cut(&mut world, vec![step]);
        }
        end_turn(&mut world);
        let chosen_at = now(&world);
        prop_assert_eq!(fall_back(&mut world, index, chosen_at), Outcome::Rules(Ok(())));
        prop_assert_eq!(tree(&world), expected);
        let record = world.index.services().at(&rel("app")).unwrap();
        prop_assert_eq!(record.unsent().map(|it| it.node.as_str()), Some("node2"));
        prop_assert!(record.running().is_none());
    }
}

#[test]
fn a_running_service_a_newer_cut_and_a_moment_that_was_no_cut_are_refused() {
    let mut world = world();
    let first = now(&world);
    cut(&mut world, vec![put("app/a/b", file("second"))]);
    let second = now(&world);
    let expected = tree(&world);
    assert_eq!(fall_back(&mut world, first, second), OUTDATED);
    end_turn(&mut world);
    assert_eq!(fall_back(&mut world, first, first), OUTDATED);
    assert_eq!(fall_back(&mut world, TOKEN, second), OUTDATED);
    assert_eq!(tree(&world), expected);
    assert_eq!(fall_back(&mut world, first, second), Outcome::Rules(Ok(())));
}
