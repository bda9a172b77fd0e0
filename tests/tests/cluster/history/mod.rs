//! Old versions, snapshots, restore and undo: `docs/reference/history.md`.

mod emergencies;
pub(crate) mod forget;
mod kept_bytes;
mod kept_past;
mod looking_back;
mod old_versions;
mod overwrites;
mod past_costs;
mod restore;
mod snapshots;
mod undo;
