//! Private copies of offered files that keep changing.
//!
//! A snapshot is a file in staging without a name, so its space is free again when its offer closes or the daemon dies.
//! It is neither hashed nor synced while it is made: the shorter the copy takes, the likelier the file holds still.

use pickbox_types::content_id::INLINE_BYTES_MAX;

use super::ContentWorker;
use super::content_file::offer_over;
use super::jobs::ReadJob;
use crate::contents::live_file::{LiveFile, ReadError, slice_of};
use crate::contents::machine::{Done, PullFailure, PullKey};
use crate::contents::staging::{Partial, Reservation};
use crate::contents::{ContentEvent, Reading, Ticket};

/// A snapshot that is being made.
#[derive(Debug)]
pub(super) struct Snapshot {
    original: LiveFile,
    reading: Reading,
    copy: Partial,
    copied: u64,
}

/// Why there is no snapshot.
#[derive(Debug)]
enum SnapshotError {
    Read(ReadError),
    Write(PullFailure),
}

impl Snapshot {
    /// Copies one piece. Returns whether the copy is complete.
    fn step(&mut self, buffer: &mut [u8]) -> Result<bool, SnapshotError> {
        let piece = slice_of(buffer, self.copy.size() - self.copied);
        let read = self.original.file().read_at(piece, self.copied);
        let read = read.map_err(|it| SnapshotError::Read(ReadError::Unreadable(it.to_string())))?;
        if self.reading != Reading::SnapshotAsItIs {
            self.original.look().map_err(SnapshotError::Read)?;
        }
        let bytes = piece.get(..read).unwrap_or_default();
        self.copy.write_at(bytes, self.copied).map_err(SnapshotError::Write)?;
        self.copied += u64::try_from(read).unwrap_or_default();
        // A file that was truncated meanwhile ends early, and so does its copy.
        Ok(read == 0 || self.copied == self.copy.size())
    }

    /// The copy, in the place of the original.
    fn finish(self) -> Result<LiveFile, ReadError> {
        if self.copied <= INLINE_BYTES_MAX {
            // Such a content belongs in the log.
            return Err(ReadError::Changed);
        }
        let copy = self.copy.into_file();
        copy.resize(self.copied).map_err(|errno| ReadError::Unreadable(errno.to_string()))?;
        self.original.replace_with(copy)
    }
}

impl ContentWorker {
    /// Begins the snapshot for an offer. Returns the result if there is one at once.
    pub(super) fn begin_snapshot(
        &mut self,
        ticket: Ticket,
        original: LiveFile,
        reading: Reading,
    ) -> Option<Done> {
        let size = original.size();
        let reservation = Reservation::like(original.file());
        let made = self.create_partial(PullKey::Own(ticket), size, reservation).and_then(|copy| {
            copy.remove(&self.parts.staging);
            let copied = if copy.rebase(original.file())? { size } else { 0 };
            Ok((copy, copied))
        });
        let (copy, copied) = match made {
            Ok(made) => made,
            Err(reason) => return Some(self.offer_without_snapshot(ticket, original, reason)),
        };
        self.snapshots.insert(ticket, Snapshot { original, reading, copy, copied });
        let done = self.step_snapshot(ticket);
        if done.is_none() {
            self.jobs.push(ReadJob::Snapshot { ticket, size });
        }
        done
    }

    /// Copies one piece. Returns the result at the end.
    pub(super) fn step_snapshot(&mut self, ticket: Ticket) -> Option<Done> {
        let mut snapshot = self.snapshots.remove(&ticket)?;
        Some(match self.with_buffer(|_, buffer| snapshot.step(buffer)) {
            Ok(false) => {
                self.snapshots.insert(ticket, snapshot);
                return None;
            }
            Ok(true) => match snapshot.finish() {
                Ok(copy) => self.serve_offer(ticket, copy),
                Err(error) => offer_over(ticket, error),
            },
            Err(SnapshotError::Read(error)) => offer_over(ticket, error),
            Err(SnapshotError::Write(reason)) => {
                self.offer_without_snapshot(ticket, snapshot.original, reason)
            }
        })
    }

    /// This disk cannot take the copy. The file itself still arrives if it stops changing.
    fn offer_without_snapshot(&mut self, ticket: Ticket, file: LiveFile, why: PullFailure) -> Done {
        self.notify(ContentEvent::Refused { ticket, peer: self.parts.node, reason: why.into() });
        if file.size() <= INLINE_BYTES_MAX {
            return Done::OfferChanged(ticket);
        }
        self.serve_offer(ticket, file)
    }
}
