//! `pickbox service`: the services that run on one host at a time.

mod control;
mod list;
mod lookup;

use argh::{ArgsInfo, FromArgs};
use pickbox_client::SharedFlags;
use pickbox_host::exit::{CliError, Exit};

/// Give a service standbys, and list, move, stop or start such services. A service runs on one host at a time. If that host
/// fails, another one starts it with the same data.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "service")]
pub(crate) struct ServiceArguments {
    #[argh(subcommand)]
    command: ServiceCommand,
}

#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand)]
enum ServiceCommand {
    List(list::ListServices),
    Move(control::MoveService),
    Stop(control::StopService),
    Start(control::StartService),
}

pub(crate) fn run(arguments: &ServiceArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    match &arguments.command {
        ServiceCommand::List(_) => list::run(shared),
        ServiceCommand::Move(it) => it.run(shared),
        ServiceCommand::Stop(it) => it.run(shared),
        ServiceCommand::Start(it) => it.run(shared),
    }?;
    Ok(Exit::Ok)
}
