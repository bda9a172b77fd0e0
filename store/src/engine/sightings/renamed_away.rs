//! Remembers what lets a file keep its hash when its old name is examined before its new one.
//!
//! That happens after `mv a b; mv b c`, or an exchange of two names: the old row has lost the file, and with it the
//! hash. And after `ln a b; rm a`, no event for `b` explains its new change time. Without this memory such files would
//! be read again, which is slow and turns any corruption in them into an edit. Forgetting an entry loses no edit: it
//! only causes that read.

use std::collections::BTreeMap;

use pickbox_types::content_id::ContentId;
use pickbox_types::stat::Stat;

/// The most files that are remembered. The new name of a file is examined a moment later, so a full table has mostly
/// files that have left the folder, and is simply emptied.
const FILES_MAX: usize = 4_096;

/// The files that have lost a name and have not been seen since.
#[derive(Debug, Default)]
pub(super) struct RenamedAway {
    /// The last `stat` and content of renamed files, by inode number.
    files: BTreeMap<u64, (Stat, ContentId)>,
    /// How many names of an inode were deleted in the folder since one of its other names took that in.
    lost_names: BTreeMap<u64, u32>,
}

impl RenamedAway {
    pub(super) fn insert(&mut self, stat: Stat, content: ContentId) {
        if self.files.len() >= FILES_MAX {
            self.files.clear();
        }
        self.files.insert(stat.ino, (stat, content));
    }

    /// What is remembered under the inode number of a file. The caller must compare the two `Stat`s: numbers are
    /// reused.
    pub(super) fn get(&self, stat: &Stat) -> Option<(Stat, ContentId)> {
        self.files.get(&stat.ino).copied()
    }

    /// Counts the deletion of a hard link whose events showed no write.
    pub(super) fn lose_name(&mut self, stat: &Stat) {
        if self.lost_names.len() >= FILES_MAX {
            self.lost_names.clear();
        }
        *self.lost_names.entry(stat.ino).or_default() += 1;
    }

    /// Whether a file has lost names between two looks, and all of them were deleted in the folder. A name outside the
    /// folder may have been used for a write that raised no event.
    pub(super) fn explains_lost_names(&self, before: &Stat, now: &Stat) -> bool {
        // A count from a former inode with this number is gone by now: the look that gave `before` has called `remove`.
        let lost = self.lost_names.get(&now.ino).copied().unwrap_or_default();
        (1..=lost).contains(&before.nlink.saturating_sub(now.nlink))
    }

    /// Forgets a file that was seen again. Its row has the state from now on.
    pub(super) fn remove(&mut self, stat: &Stat) {
        self.files.remove(&stat.ino);
        self.lost_names.remove(&stat.ino);
    }
}
