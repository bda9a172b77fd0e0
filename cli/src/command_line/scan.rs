//! Sorts the words of a command line into the command, its flags and its operands.
//!
//! `argh` converts the values. It would take `help` for a flag wherever it stands and `-` for an unknown one,
//! and it cannot share flags between commands, so it gets the words only after they are sorted.

use pickbox_base::exit::CliError;

use crate::command_line::description::{Command, Flag, subcommands};
use crate::command_line::mistakes;

/// The commands that also run without one of their subcommands.
const WITH_DEFAULT: [&str; 1] = ["pickbox mirrors"];

/// What a command line asks for.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Scanned<'a> {
    Help(&'a Command),
    Version,
    Run(SortedLine<'a>),
}

/// A command line that fits its command.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct SortedLine<'a> {
    pub(super) command: &'a Command,
    /// The shared flags with their values.
    pub(super) shared: Vec<&'a str>,
    /// The command's own flags with their values.
    pub(super) flags: Vec<&'a str>,
    pub(super) operands: Vec<&'a str>,
}

/// The command that a line names, and the other words.
pub(super) struct Named<'a> {
    pub(super) command: &'a Command,
    rest: Vec<&'a str>,
    /// Whether `help` stood in the place of a command.
    wants_help: bool,
}

/// Follows the words from `program` down to the last command that they name. Flags may stand before it.
pub(super) fn find_command<'a>(
    all: &'a [Command],
    program: &'a Command,
    words: &'a [String],
) -> Named<'a> {
    let mut named = Named { command: program, rest: Vec::new(), wants_help: false };
    let mut words = words.iter().map(String::as_str);
    while named.command.has_commands
        && let Some(word) = words.next()
    {
        if let Some((_, below)) = subcommands(all, named.command).find(|(it, _)| *it == word) {
            named.command = below;
        } else if word == "help" {
            named.wants_help = true;
        } else {
            named.rest.push(word);
            if !word.starts_with('-') {
                break;
            }
            let mut below = all.iter().filter(|other| other.path.starts_with(&named.command.path));
            if below.any(|other| other.flag(word).is_some_and(|flag| flag.value.is_some())) {
                named.rest.extend(words.next());
            }
        }
    }
    named.rest.extend(words);
    named
}

/// Sorts and checks the words after `program`.
pub(super) fn scan<'a>(
    all: &'a [Command],
    program: &'a Command,
    words: &'a [String],
) -> Result<Scanned<'a>, CliError> {
    let Named { command, rest, wants_help } = find_command(all, program, words);
    let mut line =
        SortedLine { command, shared: Vec::new(), flags: Vec::new(), operands: Vec::new() };
    let (mut words, mut given, mut mistake) = (rest.into_iter(), Vec::new(), None);
    let mut is_literal = false;
    while let Some(word) = words.next() {
        match (word, command.flag(word)) {
            ("--", _) => {
                is_literal = true;
                line.operands.extend(words.by_ref());
            }
            ("-h" | "--help", _) => return Ok(Scanned::Help(command)),
            ("-V" | "--version", _) => return Ok(Scanned::Version),
            (_, Some(flag)) => {
                let value = flag.value.as_ref().and_then(|_| words.next());
                if flag.value.is_some() && value.is_none() {
                    mistake.get_or_insert_with(|| mistakes::missing_value(command, flag));
                }
                // An advised command chooses its node, and a script may add the same flag to it.
                let is_repeated = flag.is_shared
                    && value
                        .is_some_and(|value| line.shared.windows(2).any(|it| it == [word, value]));
                if !is_repeated {
                    let sorted = if flag.is_shared { &mut line.shared } else { &mut line.flags };
                    sorted.extend(std::iter::once(word).chain(value));
                }
                given.push(flag);
            }
            _ if word.starts_with('-') && word != "-" => {
                // What stands after an operand too many is not worth a message.
                mistake.get_or_insert_with(|| {
                    let earlier = line.check_count(all).err();
                    earlier.unwrap_or_else(|| mistakes::unknown_flag(command, word))
                });
            }
            _ => line.operands.push(word),
        }
    }
    match line.operands.as_slice() {
        [] if wants_help => return Ok(Scanned::Help(command)),
        _ if wants_help && !command.has_commands => return Ok(Scanned::Help(command)),
        ["help"] if command.operands.is_empty() => return Ok(Scanned::Help(command)),
        ["version"] if command.path == "pickbox" => return Ok(Scanned::Version),
        [word] if !is_literal && !command.has_commands => {
            mistake = mistake.or_else(|| mistakes::misleading_operand(command, word));
        }
        _ => {}
    }
    mistake.map_or(Ok(()), Err)?;
    line.check_count(all)?;
    line.check_complete(all, &given)?;
    Ok(Scanned::Run(line))
}

impl SortedLine<'_> {
    /// Checks that there is no operand too many.
    fn check_count(&self, all: &[Command]) -> Result<(), CliError> {
        let Self { command, operands, .. } = self;
        let repeats = command.operands.last().is_some_and(|last| last.repeats);
        match (operands.first(), operands.get(command.operands.len()).filter(|_| !repeats)) {
            (Some(word), _) if command.has_commands => {
                Err(mistakes::unknown_command(all, command, word))
            }
            (Some(first), Some(word)) => Err(mistakes::extra_operand(command, first, word)),
            _ => Ok(()),
        }
    }

    /// Checks that nothing is missing.
    fn check_complete(&self, all: &[Command], given: &[&Flag]) -> Result<(), CliError> {
        let command = self.command;
        if command.has_commands && !WITH_DEFAULT.contains(&command.path.as_str()) {
            return Err(mistakes::missing_command(all, command));
        }
        if let Some(operand) = command.operands.get(self.operands.len()).filter(|it| it.is_needed) {
            return Err(mistakes::missing_operand(command, operand));
        }
        let missing = command.flags.iter().find(|flag| flag.is_needed && !given.contains(flag));
        missing.map_or(Ok(()), |flag| Err(mistakes::missing_flag(command, flag)))
    }
}
