//! The file API of real nodes, as `nc`, programs and people use it.

use std::fs::{self, Permissions};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Output, Stdio};

use pickbox_admin::client::Target;
use pickbox_admin::files::client::Client;
use pickbox_admin::files::{EntryAnswer, Terms};
use pickbox_admin::node::Freshness;
use pickbox_raft_core::ids::Index;
use pickbox_tests::cluster::{Cluster, PATIENCE, tool_program};
use pickbox_types::files::Expect;
use pickbox_types::name::RelPath;

use crate::guarantees::files::noise;

/// What a node answers to these bytes when nothing more comes.
fn talk(cluster: &Cluster, node: usize, bytes: &[u8]) -> String {
    let mut stream = connect(cluster, node);
    stream.write_all(bytes).unwrap();
    stream.shutdown(Shutdown::Write).unwrap();
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).unwrap();
    String::from_utf8_lossy(&answer).into_owned()
}

fn connect(cluster: &Cluster, node: usize) -> TcpStream {
    let stream = cluster.daemon(node).door().connect(PATIENCE).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream
}

/// The number at the end of `OK index N` and `OK token N`.
fn number(answer: &str) -> u64 {
    let number = answer.strip_prefix("OK ").and_then(|rest| rest.trim().split(' ').nth(1));
    number.and_then(|number| number.parse().ok()).unwrap_or_else(|| panic!("{answer}"))
}

fn client(cluster: &Cluster, nodes: &[usize]) -> Client {
    let target = |node: &usize| Target::from(cluster.daemon(*node).admin_address());
    Client::new(nodes.iter().map(target).collect())
}

fn path(text: &str) -> RelPath {
    RelPath::new(text).unwrap()
}

/// P4, P5: each node knows at once what was acknowledged on another, and folders follow.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn files_are_changed_by_nc_on_any_node() {
    let cluster = Cluster::start(3);
    let version = number(&talk(&cluster, 0, b"PUT \"docs/a b\" 5\nhello"));
    let answer = talk(&cluster, 1, b"STAT docs/a\\x20b\n");
    let stat: EntryAnswer = serde_json::from_str(answer.strip_prefix("OK ").unwrap()).unwrap();
    assert_eq!(stat.entry.unwrap().version, version, "{answer}");
    assert!(stat.index >= version);
    let text = talk(&cluster, 2, b"OPEN \"docs/a b\" r\nREAD 1 0 100\nCLOSE 1\nLIST docs\n");
    assert!(text.contains("\nOK 5\nhelloOK index ") && text.contains("\"name\":\"a b\""), "{text}");
    cluster.await_content("docs/a b", "hello");
    let wrong = format!("PUT \"docs/a b\" 1 if-version {}\n!", version - 1);
    assert!(talk(&cluster, 1, wrong.as_bytes()).starts_with("ERROR conflict: "));
    number(&talk(&cluster, 2, b"MKDIR d\n"));
    number(&talk(&cluster, 1, b"RENAME \"docs/a b\" d/c\n"));
    cluster.await_content("d/c", "hello");
    let both = "TXN {\"if\":[{\"path\":\"d/c\",\"version\":null}],\"do\":[{\"op\":\"delete\",\"path\":\"d/c\"}]}\n\
         TXN {\"do\":[{\"op\":\"put\",\"path\":\"d/x\",\"text\":\"x\"},{\"op\":\"delete\",\"path\":\"d/c\"}]}\n";
    let text = talk(&cluster, 0, both.as_bytes());
    assert!(text.starts_with("ERROR conflict: ") && text.contains("\nOK index "), "{text}");
    cluster.await_content("d/x", "x");
    cluster.await_gone("d/c");
    assert!(number(&talk(&cluster, 1, b"DELETE d/x\n")) > version);
    cluster.await_gone("d/x");
    cluster.await_converged();
}

/// What is written through a node while the leader dies is one change, and no node shows half of it.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_leader_may_die_between_open_and_close() {
    let mut cluster = Cluster::start(3);
    let leader = cluster.leader();
    let [writer, other] = [(leader + 1) % 3, (leader + 2) % 3];
    let first = number(&talk(&cluster, writer, b"PUT log 4\none\n"));
    let mut stream = connect(&cluster, writer);
    stream.write_all(b"OPEN log a exclusive\nOPEN log r\nWRITE 1 0 4\ntwo\n").unwrap();
    let mut answers = BufReader::new(stream.try_clone().unwrap()).lines();
    let mut next = || answers.next().unwrap().unwrap();
    assert!(next().starts_with(&format!("OK 1 4 {first} ")));
    assert!(next().starts_with(&format!("OK 2 4 {first} ")));
    assert_eq!(next(), "OK 8");
    cluster.kill(leader);
    assert_ne!(cluster.leader(), leader);
    stream.write_all(b"CLOSE 1\nREAD 2 0 100\nCLOSE 2\n").unwrap();
    let index = number(&next());
    assert!(index > first);
    assert_eq!((next().as_str(), next().as_str()), ("OK 4", "one"), "the version of OPEN");
    cluster.restart(leader);
    let mut out = Vec::new();
    let got =
        client(&cluster, &[other]).get(&path("log"), Freshness::Fresh, &mut out, &mut |_, _| {});
    assert_eq!((got.unwrap().version, out.as_slice()), (Index::new(index), &b"one\ntwo\n"[..]));
    cluster.await_content("log", "one\ntwo\n");
}

/// The lock is binding for the API, on every node; its token fences.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_lock_keeps_everybody_else_out() {
    let cluster = Cluster::start(3);
    let token = number(&talk(&cluster, 0, b"LOCK jobs 60s\n"));
    for (node, line) in [(1, "PUT jobs/a 1\nx"), (2, "DELETE jobs\n"), (0, "LOCK jobs 60s\n")] {
        let answer = talk(&cluster, node, line.as_bytes());
        assert!(answer.starts_with("ERROR locked: "), "{line}: {answer}");
    }
    number(&talk(&cluster, 2, format!("PUT jobs/a 1 token {token}\nx").as_bytes()));
    assert_eq!(
        number(&talk(&cluster, 1, format!("LOCK jobs 60s renew {token}\n").as_bytes())),
        token
    );
    number(&talk(&cluster, 1, format!("UNLOCK jobs {token}\n").as_bytes()));
    let later = number(&talk(&cluster, 1, b"LOCK jobs 1s\n"));
    assert!(later > token);
    let old = format!("PUT jobs/a 1 token {token}\ny");
    assert!(talk(&cluster, 0, old.as_bytes()).starts_with("ERROR no-lock: "));
    // It ends by itself, on whatever node one looks.
    let mut client = client(&cluster, &[2]);
    cluster.await_that("the end of the lock", |_| {
        client.put(&path("jobs/b"), Terms::default(), &mut &b"z"[..], &mut |_| {}).is_ok()
    });
}

/// A stream of changes is taken up where it broke, on another node.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_watch_goes_on_on_another_node() {
    let mut cluster = Cluster::start(3);
    let put = |client: &mut Client, name: &str| {
        let terms = Terms { expect: Some(Expect::Absent), tokens: Vec::new() };
        client.put(&path(name), terms, &mut name.as_bytes(), &mut |_| {}).unwrap()
    };
    number(&talk(&cluster, 0, b"MKDIR d\n"));
    let mut watch = client(&cluster, &[1, 2]).watch(path("d"), None);
    watch.next_changes().unwrap();
    let (mut writer, mut wanted, mut seen) = (client(&cluster, &[0]), Vec::new(), Vec::new());
    for round in 0..10 {
        wanted.push(put(&mut writer, &format!("d/{round}")).get());
        put(&mut writer, &format!("other{round}"));
        if round == 4 {
            seen.extend(watch.next_changes().unwrap());
            cluster.kill(1);
        }
    }
    while seen.len() < wanted.len() {
        seen.extend(watch.next_changes().unwrap());
    }
    let told: Vec<u64> = seen.iter().map(|change| change.index).collect();
    assert_eq!(told, wanted, "each once, in order, and nothing else");
}

fn tool(cluster: &Cluster, node: usize, words: &[&str], input: &[u8]) -> Output {
    let address = cluster.daemon(node).admin_address().to_string();
    let (command, rest) = words.split_first().unwrap();
    let mut child = Command::new(tool_program())
        .args([*command, "--addr", &address])
        .args(rest)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    // Not every command reads it.
    let _ = child.stdin.take().unwrap().write_all(input);
    child.wait_with_output().unwrap()
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn people_use_files_without_a_folder() {
    let cluster = Cluster::start(3);
    let run = |node: usize, words: &[&str], input: &[u8]| {
        let output = tool(&cluster, node, words, input);
        assert!(output.status.success(), "{words:?}: {output:?}");
        output.stdout
    };
    let fails = |words: &[&str], code: i32, why: &str| {
        let output = tool(&cluster, 0, words, b"");
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(code), "{words:?}: {said}");
        assert!(said.contains(why), "{words:?}: {said}");
    };
    let content = noise(7, 3_000_000);
    let (source, copy) = (cluster.root().join("source"), cluster.root().join("copy"));
    let [source, copy] = [source, copy].map(|path| path.to_str().unwrap().to_owned());
    fs::write(&source, &content).unwrap();
    run(0, &["put", &source, "docs/large file"], b"");
    run(1, &["get", "docs/large file", "-o", &copy], b"");
    assert!(fs::read(&copy).unwrap() == content);
    run(2, &["put", "docs/small"], b"from a pipe\n");
    assert_eq!(run(0, &["get", "docs/small"], b""), b"from a pipe\n");
    assert_eq!(run(1, &["ls", "docs"], b""), b"large file\nsmall\n");
    let text = String::from_utf8(run(1, &["stat", "docs/small"], b"")).unwrap();
    let version = text.lines().find_map(|line| line.strip_prefix("version: ")).unwrap();
    fails(&["put", "--if-version", "absent", &source, "docs/small"], 1, "conflict");
    run(0, &["mv", "--if-version", version, "docs/small", "docs/moved"], b"");
    run(0, &["mkdir", "a/b/c"], b"");
    run(
        2,
        &["txn"],
        br#"{"do":[{"op":"put","path":"a/x","text":"1"},{"op":"delete","path":"docs/moved"}]}"#,
    );
    assert_eq!(run(0, &["ls", "a"], b""), b"b\nx\n");
    run(0, &["rm", "a/x"], b"");
    fails(&["get", "a/x"], 1, "not-found");
    fails(&["stat", "a/x"], 1, "a/x does not exist");
    fails(&["get", "../x"], 64, "is not in");
    fails(&["txn", &source], 64, "TXN");
    // The command under the lock may write, others may not; its exit code is the lock's.
    let address = cluster.daemon(0).admin_address().to_string();
    let program = tool_program();
    let script = "env -u PICKBOX_LOCK \"$0\" rm --addr \"$1\" a/b/c && exit 9; \"$0\" rm --addr \"$1\" a/b/c; exit 7";
    let words = ["lock", "a", "--", "sh", "-c", script, program.to_str().unwrap(), &address];
    let output = tool(&cluster, 1, &words, b"");
    assert_eq!(output.status.code(), Some(7), "{output:?}");
    assert_eq!(run(0, &["ls", "a/b"], b""), b"");
    cluster.await_content("docs/large file", &content);
    cluster.await_converged();
}

/// What somebody closed is not opened by putting it into the folder, whatever its size.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn what_is_put_has_the_mode_of_what_is_read() {
    let cluster = Cluster::start(2);
    let (small, large) = (cluster.root().join("small"), cluster.root().join("large"));
    fs::write(&small, "secret").unwrap();
    fs::write(&large, noise(3, 100_000)).unwrap();
    for path in [&small, &large] {
        fs::set_permissions(path, Permissions::from_mode(0o600)).unwrap();
    }
    let [small, large] = [&small, &large].map(|path| path.to_str().unwrap());
    let put = |words: &[&str]| {
        let output = tool(&cluster, 0, &[&["put"], words].concat(), b"from a pipe");
        assert!(output.status.success(), "{words:?}: {output:?}");
    };
    put(&[small, "a"]);
    put(&[large, "b"]);
    put(&["--mode", "640", small, "c"]);
    put(&["--mode", "640", large, "d"]);
    put(&["--mode", "604", "e"]);
    let txn = br#"{"do":[{"op":"put","path":"f","text":"1","mode":"620"}]}"#;
    assert!(tool(&cluster, 0, &["txn"], txn).status.success());
    // What is there keeps its own.
    put(&["--mode", "666", small, "a"]);
    cluster.await_converged();
    for (path, mode) in
        [("a", 0o600), ("b", 0o600), ("c", 0o640), ("d", 0o640), ("e", 0o604), ("f", 0o620)]
    {
        for node in 0..2 {
            let found = cluster.folder(node).join(path).metadata().unwrap().permissions().mode();
            assert_eq!(found & 0o777, mode, "{path} on node{}", node + 1);
        }
    }
    for wrong in ["888", "1777", "rw"] {
        assert_eq!(tool(&cluster, 0, &["put", "--mode", wrong, "x"], b"").status.code(), Some(64));
    }
}
