//! `pickbox mv`: renames a path in the cluster.

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::Code;
use pickbox_base::exit::{CliError, Exit};
use pickbox_client::{Access, Session, SharedFlags, mention_service, mounted_path};
use pickbox_types::files::Step;

use crate::shared::file_requests::{changed, in_words, terms};

/// Rename a file or a directory on all hosts. A file that already has the new path is replaced.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "mv")]
pub(crate) struct MoveArguments {
    /// a path in the folder: absolute, or relative to the working directory or to the top of the folder
    #[argh(positional)]
    from: String,

    /// the complete new path, not a directory to move it into
    #[argh(positional)]
    to: String,

    /// rename only if the file still has this version, as `pickbox stat` shows it
    #[argh(option, arg_name = "version")]
    if_version: Option<String>,
}

pub(crate) fn move_to(arguments: &MoveArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    // A bare word never means a service: the source may be a file that is gone, and the target is a new name.
    let from_word = &mounted_path(shared, &arguments.from, Access::Change)?;
    let to_word = &mounted_path(shared, &arguments.to, Access::Change)?;
    let session = Session::open(shared, &[from_word, to_word])?;
    let [from, to] = session.move_paths(from_word, to_word)?;
    let terms = terms(arguments.if_version.as_deref())?;
    let index =
        session.client()?.ask(|client| client.rename(&from, &to, terms)).inspect_err(|error| {
            if error.code() == Some(Code::NotFound) {
                mention_service(shared, &session, from_word, &from);
            }
        })?;
    changed(&session, shared, index, &[in_words(&session, &Step::Rename(from, to))])
}
