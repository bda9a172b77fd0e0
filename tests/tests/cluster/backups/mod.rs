//! Backups: `docs/backups.md`.

mod year;
