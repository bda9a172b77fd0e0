//! `pickbox witness`: the third vote of two servers.

use pickbox_base::exit::{CliError, Exit};
pub(crate) use pickbox_base::settings::witness_options::WitnessArguments;

pub(crate) fn run(arguments: &WitnessArguments) -> Result<Exit, CliError> {
    pickbox_daemon::witness::run(&arguments.check()?).map(|()| Exit::Ok)
}
