//! Follows since when the writer of a service has changes that the log lacks. The oldest of them gives its lag.
//!
//! A row keeps the time of its first change, however often it changes again. When a version of it is committed, only the
//! changes after the reading of that version are left, so the row counts from that reading. Otherwise a file that never
//! rests would seem ever later, although its versions keep arriving.
//!
//! A version travels in a proposal, or as a *snapshot*: a copy of a busy file that is offered to the peers.

use pickbox_types::name::RelPath;

use super::{Carrier, LagView, Lags, Moment};
use crate::contents::Ticket;
use crate::engine::fatal::Fatal;
use crate::placed::LocalId;

/// The version of a row that is on its way to the log.
#[derive(Clone, Copy, Debug)]
pub(super) struct VersionRead {
    /// The offer, if it is a snapshot.
    snapshot: Option<Ticket>,
    /// When it was first seen on its way. That stands in for the time of its reading, which was somewhat earlier.
    at_ms: u64,
}

impl Lags {
    /// Follows a row whose pending work has changed. Returns whether it has to be reviewed again without such a change.
    pub(in crate::engine) fn review_unsent(
        &mut self,
        id: LocalId,
        view: &dyn LagView,
    ) -> Result<bool, Fatal> {
        // Without a carrier, the log has all changes of the row.
        let Some(carrier) = view.carrier_of(id)? else {
            self.services.values_mut().for_each(|service| _ = service.unsent.remove(id));
            self.reads.remove(&id);
            return Ok(false);
        };
        let now_ms = view.now().ms;
        let is_known = self.services.values().any(|service| service.unsent.contains(id));
        // A row that is counted already keeps its time, and needs no search for its paths. One outside this writer's
        // services is not measured.
        if !is_known && !self.count_as_unsent(id, now_ms, view)? {
            return Ok(false);
        }
        let snapshot = match carrier {
            // The offer is over, but the file has yet to be compared with the copy. When the snapshot is dropped then,
            // the pending work need not change again. Without another review, the row would stay unsent for ever.
            Carrier::EndedSnapshot => return Ok(true),
            Carrier::Snapshot(ticket) => Some(ticket),
            Carrier::Proposal => None,
            Carrier::NothingYet => {
                // The row has a change, but no version is on its way. If one was, it is given up, and its time means
                // nothing any more.
                self.reads.remove(&id);
                return Ok(false);
            }
        };
        // A version keeps the time at which it was first seen on its way, because it lacks the changes since then. A
        // later time would hide those from the lag. But another snapshot is a newer version, and with the former time
        // the lag would seem too large after its commit.
        if self.reads.get(&id).is_none_or(|read| read.snapshot != snapshot) {
            self.reads.insert(id, VersionRead { snapshot, at_ms: now_ms });
        }
        Ok(false)
    }

    /// Counts a row as unsent since this time, or since earlier if it was already. Returns whether it belongs to a
    /// service of this writer.
    fn count_as_unsent(
        &mut self,
        id: LocalId,
        since_ms: u64,
        view: &dyn LagView,
    ) -> Result<bool, Fatal> {
        let paths = view.paths_of_row(id)?;
        let mut is_noted = false;
        // On a standby (not `is_own`), a local change is not the service's, and a takeover would lose nothing by it.
        for service in self.at(&paths).filter(|service| service.is_own) {
            service.unsent.insert(id, since_ms);
            is_noted = true;
        }
        Ok(is_noted)
    }

    /// Backdates the change of a row that the watcher has kept back for so long, for example because the file was open.
    /// If the row has nothing to send, there was no change.
    pub(in crate::engine) fn change_was_delayed(
        &mut self,
        id: LocalId,
        by_ms: u64,
        view: &dyn LagView,
    ) -> Result<(), Fatal> {
        if view.carrier_of(id)?.is_some() {
            self.count_as_unsent(id, view.now().ms.saturating_sub(by_ms), view)?;
        }
        Ok(())
    }

    /// Notes that the entry being applied has a version of this row.
    pub(in crate::engine) fn version_is_committed(&mut self, id: LocalId, now: Moment) {
        let read_ms = self.reads.remove(&id).map_or(now.ms, |read| read.at_ms);
        for service in self.services.values_mut() {
            if let Some(since_ms) = service.unsent.remove(id) {
                // Standbys learn from the timeline how old the change is that they lack. The row stays unsent until the
                // next review shows whether it has changed again.
                service.timeline.note(now.index, since_ms, now.ms);
                service.unsent.insert(id, read_ms);
            }
        }
    }

    /// Notes that the entry being applied has a cut, whose oldest change is from this time.
    pub(in crate::engine) fn cut_is_committed(
        &mut self,
        directory: &RelPath,
        since_ms: u64,
        now: Moment,
    ) {
        if let Some(service) = self.services.get_mut(directory) {
            service.timeline.note(now.index, since_ms, now.ms);
        }
    }

    /// Notes that the log has the content of a row's snapshot. If the log had that before, no entry is committed for
    /// it, but the row's older changes are no lag any more.
    pub(in crate::engine) fn snapshot_is_in_log(&mut self, id: LocalId) {
        let Some(read) = self.reads.remove(&id) else { return };
        for service in self.services.values_mut() {
            // Inserting alone would keep the older time.
            if service.unsent.remove(id).is_some() {
                service.unsent.insert(id, read.at_ms);
            }
        }
    }
}
