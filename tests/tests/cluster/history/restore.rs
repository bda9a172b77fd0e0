//! Bringing something back, as an admin does after a mistake.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Output};

use pickbox_tests::cluster::{Cluster, tool_program};

use crate::guarantees::files::noise;

fn tool(cluster: &Cluster, node: usize, words: &[&str]) -> Output {
    let address = cluster.daemon(node).admin_address().to_string();
    let (command, rest) = words.split_first().unwrap();
    let mut tool = Command::new(tool_program());
    tool.args([*command, "--addr", &address]).args(rest).output().unwrap()
}

fn run(cluster: &Cluster, node: usize, words: &[&str]) -> String {
    let output = tool(cluster, node, words);
    assert!(output.status.success(), "{words:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// What it says when it does nothing.
fn fails(cluster: &Cluster, node: usize, words: &[&str]) -> String {
    let output = tool(cluster, node, words);
    assert!(!output.status.success() && output.stdout.is_empty(), "{words:?}: {output:?}");
    String::from_utf8(output.stderr).unwrap()
}

fn settle(cluster: &Cluster) {
    for node in 0..cluster.count() {
        run(cluster, node, &["flush"]);
    }
    run(cluster, 0, &["wait", "--all"]);
}

/// The version of `f`.
fn version(cluster: &Cluster) -> u64 {
    let told = run(cluster, 1, &["stat", "f"]);
    told.lines().find_map(|line| line.strip_prefix("version: ")).unwrap().parse().unwrap()
}

/// A wrong version is an error that names the right ones, and changes nothing anywhere.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_wrong_version_changes_nothing() {
    let cluster = Cluster::start(3);
    cluster.write(0, "f", "one");
    settle(&cluster);
    cluster.write(0, "f", "two");
    settle(&cluster);
    let tree = cluster.await_converged();
    for words in [
        ["cat", "f@9999"],
        ["cat", "f@1"],
        ["restore", "f@9999"],
        ["restore", "f@1"],
        ["restore", "nothing"],
        ["restore", "f --at"],
    ] {
        fails(&cluster, 1, &words);
    }
    assert!(fails(&cluster, 2, &["cat", "f@9999"]).contains("its newest versions are"));
    assert!(fails(&cluster, 2, &["restore", "f", "--at", "2d"]).contains("did not exist"));
    assert!(fails(&cluster, 2, &["restore", "f", "--at", "soon"]).contains("expected a time"));
    assert_eq!(run(&cluster, 1, &["cat", "f", "--as-of", "1000"]), "two");
    // A path as a shell completes it, on the host of the node that is asked.
    let whole = cluster.path(1, "f").display().to_string();
    for command in ["cat", "get"] {
        let asked =
            if command == "cat" { format!("{whole}@{}", version(&cluster)) } else { whole.clone() };
        assert_eq!(run(&cluster, 1, &[command, &asked]), "two");
    }
    assert_eq!(run(&cluster, 1, &["log", &whole]), run(&cluster, 1, &["log", "f"]));
    assert!(fails(&cluster, 1, &["log", "/etc/motd"]).contains("'/etc/motd' is not in /"));
    assert_eq!(cluster.await_converged(), tree);
}

/// The version before, with its mode; and back again, since nothing is lost.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_file_comes_back_with_its_mode_and_the_same_command_undoes_it() {
    let cluster = Cluster::start(3);
    let large = noise(7, 3 << 20);
    cluster.write(0, "f", &large);
    fs::set_permissions(cluster.path(0, "f"), Permissions::from_mode(0o600)).unwrap();
    settle(&cluster);
    cluster.write(0, "f", "a mistake");
    fs::set_permissions(cluster.path(0, "f"), Permissions::from_mode(0o644)).unwrap();
    settle(&cluster);
    let modes = || -> Vec<u32> {
        let mode = |node| fs::metadata(cluster.path(node, "f")).unwrap().permissions().mode();
        (0..3).map(|node| mode(node) & 0o777).collect()
    };
    assert!(run(&cluster, 2, &["restore", "f", "--dry-run"]).contains("replace"));
    cluster.await_content("f", "a mistake");
    run(&cluster, 2, &["restore", "f"]);
    cluster.await_content("f", &large);
    cluster.await_converged();
    assert_eq!(modes(), [0o600; 3]);
    run(&cluster, 1, &["restore", "f"]);
    cluster.await_content("f", "a mistake");
    cluster.await_converged();
    assert_eq!(modes(), [0o644; 3]);
}

/// `rm -r` of the wrong directory: one command, one entry, on a node that deleted nothing.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_deleted_directory_comes_back_whole() {
    let cluster = Cluster::start(3);
    fs::create_dir_all(cluster.path(0, "etc/sub")).unwrap();
    for number in 0..50 {
        cluster.write(0, &format!("etc/sub/{number}"), format!("text {number}"));
    }
    fs::create_dir(cluster.path(0, "etc/empty")).unwrap();
    fs::set_permissions(cluster.path(0, "etc/sub"), Permissions::from_mode(0o700)).unwrap();
    cluster.write(0, "etc/large", noise(9, 2 << 20));
    cluster.write(0, "etc/long gone", "");
    settle(&cluster);
    fs::remove_file(cluster.path(1, "etc/long gone")).unwrap();
    settle(&cluster);
    let tree = cluster.await_converged();
    fs::remove_dir_all(cluster.path(0, "etc")).unwrap();
    settle(&cluster);
    cluster.await_gone("etc");
    let log = run(&cluster, 2, &["log", "etc"]);
    assert!(log.contains("etc/large@") && log.contains("delete"), "{log}");
    let listed = run(&cluster, 2, &["restore", "etc", "--dry-run"]);
    assert!(listed.contains("Would restore 51 files and 3 directories"), "{listed}");
    assert!(listed.contains("etc/sub/") && listed.contains("etc/empty/"), "{listed}");
    cluster.await_gone("etc");
    let told = run(&cluster, 2, &["restore", "etc"]);
    assert!(told.starts_with("Restored 51 files and 3 directories in /"), "{told}");
    assert_eq!(cluster.await_converged(), tree);
    for node in 0..3 {
        let mode = fs::metadata(cluster.path(node, "etc/sub")).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o700, "nobody reads now what he could not read before");
    }
    // Said again, it goes on with what was deleted before that, until nothing is left.
    run(&cluster, 2, &["restore", "etc"]);
    cluster.await_content("etc/long gone", "");
    fails(&cluster, 2, &["restore", "etc"]);
}

/// As of a time: what was changed since is as it was, what came since stays.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_directory_comes_back_as_of_an_index() {
    let cluster = Cluster::start(3);
    fs::create_dir(cluster.path(0, "d")).unwrap();
    cluster.write(0, "d/a", "old");
    cluster.write(0, "d/gone", "text");
    settle(&cluster);
    let index = cluster.status(0).unwrap().applied_index;
    cluster.write(1, "d/a", "changed by mistake");
    cluster.write(1, "d/new", "stays");
    fs::remove_file(cluster.path(1, "d/gone")).unwrap();
    settle(&cluster);
    run(&cluster, 2, &["restore", &format!("d@{index}")]);
    for (path, content) in [("d/a", "old"), ("d/gone", "text"), ("d/new", "stays")] {
        cluster.await_content(path, content);
    }
    cluster.await_converged();
}

/// Something went over everything: the whole folder is `.`.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_whole_folder_comes_back() {
    let cluster = Cluster::start(3);
    fs::create_dir(cluster.path(0, "d")).unwrap();
    cluster.write(0, "d/a", "old");
    cluster.write(0, "top", "old");
    settle(&cluster);
    let index = cluster.status(0).unwrap().applied_index;
    let tree = cluster.await_converged();
    cluster.write(1, "d/a", "encrypted");
    cluster.write(1, "top", "encrypted");
    settle(&cluster);
    let log = run(&cluster, 2, &["log", "."]);
    assert!(log.contains("d/a@") && log.contains("top@"), "{log}");
    run(&cluster, 2, &["restore", &format!(".@{index}")]);
    cluster.await_content("top", "old");
    assert_eq!(cluster.await_converged(), tree);
    fs::remove_dir_all(cluster.path(1, "d")).unwrap();
    settle(&cluster);
    cluster.await_gone("d");
    run(&cluster, 0, &["restore", "."]);
    assert_eq!(cluster.await_converged(), tree);
}
