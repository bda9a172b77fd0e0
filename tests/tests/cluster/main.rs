//! Black-box tests: real daemons, real folders, on this machine.
//!
//! They need the built programs and some minutes, so they are ignored by a plain `cargo test`;
//! `make test-cluster` runs them (`N=5` for five nodes). tests/README.md says which environment
//! variables there are.

mod backups;
mod command_line;
mod conflicts;
mod dashboard;
mod deployments;
mod disks;
mod failover;
mod guarantees;
mod history;
mod hooks;
mod hosts;
mod ignoring;
mod installing;
mod interfaces;
mod large_files;
mod locks;
mod mirrors;
mod mounts;
mod operations;
mod performance;
mod problems;
mod programs;
mod protocol;
mod recipes;
mod rules;
mod security;
mod settings;
mod sqlite;
mod support;
mod two_servers;
mod upgrading;
mod witness;
