//! The engine: one thread that owns the three pictures and makes them equal.
//!
//! All inputs are values ([`ports::Event`]): committed entries, sightings of the watcher, events of the content worker,
//! requests of clients, and the time. The outputs are values too ([`ports::Outgoing`]). Only the folder is changed
//! directly, because each step there depends on the result of the system call before it. Tests can still run without a
//! real disk, since `store/fs` simulates one.
//!
//! - *From the disk to the log*: `sightings` updates the row of a changed file. If it is newer than the log, it waits
//!   in the outbox, and `outbound` proposes it. When the entry is applied, `inbound` links the row to the new version.
//! - *From the log to the disk*: `inbound` applies an entry, makes the new files in staging and exchanges them with the
//!   old ones. The watcher reports the exchange, which equals the log.
//!
//! The loop in `run` takes events, and then makes a pass over the work that follows from them. `pass` has its five
//! phases, and the reasons for their order.
//!
//! # Shared state
//!
//! Three types own the state that all parts share. Their fields are private, they do not know [`Engine`], and they have
//! their own tests.
//!
//! | module | owns |
//! |---|---|
//! | `rows` | the rows and their journal |
//! | `pending` | one record for each row with pending work, changed only by named transitions |
//! | `gates` | the table of which halt stops which activity; `halts` has the conditions |
//!
//! # Parts of [`Engine`]
//!
//! Each has its state in its `mod.rs`, a `tick` for timed work, and a `deadline` for the next tick.
//!
//! | folder | part |
//! |---|---|
//! | `sightings` | what the watcher saw; ignore rules |
//! | `deletions` | files that left their place: renamed, deleted, or too many at once; the brake on mass overwriting |
//! | `forgetting` | removing forgotten versions from the history, staging and the log |
//! | `git` | git's index and its tables of refs, when several hosts change them |
//! | `outbound` | the outbox, proposals, offers of large files |
//! | `order` | which changes wait for large files and renames, and for how long, on the way out and in |
//! | `inbound` | committed entries, staging, placing, quarantine |
//! | `clients` | reads, writes, `flush`, `wait`, `why`, versions |
//! | `cluster` | what nodes ask each other; levels, comparing digests, pausing |
//! | `disk` | which folder this is and whether it went back in time, room on the disk, access lists, owners and their correction |
//! | `databases` | SQLite: side files, when to copy, replacing a database; `store/src/sqlite` makes the copies |
//! | `writers` | the rule `writer`: putting back other hosts' changes, and keeping databases in step with their files |
//! | `past` | trees and changes of the exact past; snapshots |
//! | `keeping` | which contents of the past this node keeps, and which it lacks |
//! | `scrub` | repair of corrupt files |
//! | `lifecycle` | start, checkpoint, taking over a state |
//!
//! # Machines of their own
//!
//! These do not know [`Engine`]. Each has one adapter, which gives it events and a view, and carries out its effects.
//!
//! | module | job |
//! |---|---|
//! | `cuts` | takes the cuts of a service, in place of sightings and the outbox |
//! | `lag` | measures how far the data of each service is behind |
//! | `mounts` | finds the mounts that hide files or show old versions |
//! | `local_attributes` | finds the attributes that a move of a service would drop |
//! | `lost_turns` | records the directory of a service that this host has lost in a takeover |
//! | `takeover_bar` | keeps the standbys from taking a service over while this host cannot send its changes |
//! | `whole_cuts` | finds the newest cut of a service that this host has whole, if no reachable host has the last one |
//!
//! # Waiting
//!
//! A file of the log may wait for a local change, since placing it could overwrite that change. So a local change does
//! not wait for a placing: the two could wait for each other for ever.
//!
//! The one exception is the merge of two directories (`inbound/swaps.rs`). A program here has made a directory at a
//! name to which the log has renamed another one. Sending the new directory would achieve nothing: the log would answer
//! that it is the renamed one, which has a row already, so it would stay new and be sent again and again. It therefore
//! waits until placing has brought the renamed directory to the name, and moved the new one's entries into it. But the
//! renamed directory may have a local change of its own, which comes before its placing. If that is blocked in the
//! outbox, it may need the new directory in the log, as a move into it does, and the wait would close a cycle. Then the
//! new directory is sent as a conflict copy, which the log takes for a directory of its own, under another name.
//!
//! The engine's tests and the simulated folder run the checks of `invariants` after every pass.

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
mod takeover_bar;
mod takeover_bar_adapter;
#[cfg(test)]
mod tests;
mod uneven_rows;
mod whole_cuts;
mod whole_cuts_adapter;
mod writers;

pub use self::clients::content_reads::CAT_PIECE_BYTES;
pub use self::clients::pending_restores::{VERSIONS_AHEAD_MAX, VERSIONS_BACK_MAX};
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
pub use self::lost_turns::LeftServices;
pub use self::peer_message::ENGINE_TAG;
pub use self::ports::{Channels, Event, Reached, Taken};
#[cfg(any(test, feature = "simulated"))]
pub use self::reason_names::reasons_to_wait;
pub use self::state::Engine;
