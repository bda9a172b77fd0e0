//! Simulator, checkers, black-box cluster tests, benchmarks: sees everything.

pub mod attributes;
#[expect(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::missing_panics_doc,
    reason = "it belongs to tests and fails by panicking"
)]
pub mod bench;
#[expect(
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    clippy::missing_panics_doc,
    reason = "it belongs to tests and fails by panicking"
)]
pub mod cluster;
#[expect(clippy::indexing_slicing, reason = "it belongs to tests and fails by panicking")]
pub mod folder_sim;
pub mod fuzz;
#[expect(
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "it belongs to tests and fails by panicking"
)]
pub mod linearize;
#[expect(clippy::expect_used, clippy::panic, reason = "it belongs to tests and fails by panicking")]
pub mod log_life;
#[expect(clippy::expect_used, clippy::panic, reason = "it belongs to tests and fails by panicking")]
pub mod lone_writer;
pub mod needs;
#[expect(
    clippy::expect_used,
    clippy::indexing_slicing,
    reason = "it belongs to tests and fails by panicking"
)]
pub mod no_lost_writes;
#[expect(
    clippy::expect_used,
    clippy::missing_panics_doc,
    reason = "it belongs to tests and fails by panicking"
)]
pub mod other_user;
pub mod raft_sim;
#[expect(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::missing_panics_doc,
    reason = "it belongs to tests and fails by panicking"
)]
pub mod service_failover;
#[expect(
    clippy::expect_used,
    clippy::panic,
    clippy::missing_panics_doc,
    reason = "it belongs to tests and fails by panicking"
)]
pub mod sources;
#[expect(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::missing_panics_doc,
    reason = "it belongs to tests and fails by panicking"
)]
pub mod sqlite_transactions;
#[expect(clippy::expect_used, reason = "it belongs to tests and fails by panicking")]
pub mod upgrade;
