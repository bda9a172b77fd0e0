//! `pickbox txn`: makes several changes in one transaction.

use std::path::PathBuf;

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::files::txn;
use pickbox_base::exit::{CliError, Exit};
use pickbox_client::{Session, SharedFlags};
use pickbox_types::files::Step;

use crate::shared::file_requests::{changed, in_words, tokens};
use crate::shared::local_files;

/// Make several changes at once, all or none. The input is JSON. "do" lists the operations (put, delete, mkdir,
/// rename), and "if" lists paths with the versions that they must have. Its paths always start at the top of the
/// folder. See TXN in docs/internals/protocol.md.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "txn")]
pub(crate) struct TransactArguments {
    /// file with the JSON (default: standard input)
    #[argh(positional)]
    file: Option<PathBuf>,
}

pub(crate) fn transact(
    arguments: &TransactArguments,
    shared: &SharedFlags,
) -> Result<Exit, CliError> {
    let session = Session::open(shared, &[])?;
    let mut node = session.client()?;
    let json = local_files::read_short(arguments.file.as_deref())?;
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
