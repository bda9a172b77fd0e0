//! Snapshots of SQLite databases. Like other [snapshots](super::snapshots), they are files in staging without a name.
//! That of a database which is read in place has only the pages of its log.

use std::time::Duration;

use pickbox_types::content_id::{ContentId, INLINE_BYTES_MAX};
use pickbox_types::moment_scope::MomentScope;
use pickbox_types::name::{Name, RelPath};

use super::ContentWorker;
use super::content_file::offer_over;
use super::jobs::ReadJob;
use crate::contents::live_file::ReadError;
use crate::contents::machine::{Done, PullKey};
use crate::contents::staging::Reservation;
use crate::contents::{ContentEvent, CopyEffort, Ticket};
use crate::sqlite::copy::{CopyFailure, DatabaseCopy};
use crate::sqlite::files::OpenDatabase;
use crate::sqlite::marker::Marker;

impl ContentWorker {
    /// Begins the snapshot for an offer. Returns the result if there is one at once.
    pub(super) fn begin_database_copy(
        &mut self,
        ticket: Ticket,
        (path, size): (&RelPath, u64),
        effort: CopyEffort,
        moment: Option<MomentScope>,
    ) -> Option<Done> {
        let source = path.split().and_then(|(parent, name)| {
            let dir = self.parts.folder.dir(&parent).ok()?;
            let database = OpenDatabase::open(&dir, &name).present()?;
            Some((dir, database))
        });
        let Some((dir, database)) = source else { return Some(Done::OfferChanged(ticket)) };
        let due = self.now() + Duration::from_millis(database.settles_in_ms(&dir));
        let partial = match self.create_partial(PullKey::Own(ticket), size, Reservation::Whole) {
            Ok(partial) => partial,
            Err(reason) => {
                let (peer, reason) = (self.parts.node, reason.into());
                self.notify(ContentEvent::Refused { ticket, peer, reason });
                return Some(Done::OfferChanged(ticket));
            }
        };
        partial.remove(&self.parts.staging);
        let spare = (&*self.parts.staging, Name::made(format!("t.own.{}.journal", ticket.0)));
        let mut copy = DatabaseCopy::new((dir, database), partial.into_file(), effort, spare);
        if let Some(scope) = moment {
            match Marker::create(self.parts.watched.clone(), scope.marker(ticket.0)) {
                Ok(marker) => copy.mark_moment_in(marker),
                Err(error) => {
                    return Some(offer_over(ticket, ReadError::Unreadable(error.to_string())));
                }
            }
        }
        self.database_copies.insert(ticket, copy);
        self.jobs.push(ReadJob::Database { ticket, size, due });
        None
    }

    /// Does the next step of a snapshot. Returns the result for the protocol, if there is one.
    pub(super) fn step_database_copy(&mut self, ticket: Ticket) -> Option<Done> {
        let mut copy = self.database_copies.remove(&ticket)?;
        let result = match self.with_buffer(|_, buffer| copy.step(buffer)) {
            Ok(false) => {
                self.database_copies.insert(ticket, copy);
                return None;
            }
            Ok(true) => self.finish_database_copy(ticket, copy),
            Err(failure) => Err(failure),
        };
        result.unwrap_or_else(|failure| {
            let error = match failure {
                CopyFailure::Source(error) => error,
                CopyFailure::Target(error) => {
                    ReadError::Unreadable(format!("cannot write a copy of the database: {error}"))
                }
            };
            Some(offer_over(ticket, error))
        })
    }

    /// Offers the copy to the peers. A small one goes to the engine instead, which ends the offer.
    fn finish_database_copy(
        &mut self,
        ticket: Ticket,
        copy: DatabaseCopy,
    ) -> Result<Option<Done>, CopyFailure> {
        let live = copy.into_version()?;
        log::debug!("event=database_read in_place={} bytes={}", live.is_view(), live.size());
        if live.size() > INLINE_BYTES_MAX {
            self.database_offers.insert(ticket);
            return Ok(Some(self.serve_offer(ticket, live)));
        }
        let mut bytes = vec![0; usize::try_from(live.size()).unwrap_or_default()];
        live.read(&mut bytes, 0)?;
        let stat = live.look()?;
        // The log has it only until it is compacted.
        self.database_is_held(live, ContentId::of(&bytes), false);
        self.notify(ContentEvent::SmallSnapshot { ticket, stat, bytes });
        Ok(None)
    }
}
