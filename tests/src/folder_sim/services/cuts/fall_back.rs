//! The trial of a return that comes too late, on two servers beside a witness: the standby has the log again, but not
//! the contents, when the writer is lost. The service waits for the admin, and then runs on a whole cut that is no older
//! than the one that the standby had before.

use std::time::Duration;

use pickbox_store::contents::{ContentEvent, FetchFailure};
use pickbox_store::engine::Event;
use pickbox_supervisor::machine::Time;
use pickbox_types::requests::Query;
use pickbox_types::services::{ServiceAction, ServiceChange};

use super::judge::CutJudge;
use crate::folder_sim::services::incidents::{Target, crash_host};
use crate::folder_sim::services::site::Site;
use crate::folder_sim::services::{RECOVERY, directory};

pub(super) const KIND: &str = "witness: judged: a service falls back to a whole cut";

impl Site<'_> {
    /// The service runs with cuts, and no fault is left.
    pub(in crate::folder_sim::services) fn try_fall_back(&mut self) -> Result<(), String> {
        self.world.tell_timed("--- trial: the writer is lost during the return of the standby");
        let writer = self.ledger.host;
        let standby = 1 - writer;
        let shared = self.leave_behind(standby)?;
        self.send_log_only(standby)?;
        crash_host(self, Target { at: writer, is_alone: false })?;
        self.managers[writer].boot_at(Time::MAX);
        self.network.links[standby].slow_until = Time::ZERO;
        // The last cut may need nothing that the standby lacks.
        if self.await_stranding(standby)? {
            self.cuts.iter_mut().for_each(|judge| judge.allow_return_to(shared));
            self.ledger.note_fall_back();
            let action = ServiceAction::FallBack(None);
            let change = ServiceChange { directory: directory(), action };
            self.world.ask(standby, Query::ChangeService(change))?;
            self.expect("the service starts on an earlier cut", RECOVERY, |it| {
                it.program.is_some()
            })?;
            self.world.report.tally.note(KIND);
            self.idle(10)?;
        }
        self.recover()?;
        self.ledger.check_reports()
    }

    /// Cuts a standby off, and lets the writer commit cuts without it. Returns the number of the last state that both have.
    pub(in crate::folder_sim::services) fn leave_behind(
        &mut self,
        standby: usize,
    ) -> Result<usize, String> {
        self.expect("the standby has all", RECOVERY, |it| {
            it.world.hosts[standby].up.as_ref().map(|up| up.reported_placed)
                == Some(it.world.log.len())
        })?;
        let shared = self.cuts.as_ref().map_or(0, CutJudge::oldest);
        self.network.links[standby].cut_until = Time::MAX;
        self.network.links[standby].slow_until = Time::MAX;
        let until = self.world.within(5) + Duration::from_secs(8);
        self.expect("the pause ends", RECOVERY, |it| !it.is_frozen())?;
        self.program.iter().try_for_each(|it| it.write(self.world, &mut self.ledger, true))?;
        self.expect("time passes", RECOVERY, |it| it.world.now() > until)?;
        Ok(shared)
    }

    /// The standby gets the entries of those cuts, and no contents.
    fn send_log_only(&mut self, standby: usize) -> Result<(), String> {
        self.network.links[standby].cut_until = Time::ZERO;
        self.tick()?;
        self.expect("the standby has the log", RECOVERY, |it| {
            it.world.hosts[standby].next == it.world.log.len()
        })
    }

    /// Lets time pass until a host reports that it lacks the last cut, or starts the service. Returns whether it lacks it.
    fn await_stranding(&mut self, at: usize) -> Result<bool, String> {
        let until = self.world.now() + RECOVERY;
        while self.program.is_none() {
            let now_us = self.world.now_us;
            let alarms = self.world.hosts[at].status(now_us)?.alarms;
            if alarms.iter().any(|it| it.stranded_directory().is_some()) {
                return Ok(true);
            }
            if self.world.now() > until {
                return Err(format!(
                    "host {at} neither starts the service nor says why: {alarms:?}"
                ));
            }
            // Elsewhere in the simulator, a fetch that cannot succeed waits without a word.
            for content in self.world.hosts[at].wants() {
                if !self.world.is_within_reach(at, content) {
                    let reason = FetchFailure::NobodyReachable;
                    let failed = ContentEvent::FetchFailed { content, reason };
                    self.world.hosts[at].give(now_us, Event::Content(failed))?;
                }
            }
            self.tick()?;
        }
        Ok(false)
    }
}
