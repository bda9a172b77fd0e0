//! Two servers: what a load balancer is told, going on alone, and flags that are for one start.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::path::Path;
use std::process::{Command, Stdio};

use pickbox_admin::status::MemberRole;
use pickbox_tests::cluster::{Cluster, tool_program};
use pickbox_tests::needs::{ROOT, lacks};

/// A user who is not root (nobody, on most systems).
const NOBODY: u32 = 65534;

fn await_route(cluster: &Cluster, node: usize, path: &str, status: u16) {
    cluster.await_that(&format!("{path} answers {status}"), |cluster| {
        cluster.daemon(node).monitor(path, "").is_ok_and(|answer| answer.status == status)
    });
}

/// Runs the tool against a node; it must succeed.
fn tool(cluster: &Cluster, node: usize, words: &[&str]) -> String {
    let address = cluster.daemon(node).admin_address().to_string();
    let output = Command::new(tool_program()).args(words).args(["--addr", &address]).output();
    let output = output.unwrap();
    assert!(output.status.success(), "{words:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn recover(state: &Path) {
    let mut command = Command::new(tool_program());
    let output =
        command.args(["recover", "--force-new-cluster", "--state-dir"]).arg(state).output();
    let output = output.unwrap();
    assert!(output.status.success(), "{output:?}");
}

/// Waits until node2 votes under a number above this one, and returns that.
fn await_voter_above(cluster: &Cluster, former: u64) -> u64 {
    cluster.await_that("node2 votes under a new number", |cluster| {
        let member = cluster.member(0, "node2");
        member.is_some_and(|it| it.number > former && it.role == MemberRole::Voter)
    });
    cluster.member(0, "node2").unwrap().number
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_survivor_serves_and_the_host_that_was_left_behind_does_not() {
    let mut cluster = Cluster::start(2);
    cluster.write(0, "a", "acknowledged");
    cluster.await_converged();
    await_route(&cluster, 1, "/serving", 200);
    cluster.await_that("all is well", |it| it.status(1).is_some_and(|it| it.reasons.is_empty()));
    assert!(tool(&cluster, 1, &["status"]).contains("two voters: if node1 or node2 fails"));
    cluster.kill(1);
    await_route(&cluster, 0, "/ready", 503);
    assert_eq!(cluster.daemon(0).monitor("/serving", "").unwrap().status, 200);
    cluster.terminate(0);
    cluster.daemon_mut(0).start();
    await_route(&cluster, 0, "/serving", 200);
    cluster.terminate(0);
    recover(&cluster.daemon(0).state);
    cluster.restart(0);
    cluster.write(1, "b", "edited while away");
    cluster.restart(1);
    cluster.await_that("node2 knows", |it| it.status(1).is_some_and(|it| it.is_excluded()));
    await_route(&cluster, 1, "/serving", 503);

    // As `pickbox setup` does it.
    cluster.terminate(1);
    let token = cluster.daemon(1).state.join("rejoin.token");
    tool(&cluster, 0, &["token", "create", "-o", token.to_str().unwrap()]);
    cluster.restart(1);
    await_voter_above(&cluster, 2);
    cluster.await_content("b", "edited while away");
    await_route(&cluster, 1, "/serving", 200);
    assert_eq!((cluster.await_converged().len(), token.exists()), (2, false));
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_folder_that_is_missing_or_waits_for_a_decision_is_not_served() {
    let mut cluster = Cluster::start(1);
    cluster.write(0, "a", "of the cluster");
    let second = cluster.prepare_node();
    fs::create_dir_all(cluster.folder(second)).unwrap();
    cluster.write(second, "b", "of a stranger");
    cluster.daemon_mut(second).start();
    cluster.await_that("it asks", |it| it.status(second).is_some_and(|it| !it.alarms.is_empty()));
    assert_eq!(cluster.daemon(second).monitor("/serving", "").unwrap().status, 503);
    await_route(&cluster, 0, "/serving", 200);
    fs::rename(cluster.folder(0), cluster.root().join("elsewhere")).unwrap();
    await_route(&cluster, 0, "/serving", 503);
    fs::rename(cluster.root().join("elsewhere"), cluster.folder(0)).unwrap();
    await_route(&cluster, 0, "/serving", 200);
}

/// Source: flags that stayed in /etc/default/pickboxd made the node a new member at every start.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn flags_for_one_start_apply_once() {
    let mut cluster = Cluster::start(2);
    tool(&cluster, 0, &["member", "remove", "node2"]);
    cluster.terminate(1);
    let token = cluster.root().join("token");
    tool(&cluster, 0, &["token", "create", "-o", token.to_str().unwrap()]);
    let file = format!("--token-file={}", token.display());
    cluster.daemon_mut(1).entry = vec![file, "--rejoin".into(), "--accept-folder".into()];
    cluster.restart(1);
    let number = await_voter_above(&cluster, 2);
    for name in ["with the token", "without it"] {
        cluster.terminate(1);
        cluster.restart(1);
        cluster.write(1, name, "content");
        cluster.await_content(name, "content");
        assert_eq!(cluster.member(0, "node2").unwrap().number, number, "{name}");
        let _ = fs::remove_file(&token);
    }
    assert!(cluster.daemon(1).log_text().contains("event=flag_ignored flag=--rejoin"));
    // An empty mount point is not accepted by a flag that was meant for an earlier start.
    cluster.terminate(1);
    fs::rename(cluster.folder(1), cluster.root().join("elsewhere")).unwrap();
    fs::create_dir(cluster.folder(1)).unwrap();
    let output = cluster.daemon(1).command().stdin(Stdio::null()).output().unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains("is refused"), "{output:?}");
}

/// Source: root was told to `chown` the state, after which the service could not open it.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn root_recovers_the_state_of_another_user_and_leaves_it_to_that_user() {
    if lacks(&[ROOT]) {
        return;
    }
    let mut cluster = Cluster::start(1);
    fs::set_permissions(cluster.root(), Permissions::from_mode(0o755)).unwrap();
    let home = cluster.root().join("home");
    fs::create_dir(&home).unwrap();
    chown(&home, Some(NOBODY), Some(NOBODY)).unwrap();
    let token = home.join("token");
    tool(&cluster, 0, &["token", "create", "-o", token.to_str().unwrap()]);
    chown(&token, Some(NOBODY), Some(NOBODY)).unwrap();
    let second = cluster.prepare_node();
    let daemon = cluster.daemon_mut(second);
    (daemon.folder, daemon.state) = (home.join("folder"), home.join("state"));
    let launcher = format!("setpriv --reuid {NOBODY} --regid {NOBODY} --clear-groups");
    daemon.launcher = launcher.split(' ').map(str::to_owned).collect();
    daemon.entry = vec![format!("--token-file={}", token.display())];
    cluster.restart(second);
    await_voter_above(&cluster, 1);
    cluster.write(0, "a", "acknowledged");
    cluster.await_content("a", "acknowledged");
    cluster.kill(0);
    cluster.terminate(second);
    recover(&home.join("state"));
    for directory in ["state", "state/wal"] {
        for entry in fs::read_dir(home.join(directory)).unwrap().map(Result::unwrap) {
            assert_eq!(entry.metadata().unwrap().uid(), NOBODY, "{entry:?}");
        }
    }
    cluster.restart(second);
    await_route(&cluster, second, "/ready", 200);
    assert_eq!(cluster.read(second, "a").unwrap(), b"acknowledged");
}
