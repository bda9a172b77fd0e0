//! Metrics and systemd: `docs/settings.md`.

mod monitoring;
mod notify;
mod unit;
