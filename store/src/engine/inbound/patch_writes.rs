//! The jobs that bring [patched](crate::patches) versions into files, and judge what an interrupted one has left.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use pickbox_fs::{Dir, File};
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

/// A file in staging that has a version.
#[derive(Debug)]
pub(super) struct Built {
    pub(super) file: Scratch,
    pub(super) opened: OpenVersion,
}

/// What a file in staging is made from.
#[derive(Debug)]
pub(super) enum Start {
    Nothing,
    /// A copy of this file of the folder, which has that version.
    Live(LiveFile, OpenVersion),
    /// One that the log has overtaken while it was made.
    Earlier(Built),
}

type Job<T> = Background<Result<T, PatchError>>;

/// At most one job for each file.
#[derive(Debug, Default)]
pub(in crate::engine) struct PatchWrites {
    in_place: BTreeMap<FileId, (InPlace, Job<Stat>)>,
    building: BTreeMap<FileId, Job<Built>>,
    pub(super) built: BTreeMap<FileId, Result<Built, PatchError>>,
    /// Since when a file could be written in place, if no program had it open.
    pub(super) open_since_ms: BTreeMap<FileId, u64>,
    /// Whether the file with this `stat` is a [mixture](PatchStore::is_mixture).
    pub(super) verdicts: BTreeMap<LocalId, (Stat, Background<bool>)>,
}

impl PatchWrites {
    pub(super) fn is_empty(&self) -> bool {
        self.in_place.is_empty() && self.building.is_empty() && self.built.is_empty()
    }

    /// Whether the folder's file for this one of the log is being written.
    pub(super) fn writes(&self, id: FileId) -> bool {
        self.in_place.contains_key(&id)
    }

    pub(super) fn builds(&self, id: FileId) -> bool {
        self.building.contains_key(&id)
    }

    /// Whether this file is being written, so that its bytes are no edit and no version.
    pub(in crate::engine) fn writes_to(&self, stat: &Stat) -> bool {
        let mut seen = self.in_place.values().filter_map(|(it, _)| it.row.seen.as_ref());
        seen.any(|it| it.stat.same_inode(stat))
    }

    pub(super) fn add_in_place(&mut self, id: FileId, target: InPlace, job: Job<Stat>) {
        self.in_place.insert(id, (target, job));
    }

    pub(super) fn add_building(&mut self, id: FileId, job: Job<Built>) {
        self.building.insert(id, job);
    }

    /// The next write in place that ends within this time.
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

/// Opens a file of the folder for writing, if it is as `expected`, has no other name, and no program has it open.
///
/// It is opened by a name in staging, so that the writes raise no events. Those would have the whole file read again.
pub(super) fn open_quietly(
    dir: &Dir,
    name: &Name,
    expected: &Stat,
    link: &Scratch,
) -> Option<File> {
    if !dir.look(name).is_surely(|it| it.same_to_ctime(expected)) || !dir.is_unshared(name) {
        return None;
    }
    dir.link(name, &link.dir, &link.name).ok()?;
    let file = link.dir.open_ours(&link.name).ok()?;
    file.stat().ok()?.same_content_hint(expected).then_some(file)
}

/// Turns a file of the folder into a later version. The sync keeps a service that starts here from depending on bytes that
/// only the page cache has.
pub(super) fn write_in_place(
    store: &PatchStore,
    dir: &Dir,
    file: &File,
    from: &OpenVersion,
    to: &OpenVersion,
) -> Result<Stat, PatchError> {
    store.write_version((dir, file), Some(from.version), to.version)?;
    let stat = file.stat()?;
    file.sync_data()?;
    Ok(stat)
}

/// Makes a version in staging.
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
        Start::Live(..) | Start::Nothing => fresh.create().map(|_| (fresh, None))?,
    };
    let from = from.as_ref().map(|it| it.version);
    store.write_version((staging, &staging.open_ours(&file.name)?), from, opened.version)?;
    Ok(Built { file, opened })
}

/// Clones or copies a file of the folder. Returns whether it has stayed the same meanwhile.
fn copy_of(live: &LiveFile, to: &File) -> bool {
    let is_cloned = to.timed_clone_from(live.file()).is_some_and(|clone_time| {
        // Each patch adds extents, which a clone keeps. A copy starts again with a few.
        !Reading::Copy.beats_clone(live.size(), clone_time)
    });
    let is_made = is_cloned || to.resize(0).is_ok() && copy(live.file(), to, live.size()).is_ok();
    is_made && live.look().is_ok()
}
