//! The members of the cluster.

use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::ids::{Epoch, Fingerprint, Index, NodeId, TokenId};
use crate::limits::{DEPARTED_MAX, MEMBERS_MAX, NAME_BYTES_MAX, TOKENS_MAX};

/// What a member may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum MemberRole {
    /// Counts in every majority.
    Voter,
    /// Receives the log and counts nowhere.
    Learner,
    /// Like a learner. When it has caught up, the leader makes it a voter.
    Staging {
        /// The member that is removed in the same change. It may be gone from the list already, if
        /// it had lost its state.
        replaces: Option<NodeId>,
    },
}

impl MemberRole {
    /// Whether it counts in majorities.
    #[must_use]
    pub const fn is_voter(self) -> bool {
        matches!(self, Self::Voter)
    }
}

/// One member, as stored in the log.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Member {
    /// The member's internal number.
    pub id: NodeId,
    /// The name that people chose, such as `node1`: 1-64 bytes of `[A-Za-z0-9._-]`.
    pub name: String,
    /// Where its peers reach it, `HOST:PORT`.
    pub address: String,
    /// Voter or learner.
    pub role: MemberRole,
    /// The key that it proves to hold on each connection. `None`: an operator has listed it, and it
    /// has not joined yet.
    pub key: Option<Fingerprint>,
}

/// Permission for one node to join. This entry holds only the public key; joining requires the
/// secret.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct JoinToken {
    /// An Ed25519 public key (RFC 8032). The private key is derived from the token's secret.
    pub public_key: [u8; 32],
    /// The name that the joining node must have, if the token was made for one.
    pub name: Option<String>,
    /// Seconds since 1970, by the clock of the node where it was made.
    pub issued_at: u64,
    /// Seconds since 1970. From then on leaders refuse the token.
    pub expires_at: u64,
    /// The member where it was made. In a token for a witness the number is [marked](NodeId::as_witness).
    pub issued_by: NodeId,
}

impl JoinToken {
    /// Its short name, for people.
    #[must_use]
    pub fn id(&self) -> TokenId {
        TokenId::of(&self.public_key)
    }

    /// Whether it admits a witness, and no server.
    #[must_use]
    pub const fn is_for_witness(&self) -> bool {
        self.issued_by.is_witness()
    }
}

/// A former member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Departed {
    /// Its former number.
    pub id: NodeId,
    /// Its former key.
    pub key: Fingerprint,
    /// The log entry that removed it.
    pub at: Index,
}

/// The members at one place of the log. A `Members` entry takes effect when it is appended
/// (Ongaro's thesis, 4.1).
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Members {
    /// All members, ordered by id.
    pub members: Vec<Member>,
    /// The old voters while a joint change is under way (thesis, 4.3); otherwise empty.
    pub outgoing_voters: Vec<NodeId>,
    /// Old voters that are no longer in `members`. They receive the log until the change is over.
    pub leaving: Vec<Member>,
    /// The number of the next new member.
    pub next_id: NodeId,
    /// The epoch of the cluster: see [`Epoch`].
    pub epoch: Epoch,
    /// Unused join tokens, oldest first.
    pub tokens: Vec<JoinToken>,
    /// The most recently removed members, oldest first.
    pub departed: Vec<Departed>,
}

impl Members {
    /// The number of the node that founds a cluster. It is the only voter until the log has an
    /// entry with members.
    pub const FOUNDER: NodeId = NodeId::new(1);

    /// The members at the beginning of a new cluster's log: one voter.
    #[must_use]
    pub fn bootstrap(name: String, address: String, key: Fingerprint) -> Self {
        let (id, role) = (Self::FOUNDER, MemberRole::Voter);
        let member = Member { id, name, address, role, key: Some(key) };
        Self { members: alloc::vec![member], next_id: id.next(), ..Self::default() }
    }

    /// The member with this number.
    #[must_use]
    pub fn get(&self, id: NodeId) -> Option<&Member> {
        self.members.iter().find(|member| member.id == id)
    }

    /// Whether this node counts in a majority of some configuration in force.
    #[must_use]
    pub fn is_voter(&self, id: NodeId) -> bool {
        self.voters().any(|voter| voter == id) || self.outgoing_voters.contains(&id)
    }

    /// Whether this voter can be counted on. During a joint change only the old voters can: a
    /// majority of them is still required, and a new voter is not one of them.
    #[must_use]
    pub fn is_settled_voter(&self, id: NodeId) -> bool {
        if self.is_joint() {
            self.outgoing_voters.contains(&id)
        } else {
            self.voters().any(|voter| voter == id)
        }
    }

    /// Whether this list is valid. A correct leader appends no other.
    #[must_use]
    pub fn is_sound(&self) -> bool {
        let ordered = |list: &[Member]| list.is_sorted_by(|one, other| one.id < other.id);
        let given_out = |member: &Member| self.has_given_out(member.id);
        let outgoing = |member: &Member| self.outgoing_voters.contains(&member.id);
        let fits = self.tokens.len() <= TOKENS_MAX && self.departed.len() <= DEPARTED_MAX;
        let is_short = |text: &str| text.len() <= NAME_BYTES_MAX;
        fits && self.next_id <= NodeId::MAX
            && self.voting_servers().next().is_some()
            && ordered(&self.members)
            && self.peers().all(given_out)
            // During a change up to as many members may be leaving.
            && self.members.len().max(self.leaving.len()) <= MEMBERS_MAX
            && self.peers().all(|member| is_short(&member.name) && is_short(&member.address))
            && self.tokens.iter().all(|token| token.name.as_deref().is_none_or(is_short))
            && self.leaving.iter().all(|member| outgoing(member) && self.get(member.id).is_none())
            && self.outgoing_voters.iter().all(|id| self.peers().any(|member| member.id == *id))
    }

    /// Whether a change of the voters is under way.
    #[must_use]
    pub fn is_joint(&self) -> bool {
        !self.outgoing_voters.is_empty()
    }

    /// All nodes that peers connect to: the members, and old voters that are leaving.
    pub fn peers(&self) -> impl Iterator<Item = &Member> + '_ {
        self.members.iter().chain(&self.leaving)
    }

    /// Whether this node was removed. Only committed members give a final answer: ask
    /// [`crate::Core::committed_members`].
    #[must_use]
    pub fn has_removed(&self, id: NodeId) -> bool {
        self.has_given_out(id) && self.peers().all(|member| member.id != id)
    }

    fn has_given_out(&self, id: NodeId) -> bool {
        id != NodeId::ZERO && id.unmarked() < self.next_id
    }

    /// The member with this key, including old voters that are leaving.
    #[must_use]
    pub fn with_key(&self, key: Fingerprint) -> Option<&Member> {
        self.peers().find(|member| member.key == Some(key))
    }

    /// The former member that last had this key.
    #[must_use]
    pub fn departed_with(&self, key: Fingerprint) -> Option<&Departed> {
        self.departed.iter().rfind(|departed| departed.key == key)
    }

    /// The join token with this public key.
    #[must_use]
    pub fn token(&self, public_key: &[u8; 32]) -> Option<&JoinToken> {
        self.tokens.iter().find(|token| token.public_key == *public_key)
    }

    /// The voters of the incoming (or only) configuration.
    pub fn voters(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.members.iter().filter(|member| member.role.is_voter()).map(|m| m.id)
    }

    /// All nodes that receive the log: the members, and old voters that are leaving.
    pub fn everyone(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.peers().map(|member| member.id)
    }

    /// The approximate size in bytes.
    pub(crate) fn bytes(&self) -> usize {
        let texts = self.peers().map(|m| m.name.len() + m.address.len() + 24 + 33);
        let names = self.tokens.iter().map(|token| token.name.as_ref().map_or(0, String::len) + 56);
        texts.sum::<usize>()
            + names.sum::<usize>()
            + self.departed.len() * 48
            + self.outgoing_voters.len() * 8
    }
}
