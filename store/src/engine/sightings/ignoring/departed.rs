//! The former paths of directories, by which their files are judged when they are found at another one.
//!
//! A rule such as `/site/.env` stops matching after `mv site www`, but the file must stay on this host. So a moved
//! directory is *searched* for the entries that the rules ignored at its former path. This file remembers those paths.
//! Too few of them would let a secret out, and too many would keep back files that no rule ever matched.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use pickbox_types::ignored::{Ignored, Rules};
use pickbox_types::name::RelPath;
use serde::{Deserialize, Serialize};

use crate::engine::sightings::ignoring::pins::{DirectoryKey, RuleEdit};

/// The most directories that have left their paths and are not found yet. Deleted ones never are, so the memory needs a
/// bound. Beyond it, the first in the map is forgotten: it has the lowest inode number, and need not be the oldest. If
/// it turns up, its files are not judged by its former path, and may be sent.
const DEPARTED_MAX: usize = 16_384;
/// The most recent moves that are remembered, and for how long once the first scan is complete. Only a subdirectory
/// that left between a move and its search needs them, and the watcher reports that soon.
const RECENT_MAX: usize = 256;
const RECENT_MS: u64 = 5_000;

/// A path that a directory had, with the rules of that time.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(from = "StoredPath", into = "StoredPath")]
pub(super) struct FormerPath {
    pub(super) path: RelPath,
    pub(super) rules: Arc<Ignored>,
    /// If another directory, its *successor*, has taken this path or one above it: the number of the next move at that
    /// moment. That move and later ones are part of the successor's past, and not of this directory's.
    pub(super) succeeded_at: Option<u64>,
}

impl FormerPath {
    pub(super) fn new(path: RelPath, rules: Arc<Ignored>) -> Self {
        Self { path, rules, succeeded_at: None }
    }
}

/// A former path, with the texts of the ignore files of that time by their directories. It is stored for searches that
/// are not complete. `succeeded_at` is left out, because the numbers of moves last for one run.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct StoredPath {
    #[serde(deserialize_with = "super::long_paths::one")]
    path: RelPath,
    texts: Vec<(RelPath, Vec<u8>)>,
}

impl From<FormerPath> for StoredPath {
    fn from(FormerPath { path, rules, .. }: FormerPath) -> Self {
        // Only ignore files above or inside the directory can match its entries. One that is still being fetched has no
        // text, and would give no pin before a restart either.
        let related = rules.files().filter(|(at, _)| at.is_within(&path) || path.is_within(at));
        let texts =
            related.filter_map(|(at, rules)| Some((at.clone(), rules.text()?.to_vec()))).collect();
        Self { path, texts }
    }
}

impl From<StoredPath> for FormerPath {
    fn from(StoredPath { path, texts }: StoredPath) -> Self {
        let files = texts.into_iter().map(|(at, text)| (at, Arc::new(Rules::parse(&text))));
        Self::new(path, Arc::new(Ignored::new(files.collect())))
    }
}

/// Where directories were.
#[derive(Debug, Default)]
pub(super) struct Departures {
    /// Directories that have not been searched since they left.
    departed: BTreeMap<DirectoryKey, FormerPath>,
    /// Moved directories with their origins, targets and times, the oldest first. A subdirectory may have left before
    /// the search came.
    recent: VecDeque<(DirectoryKey, FormerPath, RelPath, u64)>,
    /// How many moves there have been.
    moves: u64,
    /// The directory that the former run was moving when it was killed, with its former path. It was not searched.
    /// There is at most one, since each move is searched before the next begins.
    pub(super) interrupted: Option<(DirectoryKey, RelPath)>,
}

impl Departures {
    /// Makes a deliberate edit in the former rules too, or they would keep back the files that it releases. The lines
    /// that it leaves go on protecting their files.
    pub(super) fn take_edit(&mut self, edit: &RuleEdit) {
        // Thousands of directories may share one set of rules, and must not get a copy each.
        let mut edited = BTreeMap::new();
        let recent = self.recent.iter_mut().map(|(_, from, ..)| from);
        for former in self.departed.values_mut().chain(recent) {
            let shared = edited.entry(Arc::as_ptr(&former.rules));
            former.rules = shared.or_insert_with(|| edit.applied_to(&former.rules)).clone();
        }
    }

    /// Notes the path that a directory leaves. If it has not been searched since it left an earlier one, that one
    /// stays: its files were ignored there, and nothing protects them yet.
    pub(super) fn depart(&mut self, key: DirectoryKey, former: FormerPath) {
        if self.departed.len() >= DEPARTED_MAX {
            self.departed.pop_first();
        }
        self.departed.entry(key).or_insert(former);
    }

    /// The path that a directory left, if it has not been searched since.
    pub(super) fn left_by(&self, key: DirectoryKey) -> Option<&FormerPath> {
        self.departed.get(&key)
    }

    /// A directory is back at a path that it had lost to another one. That departure is forgotten, or its outdated
    /// rules would judge the directory at its next move.
    pub(super) fn returned(&mut self, key: DirectoryKey, path: &RelPath) {
        // Another path is from an earlier move that was not searched yet. It stays: nothing else protects those files.
        if self.left_by(key).is_some_and(|former| former.path == *path) {
            self.found(key);
        }
    }

    /// Forgets the former path of a directory, because its search begins or it is back there.
    pub(super) fn found(&mut self, key: DirectoryKey) {
        self.departed.remove(&key);
    }

    /// Forgets the moves that the watcher has had time to report completely.
    pub(super) fn expire(&mut self, now_ms: u64) {
        self.recent.retain(|(.., at_ms)| now_ms < at_ms + RECENT_MS);
    }

    /// Remembers a move for a while, for the subdirectories that left the moved directory before its search.
    pub(super) fn moved(&mut self, key: DirectoryKey, from: FormerPath, to: RelPath, now_ms: u64) {
        if self.recent.len() >= RECENT_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back((key, from, to, now_ms));
        self.moves += 1;
    }

    /// The number that the next move gets.
    pub(super) fn next_move(&self) -> u64 {
        self.moves
    }

    /// The last path of a directory, and those that it had before the directories above it moved.
    ///
    /// After `mv a b; mv b/sub c`, the search of `b` may come too late to find `sub`. So `c` has to be judged by the
    /// path `a/sub` as well as by `b/sub`. No path is left out, since a file may have been ignored only at that one.
    /// `RECENT_MAX` bounds their number.
    pub(super) fn paths_before(&self, key: DirectoryKey, last: FormerPath) -> Vec<FormerPath> {
        let mut paths = vec![last];
        // The moves are undone one by one, the newest first.
        for ((moved, from, to, _), number) in self.recent.iter().rev().zip((0..self.moves).rev()) {
            // Another directory that took its path has brought its own past along. Those rules never applied to this
            // one.
            let is_of_successor = |at: &FormerPath| {
                // A move of this very directory (`key`) is no successor's. It is part of its own past, and skipping it
                // would let a secret out.
                let took_its_path = *moved != key && at.path == *to;
                let came_after_successor = at.succeeded_at.is_some_and(|first| first <= number);
                took_its_path || came_after_successor
            };
            // `paths` goes back in time, so its last one is closest to this move, and is tried first. The directory was
            // at only one path before the move, so the first that lies at or below `to` gives the answer.
            let mut carried = paths.iter().rev().filter(|at| !is_of_successor(at));
            let earlier = carried.find_map(|at| at.path.rebased(to, &from.path));
            if let Some(path) = earlier {
                paths.push(FormerPath { path, ..from.clone() });
            }
        }
        paths
    }
}
