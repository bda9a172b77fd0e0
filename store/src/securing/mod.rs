//! Secures the bytes of the files of a cut, on a thread beside the engine.
//!
//! A job runs before the pause, to save work in it, or in the pause. `docs/internals/decisions/cuts.md` has the table of what is
//! done when.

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
    Copy,
    /// It would change again before the pause.
    CopyInPause,
    /// It is closed, and not expected to change.
    InPlace,
    /// It only grows.
    Extend,
}

/// One file to secure.
#[derive(Debug)]
pub(crate) struct FileOrder {
    pub(crate) path: RelPath,
    pub(crate) method: Method,
    pub(crate) cloning: Cloning,
    /// What the service can do to it.
    pub(crate) open: Option<OpenFile>,
    /// A content of the log that it probably has.
    pub(crate) expected: Option<ContentId>,
    /// If it travels as a patch.
    pub(crate) patch: Option<PatchStart>,
    /// The result of an earlier job.
    pub(crate) earlier: Option<Secured>,
}

impl FileOrder {
    fn prefers_clone(&self) -> bool {
        self.cloning == Cloning::Preferred
    }

    fn reading(&self) -> Reading {
        if self.patch.is_some() { Reading::Compare } else { Reading::Copy }
    }

    fn has_other_writer(&self, file: &File) -> bool {
        self.open.is_none() && file.writers() == Some(Lease::Busy)
    }

    /// See [`Secured::writer`]. An unknown one may write in any way.
    fn writer(&self, has_other_writer: bool) -> Option<IoMode> {
        self.open.map(|it| it.io).or(has_other_writer.then_some(IoMode::Direct))
    }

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
    /// To be kept until the pause has ended.
    pub(crate) stillness: Vec<Stillness>,
    /// Since when that delays commits, by the folder's clock.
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
    /// Further small files are copied like large ones.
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
        // Databases come last, because they are held still from then on.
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
                let has_bytes =
                    matches!(secured.bytes, SecuredBytes::Copy(_) | SecuredBytes::Blocks(_));
                secured.patch = order.patch.take().filter(|_| has_bytes);
                self.done.outdated.extend(order.take_copy());
                self.done.secured.push((order.path, secured));
            }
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

    /// `None` if the file is left for later.
    fn secure(
        &mut self,
        order: &mut FileOrder,
        source: &Source,
    ) -> Result<Option<Secured>, Obstacle> {
        let Source { dir, name, file } = source;
        let is_paused = self.round == Round::Pause;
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
        // The comparison of a file that is patched answers that too.
        let former = order.patch.as_ref().and_then(|it| it.former.as_ref()).map(|it| it.version);
        let is_compared = former == order.expected
            && !order.prefers_clone()
            && order.method != Method::CopyInPause;
        if !is_compared && self.is_as_expected(order, file, stat.size)? {
            return Ok(Some(secured));
        }
        // Rules are in force where their entry is applied, so they have to be inside it.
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
        let has_only_grown = order.earlier.as_ref().is_some_and(|it| {
            it.stat.same_content_hint(&stat)
                || it.stat.same_inode(&stat) && it.stat.size < stat.size
        });
        let method = order.method;
        secured.bytes = match method {
            Method::InPlace if !has_other_writer && !may_hide_writes(dir, &stat) => {
                SecuredBytes::InPlace
            }
            Method::CopyInPause if !is_paused => return Ok(None),
            Method::Extend if has_only_grown && let Some(mut copy) = order.take_copy() => {
                let head = HEAD_BYTES.min(stat.size);
                let end = copy.stat.size;
                self.copier.update(&mut copy, file, stat.size, end..stat.size)?;
                self.copier.update(&mut copy, file, stat.size, 0..head)?;
                secured.remainder = Some(Box::new(Remainder::Compare(dir.open_read(name)?, head)));
                SecuredBytes::Copy(copy)
            }
            _ => SecuredBytes::Copy(self.copy(order, file, stat.size)?),
        };
        Ok(Some(secured))
    }

    /// Syncs an open file before the pause where that helps. Afterwards a write through a mapping changes its times, and a
    /// clone has less to wait for.
    fn trust(&self, order: &FileOrder, source: &Source, stat: &Stat) -> Result<Trust, Obstacle> {
        let is_racy = may_hide_writes(&source.dir, stat);
        let is_mapped = order.open.is_some_and(|it| it.access == WriteAccess::Maps);
        let is_large = order.open.is_some() && stat.size > INLINE_BYTES_MAX;
        // A sync does not wait for a write that is under way, whose end raises no event.
        let is_synchronous = order.open.is_none_or(|it| it.io == IoMode::Synchronous);
        let syncs = self.round != Round::Pause
            && (is_mapped || is_large && (order.prefers_clone() || is_synchronous && !is_racy));
        if syncs {
            source.file.sync_data()?;
        }
        Ok(match (is_racy, syncs && self.folder.times_mapped_writes()) {
            (false, true) if is_synchronous => Trust::Synced,
            (false, true) => Trust::Unsynced,
            (false, false) if !is_mapped => Trust::Unsynced,
            _ => Trust::Nothing,
        })
    }

    fn is_as_expected(
        &mut self,
        order: &FileOrder,
        file: &File,
        size: u64,
    ) -> Result<bool, Obstacle> {
        let may_hash = self.round != Round::Pause || size <= INLINE_BYTES_MAX;
        let Some(expected) = order.expected.filter(|_| may_hash) else { return Ok(false) };
        let compared =
            order.patch.as_ref().and_then(|it| self.has_version(it, expected, file, size));
        compared.unwrap_or_else(|| self.copier.has_content(file, size, expected))
    }

    /// Clones or copies a whole file.
    fn copy(
        &mut self,
        order: &mut FileOrder,
        file: &File,
        size: u64,
    ) -> Result<StagedCopy, Obstacle> {
        // A file that is usually compared gets here only for its first version, and one clone does it no harm.
        if matches!(order.cloning, Cloning::Preferred | Cloning::Needless)
            && let Some((copy, clone_time)) = self.copier.clone_file(file, size)?
        {
            if order.reading().beats_clone(size, clone_time) {
                self.fragmented.insert(file.stat()?.ino);
            }
            return Ok(copy);
        }
        self.copier.copy(file, size, order.take_copy())
    }
}
