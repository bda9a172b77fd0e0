//! What `pickbox undo` knows about each file, from all changes since the start of its range.
//!
//! A selected change is taken back like a commit in `git revert`: for each of name, bytes, mode, owner and so on,
//! the former value returns if the file still has the value that the change gave it.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_types::name::{Name, RelPath};
use pickbox_types::record::{Attributes, FileId};
use pickbox_types::restoring::FileData;

use crate::picture::{Item, ItemKey, Picture, is_parking_name, path_by};

/// Who made a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Maker {
    /// The change is to be taken back.
    Selected,
    /// An earlier run of this command made it.
    ThisCommand,
    /// The change is other work, made on this node at this time.
    Other { node: String, wall_ms: u64 },
}

/// One change of one file.
#[derive(Clone, Debug)]
pub(crate) struct Posting {
    pub(crate) id: FileId,
    pub(crate) before: Option<Item>,
    pub(crate) after: Option<Item>,
    pub(crate) maker: Maker,
    /// Whether its path before or after is within the path of the command.
    pub(crate) is_within: bool,
    /// Whether a restore or undo made the change.
    pub(crate) is_of_job: bool,
}

/// What is known about an item.
#[derive(Clone, Debug)]
pub(crate) struct Known {
    /// Its present state, or its last one.
    pub(crate) last: Item,
    pub(crate) exists: bool,
    /// The last change that is not selected.
    pub(crate) other: Option<Maker>,
    /// The numbers of its first selected change, and of the last change of other work.
    pub(crate) first_selected: Option<usize>,
    pub(crate) last_other: Option<usize>,
    is_within: bool,
}

/// The selected changes of an item, summed up.
#[derive(Clone, Debug)]
struct Balance {
    /// The state without them; `None`: it does not exist.
    target: Option<Item>,
    /// The state after the last of them.
    expected: Option<Item>,
    /// Whether other work hides a part of them.
    is_overlaid: bool,
    /// How many items had selected changes before this one.
    order: usize,
}

/// The state that an item should get, whatever other items want.
#[derive(Clone, Debug)]
pub(crate) struct Wish {
    pub(crate) item: Option<Item>,
    pub(crate) is_overlaid: bool,
    pub(crate) order: usize,
}

/// The items that changed, and the directories above them.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    pub(crate) known: BTreeMap<ItemKey, Known>,
    balances: BTreeMap<ItemKey, Balance>,
    /// The last item that other work deleted in each place.
    deleted: BTreeMap<(ItemKey, Name), ItemKey>,
    /// A restore makes a deleted item again under a new id. The ledger goes on calling it by its first key.
    first_keys: BTreeMap<ItemKey, ItemKey>,
    /// The reverse, for the newest id.
    newest_keys: BTreeMap<ItemKey, ItemKey>,
    /// The directories that the changes so far name as parents. Their keys must not change any more.
    parents: BTreeSet<ItemKey>,
    /// The number of changes so far.
    count: usize,
}

impl Ledger {
    /// Adds the next change, in the order of the log.
    pub(crate) fn post(&mut self, posting: Posting) {
        let key_of = |item: &Option<Item>| item.as_ref().map(|item| ItemKey::of(posting.id, item));
        let (old, new) = (key_of(&posting.before), key_of(&posting.after));
        if old.is_some() && new.is_some() && old != new {
            self.post(Posting { after: None, ..posting.clone() });
            // The id is in use again, so no restore can take it over.
            if let Some(item) = &posting.before {
                self.deleted.remove(&(self.first_key(item.parent), item.name.clone()));
            }
            return self.post(Posting { before: None, is_of_job: false, ..posting });
        }
        let Posting { before, after, maker, is_within, is_of_job, .. } = posting;
        let [before, after] =
            [before, after].map(|item| item.map(|item| self.with_first_parent(item)));
        let (Some(key), Some(last)) = (new.or(old), after.clone().or_else(|| before.clone()))
        else {
            return;
        };
        if before.is_none() && is_of_job && maker != Maker::ThisCommand {
            self.note_return(key, &last);
        }
        let key = self.first_key(key);
        if after.is_none() {
            let place = (last.parent, last.name.clone());
            self.deleted.remove(&place);
            self.deleted.extend((maker != Maker::Selected).then_some((place, key)));
        }
        let earlier = self.known.remove(&key);
        let is_within = is_within || earlier.as_ref().is_some_and(|known| known.is_within);
        self.count += 1;
        let (first_selected, last_other) =
            earlier.as_ref().map_or((None, None), |it| (it.first_selected, it.last_other));
        let first_selected = first_selected.or((maker == Maker::Selected).then_some(self.count));
        let last_other = matches!(maker, Maker::Other { .. }).then_some(self.count).or(last_other);
        let (exists, mut other) = (after.is_some(), earlier.and_then(|known| known.other));
        if maker == Maker::Selected {
            let order = self.balances.len();
            let Wish { item: target, is_overlaid, order } = match self.balances.get(&key) {
                Some(balance) => balance.applied_to(before),
                None => Wish { item: before, is_overlaid: false, order },
            };
            self.balances.insert(key, Balance { target, expected: after, is_overlaid, order });
        } else {
            other = Some(maker);
        }
        self.known
            .insert(key, Known { last, exists, other, first_selected, last_other, is_within });
    }

    fn first_key(&self, key: ItemKey) -> ItemKey {
        self.first_keys.get(&key).copied().unwrap_or(key)
    }

    fn with_first_parent(&mut self, item: Item) -> Item {
        self.parents.insert(item.parent);
        Item { parent: self.first_key(item.parent), ..item }
    }

    /// Takes a restored item for the deleted one that had the same place and data.
    fn note_return(&mut self, key: ItemKey, item: &Item) {
        if let Some(first) = self.deleted.remove(&(item.parent, item.name.clone()))
            && self.known.get(&first).is_some_and(|known| !known.exists && known.last == *item)
            && !self.parents.contains(&key)
        {
            self.first_keys.insert(key, first);
            self.newest_keys.insert(first, key);
        }
    }

    /// The key by which the log knows an item.
    fn newest_key(&self, key: ItemKey) -> ItemKey {
        self.newest_keys.get(&key).copied().unwrap_or(key)
    }

    /// A picture with the keys by which the log knows its items.
    pub(crate) fn with_newest_keys(&self, picture: Picture) -> Picture {
        if self.newest_keys.is_empty() {
            return picture;
        }
        let mut newest = Picture::default();
        for (key, item) in picture.iter() {
            let parent = self.newest_key(item.parent);
            newest.insert(self.newest_key(key), Item { parent, ..item.clone() });
        }
        newest
    }

    /// Adds an item of the present tree. One that has changed is known already.
    pub(crate) fn add_unchanged(&mut self, id: FileId, last: Item) {
        let (key, last) = (self.first_key(ItemKey::of(id, &last)), self.with_first_parent(last));
        self.known.entry(key).or_insert(Known {
            last,
            exists: true,
            other: None,
            first_selected: None,
            last_other: None,
            is_within: false,
        });
    }

    pub(crate) fn knows(&self, key: ItemKey) -> bool {
        key == ItemKey::ROOT || self.known.contains_key(&self.first_key(key))
    }

    /// The present path of an item, or its last one.
    pub(crate) fn path(&self, key: ItemKey) -> RelPath {
        path_by(key, |key| self.known.get(&key).map(|known| &known.last))
    }

    /// The state in which a directory is kept, or made again, for an item that needs it.
    pub(crate) fn needed(&self, directory: ItemKey) -> Option<Item> {
        let known = self.known.get(&directory)?;
        let last = known.last.clone();
        // An earlier run merged it into the directory that has its former name, and that is where the item goes.
        let is_merged = !known.exists && known.other == Some(Maker::ThisCommand);
        let balance = self.balances.get(&directory).filter(|_| is_merged);
        Some(match balance.and_then(|balance| balance.applied_to(Some(last.clone())).item) {
            Some(Item { parent, name, .. }) => Item { parent, name, ..last },
            None => last,
        })
    }

    /// The known items that exist.
    pub(crate) fn present(&self) -> Picture {
        let mut present = Picture::default();
        for (key, known) in self.known.iter().filter(|(_, known)| known.exists) {
            present.insert(*key, known.last.clone());
        }
        present
    }

    /// The items with selected changes that are at or below one of these paths, or would get there.
    pub(crate) fn selected_within(&self, paths: &[RelPath]) -> BTreeSet<ItemKey> {
        if paths.is_empty() {
            return BTreeSet::new();
        }
        let (wishes, paths) = (self.wishes(&RelPath::root()), BTreeSet::from_iter(paths));
        let afterwards = |key| {
            let wish = wishes.get(&key).and_then(|wish| wish.item.as_ref());
            wish.or_else(|| self.known.get(&key).map(|known| &known.last))
        };
        let is_listed = |path: RelPath| {
            let above = |path: &RelPath| path.split().map(|(parent, _)| parent);
            std::iter::successors(Some(path), above).any(|path| paths.contains(&path))
        };
        wishes
            .keys()
            .copied()
            .filter(|key| is_listed(self.path(*key)) || is_listed(path_by(*key, afterwards)))
            .collect()
    }

    /// Leaves these items as they are.
    pub(crate) fn deselect(&mut self, keys: &BTreeSet<ItemKey>) {
        self.balances.retain(|key, _| !keys.contains(key));
    }

    /// What the items with selected changes should become, of those that are or were within a path.
    pub(crate) fn wishes(&self, top: &RelPath) -> BTreeMap<ItemKey, Wish> {
        let is_within = |key: ItemKey| {
            let above = |known: &&Known| self.known.get(&known.last.parent);
            top.is_root()
                || std::iter::successors(self.known.get(&key), above).any(|known| known.is_within)
                || self.path(key).is_within(top)
        };
        let wish = |(key, balance): (&ItemKey, &Balance)| {
            let now = self.known.get(key).filter(|known| known.exists);
            (*key, balance.applied_to(now.map(|known| known.last.clone())))
        };
        self.balances.iter().filter(|(key, _)| is_within(**key)).map(wish).collect()
    }
}

impl Balance {
    /// Takes the selected changes out of a later state.
    fn applied_to(&self, mut now: Option<Item>) -> Wish {
        if let (Some(now), Some(expected)) = (&mut now, &self.expected)
            && is_parking_name(&now.name)
        {
            // An interrupted run left it there.
            (now.parent, now.name) = (expected.parent, expected.name.clone());
        }
        let (item, is_whole) = match (&self.target, &self.expected, now) {
            (target, expected, now) if *expected == now => (target.clone(), true),
            (Some(target), Some(expected), Some(now)) => {
                let (item, is_whole) = reverted(target, expected, &now);
                (Some(item), is_whole)
            }
            (target, expected, now) => {
                let is_whole = target == expected || *target == now;
                (now, is_whole)
            }
        };
        Wish { item, is_overlaid: self.is_overlaid || !is_whole, order: self.order }
    }
}

/// Reverts each property by itself. Also returns whether all of them could be reverted.
fn reverted(target: &Item, expected: &Item, now: &Item) -> (Item, bool) {
    let mut choice = Choice { items: [target, expected, now], is_whole: true };
    let (parent, name) = choice.of(|item| (item.parent, item.name.clone()));
    let kind = now.data.body.kind();
    let data = if [target, expected].iter().all(|item| item.data.body.kind() == kind) {
        let body = choice.of(|item| item.data.body.clone());
        // The time belongs to the bytes.
        let is_rewritten = now.data.body != expected.data.body;
        let mtime = match now.data.attributes.mtime {
            mtime if is_rewritten => mtime,
            _ => choice.of(|item| item.data.attributes.mtime),
        };
        let mode = choice.of(|item| item.data.attributes.mode);
        let owner = choice.of(|item| item.data.attributes.owner.clone());
        let xattrs = choice.of(|item| item.data.attributes.xattrs.clone());
        FileData { body, attributes: Attributes { mode, mtime, owner, xattrs } }
    } else {
        choice.of(|item| item.data.clone())
    };
    let version = if data.body == target.data.body { target.version } else { now.version };
    (Item { parent, name, data, version }, choice.is_whole)
}

/// Chooses between the former and the present value of properties.
struct Choice<'a> {
    /// Before the selected changes, after them, and now.
    items: [&'a Item; 3],
    is_whole: bool,
}

impl Choice<'_> {
    fn of<T: PartialEq>(&mut self, property: impl Fn(&Item) -> T) -> T {
        let [target, expected, now] = self.items.map(property);
        if now == expected {
            return target;
        }
        self.is_whole &= target == expected || target == now;
        now
    }
}
