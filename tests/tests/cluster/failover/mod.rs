//! A service that fails over: `docs/failover.md`.

mod cuts;
mod orders;
mod pausing;
mod pinned;
mod restoring;
pub(crate) mod services;
mod stopping;
