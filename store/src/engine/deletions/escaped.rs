//! The deletions that may escape a hold.
//!
//! The watcher reports lone deletions at once. If they were the first of a mass deletion, they are committed before the
//! others are held. Rejecting the hold then restores those files from the history. Only this run knows which files they
//! were; after a restart it takes `pickbox restore`.

use crossbeam_channel::bounded;

use crate::engine::deletions::held_deletions::{ALLOWANCE_MAX, chosen};
use crate::engine::deletions::rejections::Decider;
use crate::engine::fatal::Fatal;
use crate::engine::ports::{Answer, Freshness, HoldChoice, Outgoing, Query, Request, WatchRequest};
use crate::engine::state::Engine;
use crate::files::{Check, Expect, FileAnswer, Source, Step, Transaction};
use crate::history_rows::{HistoryFilter, Reason};
use crate::name::{Name, RelPath};
use crate::placed::LocalId;
use crate::record::Body;

/// Files in one restore. So many may have any size.
const RESTORED_TOGETHER: usize = 32;

impl Engine {
    /// Tells the watcher how many deletions of a series need not wait: as many as could still follow without a hold.
    /// That number falls as they are counted, so a series gets half of the way.
    pub(in crate::engine) fn allow_lone_deletions(&mut self) {
        let (size, held) = (self.folder_size(), &mut self.deletions.held);
        let is_near = self.pending.held_count() > 0 || held.doubt.is_some();
        let margin = if is_near { 0 } else { held.breaker.margin(held.rule, size) };
        // The first deletion of a series comes on top.
        let allowance =
            usize::try_from(margin.saturating_sub(1)).unwrap_or(usize::MAX).min(ALLOWANCE_MAX);
        if held.allowance.replace(allowance) != Some(allowance) {
            self.out.push_back(Outgoing::Watch(WatchRequest::AllowLoneDeletions(allowance)));
        }
    }

    /// Lets a symlink that was deleted alone wait for a successor, and returns whether it is one. After `rm current;
    /// ln -s NEW current` the new link may wait long for its targets (P10), and the old one must stay until then.
    pub(in crate::engine) fn awaits_next_link(
        &mut self,
        parent: LocalId,
        name: &Name,
    ) -> Result<bool, Fatal> {
        let Some((id, row)) = self.row_at(parent, name)? else { return Ok(false) };
        let is_link = matches!(row.seen.and_then(|seen| seen.body), Some(Body::Symlink { .. }));
        if is_link {
            self.mark_missing(id);
        }
        Ok(is_link)
    }

    /// Rejects held deletions, and begins to restore the files that escaped them.
    pub(in crate::engine) fn reject_with_escaped(
        &mut self,
        decider: Decider,
        choice: &HoldChoice,
    ) -> Result<(), Fatal> {
        let holds = chosen(&self.pending, choice, &self.name).unwrap_or_default();
        let paths = Vec::from_iter(self.deletions.held.escaped_with(&holds));
        let restores =
            paths.chunks(RESTORED_TOGETHER).map(|paths| self.restore_of(paths.iter().cloned()));
        let mut restores = restores.collect::<Result<Vec<_>, _>>()?;
        restores.retain(|restore| !restore.steps.is_empty());
        let mut count = match self.reject(choice)? {
            Answer::Decided { count } if !restores.is_empty() => count,
            answer => return self.answer_decider(decider, answer),
        };
        let (failed, failures) = bounded(restores.len());
        for restore in restores {
            let (files, failed) = (restore.steps.len(), failed.clone());
            count += files;
            let reply = Box::new(move |outcome| {
                if !matches!(outcome, Answer::File(FileAnswer::Done(_))) {
                    log::warn!("event=first_deletion_not_restored outcome={outcome:?}");
                    // The channel has room for all restores.
                    let _ = failed.try_send(files);
                }
            });
            let (query, freshness) = (Query::Reject(choice.clone()), Freshness::default());
            self.bring_back(Request { query, freshness, reply }, restore)?;
        }
        self.deletions.rejections.push(decider, paths, count, failures, self.clock.now_ms);
        Ok(())
    }

    /// Answers the rejections whose restores have ended or take long.
    pub(in crate::engine) fn rejections_turn(&mut self) -> Result<(), Fatal> {
        for (decider, count) in self.deletions.rejections.take_answers(self.clock.now_ms) {
            self.answer_decider(decider, Answer::Decided { count })?;
        }
        Ok(())
    }

    /// The transaction that restores the files which this node deleted last at these paths.
    fn restore_of(&self, paths: impl IntoIterator<Item = RelPath>) -> Result<Transaction, Fatal> {
        let mut restore = Transaction::default();
        for path in paths {
            if let Some(last) = self.index.newest_history(&HistoryFilter::Path(&path), 1)?.pop()
                && (last.reason, last.displaced_by) == (Reason::Deleted, self.me)
                && matches!(last.body, Body::File { .. })
                && self.index.resolve(&path)?.is_none()
            {
                restore.checks.push(Check { path: path.clone(), expect: Expect::Absent });
                restore
                    .steps
                    .push(Step::Put { path, content: Source::Version(last.path, last.made) });
            }
        }
        Ok(restore)
    }
}
