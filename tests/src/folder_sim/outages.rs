//! A host is away for longer than the time between two checkpoints, while its users and the other hosts go on.

use super::machinery::Part;
use super::people::{Presence, lock};
use super::world::World;

const WITHIN_LOG: &str = "an outage within the kept log";
const BEYOND_LOG: &str = "an outage beyond the kept log";
const OWN_CHANGE: &str = "a state has a change of its receiver";

/// What a run counts of this.
pub(super) const KINDS: &[&str] = &[WITHIN_LOG, BEYOND_LOG, OWN_CHANGE];

/// After this time a checkpoint is due.
const CHECKPOINT_US: u64 = 61_000_000;
/// Deeds of the host's users in each part of an outage.
const DEEDS: usize = 6;

impl World {
    /// Its first change is committed just before the link goes, or as soon as it is back.
    pub(super) fn outage(&mut self, at: usize) -> Result<(), String> {
        if self.hosts.len() < 2 {
            return Ok(());
        }
        self.tell(format!("host {at}: an outage begins"));
        self.set_cut_off(at, false)?;
        if self.random.per_mille(500) {
            // The file is known then, and its next version is the first change of the outage.
            self.save_again(at);
            self.work_alone(at)?;
        }
        self.work_alone(at)?;
        self.set_cut_off(at, true)?;
        self.write_for_a_while(at)?;
        let mut is_committed = self.random.per_mille(400) && self.commit(at)?;
        self.work_without(at)?;
        self.pass(CHECKPOINT_US);
        if self.random.per_mille(300) {
            self.tell(format!("host {at}: stops"));
            self.hosts[at].stop()?;
        }
        self.write_for_a_while(at)?;
        if self.hosts[at].is_down() {
            self.start(at)?;
        }
        self.set_cut_off(at, false)?;
        is_committed |= self.machinery(at, Part::Commit)?;
        self.work_without(at)?;
        if self.random.per_mille(300) {
            self.report.tally.note(WITHIN_LOG);
            return Ok(());
        }
        self.report.tally.note(BEYOND_LOG);
        self.report.tally.note_times(OWN_CHANGE, is_committed.into());
        self.need_state(at)
    }

    fn save_again(&mut self, at: usize) {
        let mut people = lock(&self.hosts[at].people);
        if people.presence == Presence::AtWork {
            people.deeds += 1;
            let told = people.lone.save_again();
            people.story.push(told);
        }
    }

    fn write_for_a_while(&mut self, at: usize) -> Result<(), String> {
        if self.random.per_mille(700) {
            self.save_again(at);
            self.work_alone(at)?;
        }
        (0..DEEDS).for_each(|_| self.act(at));
        self.work_alone(at)
    }

    /// The users and daemons of all other hosts work.
    pub(super) fn work_without(&mut self, away: usize) -> Result<(), String> {
        for at in (0..self.hosts.len()).filter(|at| *at != away) {
            self.act(at);
            self.work_alone(at)?;
        }
        Ok(())
    }
}
