//! Offers large files to the other nodes as [`super::changing`] plans it, and proposes the snapshots among them.
//!
//! A *snapshot* is a private copy of a file that keeps changing, or of an SQLite database in use. A change of the file
//! does not end its offer. Once a majority holds the copy, the row describes the copy instead of the file, as if the
//! watcher were late, and is proposed like any other. Afterwards the file is read again.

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

/// How a large file is getting on towards a majority. Reports use it to tell a slow transfer from one that needs
/// attention.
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
    /// Offers a large file that is not read yet, or lets it rest between two versions. `sighted` is the hint of the
    /// watcher's look, if that is being taken in and found the file ready to be read. Returns false if such a look is
    /// needed first: without one, a program may be in the middle of writing the file.
    pub(in crate::engine) fn read_large(
        &mut self,
        id: LocalId,
        row: &Placed,
        stat: Stat,
        sighted: Option<Hint>,
    ) -> Result<bool, Fatal> {
        // The snapshot is finished first. If each change began a new offer, the file would never arrive.
        if self.contents.snapshots.is_on_offer(id) {
            return Ok(true);
        }
        let Some(hint) = sighted else { return Ok(false) };
        // Asks whether a flush waits for this row.
        let is_flushed = self.clients.barriers.flushes.wait_for(id);
        let urgency = if is_flushed { Urgency::Flush } else { Urgency::Normal };
        let now_ms = self.clock.now_ms;
        match self.contents.changing.plan(id, stat, hint, urgency, now_ms) {
            ReadPlan::Read(reading) => {
                let peers = self.peers();
                let quorum = self.quorum();
                // No offer begins if one of the unchanged file is under way, which needs no further look. Nor does one
                // begin if its directory is in quarantine, and then `offer_to` asks for the look itself.
                if self.offer_to(id, row, reading, peers, quorum)?.is_some() {
                    self.contents.changing.offered(id, stat, reading, now_ms);
                    // A reading in place makes no copy, so a change of the file has to end its offer.
                    if reading != Reading::InPlace {
                        // A flush that begins later cannot be satisfied by this copy.
                        let last_flush = self.clients.barriers.flushes.last_question();
                        self.contents.snapshots.begin(id, row, last_flush);
                    }
                }
            }
            ReadPlan::Rest { until_ms } => {
                self.cancel_offer(id);
                // A resting file is still to be sent, so later changes wait for it as for an offered one.
                self.goes_out(id)?;
                self.rest_until(id, row, until_ms)?;
            }
        }
        Ok(true)
    }

    /// Before a row is compared with the log: makes it describe its snapshot, or gives the snapshot up. `sighted` is
    /// the hint of the watcher's look, if one is being taken in.
    pub(in crate::engine) fn follow_snapshot(
        &mut self,
        id: LocalId,
        row: &mut Placed,
        sighted: Option<Hint>,
    ) -> Result<(), Fatal> {
        let is_on_offer = self.contents.snapshots.is_on_offer(id);
        let Some(snapshot) = self.contents.snapshots.get_mut(id) else { return Ok(()) };
        // A write, also one through another hard link, means that the file has to be read again afterwards. For a
        // database this hint proves nothing, since readers close it like writers. Its changes are found by the times of
        // its files.
        if !snapshot.is_of_database()
            && sighted.is_some_and(|hint| hint.has(Hint::WROTE.with(Hint::LINKED)))
        {
            snapshot.outdate();
        }
        let stays = if is_on_offer {
            // A snapshot that was taken only because the file stayed open is given up when the file is closed: a long
            // download is complete then, and must not wait for its first half. The snapshot of a database, or of a file
            // that keeps changing, stays, since a newer one would be outdated just as soon. `HOT` says that a program
            // still has the file open for writing.
            let is_closed = sighted.is_some_and(|hint| !hint.has(Hint::HOT));
            !is_closed || snapshot.is_of_database() || self.contents.changing.due_ms(id).is_some()
        } else {
            // The offer is over. If the log has the snapshot and nothing newer was read, the row describes it until the
            // end of the pass. It then has no local change that keeps a rename or a conflict from being placed. A
            // snapshot that the log lacks can no longer be proposed, and showing it over a newer content would hide an
            // edit.
            let body = row.seen.as_ref().and_then(|seen| seen.body.as_ref());
            snapshot.has(row.base.as_ref().map(|base| &base.view.body))
                && (body.is_none() || snapshot.has(body))
        };
        // A snapshot does not fit after a rename or a change of permissions: half a download would show under its final
        // name, or bytes that were private would get new readers.
        if !stays || !snapshot.fits(row) {
            if is_on_offer {
                self.cancel_offer(id);
            }
            return self.end_snapshot(id, row).map(drop);
        }
        // The row gets the content, size and times of the copy once a majority holds it, and has no content until then.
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
        part: Part,
        stat: Stat,
    ) -> Result<(), Fatal> {
        let Part { content, size, holders } = part;
        let Some(snapshot) = self.contents.snapshots.get(id) else { return Ok(()) };
        // The copy is proposed with the permissions of the row. If the file had others when it was copied, the bytes
        // could reach the wrong readers. `fits_stat` compares mode and owner, and `has_attributes_of_row` the access
        // list. The worker reports the same copy again for each further holder; `is_held` only saves repeating a test
        // that it has passed.
        let may_propose = snapshot.is_held()
            || (snapshot.fits_stat(&stat) && self.has_attributes_of_row(row, &stat));
        // If it may not, the offer ends without an alarm, and the file is looked at and copied again.
        let snapshot = match self.contents.snapshots.get_mut(id) {
            Some(snapshot) if may_propose => snapshot,
            _ => return self.offer_failed(ticket),
        };
        snapshot.hold(stat, Body::File { size, content });
        self.database_copy_is_held(id, row, size);
        // The first scan reads files again whose times could hide a write from around the last stop. This copy was made
        // in this run, so it has any such write.
        self.lifecycle.racy.was_read(id);
        self.pending.offer_is_held(id, Holders { content, nodes: holders });
        self.settle(id)
    }

    /// Whether a row has the access list and attributes that its file had with this `stat`. The watcher reports an open
    /// file rarely, so they are read again if the file has changed since its last report.
    fn has_attributes_of_row(&mut self, row: &Placed, stat: &Stat) -> bool {
        row.seen.as_ref().is_some_and(|seen| {
            // A change of attributes raises the change time, so a report that is as new as the copy has missed none.
            // If a later report has other attributes than the offer had, `follow_snapshot` gives the copy up.
            stat.ctime <= seen.stat.ctime
                // After a failed read the access list is unknown, and the row's might give private bytes new readers.
                || self
                    .read_attributes(row.parent, &row.name, stat, Some(seen))
                    .is_ok_and(|read| seen.has(&read.attached))
        })
    }

    /// A change of a row is in the log. Later changes stop waiting for it, and its next version is spaced from now on.
    /// After a snapshot the file still counts as changing, and rests by how long the copy travelled. After a reading in
    /// place it does not, and only spends its budget.
    pub(in crate::engine) fn large_file_landed(&mut self, id: LocalId) {
        self.order.content_is_sent(id);
        if self.contents.snapshots.get(id).is_some() {
            self.contents.changing.snapshot_landed(id, self.clock.now_ms);
        } else {
            self.contents.changing.landed(id, self.clock.now_ms);
        }
    }

    /// Forgets the snapshots whose offers are over, and asks for a new reading of the files that have changed
    /// meanwhile.
    pub(in crate::engine) fn end_snapshots(&mut self) -> Result<(), Fatal> {
        for id in self.contents.snapshots.ended() {
            // The row has to describe the proposed copy until the outcome is known.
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
                // The row has the file as it is, so its next version needs no snapshot. A row without content is still
                // to be read. Forgetting its failed attempts would restart the time after which it is copied as it is,
                // and a file that never holds still would not be sent.
                self.contents.changing.forget(id);
            }
        }
        Ok(())
    }

    /// Forgets the snapshot of a row. If the row described it and the file has changed since, the content of the row
    /// becomes unknown, so that the file is read again. Returns whether that is so.
    fn end_snapshot(&mut self, id: LocalId, row: &mut Placed) -> Result<bool, Fatal> {
        let in_log = row.base.as_ref().map(|base| &base.view.body);
        if self.contents.snapshots.get(id).is_some_and(|snapshot| snapshot.has(in_log)) {
            // The reported lag of a service shrinks by what this copy has brought to the log.
            self.lags.snapshot_is_in_log(id);
        }
        let outdated = self.contents.snapshots.remove(id).filter(OfferedSnapshot::is_outdated);
        let Some((snapshot, seen)) = outdated.zip(row.seen.as_mut()) else { return Ok(false) };
        // The row has a newer reading, or waits for one already.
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
        // It has its majority, and only waits for a proposal.
        if offer.is_some_and(|offer| offer.holders.is_some()) {
            return None;
        }
        let ticket = offer.map(|offer| offer.ticket);
        if ticket.is_some_and(|ticket| self.contents.transfers.is_advancing(id, ticket)) {
            return Some(Sending::Advancing);
        }
        // The offers of a changing file are expected to fail until it is copied as it is.
        match self.contents.changing.due_ms(id) {
            Some(due_ms) if self.clock.now_ms < due_ms + OVERDUE_MS => {
                Some(Sending::AwaitsSnapshot { due_ms })
            }
            due_ms => (due_ms.is_some() || ticket.is_some()).then_some(Sending::Stalled),
        }
    }
}
