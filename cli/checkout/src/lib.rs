//! Writes a tree of the cluster into a directory on this host: for mirrors, hooks' copies and exports.
//!
//! It reaches the disk only through `Folder`, and cannot print or exit. So the simulator runs it too.
//!
//! A [`TreeWriter`] fills an empty directory once, with little memory. A [`KeptDirectory`] goes from tree to tree. Its
//! wanted `tree` is in memory, and a change only marks paths as suspect. One pass examines those (`survey`), decides
//! (`plan`), prepares all new entries (`stage`) and then renames them into place (`place`). The `course` of the changes
//! adds their order, and the directories that arrive in one step (`relocate`). At the start every path is suspect, which
//! also repairs a crash.

mod accounts;
mod attributes;
mod course;
mod databases;
mod directory;
mod failure;
mod fetch;
mod ledger;
mod own_numbers;
mod place;
mod plan;
mod relocate;
mod replaced;
mod reuse;
mod room;
mod sequence;
mod similar;
mod spares;
mod stage;
mod survey;
#[cfg(test)]
mod tests;
mod tree;
mod untracked;
mod work_area;
mod writer;

pub use accounts::AccountNumbers;
pub use attributes::HostRights;
pub use directory::{KeptDirectory, OtherFiles};
pub use failure::CopyFailure;
pub use fetch::{Feed, GrowingFile, Supplier, WantedFile, copy};
pub use ledger::TreePosition;
pub use replaced::ReplacedFiles;
pub use spares::Spares;
pub use tree::{ListedPart, Suspects, WantedEntry, WantedTree};
pub use work_area::{HostUser, INSIDE};
pub use writer::{Shortfalls, TreeWriter, WriteError};
