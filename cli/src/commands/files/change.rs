//! `pickbox rm`, `mkdir`, `mv` and `txn`.

use std::path::PathBuf;

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::files::txn;

use super::{changed, local, terms, tokens};
use crate::client::{Access, Session, SharedFlags};
use crate::exit::{CliError, Exit};
use pickbox_admin::node::Freshness;
use pickbox_store::files::Step;

/// Delete a file or an empty directory on all hosts. The file stays in the history. A missing file is not an error.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "rm")]
pub(crate) struct RemoveArguments {
    /// a path in the folder: absolute, or relative to the working directory or to the top of the folder
    #[argh(positional)]
    path: String,

    /// do it only if the file still has this version, as `pickbox stat` shows it
    #[argh(option, arg_name = "version")]
    if_version: Option<String>,
}

/// Create a directory on all hosts. Missing parent directories are created too.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "mkdir")]
pub(crate) struct MakeDirectoryArguments {
    /// a path in the folder: absolute, or relative to the working directory or to the top of the folder
    #[argh(positional)]
    path: String,
}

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

    /// do it only if the file still has this version, as `pickbox stat` shows it
    #[argh(option, arg_name = "version")]
    if_version: Option<String>,
}

/// Make several changes at once, all or none. The input is JSON. "do" lists the operations (put, delete, mkdir,
/// rename), and "if" lists paths with the versions that they must have. Its paths always start at the top of the
/// folder. See TXN in docs/protocol.md.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "txn")]
pub(crate) struct TransactArguments {
    /// file with the JSON (default: standard input)
    #[argh(positional)]
    file: Option<PathBuf>,
}

pub(crate) fn remove(arguments: &RemoveArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    let session = Session::open(shared, &[&arguments.path])?;
    let path = session.path(&arguments.path, Access::Change)?;
    let terms = terms(arguments.if_version.as_deref())?;
    let mut node = session.client()?;
    // Only the message depends on this: the deletion reports its own errors.
    let is_missing = !shared.json && matches!(node.kind_at(&path, Freshness::Fresh), Ok((_, None)));
    let index = node.ask(|client| client.delete(&path, terms))?;
    let name = session.name(&path);
    let line = if is_missing {
        format!("Nothing to delete: {name} does not exist")
    } else {
        format!("Deleted {name}")
    };
    changed(&session, shared, index, &[line])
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

pub(crate) fn move_to(arguments: &MoveArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    let session = Session::open(shared, &[&arguments.from, &arguments.to])?;
    let [from, to] = session.move_paths(&arguments.from, &arguments.to)?;
    let terms = terms(arguments.if_version.as_deref())?;
    let index = session.client()?.ask(|client| client.rename(&from, &to, terms))?;
    changed(&session, shared, index, &[in_words(&session, &Step::Rename(from, to))])
}

pub(crate) fn transact(
    arguments: &TransactArguments,
    shared: &SharedFlags,
) -> Result<Exit, CliError> {
    let session = Session::open(shared, &[])?;
    let mut node = session.client()?;
    let json = local::read_short(arguments.file.as_deref())?;
    let mut transaction =
        txn::parse(&json).map_err(|refusal| CliError::Usage(format!("{}.", refusal.text)))?;
    transaction.tokens.extend(tokens());
    let lines: Vec<_> = transaction
        .steps
        .iter()
        .filter(|step| !matches!(step, Step::Job(_)))
        .map(|step| in_words(&session, step))
        .collect();
    changed(&session, shared, node.ask(|client| client.transact(transaction))?, &lines)
}

/// What a step did.
fn in_words(session: &Session, step: &Step) -> String {
    let name = session.name(step.target());
    match step {
        Step::Put { .. } => format!("Wrote {name}"),
        Step::MakeDirectory(_) => format!("Created the directory {name}"),
        Step::Remove(_) => format!("Deleted {name}"),
        Step::Rename(from, _) => format!("Renamed {} to {name}", session.name(from)),
        Step::Attributes(..) => format!("Set the attributes of {name}"),
        Step::DirectoryTime(..) => format!("Set the time of {name}"),
        Step::Expect(..) | Step::Job(_) => format!("Checked {name}"),
    }
}
