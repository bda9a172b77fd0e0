//! The corruption (*rot*) that was confirmed, by inode. It follows a file through renames, links and restarts: a file
//! that still has exactly the rotten bytes was not edited, whatever else happened to it. Without this, a `touch` would
//! have the file read again, and its rot sent to all nodes.

use std::collections::VecDeque;

use pickbox_types::content_id::ContentId;
use pickbox_types::stat::Stat;
use pickbox_types::time::Time;
use serde::{Deserialize, Serialize};

/// Inodes that are remembered. They stay after a repair, because an inode may have other names.
const INODES_MAX: usize = 4_096;

/// Rotten inodes, the oldest first.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct KnownRot {
    inodes: VecDeque<RottenInode>,
}

#[derive(Debug, Serialize, Deserialize)]
struct RottenInode {
    ino: u64,
    btime: Time,
    /// The hash of its bytes.
    found: ContentId,
    /// The content that it should have.
    sound: ContentId,
}

impl KnownRot {
    /// Notes that a file has the hash `found` instead of `sound`. Returns whether that is new.
    pub(super) fn insert(&mut self, stat: &Stat, found: ContentId, sound: ContentId) -> bool {
        if self.sound_content(stat, found) == Some(sound) {
            return false;
        }
        self.remove(stat);
        if self.inodes.len() >= INODES_MAX {
            self.inodes.pop_front();
        }
        self.inodes.push_back(RottenInode { ino: stat.ino, btime: stat.btime, found, sound });
        true
    }

    pub(super) fn remove(&mut self, stat: &Stat) {
        self.inodes.retain(|inode| !inode.is(stat));
    }

    /// The content that a file should have, if the hash `found` is that of its known rot.
    pub(super) fn sound_content(&self, stat: &Stat, found: ContentId) -> Option<ContentId> {
        let inode = self.inodes.iter().find(|inode| inode.is(stat) && inode.found == found)?;
        Some(inode.sound)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.inodes.is_empty()
    }
}

impl RottenInode {
    /// Whether a `stat` is of this inode. Numbers are reused, so the birth time counts too.
    fn is(&self, stat: &Stat) -> bool {
        (self.ino, self.btime) == (stat.ino, stat.btime)
    }
}
