//! `pickbox rm`: deletes a path in the cluster.

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::node::Freshness;
use pickbox_base::exit::{CliError, Exit};
use pickbox_client::{Access, Session, SharedFlags, mention_service, mounted_path};

use crate::shared::file_requests::{changed, terms};

/// Delete a file or an empty directory on all hosts. The file stays in the history. A missing file is not an error.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "rm")]
pub(crate) struct RemoveArguments {
    /// a path in the folder: absolute, or relative to the working directory or to the top of the folder
    #[argh(positional)]
    path: String,

    /// delete only if the file still has this version, as `pickbox stat` shows it
    #[argh(option, arg_name = "version")]
    if_version: Option<String>,
}

pub(crate) fn remove(arguments: &RemoveArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    // Scripts delete files that may be missing, so a bare word never means a service.
    let word = &mounted_path(shared, &arguments.path, Access::Change)?;
    let session = Session::open(shared, &[word])?;
    let path = session.path(word, Access::Change)?;
    let terms = terms(arguments.if_version.as_deref())?;
    let mut node = session.client()?;
    // Only the message depends on this: the deletion reports its own errors.
    let is_missing = !shared.json && matches!(node.kind_at(&path, Freshness::Fresh), Ok((_, None)));
    let index = node.ask(|client| client.delete(&path, terms))?;
    let name = session.name(&path);
    let line = if is_missing {
        mention_service(shared, &session, word, &path);
        format!("Nothing to delete: {name} does not exist")
    } else {
        format!("Deleted {name}")
    };
    changed(&session, shared, index, &[line])
}
