//! Reads, copies and clones files for a cut, often while their service is paused and waits.
//!
//! A *job* is one run of such work on a thread. It is cancelled when its attempt ends, so each long loop checks for
//! that. The copies go to *staging*, a private directory beside the folder, or to memory if the disk is full.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use pickbox_fs::{Dir, File, free_bytes};
use pickbox_types::content_id::ContentId;
use pickbox_types::hasher::ContentCheck;
use pickbox_types::name::Name;

use super::secured::{Obstacle, StagedCopy};
use crate::contents::CutCopy;
use crate::contents::live_file::slice_of;
use crate::contents::staging::fits;
use crate::patches::{Tree, each_block};

/// A piece stays in the processor's cache between its read and its write.
const PIECE_BYTES: usize = 256 * 1024;

/// Comparing so many bytes takes about as long as copying one.
pub(crate) const COMPARED_PER_COPIED: u64 = 8;

/// A smaller file is not cloned: that waits for the disk, and makes the next writes to the file slower.
const CLONED_BYTES_MIN: u64 = 1 << 20;

/// The copies of one job may take this part of the host's memory.
const MEMORY_PART: u64 = 4;
/// Each counts as at least this part of that, since it holds a descriptor.
const MEMORY_FILES_MAX: u64 = 256;

/// The copies of one job.
#[derive(Debug)]
pub(crate) struct Copier {
    pub(super) staging: Arc<Dir>,
    /// A number that no other job of this run has.
    job: u64,
    /// The number of names that the job has used.
    names: u64,
    buffer: Vec<u8>,
    is_cancelled: Arc<AtomicBool>,
    /// How much the job has read, as a measure of how long it took.
    pub(super) read_bytes: u64,
    /// The bytes that the copies may take, if they go to memory.
    memory: Option<Allowance>,
}

/// The memory for the copies of a job, in bytes.
#[derive(Debug)]
struct Allowance {
    left: u64,
    whole: u64,
}

impl Copier {
    pub(crate) fn new(staging: Dir, job: u64, is_cancelled: Arc<AtomicBool>) -> Self {
        Self {
            staging: Arc::new(staging),
            job,
            names: 0,
            buffer: vec![0; PIECE_BYTES],
            is_cancelled,
            read_bytes: 0,
            memory: None,
        }
    }

    /// Makes the copies go to memory, so that a writer with a full disk can still send its last changes and hand over.
    pub(crate) fn into_memory(self) -> Self {
        let system = rustix::system::sysinfo();
        let whole = system.totalram.saturating_mul(system.mem_unit.into()) / MEMORY_PART;
        Self { memory: Some(Allowance { left: whole, whole }), ..self }
    }

    pub(super) fn is_cancelled(&self) -> bool {
        self.is_cancelled.load(Ordering::Relaxed)
    }

    /// A free name in staging. A start removes files with such names.
    pub(super) fn new_name(&mut self) -> Name {
        self.names += 1;
        Name::made(format!("t.own.cut.{}.{}", self.job, self.names))
    }

    /// Hands a range of a file to `take`, piece by piece. A cancelled job ends with an arbitrary error, which nobody
    /// reads.
    fn read(
        &mut self,
        file: &File,
        range: Range<u64>,
        mut take: impl FnMut(&[u8], u64) -> std::io::Result<()>,
    ) -> Result<(), Obstacle> {
        for offset in range.clone().step_by(PIECE_BYTES) {
            if self.is_cancelled() {
                return Err(Obstacle::Changed);
            }
            let piece = slice_of(&mut self.buffer, range.end - offset);
            file.read_exact_at(piece, offset)?;
            take(piece, offset)?;
        }
        self.read_bytes += range.end.saturating_sub(range.start);
        Ok(())
    }

    /// Whether the first `size` bytes of a file have this hash.
    pub(super) fn has_content(
        &mut self,
        file: &File,
        size: u64,
        content: ContentId,
    ) -> Result<bool, Obstacle> {
        let mut check = ContentCheck::new(content);
        self.read(file, 0..size, |piece, _| {
            check.update(piece);
            Ok(())
        })?;
        Ok(check.finish().is_ok())
    }

    /// Visits the blocks among the first `size` bytes of a file whose checksums differ from those of a version's `tree`.
    fn each_changed(
        &mut self,
        file: &File,
        size: u64,
        tree: &Tree,
        mut visit: impl FnMut(&mut Self, usize, &[u8]) -> Result<(), Obstacle>,
    ) -> Result<(), Obstacle> {
        self.read_bytes += size / COMPARED_PER_COPIED;
        each_block(file, size, |number, block| match tree.leaf(number).matches(block) {
            _ if self.is_cancelled() => Err(Obstacle::Changed),
            true => Ok(()),
            false => visit(self, number, block),
        })
    }

    /// Whether a file of the tree's size has the tree's version. The first block that differs ends the reading.
    pub(super) fn equals(&mut self, file: &File, tree: &Tree) -> Result<bool, Obstacle> {
        match self.each_changed(file, tree.size(), tree, |_, _, _| Err(Obstacle::Changed)) {
            Err(Obstacle::Changed) => Ok(false),
            other => other.map(|()| true),
        }
    }

    /// Copies the blocks of a file that differ from a tree into a new file, one after the other. Returns their numbers
    /// too.
    pub(super) fn copy_changed(
        &mut self,
        file: &File,
        size: u64,
        tree: &Tree,
    ) -> Result<(Vec<usize>, StagedCopy), Obstacle> {
        let mut numbers = Vec::new();
        let mut copy = self.create()?;
        let mut piece = Vec::new();
        let target = copy.open()?;
        let mut append = |copier: &mut Self, piece: &mut Vec<u8>| {
            let bytes = u64::try_from(piece.len()).unwrap_or(u64::MAX);
            copier.take_room(&copy, bytes)?;
            target.write_all_at(piece, copy.stat.size)?;
            copy.stat.size += bytes;
            piece.clear();
            Ok::<_, Obstacle>(())
        };
        self.each_changed(file, size, tree, |copier, number, block| {
            numbers.push(number);
            piece.extend_from_slice(block);
            if piece.len() < PIECE_BYTES { Ok(()) } else { append(copier, &mut piece) }
        })?;
        append(self, &mut piece)?;
        Ok((numbers, copy))
    }

    /// Clones the first `size` bytes of a file, and returns the processor time of that too. `None` if the file is small,
    /// or cannot be cloned.
    pub(super) fn clone_file(
        &mut self,
        file: &File,
        size: u64,
    ) -> Result<Option<(StagedCopy, Duration)>, Obstacle> {
        if size < CLONED_BYTES_MIN {
            return Ok(None);
        }
        let mut copy = self.create()?;
        let target = copy.open()?;
        let Some(clone_time) = target.timed_clone_from(file) else { return Ok(None) };
        // The file may have grown since `size` was read.
        target.resize(size)?;
        copy.stat = target.stat()?;
        Ok(Some((copy, clone_time)))
    }

    /// Copies the first `size` bytes of a file. Overwriting a `former` copy is quicker than filling a new one.
    pub(super) fn copy(
        &mut self,
        file: &File,
        size: u64,
        former: Option<StagedCopy>,
    ) -> Result<StagedCopy, Obstacle> {
        let mut copy = former.map_or_else(|| self.create(), Ok)?;
        self.update(&mut copy, file, size, 0..size)?;
        Ok(copy)
    }

    /// Makes an empty copy.
    pub(super) fn create(&mut self) -> Result<StagedCopy, Obstacle> {
        let (stat, place) = if self.memory.is_some() {
            let file = File::in_memory()?;
            (file.stat()?, CutCopy::Memory(Arc::new(file)))
        } else {
            let name = self.new_name();
            (self.staging.create_anew(&name)?.stat()?, CutCopy::Staged(name))
        };
        Ok(StagedCopy { stat, staging: self.staging.clone(), place })
    }

    /// Fails if there is no room for a copy to grow by so many bytes. On the disk a reserve has to stay, so that copies
    /// do not fill it for the service and the daemon.
    fn take_room(&mut self, copy: &StagedCopy, bytes: u64) -> Result<(), Obstacle> {
        match (&copy.place, &mut self.memory) {
            (CutCopy::Memory(_), Some(Allowance { left, whole })) => {
                // The minimum also limits the number of copies in memory, each of which keeps a descriptor open.
                let counted = bytes.max(*whole / MEMORY_FILES_MAX);
                *left = left.checked_sub(counted).ok_or(Obstacle::NoRoom(bytes))?;
                Ok(())
            }
            _ if fits(bytes, free_bytes(&self.staging)?) => Ok(()),
            _ => Err(Obstacle::NoRoom(bytes)),
        }
    }

    /// Gives a copy this size, and this range of a file's bytes. Zeros are not written where the copy has them already,
    /// so a sparse file needs room only for its data.
    pub(super) fn update(
        &mut self,
        copy: &mut StagedCopy,
        file: &File,
        size: u64,
        range: Range<u64>,
    ) -> Result<(), Obstacle> {
        let target = copy.open()?;
        let former_size = copy.stat.size;
        let more = file.sparse_bytes().unwrap_or(size).saturating_sub(former_size);
        self.take_room(copy, more)?;
        target.resize(size)?;
        self.read(file, range, |piece, offset| {
            if !is_zeros(piece) {
                target.write_all_at(piece, offset)
            } else if offset < former_size {
                // Former bytes have to be overwritten. Punching a hole instead would make ext4 first write them to the
                // disk.
                let mut present = vec![0; piece.len()];
                target.read_exact_at(&mut present, offset)?;
                if is_zeros(&present) { Ok(()) } else { target.write_all_at(piece, offset) }
            } else {
                Ok(())
            }
        })?;
        copy.stat = target.stat()?;
        Ok(())
    }
}

fn is_zeros(bytes: &[u8]) -> bool {
    const ZEROS: [u8; 4096] = [0; 4096];
    bytes.chunks(ZEROS.len()).all(|page| ZEROS.starts_with(page))
}
