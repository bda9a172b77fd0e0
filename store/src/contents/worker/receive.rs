//! The files of pulls: begins them, fills them from peers and from this disk, and hands them on when they are whole.

use std::time::Duration;

use pickbox_raft_core::ids::NodeId;
use pickbox_types::content_id::ContentId;

use super::ContentWorker;
use super::assembly::{Assembly, SpaceState};
use super::jobs::{FinishSource, Finishing};
use super::search::{ChunkLookup, ChunkSearch, Prefill};
use super::spares::Spare;
use crate::contents::PIECE_BYTES_U64;
use crate::contents::chunks::{Chunk, PAGE_CHUNKS_MAX};
use crate::contents::live_file::slice_of;
use crate::contents::machine::{Done, Durability, Input, PullFailure, PullKey};
use crate::contents::remnants::{RESUME_WAIT, SUCCESSOR_WAIT};
use crate::contents::staging::{Partial, failure, staged_name};

/// A search waits for the list of a content that is at most so many times larger: that may be its former version.
const BASIS_FACTOR_MAX: u64 = 4;
/// A smaller file is copied faster than a clone of it is read from the disk.
const CLONED_BYTES_MIN: u64 = 256 * 1024;

impl ContentWorker {
    /// Creates the partial file of a pull. Only its list tells which remnant fits; without room for both, the size must.
    pub(super) fn begin(&mut self, pull: PullKey, size: u64) -> Option<Done> {
        let mut search = ChunkSearch::new(pull, size);
        let is_tight = self.remnants.deadline().is_some() && !self.has_space(size);
        let remnant = if is_tight { self.remnants.take(size) } else { None };
        search.prefill = if remnant.is_some() { Prefill::Remnant } else { Prefill::Nothing };
        let partial = match remnant {
            Some(name) => Partial::take(&self.parts.staging, pull, &name, size)
                .map(|it| (it, SpaceState::Reserved)),
            None => self.create_pulled(pull, size),
        };
        match partial {
            Ok((partial, space)) => {
                let mut assembly = Assembly::new(partial, search);
                assembly.space = space;
                self.assemblies.insert(pull, assembly).and(None)
            }
            Err(reason) => Some(Done::PullFailed { pull, reason }),
        }
    }

    pub(super) fn write(
        &mut self,
        pull: PullKey,
        offset: u64,
        bytes: &[u8],
        from: NodeId,
    ) -> Option<Done> {
        let reserved = self.reserve_unlisted(pull, offset);
        let assembly = self.assemblies.get_mut(&pull)?;
        // The path of an offered file, and so its zone, is only known after its pull has begun.
        assembly.partial.write_for(self.machine.zone_of(pull));
        let reason = reserved.and_then(|()| assembly.write(offset, bytes, Some(from))).err()?;
        let size = assembly.partial.size();
        self.abandon(pull);
        self.write_failed(size, reason);
        Some(Done::PullFailed { pull, reason })
    }

    pub(super) fn suspend(&mut self, pull: PullKey) {
        if !self.leave_remnant(pull, self.now() + RESUME_WAIT) {
            self.abandon(pull);
        }
    }

    pub(super) fn supersede(&mut self, pull: PullKey) {
        let expires = self.now() + SUCCESSOR_WAIT;
        self.remnants.shorten(pull, expires);
        if !self.leave_remnant(pull, expires) {
            self.remove_partials(pull);
        }
    }

    pub(super) fn supersede_staged(&mut self, content: ContentId) {
        let (staging, expires) = (&self.parts.staging, self.now() + SUCCESSOR_WAIT);
        if let Some(name) = staged_name(content).filter(|name| staging.look(name).surely_exists()) {
            self.remnants.keep(staging, &name, None, expires);
        }
    }

    /// Ends a pull, and keeps what has arrived. False if that is nothing.
    fn leave_remnant(&mut self, pull: PullKey, expires: Duration) -> bool {
        let mut begun = self.assemblies.extract_if(pull..=pull, |_, assembly| !assembly.is_empty());
        let mut whole = self.finishing.extract_if(.., |finishing| finishing.key == pull);
        let partial =
            begun.next().map(|(_, it)| it.partial).or_else(|| whole.next().map(|it| it.partial));
        let Some(partial) = partial else { return false };
        self.remnants.keep(&self.parts.staging, partial.name(), Some(pull), expires);
        true
    }

    /// Replaces the empty file of a pull with a remnant or a spare that has some of its chunks.
    fn resume(
        &mut self,
        pull: PullKey,
        assembly: &mut Assembly,
        buffer: &mut [u8],
    ) -> Result<(), PullFailure> {
        let (size, chunks) = (assembly.partial.size(), &assembly.chunks);
        if let Some(name) = self.remnants.take_with(&self.parts.staging, size, chunks, buffer) {
            let file = self.parts.staging.open_ours(&name).map_err(failure)?;
            assembly.partial.resume(&self.parts.staging, &name, file)?;
            assembly.search.prefill = Prefill::Remnant;
        } else if let Some(Spare { name, file, content }) =
            self.take_spare(pull, size, chunks, buffer)
        {
            assembly.partial.resume(&self.parts.staging, &name, file)?;
            assembly.search.prefill = Prefill::Spare(content);
        }
        Ok(())
    }

    /// Does a step for the pulls that have work, for about two pieces in all. Usually the shortest comes first.
    /// Returns whether there was any work.
    pub(super) fn assemble(&mut self) -> bool {
        let now = self.now();
        let has_work = |pull, it: &Assembly| {
            self.may_search(pull, it, now) || it.can_advance() || it.finish.is_some()
        };
        let ready = self.assemblies.iter().filter(|(pull, assembly)| has_work(**pull, assembly));
        let mut ready: Vec<_> = ready.map(|(pull, assembly)| (assembly.rest(), *pull)).collect();
        ready.sort_by_cached_key(|(rest, pull)| (!self.machine.zone_of(*pull).is_service(), *rest));
        let mut budget = 2 * PIECE_BYTES_U64;
        if self.turns.is_multiple_of(4) {
            ready.reverse();
        }
        for &(rest, pull) in &ready {
            self.step_assembly(pull, now);
            budget = budget.saturating_sub(rest);
            if budget == 0 {
                break;
            }
        }
        !ready.is_empty()
    }

    /// When the next paused search goes on.
    pub(super) fn search_deadline(&self, now: Duration) -> Option<Duration> {
        let ends = self.assemblies.values().filter_map(|assembly| assembly.search.paused_until);
        ends.filter(|end| *end > now).min()
    }

    fn may_search(&self, pull: PullKey, assembly: &Assembly, now: Duration) -> bool {
        let Assembly { search, chunks, .. } = assembly;
        search.next_chunk < chunks.len()
            && assembly.space != SpaceState::AwaitsList
            && search.paused_until.is_none_or(|end| end <= now)
            && (search.next_chunk > 0 || !self.awaits_donor(pull, assembly))
            && !self.lists.is_listing_offer_like(assembly.partial.size(), chunks)
    }

    /// Whether a content that probably has the chunks of a pull will be in the index soon: its former version, or a
    /// similar one that the same peer is sending.
    fn awaits_donor(&self, pull: PullKey, assembly: &Assembly) -> bool {
        let size = assembly.partial.size();
        let begun = self.assemblies.iter().filter(|(_, other)| other.search.next_chunk > 0);
        let begun = begun.map(|(key, other)| (*key, &other.partial, &other.chunks));
        let whole = self.finishing.iter().map(|other| (other.key, &other.partial, &other.chunks));
        let mut listed = self.lists.basis_sizes().chain(self.parts.chunks.unwritten_sizes());
        listed.any(|other| other / BASIS_FACTOR_MAX <= size)
            || begun.chain(whole).any(|(key, partial, chunks)| {
                are_similar((partial.size(), chunks), (size, &assembly.chunks))
                    && matches!((key, pull), (PullKey::Offer { origin, .. }, PullKey::Offer { origin: own, .. }) if origin == own)
            })
    }

    /// Whether the node that offered a short content is sending another of about its size. That one needs nothing but the
    /// link, which the answer to the first offer needs too.
    pub(super) fn expects_one_like(&self, whole: &Finishing) -> bool {
        let PullKey::Offer { origin, .. } = whole.key else { return false };
        let size = whole.partial.size();
        size <= PIECE_BYTES_U64
            && self.machine.has_fast_link(origin)
            && self.assemblies.iter().any(|(key, other)| {
                matches!(key, PullKey::Offer { origin: same, .. } if *same == origin)
                    && other.partial.size() <= 2 * size
                    && self.machine.zone_of(whole.key).covers(self.machine.zone_of(*key))
                    && other.search.next_chunk >= other.chunks.len().max(1)
            })
    }

    fn step_assembly(&mut self, pull: PullKey, now: Duration) {
        let Some(mut assembly) = self.assemblies.remove(&pull) else { return };
        assembly.partial.write_for(self.machine.zone_of(pull));
        let results = self.with_buffer(|worker, buffer| {
            // Hashing catches up first. Then the chunks that the search copies need not be read back.
            let may_search = !assembly.can_advance() && worker.may_search(pull, &assembly, now);
            let searched =
                may_search.then(|| worker.search(pull, &mut assembly, buffer)).transpose()?;
            let found = assembly.copy_repeats(buffer)?;
            worker.counts.reused += found;
            let copied = (found > 0).then(|| Done::Searched { pull, found, missing: Vec::new() });
            let damaged =
                assembly.hash(buffer)?.map(|(range, sender)| Done::Damaged { pull, range, sender });
            Ok([searched, copied, damaged])
        });
        match (&results, assembly.finish) {
            (Err(reason), _) => {
                let size = assembly.partial.size();
                assembly.partial.remove(&self.parts.staging);
                // Its blocks must be free before the history measures what is left.
                drop(assembly);
                self.write_failed(size, *reason);
            }
            (Ok(_), Some((expect, durability))) if assembly.rest() == 0 => {
                let Assembly { partial, chunks, .. } = assembly;
                let origin = FinishSource::Peers;
                let durability = if partial.is_reused() { Durability::Synced } else { durability };
                self.finishing.push(Finishing {
                    key: pull,
                    partial,
                    chunks,
                    expect,
                    durability,
                    origin,
                });
            }
            (Ok(_), _) => drop(self.assemblies.insert(pull, assembly)),
        }
        let results =
            results.unwrap_or_else(|reason| [Some(Done::PullFailed { pull, reason }), None, None]);
        for done in results.into_iter().flatten() {
            if let (Done::Damaged { .. }, Some(assembly)) = (&done, self.assemblies.get_mut(&pull))
            {
                assembly.finish = None;
            }
            self.input(Input::Done(done), &[]);
        }
    }

    /// Looks for the next chunks, until two pieces are read or the page ends.
    fn search(
        &mut self,
        pull: PullKey,
        assembly: &mut Assembly,
        buffer: &mut [u8],
    ) -> Result<Done, PullFailure> {
        if assembly.search.next_chunk == 0 && assembly.is_empty() {
            self.resume(pull, assembly, buffer)?;
        }
        if assembly.search.places.is_empty() {
            let page =
                assembly.chunks.iter().skip(assembly.search.next_chunk).take(PAGE_CHUNKS_MAX);
            let count = page.len();
            assembly.search.places = self
                .parts
                .chunks
                .read(|tables| page.map(|chunk| tables.places(chunk.id)).collect());
            assembly.search.places.resize(count, Vec::new());
        }
        let (mut found, mut missing, mut read) = (0, Vec::new(), 0);
        while read < 2 * PIECE_BYTES_U64
            && let Some(places) = assembly.search.places.front()
            && let Some(&chunk) = assembly.chunks.get(assembly.search.next_chunk)
        {
            if matches!(assembly.search.prefill, Prefill::Remnant | Prefill::Spare(_))
                || !places.is_empty()
            {
                read += u64::from(chunk.len);
            }
            match self.copy_chunk(assembly, &chunk, slice_of(buffer, chunk.len.into()))? {
                Some(true) => found += u64::from(chunk.len),
                Some(false) => missing.extend(assembly.repeats.lacks(chunk).then(|| chunk.range())),
                None => break,
            }
            assembly.search.places.pop_front();
            assembly.search.next_chunk += 1;
            assembly.unsearched_bytes -= chunk.disk_bytes();
        }
        assembly.reserve(&missing)?;
        self.counts.reused += found;
        Ok(Done::Searched { pull, found, missing })
    }

    /// Brings a chunk from this disk into the partial file. Returns whether it is there; `None` if the search pauses.
    fn copy_chunk(
        &self,
        assembly: &mut Assembly,
        chunk: &Chunk,
        bytes: &mut [u8],
    ) -> Result<Option<bool>, PullFailure> {
        let mut is_found = || {
            assembly.partial.file().read_exact_at(bytes, chunk.offset).is_ok()
                && chunk.matches(bytes)
        };
        // A listed chunk is not read here: it is checked when it is hashed, and requested then if it is damaged.
        let is_in_place = match assembly.search.prefill {
            Prefill::Nothing => false,
            Prefill::Remnant => is_found(),
            // The index may lack the list, and has only one offset of a chunk that repeats.
            Prefill::Spare(basis) => assembly.search.is_listed_in(basis, chunk) || is_found(),
            Prefill::Clone(basis) => assembly.search.is_listed_in(basis, chunk),
        };
        if is_in_place {
            assembly.note(chunk.range(), None);
            return Ok(Some(true));
        }
        let may_clone = assembly.is_empty() && assembly.partial.size() >= CLONED_BYTES_MIN;
        match assembly.search.read(chunk, bytes, self.now(), |content| self.open_donor(content)) {
            // The first chunk found is in the same place in both files, so probably most are.
            ChunkLookup::Read(donor, (basis, offset))
                if may_clone && offset == chunk.offset && !self.damaged.has_bad_blocks(basis) =>
            {
                if assembly.partial.rebase(donor.file())? {
                    assembly.search.prefill = Prefill::Clone(basis);
                    assembly.note(chunk.range(), None);
                    return Ok(Some(true));
                }
            }
            ChunkLookup::Read(..) => {}
            ChunkLookup::Missing => return Ok(Some(false)),
            ChunkLookup::Paused => return Ok(None),
        }
        assembly.write(chunk.offset, bytes, None).map(|()| Some(true))
    }
}

/// Whether two contents, given by size and first chunks, probably have most chunks in common. Their heads may differ.
fn are_similar((size, chunks): (u64, &[Chunk]), (other_size, others): (u64, &[Chunk])) -> bool {
    let is_near = size.max(other_size) / 2 <= size.min(other_size);
    (size, chunks.first()) == (other_size, others.first())
        || is_near
            && chunks.get(2).is_some_and(|third| others.iter().take(4).any(|it| it.id == third.id))
}
