//! `pickbox mkdir`: creates a directory in the cluster.

use argh::{ArgsInfo, FromArgs};
use pickbox_client::{Access, Session, SharedFlags};
use pickbox_host::exit::{CliError, Exit};
use pickbox_store::files::Step;

use crate::shared::file_requests::{changed, in_words, terms};

/// Create a directory on all hosts. Missing parent directories are created too.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "mkdir")]
pub(crate) struct MakeDirectoryArguments {
    /// a path in the folder: absolute, or relative to the working directory or to the top of the folder
    #[argh(positional)]
    path: String,
}

pub(crate) fn make_directory(
    arguments: &MakeDirectoryArguments,
    shared: &SharedFlags,
) -> Result<Exit, CliError> {
    let session = Session::open(shared, &[&arguments.path])?;
    let path = session.path(&arguments.path, Access::Change)?;
    let terms = terms(None)?;
    let index = session.client()?.ask(|client| client.make_directory(&path, terms))?;
    changed(&session, shared, index, &[in_words(&session, &Step::MakeDirectory(path))])
}
