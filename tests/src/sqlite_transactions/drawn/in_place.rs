//! Writes to a large database while its daemon reads it in place, without a copy.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::process::{Command, Stdio};
use std::time::Duration;

use super::Bank;
use crate::cluster::tool_program;
use crate::sqlite_transactions::accounts::audit;

/// The daemon's log has this for each read in place,
const BEGUN: &str = "event=database_read in_place=true";
/// and this if no write has interrupted it.
const HELD: &str = "event=database_held in_place=true";
/// A daemon reads in place again after eight versions that no write has disturbed.
const QUIET_VERSIONS_MAX: usize = 40;
/// Less than the daemon takes to read a version.
const READING_MS: u64 = 8;

/// What has been added to a file since the last call.
fn read_text(file: &mut File) -> String {
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes).expect("a readable file");
    String::from_utf8_lossy(&bytes).into_owned()
}

impl Bank<'_> {
    /// Commits until a version is read in place, and then changes the file of the database during the next one.
    pub(super) fn race_flush(&mut self) -> Option<()> {
        // A node that is alone keeps a whole copy. An exclusive writer with a journal has to close for each flush.
        let closes = self.is_exclusive && self.journal_mode != "wal";
        if !self.is_large || self.cluster.count() == 1 || closes {
            return None;
        }
        // Pages that are in the write-ahead log cannot be torn, so it begins anew.
        self.checkpoint();
        self.commit_until_read_in_place();
        let mut log = File::open(&self.cluster.daemon(self.home).log).expect("the log");
        log.seek(SeekFrom::End(0)).expect("the log");
        self.commit(1);
        let (sent, mut logged) = (self.transfers, String::new());
        let address = self.cluster.daemon(self.home).admin_address().to_string();
        let mut flush = Command::new(tool_program());
        flush.args(["flush", "--addr", &address, "--timeout", "20"]).stdout(Stdio::piped());
        let mut flush = flush.spawn().expect("pickbox");
        while !logged.contains(BEGUN) && flush.try_wait().expect("pickbox").is_none() {
            std::thread::sleep(Duration::from_millis(1));
            logged += &read_text(&mut log);
        }
        std::thread::sleep(Duration::from_millis(self.random.between(0, READING_MS)));
        self.commit(2);
        self.checkpoint();
        let flushed = flush.wait_with_output().expect("pickbox");
        assert!(flushed.status.success(), "{}", self.cluster.describe());
        // A torn version would be replaced by the next flush.
        let index = String::from_utf8_lossy(&flushed.stdout);
        self.insist(self.home, &["wait", index.trim(), "--all", "--mirrors", "--timeout", "20"]);
        for database in self.readable() {
            let found = audit(&database);
            assert!(found.as_ref().is_ok_and(|it| *it >= sent), "{found:?}, not {sent} transfers");
        }
        self.check();
        Some(())
    }

    fn commit_until_read_in_place(&mut self) {
        let before = self.logged(HELD);
        let is_read_in_place = (0..QUIET_VERSIONS_MAX).any(|_| {
            self.commit(1);
            self.flush();
            self.logged(HELD) > before
        });
        assert!(is_read_in_place, "no version is read in place\n{}", self.cluster.describe());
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
