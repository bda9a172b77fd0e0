//! A service that fails over: `docs/failover.md`.

pub(crate) mod services;
