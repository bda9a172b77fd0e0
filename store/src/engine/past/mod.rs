//! The *exact past*, which knows the tree after each entry of the log, and its snapshots: names for entries whose trees
//! are kept.
//!
//! The rows are agreed state (`agreed/changes.rs`), and `index/past*.rs` reads them. This folder has the engine's part:
//!
//! - `reading.rs` answers requests for past trees, changes and contents.
//! - `snapshots.rs` proposes the changes of snapshots that clients ask for.
//! - `ending.rs` lets the deletion of a snapshot free a full disk.
//! - `upkeep.rs` has what the leader proposes by itself: scheduled snapshots, and the removal of old changes.

pub(super) mod ending;
mod reading;
mod snapshots;
mod upkeep;
