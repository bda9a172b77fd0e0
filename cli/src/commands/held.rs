//! `pickbox held`: lists the changes that wait for a decision.

use argh::{ArgsInfo, FromArgs};
use pickbox_client::ask::Output;
use pickbox_client::{Session, SharedFlags};
use pickbox_host::exit::{CliError, Exit};
use pickbox_host::text::output::{say, show_json, show_text};

use crate::shared::holds::pins::ServicePin;
use crate::shared::holds::{HoldList, all_paths, exemption, own_holds, path_lines, which};

/// List the mass deletions and overwrites that any node holds back until you approve or reject them. The exit code is 1 if
/// the node that is asked holds any. The pinned cuts of a service count as holds of its writer.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "held")]
pub(crate) struct HeldArguments {
    /// make the exit code and --json cover all nodes, not only the one that is asked; the exit code is then
    /// also 1 if a node cannot be asked
    #[argh(switch)]
    all: bool,

    /// list all files of the hold with this id, such as web3-1
    #[argh(option, arg_name = "id")]
    files: Option<String>,
}

pub(crate) fn held(arguments: &HeldArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    let session = Session::open(shared, &[])?;
    let pins = ServicePin::all(&session)?;
    if let Some(id) = &arguments.files {
        let id = which("held --files", Some(id), false)?;
        let paths = match pins.iter().find(|it| it.has_id(id)) {
            Some(pin) => pin.files(&session)?,
            None => all_paths(&session, &format!("HELD FILES {id}"))?,
        };
        match shared.output() {
            Output::Json => show_json(&paths)?,
            Output::People => show_text(&path_lines(&paths))?,
        }
        return Ok(Exit::Ok);
    }
    let own = own_holds(&session)?;
    let is_clear_here = own.is_empty() && !pins.iter().any(|it| it.is_own);
    // Scripts of 0.2.0 take the JSON and the exit code for those of one node.
    let is_local = shared.json && !arguments.all;
    let mut list = if is_local { HoldList::default() } else { HoldList::of_others(&session) };
    list.holds.splice(..0, own);
    list.pins = pins.into_iter().filter(|it| it.is_own || !is_local).collect();
    match shared.output() {
        Output::Json => {
            list.gaps.iter().for_each(say);
            show_json(&list.reports())?;
        }
        Output::People => show_text(&list.text(|hold| exemption(&session, hold)))?,
    }
    let is_clear = if arguments.all { list == HoldList::default() } else { is_clear_here };
    Ok(if is_clear { Exit::Ok } else { Exit::Failed })
}
