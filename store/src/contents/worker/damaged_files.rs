//! Files that are known not to hold their contents.

use std::collections::VecDeque;

use pickbox_types::content_id::ContentId;
use pickbox_types::stat::Stat;

use crate::contents::UNREADABLE;

/// Files that are remembered. Receivers refuse the bytes of others.
const FILES_MAX: usize = 256;

/// Files of the folder and of the history that are neither served nor copied, the newest first.
#[derive(Debug, Default)]
pub(super) struct DamagedFiles {
    files: VecDeque<DamagedFile>,
}

#[derive(Debug)]
struct DamagedFile {
    content: ContentId,
    stat: Stat,
    found: ContentId,
}

impl DamagedFiles {
    /// A file that should hold `content` has the hash `found`.
    pub(super) fn insert(&mut self, content: ContentId, stat: Stat, found: ContentId) {
        self.remove(content, &stat);
        self.files.truncate(FILES_MAX - 1);
        self.files.push_front(DamagedFile { content, stat, found });
    }

    /// A file holds its content. Returns whether it counted as damaged.
    pub(super) fn remove(&mut self, content: ContentId, stat: &Stat) -> bool {
        let count = self.files.len();
        self.files.retain(|file| file.content != content || !file.stat.same_inode(stat));
        self.files.len() < count
    }

    pub(super) fn is_empty(&self) -> bool {
        self.files.is_empty()
    }

    pub(super) fn has(&self, content: ContentId, stat: &Stat) -> bool {
        self.files.iter().any(|file| file.content == content && file.stat.same_to_ctime(stat))
    }

    /// Whether a file with this content has blocks that cannot be read. A clone of it would have them too.
    pub(super) fn has_bad_blocks(&self, content: ContentId) -> bool {
        self.files.iter().any(|file| file.content == content && file.found == UNREADABLE)
    }
}
