//! Databases in the folder: `docs/sqlite.md`.

mod short_lived;
