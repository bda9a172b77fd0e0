//! `pickbox service`: the services that run on one host at a time.

mod add;
mod control;
mod dependents;
mod differences;
mod failed_turn;
mod list;
mod local;
mod lookup;
mod maintain;
mod own_job;
mod remove;
mod restore;
mod withdraw;

use argh::{ArgsInfo, FromArgs};
use pickbox_base::exit::{CliError, Exit};
use pickbox_client::SharedFlags;

pub(crate) use self::add::saved::{SavedData, SavedService};
pub use self::dependents::{Departure, before_departure};
pub(crate) use self::local::data::{has_entries, open_directory};
pub use self::restore::{Downtime, RestoreService};
pub use self::withdraw::before_undo;

/// Run a service on one host, with standbys on the others. If that host fails, another one starts the service with
/// the same data.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "service")]
pub struct ServiceArguments {
    #[argh(subcommand)]
    command: ServiceCommand,
}

#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand)]
enum ServiceCommand {
    Add(add::AddService),
    List(list::ListServices),
    Move(control::MoveService),
    Stop(control::StopService),
    Start(control::StartService),
    Maintain(maintain::MaintainService),
    Restore(RestoreService),
    Remove(remove::RemoveService),
    Withdraw(withdraw::WithdrawServices),
}

/// Runs a subcommand of `pickbox service`. `restore` runs the subcommand of that name.
///
/// # Errors
/// If it fails.
pub fn run(
    arguments: &ServiceArguments,
    shared: &SharedFlags,
    restore: fn(&RestoreService, &SharedFlags) -> Result<Exit, CliError>,
) -> Result<Exit, CliError> {
    match &arguments.command {
        ServiceCommand::Add(it) => it.run(shared),
        ServiceCommand::List(_) => list::run(shared),
        ServiceCommand::Move(it) => it.run(shared),
        ServiceCommand::Stop(it) => it.run(shared),
        ServiceCommand::Start(it) => it.run(shared),
        ServiceCommand::Maintain(it) => it.run(shared),
        ServiceCommand::Restore(it) => return restore(it, shared),
        ServiceCommand::Remove(it) => it.run(shared),
        ServiceCommand::Withdraw(it) => it.run(shared),
    }?;
    Ok(Exit::Ok)
}
