//! Secures the bytes of the files of a cut, on a thread beside the engine.
//!
//! To *secure* a file is to make sure that its bytes at the moment of the service's pause can still be sent after the
//! service has gone on. The service waits for whatever is done in the pause. So a *job* also runs before it, and leaves
//! what it can until afterwards. `docs/internals/decisions/cuts.md` has the table of what is done when.
//!
//! This file has the job and the way of an ordinary file. The others:
//! - `secured`: the result for one file, and the work on it after the pause.
//! - `copier`: reads, copies and clones.
//! - `cloning`: decides whether a clone pays.
//! - `databases`: SQLite databases with their journals.
//! - `patching`: files of which only the changed blocks are sent.

mod cloning;
mod copier;
mod databases;
mod patching;
mod secured;
#[cfg(test)]
mod tests;

use std::time::Duration;

pub(crate) use self::cloning::{
    COMPARED_BYTES_MAX, CloneFacts, Cloning, FragmentedFiles, Overruns, Reading,
};
pub(crate) use self::copier::{COMPARED_PER_COPIED, Copier};
use self::patching::Compared;
pub(crate) use self::patching::PatchStart;
pub(crate) use self::secured::{Obstacle, Secured, SecuredBytes, Trust};
use pickbox_fs::lease::Lease;
use pickbox_fs::{Dir, File, Folder};
use pickbox_types::content_id::{ContentId, INLINE_BYTES_MAX};
use pickbox_types::cuts::WriteAccess;
use pickbox_types::cuts::open::{IoMode, OpenFile};
use pickbox_types::ignored::is_ignore_file;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::stat::Stat;

use self::secured::{Remainder, StagedCopy, read_whole};
use crate::sqlite::files::may_hide_writes;
use crate::sqlite::paused::Stillness;

/// A job with more files or bytes than this takes so long that another one before the pause pays.
const SHORT_JOB_FILES: usize = 256;
const SHORT_JOB_BYTES: u64 = 32 << 20;
/// The start of a growing file is copied in the pause too, since a header may describe its end.
const HEAD_BYTES: u64 = 32 * 1024;

/// How a large file is secured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Method {
    /// It is copied now, and again in the pause if it has changed by then.
    Copy,
    /// It is copied only in the pause, because an earlier copy would be outdated by then.
    CopyInPause,
    /// It is not copied, but sent from the folder: it is closed, and not expected to change. A change spoils the cut.
    InPlace,
    /// It only grows. So the pause adds its start and its new end to an earlier copy, and the rest is compared
    /// afterwards.
    Extend,
}

/// One file to secure.
#[derive(Debug)]
pub(crate) struct FileOrder {
    pub(crate) path: RelPath,
    pub(crate) method: Method,
    pub(crate) cloning: Cloning,
    /// How the service has it open for writing, if it has.
    pub(crate) open: Option<OpenFile>,
    /// A content of the log that it probably has. If it does, it needs no copy.
    pub(crate) expected: Option<ContentId>,
    /// What its patch begins from, if it travels as one.
    pub(crate) patch: Option<PatchStart>,
    /// The outdated result of an earlier job, whose copy can be updated.
    pub(crate) earlier: Option<Secured>,
}

impl FileOrder {
    fn prefers_clone(&self) -> bool {
        self.cloning == Cloning::Preferred
    }

    fn reading(&self) -> Reading {
        if self.patch.is_some() { Reading::Compare } else { Reading::Copy }
    }

    /// Whether a process outside the service has the file open for writing. The kernel does not say who the writer is,
    /// so this can be told only if the service itself is none.
    fn has_other_writer(&self, file: &File) -> bool {
        self.open.is_none() && file.writers() == Some(Lease::Busy)
    }

    /// How the file can be written while it is read. Nothing is known of a writer outside the service, so the mode is
    /// assumed whose writes can land latest.
    fn writer(&self, has_other_writer: bool) -> Option<IoMode> {
        match self.open {
            Some(open) => Some(open.io),
            None if has_other_writer => Some(IoMode::Direct),
            None => None,
        }
    }

    /// Takes the copy out of the earlier result, if that has one.
    fn take_copy(&mut self) -> Option<StagedCopy> {
        if let SecuredBytes::Copy(copy) = self.earlier.take()?.bytes { Some(copy) } else { None }
    }
}

/// When a job runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Round {
    /// Before the pause, and another one can follow.
    Early,
    /// Just before the pause.
    Last,
    /// In the pause. Nothing can be left for later, and the service waits for all that is done.
    Pause,
}

/// The result of a job.
#[derive(Debug, Default)]
pub(crate) struct JobResult {
    pub(crate) secured: Vec<(RelPath, Secured)>,
    /// The files that are left to a later job.
    pub(crate) left: Vec<FileOrder>,
    pub(crate) failure: Option<(RelPath, Obstacle)>,
    /// Whether another job before the pause pays.
    pub(crate) was_long: bool,
    /// The locks that keep SQLite from writing to the databases that were copied. They have to stay until the pause has
    /// ended.
    pub(crate) stillness: Vec<Stillness>,
    /// Since when those locks delay commits, by the folder's clock.
    pub(crate) commits_wait_since: Option<Duration>,
    /// Clones that are outdated. Removing them would lengthen the pause.
    pub(crate) outdated: Vec<StagedCopy>,
}

/// An open file of the folder.
struct Source {
    dir: Dir,
    name: Name,
    file: File,
}

/// One job.
#[derive(Debug)]
pub(crate) struct Securer {
    pub(crate) folder: Folder,
    pub(crate) copier: Copier,
    pub(crate) round: Round,
    pub(crate) fragmented: FragmentedFiles,
    /// The bytes of small files that may still travel inside the log's entries. Further ones are copied like large ones.
    pub(crate) memory_left: u64,
    pub(crate) done: JobResult,
}

impl Securer {
    /// Secures files, up to the first failure.
    pub(crate) fn run(mut self, orders: Vec<FileOrder>) -> JobResult {
        let count = orders.len();
        for order in orders {
            self.take(order, Self::secure);
        }
        self.done.was_long = self.round == Round::Early
            && (count > SHORT_JOB_FILES || self.copier.read_bytes > SHORT_JOB_BYTES);
        // SQLite databases come last, and only if no further round follows: their programs are held up from the copy
        // until the pause.
        if !self.done.was_long {
            for order in std::mem::take(&mut self.done.left) {
                self.take(order, |securer, order, source| {
                    if source.file.database_header().is_some() {
                        securer.prepare_database(order, source)
                    } else {
                        Ok(None)
                    }
                });
            }
        }
        self.done
    }

    /// Runs `step` on one file, and files the outcome under secured, left for later, or failure.
    fn take(
        &mut self,
        mut order: FileOrder,
        step: impl FnOnce(&mut Self, &mut FileOrder, &Source) -> Result<Option<Secured>, Obstacle>,
    ) {
        if self.done.failure.is_some() || self.copier.is_cancelled() {
            return;
        }
        match self.open(&order.path).and_then(|source| step(self, &mut order, &source)) {
            Ok(Some(mut secured)) => {
                // Only a copy, or its changed blocks, can become a patch after the pause.
                let start = order.patch.take();
                let has_bytes =
                    matches!(secured.bytes, SecuredBytes::Copy(_) | SecuredBytes::Blocks(_));
                secured.patch = if has_bytes { start } else { None };
                self.done.outdated.extend(order.take_copy());
                self.done.secured.push((order.path, secured));
            }
            // While the service runs, a file that changes under the job is normal, and is left to the pause.
            Err(why) if why != Obstacle::Changed || self.round == Round::Pause => {
                self.done.failure = Some((order.path, why));
            }
            Ok(None) | Err(_) => self.done.left.push(order),
        }
    }

    fn open(&self, path: &RelPath) -> Result<Source, Obstacle> {
        let (parent, name) = path.split().ok_or(Obstacle::Changed)?;
        let dir = self.folder.dir(&parent)?;
        Ok(Source { file: dir.open_read(&name)?, dir, name })
    }

    /// Secures one file in the cheapest way that is sound. Returns `None` if it is left for a later job.
    fn secure(
        &mut self,
        order: &mut FileOrder,
        source: &Source,
    ) -> Result<Option<Secured>, Obstacle> {
        let Source { dir, name, file } = source;
        let is_paused = self.round == Round::Pause;
        // An SQLite database needs its journal too. Before the pause, `run` comes back to it at the end.
        if file.database_header().is_some() {
            return if is_paused {
                self.secure_database(order, source).map(Some)
            } else {
                Ok(None)
            };
        }
        let stat = file.stat()?;
        let trust = self.trust(order, source, &stat)?;
        let has_other_writer = order.has_other_writer(file);
        let mut secured = Secured {
            stat,
            bytes: SecuredBytes::Expected,
            trust,
            has_other_writer,
            writer: order.writer(has_other_writer),
            database: None,
            remainder: None,
            patch: None,
        };
        // A file that turns out to have the expected content needs no copy. The comparison for a patch answers that
        // too, so the file is not read twice if that comparison follows now, and against the same version.
        let former = order
            .patch
            .as_ref()
            .and_then(|start| start.former.as_ref())
            .map(|opened| opened.version);
        let is_compared = former == order.expected
            && !order.prefers_clone()
            && order.method != Method::CopyInPause;
        if !is_compared && self.is_as_expected(order, file, stat.size)? {
            return Ok(Some(secured));
        }
        // A small file travels inside the log's entry while there is room. An ignore file always does, because its rules
        // are in force from that entry on.
        if stat.size <= INLINE_BYTES_MAX && (stat.size <= self.memory_left || is_ignore_file(name))
        {
            self.memory_left = self.memory_left.saturating_sub(stat.size);
            return Ok(Some(Secured {
                bytes: SecuredBytes::Memory(read_whole(file, stat.size)?),
                ..secured
            }));
        }
        match self.compare_blocks(order, file, stat.size)? {
            Compared::Now(bytes) => return Ok(Some(Secured { bytes, ..secured })),
            Compared::InPause => return Ok(None),
            Compared::Afterwards => {}
        }
        // The earlier copy is of this very file, which is unchanged or longer now.
        let has_only_grown = order.earlier.as_ref().is_some_and(|earlier| {
            earlier.stat.same_content_hint(&stat)
                || (earlier.stat.same_inode(&stat) && earlier.stat.size < stat.size)
        });
        let method = order.method;
        secured.bytes = match method {
            // Sending from the folder needs a file that nobody writes, and whose times would show a write. A file that
            // was written within this tick of the clock could change again under the same times, so it is copied after
            // all.
            Method::InPlace if !has_other_writer && !may_hide_writes(dir, &stat) => {
                SecuredBytes::InPlace
            }
            Method::CopyInPause if !is_paused => return Ok(None),
            Method::Extend if has_only_grown && let Some(mut copy) = order.take_copy() => {
                let head = HEAD_BYTES.min(stat.size);
                let end = copy.stat.size;
                self.copier.update(&mut copy, file, stat.size, end..stat.size)?;
                self.copier.update(&mut copy, file, stat.size, 0..head)?;
                // The middle is taken on trust for now. If it differs after the pause, the attempt fails.
                secured.remainder = Some(Box::new(Remainder::Compare(dir.open_read(name)?, head)));
                SecuredBytes::Copy(copy)
            }
            _ => SecuredBytes::Copy(self.copy(order, file, stat.size)?),
        };
        Ok(Some(secured))
    }

    /// Decides how far the times of a file will show a write after this reading, and syncs it first where that helps.
    ///
    /// A sync write-protects the pages, so that the next write through a mapping changes the times. An early copy can
    /// then be kept in the pause. It also leaves a clone less to wait for.
    fn trust(&self, order: &FileOrder, source: &Source, stat: &Stat) -> Result<Trust, Obstacle> {
        // The file was written within this tick of the clock, so a further write could leave its times as they are.
        let is_racy = may_hide_writes(&source.dir, stat);
        let is_mapped = order.open.is_some_and(|open| open.access == WriteAccess::Maps);

        let is_open_and_large = order.open.is_some() && stat.size > INLINE_BYTES_MAX;
        // A sync does not wait for an asynchronous write that is under way, whose end raises no event.
        let is_synchronous = order.open.is_none_or(|open| open.io == IoMode::Synchronous);
        let could_keep_copy = is_synchronous && !is_racy;
        let sync_helps =
            is_mapped || (is_open_and_large && (order.prefers_clone() || could_keep_copy));
        // In the pause, the service would wait for the disk.
        let syncs = self.round != Round::Pause && sync_helps;
        if syncs {
            source.file.sync_data()?;
        }
        // Not every file system sets the times at a write through a mapping.
        let shows_mapped_writes = syncs && self.folder.times_mapped_writes();
        Ok(if is_racy || (is_mapped && !shows_mapped_writes) {
            Trust::Nothing
        } else if shows_mapped_writes && is_synchronous {
            Trust::Synced
        } else {
            Trust::Unsynced
        })
    }

    /// Whether a file has the content that the log is expected to have for it.
    fn is_as_expected(
        &mut self,
        order: &FileOrder,
        file: &File,
        size: u64,
    ) -> Result<bool, Obstacle> {
        // Hashing a large file would lengthen the pause, so it is copied instead.
        if self.round == Round::Pause && size > INLINE_BYTES_MAX {
            return Ok(false);
        }
        let Some(expected) = order.expected else { return Ok(false) };
        // The checksums of a stored patched version are quicker than its hash.
        let compared =
            order.patch.as_ref().and_then(|start| self.has_version(start, expected, file, size));
        compared.unwrap_or_else(|| self.copier.has_content(file, size, expected))
    }

    /// Clones or copies a whole file.
    fn copy(
        &mut self,
        order: &mut FileOrder,
        file: &File,
        size: u64,
    ) -> Result<StagedCopy, Obstacle> {
        // `Needless` means that the file is usually compared for a patch. It gets here only for its first version, and
        // one clone does not fragment it much.
        if matches!(order.cloning, Cloning::Preferred | Cloning::Needless)
            && let Some((copy, clone_time)) = self.copier.clone_file(file, size)?
        {
            // The file has so many extents that cloning it no longer pays, and each clone would add more.
            if order.reading().beats_clone(size, clone_time) {
                self.fragmented.insert(file.stat()?.ino);
            }
            return Ok(copy);
        }
        self.copier.copy(file, size, order.take_copy())
    }
}
