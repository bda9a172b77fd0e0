//! Common programs in the folder: `docs/reference/programs.md`.

mod editors;
mod packages;
mod tools;
