//! Long reads, done piece by piece between messages. And the end of each content: it is synced and named, and the
//! protocol hears of it.

use std::time::Duration;

use pickbox_types::content_id::{ContentId, INLINE_BYTES_MAX};

use super::content_file::{ContentFile, offer_over};
use super::syncs::sync_all;
use super::{ContentWorker, TurnResult};
use crate::contents::chunks::Chunk;
use crate::contents::live_file::{ReadError, read_exact, slice_of};
use crate::contents::machine::{Done, Durability, Input, PullFailure, PullKey};
use crate::contents::message::Source;
use crate::contents::remnants::SUCCESSOR_WAIT;
use crate::contents::staging::{Partial, failure, remove_staged};
use crate::contents::{PIECE_BYTES_U64, Ticket};

/// A long read.
#[derive(Debug)]
pub(super) enum ReadJob {
    /// Reads a file for its hash and its chunks.
    List { source: Source, size: u64 },
    /// Makes the private copy of an offered file.
    Snapshot { ticket: Ticket, size: u64 },
    /// The same for an SQLite database, from the time `due` on.
    Database { ticket: Ticket, size: u64, due: Duration },
    /// Copies a file of this node into staging.
    Copy {
        key: PullKey,
        source: ContentFile,
        state: CopyState,
        expect: Option<ContentId>,
        durability: Durability,
    },
}

/// Whether the copy has its bytes already.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CopyState {
    Empty,
    Cloned,
}

/// The source of a whole content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FinishSource {
    Peers,
    ThisNode,
}

/// A whole content that still needs its name.
#[derive(Debug)]
pub(super) struct Finishing {
    pub(super) key: PullKey,
    pub(super) partial: Partial,
    /// Its list, as far as a peer sent one.
    pub(super) chunks: Vec<Chunk>,
    pub(super) expect: Option<ContentId>,
    pub(super) durability: Durability,
    pub(super) origin: FinishSource,
}

/// The named content and its size, or why it has no name.
type Published = Result<(ContentId, u64), PullFailure>;

impl ReadJob {
    pub(super) fn copy(
        key: PullKey,
        source: ContentFile,
        cloned: bool,
        expect: Option<ContentId>,
        durability: Durability,
    ) -> Self {
        let state = if cloned { CopyState::Cloned } else { CopyState::Empty };
        Self::Copy { key, source, state, expect, durability }
    }

    pub(super) fn is_copy_of(&self, pull: PullKey) -> bool {
        matches!(self, Self::Copy { key, .. } if *key == pull)
    }

    /// The transfer that waits for it.
    fn transfer(&self) -> PullKey {
        match *self {
            Self::List { source: Source::Offer(id), .. } => PullKey::Own(id.ticket),
            Self::List { source: Source::Content(content), .. } => PullKey::Content(content),
            Self::Snapshot { ticket, .. } | Self::Database { ticket, .. } => PullKey::Own(ticket),
            Self::Copy { key, .. } => key,
        }
    }

    /// When it may begin.
    pub(super) fn due(&self) -> Duration {
        if let Self::Database { due, .. } = self { *due } else { Duration::ZERO }
    }

    fn size(&self) -> u64 {
        match self {
            Self::List { size, .. } | Self::Snapshot { size, .. } | Self::Database { size, .. } => {
                *size
            }
            Self::Copy { source, .. } => source.size(),
        }
    }
}

impl ContentWorker {
    /// Reads about one piece: of one long job, or of several short ones. Returns whether there was a job.
    pub(super) fn read_next_piece(&mut self) -> bool {
        let mut read = 0;
        while read < PIECE_BYTES_U64
            && let Some(size) = self.step_next_job()
        {
            read += size.clamp(INLINE_BYTES_MAX, PIECE_BYTES_U64);
        }
        read > 0
    }

    /// Reads one piece for one job, and returns the size of its file. The oldest job and the shortest take turns, so that
    /// small files do not wait behind a large one, and the large one does not wait for ever. In half of the turns, the jobs
    /// of services come first.
    fn step_next_job(&mut self) -> Option<u64> {
        let (prefers_short, prefers_services) = (self.turns % 2 == 1, self.turns % 4 >= 2);
        let rank = |job: &ReadJob| {
            let yields = prefers_services && !self.machine.zone_of(job.transfer()).is_service();
            (yields, prefers_short.then(|| job.size()))
        };
        let now = self.now();
        let ready = self.jobs.iter().enumerate().filter(|(_, job)| job.due() <= now);
        let (at, _) = ready.min_by_key(|(_, job)| rank(job))?;
        let size = self.jobs.get(at)?.size();
        let job = self.jobs.remove(at);
        if self.step_job(&job) {
            self.jobs.insert(at.min(self.jobs.len()), job);
        }
        Some(size)
    }

    /// Returns whether more is to be read.
    fn step_job(&mut self, job: &ReadJob) -> bool {
        match *job {
            ReadJob::List { source, .. } => self.step_list(source),
            ReadJob::Snapshot { ticket, .. } => {
                if let Some(done) = self.step_snapshot(ticket) {
                    self.input(Input::Done(done), &[]);
                }
                self.snapshots.contains_key(&ticket)
            }
            ReadJob::Database { ticket, .. } => {
                if let Some(done) = self.step_database_copy(ticket) {
                    self.input(Input::Done(done), &[]);
                }
                self.database_copies.contains_key(&ticket)
            }
            ReadJob::Copy { key, ref source, state, expect, durability } => {
                let Some(mut partial) = self.partials.remove(&key) else { return false };
                match self.with_buffer(|_, buffer| copy_slice(&mut partial, source, state, buffer))
                {
                    Ok(TurnResult::Worked) => {
                        self.partials.insert(key, partial);
                        return true;
                    }
                    Ok(_) => {
                        let (chunks, origin) = (Vec::new(), FinishSource::ThisNode);
                        self.finishing.push(Finishing {
                            key,
                            partial,
                            chunks,
                            expect,
                            durability,
                            origin,
                        });
                    }
                    Err(error) => {
                        partial.remove(&self.parts.staging);
                        if let (Some(content), CopyError::Read(error)) = (expect, &error) {
                            self.read_failed(content, error);
                        }
                        if let CopyError::Write(reason) = error {
                            self.write_failed(source.size(), reason);
                        }
                        self.input(Input::Done(copy_failed(key, error)), &[]);
                    }
                }
                false
            }
        }
    }

    /// Names whole contents: syncs their bytes, renames them, then syncs the directory once for all.
    pub(super) fn finish_batch(&mut self) {
        let mut batch = std::mem::take(&mut self.finishing);
        batch.sort_by_key(|finishing| finishing.durability != Durability::Synced);
        let durable = batch.iter().filter(|finishing| finishing.durability == Durability::Synced);
        let syncs = sync_all(&durable.map(|finishing| &finishing.partial).collect::<Vec<_>>());
        let synced = !syncs.is_empty();
        let batch = batch.into_iter().zip(syncs.into_iter().chain(std::iter::repeat(Ok(()))));
        let mut results: Vec<(PullKey, Published)> =
            batch.map(|(finishing, sync)| (finishing.key, self.publish(finishing, sync))).collect();
        #[cfg(test)]
        crate::contents::costs::synced(synced.into());
        if synced && let Err(error) = self.parts.staging.sync() {
            log::error!("cannot sync the staging directory: {error}");
            let reason = failure(error);
            for (_, result) in &mut results {
                if let Ok((content, _)) = *result {
                    remove_staged(&self.parts.staging, content);
                    *result = Err(reason);
                }
            }
        }
        for (pull, result) in results {
            let done = match result {
                Ok((content, size)) => Done::Stored { pull, content, size },
                Err(reason) => Done::PullFailed { pull, reason },
            };
            self.input(Input::Done(done), &[]);
        }
    }

    fn publish(&mut self, finishing: Finishing, sync: Result<(), PullFailure>) -> Published {
        let Finishing { partial, chunks, expect, origin, .. } = finishing;
        let staging = &self.parts.staging;
        if let Some(expect) = expect.filter(|expect| *expect != partial.content()) {
            partial.remove(staging);
            if origin == FinishSource::ThisNode {
                self.verify(expect);
            }
            return Err(match origin {
                FinishSource::Peers => PullFailure::Mismatch,
                FinishSource::ThisNode => PullFailure::NotHere,
            });
        }
        if let Err(reason) = sync {
            partial.remove(staging);
            return Err(reason);
        }
        let size = partial.size();
        let content = partial.publish(staging)?;
        if self.assemblies.is_empty() {
            // Most likely they were for copies of this content, which need no transfer now.
            self.remnants.shorten_sized(size, self.now() + SUCCESSOR_WAIT);
        }
        if chunks.last().is_some_and(|last| last.end() == size) {
            self.add_to_index(content, chunks);
        } else if origin == FinishSource::ThisNode && expect.is_some() {
            self.counts.reused += size;
        }
        Ok((content, size))
    }
}

/// Why a copy failed.
#[derive(Debug)]
enum CopyError {
    Read(ReadError),
    Write(PullFailure),
}

/// Copies one piece; `Idle` at the end.
fn copy_slice(
    partial: &mut Partial,
    source: &ContentFile,
    state: CopyState,
    buffer: &mut [u8],
) -> Result<TurnResult, CopyError> {
    let at = partial.written();
    let piece = slice_of(buffer, partial.size() - at);
    match state {
        CopyState::Empty => {
            source.read(piece, at).map_err(CopyError::Read)?;
            partial.write(piece).map_err(CopyError::Write)?;
        }
        CopyState::Cloned => {
            read_exact(partial.file(), piece, at).map_err(CopyError::Read)?;
            partial.count(piece);
        }
    }
    Ok(if partial.written() < partial.size() { TurnResult::Worked } else { TurnResult::Idle })
}

fn copy_failed(key: PullKey, error: CopyError) -> Done {
    match (key, error) {
        (PullKey::Own(ticket), CopyError::Read(error)) => offer_over(ticket, error),
        (pull, CopyError::Write(reason)) => Done::PullFailed { pull, reason },
        (pull, CopyError::Read(_)) => Done::PullFailed { pull, reason: PullFailure::NotHere },
    }
}
