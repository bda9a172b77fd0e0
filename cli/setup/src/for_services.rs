//! The parts of the setup that `pickbox service add` and `remove` use too.

use std::path::Path;

use pickbox_base::exit::CliError;

use crate::host::Host;
pub use crate::unit::{command_word, quoted};
use crate::{host_state, unit};

/// Refuses a directory for a service's data that is temporary, or that other hosts must not control.
///
/// # Errors
/// With the reason.
pub fn check_data_directory(data: &Path) -> Result<(), CliError> {
    unit::check_directory(data, ("data directory", "/var/lib/NAME"))?;
    host_state::system_paths(&Host::real()).guarded(data).map_or(Ok(()), |guarded| {
        Err(CliError::Usage(format!(
            "The data directory cannot be {}: it overlaps with {}. Pass the directory that only this service uses.",
            data.display(),
            guarded.display()
        )))
    })
}

/// The text of `pickbox-own@.service`, for hosts where it is not installed.
///
/// # Errors
/// If no service can execute this program.
pub fn supervisor_unit() -> Result<String, CliError> {
    let program = quoted(&host_state::program()?.with_file_name("pickbox"));
    Ok(include_str!("../../../packaging/pickbox-own@.service")
        .replace("/usr/bin/pickbox", &program))
}
