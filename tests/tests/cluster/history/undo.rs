//! `pickbox restore --at` and `pickbox undo`, with the exact past.

use std::fs;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use pickbox_tests::cluster::{Cluster, Tree, differences, read_whole_tree, tool_program};
use pickbox_tests::needs::{ROOT, lacks};

use crate::guarantees::files::noise;

/// Runs a script in the folder of a node, waits until all nodes have its changes, and returns `@INDEX`.
fn shell(cluster: &Cluster, node: usize, script: &str) -> String {
    let status =
        Command::new("sh").args(["-ec", script]).current_dir(cluster.folder(node)).status();
    assert!(status.unwrap().success(), "{script}");
    cluster.await_flushed();
    format!("@{}", cluster.status(node).unwrap().applied_index)
}

fn tree(cluster: &Cluster) -> Tree {
    cluster.await_converged();
    read_whole_tree(cluster.folder(0))
}

#[track_caller]
fn assert_tree(cluster: &Cluster, wanted: &Tree) {
    cluster.await_converged();
    for found in cluster.trees_by(read_whole_tree).values() {
        assert_eq!(differences(wanted, found), [""; 0]);
    }
}

#[track_caller]
fn run(cluster: &Cluster, node: usize, words: &[&str]) -> String {
    let (text, code) = cluster.pickbox(node, words);
    assert_eq!(code, Some(0), "{words:?}: {text}");
    text
}

/// Runs the last undo that an output suggests, and returns its own output.
#[track_caller]
fn run_suggested(text: &str) -> String {
    let words = text.rsplit_once("pickbox undo").unwrap().1.lines().next().unwrap();
    let mut command = Command::new(tool_program());
    let output = command.arg("undo").args(words.split_whitespace()).output().unwrap();
    assert!(output.status.success(), "{text}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn export(cluster: &Cluster) -> Vec<u8> {
    let address = cluster.daemon(0).admin_address().to_string();
    let output =
        Command::new(tool_program()).args(["export", ".", "--addr", &address]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    output.stdout
}

const SITE: &str = "mkdir -p site/sub site/closed site/dir site/empty; cd site
    for f in sub/a sub/b closed/c dir/d key one two file renamed; do echo $f > $f; done
    head -c 100000 /dev/urandom > large; cp large twin; ln -s key link
    chmod 600 key; chmod 555 closed";

const MISTAKES: &str =
    "cd site; mv sub moved; echo new > moved/new; mv renamed other; echo 2 > other
    chmod 666 key; mv one t; mv two one; mv t two; touch one; rmdir empty; echo 2 > large; rm twin
    rm file; mkdir file; echo new > file/new; rm -r dir; echo new > dir; rm link; echo new > link
    chmod 755 closed; rm closed/c; echo new > closed/new; chmod 500 closed";

/// Every kind of change is taken back, and each command prints the one that takes it back in turn.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn an_exact_restore_gives_the_former_tree_and_can_be_undone() {
    let cluster = Cluster::start(3);
    // A file that a client wrote has no owner in the log.
    for path in ["written", "rewritten"] {
        let answer = cluster.forward_write(0, path, b"text");
        assert!(answer.starts_with("OK"), "{answer}");
    }
    let at = shell(&cluster, 0, SITE);
    let (good, archive) = (tree(&cluster), export(&cluster));
    shell(&cluster, 1, MISTAKES);
    if !lacks(&[ROOT]) {
        shell(&cluster, 1, "echo 2 > rewritten; chown 65534:65534 *written site/two site/moved");
    }
    let key = cluster.path(1, "site/key");
    // Not every file system has them.
    let _ = rustix::fs::setxattr(&key, "user.note", b"new", rustix::fs::XattrFlags::empty());
    cluster.await_flushed();
    let bad = tree(&cluster);
    let words = ["restore", ".", "--at", &at, "--exact"];
    cluster.assert_prints(
        2,
        &[&words[..], &["--dry-run"]].concat(),
        0,
        &["site/sub/ (from site/moved)"],
    );
    assert_tree(&cluster, &bad);
    let restored = run(&cluster, 2, &words);
    assert_tree(&cluster, &good);
    assert!(export(&cluster) == archive, "the exports differ");
    cluster.assert_prints(0, &words, 0, &["Nothing to restore"]);
    let undone = run_suggested(&restored);
    assert_tree(&cluster, &bad);
    run_suggested(&undone);
    assert_tree(&cluster, &good);
    assert_eq!(cluster.fsck(), [""; 0]);
    shell(&cluster, 0, "chmod -R u+w .");
}

/// The daemon finds all changes at once, as on a busy host, and must still recognise the renames.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_restore_keeps_what_came_later() {
    let cluster = Cluster::start(2);
    let at = shell(&cluster, 0, SITE);
    let good = tree(&cluster);
    let pid = cluster.daemon(1).pid().unwrap();
    cluster.daemon(1).freeze();
    shell(&cluster, 1, &format!("trap 'kill -CONT {pid}' EXIT; {MISTAKES}"));
    cluster.assert_prints(0, &["restore", &format!("site{at}")], 0, &["moved aside from site/dir"]);
    let mut now = tree(&cluster);
    assert!(good.iter().all(|(path, entry)| now.remove(path).as_ref() == Some(entry)));
    let name = |path: &Vec<u8>| String::from_utf8_lossy(path).replace(char::is_numeric, "");
    let later: Vec<String> = now.keys().map(name).collect();
    let aside = ["dir.before-restore-", "file.before-restore-", "file.before-restore-/new"];
    let wanted = ["closed/new", aside[0], aside[1], aside[2], "sub/new"];
    assert_eq!(later, wanted.map(|path| format!("site/{path}")));
    shell(&cluster, 0, "chmod -R u+w .");
}

/// Also on the node that made the mistake, and a second time.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn an_undo_takes_back_one_node_and_lists_the_later_work_of_others() {
    let cluster = Cluster::start(2);
    let since = shell(&cluster, 0, "echo 1 > a; echo 1 > b; echo 1 > c; chmod 600 c");
    shell(&cluster, 1, "echo 2 > a; echo 2 > b; chmod 666 c; mkdir d; echo 2 > d/mine");
    shell(&cluster, 0, "echo 3 > b; echo 3 > c; echo 3 > d/theirs");
    let words = ["undo", "--node", "node2", "--since", &since];
    let listed = ["/b (changed later: node1, ", "/d/theirs (added or changed later"];
    cluster.assert_prints(1, &words, 0, &listed);
    let after = tree(&cluster);
    let paths: Vec<&[u8]> = after.keys().map(Vec::as_slice).collect();
    assert_eq!(paths, ["a", "b", "c", "d", "d/theirs"].map(str::as_bytes));
    for (path, content) in [("a", "1\n"), ("b", "3\n"), ("c", "3\n")] {
        cluster.await_content(path, content);
    }
    assert_eq!(after[b"c".as_slice()].mode, 0o600);
    cluster.assert_prints(1, &words, 0, &["Nothing to undo"]);
    cluster.assert_prints(
        1,
        &["undo", "--node", "web9", "--since", "1h"],
        1,
        &["no host is called"],
    );
    assert_tree(&cluster, &after);
}

/// The deletion need not even be committed yet.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn an_emptied_folder_comes_back_with_the_suggested_command() {
    let cluster = Cluster::start(2);
    let files = "mkdir available enabled; for n in 1 2 3 4 5; do
        echo $n > available/$n; ln -s ../available/$n enabled/$n; echo $n > $n.conf; done";
    shell(&cluster, 0, files);
    let good = tree(&cluster);
    let mut remove = Command::new("sh");
    assert!(
        remove.args(["-c", "rm -r ./*"]).current_dir(cluster.folder(1)).status().unwrap().success()
    );
    let (advice, code) = cluster.pickbox(1, &["undo"]);
    assert!(code == Some(64) && advice.contains("node2 made 17 changes"), "{advice}");
    run_suggested(&advice);
    assert_tree(&cluster, &good);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_killed_undo_is_finished_by_the_same_command() {
    let cluster = Cluster::start(2);
    let write_all = |node, seed: u64| {
        for number in 0..40 {
            cluster.write(node, &format!("large{number}"), noise(seed + number, 40_000));
        }
        shell(&cluster, node, &format!("for n in $(seq 600); do echo {seed} $n > $n; done"))
    };
    let since = write_all(0, 100);
    let good = tree(&cluster);
    write_all(1, 200);
    let bad = tree(&cluster);
    let address = cluster.daemon(1).admin_address().to_string();
    let words = ["undo", "--node", "node2", "--since", &since];
    let mut command = Command::new(tool_program());
    command.args(words).args(["--addr", &address]).stdout(Stdio::null()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    let lines = BufReader::new(child.stderr.take().unwrap()).lines().map(Result::unwrap);
    let progress: Vec<String> = lines.take(2).collect();
    child.kill().unwrap();
    child.wait().unwrap();
    assert!(
        progress.len() == 2 && progress.iter().all(|it| it.contains("of 640 changes")),
        "{progress:?}"
    );
    // The node may still commit the last request, and the second run then reports those files as changed.
    cluster.await_that("the undo ends", |cluster| cluster.pickbox(1, &words).1 == Some(0));
    assert_tree(&cluster, &good);
    run_suggested(&cluster.pickbox(0, &["undo"]).0);
    assert_tree(&cluster, &bad);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn an_unfinished_restore_says_what_is_missing_and_stays_one_job() {
    let cluster = Cluster::start(2);
    shell(&cluster, 0, "echo 1 > a; echo 1 > z");
    run(&cluster, 0, &["snapshot", "create", "good"]);
    let good = tree(&cluster);
    shell(&cluster, 0, "echo 2 > a; echo 2 > z");
    let bad = tree(&cluster);
    let lock = cluster.ask(0, "LOCK z 1h").unwrap();
    let token = lock.trim_end().strip_prefix("OK token ").unwrap();
    let words = ["restore", ".", "--at", "@good"];
    cluster.assert_prints(
        0,
        &words,
        1,
        &["Restored 1 file", "/z: it is locked", "1 path could not"],
    );
    cluster.await_content("a", "1\n");
    assert!(cluster.ask(0, &format!("UNLOCK z {token}")).unwrap().starts_with("OK"));
    let finished = run(&cluster, 1, &words);
    assert_tree(&cluster, &good);
    run_suggested(&finished);
    assert_tree(&cluster, &bad);
    fs::remove_file(cluster.path(0, "a")).unwrap();
    run_suggested(&run(&cluster, 0, &["restore", "a"]));
    cluster.await_gone("a");
}
