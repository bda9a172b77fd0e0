//! One restore or undo, over all its runs.
//!
//! Each of its transactions has a [`JobMark`], which the past keeps. By that mark a later run of the same command
//! finds the moment that an interrupted one meant, and `pickbox undo --job` finds the changes to take back.

use std::fmt;
use std::ops::ControlFlow;
use std::str::FromStr;
use std::time::Duration;

use pickbox_admin::node::Freshness;
use pickbox_raft::clock;
use pickbox_store::content_id::ContentId;
use pickbox_store::files::{Index, Step, Transaction};
use pickbox_store::past::At;
use pickbox_store::restoring::JobMark;

use super::batches::{Achieved, LARGE_BYTES_MAX, carry_out};
use super::planner::Task;
use super::reading;
use super::summary::{JobSummary, LeftPath};
use crate::client::ask::ask_ok;
use crate::client::{NodeClient, Session, SharedFlags};
use crate::commands::files::tokens;
use crate::commands::transfers::with_progress;
use crate::exit::{CliError, Exit};
use crate::text::output::{Progress, say};
use crate::text::time_text;

/// An unfinished job is continued for so long after its last change, and while no more changes have followed.
const CONTINUED: Duration = Duration::from_hours(12);
const FOLLOWING_MAX: usize = 50_000;
/// How long to wait for this host's edits before a job, and for its folder afterwards.
const BARRIER_SECONDS: u64 = 10;

/// The name of a job on the command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct JobId {
    pub(crate) began: Index,
    command: u32,
}

impl From<JobMark> for JobId {
    fn from(JobMark { began, command, .. }: JobMark) -> Self {
        Self { began, command }
    }
}

impl fmt::Display for JobId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{:08x}", self.began, self.command)
    }
}

impl FromStr for JobId {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let id = text.split_once('-').and_then(|(began, command)| {
            let (began, command) = (began.parse().ok()?, u32::from_str_radix(command, 16).ok()?);
            Some(Self { began: Index::new(began), command })
        });
        id.ok_or("expected a job such as 1234-0a1b2c3d, as a restore or undo prints it")
    }
}

/// The words with which a run reports.
pub(crate) struct JobWords {
    /// The paths that it leaves as they are.
    pub(crate) left: Vec<LeftPath>,
    /// The sentence for a run that has nothing to do.
    pub(crate) nothing: String,
    /// The command without its program, with indices in place of times.
    pub(crate) command: String,
}

/// One run of a job.
pub(crate) struct JobRun<'a> {
    session: &'a Session,
    shared: &'a SharedFlags,
    /// The newest index when this run began.
    pub(crate) now: Index,
    pub(crate) mark: JobMark,
    /// Whether an earlier run was interrupted. The mark is then that of the earlier run.
    pub(crate) is_continued: bool,
}

impl<'a> JobRun<'a> {
    /// Begins a job, or continues an unfinished one that has the same arguments. This host's edits are committed
    /// first, so that they can be taken back, and are in the history if they are replaced.
    ///
    /// # Errors
    /// One for which [`has_no_exact_past`] holds, among others.
    pub(crate) fn begin(
        (session, shared): (&'a Session, &'a SharedFlags),
        node: &mut NodeClient,
        arguments: &[&str],
    ) -> Result<Self, CliError> {
        let flush = format!("FLUSH timeout {BARRIER_SECONDS}");
        let flushed = with_progress(session.target(), || ask_ok(session.target(), &flush));
        let now = node.ask(|client| client.moment(&At::Now, Freshness::Fresh))?.index;
        node.ask(|client| client.moment(&At::Index(now), Freshness::Fresh))?;
        if let Err(error) = flushed {
            say(format_args!(
                "pickbox: some edits on the node are not committed, and stay as they are: {error}"
            ));
        }
        let ContentId(hash) = ContentId::of(arguments.join("\0").as_bytes());
        let command = u32::from_be_bytes(hash.first_chunk().copied().unwrap_or_default());
        let new = JobMark { command, began: now, after: now, upto: now, is_last: false };
        let unfinished = unfinished(node, command)?;
        let (mark, is_continued) = (unfinished.unwrap_or(new), unfinished.is_some());
        Ok(Self { session, shared, now, mark, is_continued })
    }

    /// The command that takes back all runs of this job.
    pub(crate) fn undo_command(&self) -> String {
        self.session.suggestion(self.shared, &format!("undo --job {}", JobId::from(self.mark)))
    }

    /// Reports what the tasks would do.
    pub(crate) fn preview(&self, tasks: Vec<Task>, words: JobWords) -> Result<Exit, CliError> {
        let done = tasks.into_iter().flat_map(|task| task.changes).collect();
        let summary =
            self.summary(Achieved { done, ..Achieved::default() }, words.left, &words.command);
        if self.shared.json { summary.show_json() } else { summary.show_plan() }?;
        Ok(Exit::Ok)
    }

    /// Carries the tasks out, and reports.
    pub(crate) fn run(
        &self,
        node: &mut NodeClient,
        tasks: &[Task],
        words: JobWords,
    ) -> Result<Exit, CliError> {
        let mut meter = JobMeter::new(tasks.len());
        let achieved = carry_out(tasks, |batch| {
            if batch.before > 0 || !batch.is_last {
                meter.tell(batch.before);
            }
            let mark = JobMark { is_last: batch.is_last, ..self.mark };
            let transaction = transaction(Some(mark), batch.steps);
            let send = || node.ask(|client| client.transact(transaction)).map(Index::get);
            let is_long = batch.large_bytes > LARGE_BYTES_MAX;
            if is_long { with_progress(self.session.target(), send) } else { send() }
        });
        drop(meter);
        if let (Some(last), None) = (achieved.indices.last(), &achieved.stopped) {
            // The cluster has the changes in any case. A file that is slow to arrive is no failure of the job.
            let wait = format!("WAIT {last} timeout {BARRIER_SECONDS}");
            let _ = with_progress(self.session.target(), || ask_ok(self.session.target(), &wait));
        }
        let has_changed = self.is_continued || !achieved.indices.is_empty();
        let mut summary = self.summary(achieved, words.left, &words.command);
        summary.undo = has_changed.then(|| self.undo_command());
        if self.shared.json { summary.show_json() } else { summary.show_result(&words.nothing) }?;
        summary.end()
    }

    fn summary(&self, achieved: Achieved, left: Vec<LeftPath>, command: &str) -> JobSummary<'a> {
        let retry = self.session.suggestion(self.shared, command);
        JobSummary { session: self.session, achieved, left, undo: None, retry }
    }
}

/// A transaction with the locks of the environment, as a part of a job if there is one.
pub(crate) fn transaction(mark: Option<JobMark>, steps: Vec<Step>) -> Transaction {
    let steps = mark.map(Step::Job).into_iter().chain(steps).collect();
    Transaction { steps, tokens: tokens(), ..Transaction::default() }
}

/// Whether an error says that the node or the cluster records no exact past.
pub(crate) fn has_no_exact_past(error: &CliError) -> bool {
    matches!(error, CliError::Refused { code, .. } if ["blocked", "unknown-command"].contains(&code.as_str()))
}

/// The mark of the latest job of this command, if that job did not reach its end.
fn unfinished(node: &mut NodeClient, command: u32) -> Result<Option<JobMark>, CliError> {
    let oldest = clock::wall().saturating_sub(CONTINUED);
    let (mut found, mut following) = (None, 0);
    reading::changes(node, reading::newest_first(), |change| {
        following += 1;
        if following > FOLLOWING_MAX || Duration::from_millis(change.wall_ms) < oldest {
            return ControlFlow::Break(());
        }
        found =
            change.job.filter(|mark| mark.command == command).map(|mark| (mark, change.wall_ms));
        if found.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    let Some((mark, wall_ms)) = found.filter(|(mark, _)| !mark.is_last) else { return Ok(None) };
    say(format_args!(
        "pickbox: this command did not finish at {}. It continues with the moment that it meant then, \
         index {}.",
        time_text::local(wall_ms),
        mark.after
    ));
    Ok(Some(mark))
}

/// Shows how far a job is: in one line on a terminal, and else with a line for each tenth.
pub(crate) struct JobMeter {
    progress: Progress,
    all: usize,
    tenth: Option<usize>,
}

impl JobMeter {
    pub(crate) fn new(all: usize) -> Self {
        Self { progress: Progress::new("restoring".to_owned()), all, tenth: None }
    }

    pub(crate) fn tell(&mut self, done: usize) {
        let percent = done * 100 / self.all.max(1);
        let text = format!("{done} of {} changes, {percent} %", self.all);
        if self.progress.is_seen() {
            self.progress.tell_text(&text);
        } else if self.tenth.replace(percent / 10) != Some(percent / 10) {
            say(format_args!("pickbox: restoring: {text}"));
        }
    }
}
