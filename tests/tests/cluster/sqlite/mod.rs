//! Databases in the folder: `docs/reference/sqlite.md`.

mod short_lived;
