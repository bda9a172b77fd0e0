//! The exact past under random changes, snapshots and pruning.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use pickbox_raft_core::ids::Index;
use pickbox_types::kept_cuts::{MassChange, ServiceKey};
use pickbox_types::name::RelPath;
use pickbox_types::op::{Op, Outcome};
use pickbox_types::past::{
    At, ChangeOrder, ChangeQuery, ChangeRow, ChangeScope, Depth, FileState, PastRefusal, TreeQuery,
};
use pickbox_types::record::{Body, FileId};
use pickbox_types::snapshots::SnapshotChange;
use proptest::prelude::*;

use super::level::Level;
use super::properties::{Past, cases, exported, imported, steps};
use super::world::*;
use crate::index::IndexDb;

type Tree = BTreeMap<RelPath, (FileId, FileState)>;

/// The tree from the present records alone.
fn present(index: &IndexDb) -> Tree {
    let records = index.records(None, usize::MAX).unwrap().into_iter();
    records.map(|(id, record)| (index.path_of(id).unwrap().unwrap(), (id, record.into()))).collect()
}

/// The tree at an index, read in pages of two entries.
fn tree_at(index: &IndexDb, at: Index) -> Tree {
    let mut query = TreeQuery { path: RelPath::root(), index: at, depth: Depth::All, after: None };
    let mut found = Vec::new();
    loop {
        let next = index.walk_past(&query, None, |path, entry| {
            assert_eq!(index.entry_at(&path, at).unwrap().as_ref(), Some(&entry));
            found.push((path, (entry.id, entry.state)));
            if found.len() % 2 == 0 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        query.after = next.unwrap();
        if query.after.is_none() {
            break;
        }
    }
    let names = |path: &RelPath| path.names().map(Vec::from).collect::<Vec<_>>();
    assert!(found.is_sorted_by(|(left, _), (right, _)| names(left) < names(right)));
    found.into_iter().collect()
}

/// All changes, read in pages of one.
fn changes(index: &IndexDb, order: ChangeOrder) -> Vec<ChangeRow> {
    let (mut query, mut rows) = (ChangeQuery { order, ..ChangeQuery::default() }, Vec::new());
    loop {
        let next = index.search_changes((&query, ChangeScope::Files), |row| {
            rows.push(row);
            ControlFlow::Break(())
        });
        query.after = next.unwrap();
        if query.after.is_none() {
            return rows;
        }
    }
}

const CLOCK: crate::index::OwnClock<'_> = crate::index::OwnClock { node: "", now_ms: u64::MAX };

fn create_snapshot(name: &str) -> Op {
    Op::Snapshot(SnapshotChange::Create { name: name.parse().unwrap(), is_copied: false })
}

fn delete_snapshot(name: &str) -> Op {
    Op::Snapshot(SnapshotChange::Delete(name.parse().unwrap()))
}

fn pin_kept_cut(index: &IndexDb, position: usize) -> Op {
    let after = index.snapshots().cuts().all().get(position).map(|it| it.index);
    let service = ServiceKey::of(&RelPath::root());
    Op::Snapshot(SnapshotChange::PinCut(MassChange { service, after, files: 1, lacks_room: false }))
}

fn check_changes(index: &IndexDb, trees: &BTreeMap<Index, Tree>) {
    let rows = changes(index, ChangeOrder::OldestFirst);
    assert!(changes(index, ChangeOrder::NewestFirst).iter().rev().eq(&rows));
    for ChangeRow { head, file, before, after, .. } in rows {
        let (_, old) = trees.range(..head.key.index).next_back().unwrap();
        let old_path = head.from.as_ref().unwrap_or(&head.path);
        assert!(before.is_none_or(|before| old[old_path] == (file, before)));
        assert!(after.is_none_or(|after| trees[&head.key.index][&head.path] == (file, after)));
    }
}

/// Exactly the contents of snapshots are pinned, except those that a snapshot still shares with an unchanged file.
fn check_pins(index: &IndexDb, trees: &BTreeMap<Index, Tree>) {
    let now = present(index);
    let mut expected = BTreeSet::new();
    for snapshot in index.snapshots().all() {
        let (_, tree) = trees.range(..=snapshot.index).next_back().unwrap();
        for entry in tree.values().filter(|entry| !now.values().any(|other| other == *entry)) {
            if let Body::File { content, .. } = entry.1.body {
                assert!(index.is_pinned(content).unwrap());
                expected.insert(content);
            }
        }
    }
    let pins = std::iter::successors(index.pins(None, 1).unwrap().pop(), |pin| {
        index.pins(Some(*pin), 1).unwrap().pop()
    });
    assert_eq!(pins.map(|pin| pin.content).collect::<BTreeSet<_>>(), expected);
}

proptest! {
    #![proptest_config(cases(32))]

    #[test]
    fn every_retained_tree_is_what_it_was(
        steps in steps(),
        upkeep in prop::collection::vec((0..10_u8, 0..3_u8, 0..30_u64), 40),
        level in prop::sample::select(vec![Level::RULES, Level::SERVICES]),
    ) {
        let mut past = Past::new();
        past.world.outcome(1, Op::Raise(level));
        let mut trees = BTreeMap::from([(now(&past.world), Tree::new())]);
        for (step, (what, name, rows_max)) in steps.iter().zip(upkeep) {
            past.step(step);
            trees.insert(now(&past.world), present(&past.world.index));
            let op = match what {
                0 | 1 => create_snapshot(&format!("s{name}")),
                2 => delete_snapshot(&format!("s{name}")),
                3 => Op::PruneChanges { before_wall_ms: 0, rows_max },
                4 if level == Level::SERVICES => Op::Snapshot(SnapshotChange::KeepCuts),
                5 if level == Level::SERVICES => pin_kept_cut(&past.world.index, name.into()),
                _ => continue,
            };
            past.world.outcome(1, op);
        }
        let joined = imported(&exported(&mut past.world.index));
        for index in [&past.world.index, &joined] {
            for at in (0..=index.position().index.get()).map(Index::new) {
                if index.check_exact(at).is_ok() {
                    let (_, tree) = trees.range(..=at).next_back().unwrap();
                    prop_assert_eq!(&tree_at(index, at), tree, "at {}", at);
                }
            }
            check_changes(index, &trees);
            check_pins(index, &trees);
        }
    }
}

fn raised() -> World {
    let mut world = World::new();
    world.outcome(1, Op::Raise(Level::RULES));
    world
}

#[test]
fn a_snapshot_keeps_only_its_own_rows_and_gives_them_up_with_its_name() {
    let mut world = raised();
    world.put(1, "f", file("one"));
    let Outcome::SnapshotsChanged(at) = world.outcome(1, create_snapshot("s")) else { panic!() };
    let moment = world.index.moment(&At::Index(at), CLOCK).unwrap().unwrap();
    for text in ["two", "three", "four"] {
        world.put(1, "f", file(text));
    }
    let prune = Op::PruneChanges { before_wall_ms: u64::MAX, rows_max: u64::MAX };
    assert_eq!(world.outcome(1, prune.clone()), Outcome::Pruned(3));
    assert_eq!(world.index.entry_at(&rel("f"), at).unwrap().unwrap().state.body, file("one").body);
    assert_eq!(world.index.moment(&At::Index(at), CLOCK).unwrap().unwrap().wall_ms, moment.wall_ms);
    assert!(matches!(world.index.check_exact(at.next()), Err(PastRefusal::TooEarly(..))));
    world.outcome(1, delete_snapshot("s"));
    assert_eq!(world.outcome(1, prune), Outcome::Pruned(1));
    let past = world.index.past().unwrap();
    assert_eq!((past.rows, past.revisit), (0, None));
}

#[test]
fn a_kept_cut_outlasts_the_exact_past_until_it_is_too_old() {
    let mut world = World::new();
    world.outcome(1, Op::Raise(Level::SERVICES));
    world.put(1, "f", file("one"));
    let at = now(&world);
    world.outcome(1, Op::Snapshot(SnapshotChange::KeepCuts));
    world.put(1, "f", file("two"));
    world.outcome(1, Op::PruneChanges { before_wall_ms: 0, rows_max: 0 });
    let joined = imported(&exported(&mut world.index));
    assert!(joined.past().unwrap().exact_since() > at && joined.check_exact(at).is_ok());
    assert_eq!(joined.entry_at(&rel("f"), at).unwrap().unwrap().state.body, file("one").body);
    world.outcome(1, Op::PruneChanges { before_wall_ms: u64::MAX, rows_max: 0 });
    assert!(world.index.check_exact(at).is_err());
    assert_eq!(world.index.past().unwrap().rows, 0);
}

#[test]
fn a_time_means_the_last_change_up_to_it() {
    let mut world = raised();
    let begin = now(&world);
    world.put(1, "f", file("one"));
    world.put(1, "f", file("two"));
    let times = changes(&world.index, ChangeOrder::OldestFirst).into_iter();
    let index_at =
        |ms| world.index.moment(&At::Time(ms), CLOCK).unwrap().map(|moment| moment.index);
    for (before, row) in [begin, begin.next()].into_iter().zip(times) {
        assert_eq!(index_at(row.head.wall_ms), Ok(row.head.key.index));
        assert_eq!(index_at(row.head.wall_ms - 1), Ok(before));
    }
    assert!(matches!(index_at(0), Err(PastRefusal::TooEarly(index, _)) if index == begin));
}

#[test]
fn where_clocks_differ_the_asked_node_decides() {
    let mut world = raised();
    let entries = [(1, 100_000), (1, 130_000), (2, 112_000)].map(|(node, ms)| {
        world.next_ms = Some(ms);
        world.put(node, &format!("f{ms}"), file("text"));
        now(&world)
    });
    let index_at = |node, ms| {
        let moment = world.index.moment(&At::Time(ms), crate::index::OwnClock { node, ..CLOCK });
        moment.unwrap().map(|moment| moment.index)
    };
    assert_eq!(index_at("node1", 120_000), Ok(entries[0]));
    assert_eq!(index_at("node2", 120_000), Ok(entries[2]));
    assert_eq!(index_at("node3", 120_000), Err(PastRefusal::ClocksDiffer(entries[0], entries[2])));
    assert_eq!(index_at("node3", 110_000), Ok(entries[0]));
}

#[test]
fn former_levels_record_nothing_and_the_past_begins_with_the_raise() {
    let mut world = World::new();
    world.outcome(1, Op::Raise(Level::LISTS));
    world.put(1, "f", file("one"));
    let early = now(&world);
    assert!(matches!(world.outcome(1, create_snapshot("s")), Outcome::Not(_)));
    assert_eq!(world.index.check_exact(early), Err(PastRefusal::NeedsUpgrade));
    world.outcome(1, Op::Raise(Level::RULES));
    let (begin, tree) = (now(&world), present(&world.index));
    world.outcome(1, remove("f"));
    assert_eq!((tree_at(&world.index, begin), world.index.past().unwrap().rows), (tree, 1));
    assert!(matches!(world.index.check_exact(early), Err(PastRefusal::TooEarly(..))));
}
