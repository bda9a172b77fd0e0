//! The list of [writes into open SQLite databases](super::in_place) that are under way on other threads.
//!
//! An open database cannot be exchanged for a new file, so the changed pages are written into it. Until that has ended,
//! the engine must not read or place the file, nor remove the staged version that is the source. Afterwards a second
//! job *restores* the former version in that staged file, for the history, by writing the overwritten pages back.

use std::time::Duration;

use pickbox_types::content_id::ContentId;
use pickbox_types::name::Name;
use pickbox_types::record::{FileId, Record};
use pickbox_types::stat::Stat;

use super::staged::Staged;
use crate::background::Background;
use crate::placed::Placed;
use crate::sqlite::placing::DatabaseWait;
use crate::sqlite::writing::WrittenDatabase;

type WriteResult = Result<WrittenDatabase, DatabaseWait>;

/// A version, and the database that gets it.
#[derive(Debug)]
pub(super) struct WriteTarget {
    pub(super) id: FileId,
    pub(super) record: Record,
    pub(super) staged: Staged,
    /// The row of the database before the write.
    pub(super) row: Placed,
}

impl WriteTarget {
    /// Whether this metadata is of the inode that is written. A user may have put another file at its name.
    pub(super) fn is_file(&self, stat: &Stat) -> bool {
        self.row.seen.as_ref().is_some_and(|seen| seen.stat.same_inode(stat))
    }

    /// Whether a later row of the database has the same owner and permissions. If not, a user has changed them during
    /// the write, and the log's attributes must not overwrite that. A file that has vanished gets no attributes either.
    pub(super) fn has_rights_of(&self, later: &Placed) -> bool {
        self.row.seen.as_ref().zip(later.seen.as_ref()).is_some_and(|(then, now)| {
            then.stat.ids() == now.stat.ids() && then.attributes().has_rights_of(&now.attributes())
        })
    }
}

/// A file in staging that is becoming the version which a database had.
#[derive(Debug)]
pub(super) struct FormerVersion {
    pub(super) name: Name,
    pub(super) content: ContentId,
}

/// The running jobs. There is at most one write for each database.
#[derive(Debug, Default)]
pub(in crate::engine) struct DatabaseWrites {
    running: Vec<(WriteTarget, Background<WriteResult>)>,
    /// Jobs that restore a former version. Each returns whether the file is complete.
    restoring: Vec<(FormerVersion, Background<bool>)>,
}

impl DatabaseWrites {
    pub(super) fn add(&mut self, target: WriteTarget, write: Background<WriteResult>) {
        self.running.push((target, write));
    }

    pub(super) fn add_former(&mut self, former: FormerVersion, job: Background<bool>) {
        self.restoring.push((former, job));
    }

    /// Removes a write that has ended, waiting up to `patience` for each. A pass does not wait. A stop waits without
    /// limit, so that the last checkpoint has the row.
    pub(super) fn take_ended(&mut self, patience: Duration) -> Option<(WriteTarget, WriteResult)> {
        take_done(&mut self.running, patience)
    }

    /// Removes a restoring job that has ended, waiting up to `patience` for each.
    pub(super) fn take_restored(&mut self, patience: Duration) -> Option<(FormerVersion, bool)> {
        take_done(&mut self.restoring, patience)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.running.is_empty() && self.restoring.is_empty()
    }

    /// Whether a version of this file of the log is being written. Its row does not describe the file meanwhile, so
    /// placing must neither act on that row nor start a second write.
    pub(super) fn has(&self, id: FileId) -> bool {
        self.running.iter().any(|(target, _)| target.id == id)
    }

    /// Whether this file is being written. Its bytes are a mixture then, and neither an edit nor a version.
    pub(in crate::engine) fn writes_to(&self, stat: &Stat) -> bool {
        self.running.iter().any(|(target, _)| target.is_file(stat))
    }

    /// Whether a write reads the file with this name in staging. `fsck` would otherwise report it as a leftover, which
    /// an admin might remove. The files of `restoring` jobs need no such test: they have temporary names, which `fsck`
    /// skips.
    pub(in crate::engine) fn reads(&self, name: &Name) -> bool {
        self.running.iter().any(|(target, _)| target.staged.name == *name)
    }
}

fn take_done<K, T: Send + 'static>(
    jobs: &mut Vec<(K, Background<T>)>,
    patience: Duration,
) -> Option<(K, T)> {
    let (at, result) =
        jobs.iter().enumerate().find_map(|(at, (_, job))| Some((at, job.result(patience)?)))?;
    Some((jobs.remove(at).0, result))
}
