//! The deletions that may escape a hold.
//!
//! The watcher reports lone deletions at once. If they were the first of a mass deletion, they are committed before the
//! others are held. Rejecting the hold then restores those files from the history. Only this run knows which files they
//! were; after a restart it takes `pickbox restore`.

use std::sync::{Arc, Mutex};

use crate::engine::deletions::held_deletions::{ALLOWANCE_MAX, chosen};
use crate::engine::fatal::Fatal;
use crate::engine::ports::{Answer, Freshness, HoldChoice, Outgoing, Query, Request, WatchRequest};
use crate::engine::state::Engine;
use crate::files::{Check, Expect, FileAnswer, Source, Step, Transaction};
use crate::history_rows::{HistoryFilter, Reason};
use crate::name::{Name, RelPath};
use crate::placed::LocalId;
use crate::record::Body;

/// The answer waits for a restore of at most so many bytes. A larger one would outlast the client's patience.
const AWAITED_BYTES_MAX: u64 = 16 * 1024 * 1024;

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

    /// Rejects held deletions, restores the files that escaped them, and answers.
    pub(in crate::engine) fn reject_with_escaped(
        &mut self,
        request: Request,
        choice: &HoldChoice,
    ) -> Result<(), Fatal> {
        let holds = chosen(&self.pending, choice, &self.name).unwrap_or_default();
        let paths = Vec::from_iter(self.deletions.held.escaped_with(&holds));
        let restores =
            paths.chunks(RESTORED_TOGETHER).map(|paths| self.restore_of(paths.iter().cloned()));
        let mut restores = restores.collect::<Result<Vec<_>, _>>()?;
        restores.retain(|(restore, _)| !restore.steps.is_empty());
        let (answer, Request { query, freshness, reply }) = (self.reject(choice)?, request);
        let (Answer::Decided { count }, 1..) = (answer.clone(), restores.len()) else {
            reply(answer);
            return Ok(());
        };
        let bytes = restores.iter().map(|(_, bytes)| *bytes).fold(0, u64::saturating_add);
        let mut client = Some(reply);
        if let Some(client) = client.take_if(|_| bytes > AWAITED_BYTES_MAX) {
            client(answer);
        }
        // The restore that ends last answers.
        let shares = std::iter::repeat_n(Arc::new(Mutex::new((client, count))), restores.len());
        for ((restore, _), shared) in restores.into_iter().zip(shares) {
            let escaped = restore.steps.len();
            let reply = Box::new(move |outcome| {
                if !matches!(outcome, Answer::File(FileAnswer::Done(_))) {
                    log::warn!("event=first_deletion_not_restored outcome={outcome:?}");
                } else if let Ok((_, count)) = shared.lock().as_deref_mut() {
                    *count += escaped;
                }
                if let Some(Ok((Some(client), count))) =
                    Arc::into_inner(shared).map(Mutex::into_inner)
                {
                    client(Answer::Decided { count });
                }
            });
            self.bring_back(Request { query: query.clone(), freshness, reply }, restore)?;
        }
        Ok(())
    }

    /// The same without waiting for the restore. The answer does not count the files that escaped.
    pub(in crate::engine) fn reject_at_once(
        &mut self,
        choice: &HoldChoice,
    ) -> Result<Answer, Fatal> {
        let answer = match self.chosen_rows(choice) {
            Ok(rows) => self.decided_answer(&rows),
            Err(why) => return Ok(Answer::NoHold(why)),
        };
        let (query, freshness) = (Query::Reject(choice.clone()), Freshness::default());
        self.reject_with_escaped(Request { query, freshness, reply: Box::new(drop) }, choice)?;
        Ok(answer)
    }

    /// The transaction that restores the files which this node deleted last at these paths, and their size.
    fn restore_of(
        &self,
        paths: impl IntoIterator<Item = RelPath>,
    ) -> Result<(Transaction, u64), Fatal> {
        let (mut restore, mut bytes) = (Transaction::default(), 0_u64);
        for path in paths {
            if let Some(last) = self.index.newest_history(&HistoryFilter::Path(&path), 1)?.pop()
                && (last.reason, last.displaced_by) == (Reason::Deleted, self.me)
                && let Body::File { size, .. } = last.body
                && self.index.resolve(&path)?.is_none()
            {
                bytes = bytes.saturating_add(size);
                restore.checks.push(Check { path: path.clone(), expect: Expect::Absent });
                restore
                    .steps
                    .push(Step::Put { path, content: Source::Version(last.path, last.made) });
            }
        }
        Ok((restore, bytes))
    }
}
