//! What automated setups use: a token for several nodes, and a first node that asks its peers.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use pickbox_admin::join_tokens::TokenReport;
use pickbox_tests::cluster::hosts::are_wanted;
use pickbox_tests::cluster::{Cluster, Signal};

fn tokens(cluster: &Cluster) -> Vec<TokenReport> {
    serde_json::from_str(&cluster.ask(0, "TOKEN LIST json").unwrap()).unwrap()
}

fn await_log(cluster: &Cluster, node: usize, text: &str) {
    cluster.await_that(text, |cluster| cluster.daemon(node).log_text().contains(text));
}

/// The nodes are on hosts of their own, where nothing but the token admits them, and they ask at the same time.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_token_admits_as_many_nodes_as_it_has_uses() {
    if !are_wanted() {
        return;
    }
    let mut cluster = Cluster::start_on_hosts(1);
    let file = cluster.root().join("token");
    let answer = cluster.ask(0, "TOKEN CREATE uses 3").unwrap();
    fs::write(&file, answer.trim_start_matches("OK ")).unwrap();
    fs::set_permissions(&file, fs::Permissions::from_mode(0o600)).unwrap();
    let nodes = [(); 4].map(|()| cluster.prepare_node());
    for node in nodes {
        cluster.daemon_mut(node).entry = vec![format!("--token-file={}", file.display())];
        cluster.restart(node);
    }
    let count = |cluster: &Cluster, text: &str| {
        nodes.iter().filter(|node| cluster.daemon(**node).log_text().contains(text)).count()
    };
    cluster.await_that("three join and one is refused", |cluster| {
        count(cluster, "event=start ") == 3 && count(cluster, "no valid join token") >= 1
    });
    let left =
        nodes.into_iter().find(|node| !cluster.daemon(*node).log_text().contains("event=start "));
    assert_eq!(cluster.daemon_mut(left.unwrap()).await_exit().unwrap().code(), Some(1));
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_uses_of_a_token_are_listed_and_revoked_together() {
    let cluster = Cluster::start(1);
    let uses = || tokens(&cluster).iter().map(|token| token.uses_left).collect::<Vec<_>>();
    for count in ["32", "1", "2"] {
        cluster.assert_prints(0, &["token", "create", "--uses", count], 0, &["pickbox-join-1/"]);
    }
    for (words, why) in [
        (&["--uses", "30"][..], "they have 35"),
        (&["--uses", "0"], "between 1 and 32"),
        (&["--uses", "2", "--node", "a"], "one name"),
    ] {
        let (text, code) = cluster.pickbox(0, &[&["token", "create"], words].concat());
        assert!(code != Some(0) && text.contains(why), "{text}");
    }
    assert_eq!(uses(), [32, 1, 2]);
    cluster.assert_prints(0, &["token", "revoke", &tokens(&cluster)[0].token_id], 0, &[]);
    cluster.await_that("it is revoked", |_| uses() == [1, 2]);
}

/// Three nodes with the same peers and token file, of which the first may create the cluster. None runs yet.
fn told_of_each_other() -> (Cluster, String) {
    let mut cluster = Cluster::start(0);
    let nodes = [(); 3].map(|()| cluster.prepare_node());
    let file = cluster.root().join("token").display().to_string();
    let mut flags =
        nodes.map(|node| format!("--peer={}", cluster.daemon(node).peer_address())).to_vec();
    flags.push(format!("--token-file={file}"));
    for node in nodes {
        cluster.daemon_mut(node).entry.clone_from(&flags);
    }
    cluster.daemon_mut(0).entry.push("--bootstrap".to_owned());
    (cluster, file)
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_wiped_first_node_joins_the_cluster_of_its_peers() {
    let (mut cluster, file) = told_of_each_other();
    (0..3).for_each(|node| cluster.restart(node));
    cluster.await_that("node1 serves", |cluster| cluster.status(0).is_some());
    cluster.assert_prints(0, &["token", "create", "--uses", "2", "-o", &file], 0, &[]);
    cluster.await_members();
    cluster.write(1, "kept", "text");
    cluster.await_content("kept", "text");
    let id = cluster.status(0).unwrap().cluster_id;

    (0..3).for_each(|node| cluster.terminate(node));
    let first = cluster.daemon(0);
    for wiped in [&first.state, &first.folder] {
        fs::remove_dir_all(wiped).unwrap();
    }
    fs::write(&first.log, "").unwrap();
    cluster.restart(0);
    await_log(&cluster, 0, "does not say whether it has a cluster");
    (1..3).for_each(|node| cluster.restart(node));
    await_log(&cluster, 0, &format!("is a member of cluster {id}"));
    // The token that the node itself once created is still in the file.
    await_log(&cluster, 0, "is unreachable or has lost its state");
    fs::remove_file(&file).unwrap();
    cluster.await_that("a token is made", |cluster| {
        cluster.pickbox(1, &["token", "create", "--node", "node1", "-o", &file]).1 == Some(0)
    });
    cluster.await_content("kept", "text");
    cluster.await_members();
    assert_eq!(cluster.status(0).unwrap().cluster_id, id);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn of_two_first_nodes_neither_creates_a_cluster() {
    let (mut cluster, _) = told_of_each_other();
    cluster.daemon_mut(1).entry.push("--bootstrap".to_owned());
    (0..3).for_each(|node| cluster.restart(node));
    for node in 0..2 {
        await_log(&cluster, node, "would create a cluster too");
    }
    for node in 0..2 {
        cluster.daemon(node).signal(Signal::TERM);
        assert!(cluster.daemon_mut(node).await_exit().unwrap().success());
        assert!(!cluster.daemon(node).state.exists());
    }
}
