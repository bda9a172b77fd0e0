//! A service that fails over: `docs/failover.md`.

mod orders;
mod restoring;
pub(crate) mod services;
mod stopping;
