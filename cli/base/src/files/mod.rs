//! The file work of commands that run as root, in places where other accounts may rename things at any moment.
//!
//! - **A path is walked once, name by name, from one descriptor to the next** (`walk.rs`). After that, all calls are
//!   relative to an open [`Directory`], and follow no symlink.
//! - **An account's symlink is followed only to what that account owns** (`links.rs`). Users other than root follow
//!   every link, since the kernel limits what they can do behind it.
//! - **Files are created exclusively**, and a [`Replacement`] is on the disk with its name when it is finished.
//! - **Trees are copied, removed and given away by descriptors** (`copy.rs`, `trees.rs`).
//!
//! `tests/tests/house.rs` keeps other ways of writing out of those commands.

mod copy;
mod directory;
mod inode;
mod links;
mod output;
mod replacement;
#[cfg(test)]
mod tests;
mod trees;
mod walk;

use std::fs::File;
use std::io;
use std::path::Path;

pub use self::directory::Directory;
pub use self::inode::Inode;
pub use self::output::Output;
pub use self::replacement::{Replacement, replace};
pub use self::walk::resolve;

/// The mode of a directory that only its owner can enter.
pub const PRIVATE_DIRECTORY: u32 = 0o700;
/// The mode of a directory that all can enter.
pub const PUBLIC_DIRECTORY: u32 = 0o755;
/// The mode of a file that only its owner can read.
pub const PRIVATE_FILE: u32 = 0o600;

/// Removes a file, or a symlink itself.
///
/// # Errors
/// If it is missing, or cannot be removed.
pub fn remove_file(path: &Path) -> io::Result<()> {
    Directory::around(path).and_then(|(parent, name)| parent.remove_file(name))
}

/// Removes an empty directory.
///
/// # Errors
/// If it is missing, or not empty.
pub fn remove_directory(path: &Path) -> io::Result<()> {
    Directory::around(path).and_then(|(parent, name)| parent.remove_directory(name))
}

/// Removes a directory with everything in it, or a symlink itself.
///
/// # Errors
/// As [`Directory::remove_tree`].
pub fn remove_tree(path: &Path) -> io::Result<()> {
    Directory::around(path).and_then(|(parent, name)| parent.remove_tree(name))
}

/// Opens a private file for appending or locking, and creates it if it is missing.
///
/// # Errors
/// As [`Directory::append`].
pub fn append(path: &Path) -> io::Result<File> {
    Directory::around(path).and_then(|(parent, name)| parent.append(name))
}
