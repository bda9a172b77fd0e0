//! The hosts with their supervisors and the service, as time passes.

use std::time::Duration;

use pickbox_supervisor::machine::{Assignment, Time};
use pickbox_types::requests::{HoldChoice, Query, Scope};
use pickbox_types::services::{
    HostCondition, ServiceAction, ServiceChange, ServiceOrder, ServiceState,
};

use super::cuts::CutJudge;
use super::directory;
use super::ledger::Ledger;
use super::manager::Manager;
use super::network::Network;
use super::program::Program;
use crate::folder_sim::features::Feature;
use crate::folder_sim::machinery::Part;
use crate::folder_sim::people::lock;
use crate::folder_sim::world::World;

/// It is shorter than the slowest stops of the service.
pub(super) const STOP_TIMEOUT: Duration = Duration::from_secs(15);
/// The most exchanges between supervisors, daemons and the log at one moment.
const EXCHANGES_MAX: usize = 16;
/// The most steps of one part of a daemon in an exchange.
const STEPS_MAX: usize = 64;
/// Ticks are so many times shorter while the service is paused.
const SLOW_MOTION: u64 = 50;
/// The pause between two visits of the administrator.
const VISIT_EVERY: Duration = Duration::from_secs(3);

pub(super) struct Site<'a> {
    pub(super) world: &'a mut World,
    pub(super) ttl: Duration,
    pub(super) network: Network,
    pub(super) managers: Vec<Manager>,
    pub(super) program: Option<Program>,
    pub(super) ledger: Ledger,
    /// `None` in a seed without cuts.
    pub(super) cuts: Option<CutJudge>,
    /// From this time on, the administrator resumes hosts, approves deletions, and starts a stopped service.
    pub(super) attended_from: Time,
    visit_at: Time,
    pub(super) paused: Option<usize>,
    /// Whether `pickbox service stop` has succeeded, and no order has followed.
    pub(super) is_stopped: bool,
}

impl<'a> Site<'a> {
    pub(super) fn new(world: &'a mut World) -> Self {
        let ttl = Duration::from_secs(world.random.pick(&[6, 10, 10]).unwrap_or(10));
        let has_care = world.features.has(Feature::Care);
        let addresses = has_care.then_some([10, 0, 0, 100].into()).into_iter().collect();
        let setup = HostCondition { addresses, has_check: has_care, ailment: None };
        let assignment = |node| Assignment {
            node,
            path: directory(),
            ttl,
            name: Some("app".to_owned()),
            stop_timeout: STOP_TIMEOUT,
            setup: setup.clone(),
        };
        let has_cuts = world.features.has(Feature::Cuts);
        if has_cuts {
            for host in &mut world.hosts {
                if world.random.per_mille(300) {
                    // The daemon probes for reflinks when it starts.
                    host.fs.set_clones(true);
                    host.kill();
                }
            }
        }
        Self {
            ttl,
            cuts: has_cuts.then(CutJudge::default),
            managers: world
                .hosts
                .iter()
                .map(|it| Manager::new(it.at, assignment(it.name())))
                .collect(),
            network: Network::new(world, ttl),
            world,
            program: None,
            ledger: Ledger::default(),
            attended_from: Time::ZERO,
            visit_at: Time::ZERO,
            paused: None,
            is_stopped: false,
        }
    }

    /// Lets up to so many seconds pass.
    pub(super) fn idle(&mut self, seconds: u64) -> Result<(), String> {
        let until = self.world.within(seconds);
        while self.world.now() < until {
            self.tick()?;
        }
        Ok(())
    }

    /// Lets time pass until something holds. It fails if that takes longer than `patience`.
    pub(super) fn expect(
        &mut self,
        what: &str,
        patience: Duration,
        holds: impl Fn(&Self) -> bool,
    ) -> Result<(), String> {
        let until = self.world.now() + patience;
        while !holds(self) {
            if self.world.now() > until {
                return Err(format!(
                    "not within {patience:?}: {what}; {:?}",
                    self.world.service_record()
                ));
            }
            self.tick()?;
        }
        Ok(())
    }

    /// The host on which the service runs.
    pub(super) fn runs_on(&self) -> Option<usize> {
        self.program.as_ref().map(|it| it.at)
    }

    pub(super) fn has_order(&self, order: &ServiceOrder) -> bool {
        self.world.service_record().map_or(&ServiceOrder::Run, |it| &it.order) == order
    }

    /// Runs `pickbox service` on some host.
    pub(super) fn order(&mut self, action: ServiceAction) -> Result<(), String> {
        let at = self.world.random.below(self.managers.len());
        // With a start, the admin gives up the changes of a paused writer.
        self.ledger.pause.is_on &= action != ServiceAction::Start;
        self.world.ask(at, Query::Services)?;
        self.world.ask(at, Query::ChangeService(ServiceChange { directory: directory(), action }))
    }

    /// Whether the service is paused for a cut.
    pub(super) fn is_frozen(&self) -> bool {
        self.managers.iter().any(Manager::is_frozen)
    }

    pub(super) fn tick(&mut self) -> Result<(), String> {
        let us = self.world.random.pick(&[50_000, 300_000, 500_000, 500_000]).unwrap_or(0);
        self.world.pass(if self.is_frozen() { us / SLOW_MOTION } else { us });
        // First, so that the guard is never late.
        self.run_service()?;
        let (count, runs_on) = (self.managers.len(), self.runs_on());
        for (at, manager) in self.managers.iter_mut().enumerate() {
            manager.step(self.world, runs_on == Some(at))?;
        }
        self.network.step(self.world)?;
        self.administer()?;
        self.attend_to_cuts()?;
        let first = self.world.random.below(count);
        if self.world.random.per_mille(30) && !self.world.hosts[first].is_down() {
            let told = lock(&self.world.hosts[first].people).lone.act();
            self.world.tell(told);
        }
        // With few exchanges, the next fault finds requests under way.
        let exchanges = self.world.random.pick(&[2, 5, EXCHANGES_MAX, EXCHANGES_MAX]).unwrap_or(1);
        for exchange in 0..exchanges {
            let mut is_busy = false;
            for at in (first..count).chain(0..first) {
                is_busy |= self.run_supervisor(at)?;
                is_busy |= self.run_daemon(at, exchange)?;
            }
            if !is_busy {
                break;
            }
        }
        match self.runs_on() {
            Some(at) if self.is_stopped => Err(format!("the stopped service runs on host {at}")),
            _ => Ok(()),
        }
    }

    fn run_service(&mut self) -> Result<(), String> {
        let Some(program) = &mut self.program else { return Ok(()) };
        program.step(self.world, &mut self.ledger)?;
        self.ledger.ran_until = self.world.now();
        if let Some(status) = program.job.status() {
            self.world.tell_timed(&format!("host {}: the service ends with {status}", program.at));
            self.program = None;
        }
        Ok(())
    }

    fn run_supervisor(&mut self, at: usize) -> Result<bool, String> {
        let has_asked = self.managers[at].schedule(self.world, &self.network)?;
        self.check_addresses()?;
        if let Some(job) = self.managers[at].take_started() {
            self.world.tell_timed(&format!("host {at}: the service starts"));
            if let Some(other) = self.runs_on() {
                return Err(format!(
                    "the service starts on host {at} while it runs on host {other}"
                ));
            }
            if self.world.features.has(Feature::Care)
                && !self.managers[at].has_address(self.world.now())
            {
                return Err(format!("the service starts on host {at} without its address"));
            }
            if let Some(judge) = &mut self.cuts {
                judge.judge_start(self.world, at, &self.ledger)?;
            }
            self.ledger.judge_start(self.world, at)?;
            self.program =
                Some(Program::start(self.world, at, job, &mut self.ledger, self.cuts.as_ref())?);
        }
        Ok(has_asked)
    }

    /// Returns whether the daemon had work.
    fn run_daemon(&mut self, at: usize, exchange: usize) -> Result<bool, String> {
        let mut is_busy = false;
        if exchange == 0 && self.world.conditions.lacks_watches() {
            self.hurry_walk(at)?;
        }
        for part in Part::ALL {
            let is_due = match part {
                Part::Offer | Part::Fetch => self.world.now() >= self.network.links[at].slow_until,
                Part::Look => exchange == 0 || !self.world.hosts[at].has_seen_all(),
                Part::Turn => exchange == 0,
                _ => true,
            };
            for _ in 0..if is_due { STEPS_MAX } else { 0 } {
                let has_asks = part == Part::Look && self.world.hosts[at].watcher_has_requests();
                self.cuts.iter_mut().try_for_each(|judge| judge.judge_flush(self.world))?;
                if !self.world.machinery(at, part)? && !has_asks {
                    break;
                }
                is_busy = true;
                if part == Part::Commit {
                    self.note_entry();
                    self.cuts.iter_mut().try_for_each(|judge| judge.judge_entry(self.world))?;
                }
            }
        }
        Ok(is_busy)
    }

    /// Without watches, each flush and each cut needs a walk. At one turn of the watcher a tick, a few dozen entries
    /// would take seconds, and the limits of the trial would measure that.
    fn hurry_walk(&mut self, at: usize) -> Result<(), String> {
        for _ in 0..STEPS_MAX {
            if !self.world.hosts[at].is_walking() {
                break;
            }
            for part in [Part::Look, Part::Hear] {
                self.cuts.iter_mut().try_for_each(|judge| judge.judge_flush(self.world))?;
                self.world.machinery(at, part)?;
            }
        }
        Ok(())
    }

    fn note_entry(&mut self) {
        self.ledger.note_entry(self.world, &self.network);
        self.is_stopped &= self.has_order(&ServiceOrder::Stop);
        self.is_stopped |=
            self.world.service_record().is_some_and(|it| it.state() == ServiceState::Stopped);
    }

    fn administer(&mut self) -> Result<(), String> {
        if self.world.now() < self.attended_from.max(self.visit_at) {
            return Ok(());
        }
        self.visit_at = self.world.now() + VISIT_EVERY;
        if let Some(at) = self.paused.take_if(|at| !self.world.hosts[*at].is_down()) {
            self.ledger.pause.is_on = false;
            self.world.ask(at, Query::SetPause(Scope::All, None))?;
        }
        if self.world.features.has(Feature::Holds) {
            for at in 0..self.managers.len() {
                self.world.ask(at, Query::Approve(HoldChoice::All))?;
            }
        }
        if self.has_order(&ServiceOrder::Stop) { self.order(ServiceAction::Start) } else { Ok(()) }
    }
}
