//! Copies of databases that no other node has. The file in the folder has other bytes as soon as a program commits, and
//! at once if it has a log. So a node that is alone keeps the last copy, for hosts that join, mirrors and `cat`.
//!
//! They have no names. After a start, a database that differs from its version is copied again.

use std::collections::BTreeMap;
use std::time::Duration;

use pickbox_types::content_id::ContentId;

use super::ContentWorker;
use crate::contents::live_file::LiveFile;

/// For so long, the index that the worker reads may not show a version yet.
pub(super) const COMMIT_TIME: Duration = Duration::from_secs(30);

#[derive(Debug)]
struct SoleCopy {
    content: ContentId,
    file: LiveFile,
    made: Duration,
}

/// The copies, by the inode number of their database.
#[derive(Debug, Default)]
pub(super) struct SoleCopies(BTreeMap<u64, SoleCopy>);

impl SoleCopies {
    pub(super) fn open(&self, content: ContentId) -> Option<LiveFile> {
        self.0.values().find(|copy| copy.content == content).map(|copy| copy.file.clone())
    }
}

impl ContentWorker {
    /// Notes that the copy of a database is a version. `is_shared` says that another node holds it.
    pub(super) fn database_is_held(&mut self, file: LiveFile, content: ContentId, is_shared: bool) {
        log::debug!("event=database_held in_place={} content={content}", file.is_view());
        let Ok(stat) = file.look() else { return };
        if is_shared {
            self.sole_copies.0.remove(&stat.ino);
        } else {
            // Once another version has replaced the original, an open descriptor would count as a program's.
            let file = file.without_original();
            self.sole_copies.0.insert(stat.ino, SoleCopy { content, file, made: self.now() });
        }
    }

    /// Drops the copies that are no current version.
    pub(super) fn drop_sole_copies(&mut self, now: Duration) {
        let catalog = &self.parts.catalog;
        self.sole_copies.0.retain(|_, copy| {
            now < copy.made + COMMIT_TIME || catalog.is_current(copy.content).unwrap_or(true)
        });
    }
}
