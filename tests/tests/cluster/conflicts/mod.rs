//! Concurrent edits: `docs/reference/conflicts.md`.

mod storm;
pub(crate) mod web_server;
