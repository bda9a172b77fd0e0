//! A service that fails over: `docs/reference/failover.md`.

mod addresses;
mod ailing;
mod alerts;
mod attributes;
mod cuts;
mod jobs;
mod late_writes;
pub(crate) mod lost_writes;
mod maintenance;
mod names;
mod older_promises;
mod orders;
mod patches;
mod paused_writers;
mod pausing;
pub(crate) mod pinned;
mod restoring;
pub(crate) mod services;
mod settings;
mod stopping;
mod whole_restore;
