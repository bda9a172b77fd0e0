//! Cuts one host after the other off while its writers go on.

use std::time::Duration;

use crate::cluster::Cluster;
use crate::raft_sim::Random;

/// How long a host is cut off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outage {
    /// For one to five seconds.
    Seconds,
    /// For longer than the time between two checkpoints.
    Minute,
    /// Until `forget` has erased the entries that it lacks.
    ErasedLog,
    /// Until it lacks more entries than the others keep.
    FullLog,
}

impl Outage {
    /// All kinds.
    pub const ALL: &[Self] = &[Self::Seconds, Self::Minute, Self::ErasedLog, Self::FullLog];

    /// Cuts a host off during `work` and for the time of this outage, and waits until all hosts agree again.
    ///
    /// # Panics
    /// If the host takes the whole state although the log was kept for it, or the other way round.
    pub(super) fn during<T: Send>(
        self,
        cluster: &Cluster,
        random: &mut Random,
        work: impl FnOnce() -> T + Send,
    ) -> T {
        let away = random.below(cluster.count());
        let others: Vec<_> = (0..cluster.count()).filter(|node| *node != away).collect();
        let transfers = cluster.state_transfers(away);
        let done = std::thread::scope(|scope| {
            let writers = scope.spawn(work);
            std::thread::sleep(Duration::from_millis(random.between(100, 500)));
            cluster.network().cut_off(&[cluster.host(away)]);
            match self {
                Self::Seconds => std::thread::sleep(Duration::from_secs(random.between(1, 5))),
                Self::Minute => std::thread::sleep(Duration::from_secs(random.between(62, 70))),
                Self::ErasedLog => cluster.erase_log(&others),
                Self::FullLog => cluster.overflow_log(&others),
            }
            cluster.network().heal();
            writers.join().expect("the writers")
        });
        cluster.await_flushed();
        let is_beyond_log = matches!(self, Self::ErasedLog | Self::FullLog);
        assert_eq!(cluster.state_transfers(away) > transfers, is_beyond_log, "{self:?}");
        done
    }
}
