//! Nodes that join with a token that they do not need, or with the state or the folder of another cluster.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use pickbox_admin::join_tokens::TokenReport;
use pickbox_tests::cluster::{Cluster, tool_program};

/// Runs `pickbox` on the first node and returns its output.
fn tool(cluster: &Cluster, words: &[&str]) -> String {
    let address = cluster.daemon(0).admin_address().to_string();
    let mut command = Command::new(tool_program());
    let output = command.args(words).args(["--addr", &address]).stdin(Stdio::null()).output();
    let output = output.unwrap();
    assert_eq!(output.status.code(), Some(0), "{words:?}: {output:?}\n{}", cluster.describe());
    String::from_utf8(output.stdout).unwrap()
}

/// Creates a join token for this name; returns the flag that uses it.
fn token_flag(cluster: &Cluster, name: &str) -> String {
    let path = cluster.root().join(format!("token-{name}"));
    tool(cluster, &["token", "create", "--node", name, "-o", path.to_str().unwrap()]);
    format!("--token-file={}", path.display())
}

fn open_tokens(cluster: &Cluster) -> Vec<TokenReport> {
    serde_json::from_str(&tool(cluster, &["token", "list", "--json"])).unwrap()
}

/// Starts a node that is refused and ends. Returns its messages.
fn refused(cluster: &Cluster, node: usize) -> String {
    let output = cluster.daemon(node).command().stdin(Stdio::null()).output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    String::from_utf8(output.stderr).unwrap()
}

/// The folder and the state directory of the second node of a cluster that has ended.
fn remains(lost: &mut Cluster) -> (PathBuf, PathBuf) {
    lost.write(1, "old", "of the lost cluster");
    lost.await_converged();
    lost.terminate(1);
    lost.terminate(0);
    (lost.folder(1).to_owned(), lost.daemon(1).state.clone())
}

/// fault 93: on the same host no token is needed, but one that is presented is used up.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_token_is_used_up_on_the_same_host_too() {
    let mut cluster = Cluster::start(1);
    let second = cluster.prepare_node();
    let flag = token_flag(&cluster, "node2");
    assert_eq!(open_tokens(&cluster).len(), 1);
    cluster.daemon_mut(second).entry.push(flag);
    cluster.restart(second);
    cluster.await_members();
    assert_eq!(open_tokens(&cluster), []);
}

/// fault 66: a node of a lost cluster, with a token of the cluster that was founded in its place. It is refused
/// before it becomes a member. It joins when the operator does what the message says, and its files are kept.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_node_of_a_lost_cluster_is_told_how_to_join_another() {
    let mut lost = Cluster::start(2);
    let (folder, state) = remains(&mut lost);
    let mut cluster = Cluster::start(1);
    cluster.write(0, "new", "of the new cluster");
    let second = cluster.prepare_node();
    let token = token_flag(&cluster, "node2");
    let daemon = cluster.daemon_mut(second);
    (daemon.folder, daemon.state) = (folder, state.clone());
    daemon.entry = vec![token.clone(), "--rejoin".to_owned()];
    let words = refused(&cluster, second);
    let advice = format!("move {} away", state.display());
    assert!(words.contains(&advice) && words.contains("--accept-folder"), "{words}");
    assert!(cluster.member(0, "node2").is_none(), "{}", cluster.describe());
    assert_eq!(open_tokens(&cluster).len(), 1, "it can still be used");

    fs::rename(&state, cluster.root().join("former")).unwrap();
    cluster.daemon_mut(second).entry = vec![token, "--accept-folder".to_owned()];
    cluster.restart(second);
    cluster.await_members();
    cluster.await_content("old", "of the lost cluster");
    cluster.await_content("new", "of the new cluster");
    assert_eq!(open_tokens(&cluster), []);
    cluster.await_converged();
}

/// trap T20: the folder of another cluster is refused before the node becomes a member, with a token and without.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_folder_of_another_cluster_leaves_no_member_behind() {
    let mut lost = Cluster::start(2);
    let (folder, state) = remains(&mut lost);
    fs::remove_dir_all(state).unwrap();
    let mut cluster = Cluster::start(1);
    let second = cluster.prepare_node();
    cluster.daemon_mut(second).folder = folder;
    cluster.daemon_mut(second).entry.push("--merge".to_owned());
    let token = token_flag(&cluster, "node2");
    for flag in [None, Some(token)] {
        cluster.daemon_mut(second).entry.extend(flag);
        let words = refused(&cluster, second);
        assert!(words.contains("--accept-folder"), "{words}");
        assert!(cluster.member(0, "node2").is_none(), "{}", cluster.describe());
    }
    cluster.daemon_mut(second).entry.push("--accept-folder".to_owned());
    cluster.restart(second);
    cluster.await_members();
    cluster.await_content("old", "of the lost cluster");
    cluster.await_converged();
}

/// P11: files that only a closed folder protects are not open on a new node.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_new_node_closes_its_folder_like_the_others() {
    let mut cluster = Cluster::start(1);
    let mode = |cluster: &Cluster, node| {
        cluster.folder(node).metadata().unwrap().permissions().mode() & 0o777
    };
    fs::set_permissions(cluster.folder(0), PermissionsExt::from_mode(0o700)).unwrap();
    cluster.write(0, "secret", "text");
    let new = [cluster.add_node(), cluster.add_node()];
    cluster.await_content("secret", "text");
    assert_eq!(new.map(|node| mode(&cluster, node)), [0o700; 2]);
    cluster.await_members();
    cluster.terminate(2);
    fs::set_permissions(cluster.folder(2), PermissionsExt::from_mode(0o750)).unwrap();
    cluster.restart(2);
    cluster.write(0, "later", "text");
    cluster.await_content("later", "text");
    assert_eq!(mode(&cluster, 2), 0o750, "from then on its admin decides");
}
