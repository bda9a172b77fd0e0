//! Worlds that begin with two servers and a witness: their further faults, wishes and judges.
//!
//! Now and then the usual faults pause for a [`Trial`]. It begins in whatever state they have left, does one harm that
//! such a cluster must survive, and waits for a new commit.

use pickbox_raft::disk::sim::Keep;
use pickbox_raft_core::event::{Change, JoinAuthorization};
use pickbox_raft_core::ids::{Index, LogPosition, NodeId, Term};
use pickbox_raft_core::members::{JoinToken, Members};
use pickbox_raft_core::{Core, CoreEvent, Redundancy};

use super::faults::{Deed, Faults};
use super::machine::Machine;
use super::shadow::Shadow;
use super::wishes::key_of;
use super::world::{ACCEPT_US, Plan, World};

/// The name of every witness.
pub(super) const WITNESS_NAME: &str = "witness";
/// The time between two trials, at most.
const TRIAL_PAUSE_US: u64 = 4_000_000;
/// The commits for which a witness that is not needed is watched.
const STEADY_COMMITS: u64 = 20;

/// One harm, while nothing else goes wrong.
#[derive(Debug)]
pub(super) struct Trial {
    deed: Deed,
    /// The machine that stays down meanwhile.
    pub(super) gone: Option<NodeId>,
    /// No log had this entry when the trial began, and it must be committed.
    goal: Index,
    deadline: u64,
    /// The faults that go on afterwards.
    faults: Faults,
    /// In [`Deed::Steady`], once all have caught up.
    watched: Option<Watched>,
}

impl Trial {
    /// One that lasts until its maker ends it.
    pub(super) fn open_ended(deed: Deed, gone: Option<NodeId>) -> Self {
        Self {
            deed,
            gone,
            goal: Index::MAX,
            deadline: u64::MAX,
            faults: Faults::none(),
            watched: None,
        }
    }
}

/// What a leader has let a witness have that it does not need.
#[derive(Clone, Copy, Debug)]
struct Watched {
    term: Term,
    released: Index,
    batches: u64,
}

/// Raft's order of logs: a voter refuses a candidate whose log ranks lower than its own.
fn rank(disk: &Shadow) -> (Option<Term>, Index) {
    (disk.term_at(disk.last()), disk.last())
}

/// Whether the voters are two servers and a witness, and are not changing.
pub(super) fn is_trio(members: &Members) -> bool {
    !members.is_joint() && members.voting_servers().count() == 2 && members.voters().count() == 3
}

impl World {
    /// The leader of the newest term that had one, if it still leads.
    pub(super) fn current_leader(&self) -> Option<&Core> {
        let core = &self.nodes.get(&self.checker.last_leader()?)?.up.as_ref()?.core;
        (core.leader() == Some(core.id())).then_some(core)
    }

    /// After each step. `actor` is the node whose step it was.
    pub(super) fn follow_witness(&mut self, actor: NodeId) -> Result<(), String> {
        self.check_redundancy()?;
        if self.trial.is_some() {
            return self.follow_trial();
        }
        if self.now >= self.next_trial && !self.quiet {
            self.begin_trial()?;
        }
        self.ambush(actor);
        Ok(())
    }

    /// While the leader says so, each server's disk has all commits, and would get the witness's vote.
    fn check_redundancy(&self) -> Result<(), String> {
        let is_full = |core: &&Core| core.redundancy() == Some(Redundancy::Full);
        let Some(leader) = self.current_leader().filter(is_full) else { return Ok(()) };
        let members = leader.members();
        let disk = |id| self.nodes.get(&id).map(|node| &node.shadow);
        let Some(witness) = members.witness().and_then(disk) else { return Ok(()) };
        let index = leader.commit();
        let committed = LogPosition { index, term: leader.term_at(index).unwrap_or_default() };
        let is_behind = |id: &NodeId| {
            disk(*id).is_none_or(|server| !server.holds(committed) || rank(server) < rank(witness))
        };
        // With a third server, a commit need not be on each of them.
        match members.voting_servers().find(is_behind).filter(|_| is_trio(members)) {
            Some(server) => {
                Err(format!("{} reports redundancy, but {server} is behind", leader.id()))
            }
            None => Ok(()),
        }
    }

    /// Cuts the power right after a step, so between sending, confirming and committing.
    fn ambush(&mut self, actor: NodeId) {
        let returns = self.current_leader().and_then(Core::redundancy)
            == Some(Redundancy::ServerBehind(actor));
        let (deed, chance) = if returns { (Deed::BrokenReturn, 10) } else { (Deed::PowerCut, 1) };
        if self.faults.allows(deed) && self.random.per_mille(chance) {
            let leader =
                self.checker.last_leader().filter(|_| returns && self.random.per_mille(500));
            self.report.tally.count(deed);
            self.end(leader.unwrap_or(actor), Keep::Nothing);
        }
    }

    /// The trial that the present state must pass, if there is one.
    fn pick_trial(&mut self) -> Option<Deed> {
        let leader = self.current_leader()?;
        let members = leader.members();
        let is_whole = members.everyone().all(|id| self.is_sound(id));
        if !is_whole || !is_trio(members) || leader.is_changing_members() || self.wish.is_some() {
            return None;
        }
        match leader.redundancy()? {
            Redundancy::Full => {
                // A further member may become a voter, and the witness gets each list of members at once.
                let is_settled = members.members.len() == 3;
                let deeds = [Deed::Loss, Deed::Loss, Deed::OneLink, Deed::NoSync, Deed::Steady];
                self.random.pick(&deeds).filter(|deed| is_settled || *deed != Deed::Steady)
            }
            Redundancy::ServerBehind(_) | Redundancy::LeaderCatchesUp => {
                self.random.per_mille(5).then_some(Deed::LoneRestart)
            }
            Redundancy::OneServer | Redundancy::WitnessBehind | Redundancy::WitnessUnfit => None,
        }
    }

    fn begin_trial(&mut self) -> Result<(), String> {
        let Some(deed) = self.pick_trial() else { return Ok(()) };
        let Some(leader) = self.checker.last_leader() else { return Ok(()) };
        let members = self.members_of(leader);
        let may_suffer =
            |id: &NodeId| deed != Deed::LoneRestart || (*id != leader && !id.is_witness());
        let victims: Vec<NodeId> = members.voters().filter(may_suffer).collect();
        let Some(victim) = self.random.pick(&victims) else { return Ok(()) };
        self.tell(|| format!("--- the faults pause for {deed:?} of {victim}"));
        let last = self.up(leader).map_or_default(|up| up.core.last().index);
        let gone = matches!(deed, Deed::Loss | Deed::LoneRestart).then_some(victim);
        let faults = std::mem::replace(&mut self.faults, Faults::none());
        let deadline = self.now + ACCEPT_US;
        self.trial = Some(Trial { deed, gone, goal: last.next(), deadline, faults, watched: None });
        if let Some(gone) = gone {
            self.end(gone, Keep::Nothing);
        }
        if deed == Deed::LoneRestart {
            self.end(leader, Keep::Nothing);
        }
        self.heal()?;
        if deed == Deed::OneLink {
            let others: Vec<NodeId> = members.voters().filter(|id| *id != victim).collect();
            let to = self.random.pick(&others).unwrap_or(leader);
            self.network.cut_one(victim, to);
        }
        if let Some(node) = self.nodes.get_mut(&victim).filter(|_| deed == Deed::NoSync) {
            node.hangs_until = deadline;
        }
        Ok(())
    }

    fn follow_trial(&mut self) -> Result<(), String> {
        if self.trial.as_ref().is_some_and(|trial| trial.deed == Deed::Steady) {
            self.watch_witness()?;
        }
        let Some(trial) = &self.trial else { return Ok(()) };
        let deed = trial.deed;
        if self.now > trial.deadline {
            return Err(format!("the cluster does not pass {deed:?}: {}", self.unrest()));
        }
        if self.checker.committed() < trial.goal
            || (deed == Deed::Steady && trial.watched.is_none())
        {
            return Ok(());
        }
        self.tell(|| format!("--- {deed:?} is passed"));
        self.report.tally.count(deed);
        self.next_trial = self.now + self.random.between(0, TRIAL_PAUSE_US);
        if let Some(trial) = self.trial.take() {
            self.faults = trial.faults;
        }
        self.heal()
    }

    /// Once all have caught up, the witness gets no more than one batch in [`STEADY_COMMITS`] commits.
    fn watch_witness(&mut self) -> Result<(), String> {
        let Some(leader) = self.current_leader() else { return Ok(()) };
        let Some(witness) = leader.members().witness() else { return Ok(()) };
        let now = Watched { term: leader.term(), released: leader.last_for(witness), batches: 0 };
        let is_full = leader.redundancy() == Some(Redundancy::Full);
        let stored = self.nodes.get(&witness).map_or_default(|node| node.shadow.last());
        let committed = self.checker.committed();
        let Some(trial) = &mut self.trial else { return Ok(()) };
        // A leader whose disk was slow may still hand over, and its successor begins with a batch.
        let Some(watched) = trial.watched.as_mut().filter(|watched| watched.term == now.term)
        else {
            trial.watched = None;
            if is_full && committed >= trial.goal && stored >= now.released {
                trial.watched = Some(now);
                trial.goal = Index::new(committed.get() + STEADY_COMMITS);
            }
            return Ok(());
        };
        watched.batches += u64::from(now.released > watched.released);
        watched.released = now.released;
        if watched.batches > 1 {
            return Err(format!("{witness} gets entry after entry, although both servers keep up"));
        }
        Ok(())
    }

    /// Whether the others go on if this node loses its disk. They wait for a server that has the only current copy.
    pub(super) fn has_other_copy(&self, victim: NodeId) -> bool {
        let is_spare = |leader: &Core| {
            let is_other = leader.id() != victim || leader.redundancy() == Some(Redundancy::Full);
            is_other && !leader.is_changing_members()
        };
        !self.has_witness || victim.is_witness() || self.current_leader().is_some_and(is_spare)
    }

    /// Whether a witness has all that it should, and its leader knows that.
    pub(super) fn is_witness_at_rest(&self, leader: &Core) -> bool {
        let members = leader.members();
        let Some(witness) = members.witness().filter(|id| self.is_sound(*id)) else { return true };
        let has_all =
            leader.peer(witness).is_some_and(|peer| peer.matched >= leader.last_for(witness));
        let is_whole = is_trio(members) && members.voters().all(|id| self.is_sound(id));
        let servers = members.voting_servers().filter(|id| self.is_sound(*id)).count();
        // A third server ends it.
        has_all && servers < 3 && (!is_whole || leader.redundancy() == Some(Redundancy::Full))
    }

    /// In place of a whole state, a witness gets the position at which the leader's log begins.
    pub(super) fn take_position(&mut self, id: NodeId) -> Result<(), String> {
        let Some(need) = self.up(id).and_then(|up| up.need) else { return Ok(()) };
        let source = self.up(need.from).map(|up| &up.core);
        let found = source.map(|core| (core.base(), core.members_at(core.base().index).clone()));
        let Some((at, members)) = found.filter(|(at, _)| at.index >= need.at_least.index) else {
            self.plan(50_000, Plan::Fetch(id, self.run_of(id)));
            return Ok(());
        };
        self.tell(|| format!("{id} goes on from {at:?} of {}", need.from));
        self.report.tally.count(Deed::Position);
        if let Some(up) = self.up(id) {
            up.need = None;
            up.machine = Machine::blank(at);
            up.applying.clear();
        }
        self.react(id, CoreEvent::StateInstalled { at, members })
    }

    /// Mostly people wish for the next step back to two servers and a witness, and then for nothing.
    pub(super) fn wish_beside_witness(
        &mut self,
        leader: NodeId,
        members: &Members,
    ) -> Option<(Deed, Change)> {
        let servers: Vec<NodeId> = members.servers().map(|member| member.id).collect();
        if let Some(lost) = servers.iter().find(|id| !self.is_sound(**id)) {
            if servers.len() > 2 {
                return Some((Deed::Remove, Change::Remove(*lost)));
            }
            let deeds = [Deed::Rejoin, Deed::Rejoin, Deed::Rejoin, Deed::Replace, Deed::Remove];
            let deed = self.random.pick(&deeds)?;
            return Some((deed, self.think_of(deed, members)?));
        }
        let deed = match (members.witness(), servers.len()) {
            (Some(witness), _) if !self.is_sound(witness) => {
                return Some(admission(leader, members));
            }
            (_, 3..) => return Some((Deed::Remove, Change::Remove(self.random.pick(&servers)?))),
            (None, _) => return Some(admission(leader, members)),
            (Some(_), 2) => Deed::Promote,
            (Some(_), _) => Deed::Join,
        };
        Some((deed, self.think_of(deed, members)?))
    }
}

/// A token for the witness, or its join if there is one. A witness that is listed still is replaced.
fn admission(leader: NodeId, members: &Members) -> (Deed, Change) {
    let name = WITNESS_NAME.to_owned();
    let key = key_of(&name);
    if members.token(&key.0).is_none() {
        let issued_by = leader.as_witness();
        let token = JoinToken {
            public_key: key.0,
            name: Some(name),
            issued_at: 0,
            expires_at: 1,
            issued_by,
        };
        return (Deed::Invite, Change::IssueToken(token));
    }
    let deed = if members.witness().is_some() { Deed::Readmit } else { Deed::Admit };
    let address = format!("{name}:1");
    (deed, Change::Join { name, address, key, warrant: JoinAuthorization::Token(key.0) })
}
