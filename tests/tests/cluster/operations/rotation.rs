//! New keys for old nodes, while people go on, and what a crash leaves of that (fault 69).

use std::fs;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use pickbox_tests::cluster::{Cluster, Load, tool_program};

/// A client's pause between two writes.
const PAUSE: Duration = Duration::from_millis(5);

fn rotate_command(cluster: &Cluster, node: usize, more: &[&str]) -> Command {
    let address = cluster.daemon(node).admin_address().to_string();
    let mut command = Command::new(tool_program());
    command.args(["member", "rotate-key", "--addr", &address]).args(more).stdin(Stdio::null());
    command
}

fn rotate(cluster: &Cluster, node: usize) -> String {
    let output = rotate_command(cluster, node, &["--json"]).output().unwrap();
    assert_eq!(output.status.code(), Some(0), "{output:?}\n{}", cluster.describe());
    let answer: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    answer.get("key").unwrap().as_str().unwrap().to_owned()
}

fn refused(cluster: &Cluster, node: usize) -> Output {
    let output = rotate_command(cluster, node, &[]).output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    output
}

/// The keys that a node lists for all members, in the order of the names.
fn keys(cluster: &Cluster, asked: usize) -> Vec<String> {
    let mut members = cluster.status(asked).map_or_default(|report| report.members);
    members.sort_by(|one, other| one.node_id.cmp(&other.node_id));
    members.into_iter().map(|member| member.key.unwrap()).collect()
}

fn key_file(cluster: &Cluster, node: usize) -> PathBuf {
    cluster.daemon(node).state.join("node.key")
}

fn next_file(cluster: &Cluster, node: usize) -> PathBuf {
    cluster.daemon(node).state.join("node.key.next")
}

fn restart_all(cluster: &mut Cluster) {
    for node in cluster.running() {
        cluster.terminate(node);
    }
    start_all(cluster);
}

fn start_all(cluster: &mut Cluster) {
    for node in 0..cluster.count() {
        cluster.restart(node);
    }
    await_connected(cluster);
}

fn await_connected(cluster: &Cluster) {
    cluster.await_that("all are connected", |cluster| {
        cluster.running().into_iter().all(|node| {
            cluster.status(node).is_some_and(|report| {
                report.leader_id.is_some() && report.members.iter().all(|member| member.connected)
            })
        })
    });
}

/// Each node gets a new key in turn, under writes, and all know each other after a restart.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn each_node_gets_a_new_key_under_writes() {
    let mut cluster = Cluster::start(3);
    let load = Load::start(&cluster.doors(), 3, PAUSE);
    let former = keys(&cluster, 0);
    let mut files = Vec::new();
    for node in 0..3 {
        let file = fs::read(key_file(&cluster, node)).unwrap();
        await_connected(&cluster);
        let key = rotate(&cluster, node);
        assert!(!former.contains(&key));
        cluster.await_that("all list it", |cluster| {
            (0..3).all(|asked| keys(cluster, asked).get(node) == Some(&key))
        });
        assert_ne!(fs::read(key_file(&cluster, node)).unwrap(), file);
        assert!(!next_file(&cluster, node).exists());
        files.push(file);
    }
    await_connected(&cluster);
    let writes = load.end();
    cluster.await_acknowledged(&writes);
    restart_all(&mut cluster);
    await_connected(&cluster);
    cluster.write(2, "later", "content");
    cluster.await_content("later", "content");

    // The former key lets nobody in any more.
    cluster.terminate(1);
    let current = fs::read(key_file(&cluster, 1)).unwrap();
    fs::write(key_file(&cluster, 1), &files[1]).unwrap();
    cluster.restart(1);
    cluster.await_that("it is told that its key is unknown", |cluster| {
        let report = cluster.status(1);
        report.is_some_and(|report| report.alarms.iter().any(|alarm| alarm.contains("node.key")))
    });
    assert!(!cluster.member(0, "node2").unwrap().connected);
    cluster.kill(1);
    fs::write(key_file(&cluster, 1), current).unwrap();
    cluster.restart(1);
    await_connected(&cluster);
    cluster.await_converged();
}

/// fault 69: a crash after the members have learned of the new key and before the state directory has:
/// both files are there, and the node, or two of three, comes back and clears up by itself.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_start_with_both_keys_finishes_the_change() {
    let mut cluster = Cluster::start(3);
    for nodes in [&[1][..], &[0, 1], &[0, 1, 2]] {
        let former = rotate_all(&cluster, nodes);
        let listed = keys(&cluster, 0);
        cluster.await_converged();
        for node in cluster.running() {
            cluster.kill(node);
        }
        let current = unsettle(&cluster, nodes, &former);
        start_all(&mut cluster);
        assert_eq!(keys(&cluster, 0), listed);
        await_settled(&cluster, nodes, &current);
        cluster.write(nodes.len() - 1, "file", format!("after {nodes:?}"));
        cluster.await_content("file", format!("after {nodes:?}"));
    }
}

/// fault 69: the same where nobody is left whom those who joined were told of when they did, by a key
/// that still counts.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn keys_that_are_older_than_both_do_not_mislead() {
    let mut cluster = Cluster::start(4);
    let nodes = [1, 2, 3];
    rotate_all(&cluster, &nodes);
    await_connected(&cluster);
    assert!(cluster.ask(1, "REMOVE node1").unwrap().starts_with("OK"));
    cluster.terminate(0);
    let _ = cluster.leader();
    let former = rotate_all(&cluster, &nodes);
    cluster.await_converged();
    for node in nodes {
        cluster.kill(node);
    }
    let current = unsettle(&cluster, &nodes, &former);
    for node in nodes {
        cluster.restart(node);
    }
    await_connected(&cluster);
    await_settled(&cluster, &nodes, &current);
    cluster.write(1, "file", "content");
    cluster.await_content("file", "content");
}

/// Gives each of the nodes a new key; the files of the former ones.
fn rotate_all(cluster: &Cluster, nodes: &[usize]) -> Vec<Vec<u8>> {
    let rotated = nodes.iter().map(|&node| {
        await_connected(cluster);
        let former = fs::read(key_file(cluster, node)).unwrap();
        rotate(cluster, node);
        former
    });
    rotated.collect()
}

/// Puts the keys of nodes that do not run where they were before the last step of a change; the
/// current ones.
fn unsettle(cluster: &Cluster, nodes: &[usize], former: &[Vec<u8>]) -> Vec<Vec<u8>> {
    let unsettled = nodes.iter().zip(former).map(|(&node, former)| {
        let current = fs::read(key_file(cluster, node)).unwrap();
        fs::rename(key_file(cluster, node), next_file(cluster, node)).unwrap();
        write_private(&key_file(cluster, node), former);
        current
    });
    unsettled.collect()
}

fn await_settled(cluster: &Cluster, nodes: &[usize], current: &[Vec<u8>]) {
    cluster.await_that("the files say so too", |cluster| {
        nodes.iter().zip(current).all(|(&node, current)| {
            let is_current = fs::read(key_file(cluster, node)).unwrap() == *current;
            is_current && !next_file(cluster, node).exists()
        })
    });
}

fn write_private(path: &PathBuf, content: &[u8]) {
    use std::os::unix::fs::PermissionsExt as _;
    fs::write(path, content).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(0o600)).unwrap();
}

/// fault 69: a crash after the next key was stored and before anybody was told of it: the node goes on
/// with the one that is listed, and the next change uses the one that is there.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_key_that_was_only_prepared_is_used_by_the_next_change() {
    // A key that no member has ever listed. A node that restarts may still find its former one in its own list.
    let other = Cluster::start(1);
    let (file, prepared) = (fs::read(key_file(&other, 0)).unwrap(), keys(&other, 0).remove(0));
    drop(other);
    let mut cluster = Cluster::start(3);
    cluster.kill(1);
    write_private(&next_file(&cluster, 1), &file);
    cluster.restart(1);
    await_connected(&cluster);
    assert!(next_file(&cluster, 1).exists());
    assert_eq!(rotate(&cluster, 1), prepared, "it was prepared already");
    assert!(!next_file(&cluster, 1).exists());
    assert_eq!(fs::read(key_file(&cluster, 1)).unwrap(), file);
    restart_all(&mut cluster);
    await_connected(&cluster);
}

/// fault 69: killed at any moment of the change, the node comes back by itself, and asking again
/// finishes it.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_change_of_the_key_that_is_killed_does_no_harm() {
    let mut cluster = Cluster::start(3);
    for (round, delay_ms) in [0, 3, 6, 10, 15, 20, 30, 60].into_iter().enumerate() {
        let node = round % 3;
        await_connected(&cluster);
        let mut asked = rotate_command(&cluster, node, &[])
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        std::thread::sleep(Duration::from_millis(delay_ms));
        cluster.kill(node);
        asked.wait().unwrap();
        println!("killed after {delay_ms} ms: both keys: {}", next_file(&cluster, node).exists());
        cluster.restart(node);
        await_connected(&cluster);
        let key = rotate(&cluster, node);
        assert_eq!(keys(&cluster, node)[node], key);
        assert!(!next_file(&cluster, node).exists());
    }
    restart_all(&mut cluster);
    await_connected(&cluster);
    cluster.write(0, "file", "content");
    cluster.await_content("file", "content");
    cluster.await_converged();
}

/// A member that cannot be reached does not learn of the new key; one change of a key does not cut it
/// off, since the others vouch for the node, and more are refused until it is back.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_member_that_was_away_learns_of_a_new_key() {
    let mut cluster = Cluster::start(3);
    cluster.kill(2);
    cluster.await_that("it is gone", |cluster| {
        (0..2).all(|node| !cluster.member(node, "node3").unwrap().connected)
    });
    let _ = cluster.leader();
    let before = keys(&cluster, 0);
    let words = String::from_utf8(refused(&cluster, 0).stderr).unwrap();
    assert!(words.contains("node3") && words.contains("--anyway"), "{words}");
    assert_eq!(keys(&cluster, 0), before);
    let output = rotate_command(&cluster, 0, &["--anyway"]).output().unwrap();
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    cluster.restart(2);
    await_connected(&cluster);
    let key = &keys(&cluster, 0)[0];
    cluster.await_that("it has learned", |cluster| keys(cluster, 2).first() == Some(key));
    cluster.write(2, "file", "content");
    cluster.await_content("file", "content");
}
