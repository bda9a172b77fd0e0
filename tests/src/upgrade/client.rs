//! The everyday commands of this version's `pickbox`, run against a daemon of another version.

use std::fs;
use std::process::{Command, Stdio};

use crate::cluster::{Cluster, tool_program};

/// Commands in order, each with a part of what it must print.
const COMMANDS: [(&str, &str); 21] = [
    ("mkdir {addr} everyday", ""),
    ("put {addr} first everyday/a", ""),
    ("put {addr} second everyday/a", ""),
    ("put {addr} everyday/empty", ""),
    ("get {addr} everyday/a", "second"),
    ("stat {addr} everyday/a", "size: 6"),
    ("log {addr} everyday/a", "everyday/a@"),
    // The SHA-256 of "first".
    (
        "find-content {addr} a7937b64b8caa58f03721bb6bacf5c78cb235febe0e70b1b84cd99541461a08e",
        "everyday/a@",
    ),
    ("why {addr} everyday/a", "everyday/a"),
    ("mv {addr} everyday/empty everyday/moved", ""),
    ("ls {addr} -l everyday", "moved"),
    ("rm {addr} everyday/moved", ""),
    ("lock {addr} everyday/lock -- echo locked", "locked"),
    ("flush {addr}", ""),
    ("wait {addr} --all", ""),
    ("status {addr}", "node1"),
    ("top {addr} --once", "node1"),
    ("member list {addr}", "voter"),
    ("token list {addr}", ""),
    ("conflicts {addr}", ""),
    ("held {addr}", ""),
];

/// Runs them on the first node, and checks what they print and do.
pub(super) fn use_everyday_commands(cluster: &Cluster) {
    let here = tempfile::tempdir().expect("a directory");
    for name in ["first", "second"] {
        fs::write(here.path().join(name), name).expect("a file");
    }
    let daemon = cluster.daemon(0);
    let run = |line: &str, part: &str| {
        let line = line.replace("{addr}", &format!("--addr {}", daemon.admin_address()));
        let mut client = Command::new(tool_program());
        client.args(line.split(' ')).current_dir(&here).stdin(Stdio::null());
        let output = client.output().expect("pickbox");
        let printed = String::from_utf8_lossy(&output.stdout).into_owned();
        let is_right = output.status.success() && printed.contains(part);
        assert!(is_right, "pickbox {line} against {}: {output:?}", daemon.program.display());
        printed
    };
    for (line, part) in COMMANDS {
        run(line, part);
    }
    let versions = run("log {addr} everyday/a", "");
    let oldest =
        versions.lines().last().and_then(|line| line.split(' ').next()).expect("a version");
    run(&format!("cat {{addr}} {oldest}"), "first");
    // 0.1.0 cannot restore, or list the history of a directory.
    if cluster.ask(0, "HISTORY .").expect("an answer").starts_with("OK") {
        run("log {addr} everyday", "everyday/a@");
        run("log {addr} --local everyday/a", "everyday/a@");
        run(&format!("restore {{addr}} {oldest}"), "");
        cluster.await_content("everyday/a", "first");
    }
    // These came with 0.3.0.
    if cluster.ask(0, "MOMENT").expect("an answer").starts_with("OK") {
        run("once {addr} everyday -- echo ran", "ran");
        run("snapshot create {addr} everyday", "");
        run("get {addr} --at @everyday everyday/a", "first");
        run("wait {addr} --all --hooks --mirrors everyday", "");
    }
    // These came with 0.4.0.
    if cluster.ask(0, "LOCKS").expect("an answer").starts_with("OK") {
        run("sync {addr} everyday", "");
        run("rule set {addr} /everyday hold=never", "");
    }
    // This came with 0.5.0.
    if cluster.ask(0, "SERVICE LIST").expect("an answer").starts_with("OK") {
        run("service list {addr}", "");
    }
}
