//! Turns the arguments of a program into the structure of their command.

use argh::FromArgs;
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::output;
use pickbox_store::agreed::level::VERSION;

use crate::command_line::description::Command;
use crate::command_line::scan::{Scanned, SortedLine, scan};
use crate::command_line::{self, help, mistakes};

/// The result of parsing.
#[derive(Debug)]
pub(crate) enum Parsed<T> {
    /// The command is to run with these arguments.
    Run(T),
    /// Nothing is left to do (`--help`).
    Done(Exit),
}

/// Parses `words` as the arguments of `command`, which has no subcommands and no shared flags.
///
/// # Errors
/// With [`CliError::Usage`] when they are wrong.
pub(crate) fn parse<T: FromArgs>(
    command: &[&str],
    words: &[String],
) -> Result<Parsed<T>, CliError> {
    let all = command_line::commands();
    match read(&all, &command.join(" "), words)? {
        Parsed::Run(line) => convert(line.command, &line.flags, &line.operands).map(Parsed::Run),
        Parsed::Done(exit) => Ok(Parsed::Done(exit)),
    }
}

/// The description of the command with these words.
pub(super) fn described<'a>(all: &'a [Command], path: &str) -> Result<&'a Command, CliError> {
    let found = all.iter().find(|command| command.path == path);
    found.ok_or_else(|| CliError::Usage(format!("Unknown command '{path}'.")))
}

/// Sorts the words after the command `path`, and answers `--help` and `--version`.
pub(super) fn read<'a>(
    all: &'a [Command],
    path: &str,
    words: &'a [String],
) -> Result<Parsed<SortedLine<'a>>, CliError> {
    let text = match scan(all, described(all, path)?, words)? {
        Scanned::Run(line) => return Ok(Parsed::Run(line)),
        Scanned::Help(command) => help::text(all, command),
        Scanned::Version => version_line(path.split(' ').next().unwrap_or_default()),
    };
    output::show(text.as_bytes())?;
    Ok(Parsed::Done(Exit::Ok))
}

/// Converts sorted words. `leading` has the subcommands that `T` expects, and flags.
pub(super) fn convert<T: FromArgs>(
    command: &Command,
    leading: &[&str],
    operands: &[&str],
) -> Result<T, CliError> {
    let words = [leading, &["--"], operands].concat();
    T::from_args(&[&command.path], &words)
        .map_err(|early| mistakes::invalid_value(command, &early.output))
}

/// The line that `--version` prints.
pub(crate) fn version_line(program: &str) -> String {
    format!("{program} {VERSION}\n")
}
