//! The service manager of one host. It restarts the supervisor and the daemon, and stops them in that order.

use std::rc::Rc;
use std::task::{Context, Waker};
use std::time::Duration;

use pickbox_store::engine::Event;
use pickbox_supervisor::machine::{Assignment, DefectKind, Time};

use super::cuts::PauseFault;
use super::driver::supervise;
use super::network::Network;
use super::program::Job;
use super::system::{System, Thread};
use crate::folder_sim::features::Feature;
use crate::folder_sim::people::lock;
use crate::folder_sim::world::World;

/// The pause before a supervisor is restarted, as in its unit.
const RESTART: Duration = Duration::from_secs(2);
/// A supervisor must have exited so long after SIGTERM.
const STOP_MAX: Duration = Duration::from_mins(3);

pub(super) struct Manager {
    at: usize,
    assignment: Assignment,
    /// What the supervisor shares with the world, and its threads. It has none while it does not run.
    system: Rc<System>,
    threads: Vec<Thread>,
    terminated_at: Option<Time>,
    /// The supervisor is neither started nor scheduled before this time.
    pub(super) supervisor_at: Time,
    /// Nor is it restarted before this one, as after `systemctl stop`.
    pub(super) restart_at: Time,
    /// The daemon is not started before this time.
    pub(super) daemon_at: Time,
    /// During a shutdown: how long the host will be off.
    downtime: Option<Duration>,
    pub(super) pause_fault: Option<PauseFault>,
    /// Whether the check fails on this host.
    pub(super) is_sick: bool,
    pub(super) has_no_link: bool,
}

impl Manager {
    pub(super) fn new(at: usize, assignment: Assignment) -> Self {
        Self {
            at,
            assignment,
            system: Rc::default(),
            threads: Vec::new(),
            terminated_at: None,
            supervisor_at: Time::ZERO,
            restart_at: Time::ZERO,
            daemon_at: Time::ZERO,
            downtime: None,
            pause_fault: None,
            is_sick: false,
            has_no_link: false,
        }
    }

    /// Whether the daemon and the supervisor run, and are meant to.
    pub(super) fn is_well(&self, now: Time) -> bool {
        now >= self.supervisor_at.max(self.restart_at).max(self.daemon_at)
            && self.terminated_at.is_none()
            && !self.is_shutting_down()
    }

    /// Nothing stays down or suspended any longer. A shutdown goes on.
    pub(super) fn heal(&mut self) {
        [self.daemon_at, self.supervisor_at, self.restart_at] = [Time::ZERO; 3];
        self.pause_fault = None;
    }

    pub(super) fn is_frozen(&self) -> bool {
        lock(&self.system.freezer).is_frozen()
    }

    pub(super) fn has_address(&self, now: Time) -> bool {
        now < self.system.address_until.get()
    }

    pub(super) fn is_shutting_down(&self) -> bool {
        self.downtime.is_some()
    }

    pub(super) fn terminate_supervisor(&mut self, now: Time) {
        if !self.threads.is_empty() {
            self.system.is_terminated.set(true);
            self.terminated_at.get_or_insert(now);
            // systemd sends SIGCONT too.
            self.supervisor_at = now;
        }
    }

    pub(super) fn kill_supervisor(&mut self, now: Time) {
        self.threads.clear();
        lock(&self.system.freezer).thaw();
        self.terminated_at = None;
        self.supervisor_at = self.supervisor_at.max(now + RESTART);
    }

    pub(super) fn shut_down(&mut self, now: Time, downtime: Duration) {
        self.terminate_supervisor(now);
        self.downtime = Some(downtime);
    }

    pub(super) fn boot_at(&mut self, time: Time) {
        (self.daemon_at, self.supervisor_at, self.downtime) = (time, time, None);
    }

    /// Starts and stops what is due. A shutdown waits for the service, if this host has it.
    pub(super) fn step(&mut self, world: &mut World, has_service: bool) -> Result<(), String> {
        let (at, now) = (self.at, world.now());
        lock(&self.system.freezer).note_time(now);
        if self.terminated_at.is_some_and(|since| now > since + STOP_MAX) {
            return Err(format!("the supervisor of host {at} does not exit after SIGTERM"));
        }
        if let Some(downtime) = self.downtime {
            if self.threads.is_empty() && !has_service {
                world.tell_timed(&format!("host {at}: is off"));
                world.hosts[at].stop()?;
                world.hosts[at].fs.write_back();
                self.boot_at(now.saturating_add(downtime));
            }
            return Ok(());
        }
        if world.hosts[at].is_down() && now >= self.daemon_at {
            // It knows no leader until the network connects it.
            world.hosts[at].is_cut_off = true;
            world.hosts[at].leak = None;
            world.start(at)?;
        }
        if self.threads.is_empty() && now >= self.supervisor_at.max(self.restart_at) {
            let has_cuts = world.features.has(Feature::Cuts);
            let has_no_readers = world.features.has(Feature::NoReaders);
            let address_until = self.system.address_until.clone();
            self.system =
                Rc::new(System { has_cuts, has_no_readers, address_until, ..System::default() });
            self.threads.push(Box::pin(supervise(self.system.clone(), self.assignment.clone())));
        }
        Ok(())
    }

    /// Runs each thread of the supervisor until it blocks. Returns whether the daemon got a request.
    pub(super) fn schedule(
        &mut self,
        world: &mut World,
        network: &Network,
    ) -> Result<bool, String> {
        let (at, now, system) = (self.at, world.now(), self.system.clone());
        if now < self.supervisor_at {
            return Ok(false);
        }
        system.now.set(now);
        system.pause_fault.set(self.pause_fault);
        system.is_sick.set(self.is_sick);
        let is_full = self.assignment.setup.has_check && world.hosts[at].is_full();
        system.defect.set(
            is_full.then_some(DefectKind::Disk).or(self.has_no_link.then_some(DefectKind::Link)),
        );
        system.has_daemon.set(!world.hosts[at].is_down());
        system.peers.replace(network.peers_of(world, at));
        let mut context = Context::from_waker(Waker::noop());
        self.threads.retain_mut(|thread| thread.as_mut().poll(&mut context).is_pending());
        self.threads.extend(system.spawned.take());
        for line in system.said.take() {
            world.tell_timed(&format!("host {at} supervisor: {line}"));
        }
        if system.has_exited.take() {
            self.kill_supervisor(now);
        }
        let requests = system.requests.take();
        let has_asked = !requests.is_empty();
        for request in requests {
            world.hosts[at].give(world.now_us, Event::Request(request))?;
        }
        Ok(has_asked)
    }

    /// The service, if the supervisor has just started it.
    pub(super) fn take_started(&self) -> Option<Rc<Job>> {
        self.system.started.take()
    }
}
