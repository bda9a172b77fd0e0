//! What befalls the cuts of a service, beside its other incidents.

use std::time::Duration;

use super::pauses::PauseFault;
use crate::folder_sim::people::lock;
use crate::folder_sim::services::incidents::{Incident, Target};
use crate::folder_sim::services::site::Site;

pub(super) const FAULTS: [Incident; 8] = [
    ("cuts: pauses run out", |site, it| disturb_pauses(site, it, PauseFault::RunsOut)),
    ("cuts: a service that cannot be paused", |site, it| {
        disturb_pauses(site, it, PauseFault::Unable)
    }),
    ("cuts: lost connections", |site, it| disturb_pauses(site, it, PauseFault::Disconnects)),
    ("cuts: a daemon dies at some call", kill_daemon),
    ("cuts: calls are refused", refuse_calls),
    ("cuts: a full disk", fill_disk),
    ("cuts: a state transfer", transfer_state),
    ("cuts: a large cut", burst),
];

impl Site<'_> {
    /// Often draws one of these faults, and returns whether it has.
    pub(in crate::folder_sim::services) fn disturb_cuts(&mut self) -> Result<bool, String> {
        let is_disturbed = self.cuts.is_some() && self.world.random.per_mille(500);
        if is_disturbed {
            self.suffer(&FAULTS, false)?;
        }
        Ok(is_disturbed)
    }

    /// Often lets time pass until a cut is under way.
    pub(in crate::folder_sim::services) fn await_cut(&mut self) -> Result<(), String> {
        if self.cuts.is_none() || self.world.random.per_mille(500) {
            return Ok(());
        }
        let until = self.world.within(8);
        while !self.is_frozen() && self.world.now() < until {
            self.tick()?;
        }
        (0..self.world.random.below(3)).try_for_each(|_| self.tick())
    }
}

fn disturb_pauses(
    site: &mut Site<'_>,
    Target { at, .. }: Target,
    fault: PauseFault,
) -> Result<(), String> {
    site.managers[at].pause_fault = Some(fault);
    let seconds = site.world.random.pick(&[5, 15, 60]).unwrap_or(0);
    site.idle(seconds)?;
    // Otherwise it lasts for the episode.
    if site.world.random.per_mille(600) {
        site.managers[at].pause_fault = None;
    }
    Ok(())
}

fn kill_daemon(site: &mut Site<'_>, Target { at, .. }: Target) -> Result<(), String> {
    site.await_cut()?;
    lock(&site.world.hosts[at].between).dies_in = Some(site.world.random.between(0, 200));
    site.idle(6)?;
    lock(&site.world.hosts[at].between).dies_in = None;
    Ok(())
}

fn refuse_calls(site: &mut Site<'_>, Target { at, .. }: Target) -> Result<(), String> {
    lock(&site.world.hosts[at].between).refusals = 5;
    site.idle(15)?;
    lock(&site.world.hosts[at].between).refusals = 0;
    Ok(())
}

fn fill_disk(site: &mut Site<'_>, Target { at, .. }: Target) -> Result<(), String> {
    site.world.set_full(at, true)?;
    site.idle(15)?;
    site.world.set_full(at, false)
}

fn transfer_state(site: &mut Site<'_>, Target { at, .. }: Target) -> Result<(), String> {
    site.await_cut()?;
    let until = site.world.within(4);
    site.network.links[at].cut_until = until;
    site.expect("the host is back", Duration::from_secs(5), |it| {
        it.world.now() + Duration::from_millis(500) >= until
    })?;
    site.world.need_state(at)
}

fn burst(site: &mut Site<'_>, _: Target) -> Result<(), String> {
    site.expect("the pause ends", Duration::from_secs(5), |it| !it.is_frozen())?;
    if let Some(workload) = site.program.as_ref().and_then(|it| it.workload.as_ref()) {
        lock(workload).burst(&mut site.world.report.tally);
    }
    Ok(())
}
