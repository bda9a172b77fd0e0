//! What keeps a running service from doing its job. It has to answer again by itself, and the ledger excuses no loss.

use std::time::Duration;

use pickbox_supervisor::machine::Time;
use pickbox_types::requests::Query;
use pickbox_types::services::{
    Fingerprint, HostTrouble, Maintenance, MaintenanceStep, ServiceAction, ServiceChange,
    SettingsFinding,
};

use super::directory;
use super::incidents::{INTERRUPTIONS, Incident, TAKEOVER, Target};
use super::site::{STOP_TIMEOUT, Site};

pub(super) const AILMENTS: [Incident; 6] = [
    ("service: it hangs", hang),
    ("service: its check fails on one host", fail_here),
    ("service: its check fails everywhere", fail_everywhere),
    ("service: a link goes down", cut_link),
    ("service: a disk stays full", fill_disk),
    ("service: it hangs during maintenance", maintain),
];

pub(super) const OTHER_SETTINGS: &str = "service: a host has other settings";

/// The time for which a check may fail, and the longest wait for a start after a forced stop, as the manual states them.
const FAILING: Duration = Duration::from_secs(20);
const START: Duration = Duration::from_mins(3);
/// Without maintenance, a hung service would be restarted within this time.
const MAINTENANCE: Duration = Duration::from_mins(1);

impl Site<'_> {
    /// One ailment, sometimes with an interruption in the middle of its remedy.
    pub(super) fn fall_ill(&mut self) -> Result<(), String> {
        self.draw_settings()?;
        // No host hands over to one that has failed to start the service. Of two servers, that would be the only standby.
        let mut troubles = self.world.service_record().into_iter().flat_map(|it| it.hosts.values());
        if self.world.has_witness() && troubles.any(|it| *it == Some(HostTrouble::FailedToStart)) {
            self.order(ServiceAction::Start)?;
            self.idle(5)?;
            self.recover()?;
        }
        let is_alone = self.world.random.per_mille(650);
        self.suffer(&AILMENTS, is_alone)?;
        if !is_alone {
            self.idle(45)?;
            self.suffer(&INTERRUPTIONS, false)?;
            self.idle(30)?;
        }
        for at in 0..self.managers.len() {
            (self.managers[at].is_sick, self.managers[at].has_no_link) = (false, false);
            self.world.set_full(at, false)?;
        }
        self.program.iter().for_each(|it| it.job.set_hung(false));
        self.recover()?;
        // This clears the marks of the hosts. It also cancels a handover that is under way.
        self.order(ServiceAction::Start)?;
        if self.maintenance().is_some() {
            self.order(ServiceAction::Maintain(MaintenanceStep::End))?;
        }
        self.idle(5)?;
        self.recover()?;
        self.ledger.check_reports()
    }

    /// Each host reports one of two kinds of settings. No difference may keep the service from running.
    fn draw_settings(&mut self) -> Result<(), String> {
        for at in 0..self.managers.len() {
            let is_other = self.world.random.per_mille(400);
            if is_other {
                self.world.report.tally.note(OTHER_SETTINGS);
            }
            let trees = [("/etc/service".to_owned(), Some(Fingerprint(is_other.into())))].into();
            let finding = SettingsFinding { trees, ..SettingsFinding::default() };
            let action = ServiceAction::Settings(Box::new(finding));
            let change = ServiceChange { directory: directory(), action };
            self.world.ask(at, Query::ChangeService(change))?;
        }
        Ok(())
    }

    /// No two hosts answer for the address.
    pub(super) fn check_addresses(&self) -> Result<(), String> {
        let now = self.world.now();
        match (0..self.managers.len())
            .filter(|at| self.managers[*at].has_address(now))
            .collect::<Vec<_>>()
        {
            hosts if hosts.len() > 1 => Err(format!("the hosts {hosts:?} have the address")),
            _ => Ok(()),
        }
    }

    fn expect_handover(
        &mut self,
        Target { at, is_alone }: Target,
        within: Duration,
    ) -> Result<(), String> {
        if !is_alone || self.managers.len() == 1 {
            return Ok(());
        }
        let limit = within + STOP_TIMEOUT + 2 * TAKEOVER;
        self.expect("the service runs on a healthy host", limit, |it| {
            it.runs_on().is_some_and(|it| it != at)
        })
    }

    fn maintenance(&self) -> Option<Maintenance> {
        let listed = self.world.log.state().services().listed();
        listed.into_iter().find(|it| it.record.directory == directory())?.maintenance
    }

    fn started(&self) -> Option<Time> {
        self.program.as_ref().map(|it| it.started)
    }
}

fn hang(site: &mut Site<'_>, Target { is_alone, .. }: Target) -> Result<(), String> {
    site.program.iter().for_each(|it| it.job.set_hung(true));
    let before = site.started();
    if is_alone {
        let limit = FAILING + STOP_TIMEOUT + 2 * TAKEOVER;
        site.expect("a hung service starts again", limit, |it| it.started() > before)?;
    }
    Ok(())
}

/// The service is left alone until the time is over, and is then restarted as usual. A host that fails meanwhile loses it.
fn maintain(site: &mut Site<'_>, target: Target) -> Result<(), String> {
    let (before, ordered_at) = (site.started(), site.world.now());
    let step = MaintenanceStep::Begin(MAINTENANCE.as_secs() * 1_000);
    site.order(ServiceAction::Maintain(step))?;
    site.expect("the writer confirms the maintenance", TAKEOVER, |it| {
        it.maintenance().is_some_and(|it| it.is_obeyed)
    })?;
    site.program.iter().for_each(|it| it.job.set_hung(true));
    if !target.is_alone {
        return Ok(());
    }
    while site.world.now() < ordered_at + MAINTENANCE {
        if site.started() != before || site.program.iter().any(|it| it.job.is_terminated()) {
            return Err("the service was stopped during its maintenance".to_owned());
        }
        site.tick()?;
    }
    site.expect("the maintenance ends", TAKEOVER, |it| it.maintenance().is_none())?;
    hang(site, target)
}

fn fail_here(site: &mut Site<'_>, target: Target) -> Result<(), String> {
    site.managers[target.at].is_sick = true;
    site.expect_handover(target, FAILING + STOP_TIMEOUT + START)
}

/// After one restart and one move, the next host waits for a recovery.
fn fail_everywhere(site: &mut Site<'_>, Target { is_alone, .. }: Target) -> Result<(), String> {
    site.managers.iter_mut().for_each(|it| it.is_sick = true);
    let until = site.world.now() + if is_alone { 2 * START } else { FAILING };
    let mut starts = Vec::from_iter(site.started());
    while site.world.now() < until {
        site.tick()?;
        starts.extend(site.started().filter(|it| !starts.contains(it)));
        site.program.iter_mut().for_each(|it| it.is_idle = it.job.progress().has_started);
    }
    site.program.iter_mut().for_each(|it| it.is_idle = false);
    if starts.len() > 3 { Err(format!("the service was started at {starts:?}")) } else { Ok(()) }
}

fn cut_link(site: &mut Site<'_>, target: Target) -> Result<(), String> {
    site.managers[target.at].has_no_link = true;
    site.expect_handover(target, Duration::from_secs(5))
}

fn fill_disk(site: &mut Site<'_>, target: Target) -> Result<(), String> {
    site.world.set_full(target.at, true)?;
    site.expect_handover(target, Duration::from_secs(10))
}
