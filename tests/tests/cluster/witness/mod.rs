//! Two servers and a witness.

mod admission;
mod fitness;
mod outages;
mod recovery;

use std::path::Path;
use std::process::Command;

use pickbox_tests::cluster::{Cluster, WITNESS, tool_program};

/// Runs a program to its end. Returns all that it prints, and its exit code.
fn outcome(mut command: Command) -> (String, Option<i32>) {
    let output = command.output().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    (text, output.status.code())
}

#[track_caller]
fn assert_ends(command: Command, code: i32, expected: &[&str]) {
    let (text, found) = outcome(command);
    assert_eq!(found, Some(code), "{text}");
    for part in expected {
        assert!(text.contains(part), "{part:?} is not in: {text}");
    }
}

/// `pickbox recover` on a state directory.
fn recover(state: &Path, flags: &[&str]) -> Command {
    let mut command = Command::new(tool_program());
    command.args(["recover", "--state-dir"]).arg(state).args(flags);
    command
}

/// Writes a file on a node, and waits until it is committed.
#[track_caller]
fn commit(cluster: &Cluster, node: usize, path: &str, content: impl AsRef<[u8]>) {
    cluster.write(node, path, content);
    cluster.await_that("a leader", |it| it.status(node).is_some_and(|it| it.leader_id.is_some()));
    cluster.assert_prints(node, &["flush", "--timeout", "100s"], 0, &[]);
}

/// Waits until a node no longer hears the member with this name.
fn await_offline(cluster: &Cluster, asked: usize, name: &str) {
    cluster.await_that(&format!("{name} is offline"), |it| {
        it.member(asked, name).is_some_and(|member| !member.connected)
    });
}

/// Starts the stopped witness with a new token, and waits until it votes under a new number.
fn admit_again(cluster: &mut Cluster, node: usize) {
    let former = cluster.member(node, WITNESS).map(|it| it.number);
    cluster.renew_witness_token(node);
    cluster.restart_witness();
    cluster.await_that("the witness votes under a new number", |it| {
        it.member(node, WITNESS).is_some_and(|it| Some(it.number) != former)
            && it.witness_status().starts_with("votes")
    });
}

/// Checks that a write, which waits for several elections, finds no leader on this node.
fn assert_not_elected(cluster: &Cluster, node: usize) {
    cluster.await_that("the node answers", |it| it.status(node).is_some());
    let answer = cluster.forward_write(node, "unwanted", b"never committed");
    assert!(answer.starts_with("ERROR"), "{answer}");
    assert_eq!(cluster.status(node).unwrap().leader_id, None);
}

fn copy(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-a").args([from, to]).status().unwrap().success());
}
