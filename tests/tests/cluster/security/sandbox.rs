//! What running daemons have given up (fault 92), seen from outside; what tries to get out is in
//! `tests/tests/confined.rs`.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Command, Stdio};

use pickbox_tests::cluster::{Cluster, Place, Signal, daemon_program};
use pickbox_tests::needs::{ROOT, lacks};

/// Somebody with no rights (nobody, on most systems).
const NOBODY: u32 = 65534;
/// `CAP_CHOWN`, `CAP_DAC_OVERRIDE`, `CAP_FOWNER`, `CAP_FSETID`, `CAP_LEASE` (`linux/capability.h`).
const KEPT: u64 = 1 | 1 << 1 | 1 << 3 | 1 << 4 | 1 << 28;

fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

/// A line of `/proc/PID/status` of one daemon's thread.
fn status_of(cluster: &Cluster, node: usize, task: &str, key: &str) -> String {
    let pid = cluster.daemon(node).pid().unwrap();
    let text = fs::read_to_string(format!("/proc/{pid}/task/{task}/status")).unwrap();
    let line = text.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(':'));
    line.unwrap().trim().to_owned()
}

fn tasks(cluster: &Cluster, node: usize) -> Vec<String> {
    let pid = cluster.daemon(node).pid().unwrap();
    let tasks = fs::read_dir(format!("/proc/{pid}/task")).unwrap().flatten();
    tasks.map(|task| task.file_name().into_string().unwrap()).collect()
}

/// Every thread has given up what it must: the sandbox comes before the first of them.
fn assert_given_up(cluster: &Cluster, node: usize, held: u64) {
    let tasks = tasks(cluster, node);
    assert!(tasks.len() > 8, "{tasks:?}");
    for task in tasks {
        let read = |key| status_of(cluster, node, &task, key);
        let sets = |key| u64::from_str_radix(&read(key), 16).unwrap();
        assert_eq!((sets("CapPrm"), sets("CapEff")), (held, held));
        assert_eq!((sets("CapInh"), sets("CapAmb")), (0, 0));
        assert_eq!(sets("CapBnd") & !KEPT & if held == 0 { 0 } else { u64::MAX }, 0);
        assert_eq!(read("NoNewPrivs"), "1");
        assert_eq!(read("Umask"), "0077");
    }
    let pid = cluster.daemon(node).pid().unwrap();
    let limits = fs::read_to_string(format!("/proc/{pid}/limits")).unwrap();
    let core = limits.lines().find(|line| line.starts_with("Max core file size")).unwrap();
    let words: Vec<&str> = core.split_ascii_whitespace().skip(4).collect();
    assert_eq!(words, ["0", "0", "bytes"]);
}

/// fault 92: a daemon of root holds nothing but the capabilities on files, in all of its threads,
/// also after it has begun anew.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_daemon_of_root_keeps_what_files_need() {
    if lacks(&[ROOT]) {
        return;
    }
    let mut cluster = Cluster::start(3);
    cluster.write(0, "a", "a");
    cluster.await_converged();
    assert_given_up(&cluster, 0, KEPT & own_capabilities());
    // A part of its log is gone: it finds its state lost and runs itself again.
    cluster.kill(2);
    let wal = cluster.daemon(2).state.join("wal");
    for segment in fs::read_dir(&wal).unwrap().flatten() {
        fs::write(segment.path(), b"no log").unwrap();
    }
    cluster.restart(2);
    cluster.await_that("node3 has begun anew", |cluster| {
        cluster.daemon(2).log_text().contains("event=readmitted")
    });
    cluster.await_members();
    cluster.await_converged();
    assert_given_up(&cluster, 2, KEPT & own_capabilities());
}

/// What this test itself may do, and hands on.
fn own_capabilities() -> u64 {
    let text = fs::read_to_string("/proc/self/status").unwrap();
    let line = text.lines().find_map(|line| line.strip_prefix("CapEff:")).unwrap();
    u64::from_str_radix(line.trim(), 16).unwrap()
}

/// A cluster of one whose daemon is started by this line of sh, which ends in `exec`ing it.
fn started_by(prefix: &[&str], line: &str) -> Cluster {
    let root = tempfile::Builder::new().prefix("pickbox-test-").tempdir().unwrap().keep();
    fs::set_permissions(&root, fs::Permissions::from_mode(0o777)).unwrap();
    // A copy that everybody may run, wherever the daemon was built.
    let copy = root.join("pickboxd");
    assert!(Command::new("cp").arg(daemon_program()).arg(&copy).status().unwrap().success());
    fs::set_permissions(&copy, fs::Permissions::from_mode(0o755)).unwrap();
    let script = format!("shift; {line} exec '{}' \"$@\"", copy.display());
    let words = prefix.iter().copied().chain(["sh", "-c", &script, "sh"]);
    let launcher = words.map(str::to_owned).collect();
    Cluster::start_in(Place { logs: root.clone(), root, launcher }, 1)
}

/// fault 90, 92: another process of the daemon's own user neither reads its memory nor its
/// environment, and it holds no capability.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_daemon_of_a_user_is_closed_to_that_user() {
    let uid = if is_root() { NOBODY } else { rustix::process::geteuid().as_raw() };
    let id = uid.to_string();
    let become_user = ["setpriv", "--reuid", &id, "--regid", &id, "--clear-groups"];
    let cluster = started_by(if is_root() { &become_user } else { &[] }, "");
    cluster.write(0, "a", "a");
    cluster.await_converged();
    assert_given_up(&cluster, 0, 0);
    let pid = cluster.daemon(0).pid().unwrap();
    for name in ["mem", "environ", "maps"] {
        let mut head = Command::new("head");
        head.args(["-c", "1", &format!("/proc/{pid}/{name}")]);
        if is_root() {
            head.uid(uid).gid(uid);
        }
        let output = head.output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(error.contains("Permission denied"), "{name}: {output:?}");
    }
}

/// fault 90: a daemon that dies leaves no core file, whatever the limit was; with the sandbox off
/// it does, so that this can fail.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_daemon_that_dies_leaves_no_core_file() {
    let mut cluster = started_by(&[], "ulimit -c unlimited; cd \"${TMPDIR:-/tmp}\";");
    cluster.daemon(0).signal(Signal::ABORT);
    let status = cluster.daemon_mut(0).await_exit().unwrap();
    assert_eq!((status.signal(), status.core_dumped()), (Some(6), false));
    cluster.daemon_mut(0).entry.push("--sandbox=off".to_owned());
    cluster.restart(0);
    cluster.await_that("it serves", |cluster| cluster.status(0).is_some());
    let pid = cluster.daemon(0).pid().unwrap();
    let limits = fs::read_to_string(format!("/proc/{pid}/limits")).unwrap();
    assert!(limits.contains("Max core file size        unlimited"), "{limits}");
}

/// `--sandbox` takes three words; what the kernel has not is told when it is required.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_sandbox_that_is_required_is_there_or_the_daemon_says_why_not() {
    let mut cluster = Cluster::start(1);
    cluster.terminate(0);
    let log = cluster.daemon(0).log_text();
    let mut command = cluster.daemon(0).command();
    command.arg("--sandbox=perhaps").stdin(Stdio::null());
    let output = command.output().unwrap();
    assert_eq!(output.status.code(), Some(64), "{output:?}");
    if log.contains("missing=") {
        let mut command = cluster.daemon(0).command();
        let output = command.arg("--sandbox=require").stdin(Stdio::null()).output().unwrap();
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        let words = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(words.contains("--sandbox require cannot be met"), "{words}");
    } else {
        cluster.daemon_mut(0).entry.push("--sandbox=require".to_owned());
        cluster.restart(0);
        cluster.write(0, "a", "a");
        cluster.await_converged();
    }
}

/// A table of accounts with one user, put in place of the one before as useradd(8) does.
fn set_accounts(etc: &std::path::Path, user: &str, number: u32) {
    for (name, line) in [
        ("passwd", format!("root:x:0:0::/:/bin/sh\n{user}:x:{number}:{number}::/:/bin/sh\n")),
        ("group", format!("root:x:0:\n{user}:x:{number}:\n")),
    ] {
        let new = etc.join(format!("{name}+"));
        fs::write(&new, line).unwrap();
        fs::rename(&new, etc.join(name)).unwrap();
    }
}

/// Daemons of root know users that came after their start, though programs put another file in the place of
/// /etc/passwd and the sandbox holds for the one that was there: the name counts on each host.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn users_that_come_later_are_known_by_name() {
    if lacks(&[ROOT]) {
        return;
    }
    let mut cluster = Cluster::start(0);
    fs::set_permissions(cluster.root(), fs::Permissions::from_mode(0o755)).unwrap();
    let etcs: Vec<_> = (0..2).map(|node| cluster.root().join(format!("etc{node}"))).collect();
    for etc in &etcs {
        fs::create_dir(etc).unwrap();
        fs::write(etc.join("nsswitch.conf"), "passwd: files\ngroup: files\n").unwrap();
        set_accounts(etc, "early", 1000);
        start_with_etc(&mut cluster, etc);
    }
    cluster.await_members();
    set_accounts(etcs.first().unwrap(), "late", 4242);
    set_accounts(etcs.last().unwrap(), "late", 5353);
    await_given_by_name(&cluster);
}

/// Starts one more node, on a host with accounts of its own.
fn start_with_etc(cluster: &mut Cluster, etc: &std::path::Path) {
    let node = cluster.prepare_node();
    let script = format!("mount --bind '{}' /etc && exec \"$@\"", etc.display());
    cluster.daemon_mut(node).launcher =
        ["unshare", "--mount", "sh", "-c", &script, "sh"].map(str::to_owned).to_vec();
    cluster.restart(node);
    cluster.await_that("it serves", |cluster| {
        cluster.status(node).is_some_and(|report| report.leader_id.is_some())
    });
}

/// A file of the user `late` is that user's on both hosts, and no look-up fails.
fn await_given_by_name(cluster: &Cluster) {
    cluster.write(0, "file", "of late");
    std::os::unix::fs::chown(cluster.path(0, "file"), Some(4242), Some(4242)).unwrap();
    cluster.await_that("it is late's there too", |cluster| {
        let there = cluster.path(1, "file").metadata();
        there.is_ok_and(|stat| (stat.uid(), stat.gid()) == (5353, 5353))
    });
    for node in 0..2 {
        let log = cluster.daemon(node).log_text();
        assert!(
            !log.contains("account_unknown") && !log.contains("accounts_of_the_start"),
            "{log}"
        );
    }
}

/// Source: capabilities(7). `pickboxd-root.conf` hands on ambient capabilities, which a change of the user leaves alone.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_process_for_accounts_has_no_capabilities_under_the_unit() {
    if lacks(&[ROOT, "pgrep"]) {
        return;
    }
    let held = "-all,+chown,+dac_override,+fowner,+fsetid,+lease,+setuid,+setgid";
    let bits = "+noroot,+noroot_locked,+no_setuid_fixup,+no_setuid_fixup_locked";
    let unit = ["setpriv", "--inh-caps", held, "--ambient-caps", held, "--securebits", bits];
    let cluster = started_by(&unit, "");
    // The name of its owner comes from that process, which has entered its sandbox by then.
    cluster.write(0, "a", "a");
    cluster.await_converged();
    let pid = cluster.daemon(0).pid().unwrap();
    let child = Command::new("pgrep").args(["-P", &pid.to_string()]).output().unwrap().stdout;
    let status = format!("/proc/{}/status", String::from_utf8(child).unwrap().trim());
    let status = fs::read_to_string(status).unwrap();
    for set in ["CapInh", "CapPrm", "CapEff", "CapAmb"] {
        assert!(status.contains(&format!("{set}:\t0000000000000000")), "{status}");
    }
}

/// Source: nss(5): a module may keep its tables anywhere. Here they are behind a symlink that leads out of /etc.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn tables_of_accounts_are_found_wherever_they_are() {
    if lacks(&[ROOT]) {
        return;
    }
    let mut cluster = Cluster::start(0);
    fs::set_permissions(cluster.root(), fs::Permissions::from_mode(0o755)).unwrap();
    let tables = [0, 1].map(|node| cluster.root().join(format!("tables{node}")));
    for (node, tables) in tables.iter().enumerate() {
        let etc = cluster.root().join(format!("etc{node}"));
        fs::create_dir(&etc).unwrap();
        fs::create_dir(tables).unwrap();
        fs::write(etc.join("nsswitch.conf"), "passwd: files\ngroup: files\n").unwrap();
        set_accounts(tables, "early", 1000);
        for name in ["passwd", "group"] {
            std::os::unix::fs::symlink(tables.join(name), etc.join(name)).unwrap();
        }
        start_with_etc(&mut cluster, &etc);
    }
    cluster.await_members();
    set_accounts(&tables[0], "late", 4242);
    set_accounts(&tables[1], "late", 5353);
    await_given_by_name(&cluster);
}

/// Source: under its unit an unprivileged daemon may not call capset(2), and a schedule goes by the host's zone.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_daemon_that_restarts_itself_needs_no_capset_and_finds_its_zone() {
    if lacks(&[ROOT, "strace"]) {
        return;
    }
    let mut cluster = Cluster::start(3);
    cluster.await_converged();
    cluster.kill(2);
    for segment in fs::read_dir(cluster.daemon(2).state.join("wal")).unwrap().flatten() {
        fs::write(segment.path(), b"no log").unwrap();
    }
    let trace = cluster.root().join("trace").display().to_string();
    let unprivileged = ["setpriv", "--bounding-set", "-all", "--securebits", "+noroot"];
    let strace = ["strace", "-D", "-f", "--seccomp-bpf", "-qq", "-o", &trace];
    let calls = ["-e", "trace=capset,openat,execve", "-E", "TZ=Asia/Tokyo"];
    let daemon = cluster.daemon_mut(2);
    daemon.launcher =
        [&strace[..], &calls, &unprivileged].concat().into_iter().map(str::to_owned).collect();
    daemon.entry.push("--bulk-rate=08:00,1M 19:00,off".to_owned());
    cluster.restart(2);
    cluster.await_that("node3 has begun anew", |cluster| {
        cluster.daemon(2).log_text().contains("event=readmitted")
    });
    let calls = fs::read_to_string(trace).unwrap();
    let (before, after) = calls.rsplit_once("execve(\"/proc/self/exe\"").unwrap();
    let (_, first_run) = before.rsplit_once("--config=none").unwrap();
    assert!(!first_run.contains("capset("), "{first_run}");
    let opens: Vec<&str> = after.lines().filter(|line| line.contains("Asia/Tokyo")).collect();
    let is_denied = |line: &str| line.contains("zoneinfo") && line.contains("EACCES");
    assert!(!opens.is_empty() && !after.lines().any(is_denied), "{after}");
}

/// A kernel without Landlock, played by strace: the daemon says in one line what is missing and serves, or
/// refuses to start where all of it is required.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_kernel_without_landlock_is_told_of() {
    if lacks(&[ROOT, "strace"]) {
        return;
    }
    let root = tempfile::Builder::new().prefix("pickbox-test-").tempdir().unwrap().keep();
    let call = "landlock_create_ruleset";
    let (trace, inject) = (format!("trace={call}"), format!("inject={call}:error=ENOSYS"));
    let launcher = ["strace", "-D", "-f", "-qq", "-o", "/dev/null", "-e", &trace, "-e", &inject];
    let launcher = launcher.map(str::to_owned).to_vec();
    let mut cluster = Cluster::start_in(Place { logs: root.clone(), root, launcher }, 1);
    cluster.write(0, "a", "a");
    cluster.await_converged();
    assert_given_up(&cluster, 0, KEPT & own_capabilities());
    let log = cluster.daemon(0).log_text();
    assert_eq!(log.matches("event=sandbox ").count(), 1, "{log}");
    assert!(
        log.contains("missing=\"files and ports are not restricted: that needs Landlock"),
        "{log}"
    );
    cluster.terminate(0);
    let mut command = cluster.daemon(0).command();
    let output = command.arg("--sandbox=require").stdin(Stdio::null()).output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    let words = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(
        words.contains("--sandbox require cannot be met") && words.contains("Linux 6.7"),
        "{words}"
    );
}
