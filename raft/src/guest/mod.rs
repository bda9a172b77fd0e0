//! Connections of guests: hosts that reach the peer port but are no members. Mirrors are guests.
//!
//! A guest dials with a protocol name of its own, so its connection never reaches the consensus thread or the
//! bulk thread. After the TLS handshake it sends one message of fixed size, the same as a joining node. The thread
//! `gate` checks its key, or else its token, against the [`GuestList`], and passes the connection to the
//! [`GuestDoor`]. The owner of the door gives the answer; from then on the stream carries the owner's protocol.
//!
//! A guest that proves a token and names itself with nothing only wants a preview of the cluster. That works with the
//! token of a member too, and uses up neither.
//!
//! This crate does not store the list. The owner of the door keeps it up to date.

mod answer;
mod dial;
mod door;
mod stream;

pub use dial::{DialError, GuestKey, dial, dial_for_preview};
pub use door::{Enrolment, Guest, GuestDoor, GuestList};
pub use stream::{Closer, GuestStream};

pub(crate) use door::{Caller, Decision, Reception};

#[cfg(test)]
mod tests;
