//! The reports of `pickbox why`, while they wait for what the other nodes know about the path.
//!
//! A report never fails for a node that is silent: after a short time it is sent without that node's facts, since it is
//! needed most when something is broken.

use std::collections::BTreeMap;

use pickbox_raft_core::ids::NodeId;
use pickbox_types::requests::{Answer, Request};
use pickbox_types::why::{NodeFacts, WhyReport};

/// Time that the other nodes have to answer.
pub(in crate::engine) const OTHERS_MS: u64 = 1_000;
/// Reports that may wait for other nodes; one more request is answered `Busy`.
pub(in crate::engine) const WHYS_MAX: usize = 64;

/// A report, until the other nodes have answered.
#[derive(Debug)]
pub(super) struct PendingReport {
    pub(super) request: Request,
    pub(super) report: WhyReport,
    pub(super) until_ms: u64,
    /// Nodes that have not answered, with their places in `report.others`.
    pub(super) missing: BTreeMap<NodeId, usize>,
}

impl PendingReport {
    fn answer(self) {
        (self.request.reply)(Answer::Why(Box::new(self.report)));
    }
}

/// All reports that wait.
#[derive(Debug, Default)]
pub(in crate::engine) struct PathReports {
    pending: BTreeMap<u64, PendingReport>,
    last: u64,
}

impl PathReports {
    pub(super) fn len(&self) -> usize {
        self.pending.len()
    }

    /// The number for a new report, which its questions to other nodes carry.
    pub(super) fn next_number(&mut self) -> u64 {
        self.last += 1;
        self.last
    }

    pub(super) fn insert(&mut self, number: u64, report: PendingReport) {
        self.pending.insert(number, report);
    }

    /// Adds the facts of another node.
    pub(in crate::engine) fn take_facts(&mut self, from: NodeId, number: u64, facts: NodeFacts) {
        // An answer may come after its report was sent.
        let Some(pending) = self.pending.get_mut(&number) else { return };
        if let Some(at) = pending.missing.remove(&from)
            && let Some((_, slot)) = pending.report.others.get_mut(at)
        {
            *slot = Some(facts);
        }
    }

    /// Waits no longer for a node that cannot be reached.
    pub(super) fn skip_peer(&mut self, peer: NodeId) {
        for pending in self.pending.values_mut() {
            pending.missing.remove(&peer);
        }
    }

    /// Sends the reports that are complete or whose time is over.
    pub(super) fn answer_complete(&mut self, now_ms: u64) {
        let is_over =
            |pending: &mut PendingReport| pending.missing.is_empty() || pending.until_ms <= now_ms;
        let over = self.pending.extract_if(.., |_, pending| is_over(pending));
        over.for_each(|(_, pending)| pending.answer());
    }

    /// Sends all reports with the facts that they have, because the node stops.
    pub(super) fn answer_all(&mut self) {
        let pending = std::mem::take(&mut self.pending);
        pending.into_values().for_each(PendingReport::answer);
    }
}
