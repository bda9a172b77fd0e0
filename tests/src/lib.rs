//! Simulator, checkers, black-box cluster tests, benchmarks: sees everything.

// Cargo.toml says why they are dependencies of this library.
use {proptest as _, shuttle as _, stateright as _};

pub mod attributes;
#[expect(clippy::missing_panics_doc, reason = "it belongs to tests and fails by panicking")]
pub mod bench;
#[expect(clippy::missing_panics_doc, reason = "it belongs to tests and fails by panicking")]
pub mod cluster;
pub mod folder_sim;
pub mod fuzz;
pub mod linearize;
pub mod log_life;
pub mod lone_writer;
pub mod needs;
pub mod no_lost_writes;
#[expect(clippy::missing_panics_doc, reason = "it belongs to tests and fails by panicking")]
pub mod other_user;
pub mod raft_sim;
#[expect(clippy::missing_panics_doc, reason = "it belongs to tests and fails by panicking")]
pub mod service_failover;
#[expect(clippy::missing_panics_doc, reason = "it belongs to tests and fails by panicking")]
pub mod sources;
#[expect(clippy::missing_panics_doc, reason = "it belongs to tests and fails by panicking")]
pub mod sqlite_transactions;
pub mod upgrade;
