//! Tests of the rules that later levels change. The other rules are tested in `namespace_tests`.

use pickbox_types::access_list::{AccessList, Lists, Principal};
use pickbox_types::op::{Incoming, Keep, Op, Outcome};
use pickbox_types::record::{Attributes, FileId};
use pickbox_types::xattr::Xattrs;

use super::level::Level;
use super::world::*;

/// A bare repository as `git init --bare` makes it, with a branch.
fn push(world: &mut World, name: &str) -> FileId {
    let top = world.done(1, create(name, directory()));
    let head = format!("{name}/HEAD");
    world.done(1, Op::Create { at: at(top, &head), new: file("ref: refs/heads/main") });
    for below in ["objects", "refs"] {
        world.done(1, Op::Create { at: at(top, &format!("{name}/{below}")), new: directory() });
    }
    let refs = world.resolve(&format!("{name}/refs"));
    let heads = format!("{name}/refs/heads");
    let heads = world.done(1, Op::Create { at: at(refs, &heads), new: directory() });
    let branch = format!("{name}/refs/heads/main");
    world.done(1, Op::Create { at: at(heads, &branch), new: file("one") })
}

/// trap T9. Two pushes at once: a copy beside a branch would be another branch. Entries of a former level are applied
/// by its rules.
#[test]
fn a_bare_repository_gets_no_copies_since_the_level_that_knows_it() {
    let mut world = World::new();
    let race = |world: &mut World, name: &str, branch| {
        let base = world.version(branch);
        let path = format!("{name}/refs/heads/main");
        world.done(1, replace(branch, &base, &path, file("two")));
        world.outcome(2, replace(branch, &base, &path, file("three")))
    };
    let branch = push(&mut world, "a.git");
    assert!(matches!(race(&mut world, "a.git", branch), Outcome::Conflict { .. }));
    world.outcome(1, Op::Raise(Level::LISTS));
    let branch = push(&mut world, "b.git");
    assert!(matches!(race(&mut world, "b.git", branch), Outcome::History { .. }));
    assert!(
        !world.paths().iter().any(|path| path.starts_with("b.git") && path.contains("conflict"))
    );
    // A directory that only resembles one is not a repository.
    let site = world.done(1, create("site", directory()));
    let refs = world.done(1, Op::Create { at: at(site, "site/refs"), new: directory() });
    let page = world.done(1, Op::Create { at: at(refs, "site/refs/page"), new: file("one") });
    let base = world.version(page);
    world.done(1, replace(page, &base, "site/refs/page", file("two")));
    let late = replace(page, &base, "site/refs/page", file("three"));
    assert!(matches!(world.outcome(2, late), Outcome::Conflict { .. }));
}

fn alices(mask: u16) -> Xattrs {
    let users = vec![(Principal::Name("alice".to_owned()), 6)];
    let access = Some(AccessList { mask: Some(mask), users, ..AccessList::default() });
    let default = Some(AccessList { mode: 0o750, ..AccessList::default() });
    Xattrs::default().with_lists(&Lists { access, default }).0
}

/// Two nodes make the same directory: neither opens what the other has closed.
#[test]
fn directories_that_join_are_as_closed_as_either() {
    let mut world = World::new();
    world.outcome(1, Op::Raise(Level::LISTS));
    let with = |mode, xattrs| {
        let attributes = Attributes { xattrs, ..attributes(mode) };
        create("d", Incoming { attributes, ..directory() })
    };
    let none = Xattrs::default;
    for (first, second, joined) in [
        (with(0o700, none()), with(0o755, none()), 0o700),
        (with(0o755, none()), with(0o700, none()), 0o700),
        (with(0o750, none()), with(0o705, none()), 0o700),
        (with(0o2775, none()), with(0o2775, none()), 0o2775),
        (with(0o750, alices(5)), with(0o750, none()), 0o700),
        (with(0o755, none()), with(0o755, alices(5)), 0o704),
        (with(0o755, none()), with(0o755, alices(0)), 0o700),
        (with(0o750, alices(5)), with(0o750, alices(5)), 0o750),
    ] {
        let id = world.done(1, first);
        assert_eq!(world.outcome(2, second), Outcome::Merged(id));
        let record = world.record(id);
        assert_eq!(record.attributes.mode, joined);
        assert_eq!(record.attributes.xattrs.has_lists(), joined == 0o750);
        world.done(1, delete(id, &record.version));
    }
}

/// The group bits of a mode never give more rights than the mask, whatever two nodes change at once. Only directories
/// have default access lists.
#[test]
fn access_lists_bound_the_owning_group() {
    let mut world = World::new();
    world.outcome(1, Op::Raise(Level::LISTS));
    let with = |new: Incoming, mode, mask| {
        let attributes = Attributes { xattrs: alices(mask), ..attributes(mode) };
        Incoming { attributes, ..new }
    };
    let f = world.done(1, create("f", with(file("one"), 0o640, 4)));
    let d = world.done(1, create("d", with(directory(), 0o750, 5)));
    let lists = |world: &World, id| world.record(id).attributes.xattrs.lists();
    assert!(lists(&world, f).default.is_none() && lists(&world, d).default.is_some());
    let wider = Attributes { xattrs: Xattrs::default(), ..attributes(0o660) };
    world.outcome(2, Op::Attributes { id: f, attributes: wider, keep: Keep::XATTRS });
    assert_eq!(world.record(f).attributes.mode, 0o640);
    let open = Attributes { xattrs: Xattrs::default(), ..attributes(0o660) };
    world.done(2, Op::Attributes { id: f, attributes: open, keep: Keep::NOTHING });
    assert_eq!(world.record(f).attributes.mode, 0o660, "no list any more");
}

/// An edit beats the deletion of the directories above it. They come back with their former access rights, also under
/// the name that the editor knew. By the rules of the first level they are open.
#[test]
fn a_directory_that_comes_back_is_as_closed_as_it_was() {
    let closed = |mode| Incoming { attributes: attributes(mode), ..directory() };
    for (level, modes) in [(Level::FIRST, [0o755; 2]), (Level::LISTS, [0o700, 0o750])] {
        let mut world = World::new();
        world.outcome(1, Op::Raise(level));
        let top = world.done(1, create("d", closed(0o700)));
        let sub = world.done(1, Op::Create { at: at(top, "d/sub"), new: closed(0o750) });
        let f = world.done(1, Op::Create { at: at(sub, "d/sub/f"), new: file("one") });
        let base = world.version(f);
        world.done(2, rename(top, "e"));
        for id in [f, sub, top] {
            let version = world.version(id);
            world.done(2, delete(id, &version));
        }
        let late = Op::Replace {
            id: f,
            base,
            at: at(sub, "d/sub/f"),
            new: file("two"),
            keep: Keep::NOTHING,
        };
        world.done(3, late);
        let mode = |path: &str| world.record(world.resolve(path)).attributes.mode;
        assert_eq!([mode("d"), mode("d/sub")], modes, "level {level}");
    }
}

/// The editor had moved the deleted directory further down, so the former one's parents do not match its path.
#[test]
fn a_directory_that_comes_back_above_a_moved_one_is_as_closed_as_it_was() {
    let mut world = World::new();
    world.outcome(1, Op::Raise(Level::RULES));
    let closed = Incoming { attributes: attributes(0o700), ..directory() };
    let top = world.done(1, create("d", closed));
    let sub = world.done(1, Op::Create { at: at(top, "d/sub"), new: directory() });
    for id in [sub, top] {
        let version = world.version(id);
        world.done(2, delete(id, &version));
    }
    world.done(3, Op::Create { at: at(sub, "d/below/sub/f"), new: file("one") });
    assert_eq!(world.record(world.resolve("d")).attributes.mode, 0o700);
}

/// The same for a program that writes a file. A directory that a program asks for is new.
#[test]
fn a_write_by_path_makes_directories_as_they_were() {
    let mut world = World::new();
    world.outcome(1, Op::Raise(Level::LISTS));
    let secret = Incoming { attributes: attributes(0o700), ..directory() };
    for name in ["a", "b"] {
        let id = world.done(1, create(name, secret.clone()));
        world.done(1, delete(id, &world.version(id)));
    }
    world.put(2, "a/f", file("one"));
    let make = transact(vec![pickbox_types::files::Step::MakeDirectory(rel("b"))]);
    assert_eq!(world.outcome(2, make), Outcome::Transacted);
    let mode = |path: &str| world.record(world.resolve(path)).attributes.mode;
    assert_eq!([mode("a"), mode("b")], [0o700, 0o755]);
    // A restored directory has its former attributes, even if it is empty.
    world.put(2, "c", secret);
    assert_eq!(world.record(world.resolve("c")).attributes.mode, 0o700);
}
