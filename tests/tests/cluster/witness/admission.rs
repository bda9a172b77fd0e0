//! Tokens and state directories: which witness may vote.

use std::fs;
use std::path::Path;
use std::process::Command;

use pickbox_raft::guest::{DialError, dial_for_preview};
use pickbox_raft::token::Token;
use pickbox_tests::cluster::{Cluster, WITNESS, daemon_program, free, tool_program};

use super::{admit_again, assert_ends, await_offline, commit, copy, recover};

const USAGE: i32 = 64;
const ADVICE: &str = "pickbox token create --witness --node witness";

fn witness(state: &Path, token: &Path) -> Command {
    let mut command = Command::new(tool_program());
    command.args(["witness", "--port", &free().to_string(), "--state-dir"]).arg(state);
    command.arg("--token-file").arg(token);
    command
}

fn daemon(folder: &Path, state: &Path) -> Command {
    let mut command = Command::new(daemon_program());
    command.args(["--config=none", "--node-id=x", "--port", &free().to_string()]);
    command.arg("--data-dir").arg(folder).arg("--state-dir").arg(state);
    command
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn tokens_and_states_of_witnesses_and_servers_do_not_pass_for_each_other() {
    let mut cluster = Cluster::start(1);
    cluster.add_witness();
    let create = ["token", "create", "--witness"];
    let with = |more: &[&'static str]| [&create[..], more].concat();
    cluster.assert_prints(0, &create, 1, &["already the witness", ADVICE]);
    cluster.assert_prints(0, &with(&["--node", "node1"]), 1, &["choose another name"]);
    cluster.assert_prints(0, &with(&["--uses", "2"]), USAGE, &["--uses"]);
    let of_witness = cluster.root().join("of-witness");
    let words = [&with(&["--node", WITNESS, "-o"])[..], &[of_witness.to_str().unwrap()]].concat();
    cluster.assert_prints(0, &words, 0, &["pickbox setup --witness"]);
    cluster.assert_prints(0, &["token", "list"], 0, &["witness, a witness  node1"]);

    let preview = |path: &Path| {
        dial_for_preview(&Token::parse(&fs::read_to_string(path).unwrap()).unwrap()).map(drop)
    };
    assert_eq!(preview(&cluster.create_token(0)), Ok(()));
    assert!(matches!(preview(&of_witness), Err(DialError::Refused(_))));

    let new = cluster.root().join("new");
    let state = new.join("state");
    let mut command = daemon(&new.join("folder"), &state);
    command.arg("--token-file").arg(&of_witness);
    assert_ends(command, 1, &["a token for a witness"]);
    let mut command = Command::new(tool_program());
    command.arg("mirror").arg(&new).arg("--token-file").arg(&of_witness);
    assert_ends(command, USAGE, &["for a witness, not for a mirror"]);
    assert_ends(witness(&state, &cluster.create_token(0)), USAGE, &["not for a witness"]);
    assert!(!new.exists(), "nothing was changed");

    cluster.terminate(0);
    cluster.terminate_witness();
    assert_ends(witness(&cluster.daemon(0).state, &of_witness), USAGE, &["not of a witness"]);
    let state = &cluster.witness().state;
    assert_ends(daemon(cluster.folder(0), state), 1, &["the state of a witness"]);
    assert_ends(recover(state, &[]), 1, &["the state of a witness"]);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_witness_that_is_cloned_old_corrupt_or_wiped_does_not_vote_until_it_is_admitted_again() {
    let mut cluster = Cluster::start_with_witness();
    let state = cluster.witness().state.clone();
    let image = cluster.root().join("image");
    let number = cluster.member(0, WITNESS).unwrap().number;
    cluster.terminate_witness();
    copy(&state, &image);
    // Its used token is still in the file.
    cluster.restart_witness();
    cluster.await_witness("votes");
    commit(&cluster, 0, "after its run was noted", "x");
    cluster.await_ok();
    assert_eq!(cluster.member(0, WITNESS).unwrap().number, number);
    let clone = cluster.root().join("clone");
    copy(&state, &clone);
    assert_ends(witness(&clone, &cluster.root().join("no token")), USAGE, &["clone", ADVICE]);
    assert!(cluster.witness_status().starts_with("votes"));
    cluster.kill_witness();
    fs::remove_dir_all(&state).unwrap();
    copy(&image, &state);
    assert_ends(cluster.witness().command(), USAGE, &["old image", ADVICE]);
    // It remembers that, even if nobody is there to say it again.
    for node in [0, 1] {
        cluster.daemon(node).freeze();
    }
    assert_ends(cluster.witness().command(), USAGE, &["old image", ADVICE]);
    for node in [0, 1] {
        cluster.daemon(node).signal(pickbox_tests::cluster::Signal::CONT);
    }
    assert!(cluster.witness_status().starts_with("is out"));
    admit_again(&mut cluster, 0);
    assert!(state.join("lost/raft/identity").exists());

    cluster.kill_witness();
    fs::remove_dir_all(state.join("wal")).unwrap();
    assert_ends(cluster.witness().command(), USAGE, &["corrupt", ADVICE]);
    fs::remove_dir_all(&state).unwrap();
    assert_ends(cluster.witness().command(), USAGE, &["used up", ADVICE]);
    await_offline(&cluster, 0, WITNESS);
    admit_again(&mut cluster, 0);
    cluster.await_ok();
    cluster.kill(0);
    commit(&cluster, 1, "with its vote", "x");
}
