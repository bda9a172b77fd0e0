//! The daemon's own extended attribute, which is never replicated. On the folder's root it says to which node and cluster
//! the folder belongs (trap T20). On a file in the history it says where that file came from.

use rustix::io::Errno;

use super::inherit::is_unsupported;
use super::{Dir, File, FolderError, Result};

/// The extended attribute; see docs/internals/format.md.
const MARK: &[u8] = b"user.pickbox";
/// The attribute beside it on the folder's root that says how much of the log the folder shows. Former releases would
/// refuse a folder with that in the mark itself.
const AGE_MARK: &[u8] = b"user.pickbox.shown";
/// Longest mark that is read, in bytes.
const MARK_BYTES_MAX: usize = 256;

impl Dir {
    /// The mark of this directory. `None` if it has none, the file system has no attributes or forbids
    /// them, or the mark is too long to be ours.
    ///
    /// # Errors
    /// Errors of the disk: then it is unknown whether there is a mark.
    pub fn mark(&self) -> Result<Option<String>> {
        self.text_of(MARK)
    }

    /// The note of the folder's age on this directory; `None` as for [`Self::mark`].
    ///
    /// # Errors
    /// As [`Self::mark`].
    pub fn age_mark(&self) -> Result<Option<String>> {
        self.text_of(AGE_MARK)
    }

    /// Sets the note of the folder's age.
    ///
    /// # Errors
    /// As [`Self::set_mark`].
    pub fn set_age_mark(&self, text: &str) -> Result<()> {
        self.handle
            .set_attribute(AGE_MARK, text.as_bytes())
            .map_err(|errno| FolderError::from_errno(self.path.clone(), errno))
    }

    fn text_of(&self, attribute: &[u8]) -> Result<Option<String>> {
        match self.handle.attribute(attribute) {
            Ok(mark) if mark.len() > MARK_BYTES_MAX => Ok(None),
            Ok(mark) => Ok(Some(String::from_utf8_lossy(&mark).into_owned())),
            Err(errno) if is_unsupported(errno) => Ok(None),
            Err(errno) => Err(FolderError::from_errno(self.path.clone(), errno)),
        }
    }

    /// Sets the mark of this directory.
    ///
    /// # Errors
    /// `Blocked` without the right to write to it; `Other` where the file system has no
    /// attributes; `NoSpace`.
    pub fn set_mark(&self, mark: &str) -> Result<()> {
        self.handle
            .set_attribute(MARK, mark.as_bytes())
            .map_err(|errno| FolderError::from_errno(self.path.clone(), errno))
    }
}

impl File {
    /// The mark of this file, if it has one that can be read.
    #[must_use]
    pub fn mark(&self) -> Option<Vec<u8>> {
        self.handle.attribute(MARK).ok()
    }

    /// Sets the mark of this file.
    ///
    /// # Errors
    /// Without the right to write to the file, without space, or where the file system has no attributes.
    pub fn set_mark(&self, mark: &[u8]) -> std::result::Result<(), Errno> {
        self.handle.set_attribute(MARK, mark)
    }

    /// Removes the mark of this file.
    ///
    /// # Errors
    /// If it has none, or without the right to write to the file.
    pub fn remove_mark(&self) -> std::result::Result<(), Errno> {
        self.handle.remove_attribute(MARK)
    }
}
