//! A service that fails over: `docs/failover.md`.

mod orders;
pub(crate) mod services;
mod stopping;
