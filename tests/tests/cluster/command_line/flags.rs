//! The command lines, as they are documented.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Output, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};

use pickbox_admin::client;
use pickbox_tests::cluster::{Cluster, PATIENCE, daemon_program, free_range, tool_program};

fn daemon(arguments: &[&str], directory: &std::path::Path) -> Output {
    Command::new(daemon_program())
        .args(arguments)
        .current_dir(directory)
        .stdin(Stdio::null())
        .output()
        .unwrap()
}

fn tool(arguments: &[&str]) -> Output {
    Command::new(tool_program()).args(arguments).stdin(Stdio::null()).output().unwrap()
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// fault 10
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_second_daemon_on_the_same_state_ends_with_a_clear_error() {
    let cluster = Cluster::start(1);
    let output = cluster.daemon(0).command().arg("--log-level=error").output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    let words = text(&output.stderr);
    assert!(words.contains("pickboxd: ") && !words.contains("panicked"), "{words}");
    cluster.write(0, "still", "works");
    cluster.await_converged();
}

/// trap T20: a folder that is not there may be a disk that is not mounted.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_missing_folder_is_made_only_at_the_first_start() {
    let mut cluster = Cluster::start(1);
    cluster.write(0, "a", "a");
    cluster.await_converged();
    cluster.terminate(0);
    fs::rename(cluster.folder(0), cluster.root().join("elsewhere")).unwrap();
    let mut command = cluster.daemon(0).command();
    let child = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    // Ending or waiting aloud are both right; making an empty folder is not.
    std::thread::sleep(std::time::Duration::from_secs(2));
    assert!(!cluster.folder(0).exists(), "an empty folder was made in place of the missing one");
    let pid = rustix::process::Pid::from_child(&child);
    let _ = rustix::process::kill_process(pid, rustix::process::Signal::KILL);
    let words = text(&child.wait_with_output().unwrap().stderr);
    assert!(words.contains("node1"), "the missing folder is named: {words}");
    fs::rename(cluster.root().join("elsewhere"), cluster.folder(0)).unwrap();
    cluster.restart(0);
    cluster.await_content("a", "a");
}

/// trap T20: an empty directory where the folder was is refused in words, and deletes nothing;
/// with the flag it is filled again.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn an_empty_directory_in_place_of_the_folder_is_refused() {
    let mut cluster = Cluster::start(3);
    cluster.write(0, "precious", "precious");
    cluster.await_content("precious", "precious");
    let before = cluster.await_converged();
    cluster.terminate(1);
    fs::rename(cluster.folder(1), cluster.root().join("elsewhere")).unwrap();
    fs::create_dir(cluster.folder(1)).unwrap();
    let output = cluster.daemon(1).command().stdin(Stdio::null()).output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    let words = text(&output.stderr);
    for word in ["node2", "mount", "move it back", "--accept-folder"] {
        assert!(words.contains(word), "{word}: {words}");
    }
    cluster.daemon_mut(1).entry.push("--accept-folder".to_owned());
    cluster.restart(1);
    cluster.await_content("precious", "precious");
    assert_eq!(cluster.await_converged(), before);
}

/// The command that founded a cluster makes another one of a node that has lost its state: nobody would see its edits.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_founder_without_its_state_founds_nothing_anew() {
    let mut cluster = Cluster::start(3);
    cluster.write(0, "precious", "precious");
    let before = cluster.await_converged();
    cluster.kill(0);
    fs::remove_dir_all(&cluster.daemon(0).state).unwrap();
    assert_eq!(cluster.daemon(0).entry, ["--bootstrap"]);
    let output = cluster.daemon(0).command().stdin(Stdio::null()).output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    let words = text(&output.stderr);
    assert!(words.contains("--join HOST:PORT") && words.contains("no state"), "{words}");
    // As it is told to do.
    let member = cluster.daemon(1).peer_address();
    cluster.daemon_mut(0).entry = vec![format!("--join={member}")];
    cluster.restart(0);
    cluster.await_members();
    assert_eq!(cluster.await_converged(), before);
}

/// A start without state must say how the node comes into being.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_first_start_needs_bootstrap_or_join() {
    let root = tempfile::tempdir().unwrap();
    let output = daemon(&["--node-id=node1", "--port=18001", "--data-dir=f"], root.path());
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    let words = text(&output.stderr);
    assert!(words.contains("--bootstrap") && words.contains("--join"), "{words}");
    assert!(!root.path().join("f").exists());
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_same_command_line_starts_a_node_the_second_time() {
    let mut cluster = Cluster::start_default();
    cluster.write(0, "a", "a");
    cluster.await_converged();
    let id = cluster.status(0).unwrap().cluster_id;
    for node in 0..cluster.count() {
        cluster.terminate(node);
    }
    for node in 0..cluster.count() {
        cluster.restart(node);
    }
    cluster.await_members();
    assert_eq!(cluster.status(0).unwrap().cluster_id, id);
    cluster.write(1, "b", "b");
    cluster.await_content("b", "b");
    cluster.await_converged();
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_tool_tells_how_things_are_by_its_exit_code() {
    let mut cluster = Cluster::start(3);
    cluster.write(0, "a", "a");
    cluster.await_converged();
    let address = cluster.daemon(0).admin_address().to_string();
    let status = |expected: i32| {
        cluster_status(&address, expected);
    };
    status(0);
    cluster.kill(2);
    status(1);
    cluster.kill(1);
    status(2);
    cluster.kill(0);
    status(3);
    assert_eq!(tool(&["status", "--adr", "x"]).status.code(), Some(64));
}

/// Waits until `pickbox status` ends with this code.
fn cluster_status(address: &str, expected: i32) {
    let end = pickbox_support::clock::now() + PATIENCE;
    loop {
        let output = tool(&["status", "--addr", address]);
        if output.status.code() == Some(expected) {
            return;
        }
        assert!(pickbox_support::clock::now() < end, "not {expected}: {output:?}");
        std::thread::sleep(pickbox_tests::cluster::LOOK_AGAIN);
    }
}

/// `pickbox cluster`: from nothing to three nodes and back to nothing.
/// A client that writes at one node after the other, and tries a failed request once more at the next;
/// how many it wrote.
fn write_until(is_over: &AtomicBool, admin_ports: &[u16]) -> usize {
    let write = |number: usize| {
        let port = admin_ports[number % admin_ports.len()];
        let line = r#"FORWARD {"op":"write","path":"load","data":"eA=="}"#;
        let answer = client::ask(SocketAddr::from(([127, 0, 0, 1], port)), line, PATIENCE);
        answer
            .map_err(|error| error.to_string())
            .and_then(|answer| if answer.starts_with("OK") { Ok(()) } else { Err(answer) })
    };
    let mut count = 0;
    while !is_over.load(Ordering::Relaxed) {
        if let Err(first) = write(count) {
            write(count + 1).unwrap_or_else(|second| panic!("{count}: {first}; then {second}"));
        }
        count += 1;
    }
    count
}

/// Source: a rolling restart takes no client more than one retry.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_local_cluster_starts_stops_and_is_cleaned() {
    let root = tempfile::tempdir().unwrap();
    let data = root.path().join("data");
    let first_admin = free_range(3);
    let peer = free_range(3).to_string();
    let admin = first_admin.to_string();
    let ports = ["-n", "3", "-p", &peer, "-a", &admin, "--data-dir", data.to_str().unwrap()];
    let cluster =
        |action: &str, more: &[&str]| tool(&[&["cluster", action], &ports[..], more].concat());
    let started = cluster("start", &[]);
    assert_eq!(started.status.code(), Some(0), "{started:?}");
    fs::write(data.join("node1/a"), "a").unwrap();
    let end = pickbox_support::clock::now() + PATIENCE;
    while fs::read(data.join("node3/a")).ok().as_deref() != Some(b"a") {
        assert!(pickbox_support::clock::now() < end);
        std::thread::sleep(pickbox_tests::cluster::LOOK_AGAIN);
    }
    assert_eq!(cluster("clean", &["--yes"]).status.code(), Some(1), "it still runs");
    let is_over = AtomicBool::new(false);
    let (restarted, written) = std::thread::scope(|scope| {
        let writer =
            scope.spawn(|| write_until(&is_over, &[first_admin, first_admin + 1, first_admin + 2]));
        let restarted = cluster("restart", &[]);
        is_over.store(true, Ordering::Relaxed);
        (restarted, writer.join().unwrap())
    });
    assert_eq!(restarted.status.code(), Some(0), "{restarted:?}");
    assert!(written > 0, "nobody wrote while it was restarted");
    assert_eq!(fs::read(data.join("node2/a")).unwrap(), b"a");
    assert_eq!(cluster("status", &["--json"]).status.code(), Some(0));
    let stopped = cluster("stop", &[]);
    assert_eq!(stopped.status.code(), Some(0), "{stopped:?}");
    assert_eq!(cluster("status", &[]).status.code(), Some(3));
    assert_eq!(cluster("clean", &[]).status.code(), Some(1), "no answer is no");
    assert!(data.exists());
    assert_eq!(cluster("clean", &["--yes"]).status.code(), Some(0));
    assert!(!data.exists());
}

/// The doctor finds what keeps a daemon from starting, and the line that it says mends it.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_line_that_the_doctor_says_mends_it() {
    let mut cluster = Cluster::start(1);
    let state = cluster.daemon(0).state.clone();
    let addr = cluster.daemon(0).admin_address().to_string();
    let (folder, port) = (cluster.folder(0).to_owned(), cluster.daemon(0).port);
    let settings = cluster.root().join("pickbox.toml");
    fs::write(&settings, format!("port = {port}\nnode-id = 'node1'\n")).unwrap();
    let ask = || {
        let output = Command::new(tool_program())
            .args(["doctor", "--json", "--addr", &addr, "--config"])
            .arg(&settings)
            .arg("--data-dir")
            .arg(&folder)
            .output()
            .unwrap();
        let checks: Vec<serde_json::Value> = serde_json::from_slice(&output.stdout).unwrap();
        let is_well = !checks.iter().any(|check| check["verdict"] == "finding");
        assert_eq!(output.status.code(), Some(i32::from(!is_well)), "{output:?}");
        let of_state = checks.iter().find(|check| check["what"] == "state directory").unwrap();
        assert!(checks.iter().any(|check| check["what"] == "daemon"), "{checks:?}");
        of_state.clone()
    };
    assert_eq!(ask()["verdict"], "ok");
    fs::set_permissions(&state, fs::Permissions::from_mode(0o755)).unwrap();
    let finding = ask();
    let fix = finding["fix"].as_str().unwrap();
    assert!(Command::new("sh").args(["-c", fix]).status().unwrap().success(), "{fix}");
    assert_eq!(ask()["verdict"], "ok");
    cluster.terminate(0);
    cluster.restart(0);
    cluster.await_members();
}
