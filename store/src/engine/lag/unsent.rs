//! Since when the writer has changes that the log lacks.
//!
//! A row keeps the time of its first change, however often it changes again. When a version of it is committed, only the
//! changes after the reading of that version are left.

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
    /// It has all changes that were reported before this time.
    at_ms: u64,
}

impl Lags {
    /// Follows a row whose pending work has changed. Returns whether it has to be reviewed again without such a change.
    pub(in crate::engine) fn review_unsent(
        &mut self,
        id: LocalId,
        view: &dyn LagView,
    ) -> Result<bool, Fatal> {
        let Some(carrier) = view.carrier_of(id)? else {
            self.services.values_mut().for_each(|it| _ = it.unsent.remove(id));
            self.reads.remove(&id);
            return Ok(false);
        };
        let now_ms = view.now().ms;
        let is_known = self.services.values().any(|it| it.unsent.contains(id));
        if !is_known && !self.count_as_unsent(id, now_ms, view)? {
            return Ok(false);
        }
        let snapshot = match carrier {
            // Its end need not change the pending work again.
            Carrier::EndedSnapshot => return Ok(true),
            Carrier::Snapshot(ticket) => Some(ticket),
            Carrier::Proposal => None,
            Carrier::NothingYet => {
                self.reads.remove(&id);
                return Ok(false);
            }
        };
        if self.reads.get(&id).is_none_or(|read| read.snapshot != snapshot) {
            self.reads.insert(id, VersionRead { snapshot, at_ms: now_ms });
        }
        Ok(false)
    }

    /// Returns whether the row belongs to a service of this writer.
    fn count_as_unsent(
        &mut self,
        id: LocalId,
        since_ms: u64,
        view: &dyn LagView,
    ) -> Result<bool, Fatal> {
        let paths = view.paths_of_row(id)?;
        let mut is_noted = false;
        for service in self.at(&paths).filter(|it| it.is_own) {
            service.unsent.insert(id, since_ms);
            is_noted = true;
        }
        Ok(is_noted)
    }

    /// The watcher had kept back the change of a row that it has just reported.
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

    /// The entry that is being applied has a version of this row.
    pub(in crate::engine) fn version_is_committed(&mut self, id: LocalId, now: Moment) {
        let read_ms = self.reads.remove(&id).map_or(now.ms, |read| read.at_ms);
        for service in self.services.values_mut() {
            if let Some(since_ms) = service.unsent.remove(id) {
                service.timeline.note(now.index, since_ms, now.ms);
                service.unsent.insert(id, read_ms);
            }
        }
    }

    /// The entry that is being applied has a cut, whose oldest change is from this time.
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

    /// The log has the content of a row's snapshot. If it had that before, no entry says so.
    pub(in crate::engine) fn snapshot_is_in_log(&mut self, id: LocalId) {
        let Some(read) = self.reads.remove(&id) else { return };
        for service in self.services.values_mut() {
            if service.unsent.remove(id).is_some() {
                service.unsent.insert(id, read.at_ms);
            }
        }
    }
}
