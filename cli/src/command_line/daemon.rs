//! `pickboxd`, `pickbox node start` and `pickbox node multi`: reads the flags of a daemon, and starts it.

use std::ffi::OsString;
use std::process::ExitCode;

use pickbox_base::exit::{CliError, Exit};
use pickbox_base::settings::options::DaemonArguments;
use pickbox_base::text::{output, words};
use pickbox_daemon::{accounts, start};
use pickbox_hooks::unstarted;
use pickbox_supervisor::stop_order;

use crate::command_line::arguments::{self, Parsed};

/// Runs `pickboxd` with these arguments (without the program's name).
pub(crate) fn main(words: impl Iterator<Item = OsString>) -> ExitCode {
    let words: Vec<OsString> = words.collect();
    if accounts::is_asked_for(&words) {
        return accounts::serve();
    }
    if stop_order::is_asked_for(&words) {
        return stop_order::serve();
    }
    if unstarted::is_asked_for(&words) {
        unstarted::announce();
        return ExitCode::SUCCESS;
    }
    run(&["pickboxd"], &words::split(words.into_iter())).unwrap_or_else(|error| {
        output::say(format_args!("pickboxd: {error}"));
        error.exit().into()
    })
}

/// Runs a daemon in the foreground, unless the words ask for the help or the version.
pub(super) fn run(command: &[&str], words: &[String]) -> Result<ExitCode, CliError> {
    let arguments = match arguments::parse::<DaemonArguments>(command, words)? {
        Parsed::Run(arguments) => arguments,
        Parsed::Done(exit) => return Ok(exit.into()),
    };
    if arguments.version {
        output::show(arguments::version_line("pickboxd").as_bytes())?;
        return Ok(Exit::Ok.into());
    }
    start::run(command, words, &arguments)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_flag_or_value_points_to_the_help() {
        for line in ["--node-id a --port x", "--node-id a --port 1 --colour"] {
            let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
            let error = arguments::parse::<DaemonArguments>(&["pickboxd"], &words).unwrap_err();
            assert_eq!(error.exit(), Exit::Usage);
            assert!(error.to_string().contains("--help"), "{line}: {error}");
        }
    }
}
