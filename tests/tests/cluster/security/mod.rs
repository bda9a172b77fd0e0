//! Access, secrets and the sandbox: `SECURITY.md`.

mod authority;
mod contained;
mod peers;
pub(crate) mod rights;
mod sandbox;
pub(crate) mod secrets;
mod service_accounts;
