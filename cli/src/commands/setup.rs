//! `pickbox setup`: installs a node or a mirror as a service.

use pickbox_base::exit::{CliError, Exit};
pub(crate) use pickbox_setup::SetupArguments;

pub(crate) fn run(arguments: &SetupArguments) -> Result<Exit, CliError> {
    pickbox_setup::run(arguments, pickbox_provision::service::before_undo)
}
