//! Raft consensus without I/O: events go in, instructions come out.
//!
//! Raft keeps one ordered log equal on several nodes. This crate makes a node's decisions: for which
//! node it votes, which entries it sends, when an entry is committed. It reads no clock, disk or
//! socket; the crate `pickbox-raft` does that for it.
//!
//! Three ideas carry the design:
//!
//! - **Events in, output out.** [`Core::step`] takes the time and one [`CoreEvent`], and adds to an
//!   [`Output`] what the caller has to do: write to the log, send messages, apply entries. Equal
//!   inputs give equal outputs, so tests and simulations run the same code as the daemon.
//! - **Writes finish later.** Each batch of log operations has a tag, and [`CoreEvent::Durable`]
//!   reports the tag once the batch is synced. The core holds back every message that depends on an
//!   unfinished sync.
//! - **The members are in the log.** An entry with a new list of [`members::Members`] takes effect
//!   when it is appended, on each node at the same place of the log.
//!
//! In all comments here, "the state machine" is the caller's part that applies committed entries.
//! In Pickbox it is the replicated folder.
//!
//! # The way of an edit
//!
//! 1. The leader gets a [`CoreEvent::Propose`]. Other nodes send their proposals to it
//!    ([`Core::forward`]).
//! 2. The leader appends an entry, and sends it to its peers while its own disk syncs.
//! 3. Each follower appends the entry and acknowledges it after its own sync.
//! 4. Once a majority has the entry on disk, the leader commits it and informs the followers.
//! 5. Each node puts the entry into [`Output::committed`], and its state machine applies it.
//!
//! # Where to begin
//!
//! Read [`event`] for the interface and `machine.rs` for the dispatch of events. Then follow the
//! edit through `leading.rs` and `following.rs`. "Thesis" in a comment is Diego Ongaro's,
//! "Consensus: Bridging Theory and Practice" (2014).
#![no_std]
extern crate alloc;

mod apply_queue;
mod backoff;
mod bytes;
mod change;
mod digest;
mod election;
pub mod event;
mod fitness;
mod following;
mod handover;
pub mod ids;
mod journal;
mod leading;
pub mod limits;
pub mod log;
mod log_view;
mod machine;
pub mod members;
mod membership;
pub mod message;
mod progress;
mod quorum;
mod random;
mod reads;
mod restored;
mod role;
pub mod supersession;
pub mod time;
mod witness;

pub use change::Changed;
pub use event::{CoreEvent, Output};
pub use fitness::{Delays, Unfitness};
pub use machine::{Config, Core, PeerStatus, PreVote};
pub use quorum::VoteResult;
pub use restored::Restored;
pub use witness::Redundancy;
