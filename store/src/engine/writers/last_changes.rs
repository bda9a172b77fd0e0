//! Tells the standbys when the last changes of a turn are in the log, so that one can take over without losing them.
//!
//! A turn is the time in which one host is the writer of a service; it is named by the *token* of its lock. The
//! service's supervisor (`pickbox own`) reports the turn as *sent* itself if it can. But it may be dead, or may have
//! run out of time. So the daemon flushes the directory of each turn that has ended here without that report, as a
//! client would, and then makes the report.

use std::collections::BTreeMap;

use crossbeam_channel::{Receiver, TryRecvError, bounded};
use pickbox_raft_core::ids::Index;
use pickbox_types::name::RelPath;
use pickbox_types::requests::{Answer, Freshness, Query, Request};
use pickbox_types::services::{ServiceAction, ServiceChange, TurnReport};

use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;

/// The timeout of one flush.
const FLUSH_MS: u64 = 30_000;
/// The pause after an attempt that failed.
const AGAIN_MS: u64 = 1_000;

/// The attempts, by the tokens of their turns.
#[derive(Debug, Default)]
pub(super) struct LastChanges(BTreeMap<Index, Attempt>);

#[derive(Debug)]
enum Attempt {
    /// The next one begins at this time.
    Due(u64),
    /// The flush or the report is under way.
    Asked(Receiver<Answer>),
}

impl Engine {
    /// Takes the next step for each turn of this node that has ended and is not sent.
    pub(in crate::engine) fn last_changes_tick(&mut self) -> Result<(), Fatal> {
        // The attempts of turns that are no longer listed are dropped.
        let mut attempts = std::mem::take(&mut self.writers.last_changes.0);
        let turns: Vec<_> =
            self.unsent_turns().map(|(token, path)| (token, path.clone())).collect();
        for (token, directory) in turns {
            let next = match attempts.remove(&token) {
                Some(Attempt::Due(at_ms)) if self.clock.now_ms < at_ms => Attempt::Due(at_ms),
                None | Some(Attempt::Due(_)) => Attempt::Asked(
                    self.ask_as_client(Query::Flush { below: directory, timeout_ms: FLUSH_MS })?,
                ),
                Some(Attempt::Asked(answer)) => match answer.try_recv() {
                    Err(TryRecvError::Empty) => Attempt::Asked(answer),
                    // Only a successful flush shows that the log has everything. After any other answer, the report
                    // would let a standby take over without the last changes. A flush that leaves out open, held or
                    // unreadable files answers `Partial`.
                    Ok(Answer::Flushed(_)) => {
                        let action = ServiceAction::Report(token, TurnReport::Sent);
                        let change = ServiceChange { directory, action };
                        Attempt::Asked(self.ask_as_client(Query::ChangeService(change))?)
                    }
                    // The flush has failed, or the report is answered. If the log took it, the turn is not listed
                    // again.
                    _ => Attempt::Due(self.clock.now_ms + AGAIN_MS),
                },
            };
            self.writers.last_changes.0.insert(token, next);
        }
        Ok(())
    }

    /// The time when the next tick is needed.
    pub(in crate::engine) fn last_changes_deadline(&self) -> Option<u64> {
        let has_attempts = !self.writers.last_changes.0.is_empty();
        self.next_tick(has_attempts || self.unsent_turns().next().is_some())
    }

    /// Whether the last turn of a service is this node's, and still has changes to send or a lock to release. Such a
    /// node must not pause when its disk is full, and goes on in memory and in the space that its log and journal have
    /// already. A running turn counts too. Otherwise a standby would take over without the unsent changes, or only when
    /// the lock has expired.
    pub(in crate::engine) fn has_turn_to_finish(&self) -> bool {
        let records = self.index.services().all().iter();
        // Only the writer's changes count. Another host has nothing to finish, and may pause.
        let own = records.filter(|record| self.writers.own.contains(&record.directory));
        own.filter_map(|record| record.turns.last())
            .any(|turn| !turn.is_sent || self.index.locks().get(turn.token).is_some())
    }

    /// The tokens and directories of the turns that this node has to flush and report.
    fn unsent_turns(&self) -> impl Iterator<Item = (Index, &RelPath)> {
        self.index.services().all().iter().filter_map(|record| {
            let turn = record.unsent()?;
            // A turn ends at the latest with its lock, and a guard process kills the service before that expires.
            // Before its end, the service may still write, so the report would be false. Before the start has replayed
            // the log (`is_live`), the turn may be long past, and the disk is not compared with the log. And once
            // another host is the writer, this one's changes are set aside: a flush would then succeed without having
            // sent them.
            let is_due = turn.end.is_some()
                && self.is_live()
                && self.writers.own.contains(&record.directory);
            is_due.then_some((turn.token, &record.directory))
        })
    }

    /// Makes a request of the engine itself, and returns where its answer will be.
    pub(in crate::engine) fn ask_as_client(
        &mut self,
        query: Query,
    ) -> Result<Receiver<Answer>, Fatal> {
        let (sender, receiver) = bounded(1);
        // Nobody listens if the turn is sent by then.
        let reply = Box::new(move |answer| drop(sender.try_send(answer)));
        self.request(Request { query, freshness: Freshness::Local, reply })?;
        Ok(receiver)
    }
}
