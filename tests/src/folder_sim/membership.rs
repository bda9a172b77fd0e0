//! Hosts that join, lose their state, take over another one's, or are all that is left of the cluster.

use pickbox_raft::api::Delivery;
use pickbox_raft_core::ids::{LogPosition, NodeId, Term};
use pickbox_raft_core::log::Content;
use pickbox_raft_core::members::{Member, MemberRole, Members};
use pickbox_store::engine::{Event, ExistingFilesPolicy};

use super::features::Feature;
use super::host::Host;
use super::people::{Presence, lock};
use super::replicated_log::index_at;
use super::witness;
use super::world::World;

/// Hosts of a world.
const HOSTS_MAX: usize = 4;
/// Member numbers that a recovery skips.
const NUMBERS_SKIPPED: u64 = 1_000;
/// How often the log tells a node that it still needs a state.
const NEED_STATE_EVERY_US: u64 = 1_000_000;

/// What a run counts of this.
pub(super) const KINDS: [&str; 4] =
    ["a host joins", "a host is admitted anew", "a recovery", "a state transfer"];

fn member(host: &Host) -> Member {
    let address = format!("127.0.0.1:{}", 8001 + host.at);
    Member { id: host.id, name: host.name(), address, role: MemberRole::Voter, key: None }
}

/// The first members of a cluster.
pub(super) fn founders(hosts: &[Host]) -> Members {
    let next_id = hosts.last().map_or(NodeId::new(1), |last| last.id.next());
    Members { members: hosts.iter().map(member).collect(), next_id, ..Members::default() }
}

impl World {
    /// The member that leads. Raft has a simulator of its own, so here it is the oldest one, unless a trial elects another.
    pub(super) fn leader(&self) -> NodeId {
        let oldest = self.log.members().members.first().map_or(NodeId::new(1), |member| member.id);
        self.elected.unwrap_or(oldest)
    }

    /// Draws one of the changes that this seed has.
    pub(super) fn change_members(&mut self, at: usize) -> Result<(), String> {
        use Feature::{Joining, Recovery, Rejoining, StateTransfer};
        let drawn = self.random.pick(&[Joining, Rejoining, Recovery, StateTransfer, StateTransfer]);
        match drawn.filter(|feature| self.features.has(*feature)) {
            // A third server ends the witness, which most seeds should keep.
            Some(Joining) if self.has_witness() && self.random.per_mille(800) => Ok(()),
            Some(Joining) if self.hosts.len() < HOSTS_MAX && self.has_leader() => self.join(),
            Some(Rejoining) if self.hosts.len() > 1 && self.may_readmit(at)? => self.rejoin(at),
            Some(Recovery) => self.recover(at),
            Some(StateTransfer) => self.need_state(at),
            _ => Ok(()),
        }
    }

    pub(super) fn join(&mut self) -> Result<(), String> {
        let at = self.hosts.len();
        let mut host = Host::new(at, self.random.next(), self.written.clone());
        (host.id, host.existing_files) = (self.log.members().next_id, ExistingFilesPolicy::Ask);
        self.conditions.apply(&mut host, &self.features);
        host.take_accounts_of(&self.hosts[0]);
        host.fs.pass(std::time::Duration::from_micros(self.now_us));
        lock(&host.people).presence = Presence::NotYet;
        self.tell(format!("host {at}: joins"));
        self.report.tally.note(KINDS[0]);
        self.hosts.push(host);
        self.admit(at)?;
        self.hosts[at].joined_at = Some(self.log.len());
        self.start(at)?;
        if self.random.per_mille(500) { self.need_state(at) } else { Ok(()) }
    }

    /// Puts a host into the list of members, in the place of any with its name.
    fn admit(&mut self, at: usize) -> Result<(), String> {
        let (new, leader) = (member(&self.hosts[at]), self.leader());
        let mut members = self.log.members().clone();
        members.members.retain(|member| member.name != new.name);
        members.next_id = new.id.next();
        members.members.push(new);
        members.members.sort_by_key(|member| member.id);
        if !self.has_witness() {
            // The member that is replaced may be the one that a trial has elected.
            self.elected.take_if(|id| members.get(*id).is_none());
        }
        self.log.append(Content::Members(members))?;
        let (now, new_leader) = (self.now_us, self.leader());
        let mut hosts = self.hosts.iter_mut().filter(|_| new_leader != leader);
        hosts.try_for_each(|host| host.tell_leader(now, new_leader))
    }

    fn rejoin(&mut self, at: usize) -> Result<(), String> {
        self.tell(format!("host {at}: loses its state, and is admitted anew"));
        self.report.tally.note(KINDS[1]);
        self.hosts[at].kill();
        self.readmit(at)?;
        self.start(at)?;
        if self.random.per_mille(300) {
            self.pass(10_000);
            lock(&self.hosts[at].people).begin_upload();
            self.work_alone(at)?;
        }
        let transfers = self.features.has(Feature::StateTransfer) && self.random.per_mille(500);
        if transfers { self.need_state(at) } else { Ok(()) }
    }

    pub(super) fn readmit(&mut self, at: usize) -> Result<(), String> {
        self.hosts[at].lose_state(self.log.members().next_id)?;
        self.hosts[at].joined_at = None;
        lock(&self.hosts[at].between).is_paused = false;
        self.note_adoption(at);
        self.admit(at)
    }

    /// The others are lost for a while, and with them the entries that one host has not got.
    fn recover(&mut self, survivor: usize) -> Result<(), String> {
        let host = &self.hosts[survivor];
        if host.joined_at.is_some() || !self.is_live(survivor)? {
            return Ok(());
        }
        let applied = self.hosts[survivor].next;
        let length = applied + self.random.below(self.log.len() - applied + 1);
        self.recover_from(survivor, length)
    }

    /// Re-creates the cluster on a host that has so many entries.
    pub(super) fn recover_from(&mut self, survivor: usize, length: usize) -> Result<(), String> {
        self.tell(format!("host {survivor}: re-creates the cluster from {length} entries"));
        self.report.tally.note(KINDS[2]);
        self.hosts.iter_mut().for_each(Host::kill);
        self.collect_answers()?;
        self.admin.forget_log();
        let had_witness = self.has_witness();
        self.log.truncate(length)?;
        for before in self.committed.values_mut() {
            before.take_if(|before| *before >= length);
        }
        let Members { next_id, epoch, .. } = *self.log.members();
        self.log.append(Content::Members(Members {
            members: vec![member(&self.hosts[survivor])],
            next_id: NodeId::new(next_id.get() + NUMBERS_SKIPPED),
            epoch: epoch.next(),
            ..Members::default()
        }))?;
        self.elected = None;
        self.witness.forget_log();
        self.start(survivor)?;
        for at in (0..self.hosts.len()).filter(|at| *at != survivor) {
            self.hosts[at].record_services()?;
            self.readmit(at)?;
        }
        if had_witness {
            self.report.tally.note(witness::RECOVERED);
            self.admit_witness()?;
        }
        Ok(())
    }

    pub(super) fn is_live(&mut self, at: usize) -> Result<bool, String> {
        Ok(self.hosts[at].status_if_up(self.now_us)?.is_some_and(|status| status.live))
    }

    /// The log no longer has the entries that a host lacks, if another host is ahead of it.
    pub(super) fn need_state(&mut self, at: usize) -> Result<(), String> {
        if self.giver_for(at).is_none() {
            return Ok(());
        }
        let Some(up) = &mut self.hosts[at].up else { return Ok(()) };
        up.needs_state_us = Some(0);
        self.tell(format!("host {at}: needs a state"));
        self.report.tally.note(KINDS[3]);
        self.ask_for_state(at)
    }

    fn giver_for(&self, at: usize) -> Option<&Host> {
        self.hosts.iter().find(|host| host.up.is_some() && host.next > self.hosts[at].next)
    }

    /// Tells a host that needs a state where to get it, from time to time.
    pub(super) fn ask_for_state(&mut self, at: usize) -> Result<(), String> {
        let now = self.now_us;
        let Some((from, length)) = self.giver_for(at).map(|it| (it.id, it.next)) else {
            return Ok(());
        };
        let due = self.hosts[at].up.as_mut().and_then(|up| up.needs_state_us.as_mut());
        let Some(due_us) = due.filter(|due_us| **due_us <= now) else { return Ok(()) };
        *due_us = now + NEED_STATE_EVERY_US;
        let at_least = LogPosition { index: index_at(length), term: Term::new(1) };
        self.hosts[at].give(now, Event::Log(Delivery::NeedState { from, at_least }))
    }
}
