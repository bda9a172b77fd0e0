//! Daemons on unusual hosts, and with the settings of older versions. Each test is a shell script in a network
//! namespace of its own, so it can use the default ports.

use std::process::{Command, Stdio};

use pickbox_tests::cluster::{daemon_program, tool_program};
use pickbox_tests::needs::{ROOT, lacks};

/// `up FLAGS` starts a daemon and waits until a command without `--addr` reaches it; `down` stops it.
const PRELUDE: &str = r#"
ip link set lo up
up() {
  "$PICKBOXD" "$@" 2>log & daemon=$!
  until "$PICKBOX" flush $addr >/dev/null 2>&1; do kill -0 $daemon || { cat log; exit 1; }; sleep 0.05; done
}
down() { kill $daemon; wait $daemon; }
node="--config none --node-id a --port 8001 --data-dir data/a --bootstrap"
"#;

/// Runs a script and returns its output; `None` without root. Its processes end with it.
fn run(script: &str) -> Option<String> {
    if lacks(&[ROOT, "ip"]) {
        return None;
    }
    let root = tempfile::tempdir().unwrap();
    let output = Command::new("timeout")
        .args(["--signal=KILL", "60", "unshare", "--net", "--pid", "--mount-proc", "--kill-child"])
        .args(["bash", "-ec", &format!("exec 2>&1; {PRELUDE}{script}")])
        .envs([("PICKBOXD", daemon_program()), ("PICKBOX", tool_program())])
        .current_dir(root.path())
        .stdin(Stdio::null())
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    Some(String::from_utf8(output.stdout).unwrap())
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_node_on_ipv6_listens_on_the_loopback_addresses_that_the_host_has() {
    let script = "
        ip address add fd00::1/64 dev lo nodad
        up $node --host fd00::1; down; grep event=listening log
        ip address delete ::1/128 dev lo
        up $node --host fd00::1; down; grep event=listening log
        ip address add ::1/128 dev lo; ip address delete 127.0.0.1/8 dev lo
        addr='--addr [::1]:9001'; set -f
        up $node --host fd00::1; down; grep event=listening log";
    let Some(log) = run(script) else { return };
    let admin: Vec<&str> = log.split(' ').filter_map(|word| word.strip_prefix("admin=")).collect();
    assert_eq!(admin, ["[::1]:9001,127.0.0.1:9001", "127.0.0.1:9001", "[::1]:9001"]);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_relative_path_in_the_settings_starts_the_node_that_has_state() {
    let script = r#"
        mkdir etc; printf 'node-id = "a"\nport = 8001\nbootstrap = true\ndata-dir = "data/a"' >etc/a.toml
        up $node; down
        up --config etc/a.toml; down; cat log; test ! -e etc/data"#;
    let Some(log) = run(script) else { return };
    assert!(log.contains("event=settings") && !log.contains("event=founding"), "{log}");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_kernel_without_openat2_is_named_by_the_daemon_and_the_doctor() {
    if lacks(&["strace"]) {
        return;
    }
    let script = r#"
        old() { strace -f -o /dev/null -e trace=openat2 -e inject=openat2:error=ENOSYS "$@" || echo "exit $?"; }
        old "$PICKBOXD" $node; old "$PICKBOX" doctor --config none; test ! -e data"#;
    let Some(text) = run(script) else { return };
    assert_eq!(text.matches("Pickbox needs Linux 5.8 or newer").count(), 2, "{text}");
    assert_eq!(text.matches("exit 1").count(), 2, "{text}");
}

/// Source: the service runs as the user `pickbox`, and an admin runs `pickbox recover` as root.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn root_can_run_recover_on_the_state_of_another_user() {
    let script = r#"
        up $node; down; chown -R 65534:65534 .
        "$PICKBOX" recover --state-dir data/.a.pickbox || true
        test -z "$(find data ! -uid 65534)""#;
    let Some(text) = run(script) else { return };
    assert!(text.contains("The majority is not lost"), "{text}");
}
