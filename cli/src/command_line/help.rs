//! The text of `--help`.

use crate::command_line::catalog::{self, EVERYDAY, GROUPS};
use crate::command_line::description::{Command, Flag, subcommands};

const WIDTH: usize = 80;
/// The widest first column of a list. A longer name gets a line of its own.
const NAMES_WIDTH_MAX: usize = 22;

/// The end of `pickbox --help`.
pub(super) const OVERVIEW_END: &str = "A command works on the folder that contains the path you pass, or else the working \
    directory; --folder NAME chooses another. Run `pickbox COMMAND --help` for details and examples, and \
    `man pickbox` for how paths and times are read.";

/// The help of a command.
pub(super) fn text(all: &[Command], command: &Command) -> String {
    let mut parts = vec![format!("Usage: {}\n", usage(command)), wrapped(&command.about, "")];
    let summary = |(word, below): (&str, &Command)| (word.to_owned(), below.summary().to_owned());
    if command.path == "pickbox" {
        let find = |word: &str| subcommands(all, command).find(|(it, _)| *it == word);
        parts.push(list("Everyday commands", EVERYDAY.into_iter().filter_map(find).map(summary)));
        let group = |(title, words): (&str, &[&str])| (title.to_owned(), words.join(", "));
        parts.push(list("Other commands", GROUPS.into_iter().map(group)));
        parts.push(list("Options", command.flags.iter().map(option)));
        parts.push(wrapped(OVERVIEW_END, ""));
        return parts.join("\n");
    }
    parts.push(list("Commands", subcommands(all, command).map(summary)));
    let operands = command.operands.iter().map(|it| (it.shown_name(), it.about.clone()));
    parts.push(list("Arguments", operands));
    if !command.has_commands {
        let (shared, own): (Vec<_>, Vec<_>) = command.flags.iter().partition(|it| it.is_shared);
        let title = if shared.is_empty() { "Options" } else { "Common options" };
        let (help, mut own): (Vec<_>, Vec<_>) = own.into_iter().partition(|it| it.long == "--help");
        let mut last = if shared.is_empty() { std::mem::take(&mut own) } else { shared };
        last.extend(help);
        parts.push(list("Options", own.into_iter().map(option)));
        parts.push(list(title, last.into_iter().map(option)));
    }
    let examples = catalog::examples(command);
    let title = if examples.len() > 1 { "Examples" } else { "Example" };
    parts.push(format!("{title}:\n  {}\n", examples.join("\n  ")));
    if command.has_commands {
        parts.push(format!("Run `{} COMMAND --help` for details.\n", command.path));
    }
    parts.retain(|part| !part.is_empty());
    parts.join("\n")
}

/// The command with what it needs and may have: `pickbox resolve --take SIDE [OPTIONS] PATH`.
pub(crate) fn usage(command: &Command) -> String {
    let mut words = vec![command.path.clone()];
    words.extend(command.has_commands.then(|| "COMMAND".to_owned()));
    let needed = command.flags.iter().filter(|flag| flag.is_needed);
    words.extend(needed.map(Flag::with_value));
    words.push("[OPTIONS]".to_owned());
    for operand in &command.operands {
        let name = operand.shown_name();
        // A name with brackets spells out its own forms.
        let is_plain = operand.is_needed || name.contains('[');
        // A name of several words lists all that may follow.
        let dots = if operand.repeats && !name.contains(' ') { "..." } else { "" };
        words.push(if is_plain { name } else { format!("[{name}{dots}]") });
    }
    if super::catalog::runs_command(&command.path) {
        words.push("-- COMMAND...".to_owned());
    }
    words.join(" ")
}

fn option(flag: &Flag) -> (String, String) {
    let short = flag.short.as_ref().map_or_else(String::new, |short| format!("{short}, "));
    (format!("{short}{}", flag.with_value()), flag.about.clone())
}

/// Names and their descriptions in two columns; empty if there are none.
fn list(title: &str, rows: impl Iterator<Item = (String, String)>) -> String {
    let rows: Vec<_> = rows.collect();
    let lengths = rows.iter().map(|(name, _)| name.len());
    let widest = lengths.filter(|length| *length <= NAMES_WIDTH_MAX).max();
    let width = widest.unwrap_or(NAMES_WIDTH_MAX);
    let indent = " ".repeat(width + 4);
    let row = |(name, about): &(String, String)| {
        let about = wrapped(about, &indent);
        if name.len() > width {
            format!("  {name}\n{about}")
        } else {
            format!("  {name:width$}  {}", about.trim_start_matches(' '))
        }
    };
    let text: String = rows.iter().map(row).collect();
    if text.is_empty() { text } else { format!("{title}:\n{text}") }
}

/// Breaks paragraphs into indented lines.
fn wrapped(text: &str, indent: &str) -> String {
    let paragraph = |text: &str| {
        let (mut lines, mut line) = (String::new(), String::new());
        for word in text.split_whitespace() {
            if !line.is_empty() && indent.len() + line.len() + 1 + word.len() > WIDTH {
                lines.extend([indent, &std::mem::take(&mut line), "\n"]);
            }
            line.extend([if line.is_empty() { "" } else { " " }, word]);
        }
        format!("{lines}{indent}{line}\n")
    };
    text.split("\n\n").map(paragraph).collect::<Vec<_>>().join("\n")
}
