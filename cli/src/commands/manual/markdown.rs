//! `docs/reference/commands.md`: an entry for each command, from the same descriptions as `--help`.

use std::fmt::Write;

use crate::command_line::catalog::{self, EVERYDAY, GROUPS};
use crate::command_line::description::{Command, Flag, subcommands};
use crate::command_line::help;

const INTRODUCTION: &str = "\
<!-- Do not edit this page: `pickbox manual commands.md` prints it. -->
# Commands

Look up a command's arguments, options and examples here. `pickbox COMMAND --help` and `man pickbox` have the same text:

```console
web1# pickbox resolve --help
Usage: pickbox resolve --take SIDE [OPTIONS] [PATH]
...
```

[Which command?](command-line.md#which-command) compares the commands that overlap. [The command line](command-line.md) explains paths, times and exit codes,
and [the glossary](glossary.md) explains the terms. The flags of `pickboxd` are in [Settings](settings.md#flags).
";

/// The page of the reference that explains a task, with the commands that do it.
const PAGES: [(&str, &str, &[&str]); 20] = [
    ("Installing", "installing.md", &["setup", "doctor", "completions", "manual"]),
    ("Problems", "problems.md", &["status", "top", "why"]),
    ("Running a cluster", "operations.md", &["sync", "flush", "wait", "pause", "resume"]),
    ("Held deletions", "operations.md#held-deletions", &["held", "approve", "reject"]),
    ("Lost majority", "operations.md#lost-majority", &["recover"]),
    (
        "History",
        "history.md",
        &["log", "diff", "restore", "undo", "snapshot", "export", "cat", "find-content", "forget"],
    ),
    ("Conflicts", "conflicts.md", &["conflicts", "resolve"]),
    ("Hooks", "hooks.md", &["hook", "run"]),
    ("Failover", "failover.md", &["service", "own"]),
    ("Locks", "locks.md", &["lock", "once"]),
    ("Hosts", "hosts.md", &["token", "member"]),
    ("Saved setups", "saved-setup.md", &["host"]),
    ("Large files", "large-files.md", &["transfers", "scrub", "fsck"]),
    (
        "Scripts and programs",
        "protocol.md",
        &["ls", "stat", "get", "put", "mkdir", "mv", "rm", "txn", "watch"],
    ),
    ("Renamed accounts", "settings.md#renamed-accounts", &["rename-account"]),
    ("Rules", "rules.md", &["rule"]),
    ("Mirrors", "mirrors.md", &["mirror", "mirrors"]),
    ("The witness", "witness.md", &["witness"]),
    ("Upgrading", "upgrading.md", &["finish-upgrade"]),
    ("A tour on one machine", "tour.md", &["cluster", "script", "node"]),
];

/// The whole page.
pub(super) fn page(commands: &[Command]) -> String {
    let mut text = INTRODUCTION.to_owned();
    let groups = || [("Everyday", EVERYDAY.as_slice())].into_iter().chain(GROUPS);

    text.push_str("\n| group | commands |\n|---|---|\n");
    for (title, words) in groups() {
        let link = |word: &&str| format!("[`{word}`](#pickbox-{word})");
        let links: Vec<_> = words.iter().map(link).collect();
        // Writing to a String cannot fail.
        let _ = writeln!(text, "| {title} | {} |", links.join(", "));
    }

    text.push_str("\n## Common options\n\nAll commands that ask a running daemon take these.\n");
    let status = commands.iter().filter(|command| command.path == "pickbox status");
    let shared = status.flat_map(|command| &command.flags).filter(|flag| flag.is_shared);
    text.push_str(&table(shared.map(option)));

    for word in groups().flat_map(|(_, words)| words) {
        let path = format!("pickbox {word}");
        for command in commands.iter().filter(|command| command.path == path) {
            text.push_str(&entry(command, "##"));
            if let Some((title, page, _)) = PAGES.iter().find(|(.., words)| words.contains(word)) {
                let _ = writeln!(text, "\nSee [{title}]({page}).");
            }
            for (_, below) in subcommands(commands, command) {
                text.push_str(&entry(below, "###"));
            }
        }
    }
    text
}

/// One command under a heading of this level. A command that only groups others has just its description.
fn entry(command: &Command, level: &str) -> String {
    let mut text = format!("\n{level} {}\n", command.path);
    for paragraph in command.about.split("\n\n") {
        let _ = writeln!(text, "\n{}", escape(paragraph));
    }
    if command.has_commands {
        return text;
    }
    let examples = catalog::examples(command).join("\n");
    let _ = writeln!(text, "\n```sh\n{examples}\n```\n\nUsage: `{}`", help::usage(command));
    if command.path.starts_with("pickbox node ") {
        text.push_str("\nIt takes [the flags of `pickboxd`](settings.md#flags).\n");
        return text;
    }
    let operands = command.operands.iter().map(|it| (it.shown_name(), it.about.as_str()));
    let own = command.flags.iter().filter(|flag| !flag.is_shared && flag.long != "--help");
    text.push_str(&table(operands.chain(own.map(option))));
    text
}

fn option(flag: &Flag) -> (String, &str) {
    let short = flag.short.as_ref().map_or_else(String::new, |short| format!("{short}, "));
    (format!("{short}{}", flag.with_value()), &flag.about)
}

/// A table of arguments and their descriptions; empty if there are none.
fn table<'a>(rows: impl Iterator<Item = (String, &'a str)>) -> String {
    let mut text = String::new();
    for (name, about) in rows {
        // A bar ends a cell even within backticks.
        let name = name.replace('|', "\\|");
        let about = escape(about).replace('|', "\\|");
        let _ = writeln!(text, "| `{name}` | {about} |");
    }
    if text.is_empty() { text } else { format!("\n| argument | meaning |\n|---|---|\n{text}") }
}

/// Puts help text on one line, and escapes what Markdown would take for markup. Text in backticks stays code.
fn escape(text: &str) -> String {
    let mut escaped = String::new();
    let mut is_code = false;
    for char in text.split_whitespace().collect::<Vec<_>>().join(" ").chars() {
        if char == '`' {
            is_code = !is_code;
        }
        if !is_code && matches!(char, '\\' | '*' | '<' | '[' | '~') {
            escaped.push('\\');
        }
        escaped.push(char);
    }
    escaped
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::command_line;

    #[test]
    fn each_command_has_an_entry() {
        let commands = command_line::commands();
        let text = page(&commands);
        for command in commands.iter().filter(|command| command.path.starts_with("pickbox ")) {
            assert_eq!(text.matches(&format!("# {}\n", command.path)).count(), 1, "{command:?}");
        }
    }

    #[test]
    fn the_page_in_the_manual_is_current() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/commands.md");
        assert!(
            fs::read_to_string(path).unwrap() == page(&command_line::commands()),
            "run `make build && bin/pickbox manual commands.md > docs/reference/commands.md`"
        );
    }

    #[test]
    fn help_text_stays_text() {
        assert_eq!(escape("*.log or\n <a> in `[*]`"), r"\*.log or \<a> in `[*]`");
        assert!(table([("A|B".to_owned(), "`a | b`")].into_iter()).contains(r"`A\|B` | `a \| b`"));
    }
}
