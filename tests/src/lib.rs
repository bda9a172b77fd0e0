//! Simulator, checkers, black-box cluster tests, benchmarks: sees everything.

pub mod attributes;
#[expect(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::missing_panics_doc,
    reason = "it belongs to tests and fails by panicking"
)]
pub mod bank;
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
#[expect(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::missing_panics_doc,
    reason = "it belongs to tests and fails by panicking"
)]
pub mod drill;
#[expect(clippy::indexing_slicing, reason = "it belongs to tests and fails by panicking")]
pub mod folders;
pub mod fuzz;
#[expect(
    clippy::expect_used,
    clippy::indexing_slicing,
    reason = "it belongs to tests and fails by panicking"
)]
pub mod hammer;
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
pub mod lone;
#[expect(
    clippy::expect_used,
    clippy::missing_panics_doc,
    reason = "it belongs to tests and fails by panicking"
)]
pub mod other_user;
pub mod sim;
#[expect(
    clippy::expect_used,
    clippy::panic,
    clippy::missing_panics_doc,
    reason = "it belongs to tests and fails by panicking"
)]
pub mod sources;
#[expect(clippy::expect_used, reason = "it belongs to tests and fails by panicking")]
pub mod upgrade;
