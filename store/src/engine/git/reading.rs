//! Reads the files of a git repository from the folder.
//!
//! Users control these files, so their length is limited, and a failure is no error: the caller only knows less.

use pickbox_types::name::{Name, RelPath};

use crate::engine::state::Engine;

/// The longest index, table or list of refs that is read; about 150,000 files.
pub(super) const READ_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// One of git's fixed names.
pub(in crate::engine) fn named(name: &str) -> Name {
    Name::made(name.to_owned())
}

impl Engine {
    /// The bytes of one of git's files; `None` if it is missing, unreadable or too long.
    pub(in crate::engine) fn read_of_git(
        &self,
        directory: &RelPath,
        name: &Name,
    ) -> Option<Vec<u8>> {
        self.disk.folder.dir(directory).ok()?.read_small(name, READ_BYTES_MAX).ok()?.1
    }
}
