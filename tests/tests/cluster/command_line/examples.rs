//! The examples of `--help`, run as they are printed.
//!
//! `examples.txt` gives their order and their hosts, with one step on each line:
//!
//! ```text
//! web1$ LINE                    a line for the shell, which must succeed
//! web1> COMMAND                 the next example of this command, which must succeed
//! web1> COMMAND | CODE | TEXT   the same, with its exit code and a part of its output
//! web1& COMMAND                 the same in the background; the output goes to COMMAND.log
//! ```

use std::collections::{BTreeMap, VecDeque};
use std::fs;
use std::path::Path;
use std::process::Command;

use pickbox_cli::command_line::synopsis;
use pickbox_tests::cluster::hosts::are_wanted;
use pickbox_tests::cluster::{Network, Shell, daemon_program, tool_program};
use pickbox_tests::sources;

const STEPS: &str = "tests/tests/cluster/command_line/examples.txt";

/// Gives a shell its own system directories and a stand-in for `systemctl`, and defines what the steps use.
const PRELUDE: &str = r#"
set -o pipefail; umask 022; chmod 755 /srv /etc/pickbox
for directory in /run /var/lib /usr/local/bin; do mount -t tmpfs -o mode=755 none $directory || exit; done
PATH=/srv/bin:/usr/local/bin:$PATH
program() { printf '#!/bin/sh\n%s\n' "$2" >$1; chmod +x $1; }
program /usr/local/bin/systemctl 'echo "$@" >>/srv/systemctl.log'
await() { until "$@" >/dev/null 2>&1; do sleep 0.1; done; }
shows() { local text=$1; shift; [[ $("$@" 2>&1) == *"$text"* ]]; }
stop() { kill $1; wait $1; true; }
"#;

/// The examples in the help of each command, without the leading `pickbox` in its name.
fn printed_examples() -> BTreeMap<String, VecDeque<String>> {
    let of_command = |command: String| {
        let program = if command == "pickboxd" { daemon_program() } else { tool_program() };
        let output = Command::new(program).args(command.split(' ').skip(1)).arg("--help").output();
        let help = String::from_utf8(output.unwrap().stdout).unwrap();
        assert!(help.starts_with("Usage: "), "{command}: {help}");
        let lines = help.lines().skip_while(|line| !["Example:", "Examples:"].contains(line));
        let examples = lines.skip(1).map_while(|line| line.strip_prefix("  ")).map(str::to_owned);
        (command.trim_start_matches("pickbox ").to_owned(), examples.collect())
    };
    synopsis::all().into_iter().map(|it| of_command(it.command)).collect()
}

/// The shell of one more host. The first has the address 10.0.0.1.
fn add_host(network: &mut Network, home: &Path, number: usize) -> Shell {
    let mut host = network.add_host();
    host.move_to([10, 0, 0, u8::try_from(number).unwrap()].into());
    fs::create_dir(home).unwrap();
    let mut shell = Shell::on(&host, home);
    shell.must("mkdir /srv/bin");
    for (program, name) in [(tool_program(), "pickbox"), (daemon_program(), "pickboxd")] {
        let (from, to) = (program.display(), format!("/srv/bin/{name}"));
        shell.must(&format!("touch {to}; mount --bind '{from}' {to}"));
    }
    shell.must(PRELUDE);
    shell
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn every_example_of_the_help_works_as_printed() {
    if !are_wanted() {
        return;
    }
    let (mut network, top) = (Network::new(), tempfile::tempdir().unwrap());
    let (mut examples, mut done, mut shells) = (printed_examples(), Vec::new(), BTreeMap::new());
    let steps = sources::read(STEPS);
    for step in steps.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (prompt, rest) = step.split_once(' ').unwrap();
        let (host, kind) = prompt.split_at(prompt.len() - 1);
        let number = shells.len() + 1;
        let shell = shells
            .entry(host)
            .or_insert_with(|| add_host(&mut network, &top.path().join(host), number));
        if kind == "$" {
            shell.must(rest);
            continue;
        }
        let mut parts = rest.split(" | ");
        let command = parts.next().unwrap();
        let example = examples.get_mut(command).and_then(VecDeque::pop_front);
        let example = example.unwrap_or_else(|| panic!("{step}: no example is left"));
        if kind == "&" {
            shell.must(&format!("{example} >'{command}.log' 2>&1 &"));
        } else {
            let wanted = parts.next().map_or(0, |code| code.parse().unwrap());
            let (code, printed) = shell.run(&example);
            let is_right = code == wanted && parts.all(|text| printed.contains(text));
            assert!(is_right, "{step}\n$ {example}\n{printed}exit code {code}");
        }
        done.push(example);
    }
    // A command with subcommands repeats an example of one of them.
    let left: Vec<_> = examples.values().flatten().filter(|it| !done.contains(it)).collect();
    assert!(left.is_empty(), "{STEPS} has no step for {left:#?}");
}
