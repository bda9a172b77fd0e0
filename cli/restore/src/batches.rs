//! Carries tasks out, in as few transactions as fit.
//!
//! A transaction is refused as a whole. It is then halved until the task that fails stands alone, so one missing
//! content or one concurrent edit stops nothing else.

use std::collections::BTreeSet;
use std::fmt;

use pickbox_types::content_id::INLINE_BYTES_MAX;
use pickbox_types::files::Step;
use pickbox_types::name::RelPath;
use pickbox_types::record::Body;
use pickbox_types::restoring::VERSIONS_AHEAD_MAX;

use crate::plan::{PathChange, Task, Verb};

/// Most tasks of one transaction.
const TASKS_MAX: usize = 500;
/// Most bytes of its request line, if every byte of a path or an attribute took [`BYTE_IN_JSON`].
const LINE_BYTES_MAX: usize = 1200 * 1024;
const BYTE_IN_JSON: usize = 8;
/// Bytes of a step in the request line besides those.
const STEP_BYTES: usize = 320;
/// Most bytes of small files, which travel in the log entry.
const SMALL_BYTES_MAX: u64 = 512 * 1024;
/// Most large files: below the node's limit, so that its own transfers go on.
const LARGE_MAX: usize = VERSIONS_AHEAD_MAX - 16;
/// Most bytes of large files. Every node needs room for them beside the files that they replace.
pub const LARGE_BYTES_MAX: u64 = 64 << 20;

/// Why a task was not done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TaskRefusal {
    /// Its path does not have the state that was read.
    Changed,
    /// No reachable node has its content.
    Gone,
    /// `pickbox forget` has removed its content.
    Forgotten,
    /// Another client has locked its path.
    Locked,
    /// Its path is ignored.
    Ignored,
    /// A file is above its path.
    NotADirectory,
    /// A directory is in its way.
    IsADirectory,
    /// The disk has no room for its content.
    NoSpace,
    /// It would remove what may be all that is left of a file that could not come back.
    Successor,
    /// It needs a task that was not done.
    Dependent,
    /// The node's own words.
    Other(String),
}

impl fmt::Display for TaskRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Changed => "it was changed while this command ran",
            Self::Gone => "its content could not be fetched from any host",
            Self::Forgotten => "its content is gone: it was removed with `pickbox forget`",
            Self::Locked => "it is locked by another client",
            Self::Ignored => "it is ignored; `pickbox why PATH` names the rule",
            Self::NotADirectory => "one of its parents is not a directory",
            Self::IsADirectory => "a directory is in the way, or is not empty",
            Self::NoSpace => "the disk of the host has no room for it",
            Self::Successor => {
                "it may be the successor of a deleted file that could not be restored"
            }
            Self::Dependent => "it depends on a path that could not be restored",
            Self::Other(text) => text,
        })
    }
}

/// Why a transaction was not committed.
#[derive(Debug)]
pub enum NotSent<E> {
    /// For a reason that may concern a single task.
    Refused(TaskRefusal),
    /// For a reason that concerns all.
    Stopped(E),
}

/// The tasks of one transaction.
#[derive(Clone, Copy, Debug)]
pub struct TaskBatch<'a> {
    /// The tasks.
    pub tasks: &'a [Task],
    /// How many tasks are done, refused or skipped before it.
    pub before: usize,
    /// Whether at most the times of directories follow.
    pub is_last: bool,
    /// The bytes of its large files.
    pub large_bytes: u64,
}

impl TaskBatch<'_> {
    /// The steps of the transaction.
    pub fn steps(&self) -> impl Iterator<Item = Step> {
        self.tasks.iter().flat_map(|task| task.steps.iter().cloned())
    }
}

/// What became of the tasks.
#[derive(Debug)]
pub struct Achieved<E> {
    /// What was done.
    pub done: Vec<PathChange>,
    /// What could not be done, and why.
    pub missing: Vec<(PathChange, TaskRefusal)>,
    /// The log entries that made the changes.
    pub indices: Vec<u64>,
    /// The error that kept the remaining tasks from being tried.
    pub stopped: Option<E>,
}

impl<E> Default for Achieved<E> {
    fn default() -> Self {
        Self { done: Vec::new(), missing: Vec::new(), indices: Vec::new(), stopped: None }
    }
}

/// Sends the tasks in order. `send` commits one transaction, and returns its index. Only a transaction of one task has
/// more than `batch_bytes` in large files.
pub fn carry_out<E>(
    tasks: &[Task],
    batch_bytes: u64,
    mut send: impl FnMut(TaskBatch<'_>) -> Result<u64, NotSent<E>>,
) -> Achieved<E> {
    let (mut achieved, mut failed) = (Achieved::default(), BTreeSet::new());
    let (mut rest, mut limit, mut keeps_files) = (tasks, TASKS_MAX, false);
    while let Some(first) = rest.first() {
        // Times alone would be a change by a run that has otherwise failed.
        if first.changes.is_empty() && achieved.done.is_empty() && !achieved.missing.is_empty() {
            break;
        }
        let is_skipped = |task: &Task| keeps_files && removes(task) || depends_on(task, &failed);
        let (count, large_bytes) = fitting(rest, (limit, batch_bytes), is_skipped);
        let (batch, after) = rest.split_at(count.max(1));
        let result = if keeps_files && removes(first) {
            Err(TaskRefusal::Successor)
        } else if count == 0 {
            Err(TaskRefusal::Dependent)
        } else {
            let is_last = after.first().is_none_or(|next| next.changes.is_empty());
            match send(TaskBatch {
                tasks: batch,
                before: tasks.len() - rest.len(),
                is_last,
                large_bytes,
            }) {
                Ok(index) => Ok(index),
                Err(NotSent::Refused(_)) if count > 1 => {
                    limit = count / 2;
                    continue;
                }
                Err(NotSent::Refused(why)) => {
                    // A new release or an encrypted copy may be all that is left of such a file.
                    keeps_files |= matches!(why, TaskRefusal::Gone | TaskRefusal::NoSpace)
                        && first.changes.iter().any(|change| change.verb == Verb::Create);
                    Err(why)
                }
                Err(NotSent::Stopped(error)) => {
                    return Achieved { stopped: Some(error), ..achieved };
                }
            }
        };
        match result {
            Ok(index) => {
                achieved.indices.push(index);
                achieved.done.extend(batch.iter().flat_map(|task| task.changes.iter().cloned()));
                limit = (2 * limit).min(TASKS_MAX);
            }
            Err(why) => {
                failed.extend(unsettled(first).cloned());
                achieved.missing.extend(first.changes.iter().map(|it| (it.clone(), why.clone())));
            }
        }
        rest = after;
    }
    achieved
}

fn removes(task: &Task) -> bool {
    !task.changes.is_empty() && task.changes.iter().all(|change| change.verb == Verb::Remove)
}

/// The paths that do not have the planned items if a task fails.
fn unsettled(task: &Task) -> impl Iterator<Item = &RelPath> {
    let steps = task.steps.iter().filter(|step| !matches!(step, Step::Attributes(..)));
    steps.flat_map(Step::paths)
}

/// Whether a task changes something at or below a path that failed, or removes what was there.
fn depends_on(task: &Task, failed: &BTreeSet<RelPath>) -> bool {
    let above = |path: &RelPath| path.split().map(|(parent, _)| parent);
    let has_failed = |path: &RelPath| {
        std::iter::successors(Some(path.clone()), above).any(|path| failed.contains(&path))
    };
    let reported = task.changes.iter().map(|change| &change.path);
    !failed.is_empty() && task.steps.iter().flat_map(Step::paths).chain(reported).any(has_failed)
}

/// How many of the first tasks make a transaction, and the bytes of its large files. None if the first one has to
/// be skipped.
fn fitting(
    tasks: &[Task],
    (limit, batch_bytes): (usize, u64),
    is_skipped: impl Fn(&Task) -> bool,
) -> (usize, u64) {
    let (mut load, mut fits) = (BatchLoad::default(), (0, 0));
    for task in tasks.iter().take(limit).take_while(|task| !is_skipped(task)) {
        load.add(task);
        if fits.0 > 0 && (load.is_too_much() || load.large_bytes > batch_bytes) {
            break;
        }
        fits = (fits.0 + 1, load.large_bytes);
    }
    fits
}

#[derive(Default)]
struct BatchLoad {
    line_bytes: usize,
    small_bytes: u64,
    large: usize,
    large_bytes: u64,
}

impl BatchLoad {
    fn add(&mut self, task: &Task) {
        for step in &task.steps {
            let rest = match step {
                Step::Rename(from, _) => from.as_bytes().len(),
                Step::Attributes(_, attributes) => attributes.bytes(),
                Step::Put { content, .. } => {
                    content.version().map_or(0, |(path, _)| path.as_bytes().len())
                }
                _ => 0,
            };
            self.line_bytes += STEP_BYTES + BYTE_IN_JSON * (step.target().as_bytes().len() + rest);
        }
        for change in &task.changes {
            if let Some(body) = change.written() {
                self.line_bytes +=
                    BYTE_IN_JSON * (change.data.attributes.bytes() + self.add_body(body));
            }
        }
    }

    /// Counts the bytes of a file; returns the length of a symlink's target.
    fn add_body(&mut self, body: &Body) -> usize {
        match body {
            Body::File { size: size @ ..=INLINE_BYTES_MAX, .. } => self.small_bytes += size,
            Body::File { size, .. } => {
                self.large += 1;
                self.large_bytes = self.large_bytes.saturating_add(*size);
            }
            Body::Symlink { target } => return target.len(),
            Body::Directory => {}
        }
        0
    }

    fn is_too_much(&self) -> bool {
        self.line_bytes > LINE_BYTES_MAX
            || self.small_bytes > SMALL_BYTES_MAX
            || self.large > LARGE_MAX
    }
}
