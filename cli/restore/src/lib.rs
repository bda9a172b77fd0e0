//! Reads trees of the past, and plans the restores, undos and archives that follow from them.
//!
//! It knows a node only as a [`PastSource`], and cannot print, wait or exit. So the command line and the simulator run
//! the same code.
//!
//! Each way to take changes back selects from the exact past and builds the tree that it wants: [`restore`] for a
//! moment, [`put_back`] for one version or one deletion, and [`undo`] for selected changes. The one `planner` orders the
//! steps from the present tree to that one, [`room`] works out their space, and [`batches`] sends them. A later run
//! compares the trees anew, so it does only what is left.
//!
//! The directory of a service is taken back [`whole`], and [`nearby`] finds the moments at which that is possible.

pub mod archive;
pub mod batches;
mod directory_times;
mod former_tree;
pub mod holes;
mod ledger;
#[cfg(test)]
mod model;
pub mod nearby;
pub mod part;
mod picture;
mod plan;
mod planner;
pub mod put_back;
mod repositories;
pub mod restore;
pub mod rights;
pub mod room;
mod source;
#[cfg(test)]
mod tests;
pub mod trail;
pub mod undo;
mod undone_tree;
pub mod whole;

pub use plan::{LeftPath, LeftReason, PathChange, Plan, Task, Verb};
pub use source::{ChangeReader, NotedChange, Obstacle, PastSource};
