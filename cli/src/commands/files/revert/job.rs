//! One restore or undo, over all its runs.
//!
//! Each of its transactions has a [`JobMark`], which the past keeps. By that mark a later run of the same command
//! finds the moment that an interrupted one meant, and `pickbox undo --job` finds the changes to take back.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::ControlFlow;
use std::str::FromStr;
use std::time::Duration;

use pickbox_admin::Code;
use pickbox_admin::node::{Freshness, Scope};
use pickbox_raft::clock;
use pickbox_store::content_id::ContentId;
use pickbox_store::files::{Index, Step, Transaction};
use pickbox_store::name::RelPath;
use pickbox_store::past::At;
use pickbox_store::restoring::JobMark;
use pickbox_store::snapshots::SnapshotChange;

use super::batches::{Achieved, LARGE_BYTES_MAX, carry_out};
use super::planner::Task;
use super::reading;
use super::summary::{JobSummary, LeftPath};
use crate::client::{NodeClient, Session, SharedFlags};
use crate::commands::barriers::{flush_with_progress, wait_with_progress};
use crate::commands::files::tokens;
use crate::commands::transfers::with_progress;
use crate::exit::{CliError, Exit};
use crate::text::output::{Progress, say};
use crate::text::time_text;

/// An unfinished job is known for so long after its last change, and while no more changes have followed.
const REMEMBERED: Duration = Duration::from_hours(12);
const FOLLOWING_MAX: usize = 50_000;
/// For so long, the same age in the same command means the moment of the unfinished job.
const SAME_MEANING: Duration = Duration::from_mins(15);
/// The space that a file takes in the history is a multiple of this.
const BLOCK_BYTES: u64 = 4096;
/// How long to wait for this host's edits before a job, and for its folder afterwards.
const BARRIER: Duration = Duration::from_secs(10);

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
    /// Whether this run continues an earlier one. The mark is then that of the earlier run.
    pub(crate) is_continued: bool,
    /// The latest job with the same arguments, if it did not reach its end, and the time of its last change.
    unfinished: Option<(JobMark, Duration)>,
}

impl<'a> JobRun<'a> {
    /// Begins a run of the command with these arguments. This host's edits are committed
    /// first, so that they can be taken back, and are in the history if they are replaced.
    ///
    /// # Errors
    /// Among others, if there is no exact past.
    pub(crate) fn begin(
        (session, shared): (&'a Session, &'a SharedFlags),
        node: &mut NodeClient,
        arguments: &[&str],
    ) -> Result<Self, CliError> {
        let flushed = flush_with_progress(session.target(), &RelPath::root(), BARRIER);
        let now = node.ask(|client| client.moment(&At::Now, Freshness::Fresh))?.index;
        node.ask(|client| client.moment(&At::Index(now), Freshness::Fresh))?;
        if let Err(error) = flushed {
            say(format_args!(
                "pickbox: some edits on the node are not committed, and stay as they are: {error}"
            ));
        }
        let ContentId(hash) = ContentId::of(arguments.join("\0").as_bytes());
        let command = u32::from_be_bytes(hash.first_chunk().copied().unwrap_or_default());
        let mark = JobMark { command, began: now, after: now, upto: now, is_last: false };
        let unfinished = unfinished(node, command)?;
        Ok(Self { session, shared, now, mark, is_continued: false, unfinished })
    }

    /// Sets the moment after which changes are taken back, or continues the unfinished job with its own. `moment` is
    /// the argument that means `after` now, and is empty if there is none.
    pub(crate) fn aim(&mut self, after: Index, moment: &str) -> Result<(), CliError> {
        self.mark.after = after;
        let Some((earlier, at)) = self.unfinished else { return Ok(()) };
        let time = time_text::local(u64::try_from(at.as_millis()).unwrap_or(u64::MAX));
        match sequel(earlier.after == after, moment, clock::wall().saturating_sub(at)) {
            Sequel::NewJob => return Ok(()),
            Sequel::SameJob => {}
            Sequel::EarlierMoment => say(format_args!(
                "pickbox: this command did not finish at {time}. It continues with the moment that \
                 '{moment}' meant then, @{}.",
                earlier.after
            )),
            Sequel::Unclear => {
                return Err(CliError::Usage(format!(
                    "This command did not finish at {time}, and '{moment}' meant another moment then. Nothing \
                     was changed. In place of '{moment}', pass @{} to finish that job, or @{after} for the \
                     moment that it means now.",
                    earlier.after
                )));
            }
        }
        (self.mark, self.is_continued) = (earlier, true);
        Ok(())
    }

    /// Whether the history of no node has room for all that the tasks replace or remove.
    fn overflows_history(&self, tasks: &[Task]) -> Result<bool, CliError> {
        let sizes = tasks.iter().flat_map(|task| &task.displaced);
        let (count, blocks) = sizes.fold((0_u64, 0_u64), |(count, blocks), size| {
            (count + 1, blocks.saturating_add(size.div_ceil(BLOCK_BYTES)))
        });
        let nodes = self.session.status()?.nodes.iter().filter_map(|node| node.vitals.as_ref());
        let mut rooms = nodes.filter_map(|vitals| vitals.history.as_ref()).peekable();
        Ok(rooms.peek().is_some()
            && rooms
                .all(|room| count > room.room_objects || blocks > room.room_bytes / BLOCK_BYTES))
    }

    /// Takes a snapshot if the job could not be taken back without one.
    fn keep_displaced(&self, node: &mut NodeClient, tasks: &[Task]) -> Result<(), CliError> {
        if !self.overflows_history(tasks)? {
            return Ok(());
        }
        let text = format!("before-restore-{}", self.mark.began);
        let name = text.parse().map_err(|why: &str| CliError::Answer(why.to_owned()))?;
        let create = SnapshotChange::Create { name, is_copied: false };
        // If the name is taken, an earlier run took the snapshot.
        if let Err(error) = node.ask(|client| client.change_snapshots(create))
            && !matches!(&error, CliError::Refused { code: Code::Taken, .. })
        {
            return Err(error);
        }
        say(format_args!(
            "pickbox: the history has no room for all that this replaces, so the snapshot {text} keeps it. \
             If the result is right, free that space: {}",
            self.session.suggestion(self.shared, &format!("snapshot delete {text}"))
        ));
        Ok(())
    }

    /// The command that takes back all runs of this job.
    pub(crate) fn undo_command(&self) -> String {
        self.session.suggestion(self.shared, &format!("undo --job {}", JobId::from(self.mark)))
    }

    /// Reports what the tasks would do.
    pub(crate) fn preview(&self, tasks: Vec<Task>, words: JobWords) -> Result<Exit, CliError> {
        if self.overflows_history(&tasks)? {
            say(
                "pickbox: the history has no room for all that this replaces, so a snapshot would be taken first.",
            );
        }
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
        self.keep_displaced(node, tasks)?;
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
        if achieved.stopped.is_none() {
            await_folder(self.session, self.shared, &achieved.indices);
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

/// Waits until the node's folder has the changes. The cluster has them in any case, so a delay is no failure.
pub(crate) fn await_folder(session: &Session, shared: &SharedFlags, indices: &[u64]) {
    let Some(last) = indices.last() else { return };
    if wait_with_progress(session.target(), Some(*last), Scope::Here, &RelPath::root(), BARRIER)
        .is_err()
    {
        say(format_args!(
            "pickbox: the changes are committed, but not yet in {}. To wait for them: {}",
            session.folder_name(),
            session.suggestion(shared, &format!("wait {last}"))
        ));
    }
}

/// How a run relates to an unfinished job with the same arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Sequel {
    NewJob,
    SameJob,
    /// The same job, though its age means a later moment by now.
    EarlierMoment,
    /// The user must choose.
    Unclear,
}

/// `idle` is the time since the last change of the unfinished job.
fn sequel(is_same_index: bool, moment: &str, idle: Duration) -> Sequel {
    let is_recent = idle <= SAME_MEANING;
    if is_same_index || moment.is_empty() && is_recent {
        Sequel::SameJob
    } else if !time_text::is_age(moment) {
        Sequel::NewJob
    } else if is_recent {
        Sequel::EarlierMoment
    } else {
        Sequel::Unclear
    }
}

/// The mark of the latest job of this command and the time of its last change, if that job did not reach its end.
fn unfinished(
    node: &mut NodeClient,
    command: u32,
) -> Result<Option<(JobMark, Duration)>, CliError> {
    let oldest = clock::wall().saturating_sub(REMEMBERED);
    let (mut found, mut finished, mut following) = (None, BTreeSet::new(), 0);
    reading::changes(node, reading::newest_first(), |change| {
        following += 1;
        let at = Duration::from_millis(change.wall_ms);
        if following > FOLLOWING_MAX || at < oldest {
            return ControlFlow::Break(());
        }
        finished.extend(change.job.filter(|mark| mark.is_last).map(|mark| mark.after));
        found = change.job.filter(|mark| mark.command == command).map(|mark| (mark, at));
        if found.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    // A later command with the index in place of the time has finished the job too.
    Ok(found.filter(|(mark, _)| !finished.contains(&mark.after)))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_recent_age_keeps_its_former_meaning() {
        let (soon, late) = (Duration::from_mins(1), Duration::from_hours(8));
        for (is_same_index, moment, idle, wanted) in [
            (true, "@pre", late, Sequel::SameJob),
            (true, "10m", late, Sequel::SameJob),
            (false, "@pre", soon, Sequel::NewJob),
            (false, "10:00", soon, Sequel::NewJob),
            (false, "10m", soon, Sequel::EarlierMoment),
            (false, "10m", late, Sequel::Unclear),
            (false, "", soon, Sequel::SameJob),
            (false, "", late, Sequel::NewJob),
        ] {
            assert_eq!(sequel(is_same_index, moment, idle), wanted, "{moment} after {idle:?}");
        }
    }
}
