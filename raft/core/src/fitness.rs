//! Whether a witness could vote in time.
//!
//! A witness that answers heartbeats may still have a disk that is slow, full or dead, and in a quiet cluster it never
//! writes. So it *proves* its disk by a write of its own, and reports the outcome with each heartbeat. The leader adds
//! the round trip and the syncs of the servers, and judges. None of this changes a vote or a commit.
//!
//! All times here are [real ones](Core::real_now), since the core's clock runs slowly in an idle cluster.

use core::time::Duration;

use crate::ids::{IoSeq, NodeId};
use crate::machine::Core;
use crate::role::RoleState;
use crate::time::Time;

/// The longest that a takeover may wait for disks and links. It is half of the default time of a service's lock. The
/// rest is for the age of the last renewal, for missing the leader, and for stopping the service in time.
const TAKEOVER_MAX: Duration = Duration::from_secs(5);
/// The syncs in a takeover: one that is under way, the vote, the leader's first entry, and the lock.
const TAKEOVER_SYNCS: u32 = 4;
/// Its round trips: the pre-vote, the vote, the search for the end of the witness's log, and those two entries.
const TAKEOVER_ROUND_TRIPS: u32 = 5;

/// The first measurement follows a start or an election after this time.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
/// The pause before a proof. It is longer than that between two batches of entries, which make a proof needless.
const PROOF_PAUSE: Duration = Duration::from_secs(65);
/// A sync of over this time is checked by another one soon.
const SLOW_SYNC: Duration = Duration::from_secs(1);
/// The pause before that check, and between two measurements of the round trip.
const CHECK_PAUSE: Duration = Duration::from_secs(5);
/// The pause while the disk stays slow. A shorter one would exceed the witness's 50 MB of writes a day.
const SLOW_PAUSE: Duration = Duration::from_secs(30);
/// A sync of this time is no hiccup, and counts without a second one.
const HANG: Duration = Duration::from_secs(10);
/// A server proves nothing, so its last sync counts only this long. The lock of a service makes it write each second.
const SERVER_SYNC_LASTS: Duration = Duration::from_secs(10);
/// What a witness with a full disk reports in place of the time of a sync.
const FULL_US: u32 = u32::MAX;

/// Why a witness cannot be counted on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Unfitness {
    /// Its disk is full. It votes for as long as the files of its log have room, and cannot start again.
    DiskFull,
    /// A takeover would take too long.
    Slow(Delays),
}

/// What a takeover waits for while the witness stands in for a server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Delays {
    /// A sync of the witness's disk. If that hangs, the time so far.
    pub sync: Duration,
    /// A sync on the slower server. It comes first, since the witness gets only what the leader's disk has.
    pub server_sync: Duration,
    /// That server.
    pub server: NodeId,
    /// The round trip between the leader and the witness.
    pub round_trip: Duration,
}

impl Delays {
    fn takeover(self) -> Duration {
        (self.sync + self.server_sync) * TAKEOVER_SYNCS + self.round_trip * TAKEOVER_ROUND_TRIPS
    }
}

/// The last two measurements. Only what both show counts, so a single slow one raises no alarm.
#[derive(Clone, Copy, Debug, Default)]
struct Timings {
    last: Duration,
    previous: Duration,
}

impl Timings {
    fn with(self, took: Duration) -> Self {
        Self { last: took, previous: self.last }
    }

    fn lasting(self) -> Duration {
        self.last.min(self.previous)
    }
}

/// What a node knows of its own disk.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DiskProof {
    syncs: Timings,
    /// When the sync began that is under way, and what was durable then.
    syncing: Option<(Time, IoSeq)>,
    /// When the last sync ended.
    synced: Time,
    /// When a witness writes, if nothing else is written until then.
    due: Time,
    /// When it last did that.
    proved: Option<Time>,
    pub(crate) is_full: bool,
}

impl DiskProof {
    pub(crate) fn new(now: Time) -> Self {
        Self {
            syncs: Timings::default(),
            syncing: None,
            synced: now,
            due: now.after(FIRST_PAUSE),
            proved: None,
            is_full: false,
        }
    }

    /// Times the syncs. The operations up to `issued` were given to the disk, and it has those up to `durable`.
    fn observe(&mut self, issued: IoSeq, durable: IoSeq, now: Time) {
        if let Some((began, _)) = self.syncing.take_if(|(_, before)| *before < durable) {
            self.syncs = self.syncs_with(now.since(began));
            self.synced = now;
            self.due = now.after(self.pause(now));
        }
        if durable < issued {
            self.syncing.get_or_insert((now, durable));
        }
    }

    fn syncs_with(&self, took: Duration) -> Timings {
        if took >= HANG { Timings { last: took, previous: took } } else { self.syncs.with(took) }
    }

    fn pause(&self, now: Time) -> Duration {
        // Other writes may have waited for more than their own sync, as they do while a witness joins.
        let is_checked = self.proved.is_some_and(|at| now.since(at) < PROOF_PAUSE);
        if self.syncs.lasting() > SLOW_SYNC && is_checked {
            SLOW_PAUSE
        } else if self.syncs.last > SLOW_SYNC {
            CHECK_PAUSE
        } else {
            PROOF_PAUSE
        }
    }

    fn is_due(&self, now: Time) -> bool {
        self.syncing.is_none() && now >= self.due
    }

    /// The time of a sync in microseconds, rounded down to milliseconds. A sync that is under way can only raise it.
    fn report(&self, now: Time) -> u32 {
        if self.is_full {
            return FULL_US;
        }
        let so_far = self.syncing.map_or(Duration::ZERO, |(began, _)| now.since(began));
        let sync = self.syncs.lasting().max(self.syncs_with(so_far).lasting());
        u32::try_from(sync.as_millis() * 1_000).unwrap_or(FULL_US - 1)
    }
}

/// What a leader knows of the link to its witness. It times a round of heartbeats now and then.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LinkTimer {
    round_trips: Timings,
    /// The round that is being timed, and when it began.
    timed: Option<(u64, Time)>,
    /// When to time the next one; `None` before the first heartbeat.
    due: Option<Time>,
}

/// Judges a witness by the sync time that it reports. One of 0.7.0 reports its average, and at most a second.
fn judge(delays: Delays) -> Option<Unfitness> {
    if delays.sync == Duration::from_micros(FULL_US.into()) {
        return Some(Unfitness::DiskFull);
    }
    (delays.takeover() > TAKEOVER_MAX).then_some(Unfitness::Slow(delays))
}

impl Core {
    /// Why the witness cannot be counted on, if so. Only a leader knows, and the witness itself as far as its disk goes.
    #[must_use]
    pub fn witness_unfitness(&self) -> Option<Unfitness> {
        if self.config.id.is_witness() {
            let sync = Duration::from_micros(self.sync_us().into());
            return judge(Delays { sync, ..Delays::default() });
        }
        let RoleState::Leader(leader) = &self.role else { return None };
        let members = self.log.members();
        let witness = leader.peer(members.witness()?)?;
        let own = (Duration::from_micros(self.sync_us().into()), self.config.id);
        let others = members.voting_servers().filter(|id| self.is_reachable(*id));
        let others = others.filter_map(|id| Some((leader.peer(id)?.sync_time, id)));
        let (server_sync, server) = others.fold(own, Ord::max);
        let round_trip = leader.witness.link.round_trips.lasting();
        judge(Delays { sync: witness.sync_time, server_sync, server, round_trip })
    }

    /// The time of this node's syncs, as it tells the leader.
    pub(crate) fn sync_us(&self) -> u32 {
        let now = self.real_now();
        let average = u32::try_from(self.journal.sync_time().as_micros()).unwrap_or(u32::MAX);
        if self.config.id.is_witness() {
            self.proof.report(now)
        } else if self.log.members().witness().is_none() {
            average
        } else if self.proof.syncing.is_some() || now.since(self.proof.synced) < SERVER_SYNC_LASTS {
            // The average stops at a second.
            average.max(self.proof.report(now))
        } else {
            // Otherwise a burst of writes would leave an alarm for as long as the cluster is idle.
            0
        }
    }

    /// At the end of each step: times the syncs. A witness writes if it has not for long.
    pub(crate) fn prove_disk(&mut self) {
        let now = self.real_now();
        self.proof.observe(self.journal.issued, self.journal.durable(), now);
        if self.config.id.is_witness() && self.proof.is_due(now) {
            // No message waits for a compaction, and it frees the room that earlier proofs took.
            let applied = self.apply_queue.applied().min(self.commit);
            self.compact(applied.max(self.log.base().index));
            self.proof.proved = Some(now);
            self.proof.observe(self.journal.issued, self.journal.durable(), now);
        }
    }

    /// Before a leader's heartbeats: begins a round of its own for them, if it is time to measure the link.
    pub(crate) fn begin_timed_round(&mut self) {
        let now = self.real_now();
        let RoleState::Leader(leader) = &mut self.role else { return };
        if self.log.members().witness().is_none() {
            leader.witness.link = LinkTimer::default();
            return;
        }
        let link = &mut leader.witness.link;
        if link.timed.is_none() && now >= *link.due.get_or_insert(now.after(FIRST_PAUSE)) {
            // Reads that wait for the former round are confirmed by this one.
            leader.round += 1;
            link.timed = Some((leader.round, now));
        }
    }

    /// The witness has answered a heartbeat of this round.
    pub(crate) fn end_timed_round(&mut self, round: u64) {
        let now = self.real_now();
        let RoleState::Leader(leader) = &mut self.role else { return };
        let link = &mut leader.witness.link;
        if let Some((_, began)) = link.timed.take_if(|(timed, _)| *timed <= round) {
            link.round_trips = link.round_trips.with(now.since(began));
            link.due = Some(now.after(CHECK_PAUSE));
        }
    }
}
