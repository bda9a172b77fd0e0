//! Offers large files as [`super::changing`] plans it, and proposes snapshots of files that have changed since.
//!
//! A change does not end the offer of a snapshot. Once a majority holds the copy, the row describes the copy instead of
//! the file, as if the watcher were late, and is proposed like any other. Afterwards the file is read again.

use pickbox_types::observation::Hint;
use pickbox_types::record::Body;
use pickbox_types::stat::Stat;

use crate::contents::{Reading, Ticket};
use crate::engine::clients::pending_transactions::Part;
use crate::engine::fatal::Fatal;
use crate::engine::outbound::changing::{ReadPlan, Urgency};
use crate::engine::outbound::snapshots::OfferedSnapshot;
use crate::engine::pending::Holders;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};

/// How long after its snapshot was due a changing file counts as stalled.
const OVERDUE_MS: u64 = 5_000;

/// How a large file is getting on towards a majority.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) enum Sending {
    /// The nodes that it needs are receiving it, or the files before it.
    Advancing,
    /// It keeps changing, and is copied as it is at this time at the latest.
    AwaitsSnapshot { due_ms: u64 },
    /// Time alone may not bring it there.
    Stalled,
}

impl Engine {
    /// Offers a large file that is not read yet, or lets it rest. `sighted` is the hint of the watcher's look, if that
    /// is being taken in and found the file ready to be read. Returns false if such a look is needed first.
    pub(in crate::engine) fn read_large(
        &mut self,
        id: LocalId,
        row: &Placed,
        stat: Stat,
        sighted: Option<Hint>,
    ) -> Result<bool, Fatal> {
        if self.contents.snapshots.is_on_offer(id) {
            return Ok(true);
        }
        let Some(hint) = sighted else { return Ok(false) };
        let is_flushed = self.clients.barriers.flushes.wait_for(id);
        let urgency = if is_flushed { Urgency::Flush } else { Urgency::Normal };
        let now_ms = self.clock.now_ms;
        match self.contents.changing.plan(id, (stat, hint), urgency, now_ms) {
            ReadPlan::Read(reading) => {
                let peers = self.peers();
                let quorum = self.quorum();
                if self.offer_to(id, row, reading, (peers, quorum))?.is_some() {
                    self.contents.changing.offered(id, stat, reading, now_ms);
                    if reading != Reading::InPlace {
                        let last_flush = self.clients.barriers.flushes.last_question();
                        self.contents.snapshots.begin(id, row, last_flush);
                    }
                }
            }
            ReadPlan::Rest { until_ms } => {
                self.cancel_offer(id);
                self.goes_out(id)?;
                self.rest_until(id, row, until_ms)?;
            }
        }
        Ok(true)
    }

    /// Before a row is compared: keeps it at its snapshot, or gives the snapshot up. `sighted` is as for
    /// [`Self::read_large`].
    pub(in crate::engine) fn follow_snapshot(
        &mut self,
        id: LocalId,
        row: &mut Placed,
        sighted: Option<Hint>,
    ) -> Result<(), Fatal> {
        let is_on_offer = self.contents.snapshots.is_on_offer(id);
        let Some(snapshot) = self.contents.snapshots.get_mut(id) else { return Ok(()) };
        // Readers of a database close it like writers.
        if !snapshot.is_of_database()
            && sighted.is_some_and(|hint| hint.has(Hint::WROTE.with(Hint::LINKED)))
        {
            snapshot.outdate();
        }
        let stays = if is_on_offer {
            // A long download is complete when it is closed, and must not wait for its first half.
            let is_closed = sighted.is_some_and(|hint| !hint.has(Hint::HOT));
            !is_closed || snapshot.is_of_database() || self.contents.changing.due_ms(id).is_some()
        } else {
            // Until the end of the pass, so that a rename or a conflict that the log decided can be placed.
            let body = row.seen.as_ref().and_then(|seen| seen.body.as_ref());
            snapshot.has(row.base.as_ref().map(|base| &base.view.body))
                && (body.is_none() || snapshot.has(body))
        };
        if !stays || !snapshot.fits(row) {
            if is_on_offer {
                self.cancel_offer(id);
            }
            return self.end_snapshot(id, row).map(drop);
        }
        if row.seen.as_mut().is_some_and(|seen| snapshot.show(seen)) {
            self.set_row(id, Some(row))?;
        }
        Ok(())
    }

    /// A majority holds the snapshot of a row, which began when the file had this `stat`.
    pub(in crate::engine) fn snapshot_held(
        &mut self,
        id: LocalId,
        ticket: Ticket,
        row: &Placed,
        Part { content, size, holders }: Part,
        stat: Stat,
    ) -> Result<(), Fatal> {
        let Some(snapshot) = self.contents.snapshots.get(id) else { return Ok(()) };
        let may_propose = snapshot.is_held()
            || snapshot.fits_stat(&stat) && self.has_attributes_of_row(row, &stat);
        let Some(snapshot) = self.contents.snapshots.get_mut(id).filter(|_| may_propose) else {
            return self.offer_failed(ticket);
        };
        snapshot.hold(stat, Body::File { size, content });
        self.database_copy_is_held(id, row, size);
        self.lifecycle.racy.was_read(id);
        self.pending.offer_is_held(id, Holders { content, nodes: holders });
        self.settle(id)
    }

    /// Whether a row has the access list that its file had with this `stat`. The watcher reports an open file rarely.
    fn has_attributes_of_row(&mut self, row: &Placed, stat: &Stat) -> bool {
        row.seen.as_ref().is_some_and(|seen| {
            stat.ctime <= seen.stat.ctime
                || self
                    .read_attributes((row.parent, &row.name), stat, Some(seen))
                    .is_ok_and(|read| seen.has(&read.attached))
        })
    }

    /// A change of a row is in the log.
    pub(in crate::engine) fn large_file_landed(&mut self, id: LocalId) {
        self.order.content_is_sent(id);
        if self.contents.snapshots.get(id).is_some() {
            self.contents.changing.snapshot_landed(id, self.clock.now_ms);
        } else {
            self.contents.changing.landed(id, self.clock.now_ms);
        }
    }

    /// Has the files read again that changed while their snapshots were on offer.
    pub(in crate::engine) fn end_snapshots(&mut self) -> Result<(), Fatal> {
        for id in self.contents.snapshots.ended() {
            if self.pending.is_in_flight(id) {
                continue;
            }
            let Some(mut row) = self.row(id)? else {
                self.contents.snapshots.remove(id);
                continue;
            };
            if self.end_snapshot(id, &mut row)? {
                self.settle(id)?;
            } else if row.content().is_some() {
                self.contents.changing.forget(id);
            }
        }
        Ok(())
    }

    /// Forgets the snapshot of a row. Returns whether the row described it and its file has changed since.
    fn end_snapshot(&mut self, id: LocalId, row: &mut Placed) -> Result<bool, Fatal> {
        let in_log = row.base.as_ref().map(|base| &base.view.body);
        if self.contents.snapshots.get(id).is_some_and(|snapshot| snapshot.has(in_log)) {
            self.lags.snapshot_is_in_log(id);
        }
        let outdated = self.contents.snapshots.remove(id).filter(OfferedSnapshot::is_outdated);
        let Some((snapshot, seen)) = outdated.zip(row.seen.as_mut()) else { return Ok(false) };
        if !snapshot.has(seen.body.as_ref()) {
            return Ok(false);
        }
        seen.body = None;
        self.set_row(id, Some(row))?;
        Ok(true)
    }

    /// How the large file of a row is getting on. `None` if it does not wait for a majority or for a snapshot.
    pub(in crate::engine) fn sending(&self, id: LocalId) -> Option<Sending> {
        let offer = self.pending.offer(id);
        if offer.is_some_and(|offer| offer.holders.is_some()) {
            return None;
        }
        let ticket = offer.map(|offer| offer.ticket);
        if ticket.is_some_and(|ticket| self.contents.transfers.is_advancing(id, ticket)) {
            return Some(Sending::Advancing);
        }
        match self.contents.changing.due_ms(id) {
            Some(due_ms) if self.clock.now_ms < due_ms + OVERDUE_MS => {
                Some(Sending::AwaitsSnapshot { due_ms })
            }
            due_ms => (due_ms.is_some() || ticket.is_some()).then_some(Sending::Stalled),
        }
    }
}
