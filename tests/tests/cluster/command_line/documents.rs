//! The commands in the documents, run exactly as they are printed.
//!
//! A comment that no reader sees stands before each block of shell commands:
//!
//! ```text
//! <!-- tried: PLACE          on one host or several; blocks of one place follow each other there
//! command                    what has to be so first
//! -->
//! <!-- on: HOST... -->       by `tests/system/manual`
//! <!-- not tried: WHY -->
//! ```
//!
//! A `console` block is a transcript. `tests/system/manual` runs those on packaged hosts and records
//! their output. If one is marked as tried, its lines with the prompt `$` are run here too.
//!
//! What people leave running in a terminal (`pickboxd`, `pickbox node start`) runs on in the background; the
//! comment `# host NAME` behind a command tells whose terminal it is.

use std::collections::BTreeMap;
use std::fs;

use pickbox_tests::cluster::hosts::are_wanted;
use pickbox_tests::cluster::{Network, Shell, tool_program};
use pickbox_tests::needs::lacks;
use pickbox_tests::sources::{files, read};

/// The directories of the pages with commands, besides the README.
const DIRECTORIES: [&str; 2] = ["docs/reference", "docs/internals/details"];
/// The examples of this page are those of the help, which the module `examples` runs.
const COMMANDS: &str = "docs/reference/commands.md";
/// How often a daemon is asked whether it is ready, ten times a second.
const READY_TRIES: u32 = 600;

/// One block of commands.
#[derive(Debug)]
struct Block {
    page: String,
    line: usize,
    fate: Fate,
    commands: Vec<String>,
}

#[derive(Debug)]
enum Fate {
    Tried {
        place: String,
        first: Vec<String>,
    },
    /// `tests/system/manual` runs it.
    OnHosts,
    NotTried,
}

/// The blocks of a page, in order.
fn blocks(page: &str, text: &str) -> Vec<Block> {
    let mut blocks = Vec::new();
    let mut comment = None;
    let mut lines = text.lines().enumerate();
    while let Some((number, line)) = lines.next() {
        if let Some(rest) = line.strip_prefix("<!-- ") {
            let mut said = vec![rest.to_owned()];
            while !said.last().is_some_and(|line| line.ends_with("-->")) {
                said.push(lines.next().expect("the end of a comment").1.to_owned());
            }
            comment = Some(said);
        } else if line == "```sh" {
            let commands = lines.by_ref().map(|(_, line)| line).take_while(|line| *line != "```");
            let commands = whole(commands);
            let at = format!("{page}:{}", number + 1);
            let fate = fate(&comment.take().unwrap_or_else(|| panic!("{at}: tried, or why not?")));
            let fate = fate.unwrap_or_else(|| panic!("{at}: neither tried nor not"));
            blocks.push(Block { page: page.to_owned(), line: number + 1, fate, commands });
        } else if line == "```console" {
            let shown = lines.by_ref().map(|(_, line)| line).take_while(|line| *line != "```");
            let commands = whole(shown.filter_map(|line| line.strip_prefix("$ ")));
            let fate = comment.take().as_deref().and_then(fate).unwrap_or(Fate::OnHosts);
            blocks.push(Block { page: page.to_owned(), line: number + 1, fate, commands });
        } else if !line.is_empty() {
            comment = None;
        }
    }
    blocks
}

fn fate(comment: &[String]) -> Option<Fate> {
    let text = |line: &String| line.trim_end_matches("-->").trim().to_owned();
    let head = text(comment.first()?);
    if head.strip_prefix("not tried: ").is_some_and(|why| !why.is_empty()) {
        return Some(Fate::NotTried);
    }
    if head.starts_with("on: ") {
        return Some(Fate::OnHosts);
    }
    let place = head.strip_prefix("tried: ")?.to_owned();
    let first = comment.iter().skip(1).map(text).filter(|line| !line.is_empty()).collect();
    Some(Fate::Tried { place, first })
}

/// Commands, each on one line: those that go on behind a backslash or `&&` are joined.
fn whole<'a>(lines: impl Iterator<Item = &'a str>) -> Vec<String> {
    let mut commands: Vec<String> = Vec::new();
    for line in lines.filter(|line| !line.trim().is_empty()) {
        match commands.last_mut().filter(|last| last.ends_with('\\') || last.ends_with("&&")) {
            Some(last) => {
                last.push('\n');
                last.push_str(line);
            }
            None => commands.push(line.to_owned()),
        }
    }
    commands
}

fn all_blocks() -> Vec<Block> {
    let mut pages = vec!["README.md".to_owned(), "docs/internals/protocol.md".to_owned()];
    pages.extend(DIRECTORIES.into_iter().flat_map(files).filter(|page| page != COMMANDS));
    pages.iter().flat_map(|page| blocks(page, &read(page))).collect()
}

/// Where the commands of one place run: hosts by the names that the page gives them.
struct Place {
    network: Network,
    home: tempfile::TempDir,
    shells: BTreeMap<String, Shell>,
}

impl Place {
    fn new() -> Self {
        let home = tempfile::tempdir().unwrap();
        Self { network: Network::new(), home, shells: BTreeMap::new() }
    }

    /// The shell of a host; the first host is 10.0.0.1, as the pages have it.
    fn shell(&mut self, host: &str) -> &mut Shell {
        if !self.shells.contains_key(host) {
            let number = u8::try_from(self.shells.len() + 1).unwrap();
            let mut machine = self.network.add_host();
            machine.move_to([10, 0, 0, number].into());
            let home = self.home.path().join(host);
            fs::create_dir_all(&home).unwrap();
            let mut shell = Shell::on(&machine, &home);
            let programs = tool_program().parent().unwrap().to_owned();
            shell.must(&format!("export PATH={}:$PATH", programs.display()));
            // Another host is another directory here.
            shell.must("scp() { mkdir -p ../${2%%:*}; cp $1 ../${2%%:*}/${2#*:}; }");
            self.shells.insert(host.to_owned(), shell);
        }
        self.shells.get_mut(host).unwrap()
    }

    fn run(&mut self, command: &str) -> Result<(), String> {
        let host = command.rsplit_once("# host ").map_or("a", |(_, host)| host.trim());
        let shell = self.shell(host);
        if !stays(command) {
            let (code, printed) = shell.run(command);
            // `nc` knows nothing of what it is answered.
            let is_refused = printed.lines().any(|line| line.starts_with("ERROR "));
            let is_right = code == expected_code(command) && !is_refused;
            return if is_right { Ok(()) } else { Err(format!("exit code {code}\n{printed}")) };
        }
        let port =
            flag(command, "--port").and_then(|port| port.parse::<u16>().ok()).unwrap_or(8001);
        shell.must(&format!("{{ {command}\n}} >log-{port} 2>&1 &"));
        let asked = format!("pickbox status --addr 127.0.0.1:{}", port + 1000);
        let ready = format!(
            "for _ in $(seq {READY_TRIES}); do {asked} >/dev/null 2>&1 && break; sleep 0.1; done; {asked}"
        );
        let (code, printed) = shell.run(&ready);
        let log = shell.run(&format!("tail -n 5 log-{port}")).1;
        if code == 0 { Ok(()) } else { Err(format!("not ready:\n{printed}\n{log}")) }
    }
}

/// Whether a command goes on until it is told to stop.
fn stays(command: &str) -> bool {
    let is_daemon = command.starts_with("pickboxd ") || command.starts_with("pickbox node start");
    is_daemon && !command.contains("--check-config")
}

/// Zero, unless the comment behind the command names another one.
fn expected_code(command: &str) -> i32 {
    let said =
        command.rsplit_once("exit code ").map(|(_, rest)| rest.split([' ', ':', ',']).next());
    said.flatten().map_or(0, |code| code.parse().unwrap())
}

fn flag<'a>(command: &'a str, name: &str) -> Option<&'a str> {
    command.split_whitespace().skip_while(|word| *word != name).nth(1)
}

/// Each block says whether it is tried, or why not.
#[test]
#[ignore = "with the other tests of documents: make test-cluster"]
fn every_command_is_tried_or_says_why_not() {
    let blocks = all_blocks();
    let tried = blocks.iter().filter(|block| !matches!(block.fate, Fate::NotTried)).count();
    assert!(tried * 2 > blocks.len(), "{tried} of {} blocks are tried", blocks.len());
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_commands_in_the_documents_do_what_they_say() {
    if !are_wanted() || lacks(&["curl", "nc", "pgrep", "rsync"]) {
        return;
    }
    let mut places: BTreeMap<(String, String), Place> = BTreeMap::new();
    let mut failed = Vec::new();
    for Block { page, line, fate, commands } in all_blocks() {
        let Fate::Tried { place, first } = fate else { continue };
        let place = places.entry((page.clone(), place)).or_insert_with(Place::new);
        for command in first.iter().chain(&commands) {
            if let Err(why) = place.run(command) {
                failed.push(format!("{page}:{line}: $ {command}\n{why}"));
            }
        }
    }
    assert!(failed.is_empty(), "{}", failed.join("\n"));
}
