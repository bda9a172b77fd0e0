//! The trial of failover: each host of a seed runs the real state machine of the supervisor against its real engine.
//!
//! A service (`program`) goes through a few episodes of `incidents`, while users work elsewhere in the folder. At most one
//! service runs at any time, and none while it is stopped. Each start finds all earlier writes, unless the `ledger` has an
//! excuse. After each episode the service runs again, and at the end all nodes have the same record of it. Most seeds have `cuts`.

mod ailments;
pub(super) mod attributes;
mod client;
mod cuts;
mod driver;
mod held_lock;
mod incidents;
mod ledger;
mod manager;
mod network;
mod old_image;
mod old_side;
mod program;
mod site;
mod survival;
mod system;

use std::time::Duration;

use pickbox_store::agreed::level;
use pickbox_supervisor::machine::Time;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::requests::Query;
use pickbox_types::services::{ServiceOrder, ServiceRecord, TurnPhase};

pub(super) use self::cuts::Workload;
pub(super) use self::cuts::database::{recovered, replicated_bytes};
use self::incidents::{HINDRANCES, INTERRUPTIONS};
use self::site::Site;
use super::features::Feature;
use super::people::lock;
use super::world::World;

/// The directory of the service on each disk.
const TOP: &str = "folder/service";
const EPISODES: usize = 4;
/// Longer than any incident.
const INCIDENT_MAX: Duration = Duration::from_mins(10);
/// The service must run steadily so long after the last fault. That leaves no room to wait for a writer in vain.
const RECOVERY: Duration = Duration::from_secs(75);
const RAISE: &str = "service: a raise of the level";

/// What a run counts of this.
pub(super) fn kinds() -> impl Iterator<Item = &'static str> {
    let incidents =
        HINDRANCES.into_iter().chain(INTERRUPTIONS).chain(ailments::AILMENTS).map(|(kind, _)| kind);
    incidents
        .chain([RAISE, attributes::KIND, ailments::OTHER_SETTINGS])
        .chain(ledger::KINDS)
        .chain(old_side::KINDS)
        .chain(cuts::kinds())
        .chain(survival::KINDS)
        .chain(old_image::KINDS)
}

fn directory() -> RelPath {
    RelPath::root().join_all(TOP.split('/').skip(1).map(|name| Name::made(name.to_owned())))
}

impl World {
    pub(super) fn run_service(&mut self) -> Result<(), String> {
        self.with_service(|site| {
            for episode in 0..EPISODES {
                if site.world.log.state().level() < level::NEWEST
                    && site.world.random.per_mille(600)
                {
                    site.raise_level()?;
                }
                site.draw_attribute();
                if !site.try_image()? {
                    site.episode()?;
                }
                site.try_cuts()?;
                site.try_witness(episode)?;
            }
            for _ in 0..if site.world.features.has(Feature::Care) { EPISODES } else { 0 } {
                site.fall_ill()?;
            }
            if site.world.random.per_mille(400) { site.try_old_side() } else { Ok(()) }
        })
    }

    /// The service goes only through the trials of a witness.
    pub(super) fn run_service_beside_witness(&mut self) -> Result<(), String> {
        self.with_service(|site| (0..2).try_for_each(|round| site.try_witness(round)))
    }

    /// The service goes only through the trial of a forced recovery.
    #[expect(
        clippy::redundant_closure_for_method_calls,
        reason = "the method has one lifetime only"
    )]
    pub(super) fn run_service_over_recovery(&mut self) -> Result<(), String> {
        self.with_service(|site| site.try_old_side())
    }

    /// Starts the service, plays a story, shuts it down, and judges the hosts at rest.
    fn with_service(
        &mut self,
        story: fn(&mut Site<'_>) -> Result<(), String>,
    ) -> Result<(), String> {
        self.tell("--- trial: a service".to_owned());
        self.settle(1)?;
        // Fewer hosts have no majority without the writer.
        while self.hosts.len() < 3 && !self.has_witness() && self.random.per_mille(850) {
            self.join()?;
            self.settle(1)?;
        }
        self.settle(1)?;
        if self.features.has(Feature::Database) {
            let contents =
                cuts::database::install(&self.hosts[0].fs).map_err(|errno| errno.to_string())?;
            lock(&self.written).finished.extend(contents);
            self.settle(1)?;
        }
        let mut site = Site::new(self);
        site.cuts.iter().for_each(|judge| judge.note_disk(site.world, 0));
        site.begin_without_cuts()?;
        site.recover()?;
        story(&mut site)?;
        site.shut_down()?;
        let ledger = std::mem::take(&mut site.ledger);
        drop(site);
        // The locks that could not be released expire.
        self.settle(1)?;
        self.pass(100_000_000);
        for host in &self.hosts {
            cuts::database::tidy(&host.fs).map_err(|errno| errno.to_string())?;
        }
        self.come_to_rest()?;
        ledger.check_lost_writes(self)?;
        self.check_service_records()?;
        self.check_service_attributes()?;
        self.check_rest()
    }

    fn check_service_records(&mut self) -> Result<(), String> {
        let agreed = self.service_record().cloned();
        for host in &mut self.hosts {
            let mut records =
                host.status(self.now_us)?.writers.into_iter().filter_map(|it| it.service);
            let own = records.find(|it| it.directory == directory());
            if own != agreed {
                return Err(format!("host {} has {own:?}, and the log gives {agreed:?}", host.at));
            }
        }
        match agreed.as_ref().and_then(ServiceRecord::unsent) {
            Some(turn) => Err(format!("at rest, the record still awaits {turn:?}")),
            None => Ok(()),
        }
    }

    /// The record that the whole log gives.
    fn service_record(&self) -> Option<&ServiceRecord> {
        self.log.state().services().at(&directory())
    }

    fn now(&self) -> Time {
        Time::from_micros(self.now_us)
    }

    /// Draws a duration of at most so many seconds.
    fn up_to(&mut self, seconds: u64) -> Duration {
        Duration::from_millis(self.random.between(0, seconds * 1_000))
    }

    /// Draws a time within the next seconds.
    fn within(&mut self, seconds: u64) -> Time {
        self.now() + self.up_to(seconds)
    }

    fn tell_timed(&mut self, line: &str) {
        self.tell(format!("at {:.2?}: {line}", self.now()));
    }
}

impl Site<'_> {
    /// One or two interruptions, often while changes cannot be sent.
    fn episode(&mut self) -> Result<(), String> {
        let [is_hindered, has_second] =
            [550, 550].map(|chance| self.world.random.per_mille(chance));
        let mut is_disturbed = self.disturb_cuts()?;
        if self.world.has_witness() && self.world.random.per_mille(250) {
            self.world.fail_witness(40);
            is_disturbed = true;
        }
        if is_hindered {
            self.suffer(&HINDRANCES, false)?;
            self.idle(4)?;
        }
        self.await_cut()?;
        self.suffer(&INTERRUPTIONS, !is_disturbed && !is_hindered && !has_second)?;
        if has_second {
            self.await_bad_moment()?;
            self.suffer(&INTERRUPTIONS, false)?;
        }
        // Nothing more would happen to a service that runs in spite of the faults.
        let since = self.world.now();
        self.expect("the faults end", INCIDENT_MAX, |it| it.is_healed() || it.is_steady(since))?;
        self.recover()?;
        self.ledger.check_reports()
    }

    /// A second fault matters most just after the end of the service or of its turn.
    fn await_bad_moment(&mut self) -> Result<(), String> {
        let has_come: fn(&Self) -> bool = match self.world.random.below(3) {
            0 => return self.idle(15),
            1 => |it| it.program.is_none(),
            _ => |it| it.world.service_record().is_none_or(|record| record.running().is_none()),
        };
        let since = self.world.now();
        self.expect("the turn ends or goes on", INCIDENT_MAX, |it| {
            has_come(it) || it.is_steady(since)
        })?;
        let seconds = self.world.random.pick(&[0, 2, 2]).unwrap_or(0);
        self.idle(seconds)
    }

    /// Ends all faults, and waits for the service.
    fn recover(&mut self) -> Result<(), String> {
        self.world.tell_timed("all is healed");
        self.attended_from = Time::ZERO;
        self.world.witness.down_until_us = 0;
        for (link, manager) in self.network.links.iter_mut().zip(&mut self.managers) {
            (link.cut_until, link.slow_until) = (Time::ZERO, Time::ZERO);
            manager.heal();
        }
        self.expect("all hosts are back", INCIDENT_MAX, Self::is_healed)?;
        let since = self.world.now();
        self.expect("the service runs", RECOVERY, |it| it.is_steady(since) && it.is_recorded())?;
        self.await_redundancy()
    }

    /// The upgrade is finished while the service runs. It is not interrupted.
    fn raise_level(&mut self) -> Result<(), String> {
        self.world.report.tally.note(RAISE);
        self.world.ask(0, Query::RaiseLevel)?;
        let raised = self.world.now();
        self.expect("the service goes on at the newest level", RECOVERY, |it| {
            let goes_on = it.program.as_ref().is_some_and(|program| program.started < raised);
            goes_on && it.world.log.state().level() == level::NEWEST && it.is_recorded()
        })?;
        self.idle(15)
    }

    fn is_healed(&self) -> bool {
        let now = self.world.now();
        now >= self.attended_from
            && self.world.now_us >= self.world.witness.down_until_us
            && self.paused.is_none()
            && self.managers.iter().all(|it| it.is_well(now))
            && self.network.links.iter().all(|it| now >= it.cut_until.max(it.slow_until))
    }

    /// Whether the service has run for the time of a lock after `since`, and is meant to stay.
    fn is_steady(&self, since: Time) -> bool {
        let Some(program) = &self.program else { return false };
        self.world.now() >= program.started.max(since) + self.ttl
            && !program.is_stopping()
            && self.has_order(&ServiceOrder::Run)
    }

    /// Whether the record, if there is one, says where the service runs.
    fn is_recorded(&self) -> bool {
        let node = self.world.hosts[self.ledger.host].name();
        self.world.service_record().is_none_or(|record| {
            record
                .running()
                .is_some_and(|turn| turn.node == node && turn.phase == TurnPhase::Started)
        })
    }
}
