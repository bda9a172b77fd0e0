//! `pickbox completions`: scripts with which a shell completes the words of both programs.
//!
//! Each script finds the command on the line, and looks up what may follow it.

use std::fmt::Write;

use argh::{ArgsInfo, FromArgValue, FromArgs};
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::output::show;
use pickbox_base::text::suggest;

use crate::command_line::description::{Command, following};

/// Print the completion script for a shell. It completes the commands and options of pickbox and pickboxd.
/// The package installs these scripts already.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "completions")]
pub(crate) struct CompletionsArguments {
    /// bash, zsh or fish
    #[argh(positional)]
    shell: Shell,
}

#[derive(Clone, Copy, Debug)]
enum Shell {
    Bash,
    Zsh,
    Fish,
}

impl FromArgValue for Shell {
    fn from_arg_value(word: &str) -> Result<Self, String> {
        match word {
            "bash" => Ok(Self::Bash),
            "zsh" => Ok(Self::Zsh),
            "fish" => Ok(Self::Fish),
            _ => Err(suggest::hint(word, ["bash", "zsh", "fish"])),
        }
    }
}

pub(crate) fn run(
    arguments: &CompletionsArguments,
    commands: &[Command],
) -> Result<Exit, CliError> {
    let text = match arguments.shell {
        Shell::Bash => bash(commands),
        Shell::Zsh => zsh(commands),
        Shell::Fish => fish(commands),
    };
    show(text.as_bytes())?;
    Ok(Exit::Ok)
}

/// The paths of all commands but the programs themselves, each in quotes.
fn known(commands: &[Command], between: &str) -> String {
    let paths = commands.iter().filter(|command| command.path.contains(' '));
    paths.map(|command| format!("'{}'", command.path)).collect::<Vec<_>>().join(between)
}

/// Each flag that takes a value, after the path of its command, in quotes.
fn with_value(commands: &[Command], between: &str) -> String {
    let flags = commands.iter().flat_map(|command| {
        let flags = command.flags.iter().filter(|flag| flag.value.is_some());
        let names = flags.flat_map(|flag| [Some(&flag.long), flag.short.as_ref()]);
        names.flatten().map(|name| format!("'{} {name}'", command.path))
    });
    flags.collect::<Vec<_>>().join(between)
}

/// The first sentence, without characters that a shell might interpret.
fn short(about: &str) -> String {
    let sentence = about.split([';', ':', '(']).next().unwrap_or_default();
    let sentence = sentence.split(". ").next().unwrap_or_default();
    sentence.chars().filter(|char| !"'\\\"`$".contains(*char)).collect::<String>().trim().into()
}

fn bash(commands: &[Command]) -> String {
    let mut text = format!(
        "# Completion of pickbox and pickboxd for bash(1).\n\
         _pickbox() {{\n  \
           local here=${{COMP_WORDS[0]##*/}} at words=\n  \
           for ((at = 1; at < COMP_CWORD; at++)); do\n    \
             case \"$here ${{COMP_WORDS[at]}}\" in\n      {}) here+=\" ${{COMP_WORDS[at]}}\" ;;\n    esac\n  \
           done\n  \
           case \"$here ${{COMP_WORDS[COMP_CWORD-1]}}\" in\n    \
             {}) compopt -o default 2>/dev/null; COMPREPLY=(); return ;;\n  esac\n  \
           case $here in\n",
        known(commands, "|"),
        with_value(commands, "|"),
    );
    for command in commands {
        let words: Vec<&str> = following(commands, command).map(|(word, _)| word).collect();
        // Writing to a String cannot fail.
        let _ = writeln!(text, "    '{}') words='{}' ;;", command.path, words.join(" "));
    }
    text.push_str(
        "  esac\n  COMPREPLY=($(compgen -W \"$words\" -- \"${COMP_WORDS[COMP_CWORD]}\"))\n  \
         ((${#COMPREPLY[@]})) || compopt -o default 2>/dev/null\n  return 0\n}\n\
         complete -F _pickbox pickbox pickboxd\n",
    );
    text
}

fn zsh(commands: &[Command]) -> String {
    let mut text = format!(
        "#compdef pickbox pickboxd\n\
         # Completion of pickbox and pickboxd for zsh(1).\n\
         _pickbox() {{\n  \
           local here=${{words[1]:t}} word\n  \
           local -a found\n  \
           for word in ${{words[2,CURRENT-1]}}; do\n    \
             case \"$here $word\" in\n      ({}) here+=\" $word\" ;;\n    esac\n  \
           done\n  \
           case \"$here ${{words[CURRENT-1]}}\" in\n    ({}) _files; return ;;\n  esac\n  \
           case $here in\n",
        known(commands, "|"),
        with_value(commands, "|"),
    );
    for command in commands {
        let words = following(commands, command);
        let words: Vec<String> =
            words.map(|(word, about)| format!("'{word}:{}'", short(about))).collect();
        let _ = writeln!(text, "    ('{}') found=({}) ;;", command.path, words.join(" "));
    }
    text.push_str(
        "  esac\n  local -a below=(${found:#-*}) flags=(${(M)found:#-*})\n  \
           _describe 'command' below || _describe -o 'option' flags || _files\n}\n\
         if [[ $funcstack[1] == _pickbox ]]; then _pickbox \"$@\"; else compdef _pickbox pickbox pickboxd; fi\n",
    );
    text
}

fn fish(commands: &[Command]) -> String {
    let mut text = format!(
        "# Completion of pickbox and pickboxd for fish(1).\n\
         function __pickbox_at\n  \
           set -l here\n  \
           for word in (commandline -opc)\n    \
             if test -z \"$here\"\n      set here (string replace -r '.*/' '' -- $word)\n    \
             else if contains -- \"$here $word\" {}\n      set here \"$here $word\"\n    end\n  \
           end\n  \
           test \"$here\" = \"$argv\"\n\
         end\n",
        known(commands, " "),
    );
    for command in commands {
        let program = command.path.split(' ').next().unwrap_or_default();
        let start = format!("complete -c {program} -n \"__pickbox_at {}\"", command.path);
        let below = following(commands, command).filter(|(word, _)| !word.starts_with('-'));
        for (word, about) in below {
            let _ = writeln!(text, "{start} -f -a {word} -d '{}'", short(about));
        }
        for flag in &command.flags {
            let long = flag.long.trim_start_matches('-');
            let letter = flag.short.as_ref().map(|short| short.replace('-', " -s "));
            let (letter, value) =
                (letter.unwrap_or_default(), if flag.value.is_some() { " -r" } else { "" });
            let _ = writeln!(text, "{start} -l {long}{letter}{value} -d '{}'", short(&flag.about));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::{Path, PathBuf};

    use pickbox_base::Host;

    use super::*;
    use crate::command_line;

    /// Asks a shell, if it is there, what follows each command; the words must be those of `--help`.
    fn compare(shell: &str, script: &str, ask: impl Fn(&Path, &str) -> String) {
        if Host::real().run(shell, &["-c", "true"]).is_err() {
            println!("skipped: {shell} is not installed");
            return;
        }
        let root = tempfile::tempdir().unwrap();
        let file: PathBuf = root.path().join("_pickbox");
        fs::write(&file, script).unwrap();
        let commands = command_line::commands();
        let mut question = String::new();
        for command in &commands {
            question.push_str(&ask(&file, &command.path));
        }
        let answer = Host::real().run(shell, &["-c", &question]).unwrap();
        let answers: Vec<&str> = answer.split("==\n").collect();
        assert_eq!(answers.len(), commands.len() + 1, "{answer}");
        for (command, answer) in commands.iter().zip(answers) {
            let mut found: Vec<&str> =
                answer.lines().filter_map(|line| line.split(['\t', ':']).next()).collect();
            let mut wanted: Vec<&str> =
                following(&commands, command).map(|(word, _)| word).collect();
            found.sort_unstable();
            wanted.sort_unstable();
            assert_eq!(found, wanted, "{shell}: {}", command.path);
        }
    }

    #[test]
    fn bash_completes_every_command() {
        compare("bash", &bash(&command_line::commands()), |file, path| {
            format!(
                "source '{}'; COMP_WORDS=({path} ''); COMP_CWORD=$((${{#COMP_WORDS[@]}}-1)); _pickbox; \
                 printf '%s\\n' \"${{COMPREPLY[@]}}\"; echo '=='\n",
                file.display()
            )
        });
    }

    #[test]
    fn zsh_completes_every_command() {
        compare("zsh", &zsh(&command_line::commands()), |file, path| {
            format!(
                "compdef() {{ }}; _files() {{ }}; _describe() {{ print -rl -- $below $flags }}; source '{}'; \
                 words=({path} ''); CURRENT=$#words; _pickbox; echo '=='\n",
                file.display()
            )
        });
    }

    /// Flags are offered by fish once a dash was typed.
    #[test]
    fn fish_completes_every_command() {
        compare("fish", &fish(&command_line::commands()), |file, path| {
            format!(
                "source '{0}'; cd (mktemp -d); complete -C '{path} ' | string match -v -r '^-'; \
                 complete -C '{path} --'; echo '=='\n",
                file.display()
            )
        });
    }
}
