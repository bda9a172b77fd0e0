//! Messages between the engines of two nodes. They bypass the log, and share the connections of the content workers.
//!
//! The first four transfer a *state*: the whole agreed picture at one position of the log, in pages. A node needs one
//! if the log no longer has the entries that it lacks. The members of a cluster are upgraded one by one, so two
//! versions of Pickbox must be able to read each other's messages.

use std::convert::Infallible;

use pickbox_raft_core::ids::LogPosition;
use postcard::{DecodeError, DeserializerError, UnexpectedEnd};
use serde::{Deserialize, Serialize};

use crate::engine::cluster::comparison::StateDigest;
use crate::engine::cluster::peer_requests::{PeerRequest, PeerResponse};
use crate::index::Cursor;

/// The first byte of each message, by which a content worker knows to pass it on to its engine. No message between
/// content workers begins with it.
pub const ENGINE_TAG: u8 = 0xE0;

/// A message between the engines of two nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::engine) enum PeerMessage {
    /// Asks for the first page of a state.
    Begin {
        /// The state is of this position or a later one.
        at_least: LogPosition,
    },
    /// Asks for another page of a state.
    Continue {
        /// The position of the state.
        position: LogPosition,
        /// Where the page begins.
        cursor: Cursor,
    },
    /// A page. Its bytes contain the position of the state and the number of the page.
    Page {
        /// Where the next page begins; `None` after the last.
        next: Option<Cursor>,
        /// The encoded page.
        bytes: Vec<u8>,
    },
    /// The sender does not have the state of this position.
    Gone {
        /// The position that was asked for.
        position: LogPosition,
    },
    /// The digest of the sender's agreed tree. Nodes compare these to check that the log gave them the same result.
    Sum(StateDigest),
    /// A question to the other node, for example for its status. [`crate::engine::cluster::peer_requests`] lists them.
    Ask {
        /// The version of the request's format. Added fields leave it as it is. A request of another version is
        /// answered with `Unknown`, since it might be misread.
        version: u8,
        /// The number that the response repeats.
        number: u64,
        /// The request.
        question: PeerRequest,
    },
    /// The response to an [`Self::Ask`].
    Tell {
        /// The version of the response's format. A response of another version is dropped.
        version: u8,
        /// The number of the request.
        number: u64,
        /// The response.
        told: PeerResponse,
    },
}

/// Padding for a message from an earlier version, which lacks the fields that were added at its end since. In
/// postcard's encoding a zero reads as 0, `false`, `None` or an empty list.
const LATER_FIELDS: [u8; 32] = [0; 32];

impl PeerMessage {
    /// Reads a message of this version or another one. Fields that a later version adds are ignored, fields that an
    /// earlier version lacks are zero.
    pub(in crate::engine) fn read(
        bytes: &[u8],
    ) -> Result<Self, DeserializerError<UnexpectedEnd, Infallible>> {
        match postcard::from_bytes(bytes) {
            // The sender may be an earlier version. Any other error means that the message is unknown or damaged.
            Err(DeserializerError::Decode(DecodeError::Pop(UnexpectedEnd))) => {
                postcard::from_bytes(&[bytes, &LATER_FIELDS].concat())
            }
            read => read,
        }
    }
}
