//! What a plan does to a directory whose files belong together, such as a database and its uploads.

use std::collections::BTreeSet;

use pickbox_raft_core::ids::Index;
use pickbox_types::files::Step;
use pickbox_types::name::RelPath;
use pickbox_types::past::{ChangeOrder, ChangeQuery, ChangeScope};
use pickbox_types::restoring::JobMark;

use crate::plan::{LeftPath, LeftReason, PathChange, Plan, Task, Verb};
use crate::restore::{LaterItems, Restore};
use crate::source::{ChangeReader, PastSource};

/// How far a plan returns a directory to a moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Likeness {
    /// It is exactly as it was.
    Exact,
    /// It has all that it had, and later items too.
    WithLaterItems,
    /// Some of its items are not as they were.
    Partial,
}

/// Such a directory.
#[derive(Clone, Copy, Debug)]
pub struct WholeDirectory<'a> {
    /// Its path.
    pub path: &'a RelPath,
    /// The present index.
    pub now: Index,
}

impl WholeDirectory<'_> {
    /// Whether a change is in it, or is one of a directory above it.
    #[must_use]
    pub fn has(self, change: &PathChange) -> bool {
        change.from.iter().chain([&change.path]).any(|it| it.overlaps(self.path))
    }

    fn has_task(self, task: &Task) -> bool {
        task.steps.iter().any(|step| match step {
            Step::DirectoryTime(path, _) => path.is_within(self.path),
            _ => step.paths().any(|it| it.overlaps(self.path)),
        })
    }

    /// Its changes in a plan.
    #[must_use]
    pub fn changes(self, plan: &Plan) -> Vec<&PathChange> {
        plan.tasks.iter().filter(|it| self.has_task(it)).flat_map(|it| &it.changes).collect()
    }

    /// A path in it that a plan does not take back, although that was asked for.
    #[must_use]
    pub fn skipped(self, plan: &Plan) -> Option<&LeftPath> {
        use LeftReason::{MovedAside, Newer, Same};
        let mut left = plan.left.iter().filter(|it| it.path.is_within(self.path));
        left.find(|it| !matches!(it.reason, Same | Newer | MovedAside(_)))
    }

    /// The items in it that were added after the moment, and that a plan leaves.
    pub fn later(self, plan: &Plan) -> impl Iterator<Item = &RelPath> {
        let is_later =
            |it: &&LeftPath| matches!(it.reason, LeftReason::Newer | LeftReason::MovedAside(_));
        plan.left
            .iter()
            .filter(is_later)
            .map(|it| &it.path)
            .filter(move |it| it.is_within(self.path))
    }

    /// Whether a plan leaves nothing at a path in it that exists now.
    #[must_use]
    pub fn takes_away(self, plan: &Plan, path: &RelPath) -> bool {
        let changes = self.changes(plan);
        let vacates = |it: &&PathChange| match it.verb {
            Verb::Remove => it.path == *path,
            _ => it.from.as_ref() == Some(path),
        };
        let fills = |it: &&PathChange| it.verb != Verb::Remove && it.path == *path;
        changes.iter().any(vacates) && !changes.iter().any(fills)
    }

    /// Takes it out of a plan, and returns its changes. A remaining task that needs one of them is refused by the log,
    /// since each step expects the state that was planned.
    pub fn withhold(self, plan: &mut Plan) -> Vec<PathChange> {
        plan.left.retain(|it| !it.path.is_within(self.path));
        let tasks = plan.tasks.extract_if(.., |it| self.has_task(it));
        let changes = tasks.flat_map(|it| it.changes).collect();
        // Times alone would be a change by a run that is otherwise refused.
        if plan.tasks.iter().all(|it| it.changes.is_empty()) {
            plan.tasks.clear();
        }
        changes
    }

    /// The plan that returns it to a moment.
    ///
    /// # Errors
    /// Those of the node.
    pub fn plan<N: PastSource>(
        self,
        node: &mut N,
        at: Index,
        later: LaterItems,
    ) -> Result<Plan, N::Error> {
        let restore = Restore { path: self.path, at, later, lists_unchanged: false };
        Ok(restore.plan(node, self.now)?.unwrap_or_default())
    }

    /// Compares the result of a plan that [skips](Self::skipped) nothing with the moment that it aims at.
    ///
    /// # Errors
    /// Those of the node.
    pub fn likeness<N: PastSource>(
        self,
        node: &mut N,
        plan: &Plan,
        at: Index,
    ) -> Result<Likeness, N::Error> {
        let effects = |plan: &Plan| -> BTreeSet<RelPath> {
            let all = plan.tasks.iter().flat_map(|it| &it.changes);
            let paths = all.flat_map(|it| it.from.iter().chain([&it.path]));
            paths.filter(|it| it.is_within(self.path)).cloned().collect()
        };
        let planned = effects(plan);
        Ok(if planned == effects(&self.plan(node, at, LaterItems::Remove)?) {
            Likeness::Exact
        } else if planned == effects(&self.plan(node, at, LaterItems::Keep)?) {
            Likeness::WithLaterItems
        } else {
            Likeness::Partial
        })
    }

    /// The restore or undo that had made only some of its changes there at a moment.
    ///
    /// # Errors
    /// Those of the node.
    pub fn job_under_way<N: PastSource>(
        self,
        node: &mut N,
        at: Index,
    ) -> Result<Option<JobMark>, N::Error> {
        let mut first_job = |query| {
            let first = ChangeReader::new(query, ChangeScope::Files).read(node);
            first.map(|first| first.and_then(|it| it.change.job))
        };
        let [earlier, later] = changes_around(self.path, at);
        let Some(next) = first_job(later)? else { return Ok(None) };
        Ok(first_job(earlier)?.filter(|last| last.began == next.began))
    }
}

/// The queries for the changes of a path up to a moment, and after it. Both begin at the moment.
pub(crate) fn changes_around(path: &RelPath, at: Index) -> [ChangeQuery; 2] {
    let all = ChangeQuery { path: path.clone(), ..ChangeQuery::default() };
    [
        ChangeQuery { until: Some(at), order: ChangeOrder::NewestFirst, ..all.clone() },
        ChangeQuery { since: Some(at), ..all },
    ]
}
