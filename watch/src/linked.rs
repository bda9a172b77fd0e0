//! Files with several names. A write through a name outside the folder raises no event inside
//! (trap T16, measured), and a new name may be gone before it is known to be a second one. So these
//! files are checked by `statx(2)` every few seconds, some at a time.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::time::{Duration, Instant};

use pickbox_types::stat::{Kind, Stat};

use crate::tree::{Key, Tree};

/// Pause between two rounds of checks.
pub(crate) const LINKED_EVERY: Duration = Duration::from_secs(3);
/// Most files that are checked in this way; others wait for the full scan. At 3 us per file these
/// take 2 % of a processor.
pub(crate) const LINKED_MAX: usize = 16_384;
/// Files checked in one step.
const SLICE: usize = 64;

/// The files with several names, with their last metadata. Their directories are held.
#[derive(Debug)]
pub(crate) struct Linked {
    files: BTreeMap<Key, Stat>,
    /// The last file checked in this round; `None` between two rounds.
    at: Option<Key>,
    next: Instant,
}

impl Linked {
    pub(crate) fn new(now: Instant) -> Self {
        Self { files: BTreeMap::new(), at: None, next: now + LINKED_EVERY }
    }

    /// Number of files that are checked.
    pub(crate) fn len(&self) -> usize {
        self.files.len()
    }

    /// Their names.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &Key> {
        self.files.keys()
    }

    /// When the next check is due.
    pub(crate) fn next_due(&self) -> Option<Instant> {
        (!self.files.is_empty()).then_some(self.next)
    }

    /// Updates the list from a file's current number of names, and holds its directory in `tree`.
    pub(crate) fn update(&mut self, tree: &mut Tree, key: &Key, stat: Option<&Stat>) {
        let several = stat.filter(|stat| stat.kind == Kind::File && stat.nlink > 1);
        match several {
            Some(stat) => {
                if let Some(known) = self.files.get_mut(key) {
                    *known = *stat;
                } else if self.files.len() < LINKED_MAX {
                    tree.hold(key.dir);
                    self.files.insert(key.clone(), *stat);
                }
            }
            None => self.forget(tree, key),
        }
    }

    /// Removes a file, and releases its directory.
    pub(crate) fn forget(&mut self, tree: &mut Tree, key: &Key) {
        if !self.files.is_empty() && self.files.remove(key).is_some() {
            tree.release(key.dir);
        }
    }

    /// The next files of a round of checks, if one is due.
    pub(crate) fn next_slice(&mut self, now: Instant) -> Option<Vec<(Key, Stat)>> {
        if self.files.is_empty() || now < self.next {
            return None;
        }
        let from = self.at.take().map_or(Bound::Unbounded, Bound::Excluded);
        let rest = self.files.range((from, Bound::Unbounded));
        let slice: Vec<_> = rest.take(SLICE).map(|(key, stat)| (key.clone(), *stat)).collect();
        if slice.len() == SLICE {
            self.at = slice.last().map(|(key, _)| key.clone());
        } else {
            self.next = now + LINKED_EVERY;
        }
        Some(slice)
    }
}
