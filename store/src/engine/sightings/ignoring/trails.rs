//! What became of the ignored entries of directories that were replaced.
//!
//! After `mv site old; mv new site`, the new directory gets copies of some ignored files of the old one. A *trail*
//! records that for one entry of the old directory. `status` shows the trails. They also decide whether the original
//! may be deleted with its directory, which is otherwise never done to an ignored file.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use pickbox_types::name::{Name, RelPath};
use pickbox_types::record::FileId;
use pickbox_types::stat::Stat;
use pickbox_types::time::Time;
use serde::{Deserialize, Serialize};

use crate::engine::sightings::ignoring::pins::DirectoryKey;
use crate::placed::LocalId;

/// The most entries that are remembered. Further ones are neither named nor removed.
const TRAILS_MAX: usize = 16_384;
/// The most directories of the log that are remembered as moved in.
const MOVED_IN_MAX: usize = 4_096;

/// An entry of a directory on this disk.
pub(super) type EntryKey = (DirectoryKey, Name);

/// One state of a file: inode, size and change time. An original with another stamp may have changes that its copy
/// lacks. The inode shows a file that was replaced, and the change time shows a write in place, even one that keeps the
/// size and sets the modification time back.
///
/// Versions up to 0.6.0 store the modification time here. A stamp of the other kind merely fails to match, which never
/// lets a file be deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Stamp(u64, u64, Time);

impl Stamp {
    pub(super) fn of(stat: &Stat) -> Self {
        Self(stat.ino, stat.size, stat.ctime)
    }
}

/// What happened to an entry when another directory took the path of its own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Trail {
    /// This state of it was copied to the path. So it may go with its directory, unless it has changed.
    Copied(RelPath, Stamp),
    /// It did not follow to the path, for this reason. This is only for `status`.
    Left(RelPath, String),
    /// It was copied to the path under `follow=all`. It never goes with its directory: it may be a directory or a
    /// database with side files, whose later changes one stamp cannot show, so deleting it could lose them.
    CopiedByRule(RelPath),
    /// It is a copy, and a rollback has brought its original back to the path. This is only for `status`. The copy may
    /// have newer changes, so it does not go with its directory.
    RolledBack(RelPath),
}

/// The trails of this host.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Trails {
    entries: BTreeMap<EntryKey, Trail>,
    #[serde(skip)]
    is_unsaved: bool,
}

impl Trails {
    pub(super) fn get(&self, key: &EntryKey) -> Option<&Trail> {
        self.entries.get(key)
    }

    pub(super) fn all(&self) -> Vec<(EntryKey, Trail)> {
        self.entries.iter().map(|(key, trail)| (key.clone(), trail.clone())).collect()
    }

    /// Notes a trail. A full table takes no new entries, which is safe: without a trail, an original is never deleted.
    /// An equal trail is not noted again, so that repeated checks do not write the file.
    pub(super) fn insert(&mut self, key: EntryKey, trail: Trail) {
        if self.entries.get(&key).map_or(self.entries.len() < TRAILS_MAX, |old| *old != trail) {
            self.entries.insert(key, trail);
            self.is_unsaved = true;
        }
    }

    /// Notes that `original` is at `path` again, where `copy` was. The original is in use again, so it loses the trail
    /// that would let it be deleted. If it never was copied, the two files are unrelated, and there is no rollback to
    /// report.
    pub(super) fn roll_back(&mut self, original: &EntryKey, copy: EntryKey, path: RelPath) {
        let was_copied =
            matches!(self.get(original), Some(Trail::Copied(..) | Trail::CopiedByRule(_)));
        self.remove(original);
        if was_copied {
            self.insert(copy, Trail::RolledBack(path));
        }
    }

    pub(super) fn remove(&mut self, key: &EntryKey) {
        self.is_unsaved |= self.entries.remove(key).is_some();
    }

    /// Calls `save` if anything has changed, and returns whether all is saved.
    pub(super) fn save_with(&mut self, save: impl FnOnce(&Self) -> bool) -> bool {
        self.is_unsaved = self.is_unsaved && !save(self);
        !self.is_unsaved
    }
}

/// New directories that came to their places by a rename. Only those get copies of ignored files by default: a rename
/// is a deployment, while after `mv site old; mkdir site` the user wants an empty directory. The records of both look
/// alike.
#[derive(Debug, Default)]
pub(super) struct Arrivals {
    /// Those of this disk that the log does not have yet. Their creation is proposed with a note that says so.
    rows: BTreeSet<LocalId>,
    /// The latest ones that the log has created with that note, the newest first. They are not stored. One that is
    /// forgotten before it is placed gets no copies, and `status` names the files that stay behind.
    files: VecDeque<FileId>,
}

impl Arrivals {
    pub(super) fn note_row(&mut self, id: LocalId) {
        self.rows.insert(id);
    }

    pub(super) fn has_row(&self, id: LocalId) -> bool {
        self.rows.contains(&id)
    }

    pub(super) fn forget(&mut self, id: LocalId) {
        self.rows.remove(&id);
    }

    pub(super) fn note_file(&mut self, id: FileId) {
        self.files.truncate(MOVED_IN_MAX - 1);
        self.files.push_front(id);
    }

    pub(super) fn has_file(&self, id: FileId) -> bool {
        self.files.contains(&id)
    }
}
