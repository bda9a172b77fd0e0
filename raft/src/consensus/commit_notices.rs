//! Lets commit notices ride on the next append, while one node proposes without a pause.
//!
//! Every append carries the commit index. So if the next one follows at once, a notice of its own only wakes two
//! threads on each follower, at the moment when the client waits for its answer. The proposing node always gets its
//! notice at once. To Raft, a held notice is a late message and a dropped one is a lost message.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use pickbox_raft_core::Output;
use pickbox_raft_core::event::LogOp;
use pickbox_raft_core::ids::NodeId;
use pickbox_raft_core::log::{Content, Entry};
use pickbox_raft_core::message::{Body, Message};

/// A proposal within this time of the last commit continues a streak.
const GAP_MAX: Duration = Duration::from_millis(4);
/// Proposals of a streak whose notices are never held: more than one save of an editor causes.
const FREE_PROPOSALS: u32 = 16;
/// After a proposal within this time of the last commit, the next one is expected as soon. A program that waits for
/// its file on another node takes longer.
const PROMPT: Duration = Duration::from_micros(500);
/// How long a notice waits for an append: the shortest time that a poll can wait.
const HOLD: Duration = Duration::from_millis(1);
/// Largest append that a notice rides on. A larger one would delay it on a slow link.
const CARRIER_BYTES_MAX: u64 = 16 * 1024;

/// The leader's notices that wait for an append.
#[derive(Debug, Default)]
pub(super) struct CommitNotices {
    streak: Option<Streak>,
    /// When entries were last committed.
    committed: Option<Instant>,
    /// The newest notice for each peer, and when it is due.
    held: BTreeMap<NodeId, (Message, Instant)>,
}

/// Proposals of one node, with no other entry and no pause between them.
#[derive(Clone, Copy, Debug)]
struct Streak {
    origin: NodeId,
    length: u32,
    /// Whether the last one came within [`PROMPT`].
    is_prompt: bool,
}

impl CommitNotices {
    /// Takes the messages out of the core's output, and returns those to be sent now.
    pub(super) fn sift(&mut self, output: &mut Output, now: Instant) -> Vec<Message> {
        for op in &output.log_ops {
            if let LogOp::Append(entries) = op {
                for entry in entries {
                    self.streak = self.streak_with(entry, now);
                }
            }
        }
        if !output.committed.is_empty() {
            self.committed = Some(now);
        }
        let mut sent = Vec::new();
        for message in output.messages.drain(..) {
            let earlier = self.held.remove(&message.to);
            match message.body {
                Body::Commit { .. } if self.may_hold(message.to) => {
                    let due = earlier.map_or(now + HOLD, |(_, due)| due);
                    self.held.insert(message.to, (message, due));
                    continue;
                }
                _ if replaces_notice(&message.body) => {}
                _ => sent.extend(earlier.map(|(notice, _)| notice)),
            }
            sent.push(message);
        }
        let overdue = self.held.extract_if(.., |_, (_, due)| *due <= now);
        sent.extend(overdue.map(|(_, (notice, _))| notice));
        sent
    }

    /// When [`Self::sift`] has a notice to send, even without output.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.held.values().map(|(_, due)| *due).min()
    }

    fn streak_with(&self, entry: &Entry, now: Instant) -> Option<Streak> {
        let Content::Proposal(proposal) = &entry.content else { return None };
        let (origin, gap) = (proposal.origin, now.saturating_duration_since(self.committed?));
        let so_far = self.streak.filter(|streak| streak.origin == origin && gap <= GAP_MAX);
        let length = so_far.map_or(1, |streak| streak.length.saturating_add(1));
        Some(Streak { origin, length, is_prompt: gap <= PROMPT })
    }

    fn may_hold(&self, peer: NodeId) -> bool {
        self.streak.is_some_and(|Streak { origin, length, is_prompt }| {
            is_prompt && length > FREE_PROPOSALS && origin != peer
        })
    }
}

/// Whether a message tells the commit index about as fast as a notice.
fn replaces_notice(body: &Body) -> bool {
    match body {
        Body::Append { entries, .. } => {
            entries.iter().map(|entry| entry.bytes()).sum::<u64>() <= CARRIER_BYTES_MAX
        }
        _ => matches!(body, Body::Commit { .. } | Body::Heartbeat { .. }),
    }
}

#[cfg(test)]
mod tests;
