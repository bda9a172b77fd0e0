//! The exact past and its snapshots: the requests of clients, and the leader's upkeep.
//!
//! The rows are agreed state (`agreed/changes.rs`), and `index/past*.rs` reads them.

pub(super) mod ending;
mod reading;
mod snapshots;
mod upkeep;
