//! Hands the folder from one holder of a lock to the next: waits before the command, and flushes after it.
//!
//! The locked path is often only a name, so both steps cover the whole folder. Trouble at or below the path is an error.
//! Trouble elsewhere is a warning, and is waited for only while the node makes progress. An outdated SQLite database
//! is an error anywhere: a commit to it would be a conflict. That is not so if it waits for a connection to be closed,
//! which may take days and would stop every lock of the host.

use std::time::{Duration, Instant};

use crossbeam_channel::bounded;
use pickbox_admin::client::Target;
use pickbox_admin::{Code, StatusReport};
use pickbox_base::exit::CliError;
use pickbox_client::ask::fetch_status;
use pickbox_client::barrier::{Barrier, PAUSE, TIMEOUT_MIN, is_about_files};
use pickbox_supervisor::start_without_signals;
use pickbox_support::clock;
use pickbox_types::name::RelPath;

use super::bystanders::Bystanders;

/// How long the node may show no progress before the files outside the locked path are given up.
const STALLED: Duration = Duration::from_secs(3);
/// How much longer than its timeout the node may take to answer.
const ANSWER: Duration = Duration::from_secs(2);

/// The trouble with files outside the locked path, if there is any.
pub(super) type Outcome = Result<Option<String>, CliError>;

/// One step on one node.
#[derive(Debug)]
pub(super) struct Handover {
    pub(super) target: Target,
    pub(super) step: Barrier,
    /// The path at which trouble is an error.
    pub(super) locked: RelPath,
    pub(super) until: Instant,
    /// The open files below it that are only a warning.
    pub(super) bystanders: Option<Bystanders>,
}

impl Handover {
    /// Carries out the step, and returns the trouble with other files, if there is any. It returns in time even if the
    /// daemon hangs.
    pub(super) fn run(mut self) -> Outcome {
        let (until, address) = (self.until + ANSWER, self.target.address.to_string());
        let (sender, answers) = bounded(1);
        start_without_signals("handover", move || {
            let last = self.ask_all(&|outcome| drop(sender.send(outcome)));
            drop(sender.send(last));
        })?;
        let source = std::io::ErrorKind::TimedOut.into();
        let last = std::iter::from_fn(|| answers.recv_deadline(until).ok()).last();
        last.unwrap_or(Err(CliError::Unreachable { address, source }))
    }

    /// `so_far` gets the outcome that counts if the time ends before this returns.
    fn ask_all(&mut self, so_far: &dyn Fn(Outcome)) -> Outcome {
        self.ask_locked()?;
        let trouble = self.ask_whole(so_far)?;
        if trouble.is_some() && self.step != Barrier::Flush {
            // The trouble may be that the folder itself has gone meanwhile.
            self.ask_locked()?;
        }
        Ok(trouble)
    }

    fn ask_locked(&mut self) -> Result<(), CliError> {
        match self.step.pass(&self.target, &self.locked, self.until) {
            Err(error @ CliError::Refused { code: Code::Partial, .. }) => {
                let is_excused =
                    |it: &mut Bystanders| it.are_all_that_is_left(&self.target, &self.locked);
                if self.bystanders.as_mut().is_some_and(is_excused) { Ok(()) } else { Err(error) }
            }
            other => other,
        }
    }

    fn ask_whole(&self, so_far: &dyn Fn(Outcome)) -> Outcome {
        let (mut progress, mut timeout) = ((None, clock::now()), TIMEOUT_MIN);
        let mut has_stale_database = false;
        loop {
            let answer = self.step.pass_within(&self.target, &RelPath::root(), self.until, timeout);
            let (code, text) = match answer {
                Err(CliError::Refused { code, text }) if is_about_files(code) => (code, text),
                other => return other.map(|()| None),
            };
            // A flush names open and held files when it has sent all others. A wait ends at the first blocked file.
            if code == Code::Partial {
                return Ok(Some(text));
            }
            if code == Code::TimedOut {
                // Each flush includes the changes since the last one, so short ones might never end.
                timeout = timeout.saturating_mul(3);
            }
            let outcome = |is_error| {
                if is_error {
                    Err(CliError::Refused { code, text: text.clone() })
                } else {
                    Ok(Some(text.clone()))
                }
            };
            so_far(outcome(has_stale_database));
            let mut is_over = self.until <= clock::now() + PAUSE * 10;
            if let Ok(report) = fetch_status(&self.target) {
                let parts = &report.pending_parts;
                has_stale_database = self.step != Barrier::Flush
                    && parts.stale_databases > parts.databases_awaiting_close;
                let left = self.work_left(&report);
                if left.is_none() || left != progress.0 || !report.transfers.is_empty() {
                    progress = (left, clock::now());
                }
                let is_stalled = code == Code::Blocked && left == Some(0)
                    || progress.1 + STALLED <= clock::now();
                is_over |= is_stalled && !has_stale_database;
            }
            if is_over {
                return outcome(has_stale_database);
            }
            so_far(outcome(has_stale_database));
            std::thread::sleep(PAUSE);
        }
    }

    /// The number of files that the node can still deal with by itself; `None` if it does not know them all yet.
    fn work_left(&self, report: &StatusReport) -> Option<u64> {
        let pending = &report.pending_parts;
        match self.step {
            Barrier::Wait(Some(index)) if report.applied_index < index.get() => None,
            Barrier::Wait(_) if pending.unplaced > 0 => Some(pending.unplaced),
            // What a wait still lacks then is kept out by changes of this host, until those are decided.
            _ => (pending.dirty == 0).then_some(pending.undecided),
        }
    }
}
