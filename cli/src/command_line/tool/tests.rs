//! Every command, by one table: what it says with its exit code, and that programs can read it.

use std::net::TcpListener;

use pickbox_base::exit::CliError;
use proptest::prelude::*;

use super::{convert, run};
use crate::command_line::arguments::described;
use crate::command_line::description::{Command, subcommands};
use crate::command_line::scan::{Scanned, scan};
use crate::command_line::{catalog, commands, help};

/// Commands whose output is no answer about anything: there is no JSON of it.
const NO_JSON: [&str; 12] = [
    "pickbox completions",
    "pickbox hook serve",
    "pickbox lock",
    "pickbox manual",
    "pickbox mirror",
    "pickbox node start",
    "pickbox own",
    "pickbox node multi",
    "pickbox once",
    "pickbox run",
    "pickbox witness",
    "pickboxd",
];

fn exit_code(words: &str) -> (u8, String) {
    let words: Vec<_> = words.split(' ').skip(1).map(Into::into).collect();
    match run(&words) {
        Ok(_) => (0, String::new()),
        Err(error) => (CliError::exit(&error).number(), error.to_string()),
    }
}

fn of_tool() -> Vec<Command> {
    let all = commands().into_iter();
    all.filter(|command| command.path.starts_with("pickbox ") && !command.has_commands).collect()
}

/// Something that can stand for a value.
fn sample(name: &str) -> &'static str {
    match name {
        "take" => "ours",
        "key" | "key=value" => "open=skip",
        "version" => "a@1",
        "index" => "1",
        "at" => "@1",
        "node_addr" | "address" => "127.0.0.1:1",
        _ => "a",
    }
}

#[test]
fn a_wrong_flag_is_a_wrong_command_line() {
    for command in of_tool() {
        let (code, words) = exit_code(&format!("{} --no-such-flag", command.path));
        assert_eq!(code, 64, "{}: {words}", command.path);
        assert!(words.contains("--help"), "{}: {words}", command.path);
    }
    assert_eq!(exit_code("pickbox statsu").0, 64);
}

/// Source: what people mistype at night. The word that was meant is named, and the help that belongs to it.
#[test]
fn a_slip_is_answered_with_what_was_meant() {
    for (line, told) in [
        ("pickbox statsu", "Did you mean status?"),
        ("pickbox member lst", "Did you mean list?"),
        ("pickbox token creat", "Did you mean create?"),
        ("pickbox status --jsn", "Did you mean --json?"),
        ("pickbox member list --adr x", "Did you mean --addr?\nRun `pickbox member list --help`"),
        ("pickbox cluster strat", "Did you mean start?"),
        ("pickbox cluster start --node 5", "Did you mean --nodes?"),
        ("pickbox node strat", "Did you mean start?"),
        ("pickbox start", "systemctl start pickboxd"),
        ("pickbox pause status", "`pickbox status` shows which hosts are paused"),
        ("pickbox wait all", "Did you mean --all?"),
        ("pickbox wait --timeout soon", "Invalid value 'soon' for --timeout: expected a duration"),
        ("pickbox wait 1x site", "Invalid value '1x' for INDEX: expected a whole number."),
        ("pickbox wait site 7", "The index comes before the path"),
        ("pickbox flush --timeout", "--timeout needs a value"),
        ("pickbox flush --addr a --addr b", "--addr is given twice"),
        ("pickbox flush --addr www", "pass --folder NAME"),
        ("pickbox flush --addr 127.0.0.1:1 --folder www", "Pass only one"),
        ("pickbox setup /srv/x --join 10.0.0.1", "pickbox token create"),
        ("pickbox restore f --to /tmp", "pickbox cat PATH@INDEX"),
        ("pickbox restore f 31", "pickbox restore f@31"),
        ("pickbox restore f --at yesterday 10:00", "needs quotes"),
        ("pickbox lock job ls -l", "pickbox lock job -- COMMAND"),
        ("pickbox resolve f", "--take SIDE is missing: ours"),
        ("pickbox why", "PATH is missing"),
        ("pickbox member", "The commands are list, add,"),
        ("pickbox node start --prot 1", "Did you mean --port?"),
        ("pickbox completions bsh", "did you mean bash?"),
        ("pickbox script demo-3-node", "Did you mean demo-3-nodes?"),
    ] {
        let (code, words) = exit_code(line);
        assert!(code == 64 && words.contains(told), "{line}: {words}");
    }
}

/// Whatever asks a daemon says so with 3 when there is none.
#[test]
fn a_daemon_that_is_not_there_is_unreachable() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    drop(listener);
    let mut asked = 0;
    for command in of_tool() {
        // A lock wants a command first, behind `--`.
        let is_local = command.path.starts_with("pickbox cluster")
            || command.path == "pickbox doctor"
            || matches!(
                command.path.strip_prefix("pickbox service "),
                Some("add" | "remove" | "withdraw")
            )
            || catalog::runs_command(&command.path);
        if is_local || !command.flags.iter().any(|flag| flag.long == "--addr") {
            continue;
        }
        let mut line = command.path.clone();
        for operand in &command.operands {
            line = format!("{line} {}", sample(&operand.name));
        }
        for flag in command.flags.iter().filter(|flag| flag.is_needed) {
            line = format!(
                "{line} {} {}",
                flag.long,
                sample(&flag.long.replace("--", "").replace('-', "_"))
            );
        }
        // It needs one of two flags.
        if command.path == "pickbox service maintain" {
            line.push_str(" --end");
        }
        let (code, words) = exit_code(&format!("{line} --addr {address}"));
        if !rustix::process::geteuid().is_root() && words.contains("sudo") {
            println!("skipped: it needs root");
            continue;
        }
        assert_eq!(code, 3, "{line}: {words}");
        assert!(words.contains(&address.to_string()), "{words}");
        asked += 1;
    }
    assert!(asked > 15, "only {asked} commands ask a daemon");
}

#[test]
fn every_command_that_answers_has_json() {
    for command in of_tool() {
        let has_json = command.flags.iter().any(|flag| flag.long == "--json");
        assert_ne!(has_json, NO_JSON.contains(&command.path.as_str()), "{}", command.path);
    }
}

fn request(line: &str, check: impl FnOnce(Scanned<'_>)) {
    let (all, words) = (commands(), shlex::split(line).unwrap());
    let program = described(&all, &words[0]).unwrap();
    check(scan(&all, program, &words[1..]).unwrap_or_else(|error| panic!("{line}: {error}")));
}

#[test]
fn help_and_version_are_asked_for_in_the_usual_ways() {
    for (line, path) in [
        ("pickbox -h", "pickbox"),
        ("pickbox help", "pickbox"),
        ("pickbox help rm", "pickbox rm"),
        ("pickbox rm f --wrong -h", "pickbox rm"),
        ("pickbox status help", "pickbox status"),
        ("pickbox member help add", "pickbox member add"),
        ("pickbox cluster start --help", "pickbox cluster start"),
        ("pickboxd -h", "pickboxd"),
    ] {
        request(line, |it| assert!(matches!(it, Scanned::Help(it) if it.path == path), "{line}"));
    }
    for line in ["pickbox -V", "pickbox version", "pickbox --version", "pickboxd -V"] {
        request(line, |it| assert_eq!(it, Scanned::Version, "{line}"));
    }
}

#[test]
fn names_and_values_are_never_taken_for_options() {
    for (line, shared, flags, operands) in [
        ("pickbox rm help", "", "", "help"),
        ("pickbox rm -- -h", "", "", "-h"),
        ("pickbox put - help --json", "--json", "", "- help"),
        ("pickbox get f -o -h", "", "-o -h", "f"),
        ("pickbox pause --all need help", "", "--all", "need help"),
        ("pickbox pause -- status", "", "", "status"),
        ("pickbox --folder status member --json list", "--folder status --json", "", ""),
        ("pickbox cluster -n 5 start --json", "", "-n 5 --json", ""),
    ] {
        request(line, |it| {
            let Scanned::Run(sorted) = it else { panic!("{line}: {it:?}") };
            let words = [&sorted.shared, &sorted.flags, &sorted.operands].map(|it| it.join(" "));
            assert_eq!(words, [shared, flags, operands], "{line}");
            convert(&sorted).unwrap();
        });
    }
}

#[test]
fn every_command_has_an_example_that_parses() {
    for command in commands().iter().filter(|command| !command.has_commands) {
        let examples = catalog::examples(command);
        assert!(!examples.is_empty(), "{}", command.path);
        for example in examples {
            let from = example.find(&command.path).unwrap();
            let ends = [" > ", " | man", " && ", " -- "];
            let line =
                ends.iter().fold(&example[from..], |line, end| line.split(end).next().unwrap());
            request(line, |it| {
                let Scanned::Run(sorted) = it else { panic!("{line}: {it:?}") };
                assert_eq!(sorted.command, command);
                if command.flag("--check-config").is_none() {
                    convert(&sorted).unwrap_or_else(|error| panic!("{line}: {error}"));
                }
            });
        }
    }
}

#[test]
fn the_help_lists_every_command_once_and_fits_a_terminal() {
    let all = commands();
    let top = help::text(&all, &all[0]);
    let section =
        |title: &str| top.split_once(title).unwrap().1.split("\n\n").next().unwrap().lines();
    let everyday =
        section("Everyday commands:\n").map(|line| line.split_whitespace().next().unwrap());
    let others = section("Other commands:\n").flat_map(|line| line.split_whitespace().skip(1));
    // A description that takes a second line adds a word here.
    let mut listed: Vec<_> =
        everyday.chain(others).map(|word| word.trim_end_matches(',')).collect();
    let mut known: Vec<_> = subcommands(&all, &all[0]).map(|(word, _)| word).collect();
    listed.sort_unstable();
    known.sort_unstable();
    assert_eq!(listed, known);
    for command in &all {
        let text = help::text(&all, command);
        let before = text.split("\nExample").next().unwrap();
        assert!(before.lines().skip(1).all(|line| line.len() <= 80), "{text}");
    }
}

/// The words of a text that stand for a host or a problem. Code, flags and compound names are no prose.
fn other_words(text: &str) -> Vec<String> {
    let prose = text.split('`').step_by(2).collect::<Vec<_>>().join(" ").to_lowercase();
    let prose = prose.replace("web server", "").replace("database server", "");
    let words = prose.split(|it: char| !it.is_alphanumeric() && it != '-');
    let others =
        ["server", "node", "member", "voter", "learner", "peer", "follower", "alarm", "notice"];
    words.filter(|word| others.contains(&word.trim_end_matches('s'))).map(str::to_owned).collect()
}

#[test]
fn the_help_and_the_manual_pages_say_host_and_problem() {
    assert_eq!(
        other_words("Nodes, a peer's `member add` --node, node1, a web server"),
        ["nodes", "peer"]
    );
    let pages = [
        include_str!("../../commands/manual/pickbox.1"),
        include_str!("../../commands/manual/pickbox.toml.5"),
        include_str!("../../commands/manual/pickboxd.8"),
    ];
    let lines =
        pages.iter().flat_map(|page| page.lines()).filter(|line| !line.starts_with(".SS pickbox"));
    let mut texts: Vec<String> = lines.map(str::to_owned).collect();
    texts.extend(catalog::GROUPS.map(|(title, _)| title.to_owned()));
    texts.push(help::OVERVIEW_END.to_owned());
    for command in commands() {
        texts.push(command.about);
        texts.extend(command.operands.into_iter().flat_map(|it| [it.name, it.about]));
        texts.extend(
            command.flags.into_iter().flat_map(|it| it.value.into_iter().chain([it.about])),
        );
    }
    for text in texts {
        assert_eq!(other_words(&text), [""; 0], "{text}");
    }
}

proptest! {
    /// Sorting drops no word and invents none.
    #[test]
    fn a_line_that_is_accepted_keeps_its_words(
        words in prop::collection::vec("help|rm|put|member|list|pause|f|-|--|--json|--addr|--all|-x", 0..7),
    ) {
        let all = commands();
        if let Ok(Scanned::Run(line)) = scan(&all, &all[0], &words) {
            let path = line.command.path.split(' ').skip(1);
            let mut sorted = [path.collect(), line.shared, line.flags, line.operands].concat();
            let mut given: Vec<&str> = words.iter().map(String::as_str).collect();
            for list in [&mut sorted, &mut given] {
                list.retain(|word| *word != "--");
                list.sort_unstable();
            }
            prop_assert_eq!(sorted, given);
        }
    }
}
