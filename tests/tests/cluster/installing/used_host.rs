//! A node on a server that is in use: other programs have ports, and deployments reach the node's directories.

use std::fs;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;
use std::process::{Command, Stdio};

use pickbox_admin::mirror::{Client, ClusterOwners, Depth};
use pickbox_raft::guest::dial_for_preview;
use pickbox_raft::token::Token;
use pickbox_tests::cluster::hosts::are_wanted;
use pickbox_tests::cluster::{Cluster, MirrorProcess, tool_program};
use pickbox_types::name::RelPath;
use pickbox_types::problem_kind::ProblemKind;

fn has_problem(cluster: &Cluster, asked: usize, kind: ProblemKind) -> bool {
    cluster.status(asked).is_some_and(|report| report.reasons.iter().any(|it| it.kind == kind))
}

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
}

/// Frees a port at once. A process that another test is starting has a copy of the descriptor until its `exec`.
fn close(listener: TcpListener) {
    TcpStream::from(OwnedFd::from(listener)).shutdown(Shutdown::Both).unwrap();
}

fn mode(path: &Path) -> u32 {
    path.metadata().unwrap().mode() & 0o777
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_port_that_another_program_had_stays_free_also_after_a_restart() {
    if !are_wanted() {
        return;
    }
    let mut cluster = Cluster::start_on_hosts(1);
    cluster.terminate(0);
    let (daemon, host) = (cluster.daemon(0), cluster.host(0));
    let listen = || host.within(|| TcpListener::bind("0.0.0.0:8080"));
    let is_free_after_start = |application: Option<TcpListener>| {
        let usual = daemon.command();
        let words = usual.get_args().filter(|it| *it != "--dashboard-port=0");
        let mut command = Command::new(usual.get_program());
        let mut child = command.args(words).stderr(Stdio::null()).spawn().unwrap();
        cluster.await_that("it runs", |cluster| cluster.status(0).is_some());
        application.into_iter().for_each(close);
        let is_free = listen().map(close).is_ok();
        child.kill().and_then(|()| child.wait()).unwrap();
        is_free
    };
    assert!(!is_free_after_start(None), "it serves the dashboard there");
    assert!(is_free_after_start(Some(listen().unwrap())));
    assert!(is_free_after_start(None), "the application starts later this time");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_node_whose_state_is_deleted_acknowledges_nothing_more() {
    let mut cluster = Cluster::start(1);
    fs::remove_dir_all(cluster.daemon(0).state.join("wal")).unwrap();
    cluster.write(0, "page", "text");
    assert_ne!(cluster.pickbox(0, &["flush"]).1, Some(0));
    assert_eq!(cluster.daemon_mut(0).await_exit().unwrap().code(), Some(1));
    let log = cluster.daemon(0).log_text();
    assert!(log.contains("was deleted; its folder is kept"), "{log}");
    assert!(log.contains("pickbox token create --node node1"), "{log}");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_state_that_others_can_read_is_closed_and_reported_to_all() {
    let cluster = Cluster::start(2);
    let state = &cluster.daemon(1).state;
    set_mode(&state.join("node.key"), 0o644);
    set_mode(state, 0o755);
    cluster.await_that("it is closed, and known", |cluster| {
        has_problem(cluster, 0, ProblemKind::StateAtRisk) && mode(state) == 0o700
    });
    assert!(cluster.daemon(1).log_text().contains("chmod -R go-rwx"));
    set_mode(&state.join("node.key"), 0o600);
    cluster.await_that("it is over", |cluster| !has_problem(cluster, 0, ProblemKind::StateAtRisk));
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_node_gets_back_what_was_deleted_in_its_work_directory() {
    let mut cluster = Cluster::start(2);
    let work = cluster.root().join("work");
    cluster.terminate(1);
    cluster.daemon_mut(1).entry.push(format!("--work-dir={}", work.display()));
    cluster.restart(1);
    cluster.await_members();
    let versions = [1, 2, 3].map(|byte| vec![byte; 100_000]);
    for version in &versions[..2] {
        // The host that overwrites a large file has no copy of it.
        cluster.write(1, "photo", version);
        cluster.assert_prints(1, &["sync"], 0, &["Every host has all changes up to index"]);
    }
    set_mode(&work, 0o755);
    cluster.await_that("it is closed again", |_| mode(&work) == 0o700);

    // In one step, as for the daemon a slow `rm -r` would be several losses.
    let pid = cluster.daemon(1).pid();
    cluster.daemon(1).freeze();
    for name in ["history", "staging", "quarantine"] {
        fs::remove_dir_all(work.join(name)).unwrap();
    }
    cluster.daemon(1).signal(rustix::process::Signal::CONT);
    cluster.await_that("the old version is back", |_| {
        let found = Command::new("find").arg(&work).args(["-size", "100000c"]).output().unwrap();
        !found.stdout.is_empty()
    });
    cluster.write(0, "photo", &versions[2]);
    cluster.await_content("photo", &versions[2]);
    cluster.await_members();
    assert_eq!(cluster.daemon(1).pid(), pid);
    assert!(!has_problem(&cluster, 1, ProblemKind::StateAtRisk));
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_preview_and_a_refusal_use_up_no_token() {
    let cluster = Cluster::start(1);
    fs::create_dir(cluster.path(0, "shop")).unwrap();
    cluster.write(0, "shop/page", "new");
    cluster.assert_prints(0, &["sync"], 0, &[]);
    let (text, _) = cluster.pickbox(0, &["token", "create"]);
    let token = text.lines().find_map(Token::parse).unwrap();
    for _ in 0..2 {
        let mut client = Client::new(dial_for_preview(&token).unwrap());
        let (index, owners) = client.preview().unwrap();
        assert_eq!(owners == ClusterOwners::Kept, rustix::process::geteuid().is_root());
        assert_eq!(client.list_all(&RelPath::root(), index, Depth::All).unwrap().len(), 2);
    }
    let made_up = Token::generate(token.address.clone(), token.key, token.cluster).unwrap();
    assert!(dial_for_preview(&made_up).is_err());

    let mut mirror = MirrorProcess::new(&cluster, "edge", "shop");
    fs::create_dir(&mirror.folder).unwrap();
    fs::write(mirror.folder.join("page"), "old").unwrap();
    mirror.start(&[]);
    assert_eq!(mirror.await_exit(&cluster), Some(64));
    assert!(cluster.status(0).unwrap().mirrors.is_empty() && !mirror.state.exists());
    let work = cluster.root().join("edge/work");
    mirror.start(&["--discard-local", "--work-dir", work.to_str().unwrap()]);
    mirror.await_equal_to(&cluster, &cluster.path(0, "shop"));
    assert!(work.join("original").exists() && !mirror.state.join("staging").exists());
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn sync_succeeds_only_when_every_member_has_the_change() {
    let mut cluster = Cluster::start(3);
    cluster.write(0, "page", "1");
    cluster.assert_prints(0, &["sync", "--hooks", "--mirrors", "page"], 0, &["changes to page"]);
    assert!((0..3).all(|number| cluster.read(number, "page").unwrap() == b"1"));
    let output = Command::new(tool_program())
        .current_dir(cluster.folder(0))
        .args(["sync", "/srv/shraed/www"])
        .output();
    assert_eq!(output.unwrap().status.code(), Some(64));
    cluster.write(0, ".pickboxignore", "*.log\n");
    cluster.assert_prints(0, &["sync"], 0, &[]);
    cluster.write(0, "app.log", "line");
    cluster.assert_prints(0, &["sync", "app.log"], 1, &["is not replicated"]);
    cluster.terminate(2);
    cluster.write(0, "page", "2");
    cluster.assert_prints(0, &["sync"], 1, &["node3"]);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_load_balancer_may_check_with_options() {
    let cluster = Cluster::start(1);
    let status = |path: &str| {
        let address = ("127.0.0.1", cluster.daemon(0).monitor_port);
        let (mut stream, mut answer) = (TcpStream::connect(address).unwrap(), String::new());
        write!(stream, "OPTIONS {path} HTTP/1.0\r\n\r\n").unwrap();
        stream.read_to_string(&mut answer).unwrap();
        answer.split(' ').nth(1).unwrap().to_owned()
    };
    cluster.await_that("it serves", |_| status("/serving") == "200");
    assert_eq!(status("/"), "405", "the list of paths says nothing about the host");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_person_is_asked_before_a_relative_path_changes_a_file_elsewhere() {
    let cluster = Cluster::start(1);
    fs::create_dir(cluster.path(0, "www")).unwrap();
    cluster.write(0, "README", "text");
    cluster.assert_prints(0, &["sync"], 0, &[]);
    for (answer, code) in [("n\n", 64), ("y\n", 0)] {
        let line = format!("{} rm README", tool_program().display());
        let mut script = Command::new("script");
        script.args(["-qec", &line, "/dev/null"]).current_dir(cluster.path(0, "www"));
        let mut child = script.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        child.stdin.as_mut().unwrap().write_all(answer.as_bytes()).unwrap();
        let output = child.wait_with_output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.code() == Some(code) && text.contains("(y/N)"), "{text}");
        cluster.assert_prints(0, &["sync"], 0, &[]);
        assert_eq!(cluster.path(0, "README").exists(), code != 0);
    }
}
