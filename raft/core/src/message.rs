//! The messages between members.

use alloc::sync::Arc;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::ids::{Incarnation, Index, LogPosition, NodeId, ReadId, Serial, Term};
use crate::log::{Content, Entry, Proposal};

/// One message from one member to another.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Message {
    /// The sender. The transport must have checked that the connection belongs to this member.
    pub from: NodeId,
    /// The receiver.
    pub to: NodeId,
    /// The sender's term when it made the message.
    pub term: Term,
    /// The content.
    pub body: Body,
}

/// The content of a message.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Body {
    /// Asks for a vote.
    Vote {
        /// What kind of vote.
        ballot: Ballot,
        /// The last entry of the candidate's log.
        last: LogPosition,
    },
    /// Answers [`Body::Vote`].
    VoteReply {
        /// The kind of vote.
        ballot: Ballot,
        /// The answer.
        verdict: VoteAnswer,
    },
    /// Entries from the leader.
    Append {
        /// The entry before the first of `entries`.
        previous: LogPosition,
        /// The leader's commit index, possibly beyond these entries.
        commit: Index,
        /// The entries in order and without gaps; may be empty.
        entries: Vec<Arc<Entry>>,
    },
    /// The sender's log equals the leader's up to `matched`, and is durable.
    Appended {
        /// The highest acknowledged index.
        matched: Index,
    },
    /// The sender's log does not contain `previous` of an append.
    AppendRejected {
        /// The index of that `previous`.
        previous: Index,
        /// An entry that both logs may have: the sender's last one at or before `previous` whose
        /// term is not above that of `previous`.
        hint: LogPosition,
    },
    /// The receiver's log is committed up to this index. Sent as soon as that is known.
    Commit {
        /// Never beyond what the receiver has acknowledged.
        commit: Index,
    },
    /// The sender's log is committed and durable up to `at`. The leader continues from there, if
    /// its own log has that position.
    CommittedTo {
        /// The last committed position.
        at: LogPosition,
    },
    /// Shows that the leader is alive.
    Heartbeat {
        /// The commit index, never beyond `matched`.
        commit: Index,
        /// The highest index that the receiver acknowledged in this term. If it has less, its disk
        /// lost entries.
        matched: Index,
        /// Repeated in the answer; confirms reads.
        round: u64,
    },
    /// Answers [`Body::Heartbeat`].
    HeartbeatReply {
        /// The round of the heartbeat.
        round: u64,
        /// The highest index that the sender has applied.
        applied: Index,
        /// The highest index whose changes are in the sender's folder.
        placed: Index,
        /// The duration of the sender's disk syncs, in microseconds; 0 if that is not known. A witness
        /// whose disk is full sends the largest number.
        sync_us: u32,
    },
    /// The leader's log no longer has the receiver's next entries: the receiver must fetch a whole
    /// state.
    InstallState {
        /// The state must include at least this position.
        at_least: LogPosition,
    },
    /// Asks the receiver to campaign at once, to hand it leadership (thesis, 3.10).
    TimeoutNow,
    /// A follower asks which index it must have applied for a linearizable read.
    ReadIndex {
        /// Identifies the request at its origin.
        id: ReadId,
    },
    /// Answers [`Body::ReadIndex`].
    ReadIndexReply {
        /// Which request.
        id: ReadId,
        /// `None`: the sender cannot confirm the read; ask again.
        index: Option<Index>,
    },
    /// A proposal, forwarded to the leader.
    Propose(Arc<Proposal>),
    /// The leader's refusal of [`Body::Propose`].
    ProposeRefused {
        /// The run of the origin that made the proposal.
        incarnation: Incarnation,
        /// The serial of the proposal.
        serial: Serial,
        /// Why.
        reason: ProposalRefusal,
    },
}

impl Body {
    /// Whether all values are within their valid ranges.
    #[must_use]
    pub fn is_plausible(&self) -> bool {
        let index = |index: &Index| *index <= Index::MAX;
        let at = |at: &LogPosition| at.index <= Index::MAX && at.term <= Term::MAX;
        match self {
            Self::Vote { last, .. } => at(last),
            Self::Append { previous, commit, entries } => {
                let sound = |entry: &Arc<Entry>| match &entry.content {
                    Content::Members(members) => members.is_sound(),
                    Content::Noop | Content::Proposal(_) => true,
                };
                let fits = |entry: &Arc<Entry>| at(&entry.position()) && sound(entry);
                at(previous) && index(commit) && entries.iter().all(fits)
            }
            Self::Appended { matched: one } | Self::Commit { commit: one } => index(one),
            Self::AppendRejected { previous, hint } => index(previous) && at(hint),
            Self::CommittedTo { at: place } | Self::InstallState { at_least: place } => at(place),
            Self::Heartbeat { commit, matched, .. } => index(commit) && index(matched),
            Self::HeartbeatReply { applied, placed, .. } => index(applied) && index(placed),
            Self::ReadIndexReply { index: found, .. } => found.as_ref().is_none_or(index),
            Self::VoteReply { .. }
            | Self::TimeoutNow
            | Self::ReadIndex { .. }
            | Self::Propose(_)
            | Self::ProposeRefused { .. } => true,
        }
    }

    /// Whether a follower sends this in answer to a leader or a candidate.
    pub(crate) const fn is_answer(&self) -> bool {
        matches!(
            self,
            Self::VoteReply { .. }
                | Self::Appended { .. }
                | Self::AppendRejected { .. }
                | Self::CommittedTo { .. }
                | Self::HeartbeatReply { .. }
        )
    }

    /// Whether this message is valid only in its own term. Proposals and reads are not bound to it:
    /// a proposal may be late, and a read is confirmed separately.
    #[must_use]
    pub const fn is_of_a_term(&self) -> bool {
        !matches!(
            self,
            Self::Propose(_)
                | Self::ProposeRefused { .. }
                | Self::ReadIndex { .. }
                | Self::ReadIndexReply { .. }
        )
    }
}

/// The kinds of vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Ballot {
    /// Asks whether the receiver would vote for the sender in the next term. Changes no state
    /// (thesis, 9.6).
    Pre,
    /// Asks for a vote in the message's term.
    Real,
    /// Like `Real`, but at the leader's request, so its lease does not count (thesis, 4.2.3).
    Handover,
}

/// The answer to a request for a vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum VoteAnswer {
    /// Yes.
    Granted,
    /// No.
    Refused,
}

/// The same as [`VoteAnswer`], for programs that know it by this name.
pub use self::VoteAnswer as Verdict;

/// Why a proposal was not appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ProposalRefusal {
    /// This node does not lead. Propose to the named leader, if one is known.
    NotLeader(Option<NodeId>),
    /// The named holders are not a majority of each configuration in force.
    NeedHolders,
    /// Over [`crate::limits::ENTRY_BYTES_MAX`].
    TooLarge,
    /// Too many entries are uncommitted, or leadership is being handed over. Try again soon.
    Busy,
}

/// The same as [`ProposalRefusal`], for programs that know it by this name.
pub use self::ProposalRefusal as Refusal;
