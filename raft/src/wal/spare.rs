//! Prepares the next segment, and recycles or deletes obsolete ones.
//!
//! The first sync of a block that is only reserved has to write the file system's metadata too.
//! That slows a small batch down, so zeros are written ahead of small batches. A large
//! batch hardly notices it, and zeros would double the bytes of a burst.

use pickbox_raft_core::ids::Index;

use super::segment::{self, DIRECTORY, RECORDS_FROM, Segment, UNFINISHED};
use super::{Options, Wal, WalError};
use crate::disk::{Disk, DiskFile};

/// Zeros written between two syncs while a segment is prepared. A batch that arrives meanwhile
/// waits no longer than that.
const STEP_BYTES: u32 = 1024 * 1024;
/// Batches up to this size get written blocks.
const SMALL_BATCH_BYTES: u32 = 64 * 1024;
/// Zeros written ahead of small batches in one step.
const AHEAD_BYTES: u32 = 4 * SMALL_BATCH_BYTES;

/// Whether there is more to prepare or to drop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Maintained {
    /// Call again when there is time.
    More,
    /// Nothing to do until the next batch.
    Idle,
}

/// The next segment.
#[derive(Debug)]
pub(super) enum Spare<F> {
    /// Not begun.
    Missing,
    /// Filled up to `done`, with zeros or with old records.
    Filling { file: F, done: u32, length: u32 },
    /// Complete and named, without records.
    Ready(Segment<F>),
}

impl<F> Spare<F> {
    pub(super) fn bytes(&self) -> u64 {
        match self {
            Self::Missing => 0,
            Self::Filling { length, .. } => u64::from(*length),
            Self::Ready(segment) => u64::from(segment.length),
        }
    }
}

/// The nonce of a new segment. It differs from all others of this opening, and the seed is random.
fn nonce(options: &Options, number: u32) -> u64 {
    const ODD: u64 = 0x9e37_79b9_7f4a_7c15;
    options.nonce_seed ^ u64::from(number).wrapping_mul(ODD)
}

impl<D: Disk> Wal<D> {
    /// Does one short step to prepare the next segment or to delete an obsolete one. Call it when
    /// there is time, after the acknowledgements.
    ///
    /// # Errors
    /// [`WalError::Full`]: the next segment could not be prepared; the log works until the current
    /// one is full. After any other error the log has stopped.
    pub fn maintain(&mut self) -> Result<Maintained, WalError> {
        self.guarded(|wal| match wal.first_obsolete() {
            // The record that makes a segment obsolete must be durable before the segment is
            // deleted. Also, a second empty segment must not appear before the first has durable
            // records.
            _ if wal.durable_before != wal.next_sequence => Ok(Maintained::Idle),
            Some(number) => wal.drop_segment(number),
            None if wal.zero_ahead()? => Ok(Maintained::More),
            None => wal.prepare(),
        })
    }

    /// Writes zeros behind the last record if the next small batch may need them, and returns
    /// whether it did.
    fn zero_ahead(&mut self) -> Result<bool, WalError> {
        let Some(segment) = self.segments.values_mut().next_back() else { return Ok(false) };
        // From a page of its own, so that no record is written again.
        let from = segment.written.max(self.offset.next_multiple_of(RECORDS_FROM));
        let is_needed = self.last_batch_bytes <= u64::from(SMALL_BATCH_BYTES)
            && from < segment.length.min(self.offset + SMALL_BATCH_BYTES);
        if !is_needed {
            return Ok(false);
        }
        let bytes = AHEAD_BYTES.min(segment.length - from);
        segment.written = from + bytes;
        segment.file.write_zeros(from.into(), bytes.into())?;
        self.counters.zeroed_bytes += u64::from(bytes);
        self.counters.maintenance_syncs += 1;
        // The file has records, so after any failed sync the log must stop.
        segment.file.sync_data().map_err(WalError::Disk)?;
        Ok(true)
    }

    pub(super) fn first_obsolete(&self) -> Option<u32> {
        let (number, _) = self.segments.first_key_value()?;
        (*number < self.keep_from).then_some(*number)
    }

    /// Removes the oldest segment from the log. This is durable before the next one is removed, so
    /// that the segments on disk never have a gap.
    pub(super) fn drop_segment(&mut self, number: u32) -> Result<Maintained, WalError> {
        let Some(segment) = self.segments.remove(&number) else { return Ok(Maintained::Idle) };
        let length = segment.length;
        let recycle = matches!(self.spare, Spare::Missing)
            && length == self.options.segment_bytes
            && number >= self.erasure.clean_from;
        if recycle {
            // Its records have the old nonce, so the new segment ignores them.
            self.disk.rename(&segment::path(number), UNFINISHED).map_err(WalError::Disk)?;
            self.spare = Spare::Filling { file: segment.file, done: length, length };
        } else {
            self.disk.remove(&segment::path(number)).map_err(WalError::Disk)?;
        }
        self.sync_directory()?;
        Ok(Maintained::More)
    }

    /// Does one step to prepare the next segment.
    fn prepare(&mut self) -> Result<Maintained, WalError> {
        match std::mem::replace(&mut self.spare, Spare::Missing) {
            Spare::Ready(segment) => {
                self.spare = Spare::Ready(segment);
                return Ok(Maintained::Idle);
            }
            Spare::Missing => {
                let file = self.disk.create(UNFINISHED)?;
                let length = self.options.segment_bytes;
                self.spare = if self.give_up_if_full(file.allocate(length.into()))? {
                    self.counters.maintenance_syncs += 1;
                    self.give_up_if_full(file.sync_data())?;
                    Spare::Ready(Segment { written: 0, ..self.finish(&file, length)? })
                } else {
                    Spare::Filling { file, done: 0, length }
                };
            }
            Spare::Filling { file, done, length } if done < length => {
                let step = STEP_BYTES.min(length - done);
                self.give_up_if_full(file.write_zeros(u64::from(done), u64::from(step)))?;
                self.counters.zeroed_bytes += u64::from(step);
                self.counters.maintenance_syncs += 1;
                self.give_up_if_full(file.sync_data())?;
                self.spare = Spare::Filling { file, done: done + step, length };
            }
            Spare::Filling { file, length, .. } => {
                self.spare = Spare::Ready(self.finish(&file, length)?);
            }
        }
        Ok(Maintained::More)
    }

    /// Removes a file that could not be filled, because others may need its space.
    fn give_up_if_full<T>(&mut self, result: crate::disk::DiskResult<T>) -> Result<T, WalError> {
        if result.as_ref().is_err_and(crate::disk::DiskError::is_full) {
            self.disk.remove(UNFINISHED).map_err(WalError::Disk)?;
        }
        Ok(result?)
    }

    fn finish(&mut self, file: &D::File, length: u32) -> Result<Segment<D::File>, WalError> {
        let number = self.segments.last_key_value().map_or(1, |(last, _)| last + 1);
        let nonce = nonce(&self.options, number);
        segment::write_header(file, number, nonce, length)?;
        self.counters.maintenance_syncs += 1;
        self.give_up_if_full(self.disk.rename(UNFINISHED, &segment::path(number)))?;
        self.sync_directory()?;
        // Opened anew, so that errors name the file as it is called now.
        let file = self.disk.open(&segment::path(number))?;
        Ok(Segment { number, nonce, length, written: length, head_last: Index::ZERO, file })
    }

    pub(super) fn sync_directory(&mut self) -> Result<(), WalError> {
        self.counters.maintenance_syncs += 1;
        self.disk.sync_dir(DIRECTORY).map_err(WalError::Disk)
    }

    /// Returns the next segment, and prepares it first if that was not done.
    pub(super) fn take_spare(&mut self) -> Result<Segment<D::File>, WalError> {
        while !matches!(self.spare, Spare::Ready(_)) {
            self.prepare()?;
        }
        match std::mem::replace(&mut self.spare, Spare::Missing) {
            Spare::Ready(segment) => Ok(segment),
            Spare::Missing | Spare::Filling { .. } => Err(WalError::NotFound),
        }
    }
}
