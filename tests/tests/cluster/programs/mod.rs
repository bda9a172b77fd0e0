//! Common programs in the folder: `docs/reference/programs.md`.

mod editors;
mod tools;
