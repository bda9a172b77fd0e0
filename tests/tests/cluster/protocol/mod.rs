//! Access for programs: `docs/internals/protocol.md`.

mod admin;
mod file_api;
