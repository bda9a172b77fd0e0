//! `pickbox mkdir`: creates a directory in the cluster.

use argh::{ArgsInfo, FromArgs};
use pickbox_base::exit::{CliError, Exit};
use pickbox_client::{Access, Session, SharedFlags, mounted_path};
use pickbox_types::files::Step;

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
    // A bare word names the new directory, even if a service has that name.
    let word = &mounted_path(shared, &arguments.path, Access::Change)?;
    let session = Session::open(shared, &[word])?;
    let path = session.path(word, Access::Change)?;
    let terms = terms(None)?;
    let index = session.client()?.ask(|client| client.make_directory(&path, terms))?;
    changed(&session, shared, index, &[in_words(&session, &Step::MakeDirectory(path))])
}
