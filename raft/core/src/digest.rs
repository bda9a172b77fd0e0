//! A hash for model checkers: equal for two nodes that will behave the same.
//!
//! The patterns have no `..`, so a new field cannot be forgotten. Four things are left out or
//! converted, because they do not affect behaviour:
//!
//! - Times are relative to now, because the core compares them only with now, or with sums of now.
//! - Tags of log operations are relative to the newest durable one, because they are only compared.
//! - The random generator is left out. It decides only over timeouts. The model must have an
//!   election timeout of one microsecond, which leaves nothing to draw; otherwise behaviours are
//!   missed.
//! - What matters only after milliseconds is left out, and so is what is only reported. A run of
//!   the model must be shorter than that.

use core::hash::{Hash, Hasher};

use crate::backoff::Backoff;
use crate::journal::Journal;
use crate::machine::{Config, Core};
use crate::progress::Peer;
use crate::reads::PendingRead;
use crate::role::{Candidate, Follower, KnownLeader, Leader, RoleState, Transfer};
use crate::time::Time;
use crate::witness::{Pace, WitnessFeed};

impl Core {
    /// Feeds to `hasher` everything that determines this node's further behaviour, except
    /// randomness.
    pub fn digest(&self, hasher: &mut impl Hasher) {
        let Self {
            config,
            now,
            rested: _,
            random: _,
            round_trip,
            backoff: Backoff { doublings, doubled: _, overdue },
            witness_refused: _,
            proof: _,
            hard_state,
            log,
            journal,
            commit,
            apply_queue,
            role,
            pending_reads,
            members_changed,
            announced,
            is_superseded,
            fatal,
            out: _,
        } = self;
        let Config {
            id,
            election_timeout,
            heartbeat_interval,
            disk_stall_timeout,
            pre_vote,
            limits,
            seed: _,
        } = config;
        (id, election_timeout, heartbeat_interval, disk_stall_timeout, pre_vote, limits)
            .hash(hasher);
        (hard_state, log, commit, apply_queue, members_changed, announced, fatal).hash(hasher);
        (round_trip, doublings, overdue).hash(hasher);
        is_superseded.hash(hasher);
        journal.digest(*now, hasher);
        role.digest(*now, journal, hasher);
        for PendingRead { id, asked, deadline } in pending_reads {
            (id, asked, from(*now, *deadline)).hash(hasher);
        }
    }
}

/// How far a moment is in the past or in the future, in microseconds.
fn from(now: Time, moment: Time) -> (u64, u64) {
    let (now, moment) = (now.as_micros(), moment.as_micros());
    (now.saturating_sub(moment), moment.saturating_sub(now))
}

impl RoleState {
    fn digest(&self, now: Time, journal: &Journal, hasher: &mut impl Hasher) {
        match self {
            // `signalled` only affects whether one more message is sent, and that message changes
            // nothing.
            Self::Follower(Follower { leader, deadline, signalled: _ }) => {
                0_u8.hash(hasher);
                let leader =
                    leader.map(|KnownLeader { from: id, at }| (id, at.map(|at| from(now, at))));
                (leader, from(now, *deadline)).hash(hasher);
            }
            Self::Candidate(candidate) => {
                (1_u8, from(now, candidate.deadline)).hash(hasher);
                candidate.digest(now, journal, hasher);
            }
            Self::Leader(leader) => {
                2_u8.hash(hasher);
                leader.digest(now, hasher);
            }
        }
    }
}

impl Candidate {
    /// Without the deadline, which an overdue election gets anew.
    fn digest(&self, now: Time, journal: &Journal, hasher: &mut impl Hasher) {
        let Self { ballot, votes, own_vote, began, deadline: _, overdue } = self;
        let own_vote = journal.durable().distance_to(*own_vote);
        let mut votes = votes.clone();
        votes.sort_unstable_by_key(|(voter, _)| *voter);
        (ballot, votes, own_vote, from(now, *began), overdue.is_some()).hash(hasher);
        if let Some(election) = overdue {
            election.digest(now, journal, hasher);
        }
    }
}

impl Leader {
    fn digest(&self, now: Time, hasher: &mut impl Hasher) {
        let Self {
            peers,
            start,
            heartbeat_due,
            answers_due,
            round,
            waiting_reads,
            confirming_reads,
            read_index,
            changes,
            transfer,
            uncommitted_bytes,
            slow_disk_pause_until,
            witness: WitnessFeed { released, next_batch, unshared, settled, left_out, link: _ },
        } = self;
        (released, next_batch.map(|due| from(now, due)), unshared, settled, left_out).hash(hasher);
        for peer in peers {
            peer.digest(now, hasher);
        }
        (start, from(now, *heartbeat_due), round, read_index, uncommitted_bytes).hash(hasher);
        (waiting_reads, confirming_reads, changes).hash(hasher);
        (answers_due.since(now), from(now, *slow_disk_pause_until)).hash(hasher);
        let transfer = transfer
            .map(|Transfer { to, deadline, is_requested }| (to, from(now, deadline), is_requested));
        transfer.hash(hasher);
    }
}

impl Peer {
    fn digest(&self, now: Time, hasher: &mut impl Hasher) {
        let Self {
            id,
            matched,
            next,
            flow,
            heard,
            answered,
            round,
            applied,
            placed,
            sync_time,
            commit_sent,
            goal,
            reading,
            pace: Pace { owed, is_late },
        } = self;
        (owed.map(|(index, since)| (index, from(now, since))), is_late).hash(hasher);
        (id, matched, next, flow, from(now, *heard), answered).hash(hasher);
        (round, applied, placed, sync_time, commit_sent, reading).hash(hasher);
        goal.map(|(index, began)| (index, from(now, began))).hash(hasher);
    }
}

impl Journal {
    fn digest(&self, now: Time, hasher: &mut impl Hasher) {
        let Self {
            issued,
            durable,
            hard_state,
            log,
            appends,
            durable_index,
            held,
            waits_since,
            sample,
            sync_time,
            last_sync: _,
        } = self;
        let ahead = |tag| durable.distance_to(tag);
        (ahead(*issued), ahead(*hard_state), ahead(*log), durable_index, sync_time).hash(hasher);
        for (tag, index) in appends {
            (ahead(*tag), index).hash(hasher);
        }
        for (tag, message) in held {
            (ahead(*tag), message).hash(hasher);
        }
        waits_since.map(|since| from(now, since)).hash(hasher);
        sample.map(|(tag, began)| (ahead(tag), from(now, began))).hash(hasher);
    }
}
