//! Handing over leadership, on request or because this leader's disk is too slow.

use alloc::vec::Vec;
use core::time::Duration;

use crate::event::{Handover, HandoverReason, RoleReason, TransferFailure};
use crate::ids::NodeId;
use crate::journal::SYNC_TIME_MAX;
use crate::machine::Core;
use crate::message::Body;
use crate::role::{RoleState, Transfer};
use crate::time::Time;

/// A leader with a slow disk looks for a voter with a faster one at most once in this many election
/// timeouts.
const SLOW_DISK_PAUSE: u32 = 20;
/// A disk hangs only if it takes so many times as long as for its last sync.
const STALL_FACTOR: u32 = 3;
/// The syncs of its target in a handover: one that is under way, the last entries, and its own vote.
const TARGET_SYNCS: u32 = 3;

impl Core {
    /// Hands over to `target`, or to the most up-to-date voter.
    pub(crate) fn on_transfer(&mut self, target: Option<NodeId>) {
        let failure = match (&self.role, self.best_voter(target)) {
            (RoleState::Leader(_), Some(to)) => return self.hand_over(to, HandoverReason::Asked),
            (RoleState::Leader(_), None) => TransferFailure::NoTarget,
            _ => TransferFailure::NotLeader,
        };
        self.out.transfer_failed = Some(failure);
    }

    /// The voter with the most complete log, or `target` if that is a voter. Voters that the leader
    /// hears come first. Among equals, the one heard last wins.
    pub(crate) fn best_voter(&self, target: Option<NodeId>) -> Option<NodeId> {
        let RoleState::Leader(leader) = &self.role else { return None };
        let members = self.log.members();
        // During a joint change a voter that is leaving must not become leader.
        let may_lead = |id| members.voting_servers().any(|server| server == id);
        let voters = leader
            .peers
            .iter()
            .filter(|peer| may_lead(peer.id) && target.is_none_or(|target| target == peer.id));
        let best = voters.max_by_key(|peer| (self.is_reachable(peer.id), peer.matched, peer.heard));
        best.map(|peer| peer.id)
    }

    fn hand_over(&mut self, to: NodeId, reason: HandoverReason) {
        let deadline = self.now.after(self.election_timeout());
        let RoleState::Leader(leader) = &mut self.role else { return };
        // A leader that gave up before the target's request came would append again, and then
        // refuse its vote.
        let sync = leader.peer(to).map_or(Duration::ZERO, |peer| peer.sync_time.min(SYNC_TIME_MAX));
        let deadline = deadline.after(sync * TARGET_SYNCS);
        leader.transfer = Some(Transfer { to, deadline, is_requested: false });
        self.out.handover = Some(Handover { to, reason });
        self.continue_transfer();
    }

    /// Asks the target to campaign, once it has all entries.
    pub(crate) fn continue_transfer(&mut self) {
        let last = self.log.last().index;
        let RoleState::Leader(leader) = &mut self.role else { return };
        let Some(transfer) = leader.transfer.filter(|transfer| !transfer.is_requested) else {
            return;
        };
        if leader.peer(transfer.to).is_some_and(|peer| peer.matched == last) {
            leader.transfer = Some(Transfer { is_requested: true, ..transfer });
            self.send(transfer.to, Body::TimeoutNow);
        }
    }

    pub(crate) fn expire_transfer(&mut self) {
        let RoleState::Leader(leader) = &mut self.role else { return };
        if leader.transfer.is_some_and(|transfer| self.now >= transfer.deadline) {
            leader.transfer = None;
            self.out.transfer_failed = Some(TransferFailure::TimedOut);
        }
    }

    /// Whether this node's disk hangs, so that it must not lead.
    pub(crate) fn is_disk_stalled(&self) -> bool {
        self.stalled_for() >= self.stall_timeout() / 2
    }

    /// How long this node's disk may make no progress. A disk that is always slow does not hang. If it counted as that,
    /// a cluster without a quicker one would lose each leader before its first commit.
    fn stall_timeout(&self) -> Duration {
        self.config.disk_stall_timeout.max(self.journal.last_sync.saturating_mul(STALL_FACTOR))
    }

    /// Whether this node's syncs are so slow that another node should lead.
    pub(crate) fn is_disk_slow(&self) -> bool {
        self.journal.sync_time() >= self.config.heartbeat_interval
    }

    /// The time since the disk last made progress, while writes are pending.
    fn stalled_for(&self) -> Duration {
        self.journal.waits_since().map_or(Duration::ZERO, |since| self.now.since(since))
    }

    /// If this leader's disk hangs, hands over, and steps down if that fails. If it is slow, hands
    /// over to a voter with a faster one. Returns whether it stepped down.
    pub(crate) fn check_disk(&mut self) -> bool {
        let RoleState::Leader(leader) = &self.role else { return false };
        if self.is_only_voter() {
            return false;
        }
        if self.stalled_for() >= self.stall_timeout() {
            self.become_follower(None, RoleReason::DiskStalled);
            return true;
        }
        if leader.transfer.is_some() {
            return false;
        }
        if self.is_disk_stalled() {
            if let Some(to) = self.best_voter(None) {
                self.hand_over(to, HandoverReason::DiskStalled);
            }
        } else if self.is_disk_slow() && self.now >= leader.slow_disk_pause_until {
            self.hand_over_to_faster_disk();
        }
        false
    }

    fn hand_over_to_faster_disk(&mut self) {
        let until = self.slow_disk_pause();
        let own = self.journal.sync_time();
        let RoleState::Leader(leader) = &mut self.role else { return };
        leader.slow_disk_pause_until = until;
        let is_faster = |id| {
            let theirs = leader.peer(id).map(|peer| peer.sync_time);
            theirs.is_some_and(|theirs| !theirs.is_zero() && theirs * 2 < own)
        };
        let faster = self.log.members().voters().filter(|id| is_faster(*id));
        let faster: Vec<NodeId> = faster.collect();
        let mut there = faster.into_iter().filter(|id| self.is_reachable(*id));
        if let Some(to) = there.find_map(|id| self.best_voter(Some(id))) {
            self.hand_over(to, HandoverReason::DiskSlow);
        }
    }

    /// When a leader that has just begun or searched looks for a faster disk again.
    pub(crate) fn slow_disk_pause(&self) -> Time {
        self.now.after(self.election_timeout() * SLOW_DISK_PAUSE)
    }
}
