//! The roles of a node, each with its own state.

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::event::ChangeId;
use crate::ids::{Index, IoSeq, NodeId, ReadId};
use crate::members::Member;
use crate::message::{Ballot, VoteAnswer};
use crate::progress::Peer;
use crate::time::Time;
use crate::witness::WitnessFeed;

#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "a node has one, and a leader uses it in each step")]
pub(crate) enum RoleState {
    /// A voter or a learner, according to the members in force.
    Follower(Follower),
    Candidate(Candidate),
    Leader(Leader),
}

#[derive(Clone, Debug)]
pub(crate) struct Follower {
    /// The leader of this term, once it was heard, and the time of its last message.
    pub(crate) leader: Option<KnownLeader>,
    /// When to campaign.
    pub(crate) deadline: Time,
    /// When this node last sent the leader an unrequested sign of life.
    pub(crate) signalled: Time,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct KnownLeader {
    pub(crate) from: NodeId,
    /// This node votes for no other one until an election timeout after this. `None` once the
    /// connection broke.
    pub(crate) at: Option<Time>,
}

#[derive(Clone, Debug)]
pub(crate) struct Candidate {
    /// [`Ballot::Pre`], or a real one.
    pub(crate) ballot: Ballot,
    pub(crate) votes: Vec<(NodeId, VoteAnswer)>,
    /// This node's own vote counts once this is durable.
    pub(crate) own_vote: IoSeq,
    pub(crate) began: Time,
    pub(crate) deadline: Time,
    /// During a pre-vote: this node's election of the present term, whose time has run out. A pre-vote changes no term
    /// and no vote, so that election can still be won.
    pub(crate) overdue: Option<Box<Self>>,
}

#[derive(Clone, Debug)]
pub(crate) struct Leader {
    /// All other nodes that receive the log.
    pub(crate) peers: Vec<Peer>,
    /// This term's no-op. Until it is committed there are no reads and no changes of the members.
    pub(crate) start: Index,
    pub(crate) heartbeat_due: Time,
    /// Before this it does not step down for lack of answers: the first ones may take as long as its votes did.
    pub(crate) answers_due: Time,
    /// The current heartbeat round.
    pub(crate) round: u64,
    /// Reads that wait for the next heartbeat round to confirm them.
    pub(crate) waiting_reads: Vec<ReadRequest>,
    /// Reads that the current round confirms; `read_index` is their answer.
    pub(crate) confirming_reads: Vec<ReadRequest>,
    pub(crate) read_index: Index,
    /// Changes of the members that are not committed yet.
    pub(crate) changes: Vec<PendingChange>,
    pub(crate) transfer: Option<Transfer>,
    /// Size of this leader's uncommitted entries.
    pub(crate) uncommitted_bytes: u64,
    /// No search for a faster disk before this.
    pub(crate) slow_disk_pause_until: Time,
    pub(crate) witness: WitnessFeed,
}

impl Leader {
    pub(crate) fn peer(&self, id: NodeId) -> Option<&Peer> {
        self.peers.iter().find(|peer| peer.id == id)
    }

    pub(crate) fn peer_mut(&mut self, id: NodeId) -> Option<&mut Peer> {
        self.peers.iter_mut().find(|peer| peer.id == id)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ReadRequest {
    pub(crate) node: NodeId,
    pub(crate) id: ReadId,
}

#[derive(Clone, Debug, Hash)]
pub(crate) struct PendingChange {
    pub(crate) request: ChangeId,
    pub(crate) member: Member,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Transfer {
    pub(crate) to: NodeId,
    pub(crate) deadline: Time,
    pub(crate) is_requested: bool,
}
