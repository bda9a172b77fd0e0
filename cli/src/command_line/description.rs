//! The description of a command and its flags, read from the structure that parses them. Manual pages and
//! completions are made from it, as is `--help`, so they always agree.

use argh::{CommandInfoWithArgs, FlagInfoKind, Optionality};

/// One command, or one of the programs.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Command {
    /// All words before its flags, such as `pickbox member add`.
    pub(crate) path: String,
    /// What it does, a sentence or more. `argh` drops empty lines, so `#[doc = "\n\n"]` starts a paragraph.
    pub(crate) about: String,
    /// Its arguments besides flags.
    pub(crate) operands: Vec<Operand>,
    pub(crate) flags: Vec<Flag>,
    /// Whether it has subcommands.
    pub(crate) has_commands: bool,
}

/// An argument without a dash.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Operand {
    pub(crate) name: String,
    pub(crate) about: String,
    pub(crate) is_needed: bool,
    /// Whether it takes all remaining words.
    pub(crate) repeats: bool,
}

/// A flag.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Flag {
    /// With its dashes.
    pub(crate) long: String,
    /// With its dash.
    pub(crate) short: Option<String>,
    pub(crate) about: String,
    /// The name of its value, in capitals.
    pub(crate) value: Option<String>,
    pub(crate) is_needed: bool,
    /// Whether it is one of the flags that commands have in common.
    pub(crate) is_shared: bool,
}

impl Command {
    /// The first sentence of what it does, without its full stop.
    pub(crate) fn summary(&self) -> &str {
        let paragraph = self.about.split('\n').next().unwrap_or_default();
        paragraph.split(". ").next().unwrap_or_default().trim_end_matches('.')
    }

    /// The flag with this long or short name.
    pub(crate) fn flag(&self, word: &str) -> Option<&Flag> {
        self.flags.iter().find(|flag| flag.long == word || flag.short.as_deref() == Some(word))
    }
}

impl Operand {
    /// Its name as help and messages write it.
    pub(crate) fn shown_name(&self) -> String {
        self.name.to_uppercase()
    }
}

impl Flag {
    /// Its long name, and the name of its value.
    pub(crate) fn with_value(&self) -> String {
        self.value.as_ref().map_or_else(|| self.long.clone(), |it| format!("{} {it}", self.long))
    }
}

/// The commands directly below a command, each with its last word.
pub(crate) fn subcommands<'a>(
    commands: &'a [Command],
    command: &'a Command,
) -> impl Iterator<Item = (&'a str, &'a Command)> {
    commands.iter().filter_map(move |other| {
        let word = other.path.strip_prefix(&command.path)?.strip_prefix(' ')?;
        (!word.contains(' ')).then_some((word, other))
    })
}

/// The words that may follow a command, with their descriptions.
pub(crate) fn following<'a>(
    commands: &'a [Command],
    command: &'a Command,
) -> impl Iterator<Item = (&'a str, &'a str)> {
    let below = subcommands(commands, command).map(|(word, other)| (word, other.summary()));
    below.chain(command.flags.iter().map(|flag| (flag.long.as_str(), flag.about.as_str())))
}

/// Adds a command and those below it.
pub(crate) fn collect(path: &str, info: &CommandInfoWithArgs, commands: &mut Vec<Command>) {
    let operand = |one: &argh::PositionalInfo<'_>| Operand {
        name: one.name.to_owned(),
        about: one.description.to_owned(),
        is_needed: one.optionality == Optionality::Required,
        repeats: matches!(one.optionality, Optionality::Repeating | Optionality::Greedy),
    };
    commands.push(Command {
        path: path.to_owned(),
        about: info.description.to_owned(),
        operands: info.positionals.iter().map(operand).collect(),
        flags: flags_of(info),
        has_commands: !info.commands.is_empty(),
    });
    for below in &info.commands {
        collect(&format!("{path} {}", below.name), &below.command, commands);
    }
}

/// The flags of a command.
pub(crate) fn flags_of(info: &CommandInfoWithArgs) -> Vec<Flag> {
    let flag = |one: &argh::FlagInfo<'_>| Flag {
        long: one.long.to_owned(),
        short: match one.long {
            "--help" => Some("-h".to_owned()),
            "--version" => Some("-V".to_owned()),
            _ => one.short.map(|letter| format!("-{letter}")),
        },
        about: if one.long == "--help" { "print this help" } else { one.description }
            // argh doubles braces for its own format string.
            .replace("{{}}", "{}"),
        value: match one.kind {
            FlagInfoKind::Switch => None,
            FlagInfoKind::Option { arg_name } => Some(arg_name.to_uppercase().replace('_', "-")),
        },
        is_needed: one.optionality == Optionality::Required,
        is_shared: false,
    };
    let mut flags: Vec<Flag> = info.flags.iter().map(flag).collect();
    flags.sort_by_key(|flag| flag.long == "--help");
    flags
}
