//! Why a mirror cannot go on, by what it does about it.

use std::io;

use pickbox_admin::mirror::FeedRefusal;
use pickbox_store::folder::FolderError;
use pickbox_store::name::RelPath;

use crate::exit::CliError;

#[derive(Debug)]
pub(super) enum MirrorFailure {
    /// No node is connected, or the node did not serve a request. Another node may.
    Node(String),
    /// The node refused one request. Another node may serve it, and this one still serves others.
    Refused(FeedRefusal),
    /// No node has the wanted version of this file.
    Lacks(RelPath),
    /// Something on this host failed. It is tried again after a pause.
    Host(String),
    /// The mirror ends.
    Final(CliError),
}

impl From<FolderError> for MirrorFailure {
    fn from(error: FolderError) -> Self {
        Self::Host(error.to_string())
    }
}

impl From<io::Error> for MirrorFailure {
    fn from(error: io::Error) -> Self {
        Self::Host(format!("cannot write to the disk: {error}"))
    }
}

impl From<pickbox_admin::mirror::Error> for MirrorFailure {
    fn from(error: pickbox_admin::mirror::Error) -> Self {
        match error {
            pickbox_admin::mirror::Error::Refused(why) => Self::Refused(why),
            error => Self::Node(error.to_string()),
        }
    }
}
