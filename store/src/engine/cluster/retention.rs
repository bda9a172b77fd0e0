//! Keeps the list of old versions within its age and its size. The list names the versions that were *displaced*, that
//! is, replaced or deleted.
//!
//! It is agreed state, so only entries of the log shorten it: the leader proposes that, with a wall time. Each node
//! manages the bytes of the versions itself (see `contents::history` and `syncer`).

use pickbox_types::history_rows::{HISTORY_KEPT_MS, PRUNE_ROWS_MAX};
use pickbox_types::op::Op;
use pickbox_types::requests::{Answer, Freshness, PeerReport, Query, Request};

use crate::engine::cluster::retention_schedule::{PRUNE_EVERY_MS, PRUNE_MORE_MS, rows_max};
use crate::engine::cluster::row_thinning::{PAGE_ROWS, RowThinning};
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;

/// The result of comparing the members' clocks is valid for so long.
const TRUST_MS: u64 = 10 * PRUNE_EVERY_MS;

impl Engine {
    /// If this node leads and the time has come, finds the versions that were displaced too long before `wall_ms`, and
    /// those that make a list too long.
    pub(in crate::engine) fn retention_tick(&mut self, wall_ms: u64) -> Result<(), Fatal> {
        // One node suffices to propose. Until the start has replayed the log (`is_live`), rows would be chosen from an
        // outdated list. `next_ms` saves reading the index at every tick, and spaces the proposals.
        if !self.cluster.quorum.leads
            || !self.is_live()
            || self.clock.now_ms < self.cluster.retention.next_ms
        {
            return Ok(());
        }
        self.cluster.retention.next_ms = self.clock.now_ms + PRUNE_EVERY_MS;
        let old = wall_ms.saturating_sub(HISTORY_KEPT_MS);
        let is_old = self.index.displaced_ms(0)?.is_some_and(|oldest| oldest < old);
        // A clock that is a month ahead would remove all versions. So age counts only after the other members have
        // confirmed this clock, and they are asked only if something is old enough to go.
        let is_trusted = self.clock.now_ms < self.cluster.retention.trusted_until;
        let by_age = is_old && is_trusted;
        // That is an old version, or an old row of the exact past, which would otherwise never expire by age.
        if !is_trusted && (is_old || self.index.oldest_change_ms()?.is_some_and(|ms| ms < old)) {
            self.ask_for_clocks()?;
        }
        let total = pickbox_fs::Space::of(&self.disk.staging).ok().map(|space| space.total);
        // A file system may report a size of zero. That counts as unknown, since a limit of no rows would remove all.
        let rows_max = rows_max(total.filter(|total| *total > 0));
        #[cfg(test)]
        let rows_max = self.cluster.retention.told_rows_max.unwrap_or(rows_max);
        // Scheduled snapshots need no trusted clock, since they expire by count and not by age. A jump of the clock
        // adds one of each kind, which pushes out only the oldest.
        self.take_due_snapshots(wall_ms);
        // The record of changes that makes up the exact past is pruned too. Without a trusted clock, the time 0 leaves
        // only its limit of rows. If a removal was proposed, more may be left, so the next check comes soon.
        if self.prune_changes(if is_trusted { old } else { 0 }, rows_max)? {
            self.cluster.retention.next_ms = self.clock.now_ms + PRUNE_MORE_MS;
        }
        // The rows beyond the limit are chosen one by one, so that a busy file does not push out the versions of all others.
        self.thin_rows(rows_max)?;
        let before_ms = by_age.then_some(old);
        // That entry will be full, so more old rows may be left.
        if let Some(before_ms) = before_ms
            && self.index.displaced_ms(PRUNE_ROWS_MAX - 1)?.is_some_and(|ms| ms < before_ms)
        {
            self.cluster.retention.next_ms = self.clock.now_ms + PRUNE_MORE_MS;
        }
        // The next proposal of the outbox takes this along.
        self.cluster.retention.before_ms = before_ms;
        Ok(())
    }

    /// Does the next step of shortening the list to `rows_max` rows, if it is longer: reads a page of it, or proposes
    /// the removal of rows that were chosen after the last page.
    fn thin_rows(&mut self, rows_max: u64) -> Result<(), Fatal> {
        let thinning = &mut self.cluster.retention.thinning;
        if thinning.has_chosen() {
            let op = Op::ThinHistory(thinning.take_chosen());
            self.propose_upkeep(op);
        } else if self.index.history_rows() > rows_max {
            let page = self.index.history_before(thinning.cursor(), PAGE_ROWS)?;
            thinning.read(
                &page,
                rows_max,
                // Directories share the room in the list, and the deleted ones below a directory have only one share
                // together. After an error a directory counts as existing, and so keeps a share of its own.
                |path| !matches!(self.index.resolve(path), Ok(None)),
                // These rows are spared: a kept cut of a service cannot be restored if one of its versions is missing.
                |row| row.is_in_cut(self.index.snapshots().cuts(), self.index.services()),
            );
        } else {
            // The list is short enough. A reading that was broken off would be outdated when it is too long again.
            *thinning = RowThinning::default();
            return Ok(());
        }
        self.cluster.retention.next_ms = self.clock.now_ms + PRUNE_MORE_MS;
        Ok(())
    }

    /// Asks the other members for their status, which has their clocks. The answers go to [`Self::clocks_received`].
    fn ask_for_clocks(&mut self) -> Result<(), Fatal> {
        let reply = Box::new(|_: Answer| ());
        self.request_cluster_status(Request {
            query: Query::CompareClocks,
            freshness: Freshness::Local,
            reply,
        })
    }

    /// The other members have reported their clocks. This node's clock is trusted if more than half of all members,
    /// itself included, have about its time.
    pub(in crate::engine) fn clocks_received(&mut self, others: &[PeerReport]) {
        if self.is_clock_trusted(others) {
            self.cluster.retention.trusted_until = self.clock.now_ms + TRUST_MS;
            self.cluster.retention.next_ms = self.clock.now_ms;
        } else if let Some(alarm) = self.clock_alarms(others).first() {
            log::warn!("event=nothing_forgotten why=\"{}\"", alarm.text);
        }
    }
}
