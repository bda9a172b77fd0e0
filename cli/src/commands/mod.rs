//! The commands of `pickbox`, one module each. Most are clients of a running daemon.

pub(crate) mod barriers;
pub(crate) mod cluster;
pub(crate) mod conflicts;
pub(crate) mod doctor;
pub(crate) mod files;
pub(crate) mod forget;
pub(crate) mod holds;
mod hook_waits;
pub(crate) mod hooks;
pub(crate) mod member;
pub(crate) mod open_files;
pub(crate) mod past;
pub(crate) mod pause;
pub(crate) mod recover;
pub(crate) mod resolve;
pub(crate) mod rules;
pub(crate) mod scrub;
pub(crate) mod setup;
pub(crate) mod snapshot;
mod snapshot_bytes;
pub(crate) mod status;
pub(crate) mod token;
pub(crate) mod top;
pub(crate) mod transfers;
pub(crate) mod upgrade;
pub(crate) mod versions;
pub(crate) mod why;
