//! The old paths of moved directories: requests with such a path may still be on their way.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use pickbox_types::name::RelPath;

use crate::tree::{DirId, Tree};

/// How long the old path of a moved directory is still accepted.
const OLD_PATH_KEPT: Duration = Duration::from_secs(10);
/// Most old paths.
const OLD_PATHS_MAX: usize = 1024;

/// Directories that were recently moved within the folder, by their old paths, newest last.
#[derive(Debug, Default)]
pub(crate) struct OldPaths {
    moved: VecDeque<(RelPath, DirId, Instant)>,
}

impl OldPaths {
    /// Records the old path of a directory that was moved within the folder, and holds its node.
    /// Returns whether the oldest path had to make room.
    pub(crate) fn add(&mut self, tree: &mut Tree, old: RelPath, id: DirId, now: Instant) -> bool {
        tree.hold(id);
        self.moved.push_back((old, id, now + OLD_PATH_KEPT));
        let is_full = self.moved.len() > OLD_PATHS_MAX;
        if is_full {
            self.remove_oldest(tree);
        }
        is_full
    }

    /// Removes old paths that are too old for pending requests.
    pub(crate) fn expire(&mut self, tree: &mut Tree, now: Instant) {
        while self.moved.front().is_some_and(|(.., until)| *until <= now) {
            self.remove_oldest(tree);
        }
    }

    fn remove_oldest(&mut self, tree: &mut Tree) {
        if let Some((_, id, _)) = self.moved.pop_front() {
            tree.release(id);
        }
    }

    /// The directories that had this path before they, or a directory above, were moved.
    pub(crate) fn find(&self, tree: &Tree, path: &RelPath) -> impl Iterator<Item = DirId> {
        self.moved.iter().filter_map(move |(old, id, _)| {
            let rest =
                path.as_bytes().strip_prefix(old.as_bytes()).filter(|_| path.is_within(old))?;
            let rest = RelPath::new(rest.strip_prefix(b"/").unwrap_or(rest)).ok()?;
            tree.find(*id, &rest).filter(|dir| tree.is_linked(*dir))
        })
    }
}
