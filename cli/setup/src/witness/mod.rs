//! `pickbox setup --witness`: an instance of `pickbox-witness@.service`, whose drop-in file has all its settings.
//!
//! A host has one for each cluster, and finds it by the cluster of the token.

pub(crate) mod installed;
pub(crate) mod plan;
pub(crate) mod state;

use std::path::PathBuf;

use pickbox_base::exit::{CliError, Exit};
use pickbox_base::installed::mirrors::InstalledMirror;
use pickbox_base::installed::nodes;
use pickbox_base::text::output::{say, show_json, show_text};
use serde::Serialize;

use self::installed::InstalledWitness;
use self::plan::WitnessPlan;
use self::state::{Condition, WitnessReport, WitnessState};

use crate::host::Host;
use crate::request::SetupRequest;
use crate::steps::{self, SetupStep};
use crate::{SetupArguments, host_state};

/// The output of `--json`.
#[derive(Serialize)]
struct WitnessSetupReport {
    #[serde(flatten)]
    witness: WitnessReport,
    settings: PathBuf,
    steps: Vec<String>,
    changed: bool,
}

/// The program that the service runs.
pub(crate) fn program() -> Result<PathBuf, CliError> {
    Ok(host_state::program()?.with_file_name("pickbox"))
}

/// Sets up a new witness with a token, or brings a known one back.
pub(crate) fn set_up(host: &Host<'_>, arguments: &SetupArguments) -> Result<Exit, CliError> {
    refuse_flags_of_servers(arguments)?;
    let request = SetupRequest::parse(host, arguments)?;
    let plan = WitnessPlan::new(host, arguments, request.token(), program)?;
    let witness = &plan.witness;
    if arguments.dry_run {
        return show(host, arguments, witness, &plan.steps, "").map(|()| Exit::Ok);
    }
    if let Some(why) = plan.carry_out(host)? {
        show(host, arguments, witness, &plan.steps, "")?;
        say(format_args!("pickbox: {why}"));
        return Ok(Exit::Failed);
    }
    let text = format!(
        "{}{} votes as the witness of cluster {}, at {}. {} starts it at boot.\n\
         Settings: {}. State: {}.\n\
         It stores no file of the folder. `pickbox status` on a server shows whether any one machine can fail.\n",
        if plan.steps.is_empty() { "Nothing to do: " } else { "" },
        witness.node_id,
        witness.cluster,
        witness.address(),
        witness.unit(),
        witness.drop_in().display(),
        witness.state_dir().display()
    );
    show(host, arguments, witness, &plan.steps, &text).map(|()| Exit::Ok)
}

/// Whether `--undo` is meant for a witness: by `--witness`, or because nothing else of this host fits.
pub(crate) fn is_meant_by_undo(host: &Host<'_>, arguments: &SetupArguments) -> bool {
    let is_meant = |own: Option<&str>| arguments.name.is_none() || arguments.name.as_deref() == own;
    arguments.witness
        || arguments.folder.is_none()
            && InstalledWitness::all(host).iter().any(|it| is_meant(Some(&it.name)))
            && !InstalledMirror::all(host).iter().any(|it| is_meant(Some(&it.name)))
            && !nodes::find(host).iter().any(|it| is_meant(it.name.as_deref()))
            && !nodes::has_unreadable(host)
}

/// Stops a witness, and disables it at boot.
pub(crate) fn undo(host: &Host<'_>, arguments: &SetupArguments) -> Result<Exit, CliError> {
    refuse_flags_of_servers(arguments)?;
    host_state::check(host)?;
    let all = InstalledWitness::all(host);
    let witness = plan::select(&all, arguments.name.as_deref(), " --undo")?;
    let state = WitnessState::read(host, witness)?;
    let is_off =
        !state.is_enabled && matches!(state.condition, Condition::Stopped | Condition::Undone);
    let disable = SetupStep::Systemctl(vec!["disable".into(), "--now".into(), witness.unit()]);
    let plan = Vec::from_iter((!is_off).then_some(disable));
    if !arguments.dry_run {
        crate::undo::mark(host, &witness.unit());
        steps::carry_out(host, &plan)?;
        host.remove(&witness.token());
    }
    let text = format!(
        "{}{} is stopped and will not start at boot. Its state is kept in {}.\n\
         To start it again: {}\n\
         With only two servers, replication stops when either fails. If the cluster goes on and still lists it, run \
         `pickbox member remove {}` in the folder on a server.\n",
        if is_off { "Nothing to do: " } else { "" },
        witness.unit(),
        witness.state_dir().display(),
        witness.setup_command(),
        witness.node_id
    );
    show(host, arguments, witness, &plan, &text).map(|()| Exit::Ok)
}

/// The error for the token of a witness without `--witness`.
pub(crate) fn needs_flag() -> CliError {
    CliError::Usage(
        "This token is for a witness, which has no folder. To set one up, run `pickbox setup --witness --token-file -`. \
         For a host with the folder, create a token without --witness."
            .to_owned(),
    )
}

fn refuse_flags_of_servers(arguments: &SetupArguments) -> Result<(), CliError> {
    let flags = [
        ("the directory", arguments.folder.is_some()),
        ("--bootstrap", arguments.bootstrap),
        ("--dashboard-port", arguments.dashboard_port.is_some()),
        ("--state-dir", arguments.state_dir.is_some()),
        ("--keep-owners", arguments.keep_owners),
        ("--owners", arguments.owners.is_some()),
        ("--reader-group", arguments.reader_group.is_some()),
        ("--admin-group", arguments.admin_group.is_some()),
        ("--missing-account", !arguments.missing_account.is_empty()),
        ("--merge", arguments.merge),
        ("--discard-local", arguments.discard_local),
        ("--rejoin", arguments.rejoin),
    ];
    flags.iter().find(|(_, is_given)| *is_given).map_or(Ok(()), |(flag, _)| {
        Err(CliError::Usage(format!(
            "A witness only votes, and has no folder. Leave {flag} out: it takes --token-file, --host, --port, \
             --node-id and --name."
        )))
    })
}

/// Prints the report for programs, the steps of a dry run, or else the text.
fn show(
    host: &Host<'_>,
    arguments: &SetupArguments,
    witness: &InstalledWitness,
    plan: &[SetupStep],
    text: &str,
) -> Result<(), CliError> {
    let steps: Vec<String> = plan.iter().map(SetupStep::to_string).collect();
    if arguments.json {
        show_json(&WitnessSetupReport {
            witness: WitnessReport::read(host, witness)?,
            settings: witness.drop_in(),
            changed: !steps.is_empty() && !arguments.dry_run,
            steps,
        })
    } else if arguments.dry_run {
        show_text(&crate::listed(&steps))
    } else {
        show_text(text)
    }
}

#[cfg(test)]
mod tests;
