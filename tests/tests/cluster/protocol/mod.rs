//! Access for programs: `docs/protocol.md`.

mod admin;
mod file_api;
