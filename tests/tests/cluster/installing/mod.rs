//! Starting nodes on real servers: `docs/reference/installing.md`.

mod provisioning;
mod starting;
mod used_host;
