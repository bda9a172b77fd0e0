//! `pickbox host`: saves the setup of a host, and applies it to another one.
//!
//! `save` writes a `file`. `apply` makes a `plan` from that and from the state of its host, and performs its `steps`. They
//! use the code of `setup`, `hook add` and `service add`, and each is safe to repeat. Before that, it finds the `differences`
//! from an `archive` of the outside files, and `unpack` ends them.

mod apply;
mod archive;
mod differences;
mod directories;
mod entry;
mod file;
mod hooks;
mod outside;
mod plan;
mod programs;
mod rules;
mod save;
mod steps;
mod unpack;

use argh::{ArgsInfo, FromArgs};
use pickbox_base::exit::{CliError, Exit};

/// Save the setup of this host, or apply a saved one. Use it to add a host, to replace one, or to restore a cluster.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "host")]
pub struct HostArguments {
    #[argh(subcommand)]
    command: HostCommand,
}

#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand)]
enum HostCommand {
    Save(save::SaveSetup),
    Apply(apply::ApplySetup),
}

/// Runs a subcommand of `pickbox host`.
///
/// # Errors
/// If it fails.
pub fn run(arguments: &HostArguments) -> Result<Exit, CliError> {
    if !rustix::process::geteuid().is_root() {
        return Err(CliError::Usage(
            "This command works on hooks and services, so it must run as root: use sudo."
                .to_owned(),
        ));
    }
    match &arguments.command {
        HostCommand::Save(it) => it.run(),
        HostCommand::Apply(it) => it.run(),
    }?;
    Ok(Exit::Ok)
}
