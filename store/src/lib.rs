//! The replicated folder of one node. This crate decides which local edits go into the Raft log, and brings the
//! committed edits of all nodes into the folder of the user.
//!
//! # Three pictures
//!
//! A node keeps three pictures of the folder and compares them, file by file:
//!
//! 1. **agreed** ([`agreed`], stored in [`index`]): what the log says ([`pickbox_types::record::Record`]). It is the same on every
//!    node.
//! 2. **placed** ([`placed`]): what this node last saw on its disk, and the agreed version that this came from.
//! 3. **actual** ([`pickbox_fs`]): what the file system says now.
//!
//! [`pickbox_types::reconcile::reconcile`] takes the three pictures of one file and returns what to do: propose an edit to the log,
//! place a file on the disk, or nothing. It is a pure function, and every event leads to it: a report of inotify, a
//! committed log entry, a restart.
//!
//! The log itself carries only small files. [`contents`] copies larger ones from node to node beside it.
//!
//! # The way of an edit
//!
//! The [`engine`] is one thread that owns the pictures. Its folders follow the way of an edit:
//!
//! 1. `sightings`: the watcher reports a changed file. It differs from the agreed version, so it waits in the outbox.
//! 2. `outbound`: all that waits is proposed as one log entry. A large file is first copied to a majority of nodes.
//! 3. `inbound/applied.rs`: when the entry is committed, every node applies it to its agreed picture.
//! 4. `inbound/stage.rs` and `inbound/place.rs`: the other nodes write the new file beside the folder, then exchange it
//!    with the old one.
//! 5. `sightings`: the watcher reports that exchange too. All three pictures are equal, and the edit is done.
//!
//! # Where to begin
//!
//! Read the table in `types/src/reconcile.rs`, then `engine/mod.rs`, then the rules for conflicts in `agreed.rs`.

pub mod agreed;
pub mod background;
pub mod checksums;
mod compression;
pub mod contents;
mod encoding;
pub mod engine;
pub mod index;
pub mod locate;
pub mod lost_turns;
pub mod patches;
pub mod placed;
mod redb_file;
mod securing;
pub mod sqlite;
pub mod state_file;
pub mod syncer;
