//! The tree that a mirror has in place, and its recent changes.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;
use std::time::Instant;

use pickbox_checkout::ReplacedFiles;
use pickbox_raft_core::ids::Index;
use pickbox_types::files::{Entry, FileChange, LISTING_MAX};
use pickbox_types::name::RelPath;
use pickbox_types::past::{Depth, PastEntry, TreePage, TreeQuery};
use pickbox_types::record::{Attributes, Body, FileId};

use super::pins::{Formers, Pins};

/// So many changes are remembered. A hook that is further behind runs for all files.
const RECENT_MAX: usize = 20_000;
/// A page ends when its paths and attributes have this size, which keeps it far below the limit of an answer.
const PAGE_BYTES: usize = 64 * 1024;
/// The author of all changes. A mirror is not told the node.
const AUTHOR: &str = "-";

/// A path with zero bytes for its slashes. In this order a directory is directly followed by all that is below it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct WalkKey(Vec<u8>);

impl WalkKey {
    fn of(path: &RelPath) -> Self {
        Self(path.as_bytes().iter().map(|&byte| if byte == b'/' { 0 } else { byte }).collect())
    }

    pub(super) fn path(&self) -> RelPath {
        let bytes: Vec<u8> =
            self.0.iter().map(|&byte| if byte == 0 { b'/' } else { byte }).collect();
        // The key was made from a valid path.
        RelPath::new(bytes).unwrap_or_default()
    }
}

#[derive(Clone, Debug)]
pub(super) struct PlacedEntry {
    pub(super) body: Body,
    attributes: Attributes,
    /// The index of the step that brought it.
    version: Index,
}

/// One exact tree. Paths start at the top of the mirror.
#[derive(Debug)]
pub(crate) struct PlacedTree {
    index: Index,
    entries: BTreeMap<WalkKey, PlacedEntry>,
    /// All changes after `floor`, the oldest first.
    recent: VecDeque<(Index, RelPath)>,
    floor: Index,
    pub(crate) pins: Pins,
}

impl PlacedTree {
    pub(crate) fn new(
        index: Index,
        entries: impl IntoIterator<Item = (RelPath, Body, Attributes)>,
    ) -> Self {
        let placed = |(path, body, attributes)| {
            (WalkKey::of(&path), PlacedEntry { body, attributes, version: index })
        };
        let entries = entries.into_iter().map(placed).collect();
        Self { index, entries, recent: VecDeque::new(), floor: index, pins: Pins::default() }
    }

    pub(crate) fn index(&self) -> Index {
        self.index
    }

    /// Goes to the next tree. `None` removes a path with everything below it.
    pub(crate) fn step(
        &mut self,
        index: Index,
        changes: impl IntoIterator<Item = (RelPath, Option<(Body, Attributes)>)>,
        replaced: &ReplacedFiles,
    ) {
        for (path, state) in changes {
            if self.set(&path, state, index, replaced) {
                self.recent.push_back((index, path));
            }
            if self.recent.len() > RECENT_MAX {
                self.floor = self.recent.pop_front().map_or(index, |(dropped, _)| dropped);
            }
        }
        self.index = index;
    }

    /// Returns whether that changed anything but the time of a directory.
    fn set(
        &mut self,
        path: &RelPath,
        state: Option<(Body, Attributes)>,
        version: Index,
        replaced: &ReplacedFiles,
    ) -> bool {
        let mut has_changed = false;
        if !matches!(state, Some((Body::Directory, _))) {
            let below: Vec<_> =
                below(&self.entries, path, None).map(|(key, _)| key.clone()).collect();
            for key in below {
                self.pins.note(&key, self.entries.remove(&key).as_ref(), replaced);
                has_changed = true;
            }
        }
        let key = WalkKey::of(path);
        let former = self.entries.remove(&key);
        self.pins.note(&key, former.as_ref(), replaced);
        let Some((body, attributes)) = state else { return former.is_some() || has_changed };
        let same = former.filter(|it| {
            let mtime =
                if body == Body::Directory { attributes.mtime } else { it.attributes.mtime };
            it.body == body && attributes == Attributes { mtime, ..it.attributes.clone() }
        });
        let version = same.as_ref().map_or(version, |it| it.version);
        self.entries.insert(key, PlacedEntry { body, attributes, version });
        has_changed || same.is_none()
    }

    pub(crate) fn entry(&self, path: &RelPath) -> Option<Entry> {
        self.entries.get(&WalkKey::of(path)).map(|it| Entry {
            version: it.version,
            body: it.body.clone(),
            mode: it.attributes.mode,
            mtime: (it.body != Body::Directory).then_some(it.attributes.mtime),
            author: AUTHOR.to_owned(),
        })
    }

    /// A page of the entries at or below a path, as they are now.
    pub(crate) fn page(&self, path: &RelPath, depth: Depth, after: Option<&RelPath>) -> TreePage {
        page((&self.entries, &Formers::new()), path, depth, after)
    }

    /// A page of an earlier tree, which stays readable for a while. `None` if it is not known any more.
    pub(crate) fn page_at(&mut self, query: &TreeQuery, now: Instant) -> Option<TreePage> {
        let TreeQuery { path, index, depth, after } = query;
        let is_plain = |entry: &PlacedEntry| {
            entry.version <= *index && !matches!(entry.body, Body::File { .. })
        };
        // A directory on the way to a tree may have other entries that change.
        if *depth == Depth::Zero
            && *index <= self.index
            && self.entries.get(&WalkKey::of(path)).is_some_and(is_plain)
        {
            return Some(self.page(path, *depth, None));
        }
        let is_present = self.is_as_at(path, *index);
        let formers = self.pins.formers((path, *index), is_present, now)?;
        Some(page((&self.entries, formers), path, *depth, after.as_ref()))
    }

    /// The changes after an index that concern a path; `None` if they are not all known.
    fn changed(
        &self,
        below: &RelPath,
        after: Index,
    ) -> Option<impl Iterator<Item = &(Index, RelPath)>> {
        let first = self.recent.partition_point(|(index, _)| *index <= after);
        let concerns = move |(_, path): &&(Index, RelPath)| {
            path.is_within(below) || below.is_within(path) && self.entry(below).is_none()
        };
        let is_known = (self.floor..=self.index).contains(&after);
        is_known.then(|| self.recent.range(first..).filter(concerns))
    }

    /// The same for a watch. Each has the present entry of its path.
    pub(crate) fn changes(&self, below: &RelPath, after: Index) -> Option<Vec<FileChange>> {
        let change = |(index, path): &(Index, RelPath)| FileChange {
            index: *index,
            path: path.clone(),
            entry: self.entry(path),
            from: None,
            by: AUTHOR.to_owned(),
        };
        Some(self.changed(below, after)?.map(change).collect())
    }

    /// Whether a path was at this index as it is now.
    pub(crate) fn is_as_at(&self, path: &RelPath, index: Index) -> bool {
        self.changed(path, index).is_some_and(|mut changes| changes.next().is_none())
    }
}

/// What is below a path, in the order of a walk, from behind `after` on.
fn below<'a, T>(
    entries: &'a BTreeMap<WalkKey, T>,
    path: &RelPath,
    after: Option<&RelPath>,
) -> impl Iterator<Item = (&'a WalkKey, &'a T)> + use<'a, T> {
    let mut prefix = WalkKey::of(path);
    let start = after.map(WalkKey::of).filter(|it| *it > prefix).unwrap_or(prefix.clone());
    prefix.0.extend((!path.is_root()).then_some(0));
    let rest = entries.range((Bound::Excluded(start), Bound::Unbounded));
    rest.take_while(move |(key, _)| key.0.starts_with(&prefix.0))
}

/// A page of the tree that has `formers` in place of those entries.
fn page(
    (entries, formers): (&BTreeMap<WalkKey, PlacedEntry>, &Formers),
    path: &RelPath,
    depth: Depth,
    after: Option<&RelPath>,
) -> TreePage {
    let past = |it: &PlacedEntry| PastEntry {
        id: FileId::ROOT,
        parent: FileId::ROOT,
        body: it.body.clone(),
        attributes: it.attributes.clone(),
        version: it.version,
        author: AUTHOR.to_owned(),
    };
    let mut page = TreePage::default();
    if depth == Depth::Zero {
        let key = WalkKey::of(path);
        let own = formers.get(&key).map_or(entries.get(&key), Option::as_ref);
        page.entries.extend(own.filter(|_| !path.is_root()).map(|it| (path.clone(), past(it))));
        return page;
    }
    let mut same =
        below(entries, path, after).filter(|(key, _)| !formers.contains_key(key)).peekable();
    let mut changed =
        below(formers, path, after).filter_map(|(key, it)| Some((key, it.as_ref()?))).peekable();
    let (level, mut bytes) = (path.names().count() + 1, 0);
    while let Some((key, entry)) =
        changed.next_if(|(key, _)| same.peek().is_none_or(|it| *key < it.0)).or_else(|| same.next())
    {
        let path = key.path();
        if depth == Depth::One && path.names().count() != level {
            continue;
        }
        if page.entries.len() == LISTING_MAX || bytes >= PAGE_BYTES {
            page.next = page.entries.last().map(|(last, _)| last.clone());
            break;
        }
        bytes += key.0.len() + entry.attributes.bytes();
        page.entries.push((path, past(entry)));
    }
    page
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn path(text: &str) -> RelPath {
        RelPath::new(text).unwrap()
    }

    fn directory(text: &str, mode: u16) -> (RelPath, Body, Attributes) {
        (path(text), Body::Directory, Attributes { mode, ..Attributes::default() })
    }

    fn listed(tree: &PlacedTree, top: &RelPath, depth: Depth) -> Vec<String> {
        let (mut all, mut after) = (Vec::new(), None);
        loop {
            let page = tree.page(top, depth, after.as_ref());
            all.extend(page.entries.iter().map(|(path, _)| path.to_string()));
            after = page.next;
            if after.is_none() {
                return all;
            }
        }
    }

    #[test]
    fn a_directory_is_followed_by_all_below_it_over_several_pages() {
        let inside = (0..2_500).map(|number| format!("a/{number:04}"));
        let names: Vec<String> =
            ["a".to_owned()].into_iter().chain(inside).chain(["a-b".to_owned()]).collect();
        let tree = PlacedTree::new(Index::new(1), names.iter().map(|it| directory(it, 0)));
        assert_eq!(listed(&tree, &RelPath::root(), Depth::All), names);
        assert_eq!(listed(&tree, &RelPath::root(), Depth::One), ["a", "a-b"]);
        assert_eq!(listed(&tree, &path("a"), Depth::All).len(), 2_500);
    }

    #[test]
    fn changes_are_unknown_before_the_first_tree() {
        let (root, at) = (RelPath::root(), Index::new);
        let mut tree = PlacedTree::new(at(5), [directory("a", 0), directory("a/b", 0)]);
        assert_eq!(tree.changes(&root, at(4)), None);
        tree.step(at(7), [(path("a"), None)], &ReplacedFiles::default());
        assert_eq!(tree.changes(&path("a/b"), at(5)).map(|it| it.len()), Some(1));
        assert_eq!(listed(&tree, &root, Depth::All), [""; 0]);
    }

    proptest! {
        #[test]
        fn a_step_reports_the_paths_that_differ_and_a_reader_keeps_its_tree(
            [old, new] in [(); 2].map(|()| prop::collection::btree_map("[a-e]", 0..2_u16, 0..5)),
        ) {
            let entries = |modes: &BTreeMap<String, u16>| -> Vec<_> {
                modes.iter().map(|(name, mode)| directory(name, *mode)).collect()
            };
            let mut tree = PlacedTree::new(Index::new(1), entries(&old));
            let query = TreeQuery { path: RelPath::root(), index: Index::new(1), depth: Depth::All, after: None };
            let before = tree.page_at(&query, pickbox_support::clock::now()).unwrap();
            let state = |name: &str| new.get(name).map(|mode| directory(name, *mode)).map(|it| (it.1, it.2));
            let changes = ["a", "b", "c", "d", "e"].map(|name| (path(name), state(name)));
            tree.step(Index::new(2), changes, &ReplacedFiles::default());
            prop_assert_eq!(tree.page_at(&query, pickbox_support::clock::now()), Some(before));
            for name in ["a", "b", "c", "d", "e"] {
                let is_same = old.get(name) == new.get(name);
                prop_assert_eq!(tree.is_as_at(&path(name), Index::new(1)), is_same);
                prop_assert_eq!(tree.entry(&path(name)).map(|it| it.mode), new.get(name).copied());
            }
        }
    }
}
