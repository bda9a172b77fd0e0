//! What git needs beyond the order of changes. Its deletions are weighed in [`super::deletions`].
//!
//! git keeps all that is staged in one file, `index`. With reftable it also names all refs through one file,
//! `tables.list`. Both are rewritten as a whole for any change, so unrelated commands on two hosts meet in them.
//!
//! - `whole_files.rs` tells the log what a version of these files means, and respects git's locks on them.
//! - `lost_lists.rs` remembers the versions of `tables.list` that lost a conflict.
//! - `tables.rs` keeps the tables of refs that are still needed after such a conflict.
//! - `lost_refs.rs` reports the refs that the conflict lost, and how to recover them.
//! - `reading.rs` reads git's files from the folder.

mod lost_lists;
mod lost_refs;
pub(super) mod reading;
pub(super) mod tables;
mod whole_files;

pub(super) use self::lost_lists::LostLists;
