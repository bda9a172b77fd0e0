//! The order between large files on their way and the changes that were made after them.
//!
//! Small files reach the log within a moment. A large file first goes to a majority of nodes, and a later small one
//! would overtake it: on the way to the log, and on the way into a disk that does not have the large content yet. So
//! while a large file is on its way,
//!
//! - later changes wait for it, for [`ORDER_MS`] at most;
//! - changes that lead to it wait longer, for [`WAIT_MS`]. These are a symbolic link to it or to a directory above it,
//!   and a rename or a new mode of such a directory. In a git repository (trap T9) they are all other files: git writes
//!   the object first and the ref that names it last, and they must be seen in that order.
//!
//! After that they overtake it, since a content that is not available must not hold back everything for ever.

use std::collections::BTreeMap;

use crate::name::{Name, RelPath};
use crate::placed::LocalId;
use crate::record::FileId;

/// How long later changes wait for a large file.
pub(in crate::engine) const ORDER_MS: u64 = 1_000;
/// How long changes that lead to a large file wait for it.
pub(in crate::engine) const WAIT_MS: u64 = 30_000;

/// Large files on their way, in one direction.
#[derive(Debug)]
pub(super) struct Moving<T> {
    /// The place of each file in the order, and the directories above it.
    above: BTreeMap<T, ((u64, u64), Vec<T>)>,
    /// The files by the time when their way began, in milliseconds, and by a counter.
    order: BTreeMap<(u64, u64), T>,
    /// The number of files below each directory.
    below: BTreeMap<T, usize>,
    /// The files and directories that changes wait for, however often these files change.
    held_back: BTreeMap<T, HeldBack>,
    next: u64,
}

impl<T> Default for Moving<T> {
    fn default() -> Self {
        let (above, order) = (BTreeMap::new(), BTreeMap::new());
        Self { above, order, below: BTreeMap::new(), held_back: BTreeMap::new(), next: 0 }
    }
}

/// Since when changes wait for a file or directory.
#[derive(Clone, Copy, Debug)]
struct HeldBack {
    since_ms: u64,
    /// The time of the last check.
    asked_ms: u64,
}

impl<T: Copy + Ord> Moving<T> {
    pub(super) fn insert(&mut self, id: T, above: Vec<T>, now_ms: u64) {
        if self.above.contains_key(&id) {
            return;
        }
        self.next += 1;
        let key = (now_ms, self.next);
        for directory in &above {
            *self.below.entry(*directory).or_default() += 1;
        }
        self.order.insert(key, id);
        self.above.insert(id, (key, above));
    }

    pub(super) fn contains(&self, id: T) -> bool {
        self.above.contains_key(&id)
    }

    pub(super) fn remove(&mut self, id: T) {
        let Some((key, above)) = self.above.remove(&id) else { return };
        self.order.remove(&key);
        for directory in above {
            if let Some(count) = self.below.get_mut(&directory) {
                *count -= 1;
                if *count == 0 {
                    self.below.remove(&directory);
                }
            }
        }
    }

    /// The first file that later changes still wait for, and when its way began.
    pub(super) fn first(&self, now_ms: u64) -> Option<(T, u64)> {
        let from = (now_ms + 1).saturating_sub(ORDER_MS);
        self.order.range((from, 0)..).next().map(|((began_ms, _), id)| (*id, *began_ms))
    }

    /// Whether a change that leads here waits for a file that is on its way here or below. A file that changes again
    /// and again starts its way anew each time, but this does not prolong the wait.
    pub(super) fn holds_back(&mut self, here: T, now_ms: u64) -> bool {
        if !self.above.contains_key(&here) && !self.below.contains_key(&here) {
            self.held_back.remove(&here);
            return false;
        }
        self.held_back.retain(|_, held| now_ms < held.asked_ms.saturating_add(2 * WAIT_MS));
        let new = HeldBack { since_ms: now_ms, asked_ms: now_ms };
        let held = self.held_back.entry(here).or_insert(new);
        held.asked_ms = now_ms;
        now_ms < held.since_ms.saturating_add(WAIT_MS)
    }

    pub(super) fn has_files(&self) -> bool {
        !self.above.is_empty()
    }

    /// Whether [`Self::holds_back`] has nothing to report and nothing to forget.
    pub(super) fn is_idle(&self) -> bool {
        self.above.is_empty() && self.held_back.is_empty()
    }
}

/// Large files on their way, out to the log and into this disk.
#[derive(Debug, Default)]
pub(in crate::engine) struct FileOrder {
    pub(super) going_out: Moving<LocalId>,
    pub(super) coming_in: Moving<FileId>,
    /// Since when files wait for earlier changes.
    in_order: BTreeMap<FileId, u64>,
}

impl FileOrder {
    /// The offer of a row is over.
    pub(in crate::engine) fn offer_over(&mut self, id: LocalId) {
        self.going_out.remove(id);
    }

    /// A file does not wait for earlier changes any more.
    pub(super) fn in_order_over(&mut self, id: FileId) {
        self.in_order.remove(&id);
    }

    /// Whether a file may still wait for earlier changes: for [`ORDER_MS`] in all, however often it changes.
    pub(super) fn may_wait_in_order(&mut self, id: FileId, now_ms: u64) -> bool {
        let since_ms = *self.in_order.entry(id).or_insert(now_ms);
        now_ms < since_ms + ORDER_MS
    }
}

/// The path that a symbolic link leads to, if it is in the folder.
pub(in crate::engine) fn target(directory: &RelPath, target: &[u8]) -> Option<RelPath> {
    let mut path = directory.clone();
    for part in target.split(|byte| *byte == b'/') {
        match part {
            // An absolute target begins with an empty part.
            b"" if part.as_ptr() == target.as_ptr() => return None,
            b"" | b"." => {}
            b".." => path = path.split()?.0,
            name => path = path.join(&Name::new(name).ok()?),
        }
    }
    Some(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_leads_to_what_its_text_says() {
        let path = |text: &str| RelPath::new(text).unwrap();
        let from = |text: &str| target(&path("a/b"), text.as_bytes()).map(|path| path.to_string());
        assert_eq!(from("c/d"), Some("a/b/c/d".to_owned()));
        assert_eq!(from("../x/./y/"), Some("a/x/y".to_owned()));
        assert_eq!([from("/etc/passwd"), from("../../../out")], [None, None]);
    }

    #[test]
    fn what_comes_later_waits_for_a_second_and_what_leads_there_for_longer() {
        let mut moving = Moving::<u32>::default();
        moving.insert(7, vec![2, 1], 100);
        moving.insert(8, vec![1], 500);
        assert_eq!(moving.first(500), Some((7, 100)));
        assert_eq!(moving.first(100 + ORDER_MS), Some((8, 500)));
        assert_eq!(moving.first(500 + ORDER_MS), None);
        assert!(
            moving.holds_back(2, 100) && moving.holds_back(7, 100) && !moving.holds_back(3, 100)
        );
        assert!(moving.holds_back(2, 99 + WAIT_MS));
        moving.remove(7);
        moving.insert(7, vec![2, 1], 200);
        assert!(!moving.holds_back(2, 100 + WAIT_MS), "not longer, because it changes again");
        moving.remove(7);
        moving.remove(8);
        assert!(!moving.holds_back(2, 200 + WAIT_MS) && moving.below.is_empty());
    }
}
