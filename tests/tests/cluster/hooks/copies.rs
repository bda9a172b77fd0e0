//! What mirrors and hooks' copies share: access rights, the paths that they follow, and the cost of a change.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;

use pickbox_tests::cluster::{
    Cluster, HookRunner, MirrorProcess, Signal, differences, full_or_quick, read_whole_tree,
    tool_program,
};
use pickbox_tests::needs::{ROOT, lacks};

use crate::guarantees::files::noise;
use crate::support::scripts::{change, run};

const FILE_BYTES: usize = 4_096;

/// Starts a hook on the last node that copies `path` to `live`, and runs this check.
fn start_copying(cluster: &Cluster, path: &str, check: &str) -> HookRunner {
    let (mut runner, live) =
        (HookRunner::new(cluster, cluster.count() - 1), cluster.root().join("live"));
    runner.start();
    let live = live.to_str().unwrap();
    runner.add(&[
        "copy",
        "--on",
        path,
        "--copy-to",
        live,
        "--quiet-time=50ms",
        "--check",
        check,
        "--",
        "true",
    ]);
    runner
}

fn deploy(cluster: &Cluster, script: &str) {
    change(
        cluster,
        0,
        &format!(
            "{script}; pickbox flush --timeout 5m; pickbox wait --all --mirrors --hooks --timeout 5m"
        ),
    );
}

#[track_caller]
fn assert_same(one: &Path, other: &Path) {
    assert_eq!(differences(&read_whole_tree(one), &read_whole_tree(other)), [""; 0]);
}

/// The bytes that a process has written to files and sockets.
fn written_bytes(pid: Option<u32>) -> usize {
    let counts = fs::read_to_string(format!("/proc/{}/io", pid.unwrap())).unwrap();
    counts.lines().find_map(|line| line.strip_prefix("wchar: ")).unwrap().parse().unwrap()
}

#[test]
#[ignore = "real daemons"]
fn an_edit_and_a_rename_write_no_other_content() {
    for count in full_or_quick([2_000, 20_000], [300, 3_000]) {
        let cluster = Cluster::start(1);
        fs::create_dir_all(cluster.root().join("site/media")).unwrap();
        for (number, bytes) in noise(1, count * FILE_BYTES).chunks(FILE_BYTES).enumerate() {
            fs::write(cluster.root().join(format!("site/media/{number}")), bytes).unwrap();
        }
        deploy(&cluster, "echo 1 >../site/page; mv ../site .");
        let mut mirror = MirrorProcess::new(&cluster, "edge", "site");
        mirror.start(&[]);
        let runner = start_copying(&cluster, "site", "true");
        cluster.await_that("the mirror has a tree", |_| {
            mirror.log_text().contains("event=tree_written")
        });
        deploy(&cluster, "true");
        for script in ["echo 2 >site/page", "mv site/media site/assets", "echo 3 >site/page"] {
            let written = || [mirror.pid(), runner.pid()].map(written_bytes);
            let before = written();
            deploy(&cluster, script);
            let grown = written().into_iter().zip(before).map(|(after, before)| after - before);
            assert!(
                grown.clone().all(|bytes| bytes < 16 * FILE_BYTES),
                "{script} among {count}: {:?}",
                grown.collect::<Vec<_>>()
            );
        }
        for copy in [&mirror.folder, &cluster.root().join("live/")] {
            assert_same(&cluster.path(0, "site"), copy);
        }
    }
}

#[test]
#[ignore = "real daemons"]
fn a_copy_that_is_used_again_shares_nothing_with_the_others() {
    let cluster = Cluster::start(1);
    change(&cluster, 0, "mkdir site; echo 1 >site/page; echo same >site/same");
    let _runner = start_copying(&cluster, "site", "echo checked >>{}/same");
    let live = cluster.root().join("live");
    // One change at a time: two may cause two runs, and the second would use the former copy again.
    let scripts = |n| [(n, format!("echo {n} >site/page")), (n, format!("chmod 60{n} site/same"))];
    for (release, script) in (2..6).flat_map(scripts) {
        deploy(&cluster, "true");
        let former = live.canonicalize().unwrap();
        fs::write(former.join("cache"), "of the service").unwrap();
        let (tree, changed) =
            (read_whole_tree(&former), former.join("same").metadata().unwrap().ctime_nsec());
        deploy(&cluster, &script);
        assert_eq!(
            (read_whole_tree(&former), former.join("same").metadata().unwrap().ctime_nsec()),
            (tree, changed)
        );
        assert_eq!(run(&cluster, 0, "cat live/*"), format!("{release}\nsame\nchecked\n"));
    }
}

#[test]
#[ignore = "real daemons"]
fn a_hook_follows_its_path_through_a_link() {
    let cluster = Cluster::start(2);
    change(
        &cluster,
        0,
        "mkdir -p app r/1 r/2; echo 1 >r/1/conf; echo 2 >r/2/conf; ln -s ../r/1 app/current",
    );
    let _runner = start_copying(&cluster, "app/current/conf", "sleep 0.5");
    for (script, text) in [
        ("true", "1\n"),
        ("ln -s ../r/2 app/next; mv -T app/next app/current", "2\n"),
        ("echo 3 >app/current/conf", "3\n"),
        ("mv r/2 r/3; mv r/1 r/2", "1\n"),
    ] {
        deploy(&cluster, script);
        assert_eq!(run(&cluster, 0, "cat live"), text, "{script}");
    }
    for path in ["r/2", "app/current/conf"] {
        change(&cluster, 0, &format!("echo {path} >r/2/conf"));
        let script = format!("pickbox wait --all --hooks {path}; cat live");
        assert_eq!(run(&cluster, 0, &script).lines().last(), Some(path));
    }
}

#[test]
#[ignore = "real daemons"]
fn all_copies_have_the_access_lists_of_a_cluster_with_numeric_owners() {
    if lacks(&[ROOT, "setfacl"]) {
        return;
    }
    let cluster = Cluster::start_with(1, &["--owners=numeric"]);
    change(
        &cluster,
        0,
        "mkdir site; cd site; echo 1 >f; chown 2:2 f; setfacl -m u:1:-,g:3:r f; setfacl -dm u:1:r .",
    );
    let mut mirror = MirrorProcess::new(&cluster, "edge", "site");
    mirror.start(&["--once"]);
    assert_eq!(mirror.await_exit(&cluster), Some(0));
    let _runner = start_copying(&cluster, "site", "true");
    run(&cluster, 0, "pickbox export site --to export; pickbox wait --hooks");
    for copy in [mirror.folder.clone(), cluster.root().join("export"), cluster.root().join("live/")]
    {
        assert_same(&cluster.path(0, "site"), &copy);
    }
}

#[test]
#[ignore = "real daemons"]
fn a_mirror_refuses_a_link_in_its_place_and_doctor_says_that_it_is_stopped() {
    let cluster = Cluster::start(1);
    change(&cluster, 0, "mkdir site ../other; echo 1 >site/f; echo mine >../other/own");
    let mut mirror = MirrorProcess::new(&cluster, "edge", "site");
    let doctor = |folder: &Path| {
        let output = Command::new(tool_program()).args(["doctor", "--folder"]).arg(folder).output();
        String::from_utf8(output.unwrap().stdout).unwrap()
    };
    mirror.start(&[]);
    cluster.await_that("doctor is content", |_| {
        doctor(&mirror.folder).contains("edge follows its cluster")
    });
    mirror.end(Signal::TERM);
    assert!(doctor(&mirror.folder).contains("PROBLEM  mirror: it does not answer"));
    run(&cluster, 0, "mv edge/copy edge/former; ln -s ../other edge/copy");
    mirror.start(&["--discard-local"]);
    assert_eq!(mirror.await_exit(&cluster), Some(64));
    assert_eq!(run(&cluster, 0, "ls other"), "own\n");
}

#[test]
#[ignore = "real daemons"]
fn two_hosts_with_one_key_are_reported() {
    let cluster = Cluster::start(2);
    change(&cluster, 0, "mkdir site; echo 1 >site/f");
    let [mut mirror, mut clone] =
        ["edge", "clone"].map(|name| MirrorProcess::new(&cluster, name, "site"));
    mirror.start(&["--once"]);
    assert_eq!(mirror.await_exit(&cluster), Some(0));
    run(&cluster, 0, "cp -a edge/. clone");
    mirror.start(&[]);
    clone.start(&[]);
    cluster.await_that("it is noticed", |cluster| {
        cluster.pickbox(0, &["mirrors"]).0.contains("two hosts")
    });
    cluster.assert_prints(
        0,
        &["wait", "--mirrors", "--timeout", "1"],
        1,
        &["two hosts use the key"],
    );
}

#[test]
#[ignore = "real daemons"]
fn one_pass_without_a_majority_says_that_it_may_be_behind() {
    let mut cluster = Cluster::start(2);
    change(&cluster, 0, "mkdir site; echo 1 >site/f");
    let mut mirror = MirrorProcess::new(&cluster, "edge", "site");
    mirror.start(&["--once"]);
    assert_eq!(mirror.await_exit(&cluster), Some(0));
    change(&cluster, 0, "echo 2 >site/f");
    cluster.kill(1);
    mirror.start(&["--once"]);
    assert_eq!(mirror.await_exit(&cluster), Some(3));
    assert!(mirror.log_text().contains("may not be up to date"));
    assert_eq!(fs::read(mirror.folder.join("f")).unwrap(), b"2\n");
}
