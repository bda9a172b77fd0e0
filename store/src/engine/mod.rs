//! The engine: one thread that owns the three pictures and makes them equal.
//!
//! All inputs are values ([`ports::Event`]): committed entries, sightings of the watcher, events of the content worker,
//! requests of clients, and the time. The outputs are values too ([`ports::Outgoing`]). Only the folder is changed
//! directly.
//!
//! - *From the disk to the log*: `sightings` updates the row of a changed file. If it is newer than the log, it waits
//!   in the outbox, and `outbound` proposes it. When the entry is applied, `inbound` links the row to the new version.
//! - *From the log to the disk*: `inbound` applies an entry, makes the new files in staging and exchanges them with the
//!   old ones. The watcher reports the exchange, which equals the log.
//!
//! The state that all parts share has three owners, which do not know [`Engine`]: `rows` has the rows and their journal,
//! `pending` the work that is pending for them, and `gates` says which halt stops which activity. The other state of a
//! part is in its `mod.rs`. The steps are methods of [`Engine`], and `pass` has their order.
//!
//! `cuts`, `lag`, `local_attributes` and `mounts` are machines of their own, which do not know it either. Each has one adapter.

mod clients;
mod clock;
mod cluster;
mod content_events;
mod cut_adapter;
mod cuts;
mod databases;
mod deletions;
mod deliveries;
mod disk;
#[cfg(any(test, feature = "simulated"))]
mod dump;
mod fatal;
mod forgetting;
mod gates;
mod git;
mod halts;
mod inbound;
#[cfg(any(test, feature = "simulated"))]
mod invariants;
mod keeping;
mod lag;
mod lag_adapter;
mod lifecycle;
mod local_attributes;
mod local_attributes_adapter;
mod lost_turns;
mod lost_turns_adapter;
mod mount_adapter;
mod mounts;
mod order;
mod outbound;
mod pass;
mod past;
mod peer_message;
mod peers;
mod pending;
mod pictures;
pub mod ports;
mod queue;
#[cfg(any(test, feature = "simulated"))]
mod reason_names;
mod row_changes;
mod row_places;
mod row_view;
mod rows;
mod run;
mod scrub;
mod sightings;
#[cfg(any(test, feature = "simulated"))]
mod standstill;
mod state;
#[cfg(test)]
mod tests;
mod uneven_rows;
mod writers;

pub use self::clients::content_reads::CAT_PIECE_BYTES;
pub use self::clients::pending_restores::{VERSIONS_AHEAD_MAX, VERSIONS_BACK_MAX};
pub use self::cluster::founding_mark::mark_founding;
pub use self::cluster::{peer_codec, peer_requests};
pub use self::disk::folder_identity::FolderRule;
pub use self::disk::state_dir::StateDir;
pub use self::fatal::{Fatal, FolderMismatch};
pub use self::inbound::home::LOST_AND_FOUND;
#[cfg(any(test, feature = "simulated"))]
pub use self::invariants::InvariantCheck;
pub use self::lifecycle::adoption::ExistingFilesPolicy;
pub use self::lifecycle::lost::set_aside;
pub use self::lifecycle::open_index::{Position, open_index};
pub use self::lifecycle::options::EngineOptions;
pub use self::peer_message::ENGINE_TAG;
pub use self::ports::{Channels, Event, Reached, Taken};
#[cfg(any(test, feature = "simulated"))]
pub use self::reason_names::reasons_to_wait;
pub use self::state::Engine;
