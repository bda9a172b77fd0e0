//! Remembers the old versions that a program has saved through a mount.
//!
//! A mount of a single file, as into a container, stays with its inode. Once another host's version has replaced the
//! file, that inode is an old version in the history. A write through the mount, a *save*, has two effects:
//!
//! - It is an edit, so the file goes back into the folder as a conflict copy. The mount follows it, so later saves are
//!   ordinary edits of that copy. Before the [history](crate::contents::history) deletes a file, it tests for mounts by
//!   giving it a second name and deleting the first. The mount then holds the deleted name, for which no directory
//!   reports writes, so the folder's watcher does not see those saves. So each copy is watched by its inode too.
//! - It has *overwritten* the old version, which the history has to fetch again from another host. That request is only
//!   in memory, so the version is also noted here for the next run.
//!
//! The status names the copy for as long as it exists, because the program still does not see the file itself.

use pickbox_fs::{Dir, File, FolderError, WriteWatch};
use pickbox_types::content_id::ContentId;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::record::FileId;
use pickbox_types::stat::Stat;
use pickbox_types::time::Time;
use serde::{Deserialize, Serialize};

use crate::state_file::{self, Survives};

/// The file of the state directory that has the list.
const STATE_FILE: &str = "mounted-saves";
/// The most saves that are remembered, and the most overwritten versions. A save that is forgotten stays in the list of
/// conflicts, but a further write through its mount may be found only by a scan.
const SAVES_MAX: usize = 64;
/// What a name in quarantine has in place of the former name, followed by the former content.
const PREFIX: &str = "saved.";

/// A file that a program has saved through a mount.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::engine) struct Save {
    pub(in crate::engine) ino: u64,
    btime: Time,
    /// The file of the log of which it was a version, if that is known.
    pub(in crate::engine) of: Option<FileId>,
}

impl Save {
    /// Whether this is the metadata of the saved file. The inode number alone may have gone to another file.
    pub(in crate::engine) fn is(&self, stat: &Stat) -> bool {
        self.ino == stat.ino && self.btime == stat.btime
    }
}

/// What the state directory has.
#[derive(Debug, Default, Serialize, Deserialize)]
struct StoredSaves {
    /// The saved files that may still exist, the oldest first.
    all: Vec<Save>,
    /// The old versions that saves have overwritten. The history may not have got them again yet.
    overwritten: Vec<ContentId>,
}

/// The saves, and the old versions that they have overwritten.
#[derive(Debug)]
pub(in crate::engine) struct Saves {
    stored: StoredSaves,
    /// The overwritten versions of an earlier run, until the engine has checked them.
    unchecked: Vec<ContentId>,
    /// The saves that are still to be watched. Watches do not survive a restart, so at first these are all.
    unwatched: Vec<Save>,
    watch: WriteWatch,
    state: Dir,
}

impl Saves {
    /// Reads the list from the state directory. A damaged one counts as empty. That costs notices, repairs, and the
    /// watches by inode, without which only a scan finds a further save.
    pub(in crate::engine) fn load(state: Dir) -> Result<Self, FolderError> {
        let stored: StoredSaves = state_file::load(&state, STATE_FILE)?.unwrap_or_default();
        Ok(Self {
            unchecked: stored.overwritten.clone(),
            unwatched: stored.all.clone(),
            stored,
            watch: WriteWatch::default(),
            state,
        })
    }

    pub(in crate::engine) fn all(&self) -> &[Save] {
        &self.stored.all
    }

    /// Notes a file that has just gone back into the folder.
    pub(in crate::engine) fn add(&mut self, stat: &Stat, of: Option<FileId>) {
        self.stored.all.retain(|save| !save.is(stat));
        if self.stored.all.len() >= SAVES_MAX {
            self.stored.all.remove(0);
        }
        let save = Save { ino: stat.ino, btime: stat.btime, of };
        self.stored.all.push(save);
        self.unwatched.push(save);
        self.store();
    }

    /// Notes an old version that the history has to get again, even if the power fails now.
    pub(in crate::engine) fn note_overwritten(&mut self, content: ContentId) {
        let overwritten = &mut self.stored.overwritten;
        overwritten.retain(|known| *known != content);
        // Nothing reports the end of a fetch, and some versions never come back, so the list would grow. The oldest
        // entry goes: its fetch has had the most time, and goes on regardless. The entry matters only if the run ends
        // before that.
        if overwritten.len() >= SAVES_MAX {
            overwritten.remove(0);
        }
        overwritten.push(content);
        self.store();
    }

    /// Takes the overwritten versions of an earlier run. The caller fetches those that the history still lacks.
    ///
    /// They stay in the stored list until [`Self::note_repaired`], because this run may end before the fetch too.
    pub(in crate::engine) fn take_unchecked(&mut self) -> Vec<ContentId> {
        std::mem::take(&mut self.unchecked)
    }

    /// Forgets an overwritten version that the history has again.
    pub(in crate::engine) fn note_repaired(&mut self, content: ContentId) {
        self.stored.overwritten.retain(|known| *known != content);
        self.store();
    }

    /// Takes the saves that have to be passed to [`Self::watch`].
    pub(in crate::engine) fn take_unwatched(&mut self) -> Vec<Save> {
        std::mem::take(&mut self.unwatched)
    }

    /// Watches the file of a save. After a failure, only a scan finds further saves.
    pub(in crate::engine) fn watch(&mut self, file: &File) {
        if let Err(error) = self.watch.add_file(file) {
            log::warn!("event=save_unwatched error=\"{error}\"");
        }
    }

    /// Whether one of the files may have been written since the last call. After lost events, any may.
    pub(in crate::engine) fn take_writes(&mut self) -> bool {
        let writes = self.watch.take();
        writes.has_watched_files || writes.are_incomplete
    }

    /// Forgets a file that was deleted or replaced.
    pub(in crate::engine) fn remove(&mut self, save: Save) {
        self.stored.all.retain(|known| *known != save);
        self.store();
    }

    /// Writes the lists durably. A failure is only logged: it costs just the notices, repairs and watches after the
    /// next start.
    fn store(&self) {
        if let Err(error) =
            state_file::save(&self.state, STATE_FILE, &self.stored, Survives::Outage)
        {
            log::warn!("event=saves_not_stored error=\"{error}\"");
        }
    }
}

/// The end of the name in quarantine for a saved file that had this content before. By that content the sweep tells an
/// edit from a save of the same bytes, also after a kill.
pub(in crate::engine) fn saved_name(former: ContentId) -> Name {
    Name::made(format!("{PREFIX}{former}"))
}

/// The content that a file had before it was saved, if this is its [`saved_name`].
pub(in crate::engine) fn content_before_save(name: &Name) -> Option<ContentId> {
    ContentId::parse_hex(str::from_utf8(name.as_bytes()).ok()?.strip_prefix(PREFIX)?)
}

/// The notice about a saved file that is at `copy` now. `original` is the path of the file that has replaced it.
pub(in crate::engine) fn notice(copy: &RelPath, original: Option<&RelPath>) -> String {
    let file = original.map_or_else(|| "a replaced or deleted file".to_owned(), RelPath::to_string);
    format!(
        "a mount of {file} shows an old version, and a program's saves through it go to {copy}. Restart that program \
         or container with a mount of the directory instead of the single file, and then merge or delete the copy"
    )
}
