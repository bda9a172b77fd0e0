//! Files whose old names were examined before their new ones: after `mv a b; mv b c`, or an exchange of two names. Their
//! rows no longer say what they hold. After `ln a b; rm a`, no event for `b` explains its change time.

use std::collections::BTreeMap;

use pickbox_types::content_id::ContentId;
use pickbox_types::stat::Stat;

/// Files that are remembered. The new name of a file is examined a moment later, unless it has left the folder.
const FILES_MAX: usize = 4_096;

/// Such files by inode number, as they were seen last.
#[derive(Debug, Default)]
pub(super) struct RenamedAway {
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

    pub(super) fn get(&self, stat: &Stat) -> Option<(Stat, ContentId)> {
        self.files.get(&stat.ino).copied()
    }

    pub(super) fn lose_name(&mut self, stat: &Stat) {
        if self.lost_names.len() >= FILES_MAX {
            self.lost_names.clear();
        }
        *self.lost_names.entry(stat.ino).or_default() += 1;
    }

    /// Whether a file has lost names between two looks, and all of them were deleted in the folder.
    pub(super) fn explains_lost_names(&self, before: &Stat, now: &Stat) -> bool {
        let lost = self.lost_names.get(&now.ino).copied().unwrap_or_default();
        (1..=lost).contains(&before.nlink.saturating_sub(now.nlink))
    }

    /// The file was seen again.
    pub(super) fn remove(&mut self, stat: &Stat) {
        self.files.remove(&stat.ino);
        self.lost_names.remove(&stat.ino);
    }
}
