//! Disk space for partial files.
//!
//! The length of a long content says little, since it may be mostly holes. So it gets its space as its list of chunks
//! arrives. If its length does not fit, nothing is requested until the whole list shows that its data does.

use std::time::Duration;

use pickbox_fs::free_bytes;

use super::ContentWorker;
use super::assembly::{Assembly, SpaceState};
use super::search::Prefill;
use crate::contents::PIECE_BYTES_U64;
use crate::contents::chunks::Chunk;
use crate::contents::machine::{Done, PullFailure, PullKey};
use crate::contents::staging::{LEFT_BYTES, Partial, Reservation, fits};

/// A content up to this length is reserved whole, with any holes.
const WHOLE_BYTES_MAX: u64 = 8 * 1024 * 1024;

impl ContentWorker {
    /// Whether so many more bytes may come in.
    pub(super) fn has_space(&self, bytes: u64) -> bool {
        fits(bytes, free_bytes(&self.parts.staging).unwrap_or(u64::MAX))
    }

    /// Tries something that needs so many bytes. If the disk is full, the remnants go, and the history makes room for
    /// the next attempt.
    fn with_space<T>(
        &mut self,
        bytes: u64,
        attempt: impl Fn(&Self) -> Result<T, PullFailure>,
    ) -> Result<T, PullFailure> {
        let mut result = attempt(self);
        if let (Err(PullFailure::NoSpace), Some(_)) = (&result, self.remnants.deadline()) {
            self.remnants.expire(&self.parts.staging, Duration::MAX);
            result = attempt(self);
        }
        if let Err(PullFailure::NoSpace) = result {
            self.parts.history.note_refusal(bytes);
            self.parts.history.make_room(bytes.saturating_add(LEFT_BYTES));
        }
        result
    }

    /// Tells the history if a write has failed in the middle of a content of this size.
    pub(super) fn write_failed(&self, size: u64, reason: PullFailure) {
        if reason == PullFailure::NoSpace {
            self.parts.history.note_refusal(size);
        }
    }

    fn require_space(&mut self, bytes: u64) -> Result<(), PullFailure> {
        self.with_space(bytes, |worker| {
            worker.has_space(bytes).then_some(()).ok_or(PullFailure::NoSpace)
        })
    }

    pub(super) fn create_partial(
        &mut self,
        pull: PullKey,
        size: u64,
        reservation: Reservation,
    ) -> Result<Partial, PullFailure> {
        let mut partial = self.with_space(reservation.bytes(size), |worker| {
            Partial::create_with(&worker.parts.staging, pull, size, reservation)
        })?;
        partial.write_for(self.machine.zone_of(pull));
        Ok(partial)
    }

    /// Creates the file for a content of which only the length is known.
    pub(super) fn create_pulled(
        &mut self,
        pull: PullKey,
        size: u64,
    ) -> Result<(Partial, SpaceState), PullFailure> {
        if size <= WHOLE_BYTES_MAX {
            // A single piece follows at once, and its write reports a full disk as soon.
            let reservation = if size <= PIECE_BYTES_U64 {
                Reservation::Sparse(size)
            } else {
                Reservation::Whole
            };
            return Ok((self.create_partial(pull, size, reservation)?, SpaceState::Reserved));
        }
        let space = if self.has_space(size) { SpaceState::ByChunk } else { SpaceState::AwaitsList };
        Ok((self.create_partial(pull, size, Reservation::Sparse(0))?, space))
    }

    /// Takes a page of the list of a pull, unless the disk has no room for what is listed.
    pub(super) fn take_page(&mut self, pull: PullKey, page: Vec<Chunk>) -> Option<Done> {
        let assembly = self.assemblies.get_mut(&pull)?;
        let is_last = page.last()?.end() == assembly.partial.size();
        assembly.unsearched_bytes += page.iter().map(Chunk::disk_bytes).sum::<u64>();
        assembly.chunks.extend(page);
        if is_last && assembly.space == SpaceState::AwaitsList {
            assembly.space = SpaceState::ByChunk;
        }
        // A remnant or a clone has most of its space already.
        if assembly.space != SpaceState::ByChunk || assembly.search.prefill != Prefill::Nothing {
            return None;
        }
        let needed = assembly.unsearched_bytes;
        let reason = self.require_space(needed).err()?;
        self.abandon(pull);
        Some(Done::PullFailed { pull, reason })
    }

    /// Reserves the rest of a content if a piece at `offset` comes without a list.
    pub(super) fn reserve_unlisted(
        &mut self,
        pull: PullKey,
        offset: u64,
    ) -> Result<(), PullFailure> {
        let Some(Assembly { partial, chunks, space, .. }) = self.assemblies.get_mut(&pull) else {
            return Ok(());
        };
        let rest = chunks.last().map_or(0, Chunk::end)..partial.size();
        if !rest.contains(&offset)
            || std::mem::replace(space, SpaceState::Reserved) == SpaceState::Reserved
        {
            return Ok(());
        }
        self.require_space(rest.end - rest.start)?;
        self.assemblies.get(&pull).map_or(Ok(()), |it| it.partial.reserve_range(&rest))
    }
}
