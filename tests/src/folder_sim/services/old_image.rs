//! The trial of an image for a service: its running writer, or a standby, is put back, and often boots at once. The
//! service must go on with all that the log had.

use pickbox_supervisor::machine::Time;

use super::RECOVERY;
use super::ledger::logged_files;
use super::site::Site;
use crate::folder_sim::features::Feature;

const WRITER: &str = "judged: the writer of a service is put back to an image";
const STANDBY: &str = "service: a standby is put back to an image";
pub(super) const KINDS: [&str; 2] = [WRITER, STANDBY];

impl Site<'_> {
    /// Sometimes holds the trial, and returns whether it has. The service runs, and no fault is left.
    pub(super) fn try_image(&mut self) -> Result<bool, String> {
        if !self.world.features.has(Feature::Images)
            || self.managers.len() < 2
            || self.world.service_record().is_none()
            || self.world.random.per_mille(600)
        {
            return Ok(false);
        }
        let writer = self.ledger.host;
        let is_writer = self.world.random.per_mille(800);
        let at = if is_writer { writer } else { (writer + 1) % self.managers.len() };
        let image = self.world.take_image(at);
        let logged = logged_files(self.world);
        let number = self.ledger.last_number;
        self.expect("a write after the image is sent", RECOVERY, |it| {
            it.ledger.has_sent_after(it.world, number)
        })?;
        self.idle(3)?;
        // Beside a witness, the cluster outlasts the loss of a server only while the status is `OK`.
        self.await_redundancy()?;
        self.program.take_if(|it| it.at == at);
        self.managers[at].kill_supervisor(self.world.now());
        let member = self.world.hosts[at].id;
        self.world.put_back(&image)?;
        // A writer that stays the same member finds its later cuts in the log, and then adopts its folder.
        if is_writer && self.world.hosts[at].id == member {
            self.world.hosts[at].may_be_behind = true;
            self.world.note_adoption(at);
        }
        if at == self.ledger.host {
            self.ledger.note_image(self.world, &logged);
            self.cuts.iter_mut().for_each(super::cuts::CutJudge::note_image);
        } else {
            self.ledger.forget_lost_writes(at);
        }
        let boot =
            if self.world.random.per_mille(700) { Time::ZERO } else { self.world.within(30) };
        self.managers[at].boot_at(boot);
        self.expect("the host boots", RECOVERY, |it| it.world.now() > boot)?;
        self.recover()?;
        self.world.report.tally.note(if is_writer { WRITER } else { STANDBY });
        Ok(true)
    }
}
