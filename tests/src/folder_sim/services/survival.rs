//! The trial of `OK` for a service on two servers beside a witness. One server goes on alone, and the other returns. As
//! soon as the status is `OK`, any one machine is lost, and the service must run on the rest.

use std::time::Duration;

use pickbox_supervisor::machine::{Time, WRITER_PATIENCE};

use super::RECOVERY;
use super::incidents::{TAKEOVER, Target, crash_host};
use super::site::Site;

const LOST_WRITER: &str = "witness: judged: OK, and the writer of a service is lost";
const LOST_STANDBY: &str = "witness: judged: OK, and the standby of a service is lost";
const LOST_WITNESS: &str = "witness: judged: OK, and the witness of a service is lost";
const OUTAGE: &str = "witness: judged: the survivors of a service lose their power too";
const ON_CUT: &str = "witness: judged: the surviving standby starts on a whole cut";
const INTERRUPTED: &str = "witness: the return of a standby is interrupted";
pub(super) const KINDS: [&str; 6] =
    [LOST_WRITER, LOST_STANDBY, LOST_WITNESS, OUTAGE, ON_CUT, INTERRUPTED];

impl Site<'_> {
    /// Whether the others are a majority without any one host.
    pub(super) fn can_lose_host(&self) -> bool {
        self.managers.len() > 2 || self.world.has_witness()
    }

    /// Beside a witness, lets time pass until the status is `OK`.
    pub(super) fn await_redundancy(&mut self) -> Result<(), String> {
        let until = self.world.now() + RECOVERY;
        while self.world.has_witness() && !self.world.is_redundant()? {
            if self.world.now() > until {
                return Err("beside a witness, the status does not become OK".to_owned());
            }
            self.tick()?;
        }
        Ok(())
    }

    /// Holds the trials of a witness in turn, if there is one. The service runs, and no fault is left.
    pub(super) fn try_witness(&mut self, round: usize) -> Result<(), String> {
        match round % 2 {
            0 if self.world.has_witness() => self.try_survival(),
            1 if self.world.has_witness() && self.is_cutting() => self.try_fall_back(),
            _ => Ok(()),
        }
    }

    fn try_survival(&mut self) -> Result<(), String> {
        self.world.tell_timed("--- trial: a server of the service is away, and returns");
        self.go_on_alone()?;
        self.await_redundancy()?;
        let writer = self.ledger.host;
        let (lost, kind) = match self.world.random.below(6) {
            0 => (None, LOST_WITNESS),
            1 => (Some(1 - writer), LOST_STANDBY),
            _ => (Some(writer), LOST_WRITER),
        };
        self.world.tell_timed(&format!("--- {kind}"));
        let has_outage = self.world.random.per_mille(500);
        let is_on_cut = lost == Some(writer) && self.is_cutting();
        for at in (0..2).filter(|at| has_outage || lost == Some(*at)) {
            crash_host(self, Target { at, is_alone: false })?;
            self.managers[at].boot_at(if lost == Some(at) { Time::MAX } else { Time::ZERO });
        }
        if lost.is_none() {
            self.world.witness.down_until_us = u64::MAX;
        }
        // A standby that has restarted cannot know that the writer has failed, and waits for it.
        let patience = if has_outage { WRITER_PATIENCE + RECOVERY } else { self.ttl + TAKEOVER };
        self.expect("the service starts on the survivors", patience, |it| it.program.is_some())?;
        let since = self.world.now();
        self.expect("the service runs on the survivors", RECOVERY, |it| {
            it.is_steady(since) && it.is_recorded()
        })?;
        self.world.report.tally.note(kind);
        self.world.report.tally.note_times(OUTAGE, has_outage.into());
        self.world.report.tally.note_times(ON_CUT, is_on_cut.into());
        self.recover()?;
        self.ledger.check_reports()
    }

    /// Either server crashes, and boots when the other has run the service for a while.
    fn go_on_alone(&mut self) -> Result<(), String> {
        let at = self.world.random.below(2);
        crash_host(self, Target { at, is_alone: true })?;
        self.managers[at].boot_at(Time::MAX);
        let until = self.world.within(10) + Duration::from_secs(3);
        self.expect("time passes", RECOVERY, |it| it.world.now() > until)?;
        self.managers[at].boot_at(Time::ZERO);
        self.tick()?;
        (0..self.world.random.below(4)).try_for_each(|_| self.tick())?;
        if self.world.random.per_mille(400) && !self.world.is_redundant()? {
            self.world.report.tally.note(INTERRUPTED);
            crash_host(self, Target { at, is_alone: false })?;
        }
        Ok(())
    }
}
