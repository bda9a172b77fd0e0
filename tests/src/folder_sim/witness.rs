//! Two servers and a witness. The log is a plain list, so this has the rules of `raft/core/src/witness.rs` that an engine
//! can notice: who may lead, when the leader goes on alone, which holders it accepts, and when the status is `OK`.
//!
//! Unlike in other seeds, the log needs a majority, and a host that reaches no other has only its own contents.

mod trial;

use std::collections::{BTreeMap, BTreeSet};

use pickbox_raft::api::{Delivery, ProposalError};
use pickbox_raft_core::ids::NodeId;
use pickbox_raft_core::log::{Content, Proposal};
use pickbox_raft_core::members::{Member, MemberRole};
use pickbox_store::contents::Quorum;
use pickbox_store::engine::Event;
use pickbox_types::content_id::ContentId;

use super::disk::plain;
use super::features::Feature;
use super::host::Leak;
use super::people::contents;
use super::world::World;

const DOWN: &str = "witness: it is down";
const REPLACED: &str = "witness: it is replaced";
const RETIRED: &str = "witness: a third server ends it";
const HEARS: &str = "witness: a server is cut off, but hears";
const SPEAKS: &str = "witness: a server is cut off, but is heard";
const LEFT_OUT: &str = "witness: the leader goes on without a server";
const ONE_HOLDER: &str = "witness: a content is committed with one holder";
const REFUSED: &str = "witness: a proposal has too few holders";
const BEHIND: &str = "witness: it refuses its vote to a server that is behind";
const SERVER_REPLACED: &str = "witness: a server is replaced while the other is alone";
pub(super) const RECOVERED: &str = "witness: a recovery dismisses it";

/// What a run counts of this.
pub(super) fn kinds() -> impl Iterator<Item = &'static str> {
    let faults = [DOWN, REPLACED, RETIRED, HEARS, SPEAKS, SERVER_REPLACED, RECOVERED];
    faults.into_iter().chain([LEFT_OUT, ONE_HOLDER, REFUSED, BEHIND]).chain(trial::KINDS)
}

/// How long a leader waits for a server before contents need not reach it.
const PATIENCE_US: u64 = 1_000_000;

/// A run of a daemon that has won an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Leader {
    at: usize,
    life: u64,
}

/// The witness, and what the leader knows about the servers. Lengths are numbers of entries.
#[derive(Debug, Default)]
pub(super) struct Witness {
    /// It does not answer before this time.
    pub(super) down_until_us: u64,
    leader: Option<Leader>,
    /// The length of the log on each server's disk.
    stored: BTreeMap<NodeId, usize>,
    /// When the leader last heard each server.
    heard_us: BTreeMap<NodeId, u64>,
    /// The length that a leader last reached alone. The witness votes for no server that has less.
    unshared: usize,
    /// The servers whose contents the leader does not wait for.
    left_out: Vec<NodeId>,
    /// Whether it keeps the only reachable server from leading.
    is_refusing: bool,
    /// The servers that have synced each offered content.
    holders: BTreeSet<(NodeId, ContentId)>,
}

impl Witness {
    fn stored_by(&self, server: NodeId) -> usize {
        self.stored.get(&server).copied().unwrap_or(0)
    }

    /// These servers have synced a content for an offer.
    pub(super) fn note_holders(&mut self, holders: &[NodeId], content: ContentId) {
        self.holders.extend(holders.iter().map(|holder| (*holder, content)));
    }

    /// A recovery has cut the log, and dismissed the witness.
    pub(super) fn forget_log(&mut self) {
        *self = Self { holders: std::mem::take(&mut self.holders), ..Self::default() };
    }
}

impl World {
    pub(super) fn has_witness(&self) -> bool {
        self.features.has(Feature::Witness) && self.log.members().witness().is_some()
    }

    /// Whether the log works. Only beside a witness does that take an election.
    pub(super) fn has_leader(&self) -> bool {
        !self.has_witness() || self.witness.leader.is_some()
    }

    fn is_witness_up(&self) -> bool {
        self.now_us >= self.witness.down_until_us
    }

    /// Admits a witness, in the place of any former one.
    pub(super) fn admit_witness(&mut self) -> Result<(), String> {
        let mut members = self.log.members().clone();
        members.members.retain(|member| !member.id.is_witness());
        members.members.push(Member {
            id: members.next_id.as_witness(),
            name: "witness".to_owned(),
            address: "127.0.0.1:8000".to_owned(),
            role: MemberRole::Voter,
            key: None,
        });
        members.next_id = members.next_id.next();
        self.witness.down_until_us = 0;
        self.log.append(Content::Members(members))
    }

    /// The witness fails for up to so many seconds.
    pub(super) fn fail_witness(&mut self, seconds: u64) {
        let us = self.random.between(0, seconds * 1_000_000);
        self.tell(format!("the witness is down for {} ms", us / 1_000));
        self.report.tally.note(DOWN);
        self.witness.down_until_us = self.now_us + us;
    }

    /// The witness fails for a while, or is replaced.
    pub(super) fn disturb_witness(&mut self) -> Result<(), String> {
        if self.random.per_mille(800) {
            self.fail_witness(10);
            return Ok(());
        }
        self.replace_witness()
    }

    /// The servers can do that only if they are a majority by themselves.
    fn replace_witness(&mut self) -> Result<(), String> {
        self.follow_witness()?;
        let present = self.present_servers();
        if !self.log.members().has_majority(|id| present.contains(&id)) {
            return Ok(());
        }
        self.tell("the witness is replaced".to_owned());
        self.report.tally.note(REPLACED);
        self.admit_witness()
    }

    /// Whether the members can admit a host anew. That takes a leader among the others.
    pub(super) fn may_readmit(&mut self, at: usize) -> Result<bool, String> {
        if !self.has_witness() {
            return Ok(true);
        }
        self.follow_witness()?;
        let may = self.witness.leader.is_some_and(|leader| leader.at != at) && self.is_witness_up();
        self.report.tally.note_times(SERVER_REPLACED, may.into());
        Ok(may)
    }

    /// Beside a witness, the link of a host that is cut off may still work in one direction.
    pub(super) fn draw_leak(&mut self) -> Option<Leak> {
        if !self.has_witness() {
            return None;
        }
        let leak = self.random.pick(&[None, None, Some(Leak::Hears), Some(Leak::Speaks)])??;
        self.report.tally.note(if leak == Leak::Hears { HEARS } else { SPEAKS });
        self.tell(format!("the next host to be cut off still {leak:?}"));
        Some(leak)
    }

    /// The servers that run, and whose links work in both directions.
    fn present_servers(&mut self) -> Vec<NodeId> {
        let hosts = self.hosts.iter_mut();
        hosts.filter_map(|host| (!host.is_down() && !host.is_cut_off).then_some(host.id)).collect()
    }

    /// Does what Raft would have done by now.
    pub(super) fn follow_witness(&mut self) -> Result<(), String> {
        if !self.has_witness() {
            return Ok(());
        }
        let present = self.present_servers();
        let is_up = self.is_witness_up();
        let has_majority =
            self.log.members().has_majority(|id| present.contains(&id) || id.is_witness() && is_up);
        let stays = |leader: Leader| {
            let host = &self.hosts[leader.at];
            has_majority && present.contains(&host.id) && host.fs.life() == leader.life
        };
        if self.witness.leader.is_some_and(|leader| !stays(leader)) {
            self.set_leader(None)?;
        }
        if self.witness.leader.is_none() && has_majority {
            self.elect(&present)?;
        }
        if self.witness.leader.is_some() {
            self.replicate(&present)?;
        }
        Ok(())
    }

    /// The server with the longest log campaigns.
    fn elect(&mut self, present: &[NodeId]) -> Result<(), String> {
        let candidates = self.hosts.iter().filter(|host| present.contains(&host.id));
        let best = candidates.max_by_key(|it| (self.witness.stored_by(it.id), self.random.next()));
        let Some(host) = best else { return Ok(()) };
        let is_behind = self.witness.stored_by(host.id) < self.witness.unshared;
        let was_refusing = std::mem::replace(&mut self.witness.is_refusing, is_behind);
        if is_behind {
            self.report.tally.note_times(BEHIND, (!was_refusing).into());
            return Ok(());
        }
        let leader = Leader { at: host.at, life: host.fs.life() };
        self.elected = Some(host.id);
        self.log.append(Content::Noop)?;
        self.set_leader(Some(leader))
    }

    fn set_leader(&mut self, leader: Option<Leader>) -> Result<(), String> {
        self.tell(format!("beside the witness, {:?} leads", leader.map(|it| it.at)));
        self.witness.leader = leader;
        self.witness.left_out.clear();
        self.witness.heard_us.clear();
        let (now, id) = (self.now_us, self.leader());
        for host in &mut self.hosts {
            host.lacks_leader = leader.is_none();
            host.tell_leader(now, id)?;
        }
        self.collect_answers()
    }

    /// The leader sends the log to the servers that hear it, and to the witness if they are no majority.
    fn replicate(&mut self, present: &[NodeId]) -> Result<(), String> {
        let mut absent = Vec::new();
        for host in &self.hosts {
            if host.up.is_some() && host.hears() {
                self.witness.stored.insert(host.id, self.log.len());
            }
            let heard_us = self.witness.heard_us.entry(host.id).or_insert(self.now_us);
            if present.contains(&host.id) {
                *heard_us = self.now_us;
            } else if self.now_us >= *heard_us + PATIENCE_US {
                absent.push(host.id);
            }
        }
        if self.log.members().has_majority(|id| present.contains(&id)) {
            absent.clear();
        } else if let Some(leader) = self.witness.leader {
            // A leader that was killed as it learned of its election has not stored its first entry, nor sent it.
            let stored = self.witness.stored_by(self.hosts[leader.at].id);
            self.witness.unshared = self.witness.unshared.max(stored);
        }
        if !absent.is_empty() && self.witness.left_out.is_empty() {
            self.report.tally.note(LEFT_OUT);
        }
        self.witness.left_out = absent;
        if present.len() < 3 {
            return Ok(());
        }
        self.tell(RETIRED.to_owned());
        self.report.tally.note(RETIRED);
        let mut members = self.log.members().clone();
        members.members.retain(|member| !member.id.is_witness());
        // From now on the log always works, as in other seeds.
        self.elected = None;
        self.log.append(Content::Members(members))?;
        let (now, id) = (self.now_us, self.leader());
        self.hosts.iter_mut().try_for_each(|host| host.tell_leader(now, id))
    }

    /// Tells an engine which servers its node goes on without, if that has changed. Returns whether it has.
    pub(super) fn tell_left_out(&mut self, at: usize) -> Result<bool, String> {
        let leads = self.witness.leader.is_some_and(|leader| leader.at == at);
        let left_out = if leads { self.witness.left_out.clone() } else { Vec::new() };
        let Some(up) = self.hosts[at].up.as_mut().filter(|up| up.left_out != left_out) else {
            return Ok(false);
        };
        up.left_out.clone_from(&left_out);
        self.tell(format!("host {at}: goes on without {left_out:?}"));
        self.hosts[at].give(self.now_us, Event::Log(Delivery::LeftOut(left_out)))?;
        Ok(true)
    }

    /// The leader checks the holders of a proposal. Returns whether it has refused them.
    pub(super) fn refuse_holders(
        &mut self,
        at: usize,
        proposal: &Proposal,
    ) -> Result<bool, String> {
        let Some(holders) = proposal.holders.as_ref().filter(|_| self.has_witness()) else {
            return Ok(false);
        };
        let quorum = Quorum::of(self.log.members().holder_sets(&self.witness.left_out).into());
        if quorum.satisfied(|id| holders.contains(&id)) {
            self.report.tally.note_times(ONE_HOLDER, (holders.len() == 1).into());
            return Ok(false);
        }
        self.tell(format!("host {at}: the holders {holders:?} are too few"));
        self.report.tally.note(REFUSED);
        let refusal =
            Delivery::Refused { serial: proposal.serial, reason: ProposalError::NeedHolders };
        self.hosts[at].give(self.now_us, Event::Log(refusal))?;
        self.tell_left_out(at)?;
        Ok(true)
    }

    /// Whether a host can get a content. Beside a witness, one that reaches no other server has to have it.
    pub(super) fn is_within_reach(&self, at: usize, content: ContentId) -> bool {
        if !self.has_witness() || !self.reachable_from(at).is_empty() {
            return true;
        }
        let (host, content) = (&self.hosts[at], plain(content));
        if self.witness.holders.contains(&(host.id, content)) {
            return true;
        }
        let mut found = Vec::new();
        contents(&host.fs, "", &mut found);
        found.contains(&content) || self.is_packed_on(host, content)
    }

    /// Whether the leader would report `Redundancy::Full`, by what the engines have told their logs.
    pub(super) fn is_redundant(&mut self) -> Result<bool, String> {
        self.follow_witness()?;
        let entries = self.log.entries();
        // A leader's first entry is the only one without content.
        let settled = entries.iter().rposition(|it| !matches!(it.content, Content::Proposal(_)));
        let needed = settled.map_or(0, |position| position + 1).max(self.witness.unshared);
        let has_all = self.hosts.iter().all(|host| {
            !host.is_cut_off && host.up.as_ref().is_some_and(|up| up.reported_placed >= needed)
        });
        Ok(has_all && self.has_witness() && self.has_leader() && self.is_witness_up())
    }
}
