//! The promises, with and without faults: `docs/reference/guarantees.md`.

mod accounts;
mod failover;
mod faults;
mod file_systems;
pub(crate) mod files;
mod invisible;
mod lone_writer;
mod overflow;
mod owners;
pub(crate) mod power;
mod smoke;
