//! The replicated log: Raft on disk and over the network.
//!
//! The crate keeps one ordered log equal on all members of a cluster and delivers the committed
//! entries to the caller's *state machine*: in Pickbox, the replicated folder.
//! [`pickbox_raft_core`] makes Raft's decisions without I/O; this crate adds the disk, the
//! connections and the threads.
//!
//! [`open`](open()) puts the parts together. Each runs on a thread of its own:
//!
//! ```text
//!   Handle ─ Command ─▶ consensus ─ Job ─▶ log-writer ─▶ disk
//!   ◀──── Delivery ────   │   ▲  ◀─ LogEvent ─┘
//!                         ▼   │ messages of Raft
//!                  gate ─▶ peers ◀─▶ bulk ─ BulkEvent ─▶
//! ```
//!
//! - [`consensus`] owns the Raft core and the sockets of the peers, and never touches a disk.
//! - [`log_writer`] writes the log ([`wal`]) and syncs it, one batch after the other.
//! - [`net::acceptor`] accepts connections and checks the key of each.
//! - [`bulk`] transfers file contents over separate connections.
//!
//! # The way of an edit
//!
//! 1. The state machine sends [`api::Command::Propose`]. `consensus` passes the proposal to the
//!    leader, over the network if need be.
//! 2. The leader appends an entry, and sends it to the log writer and to the peers at the same
//!    time.
//! 3. When a majority has synced it, the entry is committed.
//! 4. On each node it arrives as [`api::Delivery::Entries`], and the state machine applies it.
//!
//! # Where to begin
//!
//! Read [`api`] for the interface, then [`consensus`] for the event loop and [`wal`] for the format
//! and recovery of the log.
pub use pickbox_raft_core as core;

pub mod address;
pub mod api;
pub mod bulk;
mod checked_file;
pub mod consensus;
pub mod credentials;
pub mod disk;
pub mod guest;
pub mod handoff;
pub mod identity;
pub mod join;
pub mod keys;
pub mod log_writer;
pub mod lost;
pub mod names;
pub mod net;
mod open;
pub mod recover;
mod roster;
pub mod runs;
pub mod superseded;
pub mod token;
pub mod trace;
pub mod wal;
pub mod witness;

pub use consensus::{Closed, Handle, Stop};
pub use open::{Error, Options, Parts, Start, listen, open};

#[cfg(test)]
mod cluster_tests;
