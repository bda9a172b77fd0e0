//! What the harnesses ask of a cluster at rest.

use pickbox_types::scrub::ScrubReport;

use super::{Cluster, LOOK_AGAIN};

impl Cluster {
    /// Waits until all nodes have sent what was done in their folders, agree, and have nothing pending.
    pub fn await_flushed(&self) {
        self.await_agreement();
        for node in self.running() {
            let answer = self.ask(node, "FLUSH").expect("an answer");
            assert!(answer.starts_with("OK"), "node{}: {answer}\n{}", node + 1, self.describe());
        }
        self.await_agreement();
    }

    /// Runs `fsck` on all nodes and returns all that it found, repaired or not.
    #[must_use]
    pub fn fsck(&self) -> Vec<String> {
        let mut found = Vec::new();
        for node in self.running() {
            let answer = self.ask(node, "FSCK").expect("an answer");
            let report = answer.starts_with("OK").then(|| self.await_fsck(node));
            let lines = report.map_or(vec![answer], |report| {
                [report.repaired.first, report.problems.first].concat()
            });
            found.extend(lines.iter().map(|line| format!("fsck on node{}: {line}", node + 1)));
        }
        found
    }

    /// Waits for as long as `fsck` makes progress: it reads the whole history, which grows with the run.
    fn await_fsck(&self, node: usize) -> ScrubReport {
        let mut last = None;
        loop {
            let mut now = None;
            self.await_that("fsck makes progress", |cluster| {
                now = cluster.status(node).and_then(|status| status.scrub);
                now.is_some() && now != last
            });
            match now {
                Some(report) if report.done => return report,
                _ => last = now,
            }
            std::thread::sleep(LOOK_AGAIN);
        }
    }
}
