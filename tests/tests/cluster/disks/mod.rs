//! Disks that are full, mounted apart or restored: `docs/reference/disks.md`.

mod full;
pub(crate) mod places;
mod returning;
