//! Since when the writer has changes that the log lacks.
//!
//! A row keeps the time of its first change, however often it changes again. When a version of it is committed, only the
//! changes after the reading of that version are left.

use crate::contents::Ticket;
use crate::engine::clients::explain::PendingItem;
use crate::engine::fatal::Fatal;
use crate::engine::pending::reason::Wait;
use crate::engine::state::Engine;
use crate::name::RelPath;
use crate::placed::LocalId;

/// The version of a row that is on its way to the log.
#[derive(Clone, Copy, Debug)]
pub(super) struct VersionRead {
    /// The offer, if it is a snapshot.
    snapshot: Option<Ticket>,
    /// It has all changes that were reported before this time.
    at_ms: u64,
}

impl Engine {
    /// Follows the rows whose pending work has changed.
    pub(super) fn review_unsent(&mut self) -> Result<(), Fatal> {
        for id in self.pending.take_changed() {
            if !self.has_unsent_change(id)? {
                self.lags.services.values_mut().for_each(|it| _ = it.unsent.remove(id));
                self.lags.reads.remove(&id);
                continue;
            }
            let is_known = self.lags.services.values().any(|it| it.unsent.contains(id));
            if is_known || self.count_as_unsent(id, self.clock.now_ms)? {
                self.note_reading(id);
            }
        }
        Ok(())
    }

    fn has_unsent_change(&self, id: LocalId) -> Result<bool, Fatal> {
        // Under `open=skip`, the look at an open lock file never ends.
        if let Some(Wait::Look { .. }) = self.pending.reason(id) {
            return Ok(self.seen_stat(id)?.is_none_or(|stat| stat.size > 0));
        }
        Ok(self.pending.is_unsettled(id) || self.contents.snapshots.has_ended(id))
    }

    /// Returns whether the row belongs to a service of this writer.
    fn count_as_unsent(&mut self, id: LocalId, since_ms: u64) -> Result<bool, Fatal> {
        let (paths, mut is_noted) = (self.paths_of_item(PendingItem::Row(id))?, false);
        for service in self.lags.at(&paths).filter(|it| it.is_own) {
            service.unsent.insert(id, since_ms);
            is_noted = true;
        }
        Ok(is_noted)
    }

    fn note_reading(&mut self, id: LocalId) {
        let (snapshots, reads) = (&self.contents.snapshots, &mut self.lags.reads);
        let snapshot = match self.pending.offer(id) {
            // Its end need not change the pending work again.
            _ if snapshots.has_ended(id) => return self.pending.list_again(id),
            Some(offer) if snapshots.is_on_offer(id) => Some(offer.ticket),
            _ if self.pending.is_in_flight(id) => None,
            _ => {
                reads.remove(&id);
                return;
            }
        };
        if reads.get(&id).is_none_or(|read| read.snapshot != snapshot) {
            reads.insert(id, VersionRead { snapshot, at_ms: self.clock.now_ms });
        }
    }

    /// The watcher had kept back the change that it has just reported.
    pub(in crate::engine) fn change_was_delayed(
        &mut self,
        path: &RelPath,
        by_ms: u64,
    ) -> Result<(), Fatal> {
        if let Some(id) = self.resolve_local(path)?
            && self.has_unsent_change(id)?
        {
            self.count_as_unsent(id, self.clock.now_ms.saturating_sub(by_ms))?;
        }
        Ok(())
    }

    /// The entry that is being applied has a version of this row.
    pub(in crate::engine) fn version_is_committed(&mut self, id: LocalId) {
        let (index, now_ms) = (self.index.position().index.get(), self.clock.now_ms);
        let read_ms = self.lags.reads.remove(&id).map_or(now_ms, |read| read.at_ms);
        for service in self.lags.services.values_mut() {
            if let Some(since_ms) = service.unsent.remove(id) {
                service.timeline.note(index, since_ms, now_ms);
                service.unsent.insert(id, read_ms);
            }
        }
    }

    /// The entry that is being applied has a cut, whose oldest change is from this time.
    pub(in crate::engine) fn cut_is_committed(&mut self, directory: &RelPath, since_ms: u64) {
        if let Some(service) = self.lags.services.get_mut(directory) {
            service.timeline.note(self.index.position().index.get(), since_ms, self.clock.now_ms);
        }
    }

    /// The log has the content of a row's snapshot. If it had that before, no entry says so.
    pub(in crate::engine) fn snapshot_is_in_log(&mut self, id: LocalId) {
        let Some(read) = self.lags.reads.remove(&id) else { return };
        for service in self.lags.services.values_mut() {
            if service.unsent.remove(id).is_some() {
                service.unsent.insert(id, read.at_ms);
            }
        }
    }
}
