//! Reads and changes the agreed list of mirrors, by asking the engine.

use std::sync::Arc;

use crossbeam_channel::{Sender, bounded};
use pickbox_raft_core::ids::Index;
use pickbox_types::mirrors::{MirrorChange, MirrorQuery, MirrorSet};
use pickbox_types::requests::{Answer, Freshness, Query, Request};

use crate::member_admin::CHANGE;

/// The engine, for questions about mirrors.
#[derive(Clone, Debug)]
pub(crate) struct MirrorList(pub(crate) Sender<Request>);

impl MirrorList {
    /// Sends a question. `reply` runs on the engine's thread, so it must not block. It is dropped without a call if
    /// the engine does not take the question.
    pub(super) fn send(
        &self,
        query: MirrorQuery,
        freshness: Freshness,
        reply: impl FnOnce(Answer) + Send + 'static,
    ) {
        let request = Request { query: Query::Mirrors(query), freshness, reply: Box::new(reply) };
        let _ = self.0.send_timeout(request, CHANGE);
    }

    fn ask(&self, query: MirrorQuery, freshness: Freshness) -> Answer {
        let (reply, answer) = bounded(1);
        self.send(query, freshness, move |answer| drop(reply.try_send(answer)));
        answer.recv_timeout(CHANGE).unwrap_or(Answer::Unknown)
    }

    /// The list as this node has applied it, and up to which entry.
    pub(super) fn read(&self) -> Option<(Index, Arc<MirrorSet>)> {
        match self.ask(MirrorQuery::List, Freshness::Local) {
            Answer::Mirrors(index, set) => Some((index, set)),
            _ => None,
        }
    }

    /// Commits a change, and waits until this node has applied it.
    pub(super) fn change(&self, change: MirrorChange) -> Result<Index, Box<Answer>> {
        match self.ask(MirrorQuery::Change(change), Freshness::Fresh) {
            Answer::Committed(index) => Ok(index),
            other => Err(Box::new(other)),
        }
    }
}

/// The time by which tokens expire.
pub(super) fn wall_ms() -> u64 {
    u64::try_from(pickbox_support::clock::wall().as_millis()).unwrap_or(u64::MAX)
}
