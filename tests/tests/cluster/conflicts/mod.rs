//! Concurrent edits: `docs/conflicts.md`.

mod storm;
pub(crate) mod web_server;
