//! Says what is wrong with a command line, and what was probably meant.

use pickbox_base::exit::CliError;
use pickbox_base::text::suggest;
use pickbox_support::terminal::shell_word;

use crate::command_line::description::{Command, Flag, Operand, subcommands};
use crate::command_line::help;

/// Advice for a word that a command does not take, where the most similar word would mislead.
const ADVICE: [(&str, &[&str], &str); 6] = [
    (
        "pickbox",
        &["start", "stop", "restart"],
        "An installed node is a systemd service: use `systemctl start pickboxd`, or stop or restart. \
         `pickbox cluster start` starts a test cluster on this machine.",
    ),
    ("pickbox", &["init", "join"], "`pickbox setup FOLDER` creates a cluster or joins one."),
    (
        "pickbox setup",
        &["--join"],
        "A host joins with a token, which contains the address. Run `pickbox token create` on a host of the cluster, and \
         pass the token to --token-file.",
    ),
    (
        "pickbox restore",
        &["--to"],
        "A restore works in place. To copy an old version elsewhere, run `pickbox cat PATH@INDEX > FILE`.",
    ),
    ("pickbox wait", &["all"], "Did you mean --all?"),
    (
        "pickbox pause",
        &["status", "list", "show", "help"],
        "`pickbox status` shows which hosts are paused. To pause with this word as the reason, put -- before it.",
    ),
];

fn advice(command: &Command, word: &str) -> Option<&'static str> {
    let fits =
        |(path, words, _): &(&str, &[&str], &str)| *path == command.path && words.contains(&word);
    ADVICE.into_iter().find(fits).map(|(.., advice)| advice)
}

/// A usage error that ends with the way to the help.
pub(super) fn usage_error(command: &Command, text: &str) -> CliError {
    let text = text.trim_end();
    CliError::Usage(format!("{text}\nRun `{} --help` for usage.", command.path))
}

fn did_you_mean<'a>(word: &str, known: impl Iterator<Item = &'a str>) -> Option<String> {
    suggest::similar(word, known).map(|meant| format!("Did you mean {meant}?"))
}

fn names<'a>(all: &'a [Command], command: &'a Command) -> Vec<&'a str> {
    subcommands(all, command).map(|(word, _)| word).collect()
}

pub(super) fn unknown_command(all: &[Command], command: &Command, word: &str) -> CliError {
    let known = names(all, command);
    let hint = advice(command, word).map(str::to_owned);
    let hint = hint.or_else(|| did_you_mean(word, known.iter().copied()));
    let hint = hint.unwrap_or_else(|| format!("The commands are {}.", known.join(", ")));
    usage_error(command, &format!("Unknown command '{word}'. {hint}"))
}

pub(super) fn missing_command(all: &[Command], command: &Command) -> CliError {
    let known = names(all, command).join(", ");
    usage_error(command, &format!("A command is missing. The commands are {known}."))
}

pub(super) fn unknown_flag(command: &Command, word: &str) -> CliError {
    let known = command.flags.iter().map(|flag| flag.long.as_str());
    let hint = advice(command, word).map(str::to_owned).or_else(|| did_you_mean(word, known));
    let could_be_name = !word.starts_with("--") && !command.operands.is_empty();
    let hint = hint.or_else(|| could_be_name.then(|| "If it is a name, put -- before it.".into()));
    usage_error(command, &format!("Unknown option '{word}'. {}", hint.unwrap_or_default()))
}

pub(super) fn missing_value(command: &Command, flag: &Flag) -> CliError {
    usage_error(command, &format!("{} needs a value: {}.", flag.long, flag.about))
}

pub(super) fn missing_flag(command: &Command, flag: &Flag) -> CliError {
    usage_error(command, &format!("{} is missing: {}.", flag.with_value(), flag.about))
}

pub(super) fn missing_operand(command: &Command, operand: &Operand) -> CliError {
    usage_error(command, &format!("{} is missing: {}.", operand.shown_name(), operand.about))
}

/// The error for an operand that the command would take, but that was hardly meant as one.
pub(super) fn misleading_operand(command: &Command, word: &str) -> Option<CliError> {
    let advice = advice(command, word)?;
    Some(usage_error(command, &format!("Unexpected argument '{word}'. {advice}")))
}

/// The error for `word`, an operand too many after `first`.
pub(super) fn extra_operand(command: &Command, first: &str, word: &str) -> CliError {
    let (path, first) = (command.path.as_str(), shell_word(first));
    let takes_time = command.flags.iter().any(|flag| flag.long == "--at");
    let is_index = word.parse::<u64>().is_ok();
    let hint = match path {
        _ if super::catalog::runs_command(path) => {
            format!("Put -- before the command: {path} {first} -- COMMAND...")
        }
        "pickbox restore" | "pickbox cat" if is_index => {
            format!("A version is written PATH@INDEX: {path} {first}@{word}")
        }
        _ if takes_time && word.contains(':') => {
            "A day with a time needs quotes: --at 'yesterday 10:00'.".to_owned()
        }
        _ => format!("Usage: {}", help::usage(command)),
    };
    usage_error(command, &format!("Unexpected argument '{word}'. {hint}"))
}

/// The error for a value that its parser refused, from the text of `argh`.
pub(super) fn invalid_value(command: &Command, text: &str) -> CliError {
    let parts = || {
        let (what, rest) = text.strip_prefix("Error parsing ")?.split_once("' with value '")?;
        let (value, why) = rest.trim_end().rsplit_once("': ")?;
        let name = match what.split_once('\'')? {
            ("option ", flag) => flag.to_owned(),
            (_, operand) => operand.to_uppercase(),
        };
        Some((name, value, why.trim_end_matches('.')))
    };
    let text = match parts() {
        None => text.to_owned(),
        Some((name, _, "duplicate values provided")) => format!("{name} is given twice."),
        Some((name, value, why)) => {
            let why = match why {
                "invalid digit found in string" | "cannot parse integer from empty string" => {
                    "expected a whole number"
                }
                "number too large to fit in target type" => "the number is too large",
                why => why,
            };
            let end = if why.ends_with('?') { "" } else { "." };
            format!("Invalid value '{value}' for {name}: {why}{end}")
        }
    };
    usage_error(command, &text)
}
