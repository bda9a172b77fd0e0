//! A plain tree and a log that refuses whatever finds its name taken: whatever was done to the first, the
//! order leads the second there.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use super::*;

/// Where a thing is, and what it is.
type Place = (LocalId, Name, TreeKind);

/// One writer's tree, and what the log has of it.
#[derive(Clone, Debug, Default)]
struct World {
    disk: BTreeMap<LocalId, Place>,
    log: BTreeMap<LocalId, Place>,
    /// Of which nobody knows yet what becomes of them.
    unknown: BTreeSet<LocalId>,
    put: BTreeSet<LocalId>,
    aside: BTreeSet<LocalId>,
    before: Option<Box<World>>,
    next: u64,
    ops: usize,
}

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

fn at(tree: &BTreeMap<LocalId, Place>, parent: LocalId, name: &Name) -> Option<LocalId> {
    tree.iter().find(|(_, place)| (place.0, &place.1) == (parent, name)).map(|(id, _)| *id)
}

fn is_below(tree: &BTreeMap<LocalId, Place>, mut id: LocalId, top: LocalId) -> bool {
    while id != top {
        let Some((parent, ..)) = tree.get(&id) else { return false };
        id = *parent;
    }
    true
}

impl World {
    /// What the log heard of, and what was done since.
    fn after(known: &[Deed], deeds: &[Deed]) -> Self {
        let mut world = Self { next: LocalId::FIRST.get(), ..Self::default() };
        for deed in known {
            world.act(deed);
        }
        world.log = world.disk.clone();
        for deed in deeds {
            world.act(deed);
        }
        world
    }

    /// What programs do to names; what cannot be done fails as on a disk.
    fn act(&mut self, deed: &Deed) {
        let (from, to) = (self.find(&deed.from), self.find(&deed.to));
        let place = |world: &Self, path: &[u8]| {
            let (last, above) = path.split_last().unwrap();
            let parent = if above.is_empty() { Some(LocalId::ROOT) } else { world.find(above) };
            let is_directory = |id: LocalId| {
                id == LocalId::ROOT
                    || world.disk.get(&id).is_some_and(|it| it.2 == TreeKind::Directory)
            };
            parent
                .filter(|id| is_directory(*id))
                .map(|id| (id, name(&char::from(*last).to_string())))
        };
        match deed.what % 8 {
            0 | 1 if from.is_none() => {
                let kind =
                    if deed.what.is_multiple_of(8) { TreeKind::Directory } else { TreeKind::Leaf };
                let Some((parent, name)) = place(self, &deed.from) else { return };
                self.next += 1;
                self.disk.insert(LocalId::new(self.next), (parent, name, kind));
            }
            2 => {
                let Some(top) = from else { return };
                let tree = self.disk.clone();
                self.disk.retain(|id, _| !is_below(&tree, *id, top));
            }
            // A directory is moved into a new one of its name.
            3 => {
                let Some(top) = from else { return };
                let (parent, own, _) = self.disk[&top].clone();
                self.next += 1;
                let new = LocalId::new(self.next);
                self.disk.insert(new, (parent, own, TreeKind::Directory));
                let kind = self.disk[&top].2;
                self.disk.insert(top, (new, name("a"), kind));
            }
            4 | 5 => {
                let (Some(one), Some(other)) = (from, to) else { return };
                if is_below(&self.disk, one, other) || is_below(&self.disk, other, one) {
                    return;
                }
                let [a, b] = [one, other].map(|id| self.disk[&id].clone());
                self.disk.insert(one, (b.0, b.1, a.2));
                self.disk.insert(other, (a.0, a.1, b.2));
            }
            _ => {
                let (Some(id), None, Some((parent, name))) = (from, to, place(self, &deed.to))
                else {
                    return;
                };
                if !is_below(&self.disk, parent, id) {
                    let kind = self.disk[&id].2;
                    self.disk.insert(id, (parent, name, kind));
                }
            }
        }
    }

    fn find(&self, path: &[u8]) -> Option<LocalId> {
        path.iter().try_fold(LocalId::ROOT, |dir, byte| {
            at(&self.disk, dir, &name(&char::from(*byte).to_string()))
        })
    }

    /// Changes until nothing is left to do; how many there were.
    fn settle(&mut self) -> usize {
        for count in 0..20 {
            let mut ids: Vec<_> = self.disk.keys().chain(self.log.keys()).copied().collect();
            ids.sort_unstable();
            ids.dedup();
            let before = self.log.clone();
            for id in ids {
                draft_first(self, id).unwrap();
                assert!(self.before.is_none() || self.aside.is_subset(&self.put), "left aside");
                self.before = None;
            }
            self.put.clear();
            self.aside.clear();
            if self.log == before {
                return count;
            }
        }
        panic!("no end: {self:#?}");
    }
}

impl Places for World {
    fn planned_change(&mut self, id: LocalId) -> Result<PlannedChange, Fatal> {
        if self.put.contains(&id) {
            return Ok(PlannedChange::Stay);
        }
        if self.unknown.contains(&id) {
            return Ok(PlannedChange::Waits(Blocker::Unsettled));
        }
        Ok(match (self.log.get(&id), self.disk.get(&id)) {
            (None, None) => PlannedChange::Stay,
            (Some((.., kind)), None) => PlannedChange::Delete { kind: *kind, blocker: None },
            (was, Some((parent, name, kind))) => {
                let is_there = |was: &&Place| (was.0, &was.1) == (*parent, name);
                if was.is_some_and(|was| is_there(&was) && was.2 == *kind) {
                    return Ok(PlannedChange::Stay);
                }
                let place =
                    if was.is_some_and(|was| is_there(&was)) { Part::Keep } else { Part::Change };
                let was = was.map(|was| LoggedState { kind: was.2, place });
                PlannedChange::Stand(Standing {
                    parent: *parent,
                    name: name.clone(),
                    kind: *kind,
                    was,
                })
            }
        })
    }

    fn has_directory(&mut self, id: LocalId) -> Result<bool, Fatal> {
        Ok(id == LocalId::ROOT || self.log.get(&id).is_some_and(|it| it.2 == TreeKind::Directory))
    }

    fn at(&mut self, parent: LocalId, name: &Name) -> Result<Option<LocalId>, Fatal> {
        Ok(at(&self.log, parent, name))
    }

    fn above(&mut self, id: LocalId) -> Result<Option<LocalId>, Fatal> {
        Ok(self.log.get(&id).map(|place| place.0))
    }

    fn below(
        &mut self,
        directory: LocalId,
        after: &mut Option<Name>,
    ) -> Result<Option<LocalId>, Fatal> {
        let mut all: Vec<_> = self.log.iter().filter(|(_, place)| place.0 == directory).collect();
        all.sort_by_key(|(_, place)| &place.1);
        let next = all.into_iter().find(|(_, place)| Some(&place.1) > after.as_ref());
        let next = next.map(|(id, place)| (*id, place.1.clone()));
        *after = next.as_ref().map(|(_, name)| name.clone()).or(after.take());
        Ok(next.map(|(id, _)| id))
    }

    fn inherit(&mut self, successor: LocalId, gone: LocalId) -> Result<(), Fatal> {
        assert!(!self.disk.contains_key(&gone) && !self.log.contains_key(&successor));
        let place = self.log.remove(&gone).unwrap();
        self.log.insert(successor, place);
        for place in self.log.values_mut().filter(|place| place.0 == gone) {
            place.0 = successor;
        }
        Ok(())
    }

    fn put(&mut self, id: LocalId, _: Option<Dependency>) -> Result<Drafted, Fatal> {
        if !self.put.insert(id) || self.log.get(&id) == self.disk.get(&id) {
            return Ok(Drafted::Taken);
        }
        self.ops += 1;
        let is_empty = |world: &Self| !world.log.values().any(|place| place.0 == id);
        let Some((parent, name, kind)) = self.disk.get(&id).cloned() else {
            assert!(is_empty(self), "a directory is deleted with what is in it");
            self.log.remove(&id);
            return Ok(Drafted::Taken);
        };
        assert!(kind == TreeKind::Directory || is_empty(self), "a file with things in it");
        assert!(self.has_directory(parent).unwrap(), "no directory");
        assert!(at(&self.log, parent, &name).is_none_or(|there| there == id), "a name is taken");
        assert!(!is_below(&self.log, parent, id), "a directory below itself");
        self.log.insert(id, (parent, name, kind));
        Ok(Drafted::Taken)
    }

    fn step_aside(&mut self, id: LocalId) -> Result<Drafted, Fatal> {
        if self.before.is_none() {
            self.before = Some(Box::new(self.clone()));
        }
        assert!(self.aside.insert(id), "aside twice");
        self.log.get_mut(&id).unwrap().1 = name(&format!("aside-{}", id.get()));
        Ok(Drafted::Taken)
    }

    fn take_back(&mut self) {
        *self = *self.before.take().unwrap();
    }
}

/// One call of a program.
#[derive(Clone, Debug)]
struct Deed {
    what: u8,
    from: Vec<u8>,
    to: Vec<u8>,
}

fn deed() -> impl Strategy<Value = Deed> {
    let path = || proptest::collection::vec(b'a'..=b'c', 1..4);
    (any::<u8>(), path(), path()).prop_map(|(what, from, to)| Deed { what, from, to })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    /// P9: what one writer did is the result, whatever the log had heard of before; and one change is
    /// enough when all is known.
    #[test]
    fn the_log_comes_to_what_one_writer_did(
        known in proptest::collection::vec(deed(), 0..30),
        deeds in proptest::collection::vec(deed(), 1..30),
    ) {
        let mut world = World::after(&known, &deeds);
        let changes = world.settle();
        prop_assert_eq!(&world.log, &world.disk);
        prop_assert!(changes <= 1, "{} changes", changes);
    }

    /// What is not known yet is waited for, without a wrong step; nothing steps aside for nothing.
    #[test]
    fn what_is_not_known_yet_is_waited_for(
        known in proptest::collection::vec(deed(), 0..30),
        deeds in proptest::collection::vec(deed(), 1..30),
        unknown in proptest::collection::vec(any::<prop::sample::Index>(), 1..4),
    ) {
        let mut world = World::after(&known, &deeds);
        let all: Vec<_> = world.disk.keys().chain(world.log.keys()).copied().collect();
        if !all.is_empty() {
            world.unknown = unknown.iter().map(|index| *index.get(&all)).collect();
        }
        world.settle();
        prop_assert!(!world.log.values().any(|place| place.1.as_bytes().starts_with(b"aside")));
        world.unknown.clear();
        world.settle();
        prop_assert_eq!(&world.log, &world.disk);
    }
}
