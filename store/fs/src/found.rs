//! The answer to a look at the disk. A call that fails says nothing about the entry, so there are three answers.

use pickbox_types::name::{Name, RelPath};

use crate::{Dir, File, Folder, FolderError, Stat};

/// What a look has found. A question to it says on which side a failed look counts.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub enum Found<T = Stat> {
    /// It is there.
    Present(T),
    /// Nothing has that name, or its directory is gone.
    Absent,
    /// The call failed.
    Unknown(FolderError),
}

impl<T> From<Result<T, FolderError>> for Found<T> {
    fn from(result: Result<T, FolderError>) -> Self {
        match result {
            Ok(value) => Self::Present(value),
            Err(FolderError::Absent(_) | FolderError::NotDirectory(_)) => Self::Absent,
            Err(error) => Self::Unknown(error),
        }
    }
}

impl<T> From<Option<T>> for Found<T> {
    fn from(known: Option<T>) -> Self {
        known.map_or(Self::Absent, Self::Present)
    }
}

impl<T> Found<T> {
    /// Whether it is certainly there, and passes a test.
    pub fn is_surely(&self, test: impl FnOnce(&T) -> bool) -> bool {
        matches!(self, Self::Present(value) if test(value))
    }

    /// Whether the look does not rule out that it is there and passes a test.
    pub fn may_be(&self, test: impl FnOnce(&T) -> bool) -> bool {
        matches!(self, Self::Unknown(_)) || self.is_surely(test)
    }

    /// Whether it is certainly there.
    #[must_use]
    pub fn surely_exists(&self) -> bool {
        matches!(self, Self::Present(_))
    }

    /// Whether the look does not rule out that it is there.
    #[must_use]
    pub fn may_exist(&self) -> bool {
        !matches!(self, Self::Absent)
    }

    /// What is there, for a caller that does the cautious thing both if it is absent and if it is unknown.
    #[must_use]
    pub fn present(self) -> Option<T> {
        if let Self::Present(value) = self { Some(value) } else { None }
    }

    /// Looks further at what is there.
    pub fn and_then<U>(self, look: impl FnOnce(T) -> Found<U>) -> Found<U> {
        match self {
            Self::Present(value) => look(value),
            Self::Absent => Found::Absent,
            Self::Unknown(error) => Found::Unknown(error),
        }
    }

    /// Converts what is there.
    pub fn map<U>(self, convert: impl FnOnce(T) -> U) -> Found<U> {
        self.and_then(|value| Found::Present(convert(value)))
    }

    /// Counts what is there as absent unless it passes a test.
    pub fn filter(self, test: impl FnOnce(&T) -> bool) -> Self {
        self.and_then(|value| if test(&value) { Self::Present(value) } else { Self::Absent })
    }

    /// What is there, for a caller that cannot go on without knowing.
    ///
    /// # Errors
    /// When that is unknown.
    pub fn known(self) -> Result<Option<T>, FolderError> {
        match self {
            Self::Present(value) => Ok(Some(value)),
            Self::Absent => Ok(None),
            Self::Unknown(error) => Err(error),
        }
    }
}

impl Dir {
    /// Looks at a name, without following a symlink.
    pub fn look(&self, name: &Name) -> Found {
        self.stat(name).into()
    }

    /// Opens the regular file at a name for reading. Anything else counts as absent.
    pub fn file(&self, name: &Name) -> Found<File> {
        match self.open_read(name) {
            Err(FolderError::WrongKind(_)) => Found::Absent,
            opened => opened.into(),
        }
    }

    /// The first `most` names. A listing that fails halfway is unknown as a whole.
    pub fn first_names(&self, most: usize) -> Found<Vec<Name>> {
        self.list().and_then(|all| all.take(most).map(|entry| Ok(entry?.name)).collect()).into()
    }

    /// All names.
    pub fn names(&self) -> Found<Vec<Name>> {
        self.first_names(usize::MAX)
    }
}

impl Folder {
    /// Looks at a path, without following any symlink.
    pub fn look(&self, path: &RelPath) -> Found {
        match path.split() {
            None => self.root().stat_self().into(),
            Some((parent, name)) => self.dir(&parent).and_then(|dir| dir.stat(&name)).into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use rustix::io::Errno;

    use super::*;

    #[test]
    fn only_a_missing_name_or_directory_is_absent() {
        for errno in (1..=133).map(Errno::from_raw_os_error) {
            let found = Found::<()>::from(Err(FolderError::from_errno(RelPath::root(), errno)));
            let is_absent = [Errno::NOENT, Errno::NOTDIR, Errno::LOOP].contains(&errno);
            assert_eq!([found.may_exist(), found.may_be(|()| false)], [!is_absent; 2], "{errno}");
            assert!(!found.surely_exists() && !found.is_surely(|()| true), "{errno}");
            assert_eq!(found.known().is_ok(), is_absent, "{errno}");
        }
    }
}
