//! Shares room from the top of the folder down.
//!
//! In each directory, the subdirectories compete with each other and with the directory's own files, which count as one.
//! Otherwise a thousand small files would outweigh any subtree beside them, and never lose. For the same reason, the
//! subdirectories that no longer exist count as one.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap, HashSet};

use crate::name::RelPath;

/// The number of a directory, and the hash of a name in it.
type NameKey = (usize, u64);
/// In place of that hash: the group of its subdirectories that no longer exist.
const GONE: u64 = 0;

/// One of the [`Directories`]. The default is the top of the folder.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DirectoryNumber(usize);

/// The directories in which old versions were, without their names.
#[derive(Debug, Default)]
pub struct Directories {
    numbers: HashMap<NameKey, usize>,
    /// Those that no longer exist.
    gone: HashSet<usize>,
    /// The parent of each directory but the top.
    parents: Vec<usize>,
}

impl Directories {
    /// The directory of the file at a path. `exists` is asked at most once about each directory.
    pub fn above(&mut self, path: &RelPath, exists: impl Fn(&RelPath) -> bool) -> DirectoryNumber {
        let (mut names, mut parent) = (path.as_bytes().split(|byte| *byte == b'/'), 0);
        names.next_back();
        for (depth, name) in (1..).zip(names) {
            let key = (parent, super::hash(&name));
            if let Some(known) = self.numbers.get(&key) {
                parent = *known;
                continue;
            }
            if !self.gone.contains(&parent)
                && !exists(&RelPath::root().join_all(path.names().take(depth)))
            {
                parent = self.number((parent, GONE), parent);
                self.gone.insert(parent);
            }
            let number = self.number(key, parent);
            if self.gone.contains(&parent) {
                self.gone.insert(number);
            }
            parent = number;
        }
        DirectoryNumber(parent)
    }

    fn number(&mut self, key: NameKey, parent: usize) -> usize {
        *self.numbers.entry(key).or_insert_with(|| {
            self.parents.push(parent);
            self.parents.len()
        })
    }
}

/// The versions of one file, as positions in the order of their displacement. The last one is given up first.
#[derive(Debug)]
pub(super) struct FileVersions {
    pub(super) directory: DirectoryNumber,
    pub(super) ranked: Vec<usize>,
}

/// What a file or subtree takes.
#[derive(Clone, Copy, Debug, Default)]
struct Load {
    weight: u64,
    versions: usize,
    newest: usize,
}

/// The greatest loses first.
type Rank = (u64, Reverse<usize>);

impl Load {
    fn add(&mut self, other: Self) {
        self.weight = self.weight.saturating_add(other.weight);
        self.versions += other.versions;
        self.newest = self.newest.max(other.newest);
    }

    /// Single versions of about the same size go by age, or a dump that grows daily would lose its newest copy first.
    fn rank(self) -> Rank {
        let rounded = self.weight.checked_ilog2().map_or(0, |bits| 1 << bits);
        (if self.versions == 1 { rounded } else { self.weight }, Reverse(self.newest))
    }
}

/// A directory, the group of its own files, or a file.
#[derive(Debug, Default)]
struct Share {
    parent: usize,
    load: Load,
    /// Those below it that have a version to lose.
    children: BinaryHeap<(Rank, usize)>,
    ranked: Vec<usize>,
}

impl Share {
    fn can_lose(&self) -> bool {
        !self.children.is_empty() || !self.ranked.is_empty()
    }
}

/// Yields the versions in the order in which they are given up.
pub(super) struct Shares<W> {
    /// Each comes after its parent.
    all: Vec<Share>,
    weight: W,
}

impl<W: Fn(usize) -> u64> Shares<W> {
    /// Of the versions of these files, those that `is_held` count, and those that also `may_go` are yielded.
    pub(super) fn new(
        directories: &Directories,
        files: &[FileVersions],
        weight: W,
        is_held: impl Fn(usize) -> bool,
        may_go: impl Fn(usize) -> bool,
    ) -> Self {
        let count = directories.parents.len() + 1;
        let parents = [0].into_iter().chain(directories.parents.iter().copied()).chain(0..count);
        let mut all: Vec<_> = parents.map(|parent| Share { parent, ..Share::default() }).collect();
        for file in files {
            let mut share = Share { parent: count + file.directory.0, ..Share::default() };
            for at in file.ranked.iter().copied().filter(|at| is_held(*at)) {
                share.load.add(Load { weight: weight(at), versions: 1, newest: at });
                share.ranked.extend(may_go(at).then_some(at));
            }
            all.push(share);
        }
        let mut shares = Self { all, weight };
        for number in (1..shares.all.len()).rev() {
            if let Some(&Share { parent, load, .. }) = shares.all.get(number)
                && let Some(parent) = shares.all.get_mut(parent)
            {
                parent.load.add(load);
                shares.enter(number);
            }
        }
        shares
    }

    /// Lets a share compete in its parent, which it returns.
    fn enter(&mut self, number: usize) -> Option<usize> {
        let share = self.all.get(number)?;
        let (parent, entry) = (share.parent, share.can_lose().then(|| (share.load.rank(), number)));
        self.all.get_mut(parent)?.children.extend(entry);
        Some(parent)
    }
}

impl<W: Fn(usize) -> u64> Iterator for Shares<W> {
    type Item = usize;

    fn next(&mut self) -> Option<usize> {
        let mut number = 0;
        while let Some((_, child)) = self.all.get_mut(number)?.children.pop() {
            number = child;
        }
        let version = self.all.get_mut(number)?.ranked.pop()?;
        while number != 0 {
            let load = &mut self.all.get_mut(number)?.load;
            load.weight = load.weight.saturating_sub((self.weight)(version));
            load.versions -= 1;
            number = self.enter(number)?;
        }
        Some(version)
    }
}
