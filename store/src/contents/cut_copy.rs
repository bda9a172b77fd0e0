//! Where the copy of a file of a cut is.

use std::sync::Arc;

use pickbox_fs::{Dir, File, FolderError};
use pickbox_types::name::Name;

/// The copy of a file of a cut.
#[derive(Clone, Debug)]
pub enum CutCopy {
    /// It has this name in staging.
    Staged(Name),
    /// It is in memory, because the disk is full.
    Memory(Arc<File>),
}

impl CutCopy {
    /// Opens it for reading and writing.
    ///
    /// # Errors
    /// If it is gone, or descriptors have run out.
    pub fn open(&self, staging: &Dir) -> Result<File, FolderError> {
        match self {
            Self::Staged(name) => staging.open_ours(name),
            Self::Memory(file) => {
                file.duplicate().map_err(|it| FolderError::from_errno(staging.path().clone(), it))
            }
        }
    }
}

impl PartialEq for CutCopy {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Staged(one), Self::Staged(other)) => one == other,
            (Self::Memory(one), Self::Memory(other)) => Arc::ptr_eq(one, other),
            _ => false,
        }
    }
}

impl Eq for CutCopy {}
