//! A directory that stands for a host, with a systemd whose witnesses say what a test wants.

use std::cell::RefCell;
use std::fs;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};

use argh::FromArgs;
use pickbox_base::installed::host_files::HostFiles;
use pickbox_base::systemd::UnitProperties;
use pickbox_raft::token::Token;
use pickbox_raft_core::ids::{ClusterId, Fingerprint};

use super::state::HostWitnesses;
use super::*;

const VOTING: &str = "ActiveState=active\nStatusText=votes for cluster OWN; the leader is web1\n";
const REMOVED: &str = "ActiveState=failed\nStatusText=is out and does not vote\n";

struct Machine {
    root: tempfile::TempDir,
    /// The arguments of each `systemctl` that changes something.
    calls: RefCell<Vec<String>>,
    /// The properties of a unit that was started.
    started: RefCell<&'static str>,
}

impl Machine {
    fn new() -> Self {
        let root = tempfile::tempdir().unwrap();
        for directory in ["run/systemd/system", "proc/net"] {
            fs::create_dir_all(root.path().join(directory)).unwrap();
        }
        fs::write(root.path().join("proc/net/fib_trie"), "|-- 10.0.0.9\n/32 host LOCAL\n").unwrap();
        Self { root, calls: RefCell::default(), started: RefCell::new(VOTING) }
    }

    fn answer(&self, words: &[&str]) -> String {
        let was = |verb: &str, unit: &str| {
            self.calls.borrow().iter().any(|it| it.starts_with(verb) && it.ends_with(unit))
        };
        match words {
            ["show", .., unit] => {
                let enabled = if was("enable", unit) { "enabled" } else { "disabled" };
                let state = if was("restart", unit) { *self.started.borrow() } else { "" };
                let all = InstalledWitness::all(&HostFiles::in_directory(self.root.path()));
                let own = all.iter().find(|it| it.unit() == *unit).map_or("", |it| &it.cluster);
                format!("UnitFileState={enabled}\n{}", state.replace("OWN", own))
            }
            // Everything is this user's own: the tests need no root.
            ["passwd", "pickbox-witness"] => {
                let here = fs::metadata("/proc/self").unwrap();
                format!("pickbox-witness:x:{}:{}::/:/bin/false\n", here.uid(), here.gid())
            }
            _ => {
                self.calls.borrow_mut().push(words.join(" "));
                String::new()
            }
        }
    }

    fn with_host<T>(&self, work: impl FnOnce(&Host<'_>) -> T) -> T {
        let programs = |_: &str, words: &[&str]| Ok(self.answer(words));
        work(&Host::in_directory(self.root.path(), &programs))
    }

    fn plan(&self, line: &str, token: Option<&Token>) -> Result<WitnessPlan, String> {
        let program = || Ok("/usr/bin/pickbox".into());
        let plan = self.with_host(|host| WitnessPlan::new(host, &arguments(line), token, program));
        plan.map_err(|error| error.to_string())
    }

    fn set_up(&self, line: &str, token: &Token) -> Result<InstalledWitness, String> {
        let plan = self.plan(line, Some(token))?;
        let outcome = self.with_host(|host| plan.carry_out(host));
        assert_eq!(outcome.map_err(|error| error.to_string())?, None);
        Ok(plan.witness)
    }

    fn steps(&self, line: &str, token: Option<&Token>) -> String {
        let steps = self.plan(line, token).unwrap().steps;
        steps.iter().map(SetupStep::to_string).collect::<Vec<_>>().join("\n")
    }
}

fn arguments(line: &str) -> SetupArguments {
    let words: Vec<&str> = line.split_whitespace().collect();
    SetupArguments::from_args(&["pickbox", "setup"], &words).unwrap()
}

fn server_token(cluster: u8) -> Token {
    Token::generate("10.0.0.1:8001".to_owned(), Fingerprint([1; 32]), ClusterId([cluster; 16]))
        .unwrap()
}

fn token(cluster: u8) -> Token {
    server_token(cluster).for_witness()
}

#[test]
fn a_witness_is_set_up_once_and_keeps_no_token() {
    let machine = Machine::new();
    let witness = machine.set_up("--node-id small", &token(2)).unwrap();
    assert_eq!(witness.unit(), "pickbox-witness@02020202.service");
    assert_eq!(witness.address(), "10.0.0.9:8001");
    let state = machine.with_host(|host| host.at(&witness.state_dir()));
    assert_eq!(state.metadata().unwrap().permissions().mode() & 0o777, 0o700);
    assert_eq!(state.read_dir().unwrap().count(), 0);
    for token in [Some(&token(2)), None] {
        assert_eq!(machine.steps("", token), "");
    }
}

#[test]
fn each_cluster_gets_its_own_name_state_and_port() {
    let machine = Machine::new();
    let tcp = "0: 00000000:1F42 00000000:0000 0A\n";
    fs::write(machine.root.path().join("proc/net/tcp"), tcp).unwrap();
    let [first, second] = [2, 3].map(|it| machine.set_up("--node-id small", &token(it)).unwrap());
    assert_eq!([first.port, second.port], [8001, 8003]);
    assert_ne!(first.state_dir(), second.state_dir());
    for (line, said) in [
        ("--port 8003", "used by pickbox-witness@03030303.service"),
        ("--name 02020202", "has the name 02020202 already"),
        ("--name ../a", "cannot be used"),
        ("--host 0.0.0.0", "the one address"),
    ] {
        let refusal = machine.plan(line, Some(&token(4))).unwrap_err();
        assert!(refusal.contains(said), "{line}: {refusal}");
    }
    assert!(machine.plan("", None).unwrap_err().contains("--name 03030303"));
}

#[test]
fn a_witness_that_is_out_gets_the_new_token_and_keeps_its_settings() {
    let machine = Machine::new();
    let witness = machine.set_up("--node-id small --name a --port 7000", &token(2)).unwrap();
    fs::write(machine.with_host(|host| host.at(&witness.state_dir().join("identity"))), "")
        .unwrap();
    assert!(machine.plan("--node-id other", None).unwrap_err().contains("member remove small"));
    machine.started.replace(REMOVED);
    let steps = machine.steps("", Some(&token(2)));
    assert!(steps.contains("join token to /var/lib/pickbox-witnesses/a/token"), "{steps}");
    assert!(steps.ends_with("restart --no-block pickbox-witness@a.service"), "{steps}");
    assert!(!steps.contains("setup.conf"), "{steps}");
}

#[test]
fn an_address_that_the_host_lacks_is_advertised() {
    let machine = Machine::new();
    machine.set_up("--node-id small", &token(2)).unwrap();
    let steps = machine.steps("--host 192.0.2.7", None);
    assert!(steps.contains("--host 0.0.0.0 --advertise 192.0.2.7:8001 --port 8001"), "{steps}");
    assert!(steps.contains("restart"), "{steps}");
}

#[test]
fn a_new_witness_that_is_refused_leaves_nothing_behind() {
    let machine = Machine::new();
    machine.started.replace(REMOVED);
    let error = machine.set_up("--node-id small", &token(2)).unwrap_err();
    assert!(error.ends_with("The setup was rolled back."), "{error}");
    assert!(["etc", "var"].iter().all(|it| !machine.root.path().join(it).exists()));
}

#[test]
fn a_vote_with_the_state_of_another_cluster_is_no_success() {
    let machine = Machine::new();
    machine.started.replace("ActiveState=active\nStatusText=votes for cluster 07\n");
    let error = machine.set_up("--node-id small", &token(2)).unwrap_err();
    assert!(error.contains("the state of another cluster"), "{error}");
}

#[test]
fn another_kind_of_token_and_the_flags_of_a_server_are_refused() {
    let machine = Machine::new();
    for other in [server_token(2), server_token(2).for_mirrors()] {
        let refusal = machine.plan("", Some(&other)).unwrap_err();
        assert!(refusal.contains("`pickbox token create --witness`"), "{refusal}");
    }
    for line in ["/srv/a", "--bootstrap", "--keep-owners", "--state-dir /a"] {
        assert!(refuse_flags_of_servers(&arguments(line)).is_err(), "{line}");
    }
}

#[test]
fn only_a_running_process_that_says_so_votes() {
    let voted = "StatusText=votes for cluster 02";
    for (properties, condition) in [
        (VOTING.to_owned(), Condition::Votes),
        (format!("{VOTING}Job=7\n"), Condition::Starting),
        (format!("ActiveState=inactive\n{voted}"), Condition::Stopped),
        (format!("ActiveState=failed\n{voted}"), Condition::Failed),
        (format!("ActiveState=activating\nSubState=auto-restart\n{voted}"), Condition::Failed),
        ("ActiveState=active\nStatusText=no leader".to_owned(), Condition::NoLeader),
        (REMOVED.to_owned(), Condition::Out),
    ] {
        let state = WitnessState::of(&UnitProperties(properties.clone()), false);
        assert_eq!(state.condition, condition, "{properties}");
    }
}

#[test]
fn a_witness_with_a_bad_disk_still_votes() {
    let state = |line: &str| WitnessState::of(&UnitProperties(line.to_owned()), false);
    let bad = state(&VOTING.replace("web1", "web1. But its disk is full"));
    assert!(bad.condition == Condition::Votes && bad.has_bad_disk());
    assert!(!state(VOTING).has_bad_disk());
}

#[test]
fn the_status_has_each_witness_and_misses_none_that_was_undone() {
    let machine = Machine::new();
    let status = || machine.with_host(|host| HostWitnesses::of_host(host).unwrap());
    assert!(status().is_none());
    let [_, second] = [2, 3].map(|it| machine.set_up("--node-id small", &token(it)).unwrap());
    assert_eq!(status().unwrap().text().matches("votes for").count(), 2);
    assert_eq!(status().unwrap().exit(), Some(Exit::Ok));
    machine.calls.borrow_mut().retain(|it| !it.ends_with(&second.unit()));
    assert_eq!(status().unwrap().exit(), Some(Exit::Unreachable));
    assert!(machine.with_host(|host| is_meant_by_undo(host, &arguments("--name 03030303"))));
    assert!(!machine.with_host(|host| is_meant_by_undo(host, &arguments("/srv/a"))));
    machine.with_host(|host| crate::undo::mark(host, &second.unit()));
    assert_eq!(status().unwrap().exit(), Some(Exit::Ok));
}
