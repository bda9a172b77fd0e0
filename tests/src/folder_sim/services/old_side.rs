//! The trial of a forced recovery for a service. The writer goes on without one standby. Then either of the two is
//! recovered, and the other hosts are taken back with their supervisors still running.
//!
//! The lock from before must be worth nothing, the service must go on from a whole cut, and what only the old side had
//! must be set aside.

use std::time::Duration;

use pickbox_supervisor::machine::Time;
use pickbox_types::level::Level;

use super::cuts::CutJudge;
use super::manager::Manager;
use super::network::Network;
use super::site::Site;

const TAKEN_BACK: &str = "judged: a writer is taken back after a recovery";
const RECOVERED: &str = "judged: a writer is recovered while its service runs";
pub(super) const KINDS: [&str; 2] = [TAKEN_BACK, RECOVERED];

/// The time in which a supervisor notices the end of its lock.
const NOTICE: Duration = Duration::from_secs(1);

impl Site<'_> {
    /// Holds the trial if the cluster allows it. The service runs, and no fault is left.
    pub(super) fn try_old_side(&mut self) -> Result<(), String> {
        if !self.can_lose_host()
            || !self.is_cutting()
            || self.world.log.state().level() < Level::SAFETY
        {
            return Ok(());
        }
        self.world.tell_timed("--- trial: a host is recovered, and the old side returns");
        let writer = self.ledger.host;
        let standby = (writer + 1) % self.managers.len();
        let shared = self.leave_behind(standby)?;
        let is_writer = self.world.random.per_mille(350);
        if is_writer {
            self.recover_running_writer(writer, shared)?;
        } else {
            self.take_writer_back(standby, shared)?;
        }
        self.recover()?;
        self.world.report.tally.note(if is_writer { RECOVERED } else { TAKEN_BACK });
        Ok(())
    }

    fn recover_running_writer(&mut self, writer: usize, shared: usize) -> Result<(), String> {
        let recovered = self.world.now();
        self.force_new_cluster(writer, shared)?;
        self.expect("a lock from before the recovery ends", self.ttl + NOTICE, |it| {
            it.program.as_ref().is_none_or(|program| program.started > recovered)
        })
    }

    /// The daemons of the old side grant nothing any more, and the writer's waits for the end of its lock.
    fn take_writer_back(&mut self, survivor: usize, shared: usize) -> Result<(), String> {
        for (host, manager) in self.world.hosts.iter_mut().zip(&mut self.managers) {
            host.kill();
            manager.daemon_at = Time::MAX;
        }
        self.expect("the service of the old side ends", self.ttl + NOTICE, |it| {
            it.program.is_none()
        })?;
        self.force_new_cluster(survivor, shared)?;
        self.cuts.iter_mut().for_each(CutJudge::note_image);
        self.ledger.note_recovery(self.world);
        Ok(())
    }

    /// `shared` is the number of the last state of the service that all hosts have had.
    fn force_new_cluster(&mut self, survivor: usize, shared: usize) -> Result<(), String> {
        self.world.recover_from(survivor, self.world.hosts[survivor].next)?;
        self.network = Network::new(self.world, self.ttl);
        self.managers.iter_mut().for_each(Manager::heal);
        self.cuts.iter_mut().for_each(|judge| judge.allow_return_to(shared));
        Ok(())
    }
}
