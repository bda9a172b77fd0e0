//! What this node remembers about *carried* edits: those that a rename took away from the path at which they were made.
//!
//! If one host renames `conf` to `conf.bak` and writes a new `conf`, another host's simultaneous edit ends up in the
//! backup, unnoticed. So the path is remembered, and the edit gets a conflict copy once another file has that path.
//! `backups.rs` finds such edits and stores this state. All lists are bounded. Forgetting an item loses no bytes, only
//! the conflict copy or its listing.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use pickbox_raft_core::ids::Index;
use pickbox_types::name::RelPath;
use pickbox_types::record::{FileId, VersionVector};
use pickbox_types::stat::Stat;
use pickbox_types::time::Time;
use serde::{Deserialize, Serialize};

/// The most edits: those of two full log entries.
const EDITS_MAX: usize = 8_192;
/// The most renames of directories of each kind, and the most late edits. The oldest is forgotten.
const RECENT_MAX: usize = 1_024;
/// The time between two checks of the files with unfinished edits.
const CHECK_MS: u64 = 1_000;

/// An edit of a file that another host renamed without knowing of it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct CarriedEdit {
    /// The path at which it was made.
    pub(super) path: RelPath,
    /// The log entry that has it, while it may need a copy.
    pub(super) made: Option<Index>,
    /// The version that got a conflict copy last. If the edit goes on, the log replaces the copy that it finds by this
    /// version, so that there is only one.
    pub(super) copied: VersionVector,
    /// Whether more of it may come from this disk: it is not sent yet, or its program has the file open.
    is_unfinished: bool,
}

/// A directory that left a path.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Departure {
    pub(super) directory: FileId,
    pub(super) from: RelPath,
}

/// The carried edits, and the renames by which further ones are recognised.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(in crate::engine) struct CarriedEdits {
    edits: BTreeMap<FileId, CarriedEdit>,
    /// Renames of the log that this disk followed, with the file system's time of that. A local edit below such a
    /// directory that is older was made at the former path.
    followed: VecDeque<(Time, Departure)>,
    /// Renames by users of this host, with their log entries. An edit that was committed before such an entry, but is
    /// placed here after it, was not seen by the user.
    own: VecDeque<(Index, Departure)>,
    /// *Late* edits: they reached a file just as it was replaced, and went back into the folder as new files. Each is
    /// known by inode and birth time, and has the file that it is an edit of, so that the log can list the conflict.
    late: VecDeque<((u64, Time), FileId)>,
    /// The edits that may need a copy now.
    #[serde(skip)]
    due: BTreeSet<FileId>,
    /// When the unfinished edits are checked next. Their files can be closed without any log entry.
    #[serde(skip)]
    check_ms: Option<u64>,
    /// Whether the stored fields have changed since they were last written.
    #[serde(skip)]
    pub(super) is_unsaved: bool,
}

fn push_recent<T>(recent: &mut VecDeque<T>, new: T) {
    if recent.len() >= RECENT_MAX {
        recent.pop_front();
    }
    recent.push_back(new);
}

impl CarriedEdits {
    /// Prepares the stored state for a new run. What was due is not stored, so everything is checked.
    pub(super) fn resumed(mut self) -> Self {
        self.due = self.edits.keys().copied().collect();
        self.check_ms = self.edits.values().any(|edit| edit.is_unfinished).then_some(0);
        self
    }

    pub(super) fn get(&self, id: FileId) -> Option<&CarriedEdit> {
        self.edits.get(&id)
    }

    /// The path at which an edit is being made that the log does not have in full.
    pub(super) fn unfinished_at(&self, id: FileId) -> Option<&RelPath> {
        self.get(id).filter(|edit| edit.is_unfinished).map(|edit| &edit.path)
    }

    /// The record for an edit of a file at `path`. An unfinished edit keeps its first path, since its program still
    /// believes the file to be there. A finished one is replaced, since only the current version can need a copy.
    fn entry(&mut self, id: FileId, path: RelPath) -> &mut CarriedEdit {
        // A file that is listed already needs no room, so no other edit has to lose its copy for it.
        if self.edits.len() >= EDITS_MAX && !self.edits.contains_key(&id) {
            // Edits have no age here, so the one with the lowest file id makes room, finished or not.
            self.edits.pop_first();
        }
        if self.unfinished_at(id).is_none() {
            self.edits.remove(&id);
        }
        self.is_unsaved = true;
        let copied = VersionVector::default();
        self.edits.entry(id).or_insert(CarriedEdit {
            path,
            made: None,
            copied,
            is_unfinished: false,
        })
    }

    /// Notes that the log has an edit that was made at `path`.
    pub(super) fn committed(&mut self, id: FileId, path: RelPath, made: Index) {
        self.entry(id, path).made = Some(made);
        self.due.insert(id);
    }

    /// Notes that the next versions of a file from this disk were made at `path`.
    pub(super) fn begun(&mut self, id: FileId, path: RelPath, now_ms: u64) {
        self.entry(id, path).is_unfinished = true;
        self.check_ms.get_or_insert(now_ms + CHECK_MS);
    }

    /// Notes that no more of an edit will come.
    pub(super) fn finished(&mut self, id: FileId) {
        self.change(id, |edit| edit.is_unfinished = false);
    }

    /// Notes that the version in the log needs no copy any more. `copied` is that version, if it got one.
    pub(super) fn settled(&mut self, id: FileId, copied: Option<VersionVector>) {
        self.due.remove(&id);
        self.change(id, |edit| {
            edit.made = None;
            if let Some(copied) = copied {
                edit.copied = copied;
            }
        });
    }

    /// Changes the record of an edit, and drops it once it needs no copy and no more of it can come.
    fn change(&mut self, id: FileId, change: impl FnOnce(&mut CarriedEdit)) {
        let Some(edit) = self.edits.get_mut(&id) else { return };
        change(edit);
        // Dropped with `made`, the version in the log would get no conflict copy. Dropped while unfinished, the rest of
        // the edit would be proposed for the file's new path, and would not meet the file that took the old one.
        if edit.made.is_none() && !edit.is_unfinished {
            self.edits.remove(&id);
        }
        self.is_unsaved = true;
    }

    /// Marks the edits that an entry may concern as due: the one of the file `id`, and those made at or below
    /// `new_path`, where there may be another file now.
    pub(super) fn touched(&mut self, id: FileId, new_path: Option<&RelPath>) {
        if self.edits.contains_key(&id) {
            self.due.insert(id);
        }
        if let Some(path) = new_path {
            let below = self.edits.iter().filter(|(_, edit)| edit.path.is_within(path));
            self.due.extend(below.map(|(id, _)| *id));
        }
    }

    pub(in crate::engine) fn has_due(&self) -> bool {
        !self.due.is_empty()
    }

    pub(super) fn due(&self) -> Vec<FileId> {
        self.due.iter().copied().collect()
    }

    /// Leaves an edit alone until its file or its path changes.
    pub(super) fn postpone(&mut self, id: FileId) {
        self.due.remove(&id);
    }

    /// When the unfinished edits are checked next.
    pub(super) fn check_ms(&self) -> Option<u64> {
        self.check_ms
    }

    /// The files with unfinished edits, if it is time to check them.
    pub(super) fn take_check(&mut self, now_ms: u64) -> Vec<FileId> {
        if self.check_ms.is_none_or(|due_ms| now_ms < due_ms) {
            return Vec::new();
        }
        let unfinished = self.edits.iter().filter(|(_, edit)| edit.is_unfinished);
        let ids: Vec<_> = unfinished.map(|(id, _)| *id).collect();
        self.check_ms = (!ids.is_empty()).then_some(now_ms + CHECK_MS);
        ids
    }

    /// Notes that this disk has followed the log's rename of a directory, at this time of the file system.
    pub(super) fn followed(&mut self, at: Time, departure: Departure) {
        push_recent(&mut self.followed, (at, departure));
        self.is_unsaved = true;
    }

    /// Notes that a user of this host has renamed a directory, in this log entry.
    pub(super) fn moved_here(&mut self, at: Index, departure: Departure) {
        push_recent(&mut self.own, (at, departure));
        self.is_unsaved = true;
    }

    /// The renames that this disk has followed since a time, the newest first. An equal time counts, because the clock
    /// of a file system is coarse: an edit just before the rename would otherwise get no conflict copy.
    pub(super) fn followed_since(&self, time: Time) -> impl Iterator<Item = &Departure> {
        self.followed.iter().rev().take_while(move |(at, _)| *at >= time).map(|(_, rename)| rename)
    }

    /// The renames of this host after the log entry that has an edit, the newest first. The caller undoes them to find
    /// the path that the file had in that entry. An earlier rename is part of that path, and must not be undone.
    /// Nor must one in the same entry: that edit came from this host too, so no other host's edit was overlooked.
    pub(super) fn moved_here_after(&self, entry: Index) -> impl Iterator<Item = &Departure> {
        self.own.iter().rev().take_while(move |(at, _)| *at > entry).map(|(_, rename)| rename)
    }

    /// Notes that the file with this metadata is a late edit of another one.
    pub(super) fn came_late(&mut self, stat: &Stat, of: FileId) {
        self.forget_late(stat);
        push_recent(&mut self.late, ((stat.ino, stat.btime), of));
        self.is_unsaved = true;
    }

    /// The file of which this one is a late edit. The birth time tells it from a new file that reuses the inode number.
    pub(super) fn late_edit_of(&self, stat: &Stat) -> Option<FileId> {
        self.late.iter().find(|(inode, _)| *inode == (stat.ino, stat.btime)).map(|(_, of)| *of)
    }

    /// Forgets that the file with this metadata is a late edit, as when the log has got it.
    pub(super) fn forget_late(&mut self, stat: &Stat) {
        self.is_unsaved |= self.late_edit_of(stat).is_some();
        self.late.retain(|(inode, _)| *inode != (stat.ino, stat.btime));
    }
}
