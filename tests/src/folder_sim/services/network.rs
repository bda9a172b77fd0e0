//! Who reaches whom, and who leads. Elsewhere in the simulator the log always works. Here it needs a majority and an
//! election, because the promise about services depends on them.

use std::time::Duration;

use pickbox_supervisor::machine::Time;

use super::system::Peer;
use crate::folder_sim::world::World;

/// If all daemons run and have no majority for so long, the network is down.
const OUTAGE: Duration = Duration::from_secs(5);
/// The time that a host gets to reconnect after that.
const RECONNECT: Duration = Duration::from_secs(9);
/// The time in which the others may not have noticed that a host is back.
const NOTICE: Duration = Duration::from_secs(2);

/// The connection of one host.
#[derive(Clone, Default)]
pub(super) struct Link {
    /// Nothing passes before this time.
    pub(super) cut_until: Time,
    /// No content that is too large for the log passes before this time.
    pub(super) slow_until: Time,
    /// When the daemon was last reachable.
    reached_at: Time,
    /// From this time on, its absence is its own failure.
    missed_from: Time,
    /// When that was last so.
    missed_at: Option<Time>,
}

pub(super) struct Network {
    pub(super) links: Vec<Link>,
    leader: Option<usize>,
    election_ends: Time,
    /// When there last was a majority, or a daemon that did not run.
    worked_at: Time,
    /// How long a connection to a silent host stays open.
    linger: Duration,
    /// A shorter absence is no failure.
    tolerated: Duration,
}

impl Network {
    pub(super) fn new(world: &mut World, ttl: Duration) -> Self {
        Self {
            links: vec![Link::default(); world.hosts.len()],
            leader: world.hosts.iter().position(|host| host.id == world.leader()),
            election_ends: Time::ZERO,
            worked_at: world.now(),
            linger: Duration::from_secs(world.random.pick(&[0, 15]).unwrap_or(0)),
            // The standbys tolerate 7 tenths of a lock's time since the last answer, and ask only every few seconds.
            tolerated: (ttl * 7 / 10).saturating_sub(Duration::from_secs(3)),
        }
    }

    pub(super) fn step(&mut self, world: &mut World) -> Result<(), String> {
        let (now, count) = (world.now(), self.links.len());
        let running: Vec<_> = (0..count).filter(|at| !world.hosts[*at].is_down()).collect();
        let reached: Vec<_> =
            running.iter().copied().filter(|at| now >= self.links[*at].cut_until).collect();
        let mut has_majority = 2 * reached.len() > count;
        if world.has_witness() {
            // The world holds the elections then.
            (0..count).try_for_each(|at| world.set_cut_off(at, !reached.contains(&at)))?;
            world.follow_witness()?;
            has_majority = world.has_leader();
        } else if !has_majority || self.leader.is_some_and(|at| !reached.contains(&at)) {
            (self.leader, self.election_ends) = (None, world.within(1));
        } else if self.leader.is_none() && now >= self.election_ends {
            // A host that lacks entries gets no votes.
            self.leader = reached
                .iter()
                .copied()
                .max_by_key(|at| (world.hosts[*at].next, world.random.next()));
            world.elected = self.leader.map(|at| world.hosts[at].id);
            world.tell_timed(&format!("of the hosts {reached:?}, {:?} leads", self.leader));
        }
        if has_majority || running.len() < count {
            self.worked_at = now;
        }
        let grace = if now > self.worked_at + OUTAGE { RECONNECT } else { self.tolerated };
        for (at, link) in self.links.iter_mut().enumerate() {
            if reached.contains(&at) {
                (link.reached_at, link.missed_from) = (now, now + self.tolerated);
            } else if running.is_empty() {
                // After a start of all hosts, a late one has not failed.
                link.missed_from = Time::MAX;
            } else if now >= link.missed_from {
                link.missed_at = Some(now);
            } else if !has_majority {
                link.missed_from = link.missed_from.max(now + grace);
            }
            if !world.has_witness() {
                world.set_cut_off(at, self.leader.is_none() || !reached.contains(&at))?;
            }
        }
        Ok(())
    }

    /// Whether a host is down or cut off from a majority that went on, or was so a moment ago.
    pub(super) fn went_on_without(&self, at: usize, now: Time) -> bool {
        self.links[at].missed_at.is_some_and(|time| now <= time + NOTICE)
    }

    /// The other servers. A supervisor does not count a witness.
    pub(super) fn peers_of(&self, world: &World, at: usize) -> Vec<Peer> {
        let is_open = |at: usize| world.now() <= self.links[at].reached_at + self.linger;
        let others = world.hosts.iter().filter(|host| host.at != at);
        others
            .map(|it| Peer {
                id: it.id,
                name: it.name(),
                is_connected: is_open(at) && is_open(it.at),
                is_full: it.is_full(),
            })
            .collect()
    }
}
