//! Starting nodes on real servers: `docs/installing.md`.

mod provisioning;
mod starting;
mod used_host;
