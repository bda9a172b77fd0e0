//! The trial of P9 under power cuts: one user works alone, and a host that only receives loses its power again and again.

use super::people::lock;
use super::world::World;

/// What a run counts of this.
pub(super) const KIND: &str = "trial: a power cut of a receiver";
const CUTS: usize = 6;
/// The most bursts of work before a cut, and the most calls in each.
const BURSTS_MAX: usize = 4;
const CALLS_MAX: usize = 8;

impl World {
    pub(super) fn cut_receivers(&mut self, writer: usize) -> Result<(), String> {
        self.tell(format!("--- {KIND}"));
        let count = self.hosts.len();
        for _ in 0..CUTS {
            for _ in 0..=self.random.below(BURSTS_MAX) {
                for _ in 0..=self.random.below(CALLS_MAX) {
                    let told = lock(&self.hosts[writer].people).lone.act();
                    self.tell(told);
                }
                self.settle(1)?;
            }
            let receiver = (writer + 1 + self.random.below(count - 1)) % count;
            self.hosts[receiver].kill();
            self.cut_power(receiver);
            self.report.tally.note(KIND);
            // Otherwise the next burst comes while it is down.
            if self.random.per_mille(500) {
                self.settle(1)?;
            }
        }
        self.come_to_rest()?;
        self.check_lone_writers()
    }
}
