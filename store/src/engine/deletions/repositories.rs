//! The git repositories in the folder, and the files that git has in their work trees.
//!
//! A checkout deletes many files and loses none, so it must not be held as a mass deletion. git removes such a file
//! together with its path in git's index. So the paths of each index are compared with those of the one before.
//!
//! Only hashes of paths are kept, in memory, because an index that is replaced is gone. If an index changed while the
//! daemon was down, nothing is known of the former one.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use pickbox_types::breaker::WINDOW_MS;
use pickbox_types::name::{Name, RelPath};

/// Paths of all repositories that are kept. A repository that would exceed this is not known. Its deletions then count
/// like any others, which is the safe side.
const NAMES_MAX: usize = 1024 * 1024;

/// Work trees with a file `.git` that are kept, which bounds the memory. Further ones are not known.
const LINKS_MAX: usize = 16 * 1024;

/// The repositories, by the paths of their work trees.
#[derive(Debug, Default)]
pub(in crate::engine) struct Repositories {
    /// Those whose index was read.
    known: BTreeMap<RelPath, Repository>,
    /// Those whose `.git` is a file, with the name of the directory that it leads to. When an `index` in a directory of
    /// that name changes, these work trees are checked for whether it is theirs.
    links: BTreeMap<RelPath, Name>,
}

/// The files that git has in one work tree.
#[derive(Debug, Default)]
struct Repository {
    /// The hashes of the paths in the index.
    named: HashSet<u64>,
    /// The hashes of paths that were removed from the index, with the time when that was noticed.
    given_up: HashMap<u64, u64>,
}

impl Repository {
    /// Takes the paths of a new index.
    fn update(&mut self, named: HashSet<u64>, now_ms: u64) {
        let former = std::mem::replace(&mut self.named, named);
        self.given_up.extend(former.into_iter().map(|path| (path, now_ms)));
        let named = &self.named;
        // A path that is in the index again is no longer git's deletion. Old removals excuse nothing, and would
        // only take up memory.
        self.given_up.retain(|path, at_ms| !named.contains(path) && is_recent(*at_ms, now_ms));
    }

    fn len(&self) -> usize {
        self.named.len() + self.given_up.len()
    }
}

impl Repositories {
    /// The innermost repository in whose work tree a path is, and the hash of the path in that work tree. The files of
    /// a submodule are in its own index.
    fn of<'r>(&'r self, path: &RelPath) -> Option<(&'r RelPath, &'r Repository, u64)> {
        let mut top = path.clone();
        while let Some((parent, _)) = top.split() {
            top = parent;
            if let Some((top, repository)) = self.known.get_key_value(&top) {
                return Some((top, repository, hash(below(path, top))));
            }
        }
        None
    }

    fn len(&self) -> usize {
        self.known.values().map(Repository::len).sum()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.known.is_empty()
    }

    pub(super) fn is_known(&self, top: &RelPath) -> bool {
        self.known.contains_key(top)
    }

    /// Notes the name of the directory that the file `.git` of a work tree leads to, or that it has no such file.
    pub(super) fn set_link(&mut self, top: &RelPath, name: Option<Name>) {
        // The old link goes first, so that a known work tree can change its link even if the map is full.
        self.links.remove(top);
        if let Some(name) = name
            && self.links.len() < LINKS_MAX
        {
            self.links.insert(top.clone(), name);
        }
    }

    pub(super) fn is_linked(&self, top: &RelPath) -> bool {
        self.links.contains_key(top)
    }

    /// The work trees whose `.git` leads to a directory of this name.
    pub(super) fn linked_to(&self, name: &Name) -> Vec<RelPath> {
        self.links.iter().filter(|(_, to)| *to == name).map(|(top, _)| top.clone()).collect()
    }

    /// Forgets the paths of a work tree. Its link stays, so that a later version of its index is still found.
    pub(super) fn remove(&mut self, top: &RelPath) {
        self.known.remove(top);
    }

    /// Takes the paths of the index of a work tree. If all repositories together have too many, this one is dropped.
    pub(super) fn update(&mut self, top: &RelPath, named: HashSet<u64>, now_ms: u64) {
        let others = self.len();
        let known = self.known.entry(top.clone()).or_default();
        let len = others - known.len();
        known.update(named, now_ms);
        // The limit bounds the memory. Without the repository, a checkout there may be held, but nothing passes
        // wrongly.
        if len + known.len() > NAMES_MAX {
            self.known.remove(top);
        }
    }

    /// The work tree that contains a path.
    pub(super) fn work_tree(&self, path: &RelPath) -> Option<&RelPath> {
        self.of(path).map(|(top, ..)| top)
    }

    /// The work tree from whose index git removed a path lately. The age is tested here, because old removals are
    /// dropped only when the index is read again, which may never happen.
    pub(super) fn given_up_in(&self, path: &RelPath, now_ms: u64) -> Option<&RelPath> {
        let (top, repository, name) = self.of(path)?;
        let at_ms = *repository.given_up.get(&name)?;
        is_recent(at_ms, now_ms).then_some(top)
    }
}

/// Whether a removal from the index still excuses the deletion of its file. One that somebody makes much later is not
/// git's.
fn is_recent(at_ms: u64, now_ms: u64) -> bool {
    at_ms.saturating_add(WINDOW_MS) >= now_ms
}

/// The bytes of a path relative to a directory above it.
fn below<'p>(path: &'p RelPath, top: &RelPath) -> &'p [u8] {
    let start = if top.is_root() { 0 } else { top.as_bytes().len() + 1 };
    path.as_bytes().get(start..).unwrap_or_default()
}

/// The hash of a path. The hasher has fixed keys, so that decisions can be repeated.
pub(super) fn hash(path: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    path.hash(&mut hasher);
    hasher.finish()
}
