//! Carries out the plans of [`pickbox_restore`] for `pickbox restore` and `pickbox undo`, and reports on them.
//!
//! `job` makes a later run aim at the moment of an interrupted one. `space` checks the disks first, `sending` commits
//! the transactions, `hindrances` finds what keeps a folder from being as asked, and `summary` prints the result.
//! `services` sees to it that the directory of a service gets all of its changes or none.

pub(crate) mod hindrances;
pub(crate) mod job;
mod sending;
pub(crate) mod services;
mod space;
pub(crate) mod summary;
