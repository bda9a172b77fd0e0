//! Transfers and corruption of large files: `docs/reference/large-files.md`.

mod busy_files;
mod chunks;
pub(crate) mod rot;
