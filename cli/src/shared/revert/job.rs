//! One restore or undo, over all its runs.
//!
//! Each of its transactions has a [`JobMark`], which the past keeps. By that mark a later run of the same command
//! finds the moment that an interrupted one meant, and `pickbox undo --job` finds the changes to take back.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use pickbox_admin::Code;
use pickbox_admin::files::client::NoPast;
use pickbox_admin::node::Freshness;
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::output::say;
use pickbox_base::text::time_text;
use pickbox_client::ask::fetch_status;
use pickbox_client::moment::AtArgument;
use pickbox_client::{NodeClient, Session, SharedFlags};
use pickbox_raft_core::ids::Index;
use pickbox_restore::batches::Achieved;
use pickbox_restore::{ChangeReader, NotedChange, Plan};
use pickbox_support::clock;
use pickbox_types::content_id::ContentId;
use pickbox_types::name::RelPath;
use pickbox_types::past::{At, ChangeOrder, ChangeQuery, ChangeScope};
use pickbox_types::restoring::JobMark;

use super::hindrances::{self, BARRIER, Concern};
use super::sending::{SendTerms, send_all};
use super::services::{ServiceReview, ServiceScope, StartBars, SubjectService};
use super::space::SpaceCheck;
use super::summary::JobSummary;
use crate::shared::file_requests::tokens;
use crate::shared::waiting::flush_with_progress;

/// An unfinished job is known for so long after its last change, and while no more changes of jobs have followed.
const REMEMBERED: Duration = Duration::from_hours(12);
const FOLLOWING_MAX: usize = 50_000;
/// For so long, the same age in the same command means the moment of the unfinished job.
const SAME_MEANING: Duration = Duration::from_mins(15);

/// The name of a job on the command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct JobId {
    pub(crate) began: Index,
    pub(crate) command: u32,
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

/// What a run is about, besides its plan.
pub(crate) struct JobRequest<'a> {
    /// The changes that it takes back.
    pub(crate) concern: Concern<'a>,
    /// The sentence for a run that has nothing to do.
    pub(crate) nothing: String,
    /// The command without its program, with indices in place of times.
    pub(crate) command: String,
    /// The same for a later run, which also takes back what has happened until then.
    pub(crate) later_command: String,
    /// Why the folder will not be as asked, as far as the command knows; a sentence each.
    pub(crate) shortfalls: Vec<String>,
    /// Whether files that were added later may stay in one of the data directories of a service with cuts.
    pub(crate) may_keep_later: bool,
    pub(crate) is_dry_run: bool,
    /// The service, if the command is `service restore`. Its dry run comes before the stop, and on any host.
    pub(crate) service: Option<&'a ServiceScope>,
}

/// One run of a job.
pub(crate) struct JobRun<'a> {
    pub(super) session: &'a Session,
    pub(super) shared: &'a SharedFlags,
    /// The newest index when this run began.
    pub(crate) now: Index,
    pub(crate) mark: JobMark,
    /// Why the cluster has no exact past, if it has none. Its transactions cannot have a mark then.
    pub(crate) no_past: Option<CliError>,
    /// Why some of this host's edits are not committed.
    pub(super) unflushed: Option<CliError>,
    /// Whether this run continues an earlier one. The mark is then that of the earlier run.
    is_continued: bool,
    /// The latest job with the same arguments, if it did not reach its end, and the time of its last change.
    unfinished: Option<(JobMark, Duration)>,
}

impl<'a> JobRun<'a> {
    /// Begins a run of the command with these arguments. This host's edits at and below `top` are committed first, so
    /// that they can be taken back, and are in the history if they are replaced.
    pub(crate) fn begin(
        (session, shared): (&'a Session, &'a SharedFlags),
        node: &mut NodeClient,
        top: &RelPath,
        arguments: &[&str],
    ) -> Result<Self, CliError> {
        let unflushed = flush_with_progress(session.target(), top, BARRIER).err();
        let ContentId(hash) = ContentId::of(arguments.join("\0").as_bytes());
        let command = u32::from_be_bytes(hash.first_chunk().copied().unwrap_or_default());
        let past = AtArgument::NOW.resolve(node, Freshness::Fresh).and_then(|now| {
            node.ask(|client| client.moment(&At::Index(now.index), Freshness::Local))?;
            Ok((now.index, unfinished(node, command)?))
        });
        let ((now, unfinished), no_past) = match past {
            Err(error) if NoPast::of(error.code()) == Some(NoPast::NotRecorded) => {
                ((Index::ZERO, None), Some(error))
            }
            past => (past?, None),
        };
        let mark = JobMark { command, began: now, after: now, upto: now, is_last: false };
        Ok(Self { session, shared, now, mark, no_past, unflushed, is_continued: false, unfinished })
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

    /// A command line for the same folder.
    pub(crate) fn suggestion(&self, words: &str) -> String {
        self.session.suggestion(self.shared, words)
    }

    /// Takes it as no hindrance that this host's edits could not be committed.
    pub(crate) fn forget_unflushed(&mut self) {
        self.unflushed = None;
    }

    /// Fails if a service or the disks would refuse a plan. It changes nothing, and does not list the plan.
    pub(crate) fn rehearse(
        &self,
        node: &mut NodeClient,
        plan: &mut Plan,
        request: &JobRequest<'_>,
    ) -> Result<(), CliError> {
        let status = fetch_status(self.session.target())?;
        let services = ServiceReview { job: self, request, status: &status }.sift(node, plan)?;
        if !services.refusals.is_empty() {
            return Err(CliError::Cluster(services.refusals.join("\n")));
        }
        let space = SpaceCheck::of(self, node, &status, &plan.tasks)?;
        space.verdict()?;
        for sentence in space.forecast() {
            say(format_args!("pickbox: {sentence}"));
        }
        Ok(())
    }

    /// Carries a plan out, or only shows it, and reports.
    pub(crate) fn finish(
        mut self,
        node: &mut NodeClient,
        mut plan: Plan,
        request: JobRequest<'_>,
    ) -> Result<Exit, CliError> {
        let is_full = |error: &mut CliError| error.code() == Some(Code::NoSpace);
        if let Some(error) = self.unflushed.take_if(is_full).filter(|_| !request.is_dry_run) {
            return Err(error);
        }
        let status = fetch_status(self.session.target())?;
        let services = ServiceReview { job: &self, request: &request, status: &status }
            .sift(node, &mut plan)?;
        let JobRequest { concern, nothing, command, mut shortfalls, is_dry_run, service, .. } =
            request;
        let Plan { tasks, left } = plan;
        let space = SpaceCheck::of(&self, node, &status, &tasks)?;
        let is_all_refused = tasks.is_empty() && !services.refusals.is_empty();
        if !is_all_refused {
            shortfalls.extend(hindrances::before(&self, node, &status, &concern)?);
        }
        hindrances::mention_top(&self, concern.top, &tasks);
        let has_services = !services.admitted.is_empty() || !services.refusals.is_empty();
        shortfalls.extend(services.refusals);
        let mut summary = JobSummary {
            session: self.session,
            achieved: Achieved::default(),
            left,
            withheld: services.withheld,
            undo: None,
            retry: self.suggestion(&command),
        };
        if is_dry_run {
            // Only with a service has everything been checked, so that the exit code can be foretold.
            let would_fail = has_services && (space.verdict()?.is_some() || !shortfalls.is_empty());
            for sentence in space.forecast().into_iter().chain(shortfalls) {
                say(format_args!("pickbox: {sentence}"));
            }
            summary.achieved.done = tasks.into_iter().flat_map(|task| task.changes).collect();
            if self.shared.json {
                summary.show_json()?;
            } else if !is_all_refused {
                summary.show_plan()?;
            }
            return Ok(if would_fail { Exit::Failed } else { Exit::Ok });
        }
        shortfalls.extend(space.prepare(&self, node)?);
        let mark = self.no_past.is_none().then_some(self.mark);
        let mut terms = SendTerms {
            mark,
            batch_bytes: space.batch_bytes(),
            tokens: tokens(),
            is_interrupted: Arc::default(),
        };
        let torn_after = services.admitted.iter().find_map(SubjectService::torn_after);
        let bars = StartBars::raise(&self, node, services.admitted, &mut terms)?;
        summary.achieved = send_all(node, &tasks, &terms);
        if summary.achieved.stopped.is_none() {
            shortfalls.extend(hindrances::await_folder(&self, &summary.achieved));
        }
        shortfalls.extend(bars.settle(node, terms, &mut summary));
        if self.is_continued || !summary.achieved.done.is_empty() {
            let undo = |mark: JobMark| match service {
                // An undo would need the service stopped, and would be refused once it has written again.
                Some(scope) => scope.command(&format!("@{}", torn_after.unwrap_or(mark.began))),
                None => format!("undo --job {}", JobId::from(mark)),
            };
            summary.undo = mark.map(|it| self.suggestion(&undo(it)));
        }
        if self.shared.json {
            summary.show_json()
        } else {
            summary.show_result(&nothing, &shortfalls)
        }?;
        summary.end(&shortfalls)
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
    let query = ChangeQuery { order: ChangeOrder::NewestFirst, ..ChangeQuery::default() };
    let (mut changes, mut past) =
        (ChangeReader::new(query, ChangeScope::Jobs), node.past(Freshness::Fresh));
    let mut finished = BTreeSet::new();
    for _ in 0..FOLLOWING_MAX {
        let Some(NotedChange { change, .. }) = changes.read(&mut past)? else { break };
        let at = Duration::from_millis(change.wall_ms);
        if at < oldest {
            break;
        }
        finished.extend(change.job.filter(|mark| mark.is_last).map(|mark| mark.after));
        if let Some(mark) = change.job.filter(|mark| mark.command == command) {
            // A later command with the index in place of the time has finished the job too.
            return Ok((!finished.contains(&mark.after)).then_some((mark, at)));
        }
    }
    Ok(None)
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
