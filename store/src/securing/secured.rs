//! The bytes of one file of a cut, and the work on them that is left after the pause.
//!
//! A file is *secured* when its bytes at the moment of the service's pause can still be sent after the service has gone
//! on. The service waits during the pause, so checking a copy, applying SQLite's journal to it and making a patch come
//! afterwards.

use std::io;
use std::sync::Arc;

use pickbox_fs::{Dir, File, FolderError};
use pickbox_types::content_id::INLINE_BYTES_MAX;
use pickbox_types::cuts::open::IoMode;
use pickbox_types::stat::Stat;
use rustix::io::Errno;

use super::Copier;
use super::patching::{MadePatch, PatchStart};
use crate::background::Background;
use crate::contents::live_file::slice_of;
use crate::contents::{CutCopy, PIECE_BYTES};
use crate::patches::ChangedBlocks;
use crate::sqlite::files::DatabaseStamp;
use crate::sqlite::paused::apply_side_file;
use crate::sqlite::{DatabaseHeader, SideFile};

/// Freeing a larger copy takes so long that it must not hold up the engine, which renews the service's lock.
const FREED_AT_ONCE_BYTES_MAX: u64 = 8 << 20;

/// Why a file is not secured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Obstacle {
    /// It changed or vanished meanwhile.
    Changed,
    /// Staging lacks the room for so many bytes; 0 if the amount is unknown.
    NoRoom(u64),
    /// Any other error of the disk.
    Unreadable,
    /// The file of an SQLite database may have a part of a transaction that cannot be rolled back in a copy, because the
    /// journal is in memory or depends on other databases.
    BusyDatabase,
}

impl From<Errno> for Obstacle {
    fn from(errno: Errno) -> Self {
        if matches!(errno, Errno::NOSPC | Errno::DQUOT) {
            Self::NoRoom(0)
        } else {
            Self::Unreadable
        }
    }
}

impl From<FolderError> for Obstacle {
    fn from(error: FolderError) -> Self {
        match error {
            // The path is no longer what the survey saw. While the service runs that is normal, and is tried again.
            FolderError::Absent(_)
            | FolderError::NotDirectory(_)
            | FolderError::WrongKind(_)
            | FolderError::Unstable(_) => Self::Changed,
            other => other.errno().into(),
        }
    }
}

impl From<io::Error> for Obstacle {
    fn from(error: io::Error) -> Self {
        // The file has shrunk since its size was read.
        if error.kind() == io::ErrorKind::UnexpectedEof {
            return Self::Changed;
        }
        Errno::from_io_error(&error).map_or(Self::Unreadable, Self::from)
    }
}

/// A copy that is removed when this is dropped. One in staging is not kept open, since a cut can have more copies than
/// the process may have descriptors.
#[derive(Debug)]
pub(crate) struct StagedCopy {
    pub(super) staging: Arc<Dir>,
    pub(crate) place: CutCopy,
    pub(crate) stat: Stat,
}

impl StagedCopy {
    pub(super) fn open(&self) -> Result<File, FolderError> {
        self.place.open(&self.staging)
    }
}

impl Drop for StagedCopy {
    fn drop(&mut self) {
        // The kernel frees the blocks and pages of a file when its last name and its last descriptor are gone. So a
        // large copy is kept open over the unlink, and another thread closes it and does the slow part.
        let is_large = self.stat.size > FREED_AT_ONCE_BYTES_MAX;
        let descriptor = if is_large { self.open().ok() } else { None };
        if let CutCopy::Staged(name) = &self.place {
            // If this fails, the next start removes it.
            _ = self.staging.unlink(name);
        }
        if let Some(file) = descriptor {
            drop(Background::start(move || drop(file)));
        }
    }
}

/// Where the bytes of a file are.
#[derive(Debug)]
pub(crate) enum SecuredBytes {
    /// Nowhere: they equal a content that the log has, so nothing has to be sent.
    Expected,
    /// The file is small, and travels inside the log's entry.
    Memory(Vec<u8>),
    /// In a whole copy or clone.
    Copy(StagedCopy),
    /// The blocks that differ from a former version are in this file. They become a patch after the pause.
    Blocks(Box<(ChangedBlocks, StagedCopy)>),
    /// In a finished patch.
    Patch(Box<MadePatch>),
    /// Only in the file itself. If that changes before the peers have it, the cut fails.
    InPlace,
}

/// What would show that a file no longer has the bytes that were secured. It decides whether the pause can keep an
/// early copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Trust {
    /// Only reading it again: it was written within one tick of the clock, for example, or is mapped and not synced.
    Nothing,
    /// Its times, unless a program had mapped it, or its writes were not [synchronous](IoMode). So the copy is kept
    /// only while nothing else suggests a change.
    Unsynced,
    /// Its times. It was synced first, after which even a write through a mapping changes them.
    Synced,
}

/// The work that is left after the pause.
#[derive(Debug)]
pub(super) enum Remainder {
    /// Of a growing file, the pause copied only the start and the new end. The rest, from this offset on, is from an
    /// earlier copy and must still equal this original. Otherwise the copy mixes two moments, and the attempt fails.
    Compare(File, u64),
    /// This copy of SQLite's journal or write-ahead log has to be applied to the copy, since such files are not
    /// replicated.
    Recover(SideFile, StagedCopy),
}

/// What an SQLite database was like when it was secured.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SecuredDatabase {
    pub(super) header: DatabaseHeader,
    pub(crate) stamp: DatabaseStamp,
}

/// A file as it was at one moment.
#[derive(Debug)]
pub(crate) struct Secured {
    /// The metadata of the file from before it was read, so that a write during the reading shows as a change.
    pub(crate) stat: Stat,
    pub(crate) bytes: SecuredBytes,
    pub(crate) trust: Trust,
    /// Whether a process outside the service had it open for writing. Such a process is not paused.
    pub(crate) has_other_writer: bool,
    /// How any process could write to it when it was read. If one could, a queued write may land later under the same
    /// times, so the file stays [in doubt](pickbox_types::cuts::doubts).
    pub(crate) writer: Option<IoMode>,
    /// Set for an SQLite database, which is complete only with the journal or write-ahead log that it has in the pause.
    pub(crate) database: Option<Box<SecuredDatabase>>,
    pub(super) remainder: Option<Box<Remainder>>,
    /// What its patch begins from, while its bytes have yet to become one.
    pub(crate) patch: Option<PatchStart>,
}

impl Secured {
    /// Whether it needs [`Self::finish`].
    pub(crate) fn is_unfinished(&self) -> bool {
        self.remainder.is_some() || self.database.is_some() || self.patch.is_some()
    }

    /// Does the work that is left after the pause.
    pub(crate) fn finish(&mut self, copier: &mut Copier) -> Result<(), Obstacle> {
        self.finish_copy()?;
        self.make_patch(copier)
    }

    /// Completes a whole copy.
    pub(super) fn finish_copy(&mut self) -> Result<(), Obstacle> {
        let SecuredBytes::Copy(copy) = &mut self.bytes else { return Ok(()) };
        let file = copy.open()?;
        match self.remainder.take().as_deref() {
            Some(Remainder::Compare(original, from)) => {
                compare(original, &file, *from..copy.stat.size)?;
            }
            Some(Remainder::Recover(kind, side)) => apply_side_file(*kind, &side.open()?, &file)?,
            None => {}
        }
        copy.stat = file.stat()?;
        // Small contents travel inside the log's entry. The size of a database is known only now, with its journal
        // applied.
        if copy.stat.size <= INLINE_BYTES_MAX {
            self.bytes = SecuredBytes::Memory(read_whole(&file, copy.stat.size)?);
        }
        Ok(())
    }
}

pub(super) fn read_whole(file: &File, size: u64) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; usize::try_from(size).map_err(io::Error::other)?];
    file.read_exact_at(&mut bytes, 0).map(|()| bytes)
}

/// Fails with [`Obstacle::Changed`] unless two files are equal in a range.
fn compare(one: &File, other: &File, range: std::ops::Range<u64>) -> Result<(), Obstacle> {
    let mut buffers = [vec![0; PIECE_BYTES], vec![0; PIECE_BYTES]];
    for offset in range.clone().step_by(PIECE_BYTES) {
        let [left, right] = buffers.each_mut().map(|buffer| slice_of(buffer, range.end - offset));
        one.read_exact_at(left, offset)?;
        other.read_exact_at(right, offset)?;
        if left != right {
            return Err(Obstacle::Changed);
        }
    }
    Ok(())
}
