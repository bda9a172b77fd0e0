//! Errors of the index. Each of them stops the node.

use std::fmt;
use std::io::ErrorKind;

use pickbox_raft_core::ids::Index;
use pickbox_types::level::Level;

use crate::agreed::level::{self, EDITIONS};

/// The index failed. The content of an entry never causes this.
#[derive(Debug)]
pub enum IndexError {
    /// The database failed.
    Database(Box<redb::Error>),
    /// A row cannot be read.
    Corrupt(&'static str),
    /// The file has a format that this program does not know.
    Format {
        /// The format.
        found: u16,
    },
    /// The log of the cluster has a level that this program does not know.
    Level {
        /// The level.
        found: Level,
    },
    /// The entry is not the next one.
    Gap {
        /// The index that was expected.
        due: Index,
        /// The index of the entry.
        given: Index,
    },
}

impl IndexError {
    /// Whether the file is not what was written, so that another attempt cannot help. Errors of the disk are not: they
    /// may pass.
    #[must_use]
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Corrupt(_) => true,
            Self::Database(error) => match &**error {
                // No release wrote an older file format than the current one.
                redb::Error::Corrupted(_) | redb::Error::UpgradeRequired(_) => true,
                // A wrong magic number, or a file that is too short.
                redb::Error::Io(error) => {
                    matches!(error.kind(), ErrorKind::InvalidData | ErrorKind::UnexpectedEof)
                }
                _ => false,
            },
            Self::Format { .. } | Self::Level { .. } | Self::Gap { .. } => false,
        }
    }

    /// The error of the disk, if it was one.
    #[must_use]
    pub fn io(&self) -> Option<&std::io::Error> {
        match self {
            Self::Database(error) => match &**error {
                redb::Error::Io(error) => Some(error),
                _ => None,
            },
            _ => None,
        }
    }
}

impl fmt::Display for IndexError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Database(_) => write!(f, "error in the index database"),
            Self::Corrupt(what) => write!(f, "the index is damaged: {what}"),
            Self::Format { found } => write!(
                f,
                "the state directory has format {found}, but this program reads format {}: \
                 use the version of Pickbox that wrote it, or move the state directory away \
                 and join again with the same folder",
                formats()
            ),
            Self::Level { found } => write!(
                f,
                "the cluster uses format level {found}, but this version supports only up to \
                 {}: install a newer version of Pickbox",
                level::NEWEST
            ),
            Self::Gap { due, given } => write!(f, "expected log entry {due}, but got {given}"),
        }
    }
}

/// The formats that this program reads, for people.
fn formats() -> String {
    let formats: Vec<_> = EDITIONS.iter().map(|edition| edition.index.to_string()).collect();
    formats.join(" and ")
}

impl std::error::Error for IndexError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Database(error) => Some(error),
            _ => None,
        }
    }
}

macro_rules! from_redb {
    ($($error:ident),*) => {$(
        impl From<redb::$error> for IndexError {
            fn from(error: redb::$error) -> Self {
                Self::Database(Box::new(error.into()))
            }
        }
    )*};
}

from_redb!(
    CommitError,
    CursorError,
    DatabaseError,
    SetDurabilityError,
    StorageError,
    TableError,
    TransactionError
);
