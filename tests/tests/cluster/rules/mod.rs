//! `pickbox rule`, and `pickbox resolve` for many conflicts.

mod writers;

use std::fs::{self, File};
use std::process::Command;
use std::time::{Duration, SystemTime};

use pickbox_tests::cluster::Cluster;
use pickbox_tests::needs::lacks;
use pickbox_types::pattern::Pattern;
use proptest::prelude::*;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn rules_reach_every_node_and_survive_a_restart() {
    let mut cluster = Cluster::start(2);
    cluster.assert_prints(0, &["rule", "list"], 0, &["no rules"]);
    let doctor = |cluster: &Cluster| cluster.pickbox(0, &["doctor"]).0;
    assert!(doctor(&cluster).contains("run: pickbox rule set '*' conflicts=hidden"));
    cluster.assert_prints(
        0,
        &["rule", "set", "/my site", "conflicts=hidden", "order=strict"],
        0,
        &[],
    );
    cluster.assert_prints(1, &["rule", "set", "*.part", "open=skip"], 0, &[]);
    assert!(!doctor(&cluster).contains("conflicts=hidden"));
    cluster.assert_prints(1, &["rule", "unset", "/my site", "order"], 0, &[]);
    cluster.assert_prints(1, &["rule", "unset", "my site"], 1, &["`pickbox rule list --addr "]);
    cluster.assert_prints(1, &["rule", "set", "a", "order=fast"], 64, &["relaxed or strict"]);

    cluster.terminate(0);
    cluster.restart(0);
    cluster.await_members();
    let late = cluster.add_node();
    cluster.await_agreement();
    let listed = r#"[{"pattern":"/my site","key":"conflicts","value":"hidden"},{"pattern":"*.part","key":"open","value":"skip"}]"#;
    for node in [0, late] {
        cluster.assert_prints(node, &["rule", "list", "--json"], 0, &[listed]);
    }
    let (why, _) = cluster.pickbox(late, &["why", "my site/a.part"]);
    assert!(why.contains("conflicts=hidden") && why.contains("open=skip"), "{why}");
    assert!(!cluster.pickbox(late, &["why", "other"]).0.contains("The rule"));
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn all_conflicts_of_a_directory_are_resolved_by_time_or_by_node() {
    let cluster = Cluster::start(3);
    let paths = ["site/older", "site/deep/newer", "site2/a", "site2/b"];
    for directory in ["site/deep", "site2"] {
        fs::create_dir_all(cluster.path(0, directory)).unwrap();
    }
    for path in paths {
        cluster.write(0, path, "first");
    }
    cluster.make_conflicts(&paths, |node, path| {
        let seconds = if (node == 1) == path.ends_with("newer") { 2_000 } else { 1_000 };
        let draft = cluster.root().join("draft");
        fs::write(&draft, format!("node{}", node + 1)).unwrap();
        let time = SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        File::open(&draft).unwrap().set_modified(time).unwrap();
        fs::rename(draft, cluster.path(node, path)).unwrap();
    });
    let resolve = |words: &[&str], code, text| {
        cluster.assert_prints(2, &[&["resolve", "--all"], words].concat(), code, &[text]);
    };
    resolve(&["--take", "newer", "--dry-run"], 0, "4 would be resolved, 0 left");
    resolve(&["--take", "node7"], 64, "node1, node2, node3");
    resolve(&["site", "--take", "node3"], 1, "0 resolved, 2 left");
    resolve(&["site", "--take", "newer"], 0, "2 resolved, 0 left");
    resolve(&["site", "--take", "newer"], 0, "no conflicts");
    cluster.assert_prints(2, &["resolve", "site2/a", "--take", "node1"], 0, &["1 resolved"]);
    resolve(&["--take", "node2"], 0, "1 resolved, 0 left");
    for (path, kept) in paths.into_iter().zip(["node1", "node2", "node1", "node2"]) {
        cluster.await_content(path, kept);
    }
    cluster.assert_prints(0, &["conflicts"], 0, &["no conflicts"]);
}

/// Source: `git ls-files --ignored`, for random patterns and one tree.
#[test]
#[ignore = "needs git: make test-cluster"]
fn a_pattern_covers_the_files_that_git_ignores_for_it() {
    if lacks(&["git"]) {
        return;
    }
    let top = tempfile::tempdir().unwrap();
    let git = |words: &[&str]| {
        let output = Command::new("git").args(words).current_dir(&top).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    git(&["init", "-q"]);
    let files = ["a/a/a", "a/a/b.c", "a/ab", "a/b/a/b", "ab/b", "b", "b.c/*", "c-"];
    for file in files {
        fs::create_dir_all(top.path().join(file).parent().unwrap()).unwrap();
        fs::write(top.path().join(file), "").unwrap();
    }
    let name = r"(\*\*|(a|b|\.c|\*|\?|\[a-b\]|\[!a\]|\[c-\]|\\\*){1,2})";
    let patterns = proptest::string::string_regex(&format!("/?{name}(/{name}){{0,2}}/?")).unwrap();
    let config = Config { cases: 300, failure_persistence: None, ..Config::default() };
    let mut runner =
        TestRunner::new_with_rng(config, TestRng::deterministic_rng(RngAlgorithm::ChaCha));
    let result = runner.run(&patterns, |text| {
        let pattern = Pattern::parse(&text).unwrap();
        let is_covered = |file: &&str| {
            pattern.covers(&file.split('/').map(str::as_bytes).collect::<Vec<_>>(), false)
        };
        let covered: Vec<_> = files.into_iter().filter(is_covered).collect();
        let ignored = git(&["ls-files", "--others", "--ignored", &format!("--exclude={text}")]);
        prop_assert_eq!(covered, ignored.lines().collect::<Vec<_>>());
        Ok(())
    });
    result.unwrap();
}
