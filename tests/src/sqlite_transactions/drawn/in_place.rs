//! Writes to a large database while its daemon reads it in place, without a copy.

use std::process::{Command, Stdio};
use std::time::Duration;

use super::Bank;
use crate::cluster::tool_program;

/// The daemon's log has this for each read in place,
const BEGUN: &str = "event=database_read in_place=true";
/// and this if no write has interrupted it.
const HELD: &str = "event=database_held in_place=true";
/// A daemon reads in place again after eight versions that no write has disturbed.
const QUIET_VERSIONS_MAX: usize = 40;
/// About the time that a version takes to arrive.
const TRANSFER_MS: u64 = 120;

impl Bank<'_> {
    /// Commits until a version is read in place, and then changes the file of the database during the next one.
    pub(super) fn race_flush(&mut self) -> Option<()> {
        // A node that is alone keeps a whole copy. An exclusive writer with a journal has to close for each flush.
        let closes = self.is_exclusive && self.journal_mode != "wal";
        if !self.is_large || self.cluster.count() == 1 || closes {
            return None;
        }
        self.commit_until_read_in_place();
        self.commit(1);
        let address = self.cluster.daemon(self.home).admin_address().to_string();
        let mut flush = Command::new(tool_program());
        flush.args(["flush", "--addr", &address, "--timeout", "20"]).stdout(Stdio::null());
        let mut flush = flush.spawn().expect("pickbox");
        std::thread::sleep(Duration::from_millis(self.random.between(0, TRANSFER_MS)));
        self.commit(5);
        self.checkpoint();
        assert!(flush.wait().expect("pickbox").success(), "{}", self.cluster.describe());
        self.check();
        Some(())
    }

    fn commit_until_read_in_place(&mut self) {
        let before = self.logged(HELD);
        for _ in 0..QUIET_VERSIONS_MAX {
            self.commit(1);
            self.flush();
            if self.logged(HELD) > before {
                return;
            }
        }
        panic!("no version is read in place\n{}", self.cluster.describe());
    }

    fn logged(&self, line: &str) -> u64 {
        let logs = (0..self.cluster.count()).map(|node| self.cluster.daemon(node).log_text());
        logs.map(|log| u64::try_from(log.matches(line).count()).expect("a count")).sum()
    }

    /// Adds the daemons' reads to the tally.
    pub(super) fn count_reads_in_place(&mut self) {
        for (kind, line) in
            [("reads in place", BEGUN), ("reads in place that became a version", HELD)]
        {
            *self.tally.entry(kind.to_owned()).or_default() += self.logged(line);
        }
    }
}
