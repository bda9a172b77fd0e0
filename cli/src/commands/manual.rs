//! `pickbox manual`: the manual pages. Commands, flags and settings come from the table that parses them. The
//! rest is in the pages beside this file.

mod markdown;

use std::fmt::Write;

use argh::{ArgsInfo, FromArgValue, FromArgs};
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::settings::config;
use pickbox_base::text::output::show;
use pickbox_store::agreed::level::VERSION;

use crate::command_line::description::{Command, Flag, following};
use crate::command_line::{catalog, help};

/// Print a manual page. The package and `make install` put the pages where man(1) finds them.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "manual")]
pub(crate) struct ManualArguments {
    /// pickbox.1, pickbox.toml.5 or pickboxd.8; or commands.md for all commands in Markdown
    #[argh(positional)]
    page: ManualPage,
}

#[derive(Clone, Copy, Debug)]
enum ManualPage {
    Tool,
    Settings,
    Daemon,
    Commands,
}

impl FromArgValue for ManualPage {
    fn from_arg_value(word: &str) -> Result<Self, String> {
        match word {
            "pickbox.1" => Ok(Self::Tool),
            "pickbox.toml.5" => Ok(Self::Settings),
            "pickboxd.8" => Ok(Self::Daemon),
            "commands.md" => Ok(Self::Commands),
            _ => Err("expected pickbox.1, pickbox.toml.5, pickboxd.8 or commands.md".to_owned()),
        }
    }
}

pub(crate) fn run(arguments: &ManualArguments, commands: &[Command]) -> Result<Exit, CliError> {
    show(page(arguments.page, commands).as_bytes())?;
    Ok(Exit::Ok)
}

fn page(page: ManualPage, commands: &[Command]) -> String {
    let (text, table) = match page {
        ManualPage::Tool => (include_str!("manual/pickbox.1"), tool(commands)),
        ManualPage::Settings => (include_str!("manual/pickbox.toml.5"), settings()),
        ManualPage::Daemon => (include_str!("manual/pickboxd.8"), daemon(commands)),
        ManualPage::Commands => return markdown::page(commands),
    };
    let status = commands.iter().filter(|command| command.path == "pickbox status");
    let shared: String = status.flat_map(|command| &command.flags).map(entry).collect();
    let text = text.replace("@SHARED@\n", &shared);
    text.replace("@VERSION@", VERSION).replace("@TABLE@\n", &table)
}

/// Escapes text for roff(7).
fn roff(text: &str) -> String {
    let text = text.replace('\\', "\\e").replace('-', "\\-").replace('\'', "\\(aq");
    // A dot at the start of a line would be a request.
    if text.starts_with('.') { format!("\\&{text}") } else { text }
}

fn tool(commands: &[Command]) -> String {
    let mut text = String::new();
    let of_tool = |command: &&Command| {
        let is_daemon = command.path.starts_with("pickbox node ");
        let is_action = command.path.starts_with("pickbox cluster ");
        command.path.starts_with("pickbox ") && !command.has_commands && !is_daemon && !is_action
            || ["pickbox", "pickbox cluster"].contains(&command.path.as_str())
    };
    for command in commands.iter().filter(of_tool) {
        // Writing to a String cannot fail.
        let _ = writeln!(text, ".SS {}", roff(&help::usage(command)));
        for (number, paragraph) in command.about.split("\n\n").map(str::trim).enumerate() {
            let _ = writeln!(text, "{}{}", if number > 0 { ".PP\n" } else { "" }, roff(paragraph));
        }
        if command.has_commands {
            let below = following(commands, command);
            for (word, about) in below.filter(|(word, _)| !word.starts_with('-')) {
                let _ = writeln!(text, ".TP\n.B {}\n{}", roff(word), roff(about));
            }
        }
        for operand in &command.operands {
            let name = operand.name.to_uppercase();
            let _ = writeln!(text, ".TP\n.I {}\n{}", roff(&name), roff(&operand.about));
        }
        let own = command.flags.iter().filter(|flag| !flag.is_shared && flag.long != "--help");
        own.for_each(|flag| text.push_str(&entry(flag)));
        for example in catalog::examples(command) {
            let _ = writeln!(text, ".PP\nExample:\n.br\n{}", roff(example));
        }
    }
    text
}

fn entry(flag: &Flag) -> String {
    let short = flag.short.as_ref().map_or_else(String::new, |short| format!("{short}, "));
    let names = roff(&format!("{short}{}", flag.long));
    match &flag.value {
        Some(value) => {
            format!(".TP\n.BI \"{names} \" {}\n{}\n", roff(value), roff(&flag.about))
        }
        None => format!(".TP\n.B {names}\n{}\n", roff(&flag.about)),
    }
}

fn daemon(commands: &[Command]) -> String {
    let daemon = commands.iter().filter(|command| command.path == "pickboxd");
    daemon.flat_map(|command| &command.flags).map(entry).collect()
}

fn settings() -> String {
    let setting = |(name, about, example): (&str, &str, &str)| {
        format!(".TP\n.B {}\n{}\n.br\nExample: {}\n", roff(name), roff(about), roff(example))
    };
    config::settings().map(setting).collect()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use pickbox_base::Host;

    use super::*;
    use crate::command_line;

    const PAGES: [(&str, ManualPage); 3] = [
        ("pickbox.1", ManualPage::Tool),
        ("pickbox.toml.5", ManualPage::Settings),
        ("pickboxd.8", ManualPage::Daemon),
    ];

    #[test]
    fn the_pages_have_every_command_flag_and_setting() {
        let commands = command_line::commands();
        let [tool, settings, daemon] =
            PAGES.map(|(_, one)| page(one, &commands).replace("\\-", "-"));
        for text in [&tool, &settings, &daemon] {
            assert!(!text.contains("@TABLE@") && !text.contains("@VERSION@"), "{text}");
        }
        for command in &commands {
            let page = if command.path == "pickboxd" { &daemon } else { &tool };
            if command.path.starts_with("pickbox node ") {
                continue;
            }
            let word = command.path.rsplit(' ').next().unwrap();
            assert!(page.contains(word), "{}", command.path);
            for flag in &command.flags {
                assert!(page.contains(&flag.long), "{} {}", command.path, flag.long);
            }
        }
        for (name, ..) in config::settings() {
            assert!(settings.contains(&format!(".B {name}\n")), "{name}");
        }
    }

    /// The formatters have no warnings.
    #[test]
    fn the_pages_are_in_order() {
        let root = tempfile::tempdir().unwrap();
        for (formatter, flags, redirection) in
            [("mandoc", "-Tlint -Wwarning", "2>&1"), ("man", "--warnings -l", "2>&1 >/dev/null")]
        {
            if Host::real().run("sh", &["-c", &format!("command -v {formatter}")]).is_err() {
                println!("skipped: {formatter} is not installed");
                continue;
            }
            for (name, one) in PAGES {
                let path = root.path().join(name);
                fs::write(&path, page(one, &command_line::commands())).unwrap();
                // With `|| echo`, a failure shows its messages.
                let check = format!(
                    "{formatter} {flags} '{}' {redirection} || echo failed",
                    path.display()
                );
                assert_eq!(Host::real().run("sh", &["-c", &check]).unwrap(), "", "{check}");
            }
        }
    }
}
