//! Black-box tests: real daemons, real folders, on this machine.
//!
//! They need the built programs and some minutes, so they are ignored by a plain `cargo test`;
//! `make test-cluster` runs them (`N=5` for five nodes). tests/README.md says which environment
//! variables there are.
#![expect(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    reason = "tests fail by panicking"
)]

mod admin;
mod authority;
mod barriers;
mod busy_files;
mod chunks;
mod contained;
mod copies;
mod costs;
mod dashboard;
mod deployments;
mod documents;
mod editors;
mod emergencies;
mod entry_points;
mod failover;
mod faults;
mod file_api;
mod file_systems;
mod files;
mod flags;
mod forget;
mod full;
mod glance;
mod guards;
mod hang;
mod holds;
mod hook_reports;
mod hooks;
mod hosts;
mod ignoring;
mod interfaces;
mod invisible;
mod joining;
mod kept_bytes;
mod kept_past;
mod locks;
mod lone;
mod looking_back;
mod members;
mod mirror_admission;
mod mirror_border;
mod mirror_hooks;
mod mirror_releases;
mod mirrors;
mod monitoring;
mod notify;
mod old_versions;
mod overflow;
mod overwrites;
mod owners;
mod pairs;
mod past_costs;
mod pause;
mod peers;
mod places;
mod power;
mod problems;
mod provisioning;
mod recipes;
mod recovery;
mod released;
mod restore;
mod returning;
mod rights;
mod rot;
mod rotation;
mod routine;
mod rules;
mod sandbox;
mod scripts;
mod secrets;
mod services;
mod short_lived;
mod smoke;
mod snapshots;
mod standpoint;
mod starting;
mod storm;
mod tokens;
mod tools;
mod undo;
mod unit;
mod used_host;
mod web_server;
mod writers;
mod year;

/// Whether a test can mount file systems. If not, it is reported as skipped.
#[expect(clippy::print_stdout, reason = "scripts/no-skips reads it")]
fn may_mount() -> bool {
    let is_root = rustix::process::geteuid().is_root();
    if !is_root {
        println!("skipped: mounting needs root");
    }
    is_root
}
