//! The tree that `pickbox undo` wants: each item as the [`Ledger`] wishes it, as far as the wishes fit together.
//!
//! An item that is in its present place keeps it. Two directories that want one name are merged. Any other item that
//! cannot have its former name stays where it is, or stays deleted. A directory exists while an item needs it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use pickbox_types::name::RelPath;

use crate::ledger::{Ledger, Maker, Wish};
use crate::picture::{Item, ItemKey, Picture};
use crate::plan::{LeftPath, LeftReason};

/// The result of an undo.
#[derive(Debug)]
pub(crate) struct UndoneTree {
    pub(crate) present: Picture,
    pub(crate) wanted: Picture,
    pub(crate) left: Vec<LeftPath>,
    /// The existing directories that are merged. The result is right only if the ledger knows all their entries.
    pub(crate) merged: BTreeSet<ItemKey>,
}

/// Takes back the selected changes of the items that are or were within `top`.
pub(crate) fn undone_tree(ledger: &Ledger, top: &RelPath) -> UndoneTree {
    let (wishes, present) = (ledger.wishes(top), ledger.present());
    let unchanged = present.iter().filter(|(key, _)| !wishes.contains_key(key));
    let mut claims: Vec<(ItemKey, Item)> = unchanged.map(|(key, it)| (key, it.clone())).collect();
    claims.extend(wishes.iter().filter_map(|(key, wish)| Some((*key, wish.item.clone()?))));
    // Of two items that had one name, the later one gets it back.
    claims.sort_by_key(|(key, _)| Reverse(wishes.get(key).map_or(usize::MAX, |wish| wish.order)));
    let mut seating = Seating {
        ledger,
        wishes: &wishes,
        present: &present,
        roles: claims.iter().map(|(key, _)| (*key, ItemRole::Wanted)).collect(),
        waiting: claims.into(),
        wanted: Picture::default(),
        refused: BTreeMap::new(),
        merged: BTreeSet::new(),
    };
    while !seating.waiting.is_empty() {
        while let Some((key, item)) = seating.waiting.pop_front() {
            seating.claim(key, item);
        }
        seating.break_cycles();
    }
    let (left, wanted) = (seating.left(), reusing(&seating.wanted, &present));
    let merged = seating.merged;
    let [present, wanted] = [present, wanted].map(|picture| ledger.with_newest_keys(picture));
    UndoneTree { present, wanted, left, merged }
}

/// Reuses an item instead of removing it and creating another at the same path. The two may be equal already.
fn reusing(wanted: &Picture, present: &Picture) -> Picture {
    let (mut result, mut replaced) = (Picture::default(), BTreeMap::new());
    for (key, item) in wanted.preorder() {
        let parent = replaced.get(&item.parent).copied().unwrap_or(item.parent);
        let fits = |there: &ItemKey| {
            let is_alike = matches!(there, ItemKey::Directory(_)) == item.is_directory();
            is_alike && !present.contains(key) && !wanted.contains(*there)
        };
        let there = present.at((parent, &item.name)).filter(fits);
        replaced.extend(there.map(|there| (key, there)));
        result.insert(there.unwrap_or(key), Item { parent, ..item.clone() });
    }
    result
}

/// The part that an item has in the wanted tree. One without a role has none so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ItemRole {
    Wanted,
    /// It stays in its present place, whatever else wants that.
    Pinned,
    /// Its entries go into this directory.
    Merged(ItemKey),
    /// It stays deleted.
    Dropped,
}

/// Gives each item a place. This ends, since each clash merges, pins or drops an item, and none is pinned twice.
struct Seating<'a> {
    ledger: &'a Ledger,
    wishes: &'a BTreeMap<ItemKey, Wish>,
    present: &'a Picture,
    roles: BTreeMap<ItemKey, ItemRole>,
    waiting: VecDeque<(ItemKey, Item)>,
    wanted: Picture,
    /// The items that do not get their former names, each with the one in its way.
    refused: BTreeMap<ItemKey, Option<ItemKey>>,
    merged: BTreeSet<ItemKey>,
}

impl Seating<'_> {
    fn is_pinned(&self, key: ItemKey) -> bool {
        self.roles.get(&key) == Some(&ItemRole::Pinned)
    }

    fn is_home(&self, key: ItemKey, item: &Item) -> bool {
        self.present.get(key).is_some_and(|now| now.place() == item.place())
    }

    /// Whether a selected change made it.
    fn is_unwanted(&self, key: ItemKey) -> bool {
        self.present.contains(key) && self.wishes.get(&key).is_some_and(|wish| wish.item.is_none())
    }

    fn claim(&mut self, key: ItemKey, mut item: Item) {
        let is_pinned = self.is_pinned(key);
        while !is_pinned && let Some(ItemRole::Merged(into)) = self.roles.get(&item.parent) {
            item.parent = *into;
        }
        match self.roles.get(&item.parent) {
            Some(ItemRole::Dropped) => return self.refuse((key, item), None),
            Some(ItemRole::Merged(_)) => self.need(item.parent, ItemRole::Pinned),
            None => self.need(item.parent, ItemRole::Wanted),
            Some(ItemRole::Wanted | ItemRole::Pinned) => {}
        }
        let Some((there, holder)) = self
            .wanted
            .at(item.place())
            .and_then(|there| Some((there, self.wanted.remove(there)?)))
        else {
            return self.wanted.insert(key, item);
        };
        if self.is_home(key, &item) {
            self.clash((key, item), (there, holder));
        } else {
            self.clash((there, holder), (key, item));
        }
    }

    /// Keeps a directory, or makes it again, because an item is in it.
    fn need(&mut self, directory: ItemKey, role: ItemRole) {
        if let Some(item) = self.ledger.needed(directory) {
            self.roles.insert(directory, role);
            self.waiting.push_back((directory, item));
        }
    }

    fn clash(&mut self, (winner, mut kept): (ItemKey, Item), (loser, lost): (ItemKey, Item)) {
        // A restore makes a deleted item again under another id. It is known by its place and contents.
        let deleted = self.ledger.known.get(&loser).map(|known| &known.last.data);
        let is_copy = !self.present.contains(loser)
            && (deleted == Some(&kept.data) || lost.data == kept.data);
        let merges = kept.is_directory() && lost.is_directory() && !self.is_pinned(winner);
        if is_copy || merges && self.is_unwanted(winner) {
            (kept.data, kept.version) = (lost.data.clone(), lost.version);
        }
        self.wanted.insert(winner, kept);
        if merges {
            self.roles.insert(loser, ItemRole::Merged(winner));
            self.merged.extend([winner, loser].into_iter().filter(|it| self.present.contains(*it)));
            self.unseat_children(loser);
        } else if is_copy && !lost.is_directory() {
            self.roles.insert(loser, ItemRole::Dropped);
        } else {
            self.refuse((loser, lost), Some(winner));
        }
    }

    /// An item stays where it is, or stays deleted.
    fn refuse(&mut self, (key, item): (ItemKey, Item), winner: Option<ItemKey>) {
        self.refused.insert(key, winner);
        if let Some(now) = self.present.get(key) {
            self.roles.insert(key, ItemRole::Pinned);
            self.waiting
                .push_back((key, Item { parent: now.parent, name: now.name.clone(), ..item }));
        } else {
            self.roles.insert(key, ItemRole::Dropped);
            self.unseat_children(key);
        }
    }

    fn unseat_children(&mut self, directory: ItemKey) {
        for child in self.wanted.children(directory).collect::<Vec<_>>() {
            self.waiting.extend(self.wanted.remove(child).map(|item| (child, item)));
        }
    }

    /// Refuses one move of each cycle: somebody has moved a directory's former parent into it.
    fn break_cycles(&mut self) {
        let (mut reached_from, mut moved) = (BTreeMap::new(), Vec::new());
        let parent = |key: &ItemKey| self.wanted.get(*key).map(|item| item.parent);
        for (start, _) in self.wanted.iter().filter(|(_, item)| item.is_directory()) {
            let mut way = std::iter::successors(Some(start), parent);
            let was_reached = |key: &ItemKey| {
                let was_reached = reached_from.contains_key(key);
                reached_from.entry(*key).or_insert(start);
                was_reached
            };
            let Some(met) = way.find(was_reached) else { continue };
            if reached_from.get(&met) == Some(&start) {
                // The present tree has no cycle, so one of these is not in its present place.
                let is_away = |key: &ItemKey| {
                    self.wanted.get(*key).is_some_and(|item| !self.is_home(*key, item))
                };
                moved.extend(std::iter::successors(Some(met), parent).find(is_away));
            }
        }
        for key in moved {
            if let Some(item) = self.wanted.remove(key) {
                self.refuse((key, item), None);
            }
        }
    }

    /// The other work that is left alone, by path.
    fn left(&self) -> Vec<LeftPath> {
        let maker = |key: ItemKey| self.ledger.known.get(&key)?.other.clone();
        let mut left = BTreeMap::new();
        for (key, item) in self.present.iter() {
            if self.is_unwanted(item.parent)
                && self.wanted.get(key).is_some_and(|wanted| wanted.parent == item.parent)
                && let Some(maker) = maker(key)
            {
                left.insert(key, (LeftReason::InDirectory, Some(maker)));
            }
        }
        for (key, _) in self.wishes.iter().filter(|(_, wish)| wish.is_overlaid) {
            let exists = self.present.contains(*key);
            left.insert(
                *key,
                (if exists { LeftReason::Changed } else { LeftReason::Deleted }, maker(*key)),
            );
        }
        left.retain(|_, (_, maker)| *maker != Some(Maker::ThisCommand));
        for (key, winner) in &self.refused {
            left.insert(*key, (LeftReason::NameTaken, winner.and_then(maker)));
        }
        let line = |(key, (reason, maker))| {
            let by = if let Some(Maker::Other { node, wall_ms }) = maker {
                Some((node, wall_ms))
            } else {
                None
            };
            LeftPath { path: self.ledger.path(key), reason, by }
        };
        let mut left: Vec<LeftPath> = left.into_iter().map(line).collect();
        left.sort_by(|one, other| one.path.cmp(&other.path));
        left
    }
}
