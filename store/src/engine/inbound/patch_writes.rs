//! The background jobs that write [patches](crate::patches), the changed blocks of a service's large files.
//!
//! A job either overwrites the file in the folder (*in place*), or *builds* the new version in staging. A third kind
//! judges what an interrupted write has left. `patched.rs` decides which job runs; this file has the jobs and their
//! list.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use pickbox_fs::{Dir, File, Holes};
use pickbox_types::name::Name;
use pickbox_types::record::{FileId, Record};
use pickbox_types::stat::Stat;

use crate::background::Background;
use crate::contents::live_file::{LiveFile, copy};
use crate::patches::{OpenVersion, PatchError, PatchStore, Scratch};
use crate::placed::{LocalId, Placed};
use crate::securing::Reading;

/// A version that is being written into the file of a row.
#[derive(Debug)]
pub(super) struct InPlace {
    pub(super) local: LocalId,
    /// The row before the write.
    pub(super) row: Placed,
    pub(super) record: Record,
}

/// A finished file in staging, and the version that it has.
#[derive(Debug)]
pub(super) struct Built {
    pub(super) file: Scratch,
    pub(super) opened: OpenVersion,
}

/// What a file in staging is made from.
#[derive(Debug)]
pub(super) enum Start {
    /// An empty file: every block is read from the patch store, through the version's chain of patches. The job fails
    /// if one cannot be read.
    Nothing,
    /// A copy of this file of the folder, which has that version.
    Live(LiveFile, OpenVersion),
    /// The result of a former job, whose version the log has replaced meanwhile. It is patched further.
    Earlier(Built),
}

type Job<T> = Background<Result<T, PatchError>>;

/// The running jobs and their results. A file has at most one job that writes.
#[derive(Debug, Default)]
pub(in crate::engine) struct PatchWrites {
    in_place: BTreeMap<FileId, (InPlace, Job<Stat>)>,
    building: BTreeMap<FileId, Job<Built>>,
    /// The results of builds, until placing takes them.
    pub(super) built: BTreeMap<FileId, Result<Built, PatchError>>,
    /// Since when only [`open_quietly`] has kept a file from being written in place. After a while it is copied
    /// instead.
    pub(super) open_since_ms: BTreeMap<FileId, u64>,
    /// Jobs that find out whether the file with this `stat` is a [mixture](PatchStore::is_mixture) of versions, which
    /// an interrupted write leaves, and no user's edit.
    pub(super) verdicts: BTreeMap<LocalId, (Stat, Background<bool>)>,
}

impl PatchWrites {
    /// Whether no file waits here to be placed, so that the engine needs no tick for it. A verdict needs none: its row
    /// waits for a look, which has a timer, and asks again then. An entry of `open_since_ms` is only a time, and has no
    /// result to collect.
    pub(super) fn is_empty(&self) -> bool {
        self.in_place.is_empty() && self.building.is_empty() && self.built.is_empty()
    }

    /// Whether this file of the log is being written in place.
    pub(super) fn writes(&self, id: FileId) -> bool {
        self.in_place.contains_key(&id)
    }

    /// Whether a version of this file of the log is being built in staging.
    pub(super) fn builds(&self, id: FileId) -> bool {
        self.building.contains_key(&id)
    }

    /// Whether this file is being written, so that its bytes are no edit and no version.
    pub(in crate::engine) fn writes_to(&self, stat: &Stat) -> bool {
        let mut seen = self.in_place.values().filter_map(|(target, _)| target.row.seen.as_ref());
        seen.any(|seen| seen.stat.same_inode(stat))
    }

    pub(super) fn add_in_place(&mut self, id: FileId, target: InPlace, job: Job<Stat>) {
        self.in_place.insert(id, (target, job));
    }

    pub(super) fn add_building(&mut self, id: FileId, job: Job<Built>) {
        self.building.insert(id, job);
    }

    /// The next write in place that ends within this time. Only a stop waits, so that the last checkpoint has the row
    /// of the written file. A build changes no file of the folder, and is never waited for.
    pub(super) fn take_written(
        &mut self,
        patience: Duration,
    ) -> Option<(FileId, InPlace, Result<Stat, PatchError>)> {
        let (id, result) =
            self.in_place.iter().find_map(|(id, (_, job))| Some((*id, job.result(patience)?)))?;
        Some((id, self.in_place.remove(&id)?.0, result))
    }

    /// The next file whose version in staging is made, or has failed.
    pub(super) fn take_built(&mut self) -> Option<FileId> {
        let (id, result) =
            self.building.iter().find_map(|(id, job)| Some((*id, job.result(Duration::ZERO)?)))?;
        self.building.remove(&id);
        self.built.insert(id, result);
        Some(id)
    }
}

/// Opens a file of the folder for a write in place. `None` if that is not safe, or not possible.
///
/// The file is opened through `link`, a hard link in staging, so that the writes raise no events in the folder. Those
/// would make the watcher read the whole file again.
pub(super) fn open_quietly(
    dir: &Dir,
    name: &Name,
    expected: &Stat,
    link: &Scratch,
) -> Option<File> {
    // A file that has changed may hold a user's edit, and is not the version that the patch starts from. A failed
    // look cannot rule that out.
    if !dir.look(name).is_surely(|now| now.same_to_ctime(expected)) {
        return None;
    }
    // A program that has the file open would see half a version, and another hard link would change too. The test holds
    // only for this moment. That no program opens the file later is the admin's word (`--no-readers`).
    if !dir.is_unshared(name) {
        return None;
    }
    dir.link(name, &link.dir, &link.name).ok()?;
    let file = link.dir.open_ours(&link.name).ok()?;
    // Another file may have taken the name since the look. The link has changed the ctime, so that is not compared.
    file.stat().ok()?.same_content_hint(expected).then_some(file)
}

/// Turns a file of the folder into a later version. The sync keeps a service that starts here from depending on bytes
/// that only the page cache has.
pub(super) fn write_in_place(
    store: &PatchStore,
    dir: &Dir,
    file: &File,
    from: &OpenVersion,
    to: &OpenVersion,
) -> Result<Stat, PatchError> {
    store.write_version(dir, file, Some(from.version), to.version)?;
    // The row takes this for the written version. After the slow sync, it might include a user's write.
    let stat = file.stat()?;
    file.sync_data()?;
    Ok(stat)
}

/// Makes the version `opened` in staging, by writing the blocks in which it differs from `start`.
pub(super) fn build(
    store: &PatchStore,
    staging: &Arc<Dir>,
    start: Start,
    opened: OpenVersion,
) -> Result<Built, PatchError> {
    let fresh = store.scratch(staging);
    let (file, from) = match start {
        Start::Earlier(Built { file, opened }) => (file, Some(opened)),
        Start::Live(live, former) if copy_of(&live, &fresh.create()?) => (fresh, Some(former)),
        // A copy that has failed, or whose source changed meanwhile, has unknown bytes and is no start.
        Start::Live(..) | Start::Nothing => fresh.create().map(|_| (fresh, None))?,
    };
    let from = from.as_ref().map(|former| former.version);
    store.write_version(staging, &staging.open_ours(&file.name)?, from, opened.version)?;
    Ok(Built { file, opened })
}

/// Clones or copies a file of the folder. Returns whether that has worked, and the file has stayed the same meanwhile.
fn copy_of(live: &LiveFile, to: &File) -> bool {
    let is_cloned = to.timed_clone_from(live.file()).is_some_and(|clone_time| {
        // Each patch adds extents, which a clone keeps, so clones get ever slower. Once a copy would be quicker, the
        // clone is dropped: a copy starts again with a few extents.
        !Reading::Copy.beats_clone(live.size(), clone_time)
    });
    let is_made = is_cloned
        // The copy skips spans of zeros, so the bytes of a dropped or failed clone must go first.
        || (to.resize(0).is_ok() && copy(live.file(), to, live.size(), Holes::Spans).is_ok());
    is_made && live.look().is_ok()
}
