//! What befalls a service, and what must follow if nothing else is wrong.

#![expect(clippy::unnecessary_wraps, reason = "all incidents have one signature")]

use std::time::Duration;

use pickbox_supervisor::machine::Time;
use pickbox_types::requests::{Query, Scope};
use pickbox_types::services::ServiceAction;

use super::manager::Manager;
use super::site::{STOP_TIMEOUT, Site};
use crate::folder_sim::features::Feature;

/// Something that happens to a host, with the name under which it is counted.
pub(super) type Incident = (&'static str, fn(&mut Site<'_>, Target) -> Result<(), String>);

/// Where an incident happens.
#[derive(Clone, Copy)]
pub(super) struct Target {
    pub(super) at: usize,
    /// Whether it is the only one, so that its outcome is known.
    pub(super) is_alone: bool,
}

/// These keep changes on their host.
pub(super) const HINDRANCES: [Incident; 3] = [
    ("service: slow contents", slow_contents),
    ("service: a mass deletion", delete_all),
    ("service: a pause", pause),
];

/// These may end a turn.
pub(super) const INTERRUPTIONS: [Incident; 12] = [
    ("service: SIGTERM to the supervisor", terminate_supervisor),
    ("service: SIGKILL to the supervisor", kill_supervisor),
    ("service: a suspended supervisor", suspend_supervisor),
    ("service: a crash", crash_service),
    ("service: a restart of the daemon", restart_daemon),
    ("service: a reboot", reboot),
    ("service: a crash of a host", crash_host),
    ("service: a partition", partition),
    ("service: an outage of the network", cut_network),
    ("service: a shutdown of all hosts", shut_all_down),
    ("service: a move", move_service),
    ("service: a stop", stop_service),
];

/// The time for an election, a few requests and a start.
pub(super) const TAKEOVER: Duration = Duration::from_secs(10);

impl Site<'_> {
    /// Draws one of these incidents. Most happen where the service is.
    pub(super) fn suffer(&mut self, incidents: &[Incident], is_alone: bool) -> Result<(), String> {
        let (kind, happen) = self.world.random.pick(incidents).ok_or("there are no incidents")?;
        let any = self.world.random.below(self.managers.len());
        let at = if self.world.random.per_mille(750) { self.ledger.host } else { any };
        self.world.tell_timed(&format!("host {at}: {kind}"));
        self.world.report.tally.note(kind);
        happen(self, Target { at, is_alone })?;
        self.network.step(self.world)
    }

    /// Shuts the hosts down within a few seconds. They stay off.
    pub(super) fn shut_down(&mut self) -> Result<(), String> {
        let count = self.managers.len();
        let first = self.world.random.below(count);
        for at in (first..count).chain(0..first) {
            self.managers[at].shut_down(self.world.now(), Duration::MAX);
            self.idle(1)?;
        }
        self.expect("all hosts are off", Duration::from_mins(4), |site| {
            !site.managers.iter().any(Manager::is_shutting_down)
        })
    }

    /// Sometimes a supervisor stays away, so its daemon has to send the last changes alone.
    fn draw_restart(&mut self, at: usize) {
        if self.world.random.per_mille(600) {
            self.managers[at].restart_at = self.hindrance_end();
        }
    }

    /// The end of a fault: well within the time of a lock, near it, or beyond it.
    fn fault_end(&mut self) -> Time {
        let seconds = self.world.random.pick(&[3, 15, 15, 40]).unwrap_or(0);
        self.world.within(seconds)
    }

    /// The end of a hindrance. Some outlast the last flush and the patience of the standbys.
    fn hindrance_end(&mut self) -> Time {
        let seconds = self.world.random.pick(&[30, 60, 300]).unwrap_or(0);
        self.world.within(seconds)
    }
}

fn slow_contents(site: &mut Site<'_>, Target { at, .. }: Target) -> Result<(), String> {
    site.network.links[at].slow_until = site.hindrance_end();
    site.program.iter().try_for_each(|it| it.write(site.world, &mut site.ledger, true))
}

/// It is held in the seeds that have small limits.
fn delete_all(site: &mut Site<'_>, _: Target) -> Result<(), String> {
    if site.world.features.has(Feature::Holds) {
        for _ in 0..12 {
            site.program.iter().try_for_each(|it| it.write(site.world, &mut site.ledger, false))?;
        }
        site.idle(6)?;
        site.attended_from = site.hindrance_end();
    }
    site.program.iter().for_each(|it| it.clean_up(site.world, &mut site.ledger));
    Ok(())
}

/// The writer refuses, so the admin pulls the brake for all hosts, and resumes the others first.
fn pause(site: &mut Site<'_>, Target { at, .. }: Target) -> Result<(), String> {
    let order = |scope| Query::SetPause(scope, Some("maintenance".to_owned()));
    (site.paused, site.attended_from) = (Some(at), site.hindrance_end());
    site.world.ask(at, order(Scope::Here))?;
    if site.runs_on() != Some(at) {
        return Ok(());
    }
    site.world.ask(at, order(Scope::All))?;
    let paused_at = site.world.now();
    let until = paused_at + site.ttl;
    site.expect("time passes", 2 * site.ttl, |it| it.world.now() > until)?;
    for other in (0..site.managers.len()).filter(|other| *other != at) {
        site.world.ask(other, Query::SetPause(Scope::Here, None))?;
    }
    // The service has outlasted its lock, so the writer has reached the log since the pause.
    let has_gone_on = site.program.as_ref().is_some_and(|it| it.started <= paused_at);
    site.ledger.pause.is_on = has_gone_on && site.paused.is_some();
    Ok(())
}

fn terminate_supervisor(site: &mut Site<'_>, Target { at, .. }: Target) -> Result<(), String> {
    site.draw_restart(at);
    site.managers[at].terminate_supervisor(site.world.now());
    Ok(())
}

fn kill_supervisor(site: &mut Site<'_>, Target { at, .. }: Target) -> Result<(), String> {
    let now = site.world.now();
    site.draw_restart(at);
    site.managers[at].kill_supervisor(now);
    site.program.iter().filter(|it| it.at == at).for_each(|it| it.job.end_soon(now));
    Ok(())
}

fn suspend_supervisor(site: &mut Site<'_>, Target { at, .. }: Target) -> Result<(), String> {
    site.managers[at].supervisor_at = site.fault_end();
    Ok(())
}

fn crash_service(site: &mut Site<'_>, _: Target) -> Result<(), String> {
    let Some(program) = &site.program else { return Ok(()) };
    (0..site.world.random.below(4)).for_each(|_| program.crash_and_restart());
    program.write(site.world, &mut site.ledger, true)?;
    program.crash();
    Ok(())
}

fn restart_daemon(site: &mut Site<'_>, Target { at, .. }: Target) -> Result<(), String> {
    site.managers[at].daemon_at = site.fault_end();
    if site.world.random.per_mille(500) {
        site.world.hosts[at].kill();
    }
    site.world.hosts[at].stop()
}

fn reboot(site: &mut Site<'_>, Target { at, .. }: Target) -> Result<(), String> {
    let now = site.world.now();
    let downtime = site.fault_end().saturating_sub(now);
    site.managers[at].shut_down(now, downtime);
    Ok(())
}

pub(super) fn crash_host(
    site: &mut Site<'_>,
    Target { at, is_alone }: Target,
) -> Result<(), String> {
    site.program.take_if(|it| it.at == at);
    site.managers[at].kill_supervisor(site.world.now());
    site.world.hosts[at].kill();
    site.world.cut_power(at);
    site.ledger.note_power_cut(site.world, at);
    if at == site.ledger.host {
        site.cuts.iter().for_each(|judge| judge.note_disk(site.world, at));
    }
    if is_alone && site.can_lose_host() {
        site.managers[at].boot_at(Time::MAX);
        site.expect("a dead writer is replaced", site.ttl + TAKEOVER, |it| it.program.is_some())?;
    }
    let time = site.fault_end();
    site.managers[at].boot_at(time);
    Ok(())
}

fn partition(site: &mut Site<'_>, Target { at, .. }: Target) -> Result<(), String> {
    site.network.links[at].cut_until = site.fault_end();
    Ok(())
}

/// The hosts reconnect one by one, and their links for contents come later still.
fn cut_network(site: &mut Site<'_>, _: Target) -> Result<(), String> {
    let end = site.fault_end();
    for link in &mut site.network.links {
        link.cut_until = end + site.world.up_to(8);
        link.slow_until = link.slow_until.max(link.cut_until + site.world.up_to(20));
    }
    Ok(())
}

/// The writer boots late.
fn shut_all_down(site: &mut Site<'_>, _: Target) -> Result<(), String> {
    site.shut_down()?;
    for at in 0..site.managers.len() {
        let time = if at == site.ledger.host { site.hindrance_end() } else { site.world.within(5) };
        site.managers[at].boot_at(time);
    }
    Ok(())
}

fn move_service(site: &mut Site<'_>, Target { at, is_alone }: Target) -> Result<(), String> {
    let to = (at + 1 + site.world.random.below(2)) % site.managers.len();
    site.order(ServiceAction::Move(site.world.hosts[to].name()))?;
    if is_alone && site.world.service_record().is_some() {
        site.expect("the service moves", STOP_TIMEOUT + 2 * TAKEOVER, |it| {
            it.runs_on() == Some(to)
        })?;
    }
    Ok(())
}

fn stop_service(site: &mut Site<'_>, Target { is_alone, .. }: Target) -> Result<(), String> {
    site.order(ServiceAction::Stop)?;
    if is_alone && site.world.service_record().is_some() {
        site.attended_from = Time::MAX;
        site.expect("the service stops", STOP_TIMEOUT + TAKEOVER, |it| it.is_stopped)?;
        site.attended_from = Time::ZERO;
    }
    site.attended_from = site.fault_end().max(site.attended_from);
    Ok(())
}
