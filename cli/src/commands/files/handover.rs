//! Hands the folder from one holder of a lock to the next: waits before the command, and flushes after it.
//!
//! The locked path is often only a name, so both steps cover the whole folder. Trouble at or below the path is an error.
//! Trouble elsewhere is a warning, and is waited for only while the node makes progress.

use std::time::{Duration, Instant};

use crossbeam_channel::bounded;
use pickbox_admin::StatusReport;
use pickbox_admin::client::Target;
use pickbox_raft::clock;
use pickbox_store::name::RelPath;

use crate::client::ask::fetch_status;
use crate::client::barriers::{flush_below, wait_below};
use crate::exit::CliError;
use crate::supervision::start_without_signals;

/// How long the node may show no progress before the files outside the locked path are given up.
const STALLED: Duration = Duration::from_secs(3);
/// The pause before the node is asked again.
const PAUSE: Duration = Duration::from_millis(20);
/// How much longer than its timeout the node may take to answer.
const ANSWER: Duration = Duration::from_secs(2);

/// A step of the handover.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HandoverStep {
    /// Waits until the changes up to this index are in the folder.
    Wait(u64),
    /// Waits until the changes in the folder are committed.
    Flush,
}

/// One step on one node.
#[derive(Debug)]
pub(super) struct Handover {
    pub(super) target: Target,
    pub(super) step: HandoverStep,
    /// The path at which trouble is an error.
    pub(super) locked: Option<RelPath>,
    pub(super) until: Instant,
}

impl Handover {
    /// Carries out the step, and returns the trouble with other files, if there is any. It returns in time even if the
    /// daemon hangs.
    pub(super) fn run(self) -> Result<Option<String>, CliError> {
        let (until, address) = (self.until + ANSWER, self.target.address.to_string());
        let (sender, answers) = bounded(1);
        start_without_signals("handover", move || {
            let last = self.ask_all(&|trouble| drop(sender.send(Ok(Some(trouble.to_owned())))));
            drop(sender.send(last));
        })?;
        let source = std::io::ErrorKind::TimedOut.into();
        let last = std::iter::from_fn(|| answers.recv_deadline(until).ok()).last();
        last.unwrap_or(Err(CliError::Unreachable { address, source }))
    }

    /// `so_far` gets the trouble that counts if the time ends before this returns.
    fn ask_all(&self, so_far: &dyn Fn(&str)) -> Result<Option<String>, CliError> {
        match self.locked.as_ref().map_or(Ok(()), |path| self.ask(path, u64::MAX)) {
            // Everything is sent but open and held files. The command has ended, so the open ones are not its own.
            Err(CliError::Refused { code, .. }) if code == "partial" => {}
            Err(CliError::Refused { code, .. }) if is_about_files(&code) && self.is_old() => {}
            other => other?,
        }
        let (mut progress, mut seconds) = ((None, clock::now()), 1_u64);
        loop {
            let (code, text) = match self.ask(&RelPath::root(), seconds) {
                Err(CliError::Refused { code, text }) if is_about_files(&code) => (code, text),
                other => return other.map(|()| None),
            };
            // A flush names open and held files when it has sent all others. A wait ends at the first blocked file.
            if code == "partial" || self.until <= clock::now() + PAUSE * 10 {
                return Ok(Some(text));
            }
            if code == "timed-out" {
                // Each flush includes the changes since the last one, so short ones might never end.
                seconds = seconds.saturating_mul(3);
            }
            so_far(&text);
            if let Ok(report) = fetch_status(&self.target) {
                let left = self.step.work_left(&report);
                if left.is_none() || left != progress.0 || !report.transfers.is_empty() {
                    progress = (left, clock::now());
                }
                if code == "blocked" && left == Some(0) || progress.1 + STALLED <= clock::now() {
                    return Ok(Some(text));
                }
            }
            std::thread::sleep(PAUSE);
        }
    }

    /// Asks about a path for at most `seconds`. Asks again while the daemon restarts or a leader is elected.
    fn ask(&self, path: &RelPath, seconds: u64) -> Result<(), CliError> {
        loop {
            let left = self.until.saturating_duration_since(clock::now());
            let seconds = (left.as_secs() + 1).min(seconds);
            let answer = match self.step {
                HandoverStep::Wait(index) => wait_below(&self.target, Some(index), path, seconds),
                HandoverStep::Flush => flush_below(&self.target, path, seconds),
            };
            let is_final = match &answer {
                Err(CliError::Refused { code, .. }) => is_about_files(code) || code == "denied",
                other => other.is_ok(),
            };
            if is_final || self.until <= clock::now() {
                return answer.map(drop);
            }
            std::thread::sleep(PAUSE);
        }
    }

    /// Whether the daemon is too old to tell the locked path from the rest of the folder.
    fn is_old(&self) -> bool {
        let is_old = |version: &str| version.starts_with("0.1.") || version.starts_with("0.2.");
        fetch_status(&self.target).is_ok_and(|report| is_old(&report.version))
    }
}

impl HandoverStep {
    /// The number of files that the node can still deal with by itself; `None` if it does not know them all yet.
    fn work_left(self, report: &StatusReport) -> Option<u64> {
        let pending = &report.pending_parts;
        match self {
            Self::Wait(index) => (report.applied_index >= index).then_some(pending.unplaced),
            Self::Flush => (pending.dirty == 0).then_some(pending.undecided),
        }
    }
}

/// Whether an error code says that some files are not done.
fn is_about_files(code: &str) -> bool {
    ["partial", "blocked", "timed-out"].contains(&code)
}
