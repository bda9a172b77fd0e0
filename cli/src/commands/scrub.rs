//! `pickbox scrub`: a node checks its disk, and the command waits for the result.

use argh::{ArgsInfo, FromArgs};
use pickbox_base::exit::{CliError, Exit};
use pickbox_client::{Session, SharedFlags};

use crate::shared::disk_check::check;

/// Check this host's files for corruption, and repair them. The command reads every file and old version, and
/// fetches good copies from other hosts. The exit code is 1 if damage remains. The check continues in the daemon if
/// you interrupt this command.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "scrub")]
pub(crate) struct ScrubArguments {}

pub(crate) fn scrub(shared: &SharedFlags) -> Result<Exit, CliError> {
    check("SCRUB", Session::open(shared, &[])?.target(), shared.output())
}
