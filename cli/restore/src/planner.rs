//! Orders the steps that turn one tree into another.
//!
//! The wanted tree is built from the top down, so each item goes into a directory that is in its final place, and
//! no move can make a cycle. An item in the way is parked under a temporary name until its own turn. Removals
//! come last. Each step expects the state that was read, so it never overwrites a concurrent change.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_raft_core::ids::Index;
use pickbox_types::files::{Source, Step};
use pickbox_types::name::RelPath;
use pickbox_types::restoring::StateHash;

use crate::picture::{Item, ItemKey, Picture, parking_name, parking_path};
use crate::plan::{PathChange, Task, Verb, size};
use crate::source::PastSource;

/// As [`plan`], for the folder of index `now`. An interrupted run may have left a name for parking taken there.
pub(crate) fn plan_at<N: PastSource>(
    node: &mut N,
    present: Picture,
    wanted: &Picture,
    now: Index,
) -> Result<Vec<Task>, N::Error> {
    let mut beside = Picture::default();
    for (key, item) in wanted.iter() {
        let is_parked = |there: &ItemKey| {
            *there != key && (wanted.contains(*there) || !matches!(there, ItemKey::File(_)))
        };
        let Some(there) = present.at(item.place()).filter(is_parked) else { continue };
        let mut last = present.path(there);
        while let Some(parked) = parking_path(&last)
            && let Some(entry) = node.entry_at(&parked, now)?
        {
            if present.along(&parked).len() < parked.names().count() {
                beside.add(&parked, entry);
            }
            last = parked;
        }
    }
    Ok(plan(present, wanted, &beside))
}

/// The tasks that turn `present` into `wanted`, in order. An item with the same key in both is renamed and changed
/// in place. `beside` has items outside of both trees, whose names are not free.
pub(crate) fn plan(present: Picture, wanted: &Picture, beside: &Picture) -> Vec<Task> {
    let leaves = |(key, item): &(ItemKey, &Item)| {
        wanted.get(*key).is_none_or(|wanted| wanted.place() != item.place())
    };
    let origins = present.iter().filter(leaves).map(|(key, _)| (key, present.path(key))).collect();
    let settled = BTreeSet::from([ItemKey::ROOT]);
    let mut planner =
        TaskPlanner { now: present, wanted, beside, origins, settled, task: Task::default() };
    let (mut tasks, mut opened) = (Vec::new(), Vec::new());
    for (key, item) in wanted.preorder() {
        let parked = planner.place(key, item);
        if planner.now.get(key).is_some_and(|now| opens(now, item)) {
            opened.push((key, item));
        } else {
            planner.fill(key, item);
        }
        planner.settled.extend(item.is_directory().then_some(key));
        if let Some(parked) = parked {
            planner.unpark(parked);
        }
        tasks.extend(planner.finish());
    }
    let keys = planner.now.preorder().into_iter().map(|(key, _)| key);
    let unwanted: Vec<ItemKey> = keys.filter(|key| !wanted.contains(*key)).collect();
    for key in unwanted.into_iter().rev() {
        planner.remove(key);
        tasks.extend(planner.finish());
    }
    for (key, item) in opened {
        planner.fill(key, item);
        tasks.extend(planner.finish());
    }
    tasks
}

/// Whether a directory becomes readable for more users. That waits until the files that go are gone.
fn opens(now: &Item, wanted: &Item) -> bool {
    let (old, new) = (&now.data.attributes, &wanted.data.attributes);
    now.is_directory() && old.shows_no_more_than(new) && !new.shows_no_more_than(old)
}

struct TaskPlanner<'a> {
    /// The tree after the steps so far.
    now: Picture,
    wanted: &'a Picture,
    beside: &'a Picture,
    /// The first paths of the items that are moved or removed.
    origins: BTreeMap<ItemKey, RelPath>,
    /// The directories that have their final paths.
    settled: BTreeSet<ItemKey>,
    task: Task,
}

impl TaskPlanner<'_> {
    fn finish(&mut self) -> Option<Task> {
        Some(std::mem::take(&mut self.task)).filter(|task| !task.steps.is_empty())
    }

    /// Moves or creates an item; returns the one that it had to park for that.
    fn place(&mut self, key: ItemKey, item: &Item) -> Option<ItemKey> {
        let parked = match self.now.at(item.place()) {
            Some(there) if there == key => return None,
            Some(there @ ItemKey::File(_)) if !self.wanted.contains(there) => {
                self.remove(there);
                None
            }
            Some(there) => {
                let mut name = parking_name(&item.name);
                while [&self.now, self.beside]
                    .iter()
                    .any(|it| it.at((item.parent, &name)).is_some())
                {
                    name = parking_name(&name);
                }
                self.rename(there, &Item { name, ..item.clone() });
                Some(there)
            }
            None => None,
        };
        if self.now.contains(key) {
            self.rename(key, item);
            self.report(Verb::Rename, key, item);
        } else {
            self.now.insert(key, item.clone());
            self.task.steps.push(Step::Expect(self.now.path(key), None));
            self.put(key, item);
            self.report(Verb::Create, key, item);
        }
        parked
    }

    /// Gives a parked item its final name in the same task if it can, so that nobody sees the temporary one.
    fn unpark(&mut self, key: ItemKey) {
        if let Some(item) = self.wanted.get(key)
            && self.settled.contains(&item.parent)
            && self.now.at(item.place()).is_none()
        {
            self.rename(key, item);
            self.report(Verb::Rename, key, item);
        }
    }

    /// Gives an item its wanted bytes and attributes.
    fn fill(&mut self, key: ItemKey, item: &Item) {
        let Some(now) = self.now.get(key).filter(|now| now.data != item.data) else {
            return;
        };
        let verb = if now.data.body == item.data.body { Verb::Adjust } else { Verb::Replace };
        self.task
            .displaced
            .extend(size(&now.data).filter(|_| verb == Verb::Replace).zip(Some(now.version)));
        let path = self.expect(key);
        if verb == Verb::Adjust {
            self.task.steps.push(Step::Attributes(path, item.data.attributes.clone()));
        } else {
            self.put(key, item);
        }
        self.now.insert(key, item.clone());
        self.report(verb, key, item);
    }

    fn put(&mut self, key: ItemKey, item: &Item) {
        let content = Source::Past(Box::new(item.data.clone()));
        self.task.steps.push(Step::Put { path: self.now.path(key), content });
    }

    /// Moves an item to the place of `to`.
    fn rename(&mut self, key: ItemKey, to: &Item) {
        let from = self.expect(key);
        let Some(item) = self.now.remove(key) else { return };
        self.now.insert(key, Item { parent: to.parent, name: to.name.clone(), ..item });
        let to = self.now.path(key);
        self.task.steps.extend([Step::Expect(to.clone(), None), Step::Rename(from, to)]);
    }

    fn remove(&mut self, key: ItemKey) {
        let path = self.expect(key);
        let Some(Item { data, version, .. }) = self.now.remove(key) else { return };
        self.task.displaced.extend(size(&data).zip(Some(version)));
        self.task.steps.push(Step::Remove(path.clone()));
        let path = self.origins.remove(&key).unwrap_or(path);
        self.task.changes.push(PathChange { verb: Verb::Remove, path, from: None, data, version });
    }

    /// Guards the next step on an item; returns its path.
    fn expect(&mut self, key: ItemKey) -> RelPath {
        let path = self.now.path(key);
        let print = self.now.get(key).map(|item| StateHash::of(key.id(), &item.data));
        self.task.steps.push(Step::Expect(path.clone(), print));
        path
    }

    fn report(&mut self, verb: Verb, key: ItemKey, item: &Item) {
        let path = self.now.path(key);
        match self.task.changes.last_mut() {
            Some(renamed) if renamed.path == path && renamed.verb == Verb::Rename => {
                renamed.verb = verb;
            }
            _ => {
                let (data, version) = (item.data.clone(), item.version);
                let from = self.origins.remove(&key);
                self.task.changes.push(PathChange { verb, path, from, data, version });
            }
        }
    }
}
