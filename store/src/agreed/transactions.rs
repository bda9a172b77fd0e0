//! Tests of transactions: single cases, and random ones compared with a plain map.

use std::collections::BTreeMap;

use pickbox_raft_core::ids::Index;
use pickbox_types::files::{Check, Expect, FileRefusal, Step, Transaction};
use pickbox_types::history_rows::HistoryFilter;
use pickbox_types::name::RelPath;
use pickbox_types::op::{Incoming, Op, Outcome, Refusal};
use pickbox_types::record::Body;
use proptest::prelude::*;

use super::directory_cache::WALKS;
use super::world::*;
use crate::index::{IndexDb, recompute};

fn write(path: &str, text: &str) -> Step<Incoming> {
    Step::Put { path: rel(path), content: file(text) }
}

fn mv(from: &str, to: &str) -> Op {
    transact(vec![Step::Rename(rel(from), rel(to))])
}

fn cannot(path: &str, why: Refusal) -> Outcome {
    Outcome::Not(FileRefusal::Cannot(rel(path), why))
}

fn version(world: &World, path: &str) -> Index {
    world.index.find(&rel(path)).unwrap().expect("it is there").since
}

fn checked(path: &str, expect: Expect, steps: Vec<Step<Incoming>>) -> Op {
    let checks = vec![Check { path: rel(path), expect }];
    Op::Transact(Transaction { checks, steps, tokens: Vec::new() })
}

#[test]
fn a_deep_path_is_made_without_a_walk_up_from_each_directory() {
    let (mut world, path) = (World::new(), format!("{}f", "a/".repeat(2_040)));
    let walks = WALKS.get();
    assert_eq!(world.outcome(1, put(&path, file("deep"))), Outcome::Transacted);
    assert!(WALKS.get() - walks <= 2, "{} walks", WALKS.get() - walks);
    assert_eq!(world.index.path_of(world.resolve(&path)).unwrap(), Some(rel(&path)));
}

#[test]
fn a_write_replaces_whatever_is_there_and_makes_parents() {
    let mut world = World::new();
    let id = world.put(1, "a/b/f", file("one"));
    let mut script = file("two");
    script.attributes.mode = 0o600;
    assert_eq!(world.put(2, "a/b/f", script), id);
    assert_eq!(world.record(id).attributes.mode, 0o644, "the mode is the file's, not the write's");
    let before = (world.version(id), world.index.history_rows());
    assert_eq!(world.put(1, "a/b/f", file("two")), id);
    assert_eq!((world.version(id), world.index.history_rows()), before, "it said nothing new");
    assert_eq!(world.outcome(1, put("a", file("x"))), cannot("a", Refusal::IsADirectory));
    let through = world.outcome(1, put("a/b/f/g/h", file("x")));
    assert_eq!(through, cannot("a/b/f/g/h", Refusal::NotADirectory));
    assert_eq!(world.paths(), ["a/", "a/b/", "a/b/f"], "a refusal makes no parents");
}

#[test]
fn remove_takes_what_is_there_and_nothing_is_no_error() {
    let mut world = World::new();
    world.put(1, "a/f", file("one"));
    assert_eq!(world.outcome(2, remove("a")), cannot("a", Refusal::NotEmpty));
    assert_eq!(world.outcome(2, remove("a/f/x")), cannot("a/f/x", Refusal::NotADirectory));
    for path in ["a/none/x", "a/f", "a", "a"] {
        assert_eq!(world.outcome(2, remove(path)), Outcome::Transacted);
    }
    assert_eq!(world.paths(), Vec::<String>::new());
}

/// All or nothing. If a step fails, the steps before it are undone, and the version that they displaced is current
/// again.
#[test]
fn a_transaction_is_done_whole_or_not_at_all() {
    let mut world = World::new();
    world.put(1, "d/f", file("one"));
    let (pages, digest) = (world.index.history_rows(), world.index.digest());
    let steps = vec![
        write("new/deep/g", "two"),
        write("d/f", "three"),
        Step::Rename(rel("d/f"), rel("e")),
        Step::Remove(rel("d")),
        write("new/deep/g/h", "through a file"),
    ];
    let outcome = world.outcome(2, transact(steps.clone()));
    assert_eq!(outcome, cannot("new/deep/g/h", Refusal::NotADirectory));
    assert_eq!((world.index.history_rows(), world.index.digest()), (pages, digest));
    world.index.check_sums();
    assert_eq!(world.outcome(2, transact(steps[..4].to_vec())), Outcome::Transacted);
    assert_eq!(world.paths(), ["e", "new/", "new/deep/", "new/deep/g"]);
}

/// A content that a later step of the same transaction replaces is a version like any other.
#[test]
fn each_content_of_a_transaction_is_told_with_its_bytes() {
    let mut world = World::new();
    let op = transact(vec![write("f", "one"), write("f", "two")]);
    let crate::index::EntryResult::Change { effects, .. } = world.change(1, vec![op.clone()]).what
    else {
        panic!()
    };
    let bodies = effects.touched.iter().filter_map(|touch| touch.after.as_ref());
    let bytes: Vec<_> = bodies.map(|after| op.bytes_of(&after.body).unwrap()).collect();
    assert_eq!(bytes, [b"one", b"two"]);
    let rows = world.index.history(&HistoryFilter::Path(&rel("f")), None, 9).unwrap();
    assert_eq!(rows.len(), 1);
}

/// Source: rename(2).
#[test]
fn rename_does_as_the_kernel_does() {
    let mut world = World::new();
    for path in ["a/f", "b/f", "c"] {
        world.put(1, path, file(path));
    }
    let gone = Outcome::Not(FileRefusal::NotFound(rel("none")));
    assert_eq!(world.outcome(1, mv("none", "x")), gone);
    assert_eq!(world.outcome(1, mv("c", "none/x")), gone, "parents are not made");
    assert_eq!(world.outcome(1, mv("a", "a/b")), cannot("a/b", Refusal::Cycle));
    assert_eq!(world.outcome(1, mv("a", "b")), cannot("b", Refusal::NotEmpty));
    assert_eq!(world.outcome(1, mv("a", "c")), cannot("c", Refusal::NotADirectory));
    assert_eq!(world.outcome(1, mv("c", "a")), cannot("a", Refusal::IsADirectory));
    assert_eq!(world.outcome(1, mv("c", "b/f/x")), cannot("b/f/x", Refusal::NotADirectory));
    assert_eq!(world.outcome(1, mv("", "x")), cannot("x", Refusal::Root));
    assert_eq!(world.outcome(1, mv("c", "")), cannot("", Refusal::Root));
    assert_eq!(world.outcome(1, mv("c", "c")), Outcome::Transacted);
    let id = world.resolve("c");
    assert_eq!(world.outcome(1, mv("c", "b/f")), Outcome::Transacted);
    assert_eq!((world.resolve("b/f"), world.paths().len()), (id, 4));
    let rows = world.index.history(&HistoryFilter::Path(&rel("b/f")), None, 9).unwrap();
    assert_eq!(rows.len(), 1, "what it took the place of is a version");
    let made = world.outcome(1, transact(vec![Step::MakeDirectory(rel("e/e"))]));
    assert_eq!(made, Outcome::Transacted);
    assert_eq!(world.outcome(1, mv("a", "e/e")), Outcome::Transacted);
    assert_eq!(world.paths(), ["b/", "b/f", "e/", "e/e/", "e/e/f"]);
}

/// A conflict copy that takes the place of the file to which it lost is an ordinary file.
#[test]
fn a_copy_may_take_the_place_of_the_winner() {
    let mut world = World::new();
    world.done(1, create("f", file("one")));
    let copy = world.conflict(2, create("f", file("two")));
    let path = world.index.path_of(copy).unwrap().unwrap();
    let op = transact(vec![Step::Rename(path, rel("f"))]);
    assert_eq!(world.outcome(1, op), Outcome::Transacted);
    assert_eq!((world.resolve("f"), world.index.counts().conflicts), (copy, 0));
}

/// A write with `if-version`. A program that wrote a file knows its version, even if the same content was there before.
#[test]
fn a_check_holds_while_the_path_holds_what_was_seen() {
    let mut world = World::new();
    world.put(1, "d/f", file("one"));
    let seen = version(&world, "d/f");
    let conflict = |path: &str, now| Outcome::Not(FileRefusal::Conflict { path: rel(path), now });
    let absent = checked("d/f", Expect::Absent, vec![write("g", "x")]);
    assert_eq!(world.outcome(1, absent), conflict("d/f", Some(seen)));
    world.put(1, "d/f", file("one"));
    let known = now(&world);
    world.done(
        2,
        Op::Attributes {
            id: world.resolve("d/f"),
            attributes: attributes(0o600),
            keep: pickbox_types::op::Keep::NOTHING,
        },
    );
    for expect in [seen, known] {
        let op = checked("d/f", Expect::Version(expect), vec![write("g", "x")]);
        assert_eq!(world.outcome(2, op), Outcome::Transacted, "a mode is no content");
    }
    world.put(1, "d/f", file("two"));
    let newer = now(&world);
    let late = checked("d/f", Expect::Version(known), vec![write("g", "y")]);
    assert_eq!(world.outcome(2, late), conflict("d/f", Some(newer)));
    let none = checked("d/none", Expect::Version(known), vec![write("g", "y")]);
    assert_eq!(world.outcome(2, none), conflict("d/none", None));
    let fresh = checked("none", Expect::Absent, vec![write("none", "y")]);
    assert_eq!(world.outcome(2, fresh), Outcome::Transacted);
}

/// The condition fails if another file comes to the path, by its own rename or by that of a directory above, even if
/// that file is older.
#[test]
fn an_older_file_that_took_the_path_is_not_what_was_seen() {
    let mut world = World::new();
    let all = ["a/f", "b/f", "g"].map(|path| write(path, path)).to_vec();
    world.outcome(1, transact(all));
    let seen = version(&world, "a/f");
    let check = || checked("a/f", Expect::Version(seen), vec![write("done", "x")]);
    assert_eq!(world.outcome(2, check()), Outcome::Transacted);
    let moves = [[("a", "c"), ("b", "a")], [("a/f", "h"), ("g", "a/f")]];
    for pair in moves {
        for (from, to) in pair {
            assert_eq!(world.outcome(1, mv(from, to)), Outcome::Transacted);
        }
        assert_eq!(version(&world, "a/f"), now(&world));
        let conflict = FileRefusal::Conflict { path: rel("a/f"), now: Some(now(&world)) };
        assert_eq!(world.outcome(2, check()), Outcome::Not(conflict));
    }
}

/// The folder as a program sees it: the body at each path (`None`: a directory), and since which entry.
type Plain = BTreeMap<RelPath, (Option<Body>, Index)>;

const PATHS: [&str; 9] = ["a", "b", "a/a", "a/b", "b/a", "a/a/a", "a/a/b", "c", "b/a/c"];
const TEXTS: [&str; 3] = ["", "one", "two"];

fn step() -> impl Strategy<Value = Step<Incoming>> {
    let path = || prop::sample::select(&PATHS[..]);
    prop_oneof![
        4 => (path(), prop::sample::select(&TEXTS[..])).prop_map(|(path, text)| write(path, text)),
        2 => path().prop_map(|path| Step::MakeDirectory(rel(path))),
        2 => path().prop_map(|path| Step::Remove(rel(path))),
        3 => (path(), path()).prop_map(|(from, to)| Step::Rename(rel(from), rel(to))),
    ]
}

fn transaction() -> impl Strategy<Value = Transaction<Incoming>> {
    let expect = prop_oneof![
        1 => Just(Expect::Absent),
        4 => (0..40_u64).prop_map(|index| Expect::Version(Index::new(index))),
    ];
    let check = (prop::sample::select(&PATHS[..]), expect)
        .prop_map(|(path, expect)| Check { path: rel(path), expect });
    (prop::collection::vec(check, 0..2), prop::collection::vec(step(), 1..5))
        .prop_map(|(checks, steps)| Transaction { checks, steps, tokens: Vec::new() })
}

/// Applies a transaction to a plain folder; `None` if it is impossible.
fn plainly(mut folder: Plain, asked: &Transaction<Incoming>, at: Index) -> Option<Plain> {
    for Check { path, expect } in &asked.checks {
        let since = folder.get(path).map(|(_, since)| *since);
        let holds = match expect {
            Expect::Absent => since.is_none(),
            Expect::Version(seen) => since.is_some_and(|since| since <= *seen),
        };
        holds.then_some(())?;
    }
    for step in &asked.steps {
        match step {
            Step::Put { path, content } => {
                parents(&mut folder, &path.split()?.0, at)?;
                let body = Some(content.body.clone());
                match folder.get(path) {
                    Some((None, _)) => return None,
                    Some((there, _)) if *there == body => {}
                    _ => drop(folder.insert(path.clone(), (body, at))),
                }
            }
            Step::Attributes(..) | Step::Expect(..) | Step::Job(_) | Step::DirectoryTime(..) => {
                panic!("not generated")
            }
            Step::MakeDirectory(path) => parents(&mut folder, path, at)?,
            Step::Remove(path) => {
                let mut above = path.split()?.0;
                while !above.is_root() {
                    matches!(folder.get(&above), None | Some((None, _))).then_some(())?;
                    above = above.split()?.0;
                }
                clear(&mut folder, path)?;
            }
            Step::Rename(from, to) => rename(&mut folder, from, to, at)?,
        }
    }
    Some(folder)
}

fn parents(folder: &mut Plain, path: &RelPath, at: Index) -> Option<()> {
    let mut above = RelPath::root();
    for name in path.names() {
        above = above.join(&name);
        let (body, _) = folder.entry(above.clone()).or_insert((None, at));
        body.is_none().then_some(())?;
    }
    Some(())
}

fn clear(folder: &mut Plain, path: &RelPath) -> Option<()> {
    let holds = folder.keys().any(|other| other != path && other.is_within(path));
    (!holds).then(|| drop(folder.remove(path)))
}

fn rename(folder: &mut Plain, from: &RelPath, to: &RelPath, at: Index) -> Option<()> {
    let (moved, _) = folder.get(from)?.clone();
    let parent = to.split()?.0;
    (parent.is_root() || matches!(folder.get(&parent), Some((None, _)))).then_some(())?;
    if from == to {
        return Some(());
    }
    (!to.is_within(from)).then_some(())?;
    if let Some((there, _)) = folder.get(to) {
        (there.is_none() == moved.is_none()).then_some(())?;
        clear(folder, to)?;
    }
    let below: Vec<RelPath> = folder.keys().filter(|path| path.is_within(from)).cloned().collect();
    for path in below {
        let (body, _) = folder.remove(&path)?;
        folder.insert(path.rebased(from, to)?, (body, at));
    }
    Some(())
}

fn shown(index: &IndexDb) -> Plain {
    let all = index.records(None, usize::MAX).unwrap();
    let line = |(id, _)| {
        let path = index.path_of(id).unwrap().unwrap();
        let found = index.find(&path).unwrap().unwrap();
        let body = found.record.unwrap().body;
        (path, (Some(body).filter(|body| *body != Body::Directory), found.since))
    };
    all.into_iter().map(line).collect()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 192, ..ProptestConfig::default() })]

    /// All or nothing: every path holds what it would in a plain folder, since the same entry.
    #[test]
    fn transactions_do_what_they_would_do_to_a_plain_folder(
        all in prop::collection::vec((1..3_u64, transaction()), 1..30),
    ) {
        let (mut world, mut plain) = (World::new(), Plain::new());
        for node in 1..3 {
            world.outcomes(node, Vec::new());
        }
        for (node, asked) in all {
            let digest = world.index.digest();
            let outcome = world.outcome(node, Op::Transact(asked.clone()));
            if let Some(done) = plainly(plain.clone(), &asked, now(&world)) {
                prop_assert_eq!(outcome, Outcome::Transacted);
                plain = done;
            } else {
                prop_assert!(matches!(outcome, Outcome::Not(_)), "{:?}", outcome);
                prop_assert_eq!(world.index.digest(), digest);
            }
            prop_assert_eq!(&shown(&world.index), &plain);
        }
        let sums = recompute(&world.index).unwrap();
        prop_assert_eq!((sums.digest, sums.counts), (world.index.digest(), world.index.counts()));
    }
}
