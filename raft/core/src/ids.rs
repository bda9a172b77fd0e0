//! The numbers of Raft. Each is a type of its own, so that they cannot be mixed up.

use serde::{Deserialize, Serialize};

macro_rules! number {
    ($(#[$doc:meta])* $name:ident) => {
        number! { $(#[$doc])* $name, shown as core::convert::identity }
    };
    ($(#[$doc:meta])* $name:ident, shown as $shown:path) => {
        $(#[$doc])*
        #[derive(
            Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
        )]
        pub struct $name(u64);

        impl $name {
            /// The smallest value; where a number names something, zero names nothing.
            pub const ZERO: Self = Self(0);

            /// The largest valid value. No real counter comes near it, so a message with a larger
            /// one is rejected.
            pub const MAX: Self = Self(1 << 62);

            /// Wraps a plain integer.
            #[must_use]
            pub const fn new(value: u64) -> Self {
                Self(value)
            }

            /// The plain integer.
            #[must_use]
            pub const fn get(self) -> u64 {
                self.0
            }

            /// The next number. Panics on overflow, which no counter here reaches.
            #[must_use]
            pub const fn next(self) -> Self {
                Self(self.0 + 1)
            }

            /// The previous number; zero stays zero.
            #[must_use]
            pub const fn previous(self) -> Self {
                Self(self.0.saturating_sub(1))
            }

            /// The distance from this to `later`; zero if `later` is smaller.
            #[must_use]
            pub const fn distance_to(self, later: Self) -> u64 {
                later.0.saturating_sub(self.0)
            }
        }

        impl core::fmt::Display for $name {
            fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
                $shown(*self).0.fmt(f)
            }
        }
    };
}

number! {
    /// A member's internal number. The leader assigns a new one at each join; it is never zero and
    /// never reused. People know nodes by name ([`crate::members::Member::name`]).
    NodeId, shown as NodeId::unmarked
}

impl NodeId {
    /// Marks the number of a witness. Such a number is above [`Self::MAX`], so no other member can have it, and a
    /// version that knows no witnesses rejects the list of members.
    const WITNESS_BIT: u64 = Self::MAX.0;

    /// Whether this is the number of a witness: a member that votes, but stores no proposals and never leads.
    #[must_use]
    pub const fn is_witness(self) -> bool {
        self.0 > Self::WITNESS_BIT
    }

    /// This number, marked as that of a witness.
    #[must_use]
    pub const fn as_witness(self) -> Self {
        Self(self.0 | Self::WITNESS_BIT)
    }

    /// This number without the mark of a witness. It is unique too, and is the one to show to people.
    #[must_use]
    pub const fn unmarked(self) -> Self {
        if self.is_witness() { Self(self.0 - Self::WITNESS_BIT) } else { self }
    }
}

number! {
    /// A Raft term (Raft paper, 5.1).
    Term
}
number! {
    /// The index of an entry in the log, from 1; 0 is before the first.
    Index
}
number! {
    /// The tag of a batch of log operations. Only this tag acknowledges the batch as durable.
    IoSeq
}
number! {
    /// Identifies a `ReadIndex` request of one node.
    ReadId
}
number! {
    /// Identifies one run of a node: a random number drawn at each start. It distinguishes this run
    /// from earlier ones and from runs of a copied state.
    Incarnation
}
number! {
    /// The number of times that an operator gave up the majority and founded the cluster anew from
    /// the remaining nodes. Members of different epochs do not communicate.
    Epoch
}
number! {
    /// The number of a proposal within one incarnation, from 1.
    Serial
}

/// The position of an entry: its index and the term in which a leader made it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct LogPosition {
    /// The index.
    pub index: Index,
    /// The term.
    pub term: Term,
}

/// A cluster's identity: 128 random bits drawn at bootstrap.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ClusterId(pub [u8; 16]);

impl core::fmt::Display for ClusterId {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// Identifies a public key: the SHA-256 of its `SubjectPublicKeyInfo` in DER (RFC 8410), as
/// `openssl pkey -pubin -outform DER | sha256sum` prints it.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Fingerprint(pub [u8; 32]);

impl core::fmt::Debug for Fingerprint {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "Fingerprint({self})")
    }
}

impl core::fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// Identifies a join token: the first bytes of its public key.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TokenId(pub [u8; 8]);

impl TokenId {
    /// The identifier of the token with this public key.
    #[must_use]
    pub fn of(public_key: &[u8; 32]) -> Self {
        let mut id = [0; 8];
        id.iter_mut().zip(public_key).for_each(|(place, byte)| *place = *byte);
        Self(id)
    }
}

impl core::fmt::Debug for TokenId {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "TokenId({self})")
    }
}

impl core::fmt::Display for TokenId {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}
