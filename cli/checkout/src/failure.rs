//! Why a pass did not end with the wanted tree.

use std::fmt;
use std::io::{self, ErrorKind};

use pickbox_admin::mirror::FeedRefusal;
use pickbox_fs::{AccountUnknown, FolderError};
use pickbox_types::name::RelPath;

/// A failure, by what helps against it.
#[derive(Debug)]
pub enum CopyFailure {
    /// No node is connected, or the node did not serve a request. Another node may.
    Node(String),
    /// The node refused one request. Another node may serve it, and this one still serves others.
    Refused(FeedRefusal),
    /// No node has the wanted version of this file.
    Lacks(RelPath),
    /// Something on this host failed. It is tried again after a pause.
    Host(String),
    /// The disk has no room.
    Full(String),
    /// The directory had other files before the first pass, such as this one. Nothing was changed.
    Occupied(RelPath),
}

impl fmt::Display for CopyFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(text) | Self::Host(text) | Self::Full(text) => f.write_str(text),
            Self::Refused(why) => why.fmt(f),
            Self::Lacks(path) => write!(f, "no host that is online has the content of {path}"),
            Self::Occupied(path) => write!(f, "'{path}' differs from the cluster's"),
        }
    }
}

impl From<FolderError> for CopyFailure {
    fn from(error: FolderError) -> Self {
        match error {
            FolderError::NoSpace(_) => Self::Full(error.to_string()),
            _ => Self::Host(error.to_string()),
        }
    }
}

impl From<io::Error> for CopyFailure {
    fn from(error: io::Error) -> Self {
        let text = format!("cannot write to the disk: {error}");
        match error.kind() {
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => Self::Full(text),
            _ => Self::Host(text),
        }
    }
}

impl From<AccountUnknown> for CopyFailure {
    fn from(unknown: AccountUnknown) -> Self {
        Self::Host(unknown.to_string())
    }
}

impl From<pickbox_admin::mirror::Error> for CopyFailure {
    fn from(error: pickbox_admin::mirror::Error) -> Self {
        match error {
            pickbox_admin::mirror::Error::Refused(why) => Self::Refused(why),
            error => Self::Node(error.to_string()),
        }
    }
}
