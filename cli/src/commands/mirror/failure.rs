//! Why a mirror cannot go on, by what it does about it.

use std::io;

use pickbox_store::folder::FolderError;

use crate::exit::CliError;

#[derive(Debug)]
pub(super) enum MirrorFailure {
    /// No node is connected, or the node did not serve a request. Another node may.
    Node(String),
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
        Self::Node(error.to_string())
    }
}
