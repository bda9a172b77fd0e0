//! One writer, nobody else: what he did is the result (P9).

use std::fs;
use std::process::Command;

use pickbox_tests::cluster::{Cluster, env_number, full_or_quick, hosts};
use pickbox_tests::lone_writer::{Faults, Options, Outage, run};

/// As many sequences as `make lone` does many more of.
fn cases() -> usize {
    full_or_quick(1_000, 400)
}

/// P9.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_tree_never_changes_under_its_only_writer() {
    let nodes = env_number("NODES", 3);
    let failures = run(&Options { seed: 15, nodes, cases: cases(), faults: Faults::None });
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// P9, while daemons are killed and started again, one after the other.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_tree_never_changes_under_its_only_writer_though_daemons_die() {
    let nodes = env_number("NODES", 3);
    let failures = run(&Options { seed: 16, nodes, cases: cases(), faults: Faults::Kills });
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// P9, while hosts are cut off, and return by the log or by the whole state.
#[test]
#[ignore = "needs root: make test-cluster HOSTS=netns"]
fn a_tree_never_changes_under_its_only_writer_though_hosts_are_cut_off() {
    if !hosts::are_wanted() {
        return;
    }
    let faults = Faults::Partitions(&[Outage::Seconds, Outage::ErasedLog]);
    let failures = run(&Options { seed: 17, nodes: 3, cases: 300, faults });
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// Does something in many directories of one node, after files of 40 kB are there and known to all; what is
/// on all nodes then.
fn each(prepare: &[&str], script: &str, must: &[&str]) {
    let cluster = Cluster::start_default();
    let tries = 20;
    let top = |number: usize| cluster.path(0, &number.to_string());
    for number in 0..tries {
        fs::create_dir(top(number)).unwrap();
        for name in prepare {
            fs::write(top(number).join(name), format!("{number}{}", "x".repeat(40_000))).unwrap();
        }
    }
    cluster.await_converged();
    for number in 0..tries {
        let mut shell = Command::new("sh");
        assert!(shell.arg("-ec").arg(script).current_dir(top(number)).status().unwrap().success());
    }
    assert!(cluster.ask(0, "FLUSH").unwrap().starts_with("OK"));
    let tree = cluster.await_converged();
    for number in 0..tries {
        let prefix = format!("{number}/").into_bytes();
        let below = tree.keys().filter_map(|path| path.strip_prefix(prefix.as_slice()));
        let found: Vec<_> = below.map(|path| String::from_utf8_lossy(path).into_owned()).collect();
        assert_eq!(found, must, "try {number}");
    }
}

/// P9: as logrotate does.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_rotated_log_keeps_its_name() {
    let rotate = "echo line >>log; mv log log.1; echo first >log";
    each(&["log"], rotate, &["log", "log.1"]);
}

/// P9.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_file_moves_into_a_directory_of_its_name() {
    each(&["b"], "mv b x; mkdir b; mv x b/in", &["b", "b/in"]);
}

/// P9.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_directory_and_what_took_its_name_are_two_things() {
    let script = "mkdir d; echo in >d/f; sleep 0.1; mv d d~; echo text >d; cat d d~/f";
    each(&[], script, &["d", "d~", "d~/f"]);
}

/// P9.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_directory_moves_into_its_successor() {
    let script = "mkdir -p a/b/c; echo x >a/b/c/f; sleep 0.02; mv a z; mkdir a; mv z a/z";
    each(&[], script, &["a", "a/z", "a/z/b", "a/z/b/c", "a/z/b/c/f"]);
}
