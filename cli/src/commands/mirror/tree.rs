//! The tree that the cluster wants, and the paths at which the directory may differ from it.

use std::collections::BTreeMap;

use pickbox_store::name::RelPath;
use pickbox_store::past::Depth;
use pickbox_store::record::{Attributes, Body};

/// One entry of the cluster's tree.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct WantedEntry {
    pub(super) body: Body,
    pub(super) attributes: Attributes,
}

/// All entries by their paths. A directory comes before everything in it.
pub(super) type WantedTree = BTreeMap<RelPath, WantedEntry>;

/// What the cluster has at a path and down to some depth. It replaces what was known about that part.
#[derive(Debug)]
pub(super) struct ListedPart {
    pub(super) path: RelPath,
    pub(super) depth: Depth,
    pub(super) entries: WantedTree,
}

/// Paths to compare, each with how far below it the comparison goes.
#[derive(Clone, Debug, Default)]
pub(super) struct Suspects(BTreeMap<RelPath, Depth>);

impl Suspects {
    /// Marks a path, and the directories on the way to it.
    pub(super) fn mark(&mut self, path: RelPath, depth: Depth) {
        let mut above = path.split();
        while let Some((parent, _)) = above.filter(|(parent, _)| !self.0.contains_key(parent)) {
            above = parent.split();
            self.0.insert(parent, Depth::Zero);
        }
        self.mark_alone(path, depth);
    }

    /// Marks a path whose directories are compared anyway.
    pub(super) fn mark_alone(&mut self, path: RelPath, depth: Depth) {
        let marked = self.0.entry(path).or_insert(depth);
        if *marked == Depth::Zero || depth == Depth::All {
            *marked = depth;
        }
    }

    /// Takes the first path. Parents come first.
    pub(super) fn pop(&mut self) -> Option<(RelPath, Depth)> {
        self.0.pop_first()
    }

    pub(super) fn paths(&self) -> impl Iterator<Item = &RelPath> {
        self.0.keys()
    }

    pub(super) fn count(&self) -> usize {
        self.0.len()
    }
}

/// The paths of a map that lie below `top`, down to `depth`.
pub(super) fn below<'a, T>(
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

/// Puts new listings into the tree. Returns the paths whose entries have changed.
pub(super) fn merge(tree: &mut WantedTree, parts: Vec<ListedPart>) -> Vec<RelPath> {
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
