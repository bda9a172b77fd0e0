//! The one deletion that may escape a hold.
//!
//! The watcher reports a lone deletion at once. If it was the first of a mass deletion, it is committed before the
//! others are held. Rejecting the hold then restores that file from the history. Only this run knows which file it
//! was; after a restart it takes `pickbox restore`.

use crate::engine::deletions::held_deletions::chosen;
use crate::engine::fatal::Fatal;
use crate::engine::ports::{Answer, Freshness, HoldChoice, Query, Request};
use crate::engine::state::Engine;
use crate::files::{Check, Expect, FileAnswer, Source, Step, Transaction};
use crate::history_rows::{HistoryFilter, Reason};
use crate::name::{Name, RelPath};
use crate::placed::LocalId;
use crate::record::Body;

/// The answer waits for a restore of at most so many bytes. A larger one would outlast the client's patience.
const AWAITED_BYTES_MAX: u64 = 16 * 1024 * 1024;

impl Engine {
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
        let (restore, bytes) = self.restore_of(self.deletions.held.escaped_with(&holds))?;
        let (answer, escaped) = (self.reject(choice)?, restore.steps.len());
        let (Answer::Decided { count }, 1..) = (answer.clone(), escaped) else {
            (request.reply)(answer);
            return Ok(());
        };
        let mut client = Some(request.reply);
        if let Some(client) = client.take_if(|_| bytes > AWAITED_BYTES_MAX) {
            client(answer);
        }
        let reply = Box::new(move |outcome| {
            let is_back = matches!(outcome, Answer::File(FileAnswer::Done(_)));
            if !is_back {
                log::warn!("event=first_deletion_not_restored outcome={outcome:?}");
            }
            if let Some(client) = client {
                client(Answer::Decided { count: count + if is_back { escaped } else { 0 } });
            }
        });
        self.bring_back(Request { reply, ..request }, restore)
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
