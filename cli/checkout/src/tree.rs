//! The tree that the cluster wants, and the paths at which the directory may differ from it.

use std::collections::BTreeMap;

use pickbox_types::name::RelPath;
use pickbox_types::past::Depth;
use pickbox_types::record::{Attributes, Body};

/// One entry of the cluster's tree.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WantedEntry {
    /// Its kind and content.
    pub body: Body,
    /// Its mode, time, owner and extended attributes. The time of a directory is zero if it is not known.
    pub attributes: Attributes,
}

/// All entries by their paths. A directory comes before everything in it.
pub type WantedTree = BTreeMap<RelPath, WantedEntry>;

/// What the cluster has at a path and down to some depth. It replaces what was known about that part.
#[derive(Debug)]
pub struct ListedPart {
    /// The top of the part.
    pub path: RelPath,
    /// How far it reaches below that.
    pub depth: Depth,
    /// All its entries.
    pub entries: WantedTree,
}

/// Paths to compare, each with how far below it the comparison goes.
#[derive(Clone, Debug, Default)]
pub struct Suspects(BTreeMap<RelPath, Depth>);

impl Suspects {
    /// Marks a path, and the directories on the way to it.
    pub fn mark(&mut self, path: RelPath, depth: Depth) {
        let mut above = path.split();
        while let Some((parent, _)) = above.filter(|(parent, _)| !self.0.contains_key(parent)) {
            above = parent.split();
            self.0.insert(parent, Depth::Zero);
        }
        self.mark_alone(path, depth);
    }

    /// Marks a path whose directories are compared anyway.
    pub(crate) fn mark_alone(&mut self, path: RelPath, depth: Depth) {
        let marked = self.0.entry(path).or_insert(depth);
        if *marked == Depth::Zero || depth == Depth::All {
            *marked = depth;
        }
    }

    /// Takes the first path. Parents come first.
    pub(crate) fn pop(&mut self) -> Option<(RelPath, Depth)> {
        self.0.pop_first()
    }

    pub(crate) fn paths(&self) -> impl Iterator<Item = &RelPath> {
        self.0.keys()
    }

    /// The number of marked paths.
    #[must_use]
    pub fn count(&self) -> usize {
        self.0.len()
    }
}

/// The paths of a map that lie below `top`, down to `depth`.
pub(crate) fn below<'a, T>(
    map: &'a BTreeMap<RelPath, T>,
    top: &RelPath,
    depth: Depth,
) -> impl Iterator<Item = &'a RelPath> + use<'a, T> {
    let prefix = if top.is_root() { Vec::new() } else { [top.as_bytes(), b"/"].concat() };
    let (start, length) = (top.as_bytes().to_vec(), prefix.len());
    // Names such as `top.txt` sort between `top` and `top/a`.
    map.range(top.clone()..)
        .map(|(path, _)| path)
        .take_while(move |path| depth != Depth::Zero && path.as_bytes().starts_with(&start))
        .filter(move |path| !path.is_root() && path.as_bytes().starts_with(&prefix))
        .filter(move |path| {
            depth == Depth::All || !path.as_bytes().iter().skip(length).any(|byte| *byte == b'/')
        })
}

/// A path, and the directories above it up to the top.
pub(crate) fn upwards(path: &RelPath) -> impl Iterator<Item = RelPath> + use<> {
    std::iter::successors(Some(path.clone()), |path| path.split().map(|(parent, _)| parent))
}

/// The entries of a map at and below `top`.
pub(crate) fn within<'a, T>(
    map: &'a BTreeMap<RelPath, T>,
    top: &RelPath,
) -> impl Iterator<Item = (&'a RelPath, &'a T)> + use<'a, T> {
    let inside = below(map, top, Depth::All).filter_map(|path| map.get_key_value(path));
    map.get_key_value(top).into_iter().chain(inside)
}

/// Takes the entries at and below `from` out of a map, with the paths that they have at `to`.
pub(crate) fn take_moved<T>(
    map: &mut BTreeMap<RelPath, T>,
    from: &RelPath,
    to: &RelPath,
) -> Vec<(RelPath, T)> {
    let paths: Vec<RelPath> = within(map, from).map(|(path, _)| path.clone()).collect();
    paths.iter().filter_map(|path| path.rebased(from, to).zip(map.remove(path))).collect()
}

/// Puts new listings into the tree. Returns the paths whose entries have changed.
pub(crate) fn merge(tree: &mut WantedTree, parts: Vec<ListedPart>) -> Vec<RelPath> {
    let mut changed = Vec::new();
    for ListedPart { path, depth, entries } in parts {
        let covered = below(tree, &path, depth).chain([&path]);
        let gone: Vec<RelPath> = covered.filter(|it| !entries.contains_key(it)).cloned().collect();
        for path in gone {
            // A full listing covers what is below, which may stay: the top of the whole folder has no entry.
            if depth != Depth::All {
                remove_below(tree, &path, &mut changed);
            }
            changed.extend(tree.remove(&path).map(|_| path));
        }
        for (path, entry) in entries {
            if tree.get(&path) == Some(&entry) {
                continue;
            }
            if entry.body != Body::Directory {
                remove_below(tree, &path, &mut changed);
            }
            changed.push(path.clone());
            tree.insert(path, entry);
        }
    }
    changed.sort_unstable();
    changed.dedup();
    changed
}

fn remove_below(tree: &mut WantedTree, top: &RelPath, changed: &mut Vec<RelPath>) {
    let paths: Vec<RelPath> = below(tree, top, Depth::All).cloned().collect();
    for path in paths {
        tree.remove(&path);
        changed.push(path);
    }
}
