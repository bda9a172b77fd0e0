//! Transfers and corruption of large files: `docs/large-files.md`.

mod busy_files;
mod chunks;
mod rot;
