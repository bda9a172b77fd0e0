//! Requests about another node's *hold* (changes that await a person's decision), while they wait for that node's
//! answer: approvals, rejections, and listings of the held files. Flushes of another node wait here too.
//!
//! A decision is sent only once, since the hold may grow beyond what the person saw. So without an answer, its outcome
//! is unknown.

use std::collections::BTreeMap;

use pickbox_raft_core::ids::NodeId;
use pickbox_types::requests::{Answer, Query, Request};

/// A decision that is on its way.
#[derive(Debug)]
pub(super) struct SentDecision {
    pub(super) request: Request,
    /// The node that is to answer.
    pub(super) holder: NodeId,
    pub(super) holder_name: String,
    pub(super) until_ms: u64,
}

/// The requests that wait, by the numbers of their messages.
#[derive(Debug, Default)]
pub(in crate::engine) struct SentDecisions {
    waiting: BTreeMap<u64, SentDecision>,
    last: u64,
}

impl SentDecisions {
    pub(super) fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Adds a decision and returns the number for its message.
    pub(super) fn insert(&mut self, sent: SentDecision) -> u64 {
        self.last += 1;
        self.waiting.insert(self.last, sent);
        self.last
    }

    /// Passes the answer of a node on to the client, if the request with that number went to that node and still waits.
    /// Numbers begin anew with each run, so a late answer of another node could otherwise pass for the holder's. An
    /// answer of the same holder to a request of the former run is not told apart.
    pub(in crate::engine) fn answer(&mut self, from: NodeId, number: u64, answer: Answer) {
        let mut found = self.waiting.extract_if(number..=number, |_, sent| sent.holder == from);
        if let Some((_, sent)) = found.next() {
            (sent.request.reply)(answer);
        }
    }

    /// Tells the clients of the chosen requests that no answer came.
    pub(super) fn give_up(&mut self, is_meant: impl Fn(&SentDecision) -> bool) {
        for (_, sent) in self.waiting.extract_if(.., |_, sent| is_meant(sent)) {
            // A listing or a flush can simply be repeated.
            if matches!(sent.request.query, Query::HeldFiles { .. } | Query::FlushHost { .. }) {
                let why = format!("{} did not answer. Try again", sent.holder_name);
                (sent.request.reply)(Answer::TimedOut(why));
                continue;
            }
            (sent.request.reply)(Answer::TimedOut(format!(
                "the decision was sent to {}, but no answer came, so it may or may not have taken effect. Run \
                 `pickbox held` to see whether the deletions are still held",
                sent.holder_name
            )));
        }
    }
}
