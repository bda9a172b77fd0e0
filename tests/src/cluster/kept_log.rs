//! Ends the log that the nodes keep for one that is away, so that it needs the whole state.

use super::Cluster;
use crate::raft_sim::Random;

const FILLER: &str = "log-filler";

impl Cluster {
    /// A counter in the status of a node.
    #[must_use]
    pub fn counter(&self, node: usize, key: &str) -> Option<u64> {
        self.status(node)?.counters.get(key).copied()
    }

    /// How often a node has taken the whole state of another one.
    #[must_use]
    pub fn state_transfers(&self, node: usize) -> usize {
        self.daemon(node).log_text().matches("event=state_installed").count()
    }

    /// Has these nodes drop their present log, as they do for `pickbox forget`.
    pub fn erase_log(&self, nodes: &[usize]) {
        self.outlast_log(nodes, || {
            for text in ["forgotten", "present"] {
                drop(self.forward_write(nodes[0], FILLER, text.as_bytes()));
            }
            // It fails, since a member is away.
            drop(self.pickbox(nodes[0], &["forget", FILLER]));
        });
    }

    /// Writes until the present log is beyond the size that these nodes keep.
    pub fn overflow_log(&self, nodes: &[usize]) {
        let mut random = Random::new(1);
        let noise: Vec<_> = (0..1 << 16).flat_map(|_| random.next().to_le_bytes()).collect();
        self.outlast_log(nodes, || {
            (0..32).for_each(|_| drop(self.forward_write(nodes[0], FILLER, &noise)));
        });
    }

    /// Repeats `work` until none of the nodes has the next entry any more.
    fn outlast_log(&self, nodes: &[usize], work: impl Fn()) {
        let last = nodes.iter().filter_map(|node| self.counter(*node, "log_last")).max();
        let next = last.expect("a status") + 1;
        self.await_that("the log is dropped", |cluster| {
            work();
            nodes.iter().all(|node| cluster.counter(*node, "log_first") > Some(next))
        });
    }
}
