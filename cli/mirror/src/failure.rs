//! Why a mirror cannot go on.

use std::io;

use pickbox_base::exit::CliError;
use pickbox_checkout::CopyFailure;

#[derive(Debug)]
pub(super) enum MirrorFailure {
    /// It tries again.
    Passing(CopyFailure),
    /// It ends.
    Final(CliError),
}

impl MirrorFailure {
    pub(super) fn of_node(text: impl Into<String>) -> Self {
        Self::Passing(CopyFailure::Node(text.into()))
    }
}

impl From<CopyFailure> for MirrorFailure {
    fn from(failure: CopyFailure) -> Self {
        Self::Passing(failure)
    }
}

impl From<io::Error> for MirrorFailure {
    fn from(error: io::Error) -> Self {
        Self::Passing(error.into())
    }
}

impl From<pickbox_admin::mirror::Error> for MirrorFailure {
    fn from(error: pickbox_admin::mirror::Error) -> Self {
        Self::Passing(error.into())
    }
}
