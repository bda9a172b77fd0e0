//! The start of a daemon: `pickboxd`, `pickbox node start`, `pickbox node multi`.

use std::process::ExitCode;

use pickbox_base::exit::{CliError, Exit, with_causes};
use pickbox_base::settings::config::{Configuration, Variables};
use pickbox_base::settings::options::DaemonArguments;
use pickbox_base::text::output;
use rustix::process::{Resource, getrlimit, setrlimit};

/// Runs a daemon in the foreground. `arguments` were parsed from the `words` after `command`.
///
/// # Errors
/// If the settings are not valid. Later failures are printed, and only set the exit code.
pub fn run(
    command: &[&str],
    words: &[String],
    arguments: &DaemonArguments,
) -> Result<ExitCode, CliError> {
    let variables = Variables::of_this_process();
    let configuration = Configuration::read_with(words, arguments.config.as_deref(), &variables)?;
    let options = configuration.check(command)?;
    let warnings = configuration.warnings(&options);
    if arguments.check_config {
        for warning in &warnings {
            output::say(format_args!("Warning: {warning}"));
        }
        output::show(configuration.report(&options).as_bytes())?;
        return Ok(Exit::Ok.into());
    }
    pickbox_base::logging::start(options.log_level, &options.data_dir);
    for warning in &warnings {
        log::warn!("event=settings warning={warning:?}");
    }
    raise_descriptor_limit();
    // The first word of `command` is the program itself.
    let again = command.iter().skip(1).map(|&word| word.to_owned());
    let again: Vec<String> = again.chain(configuration.words_again()).collect();
    Ok(crate::run(&options, &again).unwrap_or_else(|error| {
        output::say(format_args!("pickboxd: {}", with_causes(&*error)));
        Exit::Failed.into()
    }))
}

/// Raises the limit of descriptors as far as the system allows: a thousand idle clients must not keep the
/// daemon from opening its files. The usual soft limit of 1024 is for programs that use select(2).
fn raise_descriptor_limit() {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    if let Err(error) = setrlimit(Resource::Nofile, limit) {
        log::warn!("limit=descriptors error={error}");
    }
}
