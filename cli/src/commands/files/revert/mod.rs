//! Takes changes back with the exact past: the common part of `pickbox restore --at` and `pickbox undo`.
//!
//! Each command reads what it needs (`reading`) and computes the tree that it wants (`former_tree`; `ledger` and
//! `undone_tree`). The `planner` orders the steps from the present tree to that one, and `batches` sends them. These
//! decisions are pure functions. A later run compares the trees anew, so it does only what is left; `job` makes it
//! aim at the same moment.

mod batches;
pub(super) mod former_tree;
pub(super) mod job;
pub(super) mod ledger;
#[cfg(test)]
mod model;
pub(super) mod picture;
pub(super) mod planner;
pub(super) mod reading;
pub(super) mod summary;
#[cfg(test)]
mod tests;
pub(super) mod undone_tree;
