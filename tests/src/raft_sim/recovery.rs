//! The last trial of some worlds: a server is recovered, and the old side meets it.
//!
//! The recovered host dials nobody, and only refuses its former members with its later epoch. So it needs no core here.
//! The members of the old side judge that refusal with the real [`Supersession`], and store the result on their disks.
//!
//! [`Supersession`]: pickbox_raft_core::supersession::Supersession

use pickbox_raft::disk::sim::Keep;
use pickbox_raft::superseded;
use pickbox_raft_core::CoreEvent;
use pickbox_raft_core::ids::{Epoch, NodeId};
use pickbox_raft_core::supersession::RETURN_WITHIN;
use pickbox_raft_core::time::Time;

use super::faults::Deed;
use super::node::EPOCH;
use super::random::Random;
use super::witness::Trial;
use super::world::World;

/// Of a thousand worlds, so many have the trial.
const WORLDS: u64 = 150;
/// The time between two attempts to connect.
const DIAL_US: u64 = 1_000_000;
/// The time between two proposals of a server, at most.
const THINK_US: u64 = 1_000_000;
/// The longest time for which the two sides meet among crashes and cuts.
const UNREST_SECONDS: u64 = 30;
/// The time for which stopped members are watched after a power cut.
const WATCH_SECONDS: u64 = 3;

/// The members that were left out of a recovery.
pub(super) struct OldSide<'a> {
    world: &'a mut World,
    random: Random,
    /// The server with whose name and key the recovered host answers.
    server: NodeId,
    others: Vec<NodeId>,
    later: Epoch,
}

impl<'a> OldSide<'a> {
    /// Draws the trial for a cluster at rest. Most worlds have none.
    pub(super) fn draw(world: &'a mut World, mut random: Random) -> Option<Self> {
        let members = world.current_leader()?.members();
        let there: Vec<NodeId> = members.everyone().filter(|id| world.is_sound(*id)).collect();
        let servers: Vec<NodeId> = there.iter().copied().filter(|id| !id.is_witness()).collect();
        let server = random.pick(&servers).filter(|_| random.per_mille(WORLDS))?;
        let others: Vec<NodeId> = there.into_iter().filter(|id| *id != server).collect();
        let later = Epoch::new(EPOCH.get() + 1 + u64::from(random.per_mille(300)));
        (!others.is_empty()).then_some(Self { world, random, server, others, later })
    }

    /// Lets the sides meet, and judges the old one.
    pub(super) fn run(mut self) -> Result<(), String> {
        let is_clone = self.random.per_mille(400);
        let deed = if is_clone { Deed::RecoveredClone } else { Deed::Recovery };
        let server = self.server;
        self.world.tell(|| format!("--- {deed:?} of {server}"));
        self.world.report.tally.count(deed);
        self.world.trial = Some(Trial::open_ended(deed, None));
        (self.world.quiet, self.world.think_us) = (false, THINK_US);
        self.world.heal()?;
        self.pass_second(|_| false)?;
        if is_clone { self.try_clone() } else { self.try_real_recovery() }
    }

    /// Once the sides can reach each other, the whole old side stops. It stays so without the recovered host.
    fn try_real_recovery(&mut self) -> Result<(), String> {
        if let Some(node) = self.world.nodes.get_mut(&self.server) {
            node.retire();
        }
        self.meet_in_unrest()?;
        for _ in 0..=RETURN_WITHIN.as_secs() {
            if self.stopped().count() < self.others.len() {
                self.pass_second(|_| true)?;
            }
        }
        if self.stopped().count() < self.others.len() {
            return Err(format!("a member outlives a recovery: {}", self.world.unrest()));
        }
        for id in self.others.clone() {
            self.world.end(id, Keep::Nothing);
        }
        self.world.heal()?;
        (0..WATCH_SECONDS).try_for_each(|_| self.pass_second(|_| false))
    }

    /// A clone stops nobody beside its original, and whoever it has misled goes on when the original is back.
    fn try_clone(&mut self) -> Result<(), String> {
        self.pass_second(|_| true)?;
        self.require_nobody_stopped("beside its original")?;
        if self.random.per_mille(500) {
            // A member that misses the original for long, or restarts meanwhile, cannot tell the clone from it.
            self.others.iter().for_each(|id| self.world.network.cut_one(*id, self.server));
        }
        self.meet_in_unrest()?;
        self.pass_second(|_| true)?;
        self.require_nobody_stopped("after its original has returned")?;
        self.world.await_commits(self.world.accept_us()).map(drop)
    }

    fn require_nobody_stopped(&self, when: &str) -> Result<(), String> {
        self.stopped().next().map_or(Ok(()), |id| Err(format!("a clone stops {id} {when}")))
    }

    fn stopped(&self) -> impl Iterator<Item = NodeId> {
        self.others.iter().copied().filter(|id| self.world.checker.is_stopped(*id))
    }

    /// Only some members reach the recovered host, while machines lose their power and links are cut.
    fn meet_in_unrest(&mut self) -> Result<(), String> {
        let ids: Vec<NodeId> = self.others.iter().copied().chain([self.server]).collect();
        let reach = self.random.pick(&[0, 100, 500, 1_000]).unwrap_or(0);
        for _ in 0..self.random.between(0, UNREST_SECONDS) {
            let (victim, now) = (self.random.pick(&ids).unwrap_or(self.server), self.world.now);
            match self.random.between(0, 9) {
                0 => self.world.end(victim, Keep::Nothing),
                1 => self.world.network.disturb(Deed::Split, &ids, now, &mut self.random),
                2 => self.world.network.heal(),
                _ => {}
            }
            self.pass_second(|random| random.per_mille(reach))?;
        }
        self.world.heal()
    }

    /// Each member dials the server once, and a second passes. `reaches` says whether the recovered host answers.
    fn pass_second(&mut self, reaches: impl Fn(&mut Random) -> bool) -> Result<(), String> {
        for id in self.others.clone() {
            let is_refused = reaches(&mut self.random);
            self.dial(id, is_refused)?;
        }
        let end = self.world.now + DIAL_US;
        while self.world.now < end {
            self.world.step()?;
        }
        Ok(())
    }

    fn dial(&mut self, id: NodeId, is_refused: bool) -> Result<(), String> {
        let (server, world) = (self.server, &mut *self.world);
        let is_connected = world.up(server).is_some() && world.network.connects(id, server);
        let Some(node) = world.nodes.get_mut(&id) else { return Ok(()) };
        let Some(up) = &mut node.up else { return Ok(()) };
        let (now, known) = (Time::from_micros(world.now), up.supersession.later().clone());
        if is_connected {
            up.supersession.see(server, now);
        }
        if is_refused {
            up.supersession.hear(server, self.later, now);
        }
        if *up.supersession.later() == known {
            return Ok(());
        }
        superseded::store(&node.disk, up.supersession.later())
            .map_err(|error| error.to_string())?;
        let is_stopped = up.supersession.is_superseded();
        world.tell(|| format!("{id} is stopped by a later epoch: {is_stopped}"));
        if is_stopped && world.is_sound(server) {
            world.report.tally.count(Deed::MisledByClone);
        }
        world.checker.on_later_epoch(id, is_stopped);
        world.react(id, CoreEvent::Superseded(is_stopped))
    }
}
