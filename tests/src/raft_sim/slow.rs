//! Worlds in which some voters have disks that are always slow: the judges of their elections.
//!
//! These disks are slow among all other faults, and stay so when those end. The cluster must then commit, keep its
//! leader, and replace it. Afterwards the disks are quick too, and the usual judges require the usual speed.

use pickbox_raft::disk::sim::Keep;
use pickbox_raft_core::ids::{Index, NodeId, Term};
use pickbox_raft_core::{Core, Redundancy};

use super::faults::Deed;
use super::witness::{Trial, is_trio};
use super::world::World;

/// The time for an election and a commit, with syncs of up to 4 s and a bare majority.
const SLOW_US: u64 = 90_000_000;
/// The time of a takeover that was promised. A service stops 8.5 s after its last renewal, which may be a second old.
const TIMELY_US: u64 = 7_500_000;
/// The time in which a slow leader hands over to a quicker server.
const SETTLE_US: u64 = 30_000_000;
/// The time in which a witness proves its disk, and checks a slow result.
const PROOF_US: u64 = 80_000_000;
/// The time between two proposals of a server, at most: about as for the renewals of a lock.
const RENEWAL_US: u64 = 2_000_000;
/// Disks that are no slower than this must raise no alarm.
const ORDINARY_US: u64 = 300_000;

impl World {
    /// Ends all faults but the slow disks, and judges the cluster with them.
    pub(super) fn try_slow_voters(&mut self) -> Result<(), String> {
        self.tell(|| "--- all faults end, but the slow disks stay".into());
        self.faults = self.faults.only_slow_voters();
        self.trial = Some(Trial::open_ended(Deed::SlowVoter, None));
        self.think_us = RENEWAL_US;
        self.heal()?;
        self.await_commits(SLOW_US)?;
        let settled = self.now + if self.has_witness { PROOF_US } else { SETTLE_US };
        while self.now < settled {
            self.step()?;
        }
        let term = self.await_commits(SLOW_US)?;
        if self.await_commits(SLOW_US)? != term {
            return Err(format!("the leader of term {term} does not stay: {}", self.unrest()));
        }
        self.check_alarm()?;
        self.replace_leader()?;
        self.trial = None;
        Ok(())
    }

    /// Waits until a leader has committed two more entries of its term, and returns that term. Of a new leader, the
    /// first is its own, and the second a proposal.
    pub(super) fn await_commits(&mut self, within_us: u64) -> Result<Term, String> {
        let deadline = self.now + within_us;
        let before = self.checker.committed();
        let has_committed = |leader: &&Core| {
            let first: Index = leader.commit().previous();
            first > before && leader.term_at(first) == Some(leader.term())
        };
        loop {
            if let Some(leader) = self.current_leader().filter(has_committed) {
                return Ok(leader.term());
            }
            if self.now > deadline {
                return Err(format!(
                    "nothing is committed within {within_us} us: {}",
                    self.unrest()
                ));
            }
            self.step()?;
        }
    }

    fn check_alarm(&self) -> Result<(), String> {
        let Some(leader) = self.current_leader() else { return Ok(()) };
        let is_ordinary = |id| self.is_sound(id) && self.faults.slow_disk_us(id) <= ORDINARY_US;
        match leader.witness_unfitness() {
            Some(unfitness) if leader.members().everyone().all(is_ordinary) => {
                Err(format!("{} reports {unfitness:?} of ordinary disks", leader.id()))
            }
            _ => Ok(()),
        }
    }

    /// The takeover that the others must manage without this leader, if any.
    fn takeover_from(&self, leader: &Core) -> Option<Deed> {
        let members = leader.members();
        let is_left = |id: &NodeId| *id != leader.id() && self.is_sound(*id);
        let has_majority = 2 * members.voters().filter(is_left).count() > members.voters().count();
        match leader.redundancy() {
            _ if !has_majority || leader.is_changing_members() => None,
            None => Some(Deed::SlowTakeover),
            Some(Redundancy::Full) if is_trio(members) => Some(Deed::TimelyTakeover),
            Some(Redundancy::WitnessUnfit) if is_trio(members) => Some(Deed::UnfitTakeover),
            // The witness may have to refuse its vote.
            Some(_) => None,
        }
    }

    /// Cuts the leader's power. It stays down if the others can go on, and otherwise it starts again.
    fn replace_leader(&mut self) -> Result<(), String> {
        let Some(leader) = self.current_leader() else { return Ok(()) };
        let (id, deed) = (leader.id(), self.takeover_from(leader));
        self.tell(|| format!("--- the leader goes for {deed:?}"));
        self.trial = Some(Trial::open_ended(Deed::SlowVoter, deed.map(|_| id)));
        self.end(id, Keep::Nothing);
        // The time of the takeover must not depend on when a client thinks of something.
        self.think_us = 0;
        self.heal()?;
        self.await_commits(if deed == Some(Deed::TimelyTakeover) { TIMELY_US } else { SLOW_US })?;
        if let Some(deed) = deed {
            self.report.tally.count(deed);
        }
        Ok(())
    }
}
