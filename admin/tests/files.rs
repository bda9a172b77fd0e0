//! The file API as clients see it: real sockets, and a fake node that keeps files by the rules.
#![expect(clippy::unwrap_used, reason = "tests")]

mod rig;

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::time::Duration;

use pickbox_admin::Limits;
use pickbox_admin::files::client::{Client, FileError};
use pickbox_admin::files::{EntryAnswer, HANDLES_MAX, Listing, READ_BYTES_MAX, Terms};
use pickbox_admin::node::Freshness;
use pickbox_raft_core::ids::Index;
use pickbox_types::files::Expect;
use pickbox_types::name::RelPath;
use rig::{PATIENCE, connect, exchange, read_all, with_server};

/// What is answered to these bytes, as text; the client ends its side.
fn talk(address: SocketAddr, bytes: &[u8]) -> String {
    let mut stream = connect(address);
    stream.write_all(bytes).unwrap();
    stream.shutdown(Shutdown::Write).unwrap();
    let mut all = Vec::new();
    stream.read_to_end(&mut all).unwrap();
    String::from_utf8_lossy(&all).into_owned()
}

fn path(text: &str) -> RelPath {
    RelPath::new(text).unwrap()
}

fn client(address: SocketAddr) -> Client {
    Client::new(vec![address.into()])
}

/// `(echo "PUT a 5"; echo -n hello) | nc`
#[test]
fn a_file_is_put_looked_at_and_read_by_nc() {
    with_server(Limits::default(), |address, _| {
        assert_eq!(exchange(address, b"PUT \"my file\" 5\nhello"), "OK index 1\n");
        let answer = exchange(address, b"STAT my\\x20file\n");
        let stat: EntryAnswer = serde_json::from_str(answer.strip_prefix("OK ").unwrap()).unwrap();
        let entry = stat.entry.unwrap();
        assert_eq!((stat.index, entry.version, entry.size), (1, 1, Some(5)));
        let sha256 = "2cf24dba5fb0a30e26e83b2ac5b9e29e1b161e5c1fa7425e73043362938b9824";
        assert_eq!(
            exchange(address, b"OPEN \"my file\" r\nREAD 1 1 100\nREAD 1 5 9\nCLOSE 1\n"),
            format!("OK 1 5 1 1 {sha256}\nOK 4\nelloOK 0\nOK index 1\n")
        );
        assert_eq!(exchange(address, b"STAT gone\n"), "OK {\"index\":1,\"entry\":null}\n");
        assert!(exchange(address, b"OPEN gone r\n").starts_with("ERROR not-found: "));
    });
}

/// Raw bytes are never requests, whatever they look like and however they come.
#[test]
fn contents_that_look_like_requests_are_contents() {
    with_server(Limits::default(), |address, node| {
        let content = b"REMOVE node1\nPUT b 3\n\r\n  GET / HTTP/1.1\r\n\n";
        let request =
            [format!("PUT a {}\n", content.len()).as_bytes(), content, b"STAT b\n"].concat();
        let mut stream = connect(address);
        for byte in request {
            stream.write_all(&[byte]).unwrap();
        }
        stream.shutdown(Shutdown::Write).unwrap();
        let text = read_all(stream);
        assert_eq!(text, "OK index 1\nOK {\"index\":1,\"entry\":null}\n");
        let files = node.files.lock().unwrap();
        assert_eq!(files.files[&path("a")].1.as_deref(), Some(&content[..]));
    });
}

/// What is refused before its bytes were read ends the connection: they are never taken for requests.
#[test]
fn bytes_of_a_refused_request_are_no_requests() {
    with_server(Limits::default(), |address, node| {
        for line in [
            "PUT ../a 14\n",
            "PUT a many\n",
            "PUT a 14 if\n",
            "WRITE 7 0 14\n",
            "PUT\n",
            "PUT a 99999999999999999999\n",
            "PUT a 9223372036854775808\n",
            "WRITE 1 9223372036854775807 1\n",
        ] {
            let text = talk(address, format!("{line}DELETE victim\n").as_bytes());
            assert!(text.starts_with("ERROR ") && text.lines().count() == 1, "{line}: {text}");
        }
        assert_eq!(node.files.lock().unwrap().last, 0);
    });
}

/// fault 62: a length is believed by nobody.
#[test]
fn a_content_that_does_not_come_is_no_content() {
    with_server(Limits::default(), |address, node| {
        for length in [6_u64, 40_000, 1 << 62] {
            let text = talk(address, format!("PUT a {length}\nhello").as_bytes());
            assert!(text.starts_with("ERROR bad-request: the connection ended"), "{text}");
        }
        let text = talk(address, b"OPEN a w create\nWRITE 1 0 100000\nhello");
        assert!(text.ends_with("the data was discarded\n"), "{text}");
        assert_eq!(exchange(address, b"STAT a\n"), "OK {\"index\":0,\"entry\":null}\n");
        await_no_drafts(node);
    });
}

/// The node is told of every draft that a client leaves behind.
fn await_no_drafts(node: &rig::FakeNode) {
    let end = pickbox_support::clock::now() + PATIENCE;
    while !node.files.lock().unwrap().drafts.is_empty() {
        assert!(pickbox_support::clock::now() < end, "a draft is left");
        std::thread::yield_now();
    }
}

#[test]
fn all_that_a_handle_writes_is_one_change() {
    with_server(Limits::default(), |address, node| {
        let talk = |text: &str| talk(address, text.as_bytes());
        let text = talk("OPEN a w create\nWRITE 1 0 3\nabcWRITE 1 5 1\nfREAD 1 0 9\nCLOSE 1\n");
        assert_eq!(text, "OK 1 0 0 0 -\nOK 3\nOK 6\nOK 6\nabc\0\0fOK index 1\n");
        let text = talk("OPEN a rw\nWRITE 1 1 1\nXCLOSE 1\nOPEN a a\nWRITE 2 0 2\nghCLOSE 2\n");
        assert!(text.contains("\nOK 6\nOK index 2\nOK 2 6 2 2 "), "{text}");
        assert!(text.ends_with("\nOK 8\nOK index 3\n"), "{text}");
        let content = node.files.lock().unwrap().files[&path("a")].1.clone().unwrap();
        assert_eq!(content, b"aXc\0\0fgh");
        let text = talk("OPEN a rw\nCLOSE 1\n");
        assert!(text.ends_with("OK index 3\n"), "nothing was written, so nothing changed: {text}");
        let text = talk("OPEN a w\nCLOSE 1\n");
        assert!(text.ends_with("OK index 4\n"), "it is empty now: {text}");
        await_no_drafts(node);
    });
}

#[test]
fn a_file_that_changed_meanwhile_is_a_conflict_for_who_said_exclusive() {
    with_server(Limits::default(), |address, node| {
        assert_eq!(exchange(address, b"PUT a 1\n1"), "OK index 1\n");
        let mut writer = connect(address);
        writer.write_all(b"OPEN a rw exclusive\nOPEN b w create exclusive\n").unwrap();
        let mut answers = BufReader::new(writer.try_clone().unwrap()).lines();
        assert!(answers.next().unwrap().unwrap().starts_with("OK 1 1 1 1 "));
        assert!(answers.next().unwrap().unwrap().starts_with("OK 2 0 0 1 -"));
        assert_eq!(exchange(address, b"PUT a 1\n2"), "OK index 2\n");
        assert_eq!(exchange(address, b"PUT b 1\n2"), "OK index 3\n");
        writer.write_all(b"WRITE 1 0 1\n3CLOSE 1\nCLOSE 2\n").unwrap();
        assert_eq!(answers.next().unwrap().unwrap(), "OK 1");
        assert!(answers.next().unwrap().unwrap().starts_with("ERROR conflict: a is at version 2,"));
        assert!(answers.next().unwrap().unwrap().starts_with("ERROR conflict: b is at version 3"));
        let content = node.files.lock().unwrap().files[&path("a")].1.clone().unwrap();
        assert_eq!(content, b"2");
        await_no_drafts(node);
    });
}

#[test]
fn changes_say_on_what_they_depend() {
    with_server(Limits::default(), |address, _| {
        for (line, answer) in [
            ("PUT a 1 if-version absent\n1", "OK index 1"),
            ("PUT a 1 if-version absent\n2", "ERROR conflict"),
            ("PUT a 1 if-version 7\n2", "ERROR conflict"),
            ("PUT a 1 if-version 1\n2", "OK index 2"),
            ("MKDIR d\n", "OK index 3"),
            ("RENAME a \"d/a b\" if-version 1\n", "ERROR conflict"),
            ("RENAME a \"d/a b\" if-version 2\n", "OK index 4"),
            ("DELETE d/a\\x20b if-version 1\n", "ERROR conflict"),
            ("LOCK d 30s\n", "OK token 5"),
            ("LOCK d 30s\n", "ERROR locked"),
            ("DELETE d/a\\x20b\n", "ERROR locked"),
            ("DELETE d/a\\x20b token 4\n", "ERROR locked"),
            ("DELETE d/a\\x20b token 5\n", "OK index 6"),
            ("LOCK d 30s renew 5\n", "OK token 5"),
            ("UNLOCK d 5\n", "OK index 6"),
            ("UNLOCK d 5\n", "ERROR no-lock"),
            ("ONCE \"a job\" 24h 1\n", "OK index "),
            (
                "ONCE job 1m 2\n",
                "ERROR taken: node2 took this key 0 s ago; it is free again in 60 s",
            ),
            ("ONCE \"\" 1m 2\n", "ERROR bad-request"),
            (
                "TXN {\"if\":[{\"path\":\"a\",\"version\":1}],\"do\":[{\"op\":\"put\",\"path\":\"b\",\"text\":\"x\"}]}\n",
                "ERROR conflict",
            ),
            (
                "TXN {\"if\":[{\"path\":\"a\",\"version\":null}],\"do\":[{\"op\":\"put\",\"path\":\"b\",\"text\":\"x\"},\
                 {\"op\":\"put\",\"path\":\"c\",\"data\":\"AAE=\"},{\"op\":\"rename\",\"path\":\"c\",\"to\":\"e\"}]}\n",
                "OK index 7",
            ),
        ] {
            let text = exchange(address, line.as_bytes());
            assert!(text.starts_with(answer), "{line}: {text}");
        }
        let listing = exchange(address, b"LIST\n");
        let listing: Listing = serde_json::from_str(listing.strip_prefix("OK ").unwrap()).unwrap();
        let names: Vec<String> =
            listing.entries.iter().map(|entry| entry.name.to_string()).collect();
        assert_eq!((names.join(" "), listing.more), ("b d e".to_owned(), false));
    });
}

/// fault 88: handles are bounded, and go with their connection.
#[test]
fn handles_are_bounded_and_go_with_their_connection() {
    with_server(Limits::default(), |address, node| {
        let open = |number| format!("OPEN f{number} w create\n");
        let text = (0..=HANDLES_MAX).map(open).collect::<String>();
        let answers = talk(address, text.as_bytes());
        let answers: Vec<&str> = answers.lines().collect();
        assert!(answers[HANDLES_MAX - 1].starts_with("OK 64 0 0 0"));
        assert!(answers[HANDLES_MAX].starts_with("ERROR too-many: "), "{answers:?}");
        await_no_drafts(node);
        assert!(exchange(address, b"CLOSE 1\n").starts_with("ERROR no-handle: "));
    });
}

/// The connection of an open handle stays without a session, and is closed when it is silent.
#[test]
fn an_open_handle_keeps_its_connection_until_it_is_silent() {
    let limits = Limits { idle: Duration::from_millis(200), ..Limits::default() };
    with_server(limits, |address, node| {
        let text = exchange(address, b"OPEN a w create\n");
        assert!(text.starts_with("OK 1 0 0 0 -\nERROR idle: "), "{text}");
        await_no_drafts(node);
    });
}

/// A large content goes through no buffer whole, and comes back as it was.
#[test]
fn a_large_file_streams_in_both_directions() {
    let limits = Limits { held_bytes_max: 1 << 20, ..Limits::default() };
    with_server(limits, |address, node| {
        let content: Vec<u8> = (0..3_000_001_u32).map(|at| at.to_le_bytes()[0] ^ 0x5a).collect();
        let request = [format!("PUT big {}\n", content.len()).as_bytes(), &content].concat();
        assert_eq!(exchange(address, &request), "OK index 1\n");
        let mut client = client(address);
        let (mut out, mut told) = (Vec::new(), 0);
        client.get(&path("big"), Freshness::Fresh, &mut out, &mut |now, _| told = now).unwrap();
        assert!(out == content && told == 3_000_001);
        let written = client.put(&path("copy"), Terms::default(), &mut out.as_slice(), &mut |_| {});
        assert_eq!(written.unwrap(), Index::new(2));
        assert!(node.files.lock().unwrap().files[&path("copy")].1.as_ref() == Some(&content));
        node.files.lock().unwrap().draft_bytes_max = Some(1 << 20);
        let error = client.put(&path("c"), Terms::default(), &mut out.as_slice(), &mut |_| {});
        assert!(matches!(&error, Err(error) if error.is("too-many")), "{error:?}");
        await_no_drafts(node);
    });
}

/// fault 88: who does not take answers keeps a bounded place, and loses it to who does.
#[test]
fn readers_that_stop_keep_nobody_from_reading() {
    let limits = Limits {
        held_bytes_max: 1 << 20,
        evict_after: Duration::from_millis(100),
        ..Limits::default()
    };
    with_server(limits, |address, _| {
        let content = vec![7; 200_000];
        let mut client = client(address);
        client.put(&path("f"), Terms::default(), &mut content.as_slice(), &mut |_| {}).unwrap();
        let request = ["OPEN f r\n".to_owned(), format!("READ 1 0 {READ_BYTES_MAX}\n").repeat(200)];
        let stopped: Vec<TcpStream> = (0..60)
            .map(|_| {
                let mut stream = connect(address);
                stream.write_all(request.concat().as_bytes()).unwrap();
                stream
            })
            .collect();
        for _ in 0..5 {
            let mut out = Vec::new();
            client.get(&path("f"), Freshness::Fresh, &mut out, &mut |_, _| {}).unwrap();
            assert!(out == content);
        }
        drop(stopped);
    });
}

#[test]
fn changes_are_watched_and_the_stream_is_taken_up_again() {
    with_server(Limits::default(), |address, _| {
        let mut watch = client(address).watch(path("d"), None);
        assert_eq!((watch.next_changes().unwrap(), watch.upto()), (Vec::new(), Some(Index::ZERO)));
        for line in ["PUT d/a 1\n1", "PUT other 1\n2", "DELETE d/a\n"] {
            assert!(exchange(address, line.as_bytes()).starts_with("OK index "));
        }
        let mut seen = Vec::new();
        while seen.len() < 2 {
            seen.extend(watch.next_changes().unwrap());
        }
        let told: Vec<(u64, bool)> =
            seen.iter().map(|change| (change.index, change.entry.is_some())).collect();
        assert_eq!(told, [(1, true), (3, false)]);
        let mut again = client(address).watch(path("d"), Some(Index::new(1)));
        let mut rest = again.next_changes().unwrap();
        rest.extend(again.next_changes().unwrap());
        assert_eq!(rest, seen[1..]);
    });
}

/// Nobody who asks for one file gets another, whatever its name is.
#[test]
fn a_client_says_what_it_means_by_any_name() {
    with_server(Limits::default(), |address, node| {
        let mut client = client(address);
        for name in
            [" ", "a b", "\"", "\\", "\n", "if-version", "caf\u{e9}", "-", "'x' \t", "after"]
        {
            let path = path(name);
            let terms = Terms { expect: Some(Expect::Absent), tokens: Vec::new() };
            let index = client.put(&path, terms, &mut name.as_bytes(), &mut |_| {}).unwrap();
            assert_eq!(node.files.lock().unwrap().files[&path].0, index.get());
            let stat = client.stat(&path, Freshness::Local).unwrap();
            assert_eq!(stat.entry.unwrap().version, index.get(), "{name:?}");
            client.delete(&path, Terms::default()).unwrap();
        }
    });
}

/// A client goes on with another node; what it cannot know it says.
#[test]
fn a_client_survives_its_node() {
    with_server(Limits::default(), |address, _| {
        let gone = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let dead = gone.local_addr().unwrap();
        let mut client = Client::new(vec![dead.into(), address.into()]);
        std::thread::scope(|scope| {
            scope.spawn(|| drop(gone.accept().unwrap()));
            let put = client.put(&path("a"), Terms::default(), &mut &b"1"[..], &mut |_| {});
            // It hung up before the first line: nothing was asked of it yet.
            assert_eq!(put.unwrap(), Index::new(1));
        });
        drop(gone);
        client.stat(&path("a"), Freshness::Fresh).unwrap();
        let mut nobody = Client::new(vec![dead.into()]);
        nobody.patience = Duration::ZERO;
        let error = nobody.stat(&path("a"), Freshness::Fresh).unwrap_err();
        assert!(matches!(error, FileError::Unreachable(_)));
    });
}

/// A node that takes each request, and hangs up in place of the answer.
#[test]
fn a_change_whose_answer_is_lost_is_not_sent_again() {
    type Change = fn(&mut Client) -> Result<Index, FileError>;
    let changes: [Change; 4] = [
        |client| client.delete(&path("a"), Terms::default()),
        |client| client.rename(&path("a"), &path("b"), Terms::default()),
        |client| client.lock(&path("a"), PATIENCE, None),
        |client| client.once(b"a", PATIENCE, 1),
    ];
    for change in changes {
        let node = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        std::thread::scope(|scope| {
            scope.spawn(|| {
                let (mut stream, _) = node.accept().unwrap();
                stream.write_all(b"OK session\n").unwrap();
                BufReader::new(stream).lines().nth(1)
            });
            assert!(change(&mut client(node.local_addr().unwrap())).unwrap_err().is_unknown());
        });
        node.set_nonblocking(true).unwrap();
        assert!(node.accept().is_err());
    }
}
