//! A part of the folder in memory: as it is, or as it should become.

use std::collections::BTreeMap;

use pickbox_types::content_id::ContentId;
use pickbox_types::name::{DEPTH_MAX, Name, RelPath};
use pickbox_types::past::PastEntry;
use pickbox_types::record::{Body, FileId};
use pickbox_types::restoring::FileData;

/// The start of the names of parked items.
const PARKED: &str = "pickbox-moving-";

/// The identity of an item. A file that becomes a directory may keep its id, and counts as another item here.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum ItemKey {
    Directory(FileId),
    /// A regular file or a symlink.
    File(FileId),
    /// An item that is still to be made.
    New(usize),
}

impl ItemKey {
    /// The top of the folder, which has no item.
    pub(crate) const ROOT: Self = Self::Directory(FileId::ROOT);

    pub(crate) fn of(id: FileId, item: &Item) -> Self {
        if item.is_directory() { Self::Directory(id) } else { Self::File(id) }
    }

    pub(crate) fn id(self) -> FileId {
        match self {
            Self::Directory(id) | Self::File(id) => id,
            Self::New(_) => FileId::ROOT,
        }
    }
}

/// The name that an item has while it is out of the way of another one. A later run finds it by this name.
pub(crate) fn parking_name(name: &Name) -> Name {
    let ContentId(hash) = ContentId::of(name.as_bytes());
    let short = u64::from_be_bytes(hash.first_chunk().copied().unwrap_or_default());
    Name::made(format!("{PARKED}{short:016x}"))
}

pub(crate) fn is_parking_name(name: &Name) -> bool {
    name.as_bytes().starts_with(PARKED.as_bytes())
}

/// Where an interrupted run may have left what was at a path.
pub(crate) fn parking_path(path: &RelPath) -> Option<RelPath> {
    path.split().map(|(parent, name)| parent.join(&parking_name(&name)))
}

/// A file, symlink or directory in its place.
#[derive(Clone, Debug)]
pub(crate) struct Item {
    pub(crate) parent: ItemKey,
    pub(crate) name: Name,
    pub(crate) data: FileData,
    /// An index at which it had these data, for the report.
    pub(crate) version: u64,
}

impl Item {
    /// The item of an entry, with its id; `None` for the top of the folder.
    pub(crate) fn of(path: &RelPath, entry: PastEntry) -> Option<(FileId, Self)> {
        let (parent, name) = (ItemKey::Directory(entry.parent), path.names().next_back()?);
        let data = FileData::new(entry.body, entry.attributes);
        Some((entry.id, Self { parent, name, data, version: entry.version.get() }))
    }

    pub(crate) fn is_directory(&self) -> bool {
        self.data.body == Body::Directory
    }

    pub(crate) fn place(&self) -> (ItemKey, &Name) {
        (self.parent, &self.name)
    }
}

impl PartialEq for Item {
    fn eq(&self, other: &Self) -> bool {
        self.place() == other.place() && self.data == other.data
    }
}

/// Items by identity and by place.
#[derive(Clone, Debug, Default)]
pub(crate) struct Picture {
    items: BTreeMap<ItemKey, Item>,
    names: BTreeMap<ItemKey, BTreeMap<Name, ItemKey>>,
}

impl Picture {
    pub(crate) fn get(&self, key: ItemKey) -> Option<&Item> {
        self.items.get(&key)
    }

    pub(crate) fn contains(&self, key: ItemKey) -> bool {
        self.items.contains_key(&key)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (ItemKey, &Item)> {
        self.items.iter().map(|(key, item)| (*key, item))
    }

    /// The item in a place.
    pub(crate) fn at(&self, (parent, name): (ItemKey, &Name)) -> Option<ItemKey> {
        self.names.get(&parent)?.get(name).copied()
    }

    /// The items on the way to a path, from the top down, as far as they exist.
    pub(crate) fn along(&self, path: &RelPath) -> Vec<ItemKey> {
        let mut parent = ItemKey::ROOT;
        let step = |name: Name| {
            parent = self.at((parent, &name))?;
            Some(parent)
        };
        path.names().map_while(step).collect()
    }

    pub(crate) fn children(&self, parent: ItemKey) -> impl DoubleEndedIterator<Item = ItemKey> {
        self.names.get(&parent).into_iter().flat_map(|names| names.values().copied())
    }

    /// Adds, moves or changes an item. Its place must be free.
    pub(crate) fn insert(&mut self, key: ItemKey, item: Item) {
        self.remove(key);
        let taken = self.names.entry(item.parent).or_default().insert(item.name.clone(), key);
        assert!(taken.is_none(), "a place has one item");
        self.items.insert(key, item);
    }

    /// Adds an entry of the same tree.
    pub(crate) fn add(&mut self, path: &RelPath, entry: PastEntry) {
        if let Some((id, item)) = Item::of(path, entry) {
            self.insert(ItemKey::of(id, &item), item);
        }
    }

    /// Takes an item out. The items in it stay, and keep it as their parent.
    pub(crate) fn remove(&mut self, key: ItemKey) -> Option<Item> {
        let item = self.items.remove(&key)?;
        self.names.get_mut(&item.parent)?.remove(&item.name);
        Some(item)
    }

    pub(crate) fn path(&self, key: ItemKey) -> RelPath {
        path_by(key, |key| self.get(key))
    }

    /// The items that can be reached from the top, each directory before what is in it.
    pub(crate) fn preorder(&self) -> Vec<(ItemKey, &Item)> {
        let (mut all, mut open) = (Vec::new(), vec![ItemKey::ROOT]);
        while let Some(key) = open.pop() {
            all.extend(self.get(key).map(|item| (key, item)));
            open.extend(self.children(key).rev());
        }
        all
    }
}

/// The path of an item, given a way to look up items. It ends even if they form a cycle.
pub(crate) fn path_by<'a>(key: ItemKey, get: impl Fn(ItemKey) -> Option<&'a Item>) -> RelPath {
    let above: Vec<&Item> =
        std::iter::successors(get(key), |item| get(item.parent)).take(DEPTH_MAX).collect();
    above.iter().rev().fold(RelPath::root(), |path, item| path.join(&item.name))
}
