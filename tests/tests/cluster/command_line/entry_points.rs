//! The commands of the original Pickbox, typed at the top of a clone: docs/internals/scripts.md lists them.

use std::path::Path;

use pickbox_tests::cluster::hosts::are_wanted;
use pickbox_tests::cluster::{Network, Shell, daemon_program, tool_program};
use pickbox_tests::needs::lacks;
use pickbox_tests::sources::root;

/// A shell on a host of its own, in a directory with the scripts, the examples and the programs under test.
fn clone_in(network: &mut Network, top: &Path) -> Shell {
    let mut shell = Shell::on(&network.add_host(), top);
    shell.must(&format!("cp -a '{}'/{{scripts,examples}} . && mkdir bin", root().display()));
    shell.must(&format!("ln -s '{}' bin/pickbox", tool_program().display()));
    shell.must(&format!("ln -s '{}' bin/pickboxd", daemon_program().display()));
    shell
}

/// The rows that a command prints about nodes.
fn rows(shell: &mut Shell, command: &str) -> Vec<String> {
    let printed = shell.must(command);
    let rows = printed.lines().skip_while(|line| !line.starts_with("NODE "));
    rows.filter(|line| line.starts_with("node")).map(str::to_owned).collect()
}

fn assert_no_node_is_left(shell: &mut Shell) {
    assert_eq!(shell.run("grep -sla -e '--node-[i]d' /proc/[0-9]*/cmdline").1.trim(), "");
    assert_eq!(
        shell.must("ls").split_whitespace().collect::<Vec<_>>(),
        ["bin", "etc", "examples", "scripts", "srv"]
    );
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn nodes_started_by_hand_are_shown_joined_and_cleaned_up() {
    if !are_wanted() || lacks(&["nc"]) {
        return;
    }
    let (mut network, top) = (Network::new(), tempfile::tempdir().unwrap());
    let shell = &mut clone_in(&mut network, top.path());
    let (code, printed) = shell.run("./bin/pickbox cluster status");
    assert!(code == 3 && !printed.contains("node1"), "{printed}");
    shell.must("./bin/pickbox script cleanup");

    shell.must("./bin/pickbox node start --node-id node1 --port 8001 --bootstrap &");
    shell.must("./bin/pickbox node start --node-id node2 --port 8002 --join 127.0.0.1:8001 &");
    shell.must("./bin/pickbox node multi --node-id node3 --port 8003 --join 127.0.0.1:8001 &");
    shell.must("until ./bin/pickbox cluster status --addr 127.0.0.1:9001 | grep '^OK.* 3/3'; do sleep 0.1; done");
    shell.must("./bin/pickbox cluster join --leader 127.0.0.1:8001 --node-id node4 --node-addr 127.0.0.1:8004");
    assert!(shell.must("echo STATUS | nc localhost 9001").contains("node4"));
    assert_eq!(rows(shell, "./bin/pickbox script demo-3-nodes").len(), 4);
    assert_eq!(shell.run("./bin/pickbox script cleanup").0, 1, "no answer is no");
    assert_eq!(rows(shell, "./bin/pickbox cluster status").len(), 4);
    shell.must("echo y | ./bin/pickbox script cleanup");
    assert_no_node_is_left(shell);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_scripts_of_the_original_start_query_and_remove_clusters() {
    if !are_wanted() {
        return;
    }
    let (mut network, top) = (Network::new(), tempfile::tempdir().unwrap());
    let shell = &mut clone_in(&mut network, top.path());
    let manager = |words: &str| format!("./scripts/cluster_manager.sh {words}");
    for action in ["start", "status", "restart"] {
        assert_eq!(rows(shell, &manager(&format!("{action} -n 5"))).len(), 5, "{action}");
    }
    assert!(shell.must(&manager("logs -n 5")).contains("node5.log"));
    shell.must(&manager("stop -n 2"));
    shell.must(&manager("clean -n 2 --yes"));
    assert_no_node_is_left(shell);

    shell.must("printf '%s\\n' HOST=localhost BINARY=./bin/pickbox 'BINARY_ARGS=\"node multi\"' >etc/own.conf");
    for (flags, count, admin, folder) in [
        ("-n 7 -p 9000 -a 10000", 7, 10_000, "data"),
        ("-n 5 -p 12001 --data-dir staging", 5, 13_001, "staging"),
        ("-c examples/cluster-configs/5-node-cluster.conf", 5, 9001, "data"),
        ("-c examples/cluster-configs/5-nodes.conf", 5, 9101, "data-5"),
        ("-c etc/own.conf", 3, 9001, "data"),
    ] {
        let rows = rows(shell, &manager(&format!("start {flags}")));
        assert_eq!(rows.len(), count, "{flags}");
        assert!(rows[0].contains(&format!(" 127.0.0.1:{admin} ")), "{rows:?}");
        assert!(rows[0].ends_with(&format!("/{folder}/node1")), "{rows:?}");
        shell.must(&manager(&format!("clean {flags} --yes")));
    }

    assert!(shell.must("./scripts/tests/test_n_replication.sh -n 5 -v").contains("all 5 nodes"));
    assert_eq!(rows(shell, "./scripts/run_multi_replication.sh").len(), 3);
    shell.must("./scripts/cleanup_replication.sh --yes");
    assert_no_node_is_left(shell);
    // The other names are links to the scripts that ran.
    shell.must(
        "for link in scripts/tests/test_{,live_,multi_}replication.sh; do $link -h || exit; done",
    );
    shell.must("./scripts/run_live_replication.sh --help && ./scripts/demo_n_nodes.sh --help");
}
