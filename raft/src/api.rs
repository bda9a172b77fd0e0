//! The interface between the log and the state machine above it: commands in, deliveries out.
//!
//! The state machine runs on one thread. It sends [`Command`]s by a `Handle` and receives
//! [`Delivery`]s from one bounded channel. If that channel is full, the log delivers no further
//! entries, but goes on replicating.

use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::Sender;
pub use pickbox_raft_core::event::{Aim, Change, ChangeRefusal, TransferFailure};
use pickbox_raft_core::ids::{
    ClusterId, Incarnation, Index, LogPosition, NodeId, ReadId, Serial, Term,
};
use pickbox_raft_core::log::{Entry, Proposal};
use pickbox_raft_core::members::{JoinToken, Member, Members};
use pickbox_raft_core::{Redundancy, Unfitness};
use pickbox_support::histogram::Histogram;

use crate::net::Runs;

/// A request of the state machine to the log.
#[derive(Debug)]
pub enum Command {
    /// Put this into the log. The log sends it again after leader changes and lost connections,
    /// until [`Command::Settled`] names its serial or a later one. Duplicates are recognized by the
    /// serial when entries are applied. At most one proposal is outstanding.
    Propose(Arc<Proposal>),
    /// The proposal with this serial was delivered as an entry.
    Settled(Serial),
    /// Request a linearizable read; answered by [`Delivery::Read`].
    Read(ReadId),
    /// Entries up to `applied` are applied, and the changes of those up to `placed` are in the
    /// folder.
    Progress {
        /// Highest index applied.
        applied: Index,
        /// Highest index up to which all changes are in the folder.
        placed: Index,
    },
    /// The state machine has stored its state durably, so the log may drop entries.
    Checkpoint(Release),
    /// Remove the bytes of the entries up to `through` from the disk. That takes a [`Command::Checkpoint`] of all
    /// entries that the log has now. Repeat the command until the answer is `true`.
    Erase {
        /// The last entry that is to go.
        through: Index,
        /// Receives whether no file of the log has them any more.
        reply: Sender<bool>,
    },
    /// The state machine has fetched a whole state (see [`Delivery::NeedState`]) and stored it
    /// durably.
    StateInstalled {
        /// The last log position that the state includes.
        at: LogPosition,
        /// The members as of that position.
        members: Members,
        /// The newest run of each member, according to the state.
        runs: Runs,
    },
    /// Change the members, here or at the leader.
    ChangeMembers {
        /// What to change.
        change: Change,
        /// Receives the answer: the member after the change; a removed one as it was last.
        reply: Sender<Result<Member, ChangeRefusal>>,
    },
    /// Hand leadership to a voter.
    Transfer {
        /// The new leader, or the most up-to-date voter if `None`.
        to: Option<NodeId>,
        /// Receives the answer: the new leader.
        reply: Sender<Result<NodeId, TransferFailure>>,
    },
    /// Whether the disk of this witness is full. The leader learns that.
    DiskFull(bool),
    /// Report the status; answered at once, even without a leader.
    Status(Sender<Status>),
    /// Check that the log's threads are running. The consensus thread passes this on, and the log
    /// writer answers after its current job. A full disk does not prevent the answer.
    Pulse(Sender<()>),
    /// Hand over leadership if this node leads, then stop.
    Shutdown,
}

/// The entries that a log may drop.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Release {
    /// This node needs none up to here.
    pub through: Index,
    /// Another member may lack those after this one.
    pub lacked_after: Index,
    /// The newest of those are kept up to this size, unless the disk is full.
    pub kept_bytes_max: u64,
}

impl Release {
    /// Keeps nothing for other members.
    #[must_use]
    pub const fn all(through: Index) -> Self {
        Self { through, lacked_after: through, kept_bytes_max: 0 }
    }
}

/// A message from the log to the state machine.
#[derive(Debug)]
pub enum Delivery {
    /// Committed entries, in order and without gaps. The first one follows the `applied` position
    /// that the log was opened with, or the last `StateInstalled`.
    Entries(Vec<Entry>),
    /// The outstanding proposal was refused and will not be sent again.
    Refused {
        /// Which one.
        serial: Serial,
        /// Why.
        reason: ProposalError,
    },
    /// A read is linearizable once `index` is applied. `None`: no leader confirmed it; ask again.
    Read {
        /// Which request.
        id: ReadId,
        /// The index that the reader must have applied.
        index: Option<Index>,
    },
    /// The leader's log no longer has the next entries for this node. Fetch the state from `from`,
    /// store it durably, and answer with [`Command::StateInstalled`]. No entries are delivered
    /// until then.
    NeedState {
        /// The member that has it.
        from: NodeId,
        /// The state must include at least this position.
        at_least: LogPosition,
    },
    /// The role of this node, the term or the known leader changed.
    Role(RoleChange),
    /// This leader goes on without these servers, since its witness stands in. Until the next such delivery, contents
    /// need not reach them: see [`Members::holder_sets`].
    LeftOut(Vec<NodeId>),
    /// The log has stopped for good: the disk failed, or it was asked to stop.
    Stopped(String),
}

/// Why a proposal was refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProposalError {
    /// The named holders are not a majority: more members must have the contents first.
    NeedHolders,
    /// The entry would be too large.
    TooLarge,
}

/// The role of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Follows a leader, or waits for one.
    Follower,
    /// Asks for votes (or pre-votes).
    Candidate,
    /// Leads.
    Leader,
    /// A follower that counts in no majority.
    Learner,
}

/// A change of this node's role, term or known leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RoleChange {
    /// The new role.
    pub role: Role,
    /// The term.
    pub term: Term,
    /// The leader, if known.
    pub leader: Option<NodeId>,
}

/// The status of the log at one moment.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each is an independent fact")]
pub struct Status {
    /// The cluster.
    pub cluster: ClusterId,
    /// This node.
    pub node: NodeId,
    /// The current run of this node.
    pub incarnation: Incarnation,
    /// Role, term and leader.
    pub role: RoleChange,
    /// Highest index known to be committed.
    pub commit: Index,
    /// Last index in the log.
    pub last: Index,
    /// First index still in the log.
    pub first: Index,
    /// The members in force, with their status.
    pub members: Vec<MemberStatus>,
    /// Whether a change of the members is under way. Until it ends, the former voters count too.
    pub changing: bool,
    /// Whether any one voter could be lost now. Only the leader of a cluster with a witness knows.
    pub redundancy: Option<Redundancy>,
    /// Why the witness would not vote in time. Only the leader and the witness itself know.
    pub witness_unfitness: Option<Unfitness>,
    /// Whether this server has no leader, and the witness has just refused to vote for it.
    pub is_refused_by_witness: bool,
    /// The join tokens in force, including expired ones, which leaders refuse.
    pub tokens: Vec<JoinToken>,
    /// Why other members refuse this node, as texts for an operator.
    pub alarms: Vec<String>,
    /// Whether a write of the log waits for disk space.
    pub is_log_full: bool,
    /// Whether this node was removed for good. False for a node that still catches up with the log
    /// in which it joined.
    pub is_removed: bool,
    /// Whether it must rejoin to take part again: it was removed, the cluster was re-created without
    /// it, or a member does not know its key.
    pub is_excluded: bool,
    /// Counters since the start.
    pub counters: Counters,
}

/// The status of one member.
#[derive(Clone, Debug)]
pub struct MemberStatus {
    /// The member.
    pub member: Member,
    /// Whether messages can be sent to it now (true for this node itself). Between a server and a witness its
    /// messages must arrive too: they exchange nothing else that would show a link that is cut in one direction.
    pub connected: bool,
    /// The version of its program. `None` while it is not connected, or if it speaks protocol 3.
    pub version: Option<String>,
    /// The address of a clone of it that has contacted this node lately.
    pub clone_at: Option<String>,
    /// Highest index known to be in its log (leader only, else zero).
    pub matched: Index,
    /// The applied index that it last reported with [`Command::Progress`]; known on the leader, and
    /// for this node itself.
    pub applied: Index,
    /// The placed index, likewise.
    pub placed: Index,
    /// Set on the leader if the member lacks entries and gets no further.
    pub stall: Option<Stall>,
}

/// A member has lacked entries for a while, and has made no progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stall {
    /// For how long.
    pub lasted: Duration,
    /// What the leader sees of the cause.
    pub cause: StallCause,
}

/// The leader's connection to a stalled member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StallCause {
    /// There is none.
    NoConnection,
    /// It can be made, but has broken during the stall.
    BrokenConnections,
    /// It is up, and the member acknowledges no entry.
    NoAcknowledgement,
}

/// Counts since start.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counters {
    /// fdatasync calls of the log.
    pub wal_syncs: u64,
    /// Bytes written to the log.
    pub wal_bytes: u64,
    /// Messages sent to peers.
    pub messages_sent: u64,
    /// Bytes sent to peers, content connections included.
    pub bytes_sent: u64,
    /// Connections refused: another cluster, a wrong name, garbage.
    pub refused_connections: u64,
    /// Elections that this node began.
    pub elections: u64,
    /// Changes of the leader.
    pub leader_changes: u64,
    /// Times that the log ran out of disk space.
    pub log_full: u64,
    /// Time to write and sync each batch of the log.
    pub syncs: Histogram,
    /// Time from the leader's log until a change is in the folders of all members. Measured while
    /// this node leads; members report their progress ten times a second.
    pub everywhere: Histogram,
}
