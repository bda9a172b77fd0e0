//! Backups: `docs/reference/backups.md`.

mod year;
