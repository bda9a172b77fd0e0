//! A cluster of two: `docs/two-servers.md`.

mod pairs;
