//! Metrics and systemd: `docs/reference/settings.md`.

mod monitoring;
mod notify;
mod unit;
