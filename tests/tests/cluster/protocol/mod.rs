//! Access for programs: `docs/reference/protocol.md`.

mod admin;
mod file_api;
