//! The daemon under the limits of its unit of systemd, as far as that can be seen without systemd.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use pickbox_tests::cluster::{Cluster, Place};
use pickbox_tests::needs::{ROOT, lacks};

/// The system calls that `SystemCallFilter=` of the unit leaves, groups taken apart by
/// `systemd-analyze`.
fn allowed() -> BTreeSet<String> {
    let packaging = Path::new(env!("CARGO_MANIFEST_DIR")).join("../packaging");
    let mut unit = fs::read_to_string(packaging.join("pickboxd.service")).unwrap();
    unit += &fs::read_to_string(packaging.join("pickboxd-root.conf")).unwrap();
    let groups = Command::new("systemd-analyze").arg("syscall-filter").output().unwrap();
    let groups = String::from_utf8(groups.stdout).unwrap();
    let mut allowed = BTreeSet::new();
    for filter in unit.lines().filter_map(|line| line.strip_prefix("SystemCallFilter=")) {
        let (names, is_taken_away) = match filter.strip_prefix('~') {
            Some(names) => (names, true),
            None => (filter, false),
        };
        for call in names.split_ascii_whitespace().flat_map(|name| members(&groups, name)) {
            if is_taken_away {
                allowed.remove(&call);
            } else {
                allowed.insert(call);
            }
        }
    }
    // systemd adds this group to every list (systemd.exec(5)).
    allowed.extend(members(&groups, "@default"));
    allowed
}

/// The calls of a group, those of groups in it too; a call is itself.
fn members(groups: &str, name: &str) -> Vec<String> {
    if !name.starts_with('@') {
        return vec![name.to_owned()];
    }
    let lines = groups.lines().skip_while(|line| *line != name).skip(1);
    let lines = lines.take_while(|line| line.starts_with(' ')).map(str::trim);
    lines.filter(|line| !line.starts_with('#')).flat_map(|line| members(groups, line)).collect()
}

/// The names of the system calls in what strace has written: a file a thread, a line a call.
fn called(traces: &Path) -> BTreeSet<String> {
    let name = |line: &str| {
        let (call, _) = line.split_once('(')?;
        let is_name = call.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
        is_name.then(|| call.to_owned())
    };
    let files = fs::read_dir(traces).unwrap().flatten();
    let texts: Vec<String> = files.map(|file| fs::read_to_string(file.path()).unwrap()).collect();
    texts.iter().flat_map(|text| text.lines()).filter_map(name).collect()
}

/// fault 92: a filter of system calls that forbids one that the daemon needs would be found out by
/// users, so all that it makes while it founds, joins, replicates, catches up and ends are looked up.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_unit_allows_every_system_call_that_the_daemon_makes() {
    if lacks(&[ROOT, "strace", "systemd-analyze"]) {
        return;
    }
    let allowed = allowed();
    assert!(allowed.contains("openat2") && !allowed.contains("mount"), "{allowed:?}");
    let root = tempfile::Builder::new().prefix("pickbox-test-").tempdir().unwrap().keep();
    let traces = root.join("traces");
    fs::create_dir(&traces).unwrap();
    let output = traces.join("trace").display().to_string();
    let launcher = ["strace", "-D", "-ff", "-qq", "-s", "0", "-o", &output];
    let launcher = launcher.map(str::to_owned).to_vec();
    let mut cluster = Cluster::start_in(Place { logs: root.clone(), root, launcher }, 2);
    cluster.write(0, "small", "small");
    cluster.write(0, "large", vec![7; 3_000_000]);
    fs::create_dir(cluster.path(0, "dir")).unwrap();
    symlink("small", cluster.path(0, "link")).unwrap();
    cluster.await_converged();
    cluster.write(1, "small", "again");
    fs::rename(cluster.path(1, "large"), cluster.path(1, "dir/large")).unwrap();
    fs::remove_file(cluster.path(1, "link")).unwrap();
    cluster.await_converged();
    assert!(cluster.forward_write(1, "forwarded", b"x").starts_with("OK"));
    cluster.ask(0, "LOG small").unwrap();
    cluster.await_converged();
    for node in 0..2 {
        cluster.terminate(node);
        cluster.restart(node);
        cluster.await_members();
    }
    cluster.await_converged();
    for node in 0..2 {
        cluster.terminate(node);
    }
    let called = called(&traces);
    assert!(called.contains("renameat2") && called.len() > 40, "{called:?}");
    let forbidden: Vec<&String> = called.difference(&allowed).collect();
    assert!(forbidden.is_empty(), "the unit forbids {forbidden:?}");
}
