//! What goes into [`crate::Core::step`] and what comes out.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::ids::{
    Fingerprint, Incarnation, Index, IoSeq, LogPosition, NodeId, ReadId, Serial, Term, TokenId,
};
use crate::log::{Entry, HardState, Proposal};
use crate::members::{JoinToken, Member, Members};
use crate::message::{Message, ProposalRefusal};

/// An input of the core.
#[derive(Clone, Debug)]
pub enum CoreEvent {
    /// Time has passed. Due at [`crate::Core::deadline`]; more often is harmless.
    Tick,
    /// A message from a peer has arrived.
    Message(Message),
    /// This node proposes a change. A leader appends it. Any other node refuses it as
    /// [`ProposalRefusal::NotLeader`], and the caller forwards it to the leader (see
    /// [`crate::Core::forward`]).
    Propose(Arc<Proposal>),
    /// Confirm a linearizable read. The answer always comes, in [`Output::reads`], within a few
    /// election timeouts.
    ReadIndex(ReadId),
    /// All log operations tagged with this number or a lower one are durable.
    Durable(IoSeq),
    /// The state machine made progress. This frees room for more [`Output::committed`] entries, and
    /// the leader is informed.
    Applied {
        /// The highest index applied.
        applied: Index,
        /// The highest index up to which all changes are in the folder.
        placed: Index,
    },
    /// Answers an [`Output::log_reads`].
    LogRead {
        /// What the read was for.
        purpose: ReadPurpose,
        /// The entries of the range in order. Fewer, or none, if the log no longer has them.
        entries: Vec<Arc<Entry>>,
    },
    /// Change the members; answered in [`Output::changes`].
    ChangeMembers {
        /// Chosen by the caller, repeated in the answer.
        request: ChangeId,
        /// What to change.
        change: Change,
    },
    /// Hand leadership to this voter, or to the most up-to-date one.
    Transfer(Option<NodeId>),
    /// The state machine has stored its state up to this position, so the log up to it may be
    /// dropped.
    Compact {
        /// The last entry that the stored state includes.
        through: Index,
    },
    /// The state machine has fetched a whole state (see [`Output::need_state`]) and stored it
    /// durably.
    StateInstalled {
        /// The last log position that the state includes.
        at: LogPosition,
        /// The members as of that position.
        members: Members,
    },
    /// The connection to this peer broke. Messages sent to it may be lost.
    Unreachable(NodeId),
    /// Part of a message from this peer has arrived. On a slow link a large message can take longer
    /// than an election timeout.
    Arriving(NodeId),
    /// The time that a majority takes to answer. Election timeouts are at least a few times as
    /// long.
    RoundTrip(Duration),
    /// Whether the cluster was [re-created without this node](crate::supersession). While it is, the node has no
    /// leader, reads and sends no message, and does not campaign, even as the only voter.
    Superseded(bool),
    /// The caller lets the core's clock run slowly while the cluster is idle. It is now so far behind the real time.
    Rested(Duration),
    /// Whether the disk of this witness is full.
    DiskFull(bool),
}

/// Identifies a request to change the members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ChangeId(pub u64);

/// A change of the members. Every kind of change becomes the same log entry: the complete new list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// List a node that has not joined yet. Idempotent: the same name and address give the same
    /// member again.
    Add {
        /// The name that people chose.
        name: String,
        /// Where peers will reach it, `HOST:PORT`.
        address: String,
        /// Whether it will become a voter.
        aim: Aim,
    },
    /// A node without state joins. It always gets a new number: a node that has forgotten its votes
    /// must not use its old one. If a member of the same name exists and is not connected, the new
    /// node replaces it in the same change.
    Join {
        /// The name that people chose.
        name: String,
        /// Where peers reach it, `HOST:PORT`.
        address: String,
        /// The key; the node has proved that it holds the private half.
        key: Fingerprint,
        /// What authorizes it to join.
        warrant: JoinAuthorization,
    },
    /// Remove a member.
    Remove(NodeId),
    /// Replace a member by another node. The old member is removed in the same change that makes
    /// the new one a voter, so the number of voters never drops.
    Replace {
        /// The member to remove.
        old: NodeId,
        /// The name of the new member.
        name: String,
        /// Where peers will reach it, `HOST:PORT`.
        address: String,
    },
    /// Make a learner a voter as soon as it has caught up.
    Promote(NodeId),
    /// Make a voter a learner.
    Demote(NodeId),
    /// A member has a new address.
    Readdress {
        /// Which.
        id: NodeId,
        /// Where peers reach it, `HOST:PORT`.
        address: String,
    },
    /// A member has a new key; the old one is no longer accepted.
    Rekey {
        /// Which.
        id: NodeId,
        /// The new key.
        key: Fingerprint,
    },
    /// Allow one node to join with this token, once.
    IssueToken(JoinToken),
    /// Withdraw a join token.
    RevokeToken(TokenId),
}

/// What authorizes a node to join that is no member, or has lost its state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum JoinAuthorization {
    /// It runs on the leader's host as the leader's user, who could take its key and state anyway.
    SameUser,
    /// It has the key of the member with the same name.
    Listed,
    /// It has the secret of the token with this public key. Joining uses the token up.
    Token([u8; 32]),
}

/// The intended role of a new member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Aim {
    /// A voter, once it has caught up.
    Voter,
    /// A learner, permanently.
    Learner,
}

/// Why the members were not changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChangeRefusal {
    /// This node does not lead. Names the leader, if known.
    NotLeader(Option<NodeId>),
    /// Try again soon: another change or this leader's first entry is not committed yet, or
    /// leadership is being handed over.
    InProgress {
        /// The entry that has to be committed first.
        at: Index,
    },
    /// The name belongs to another address, or the address to another name, or this member is the witness already.
    Taken(Member),
    /// A member of that name is connected, and two nodes cannot share a name.
    Connected(Member),
    /// No member has that number.
    NoSuchMember(NodeId),
    /// It would remove the last voter that can lead.
    LastVoter,
    /// The leader hears too few of the new voters for a majority.
    TooFew {
        /// The number of new voters that the leader hears.
        heard: usize,
        /// The number that it must hear.
        needed: usize,
        /// The first voter that it does not hear.
        missing: Box<Member>,
    },
    /// The name or the address is empty or too long.
    Invalid,
    /// There are [`crate::limits::MEMBERS_MAX`] members, or too many servers for a witness.
    TooMany,
    /// The join token does not exist: it was used, revoked, has expired, or never existed.
    NoSuchToken,
    /// The join token is for a node of another name.
    TokenForOther(String),
    /// There are [`crate::limits::TOKENS_MAX`] join tokens.
    TooManyTokens,
    /// The key differs from that of the member with this name.
    NotListed,
    /// Leadership was lost before the outcome was known. Ask again.
    Unknown,
}

/// What a read of old entries is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ReadPurpose {
    /// To send them to this peer.
    Peer(NodeId),
    /// To output them in [`Output::committed`].
    Apply,
}

/// A request to read entries from the log on disk. The read is ordered with the log operations: it
/// sees all that were output before it. Always answer with [`CoreEvent::LogRead`], even if nothing was
/// found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogRead {
    /// Repeat this in the answer.
    pub purpose: ReadPurpose,
    /// The first entry wanted.
    pub from: Index,
    /// The last entry wanted. The size of the range is already bounded by [`crate::limits`].
    pub through: Index,
}

/// One change of the log on disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogOp {
    /// Store this hard state.
    HardState(HardState),
    /// Remove the entries from this index to the end.
    Truncate {
        /// The first entry to remove.
        from: Index,
    },
    /// Append these entries. The first one follows the last one in the log.
    Append(Vec<Arc<Entry>>),
    /// Remove all entries; the log now begins after `at`. Also the first operation of every log.
    Reset {
        /// The position before the first entry; zero for a new log.
        at: LogPosition,
        /// The members as of `at`: one voter at bootstrap, none for a node that joins.
        members: Members,
    },
    /// The entries up to here are no longer needed. The log may drop them later, or only some of
    /// them.
    Compact {
        /// The last entry that is not needed.
        through: LogPosition,
        /// The members as of `through`.
        members: Members,
    },
}

/// What the caller has to do. It may collect this after one step or after several. The order within
/// each field matters.
#[derive(Debug, Default, Clone)]
pub struct Output {
    /// Write these in order and sync them, then report [`CoreEvent::Durable`] with `io`.
    pub log_ops: Vec<LogOp>,
    /// The tag of `log_ops`; meaningless while that is empty. Grows with every step that writes.
    pub io: IoSeq,
    /// Send these. None has to wait for the disk: the core releases a message only after the syncs
    /// that it depends on.
    pub messages: Vec<Message>,
    /// Apply these committed entries. They are durable on this node, in order and without gaps, and
    /// limited by the progress in [`CoreEvent::Applied`].
    pub committed: Vec<Arc<Entry>>,
    /// Read these old entries from the log.
    pub log_reads: Vec<LogRead>,
    /// Answers to [`CoreEvent::ReadIndex`].
    pub reads: Vec<ReadAnswer>,
    /// Proposals of this node that it or the leader refused.
    pub refused: Vec<Refused>,
    /// Answers to [`CoreEvent::ChangeMembers`].
    pub changes: Vec<ChangeAnswer>,
    /// Changes of role, term or known leader, in order.
    pub roles: Vec<RoleChange>,
    /// The new members, if they changed. Connect to them.
    pub members_changed: Option<Members>,
    /// This leader is handing over leadership, on request or by its own decision.
    pub handover: Option<Handover>,
    /// Handing over leadership failed.
    pub transfer_failed: Option<TransferFailure>,
    /// This node needs a whole state from a peer. `committed` stops until
    /// [`CoreEvent::StateInstalled`].
    pub need_state: Option<NeedState>,
    /// The node must stop at once and report this. Do nothing else with it.
    pub fatal: Option<Fatal>,
}

/// The answer to [`CoreEvent::ReadIndex`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadAnswer {
    /// Which request.
    pub id: ReadId,
    /// The read is linearizable once this index is applied. `None`: no leader confirmed it; ask
    /// again.
    pub index: Option<Index>,
}

/// A proposal of this node that was not appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Refused {
    /// The run of this node that made the proposal.
    pub incarnation: Incarnation,
    /// Its serial number.
    pub serial: Serial,
    /// Why.
    pub reason: ProposalRefusal,
}

/// The answer to [`CoreEvent::ChangeMembers`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangeAnswer {
    /// Which request.
    pub request: ChangeId,
    /// The member as committed. For a removed member, its last state.
    pub result: Result<Member, ChangeRefusal>,
}

/// A handover of leadership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Handover {
    /// The new leader.
    pub to: NodeId,
    /// Why.
    pub reason: HandoverReason,
}

/// Why a leader hands over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HandoverReason {
    /// A request.
    Asked,
    /// Its disk makes no progress: see [`crate::Config::disk_stall_timeout`].
    DiskStalled,
    /// Its disk is slow, and the target's is much faster.
    DiskSlow,
    /// It is no longer a voter.
    Removed,
}

/// Why leadership was not handed over.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum TransferFailure {
    /// This node does not lead.
    NotLeader,
    /// There is no other voter, or not the one that was named.
    NoTarget,
    /// The target did not take over in time; this node still leads.
    TimedOut,
}

/// A whole state that this node has to fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct NeedState {
    /// The leader.
    pub from: NodeId,
    /// At this position or a later one.
    pub at_least: LogPosition,
}

/// The role of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RoleName {
    /// Follows a leader or waits for one; counts in majorities.
    Follower,
    /// Like a follower, but counts in no majority.
    Learner,
    /// Holds a pre-vote.
    PreCandidate,
    /// Holds an election.
    Candidate,
    /// Leads.
    Leader,
}

/// A change of role, term or known leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RoleChange {
    /// The new role.
    pub role: RoleName,
    /// The term.
    pub term: Term,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// Why.
    pub reason: RoleReason,
}

/// Why a node's role changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RoleReason {
    /// No leader was heard for an election timeout.
    ElectionTimeout,
    /// A majority would vote for this node.
    PreElected,
    /// A vote came after the time for its election had run out, so that election goes on.
    LateVote,
    /// A majority voted for this node.
    Elected,
    /// A majority refused.
    Lost,
    /// A message carried a higher term.
    HigherTerm,
    /// The leader of this term was heard for the first time.
    LeaderHeard,
    /// This leader heard no majority for an election timeout.
    QuorumLost,
    /// This leader's disk made no progress for too long.
    DiskStalled,
    /// The former leader handed over.
    Handover,
    /// This leader is no longer a voter.
    Removed,
    /// This node became a voter, or ceased to be one.
    MembersChanged,
    /// The cluster was re-created without this node.
    Superseded,
}

/// An impossible state. The node stops and reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Fatal {
    /// Two nodes claim to lead one term: one of them has lost or forged its vote.
    TwoLeaders {
        /// That term.
        term: Term,
        /// The leader that was known.
        first: NodeId,
        /// The other one.
        second: NodeId,
    },
    /// This node once acknowledged more entries than it has: its disk lost synced writes or was
    /// replaced. Remove its state and let it join again.
    LogLost {
        /// The highest index that this node acknowledged.
        acknowledged: Index,
        /// The last entry it has.
        last: Index,
    },
    /// The leader's log contradicts an entry that is committed here.
    CommittedConflict {
        /// The index of the entry.
        at: Index,
        /// The term of the entry here.
        ours: Term,
        /// The term of the leader's entry.
        theirs: Term,
    },
}
