//! What is asked of a service with cuts: flushes and snapshots at any time, and idleness, restores and a long
//! time without cuts between episodes.

use std::time::Duration;

use pickbox_supervisor::machine::{Time, WRITER_PATIENCE};
use pickbox_types::cuts::STALE_CUT_MS;
use pickbox_types::files::FileQuery;
use pickbox_types::past::PastQuery;
use pickbox_types::requests::{Query, Scope};
use pickbox_types::services::{ServiceAction, ServiceChange, ServiceRecord};
use pickbox_types::snapshots::SnapshotChange;

use super::judge::CutJudge;
use super::pauses::PauseFault;
use super::state::DirectoryState;
use crate::folder_sim::people::lock;
use crate::folder_sim::replicated_log::{index_at, length_at};
use crate::folder_sim::services::incidents::{Target, crash_host};
use crate::folder_sim::services::site::Site;
use crate::folder_sim::services::{RECOVERY, directory};

const IDLE: &str = "judged: an idle service is not paused";
const RESTORE: &str = "judged: a restore gives a cut";
const SNAPSHOT: &str = "judged: that cut is a snapshot's";
const STALLED_MOVE: &str = "judged: a service that cannot be paused is moved";
const STALE: &str = "judged: a takeover on a stale cut waits for the admin";
const LATE_CUTS: &str = "cuts: they begin beside unsent files, and the daemon restarts";
pub(super) const KINDS: [&str; 6] = [IDLE, RESTORE, SNAPSHOT, STALLED_MOVE, STALE, LATE_CUTS];

/// An idle service must soon go without a pause for so long.
const UNPAUSED: Duration = Duration::from_secs(12);

impl Site<'_> {
    /// Runs at each tick.
    pub(in crate::folder_sim::services) fn attend_to_cuts(&mut self) -> Result<(), String> {
        let Some(judge) = &mut self.cuts else { return Ok(()) };
        lock(&judge.timeline).check_untouched()?;
        let has_refusals = self.world.hosts.iter().any(|it| lock(&it.between).refusals > 0);
        if has_refusals || self.managers.iter().any(|it| it.pause_fault.is_some()) {
            judge.note_fault(self.world.now());
        }
        let Some(program) = self.program.as_ref().filter(|it| !it.is_idle) else { return Ok(()) };
        if self.world.random.per_mille(40) {
            judge.flush(self.world, program.at)?;
        }
        if self.world.random.per_mille(8) {
            let name = format!("at-{}", self.world.now_us)
                .parse()
                .map_err(|error| format!("{error:?}"))?;
            let create = SnapshotChange::Create { name, is_copied: false };
            let at = self.world.random.below(self.managers.len());
            self.world.ask(at, Query::File(FileQuery::Past(PastQuery::ChangeSnapshots(create))))?;
        }
        Ok(())
    }

    /// Sometimes the service cannot be paused at first. Its cuts then begin on a paused host, whose daemon restarts before
    /// the first one. That cut must have the files that were never sent.
    pub(in crate::folder_sim::services) fn begin_without_cuts(&mut self) -> Result<(), String> {
        if self.cuts.is_none() || !self.world.random.per_mille(150) {
            return Ok(());
        }
        self.managers.iter_mut().for_each(|it| it.pause_fault = Some(PauseFault::Unable));
        self.expect("the service runs without cuts", RECOVERY, |it| it.program.is_some())?;
        let at = self.ledger.host;
        (self.paused, self.attended_from) = (Some(at), Time::MAX);
        self.world.ask(at, Query::SetPause(Scope::Here, Some("maintenance".to_owned())))?;
        // A start reads the recent files anyway.
        let until = self.world.now() + 2 * RECOVERY;
        self.expect("time passes", 3 * RECOVERY, |it| it.world.now() > until)?;
        self.managers[at].pause_fault = None;
        self.idle(10)?;
        if self.world.service_record().and_then(ServiceRecord::cut_turn).is_some() {
            self.world.report.tally.note(LATE_CUTS);
        }
        self.world.hosts[at].stop()
    }

    /// Whether cuts are on, and the log has one.
    pub(in crate::folder_sim::services) fn is_cutting(&self) -> bool {
        self.cuts.as_ref().is_some_and(CutJudge::is_cutting)
    }

    /// Sometimes holds a trial. The service runs, and no fault is left.
    pub(in crate::folder_sim::services) fn try_cuts(&mut self) -> Result<(), String> {
        if !self.is_cutting() {
            return Ok(());
        }
        match self.world.random.below(15) {
            0..3 => self.fall_idle(),
            3..6 => self.restore(),
            6 if self.can_lose_host() => self.stall(),
            _ => Ok(()),
        }
    }

    /// The last changes are sent without a flush, and then the pauses end, although files stay open and mapped.
    fn fall_idle(&mut self) -> Result<(), String> {
        self.world.tell_timed("the service falls idle");
        self.program.iter_mut().for_each(|it| it.is_idle = true);
        let pauses = |site: &Self| site.program.as_ref().map(|it| lock(&it.job.freezer).pauses());
        let until = self.world.now() + RECOVERY;
        loop {
            self.expect("an idle service is sent", RECOVERY, |it| {
                it.cuts.iter().all(|judge| judge.has_sent_all() || !judge.is_cutting())
            })?;
            let (before, end) = (pauses(self), self.world.now() + UNPAUSED);
            self.expect("time passes", RECOVERY, |it| {
                pauses(it) != before || it.world.now() >= end
            })?;
            if pauses(self) == before {
                break;
            }
            if self.world.now() > until {
                return Err("an idle service keeps being paused".to_owned());
            }
        }
        self.world.report.tally.note(IDLE);
        self.program.iter_mut().for_each(|it| it.is_idle = false);
        Ok(())
    }

    /// The service can no longer be paused. A move still takes all its data, and a takeover in the end needs the admin.
    fn stall(&mut self) -> Result<(), String> {
        let (at, since) = (self.ledger.host, self.world.now());
        self.expect("the cuts are established", 2 * RECOVERY, |it| {
            it.world.now() > since + RECOVERY
        })?;
        self.world.tell_timed("the service can no longer be paused");
        self.managers[at].pause_fault = Some(PauseFault::Unable);
        if self.world.random.per_mille(500) {
            self.idle(30)?;
            let to = (at + 1) % self.managers.len();
            self.order(ServiceAction::Move(self.world.hosts[to].name()))?;
            self.expect("the stalled service moves", 2 * RECOVERY, |it| it.runs_on() == Some(to))?;
            self.world.report.tally.note(STALLED_MOVE);
            return self.recover();
        }
        self.expect("the cut is stale", Duration::from_millis(STALE_CUT_MS) + RECOVERY, |it| {
            it.world.service_record().and_then(ServiceRecord::awaited_turn).is_some()
        })?;
        crash_host(self, Target { at, is_alone: false })?;
        self.managers[at].boot_at(Time::MAX);
        let until = self.world.now() + WRITER_PATIENCE + 2 * self.ttl;
        self.expect("time passes", 2 * RECOVERY, |it| {
            it.program.is_some() || it.world.now() > until
        })?;
        if self.program.is_some() {
            return Err("a standby has taken over on a stale cut".to_owned());
        }
        let start = ServiceChange { directory: directory(), action: ServiceAction::Start };
        self.world.ask((at + 1) % self.managers.len(), Query::ChangeService(start))?;
        self.expect("the admin starts the service", RECOVERY, |it| it.program.is_some())?;
        self.world.report.tally.note(STALE);
        self.recover()
    }

    /// Stops the service, returns its directory to a snapshot or to any index, and starts it on that.
    fn restore(&mut self) -> Result<(), String> {
        let state_at = |length| self.cuts.as_ref()?.state_at(length);
        let snapshots =
            self.world.log.state().snapshots().all().iter().map(|it| length_at(it.index));
        let snapshots: Vec<_> = snapshots.collect();
        let mut lengths = snapshots.clone();
        lengths.extend([(); 3].map(|()| self.world.random.below(self.world.log.len())));
        lengths.retain(|it| state_at(*it).is_some());
        let Some(length) = self.world.random.pick(&lengths) else { return Ok(()) };
        let wanted = state_at(length).unwrap_or_default();

        let at = self.stop_for_restore()?;
        self.cuts.iter_mut().for_each(CutJudge::lapse);
        self.world.restore_whole(at, &directory(), index_at(length))?;
        DirectoryState::in_log(&self.world.log)
            .require(&wanted, "a restore gives no former state")?;
        let on_disk = |site: &Self| DirectoryState::on_disk(&site.world.hosts[at].fs);
        let in_time = self.expect("the restore is written", RECOVERY, |it| on_disk(it) == wanted);
        on_disk(self).require(&wanted, "the folder lacks a restore").and(in_time)?;
        self.ledger.note_restore(self.world);
        self.cuts.iter().for_each(|judge| judge.note_disk(self.world, at));
        self.world.report.tally.note(RESTORE);
        self.world.report.tally.note_times(SNAPSHOT, snapshots.contains(&length).into());
        self.recover()
    }

    /// Returns the writer.
    fn stop_for_restore(&mut self) -> Result<usize, String> {
        self.attended_from = Time::MAX;
        self.order(ServiceAction::Stop)?;
        self.expect("the service is stopped and sent", RECOVERY, |it| {
            let is_locked =
                it.world.log.state().locks().iter().any(|(_, lock)| lock.path == directory());
            it.is_stopped
                && !is_locked
                && it.world.service_record().and_then(ServiceRecord::unsent).is_none()
        })?;
        Ok(self.ledger.host)
    }
}
