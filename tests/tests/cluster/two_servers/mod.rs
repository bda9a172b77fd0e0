//! A cluster of two: `docs/reference/two-servers.md`.

mod pairs;
mod promoted;
mod reports;
