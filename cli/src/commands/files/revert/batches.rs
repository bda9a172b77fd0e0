//! Carries tasks out, in as few transactions as fit.
//!
//! A transaction is refused as a whole. It is then halved until the task that fails stands alone, so one missing
//! content or one concurrent edit stops nothing else.

use std::collections::BTreeSet;

use pickbox_admin::Code;
use pickbox_store::content_id::INLINE_BYTES_MAX;
use pickbox_store::engine::VERSIONS_AHEAD_MAX;
use pickbox_store::files::{Source, Step};
use pickbox_store::name::RelPath;
use pickbox_store::record::Body;

use super::planner::{PathChange, Task, Verb};
use crate::exit::CliError;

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
pub(super) const LARGE_BYTES_MAX: u64 = 64 << 20;
/// The refusals that may concern a single path.
const OF_ONE_PATH: [Code; 12] = [
    Code::Conflict,
    Code::Gone,
    Code::Locked,
    Code::Ignored,
    Code::NotFound,
    Code::NotADirectory,
    Code::IsADirectory,
    Code::BadRequest,
    Code::TooMany,
    Code::TooLarge,
    Code::TooLong,
    Code::NoSpace,
];

/// The tasks of one transaction.
#[derive(Debug)]
pub(super) struct TaskBatch {
    pub(super) steps: Vec<Step>,
    /// How many tasks are done, refused or skipped before it.
    pub(super) before: usize,
    pub(super) is_last: bool,
    /// The bytes of its large files.
    pub(super) large_bytes: u64,
}

/// What became of the tasks.
#[derive(Debug, Default)]
pub(crate) struct Achieved {
    pub(crate) done: Vec<PathChange>,
    /// What could not be done, and why.
    pub(crate) missing: Vec<(PathChange, String)>,
    /// Whether no reachable node had some content.
    pub(crate) is_any_gone: bool,
    /// How many of the missing paths are ignored. Another try would not restore them.
    pub(crate) ignored: usize,
    /// The log entries that made the changes.
    pub(crate) indices: Vec<u64>,
    /// The error that kept the remaining tasks from being tried.
    pub(crate) stopped: Option<CliError>,
}

/// Sends the tasks in order. `send` commits one transaction, and returns its index.
pub(super) fn carry_out(
    tasks: &[Task],
    mut send: impl FnMut(TaskBatch) -> Result<u64, CliError>,
) -> Achieved {
    let (mut achieved, mut failed) = (Achieved::default(), BTreeSet::new());
    let (mut rest, mut limit, mut keeps_files) = (tasks, TASKS_MAX, false);
    while let Some(first) = rest.first() {
        let is_skipped = |task: &Task| keeps_files && removes(task) || depends_on(task, &failed);
        let (count, large_bytes) = fitting(rest, limit, is_skipped);
        let (batch, after) = rest.split_at(count.max(1));
        let result = if keeps_files && removes(first) {
            Err("it may be the successor of a deleted file that could not be restored".to_owned())
        } else if count == 0 {
            Err("it depends on a path that could not be restored".to_owned())
        } else {
            let steps = batch.iter().flat_map(|task| task.steps.iter().cloned()).collect();
            let (before, is_last) = (tasks.len() - rest.len(), after.is_empty());
            match send(TaskBatch { steps, before, is_last, large_bytes }) {
                Ok(index) => Ok(index),
                Err(CliError::Refused { code, text }) if OF_ONE_PATH.contains(&code) => {
                    if count > 1 {
                        limit = count / 2;
                        continue;
                    }
                    achieved.is_any_gone |= code == Code::Gone;
                    achieved.ignored += if code == Code::Ignored { first.changes.len() } else { 0 };
                    // A new release or an encrypted copy may be all that is left of such a file.
                    keeps_files |= (code == Code::Gone || code == Code::NoSpace)
                        && first.changes.iter().any(|change| change.verb == Verb::Create);
                    Err(reason(code, &text).to_owned())
                }
                Err(error) => return Achieved { stopped: Some(error), ..achieved },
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
    task.changes.iter().all(|change| change.verb == Verb::Remove)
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
fn fitting(tasks: &[Task], limit: usize, is_skipped: impl Fn(&Task) -> bool) -> (usize, u64) {
    let (mut load, mut fits) = (BatchLoad::default(), (0, 0));
    for task in tasks.iter().take(limit).take_while(|task| !is_skipped(task)) {
        task.steps.iter().for_each(|step| load.add(step));
        if fits.0 > 0 && load.is_too_much() {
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
    fn add(&mut self, step: &Step) {
        let rest = match step {
            Step::Rename(from, _) => from.as_bytes().len(),
            Step::Attributes(_, attributes) => attributes.bytes(),
            Step::Put { content: Source::Past(data), .. } => {
                data.attributes.bytes() + self.add_body(&data.body)
            }
            _ => 0,
        };
        self.line_bytes += STEP_BYTES + BYTE_IN_JSON * (step.target().as_bytes().len() + rest);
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
            || self.large_bytes > LARGE_BYTES_MAX
    }
}

/// Why a task failed, without what the node says about the whole transaction.
fn reason(code: Code, text: &str) -> &str {
    match code {
        Code::Conflict | Code::NotFound => "it was changed while this command ran",
        Code::Gone => "its content could not be fetched from any node",
        Code::Locked => "it is locked by another client",
        Code::Ignored => "it is ignored; `pickbox why` names the rule",
        Code::NotADirectory => "one of its parents is not a directory",
        Code::IsADirectory => "a directory is in the way, or is not empty",
        Code::NoSpace => "the disk of the node has no room for it",
        _ => text,
    }
}
