//! The tree that `pickbox restore --at` wants: a path as it was, made of the present items as far as possible.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_types::name::{Name, RelPath};

use crate::picture::{Item, ItemKey, Picture};

/// Bytes of its name that an item keeps when it is moved aside.
const STEM_BYTES_MAX: usize = 200;

/// What happens to the items that came later.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LaterItems {
    /// They stay.
    Keep,
    /// They are removed.
    Remove,
}

/// The result of a restore.
#[derive(Debug, Default)]
pub(crate) struct FormerTree {
    pub(crate) wanted: Picture,
    /// The items that came later and stay.
    pub(crate) later: Vec<ItemKey>,
    /// Those of them that get another name, since the former item of their name is of another kind.
    pub(crate) aside: BTreeSet<ItemKey>,
}

/// Matches the items of `then` with those of `present`. Both have the items above `top`, and at least those at
/// and below it that differ. `now` is the present index.
pub(crate) fn former_tree(
    (then, present): (&Picture, &Picture),
    top: &RelPath,
    later: LaterItems,
    now: u64,
) -> FormerTree {
    let parent = top.split().map_or_default(|(parent, _)| parent);
    let (above_then, above_now) = (then.along(&parent), present.along(&parent));
    let (tree, passed) = (FormerTree::default(), BTreeSet::new());
    let mut matching = Matching { then, present, later, tree, passed };
    let mut directories = BTreeMap::from([(ItemKey::ROOT, ItemKey::ROOT)]);
    for (number, (former, item)) in then.preorder().into_iter().enumerate() {
        let Some(parent) = directories.get(&item.parent).copied() else { continue };
        let mut item = Item { parent, ..item.clone() };
        let key = if above_then.contains(&former) {
            // The directories above stay as they are. Only missing ones are restored.
            let there = present.at(item.place()).filter(|it| matches!(it, ItemKey::Directory(_)));
            item = there.and_then(|there| present.get(there)).cloned().unwrap_or(item);
            there
        } else {
            matching.partner(former, &item)
        };
        let key = key.unwrap_or(ItemKey::New(number));
        directories.extend(item.is_directory().then_some((former, key)));
        matching.tree.wanted.insert(key, item);
    }
    let mut tree = matching.tree;
    for (key, item) in present.preorder() {
        let is_above = above_now.contains(&key);
        if tree.wanted.contains(key) || later == LaterItems::Remove && !is_above {
            continue;
        }
        let mut item = item.clone();
        if tree.wanted.at(item.place()).is_some() {
            item.name = aside_name(&item, now, [present, &tree.wanted]);
            tree.aside.insert(key);
        }
        tree.later.extend((!is_above || !item.is_directory()).then_some(key));
        tree.wanted.insert(key, item);
    }
    tree
}

struct Matching<'a> {
    then: &'a Picture,
    present: &'a Picture,
    later: LaterItems,
    tree: FormerTree,
    /// Renamed items that are not renamed back.
    passed: BTreeSet<ItemKey>,
}

impl Matching<'_> {
    /// The present item that becomes a former one: that item itself under whatever name, or else the one in its
    /// place.
    fn partner(&mut self, former: ItemKey, item: &Item) -> Option<ItemKey> {
        let is_free = |key: &ItemKey| !self.tree.wanted.contains(*key);
        let is_alike = |key: &ItemKey| matches!(key, ItemKey::Directory(_)) == item.is_directory();
        let there = self.present.at(item.place()).filter(is_free).filter(is_alike);
        if there == Some(former) {
            return there;
        }
        // An item that existed then is needed in its own former place.
        let there = there.filter(|key| !self.then.contains(*key) || self.passed.contains(key));
        let Some(itself) = self.present.get(former).filter(|_| is_free(&former)) else {
            return there;
        };
        // A later item keeps its name. The renamed one then stays too, with everything in it.
        let is_taken = there.is_some() && self.later == LaterItems::Keep;
        if is_taken || self.passed.contains(&itself.parent) {
            self.passed.insert(former);
            return there;
        }
        Some(former)
    }
}

/// A name beside an item that is free in both trees.
fn aside_name(item: &Item, now: u64, trees: [&Picture; 2]) -> Name {
    let whole = String::from_utf8_lossy(item.name.as_bytes());
    let fits = whole.char_indices().take_while(|(at, _)| *at < STEM_BYTES_MAX);
    let stem: String = fits.map(|(_, char)| char).collect();
    let mut number = now;
    loop {
        let name = Name::made(format!("{stem}.before-restore-{number}"));
        if trees.iter().all(|tree| tree.at((item.parent, &name)).is_none()) {
            return name;
        }
        number += 1;
    }
}
