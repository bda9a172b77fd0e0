//! The commands, as the documents print them: `docs/command-line.md`.

mod documents;
mod entry_points;
mod flags;
mod standpoint;
