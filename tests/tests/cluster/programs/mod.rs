//! Common programs in the folder: `docs/programs.md`.

mod editors;
mod tools;
