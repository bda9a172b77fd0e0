//! Checks that all nodes get the same state from the log: they compare their root digests at equal positions
//! (promise P3).
//!
//! Each node reports the newest position that it has applied, when it rests there, and *milestones* (every 256th entry)
//! on the way, so that busy nodes have positions in common. A node that finds a difference sends its own digest at that
//! position to all, so that every node can count. If more than half of the members agree on another state, this node is
//! wrong: it stops changing its folder and proposing, until it is restarted without that state. A node that finds a
//! difference but no majority against itself reports the difference and continues.

use pickbox_raft_core::ids::{Index, LogPosition, NodeId};

use crate::engine::cluster::comparison::{Comparison, ComparisonResult, StateDigest};
use crate::engine::fatal::Fatal;
use crate::engine::peer_message::PeerMessage;
use crate::engine::state::Engine;

/// Interval at which a node reports its position, if that has changed.
const TELL_MS: u64 = 5_000;
/// The row of the engine's own table with the position at which this node was outvoted.
const OUTVOTED_ROW: &str = "outvoted";

impl Engine {
    /// What must be equal on all nodes at this position: the digest of all records, mirrors and unfinished cuts, and
    /// the level. Nodes with different levels would apply the next entry by different rules.
    fn state_digest(&self) -> StateDigest {
        let position = self.index.position();
        let digest = self.index.compared_digest();
        StateDigest { level: self.index.level(), position, digest }
    }

    /// An entry was applied: remembers the digest if the entry is a milestone.
    pub(in crate::engine) fn note_digest(&mut self) {
        let state = self.state_digest();
        self.cluster.comparison.note(state);
    }

    /// Forgets all digests and the verdict, because the whole state was replaced by that of another node.
    pub(in crate::engine) fn forget_digests(&mut self) -> Result<(), Fatal> {
        self.cluster.comparison = Comparison::default();
        self.drop_meta(OUTVOTED_ROW)
    }

    /// Reads whether a former run was outvoted: its state is still wrong.
    pub(in crate::engine) fn load_verdict(&mut self) -> Result<(), Fatal> {
        let row = self.meta(OUTVOTED_ROW)?;
        self.cluster.comparison.outvoted = row.and_then(|bytes| postcard::from_bytes(&bytes).ok());
        Ok(())
    }

    /// Remembers that this node was outvoted. The note goes into the same commit as the wrong state, so that a crash
    /// keeps both or neither: from an earlier state, which was right, the log may lead to the right result.
    fn outvoted_at(&mut self, position: LogPosition) -> Result<(), Fatal> {
        // The node is halted already. The status goes on naming the first position at which it was outvoted.
        if self.cluster.comparison.is_outvoted() {
            return Ok(());
        }
        self.cluster.comparison.outvoted = Some(position);
        let bytes = postcard::to_vec(&position).map_err(|_| Fatal::Encode)?;
        // This only makes the next tick commit the index. The note is durable with the next checkpoint.
        self.lifecycle.index_changed = true;
        self.set_meta(OUTVOTED_ROW, &bytes)
    }

    /// Whether the other nodes do not know this node's position yet. Nothing is reported while the start replays the
    /// log (not `is_live`), when each position is outdated at once.
    pub(in crate::engine) fn has_digest_to_send(&self) -> bool {
        self.is_live() && self.cluster.comparison.told != self.index.position()
    }

    /// Compares the states that have become comparable, and reports this node's own.
    pub(in crate::engine) fn compare_tick(&mut self) -> Result<(), Fatal> {
        self.compare_heard()?;
        if !self.has_digest_to_send() || self.clock.now_ms < self.cluster.comparison.next_tell_ms {
            return Ok(());
        }
        self.cluster.comparison.next_tell_ms = self.clock.now_ms + TELL_MS;
        let now = self.state_digest();
        self.cluster.comparison.told = now.position;
        // Busy nodes are seldom at the same position, but all remember the milestones.
        if let Some(milestone) = self.cluster.comparison.last_milestone() {
            self.broadcast_digest(milestone)?;
        }
        self.broadcast_digest(now)
    }

    fn broadcast_digest(&mut self, state: StateDigest) -> Result<(), Fatal> {
        for peer in self.peers() {
            self.send_to_peer(peer, &PeerMessage::Sum(state))?;
        }
        Ok(())
    }

    /// A member reported its state.
    pub(in crate::engine) fn take_digest(
        &mut self,
        from: NodeId,
        state: StateDigest,
    ) -> Result<(), Fatal> {
        // Only members count towards a majority.
        if !self.peers().contains(&from) {
            return Ok(());
        }
        // The report also tells which entries of the log need not be kept for that member any more.
        self.peer_has_applied(from, state.position.index);
        if let Some(mine) = self.state_digest_at(state.position.index) {
            self.cluster.comparison.hear(from, state);
            return self.compare_at(mine);
        }
        if state.position.index > self.index.position().index {
            // This node is behind. The report is compared later if it is of a milestone, or if this node rests at that
            // entry. A report of an earlier entry is dropped: this node has no digest for it any more, and it would
            // displace the one report that is kept of each member.
            self.cluster.comparison.hear(from, state);
        }
        Ok(())
    }

    fn state_digest_at(&self, index: Index) -> Option<StateDigest> {
        let now = self.state_digest();
        if now.position.index == index {
            return Some(now);
        }
        self.cluster.comparison.milestone(index)
    }

    /// Compares the states of other members at positions that this node has reached since.
    fn compare_heard(&mut self) -> Result<(), Fatal> {
        for index in self.cluster.comparison.heard_indices() {
            if let Some(mine) = self.state_digest_at(index) {
                self.compare_at(mine)?;
            }
        }
        Ok(())
    }

    fn compare_at(&mut self, mine: StateDigest) -> Result<(), Fatal> {
        let members = self.peers().len() + 1;
        match self.cluster.comparison.compare(mine, members) {
            ComparisonResult::Same => Ok(()),
            ComparisonResult::Differs(_) => self.answer_difference(mine),
            ComparisonResult::Outvoted => {
                self.answer_difference(mine)?;
                self.outvoted_at(mine.position)
            }
        }
    }

    /// Sends this node's state to all after a difference, so that every node can count. It answers only once at each
    /// position, or two nodes that differ would answer each other for ever.
    fn answer_difference(&mut self, mine: StateDigest) -> Result<(), Fatal> {
        if !self.cluster.comparison.note_answer(mine.position.index) {
            return Ok(());
        }
        self.metrics.counters.digest_differences += 1;
        log::error!(
            "event=digests_differ index={} digest={} nodes={:?}",
            mine.position.index,
            mine.digest,
            self.cluster.comparison.differing,
        );
        self.broadcast_digest(mine)
    }

    /// The problem that STATUS shows after a difference.
    pub(in crate::engine) fn digest_trouble(&self) -> Option<String> {
        if let Some(at) = self.cluster.comparison.outvoted {
            return Some(format!(
                "this host's file index differs from that of the majority at index {}, so \
                 replication is stopped on this host: stop pickboxd and start it once with \
                 --rejoin",
                at.index
            ));
        }
        let peers = self.peers();
        let there = self.cluster.comparison.differing.iter().filter(|id| peers.contains(id));
        let names: Vec<_> = there.map(|id| self.member_name(*id)).collect();
        (!names.is_empty()).then(|| {
            format!(
                "the file index (root digest) of these hosts differs from this host's at the \
                 same log index: {}; run `pickbox status` on each, because the host that \
                 differs from the majority reports what to do",
                names.join(", ")
            )
        })
    }
}
