//! Removes the bytes of compacted entries from the disk.
//!
//! Compaction leaves them in three places: in the current segment, in older ones that also have later entries, and in
//! recycled files, behind the records of their new use. So the log continues in a new file, and deletes all earlier
//! ones, without recycling, once a compaction has made them obsolete.

use pickbox_raft_core::ids::Index;

use super::segment::{self, UNFINISHED};
use super::spare::Spare;
use super::{Wal, WalError};
use crate::disk::Disk;

/// The newest request to erase entries.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Erasure {
    /// The last entry that is to go.
    through: Index,
    /// The first segment that never held any of them.
    pub(super) clean_from: u32,
}

impl<D: Disk> Wal<D> {
    /// Begins to erase the entries up to `through`, and returns whether no file of the log has them any more. That takes
    /// a compaction of all entries that the log has at the first call, and [`Wal::maintain`].
    ///
    /// # Errors
    /// [`WalError::Full`]: there is no space for a new segment; call this again. After any other error the log has
    /// stopped.
    pub fn erase(&mut self, through: Index) -> Result<bool, WalError> {
        // If those entries were truncated since, no compaction of an idle log would reach them.
        let clean = self.segments.get(&self.erasure.clean_from);
        let is_cut = clean.is_some_and(|clean| clean.head_last > self.last().index);
        if through > self.erasure.through || is_cut {
            if !self.is_synced() || self.last().index < through {
                return Ok(false);
            }
            let clean_from = self.guarded(Self::begin_clean_segment)?;
            self.erasure = Erasure { through, clean_from };
        }
        Ok(self.segments.keys().next().is_some_and(|first| *first >= self.erasure.clean_from))
    }

    /// Continues the log in a file that was never used, and returns its number.
    fn begin_clean_segment(&mut self) -> Result<u32, WalError> {
        let used = match std::mem::replace(&mut self.spare, Spare::Missing) {
            Spare::Missing => None,
            Spare::Filling { .. } => Some(UNFINISHED.to_owned()),
            Spare::Ready(spare) => Some(segment::path(spare.number)),
        };
        if let Some(path) = used {
            self.disk.remove(&path).map_err(WalError::Disk)?;
            self.sync_directory()?;
        }
        let clean = self.take_spare()?;
        let number = clean.number;
        self.spare = Spare::Ready(clean);
        if self.base() == self.last() {
            // No compaction will follow, since there is no entry.
            self.keep_from = number;
        }
        self.rotate()?;
        self.flush()?;
        self.sync_written()?;
        Ok(number)
    }
}
