//! The parts of the setup that `pickbox service add` and `remove` use too.

use std::path::Path;

use pickbox_host::exit::CliError;
use pickbox_host::files::{self, Directory, PUBLIC_DIRECTORY};

use crate::host::Host;
pub use crate::unit::{command_word, quoted};
use crate::{host_state, unit};

/// Runs a program, and returns its output.
///
/// # Errors
/// If it fails.
pub fn run_program(program: &str, words: &[&str]) -> Result<String, CliError> {
    Host::real().run(program, words)
}

/// Writes a file that everybody may read, in one step, and creates the directories above it.
///
/// # Errors
/// If it cannot be written.
pub fn write_file(path: &Path, text: &str) -> Result<(), CliError> {
    path.parent().map_or(Ok(()), make_directories)?;
    let written = files::replace(path, text.as_bytes(), 0o644);
    written.map_err(CliError::local(format!("Cannot write {}", path.display())))
}

/// Creates the missing directories of a path for all to enter, whatever the umask.
///
/// # Errors
/// If one cannot be created.
pub fn make_directories(path: &Path) -> Result<(), CliError> {
    let made = Directory::create_all(path, PUBLIC_DIRECTORY);
    made.map(drop).map_err(CliError::local(format!("Cannot create {}", path.display())))
}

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
