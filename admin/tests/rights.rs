//! Users who may only flush and wait, and users who may only read. Only root can play them.
#![expect(clippy::unwrap_used, reason = "tests")]

mod rig;

use std::io::Write;
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use pickbox_admin::limits::SHARED_REQUESTS_MAX;
use pickbox_admin::{Code, GroupSource, Limits, Refusal, ServerOptions};

use rig::{FakeNode, WRITER, as_user, connect, exchange, read_all, with_options};

const READER: u32 = 4002;
const NOBODY: u32 = 65534;

/// Each user is in the group of the same number, whose name is that number.
#[derive(Debug)]
struct Numbered;

impl GroupSource for Numbered {
    fn groups_of(&self, uid: u32) -> Vec<u32> {
        vec![uid]
    }

    fn number_of(&self, group: &str) -> Option<u32> {
        group.parse().ok()
    }
}

fn with_groups(limits: Limits, test: impl FnOnce(SocketAddr, &FakeNode)) {
    let options = ServerOptions {
        reader_group: Some(READER.to_string()),
        group_source: Arc::new(Numbered),
        limits,
        ..ServerOptions::at("127.0.0.1:0".parse().unwrap())
    };
    with_options(options, test);
}

/// A connection that has sent these lines, and nothing else.
fn sent(address: SocketAddr, lines: &str) -> TcpStream {
    let mut stream = connect(address);
    stream.write_all(lines.as_bytes()).unwrap();
    stream.shutdown(Shutdown::Write).unwrap();
    stream
}

#[test]
fn the_node_decides_whether_a_stranger_may_flush() {
    with_groups(Limits::default(), |address, _| {
        as_user(WRITER, || {
            assert_eq!(exchange(address, b"FLUSH\n"), "OK 7\n");
            assert!(exchange(address, b"LIST\n").starts_with("ERROR denied: "));
        });
        as_user(NOBODY, || {
            for word in ["FLUSH", "WAIT"] {
                let answer = read_all(sent(address, word));
                let start = format!("ERROR denied: {word} is allowed only for users who may write");
                assert!(answer.starts_with(&start), "{answer}");
            }
        });
    });
}

#[test]
fn only_a_reader_gets_the_names_in_a_refusal() {
    with_groups(Limits::default(), |address, node| {
        for (user, has_names) in [(WRITER, false), (READER, true)] {
            let Some(waiting) = as_user(user, || sent(address, "WAIT all\n")) else { return };
            node.await_held(1);
            let (_, ticket) = node.waiting.lock().unwrap().remove(0);
            ticket.answer(Err(Refusal::new(Code::Blocked, "secret on node2: no space")));
            let answer = read_all(waiting);
            assert!(answer.starts_with("ERROR blocked: "), "{answer}");
            assert_eq!(answer.contains("secret"), has_names, "{answer}");
            let status = as_user(user, || exchange(address, b"STATUS\n")).unwrap();
            assert_eq!(status.contains("secret"), has_names, "{status}");
        }
    });
}

#[test]
fn a_writer_cannot_use_up_the_waits_of_others() {
    with_groups(Limits::default(), |address, node| {
        let share = SHARED_REQUESTS_MAX / 2;
        // The waits of clients that are gone count too: the node still has them.
        let left = as_user(WRITER, || -> Vec<TcpStream> {
            (0..share).map(|_| sent(address, "WAIT timeout 86400\n")).collect()
        });
        let Some(left) = left else { return };
        node.await_held(share);
        drop(left);
        let flush = |user| as_user(user, || exchange(address, b"FLUSH\n")).unwrap();
        assert!(flush(WRITER).starts_with("ERROR busy: "));
        assert_eq!([flush(READER), flush(0)], ["OK 7\n"; 2]);
        node.release_all();
        // The server takes answers in their order, so after this one it has taken those.
        assert_eq!([flush(0), flush(WRITER)], ["OK 7\n"; 2]);
    });
}

#[test]
fn a_long_wait_of_a_writer_outlasts_the_limits_for_strangers() {
    let short = Duration::from_millis(300);
    let limits = Limits { greeting: short, request: short, ..Limits::default() };
    with_groups(limits, |address, node| {
        let Some(waiting) = as_user(WRITER, || sent(address, "WAIT timeout 600\n")) else { return };
        node.await_held(1);
        let mut slow = as_user(WRITER, || connect(address)).unwrap();
        slow.write_all(b"WA").unwrap();
        assert!(read_all(slow).starts_with("ERROR idle: "));
        node.release_all();
        assert!(read_all(waiting).starts_with("OK "));
    });
}

#[test]
fn a_reader_reads_a_file_and_cannot_write_it() {
    with_groups(Limits::default(), |address, _| {
        assert!(read_all(sent(address, "PUT a 2\nhi")).starts_with("OK index"));
        as_user(READER, || {
            let answer = read_all(sent(address, "OPEN a r\nREAD 1 0 9\nCLOSE 1\n"));
            assert!(answer.contains("\nOK 2\nhiOK index"), "{answer}");
            for lines in ["OPEN a rw\n", "OPEN a r\nWRITE 1 0 2\nho", "PUT a 2\nho", "DELETE a\n"] {
                let answer = read_all(sent(address, lines));
                let last = answer.lines().last().unwrap();
                assert!(last.starts_with("ERROR denied: "), "{lines}: {answer}");
            }
            let long = format!("STAT {}\n", vec!["x".repeat(200); 10].join("/"));
            assert!(!read_all(sent(address, &long)).starts_with("ERROR denied"));
        });
    });
}
