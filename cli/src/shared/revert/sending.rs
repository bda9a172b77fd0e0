//! Commits the tasks of a job.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use pickbox_admin::Code;
use pickbox_base::exit::CliError;
use pickbox_base::text::output::{Progress, say};
use pickbox_client::NodeClient;
use pickbox_client::progress::with_progress;
use pickbox_raft_core::ids::Index;
use pickbox_restore::Task;
use pickbox_restore::batches::{
    Achieved, LARGE_BYTES_MAX, NotSent, TaskBatch, TaskRefusal, carry_out,
};
use pickbox_types::files::{Step, Transaction};
use pickbox_types::record::Body;
use pickbox_types::restoring::JobMark;

/// A node that has refused a file removes old versions. It gets so many pauses for that.
const SPACE_PAUSES: usize = 50;
const SPACE_PAUSE: Duration = Duration::from_millis(100);

/// What all transactions of a run have in common.
pub(super) struct SendTerms {
    /// The job, if the cluster records jobs.
    pub(super) mark: Option<JobMark>,
    pub(super) batch_bytes: u64,
    /// The locks that this process holds or has inherited.
    pub(super) tokens: Vec<Index>,
    /// Once this is set, no further transaction begins.
    pub(super) is_interrupted: Arc<AtomicBool>,
}

/// Sends the tasks, and shows the progress.
pub(super) fn send_all(
    node: &mut NodeClient,
    tasks: &[Task],
    terms: &SendTerms,
) -> Achieved<CliError> {
    let mut meter = JobMeter::new(tasks.iter().filter(|task| !task.changes.is_empty()).count());
    let mut pauses = SPACE_PAUSES;
    carry_out(tasks, terms.batch_bytes, |batch| {
        if terms.is_interrupted.load(Ordering::Relaxed) {
            return Err(NotSent::Stopped(CliError::Cluster("Interrupted.".to_owned())));
        }
        if (batch.before > 0 || !batch.is_last) && batch.before < meter.all {
            meter.tell(batch.before);
        }
        loop {
            match send(node, batch, terms) {
                Err(error)
                    if error.code() == Some(Code::NoSpace)
                        && batch.tasks.len() == 1
                        && pauses > 0 =>
                {
                    pauses -= 1;
                    std::thread::sleep(SPACE_PAUSE);
                }
                Err(error) => return Err(not_sent(node, batch, error)),
                Ok(index) => {
                    pauses = SPACE_PAUSES;
                    return Ok(index.get());
                }
            }
        }
    })
}

/// Sends one transaction.
fn send(node: &mut NodeClient, batch: TaskBatch<'_>, terms: &SendTerms) -> Result<Index, CliError> {
    let mark = terms.mark.map(|mark| Step::Job(JobMark { is_last: batch.is_last, ..mark }));
    let steps = mark.into_iter().chain(batch.steps()).collect();
    let (target, transaction) = (
        node.target.clone(),
        Transaction { steps, tokens: terms.tokens.clone(), ..Transaction::default() },
    );
    let send = || node.ask(|client| client.transact(transaction));
    if batch.large_bytes > LARGE_BYTES_MAX { with_progress(&target, send) } else { send() }
}

/// Sorts out the refusals that may concern a single path.
fn not_sent(node: &mut NodeClient, batch: TaskBatch<'_>, error: CliError) -> NotSent<CliError> {
    let CliError::Refused { code, text } = &error else { return NotSent::Stopped(error) };
    NotSent::Refused(match code {
        Code::Conflict | Code::NotFound => TaskRefusal::Changed,
        Code::Gone if is_forgotten(node, batch) => TaskRefusal::Forgotten,
        Code::Gone => TaskRefusal::Gone,
        Code::Locked => TaskRefusal::Locked,
        Code::Ignored => TaskRefusal::Ignored,
        Code::NotADirectory => TaskRefusal::NotADirectory,
        Code::IsADirectory => TaskRefusal::IsADirectory,
        Code::NoSpace => TaskRefusal::NoSpace,
        Code::BadRequest | Code::NotWriter | Code::TooMany | Code::TooLarge | Code::TooLong => {
            TaskRefusal::Other(text.clone())
        }
        _ => return NotSent::Stopped(error),
    })
}

/// Whether a batch is one task whose content was forgotten on purpose.
fn is_forgotten(node: &mut NodeClient, batch: TaskBatch<'_>) -> bool {
    let [task] = batch.tasks else { return false };
    task.changes.iter().filter_map(|change| change.written()).any(|body| {
        matches!(body, Body::File { content, .. } if node.client.is_forgotten(*content).unwrap_or(false))
    })
}

/// Shows how far a job is: in one line on a terminal, and else with a line for each tenth.
struct JobMeter {
    progress: Progress,
    all: usize,
    tenth: Option<usize>,
}

impl JobMeter {
    fn new(all: usize) -> Self {
        Self { progress: Progress::new("restoring".to_owned()), all, tenth: None }
    }

    fn tell(&mut self, done: usize) {
        let percent = done * 100 / self.all.max(1);
        let text = format!("{done} of {} changes, {percent} %", self.all);
        if self.progress.is_seen() {
            self.progress.tell_text(&text);
        } else if self.tenth.replace(percent / 10) != Some(percent / 10) {
            say(format_args!("pickbox: restoring: {text}"));
        }
    }
}
