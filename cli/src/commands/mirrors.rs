//! `pickbox mirrors`: lists and revokes the mirrors of a folder.

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::mirror_report::mirror_table;
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::output::{show_json, show_text};
use pickbox_base::text::subject::advised;
use pickbox_client::ask::{Output, ask_ok, fetch_status};
use pickbox_client::{Session, SharedFlags};
use serde::Serialize;

use crate::shared::request_word::one_word;

/// List or revoke mirrors: the hosts that only receive the folder, or one directory of it. `pickbox token create
/// --mirror DIR` admits a new one.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "mirrors")]
pub(crate) struct MirrorsArguments {
    #[argh(subcommand)]
    action: Option<MirrorsAction>,
}

#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand)]
enum MirrorsAction {
    List(ListMirrors),
    Revoke(RevokeMirror),
}

/// List the mirrors, the host that serves each, and how far behind each is. This is the default.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "list")]
struct ListMirrors {}

/// Revoke a mirror: its connections are closed, and it receives nothing more. It keeps the files that it has. The
/// token that admitted it is revoked too, if that has uses left.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "revoke")]
struct RevokeMirror {
    /// the name of the mirror, as `pickbox mirrors` shows it
    #[argh(positional)]
    name: String,
}

/// The revoked mirror, for programs.
#[derive(Serialize)]
struct RevokedMirror<'a> {
    revoked: &'a str,
}

pub(crate) fn run(arguments: &MirrorsArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    let session = Session::open(shared, &[])?;
    match &arguments.action {
        None | Some(MirrorsAction::List(_)) => list(&session, shared.output())?,
        Some(MirrorsAction::Revoke(RevokeMirror { name })) => {
            ask_ok(session.target(), &format!("MIRROR REVOKE {}", one_word(name)?))?;
            match shared.output() {
                Output::Json => show_json(&RevokedMirror { revoked: name })?,
                Output::People => show_text(&format!(
                    "Revoked the mirror {name} of {}. It keeps the files that it has.\n",
                    session.folder_name()
                ))?,
            }
        }
    }
    Ok(Exit::Ok)
}

fn list(session: &Session, output: Output) -> Result<(), CliError> {
    let mirrors = fetch_status(session.target())?.mirrors;
    match output {
        Output::Json => show_json(&mirrors),
        Output::People if mirrors.is_empty() => show_text(&advised(
            "There are no mirrors. `pickbox token create --mirror DIR` admits one.\n",
        )),
        Output::People => show_text(&mirror_table(&mirrors)),
    }
}
