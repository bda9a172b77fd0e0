//! Keeps the `wait` requests: each waits until folders show an entry of the log.
//!
//! A client's wait may include the folders of other nodes, which are asked by message. A node that cannot confirm at
//! once replies with its reason, and *owes* a second answer for when it can. The asker repeats its question, which
//! tells each side that the other is still there.

use std::collections::BTreeMap;

use pickbox_raft_core::ids::NodeId;
use pickbox_types::requests::{Answer, Request};

use crate::engine::clients::shown::WaitGoal;
use crate::engine::cluster::peer_requests::PeerResponse;

/// Waits of clients at a time; one more is answered `Busy`.
pub(in crate::engine) const WAITS_MAX: usize = 256;
/// Unanswered questions that are remembered for each other node. A further one is answered when it is repeated.
const OWED_MAX: usize = 256;
/// Interval after which a question is repeated.
pub(in crate::engine) const ASK_AGAIN_MS: u64 = 1_000;
/// A node that was silent for so long counts as unreachable.
pub(in crate::engine) const SILENT_MS: u64 = 5_000;
/// A question that is not repeated for so long is forgotten: its wait has ended, of which no message tells.
const FORGET_MS: u64 = 4 * ASK_AGAIN_MS;

/// Another node whose folder may lack the entry.
#[derive(Clone, Debug)]
struct PeerProgress {
    /// Time of the last question.
    asked_ms: u64,
    /// Time of the last answer, or of the first question.
    heard_ms: u64,
    /// Why its folder lacks the entry, in its own words.
    why: Option<String>,
}

/// A client's wait.
#[derive(Debug)]
pub(super) struct PlacementWait {
    request: Request,
    pub(super) goal: WaitGoal,
    until_ms: u64,
    /// Whether this node's folder has the entry.
    pub(super) here: bool,
    /// Nodes whose folders may lack the entry.
    missing: BTreeMap<NodeId, PeerProgress>,
}

impl PlacementWait {
    pub(super) fn new(request: Request, goal: WaitGoal, until_ms: u64) -> Self {
        Self { request, goal, until_ms, here: false, missing: BTreeMap::new() }
    }

    pub(super) fn answer(self, answer: Answer) {
        (self.request.reply)(answer);
    }

    /// Waits for another node too, which is asked now.
    pub(super) fn await_peer(&mut self, peer: NodeId, now_ms: u64) {
        let progress = PeerProgress { asked_ms: now_ms, heard_ms: now_ms, why: None };
        self.missing.insert(peer, progress);
    }

    /// Whether all other nodes have the entry.
    pub(super) fn is_elsewhere(&self) -> bool {
        self.missing.is_empty()
    }

    pub(super) fn is_late(&self, now_ms: u64) -> bool {
        self.until_ms <= now_ms
    }

    /// Waits no longer for nodes that have left the cluster.
    pub(super) fn keep_members(&mut self, members: &[NodeId]) {
        self.missing.retain(|id, _| members.contains(id));
    }

    /// A node that does not answer. The wait then fails as unreachable, instead of running into its timeout.
    pub(super) fn silent_peer(&self, now_ms: u64) -> Option<NodeId> {
        let is_silent = |peer: &PeerProgress| now_ms.saturating_sub(peer.heard_ms) >= SILENT_MS;
        self.missing.iter().find(|(_, peer)| is_silent(peer)).map(|(id, _)| *id)
    }

    /// The nodes whose question is due to be repeated. They count as asked now.
    pub(super) fn ask_again(&mut self, now_ms: u64) -> Vec<NodeId> {
        let mut again = Vec::new();
        for (id, peer) in &mut self.missing {
            if now_ms.saturating_sub(peer.asked_ms) >= ASK_AGAIN_MS {
                peer.asked_ms = now_ms;
                again.push(*id);
            }
        }
        again
    }

    /// The nodes that lack the entry, with the reasons that they gave.
    pub(super) fn missing(&self) -> impl Iterator<Item = (NodeId, Option<&str>)> {
        self.missing.iter().map(|(id, peer)| (*id, peer.why.as_deref()))
    }
}

/// A question of another node that is answered once more when the entry is placed.
#[derive(Debug)]
pub(super) struct OwedAnswer {
    pub(super) goal: WaitGoal,
    asked_ms: u64,
}

/// All waits, of clients and of other nodes.
#[derive(Debug, Default)]
pub(in crate::engine) struct PlacementWaits {
    /// By number, which the questions to other nodes carry.
    pub(super) of_clients: BTreeMap<u64, PlacementWait>,
    pub(super) owed: BTreeMap<(NodeId, u64), OwedAnswer>,
    last: u64,
}

impl PlacementWaits {
    pub(super) fn len(&self) -> usize {
        self.of_clients.len() + self.owed.len()
    }

    pub(super) fn next_number(&mut self) -> u64 {
        self.last += 1;
        self.last
    }

    /// The numbers of the clients' waits.
    pub(super) fn numbers(&self) -> Vec<u64> {
        self.of_clients.keys().copied().collect()
    }

    /// The numbers of the waits for a node.
    pub(super) fn numbers_for(&self, peer: NodeId) -> Vec<u64> {
        let waits = self.of_clients.iter().filter(|(_, wait)| wait.missing.contains_key(&peer));
        waits.map(|(number, _)| *number).collect()
    }

    /// Answers a client's wait.
    pub(super) fn end(&mut self, number: u64, answer: Answer) {
        if let Some(wait) = self.of_clients.remove(&number) {
            wait.answer(answer);
        }
    }

    /// Refuses all waits of clients.
    pub(super) fn give_up(&mut self, answer: &Answer) {
        for (_, wait) in std::mem::take(&mut self.of_clients) {
            (wait.request.reply)(answer.clone());
        }
    }

    /// Takes the answer of another node to a question of a client's wait.
    pub(in crate::engine) fn take_response(
        &mut self,
        from: NodeId,
        number: u64,
        response: PeerResponse,
        now_ms: u64,
    ) {
        // The wait may have ended, or the node may have confirmed already.
        let Some(wait) = self.of_clients.get_mut(&number) else { return };
        let Some(peer) = wait.missing.get_mut(&from) else { return };
        match response {
            // A confirmation of an earlier entry may answer a question that had this number before a restart. Accepting
            // it would end the wait while that folder lacks the entry. A confirmation names no path, so only the entry
            // can be compared.
            PeerResponse::Placed { index } if index >= wait.goal.index => {
                wait.missing.remove(&from);
            }
            // That node needs a person, so more waiting would not help.
            PeerResponse::Blocked { why } => self.end(number, Answer::Blocked(why)),
            PeerResponse::Waits { why } => {
                peer.heard_ms = now_ms;
                peer.why = Some(why);
            }
            // Any other answer shows only that the node is alive.
            PeerResponse::Placed { .. }
            | PeerResponse::Why(_)
            | PeerResponse::HeldFiles(_)
            | PeerResponse::Flush(_)
            | PeerResponse::NodeStatus(..)
            | PeerResponse::Lacks { .. }
            | PeerResponse::Ordered { .. }
            | PeerResponse::Decided { .. }
            | PeerResponse::OverwritesDecided { .. }
            | PeerResponse::NoHold { .. }
            | PeerResponse::FolderMode { .. }
            | PeerResponse::Unknown => {
                peer.heard_ms = now_ms;
            }
        }
    }

    /// Remembers a question of another node, within the bound for that node.
    pub(super) fn owe(&mut self, from: NodeId, number: u64, goal: WaitGoal, now_ms: u64) {
        let count = self.owed.range((from, 0)..=(from, u64::MAX)).count();
        // The bound keeps one node from filling this one's memory. Replacing a known question would take no more room,
        // but that test is only defensive: the caller has removed it with `take_repeated`.
        if self.owed.contains_key(&(from, number)) || count < OWED_MAX {
            self.owed.insert((from, number), OwedAnswer { goal, asked_ms: now_ms });
        }
    }

    /// Removes a question that another node has just repeated, and returns its goal with what was found out for it.
    pub(super) fn take_repeated(
        &mut self,
        from: NodeId,
        number: u64,
        asked: &WaitGoal,
    ) -> Option<WaitGoal> {
        // A node that was restarted uses its numbers again, so the same number may be another question. The files that
        // were found for another entry or path could make this wait fail for a file that does not concern it.
        let goal = self.owed.remove(&(from, number))?.goal;
        (goal.index == asked.index && goal.below == asked.below).then_some(goal)
    }

    /// Forgets questions that other nodes no longer repeat.
    pub(super) fn forget_owed(&mut self, now_ms: u64) {
        self.owed.retain(|_, owed| now_ms.saturating_sub(owed.asked_ms) < FORGET_MS);
    }
}
