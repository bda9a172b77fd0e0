//! HTTP as browsers, Prometheus and attackers use it.
#![expect(clippy::unwrap_used, reason = "tests")]

mod rig;

use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

use pickbox_admin::http::{
    Act, Answer, Get, Limits, Question, Route, ServerSentEvent, Site, Status, Taken, Visitors,
};
use pickbox_admin::{Admin, AdminError, Refusal, Reply, Request, ServerOptions};

use rig::{FakeNode, connect, exchange, read_all, with_bound};

/// A page that no socket buffers take whole.
static LARGE: [u8; 16 * 1024 * 1024] = [b'x'; 16 * 1024 * 1024];

const ROUTES: &[Route] = &[
    Route { path: "/", about: "this list", act: Act::Index },
    Route { path: "/page", about: "bytes", act: Act::Page { media: "text/css", body: b"a{}" } },
    Route { path: "/large", about: "many", act: Act::Page { media: "text/css", body: &LARGE } },
    Route { path: "/term", about: "the term", act: Act::Ask { ask: status, render: term } },
    Route { path: "/who", about: "who asks", act: Act::Ask { ask: who, render: term } },
    Route { path: "/late", about: "held", act: Act::Ask { ask: held, render: index } },
    Route {
        path: "/events",
        about: "the term, again and again",
        act: Act::Stream { every: Duration::ZERO, ask: status, render: event },
    },
];

fn status(_: &Get) -> Question {
    Question::Node(Request::Status)
}

/// The rig's node holds the tickets of these.
fn held(_: &Get) -> Question {
    let scope = pickbox_admin::node::Scope::Here;
    let below = pickbox_types::name::RelPath::root();
    Question::Node(Request::Wait { index: None, scope, below, timeout: Duration::ZERO })
}

fn who(get: &Get) -> Question {
    Question::Answered(Answer::text(
        Status::Ok,
        if get.is_trusted { "trusted" } else { "somebody" },
    ))
}

fn term(_: &Get, result: Result<Reply, Refusal>) -> Answer {
    let Ok(Reply::Status(report)) = result else { return Answer::text(Status::Internal, "?") };
    Answer::json(Status::Ok, &report.term)
}

fn index(_: &Get, result: Result<Reply, Refusal>) -> Answer {
    result.map_or_else(
        |why| Answer::text(Status::Unavailable, &why.to_string()),
        |_| Answer::text(Status::Ok, "done"),
    )
}

/// Counts on from what the client had last.
fn event(get: &Get, result: Result<Reply, Refusal>) -> Option<ServerSentEvent> {
    result.ok()?;
    let last = get.last_event_id.as_ref().map_or(0, |id| id.parse::<u64>().unwrap());
    let id = Some((last + 1).to_string());
    Some(ServerSentEvent { id, name: "count", data: "x".repeat(16 * 1024) })
}

fn site(limits: Limits) -> Site {
    Site {
        name: "test",
        addresses: vec!["127.0.0.1:0".parse().unwrap()],
        taken: Taken::Refuse,
        hosts: Vec::new(),
        visitors: Visitors::Anybody,
        worker: None,
        routes: ROUTES,
        limits,
    }
}

fn bind(site: Site) -> Result<Admin, AdminError> {
    Admin::bind(ServerOptions {
        sites: vec![site],
        ..ServerOptions::at("127.0.0.1:0".parse().unwrap())
    })
}

fn with_site(site: Site, test: impl FnOnce(SocketAddr, &FakeNode)) {
    let admin = bind(site).unwrap();
    let address = *admin.site_addresses("test").first().unwrap();
    with_bound(admin, |node| test(address, node));
}

fn with_limits(limits: Limits, test: impl FnOnce(SocketAddr, &FakeNode)) {
    with_site(site(limits), test);
}

fn request(path: &str) -> String {
    format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n")
}

/// The answer to one request on a connection that stays: its first line, its fields, its body.
fn answer(reader: &mut impl BufRead) -> (String, String, Vec<u8>) {
    let mut first = String::new();
    reader.read_line(&mut first).unwrap();
    let mut fields = String::new();
    while !fields.ends_with("\r\n\r\n") && fields != "\r\n" {
        assert_ne!(reader.read_line(&mut fields).unwrap(), 0, "cut off: {first}{fields}");
    }
    let length = fields.lines().find_map(|line| line.strip_prefix("Content-Length: "));
    let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
    reader.read_exact(&mut body).unwrap();
    (first.trim_end().to_owned(), fields, body)
}

/// One request on a connection of its own; the first line and all the rest.
fn get(address: SocketAddr, path: &str) -> (String, Vec<u8>) {
    let mut stream = connect(address);
    stream.write_all(request(path).as_bytes()).unwrap();
    let (first, _, body) = answer(&mut BufReader::new(stream));
    (first, body)
}

#[test]
fn a_connection_serves_one_request_after_the_other() {
    with_limits(Limits::default(), |address, _| {
        let mut stream = connect(address);
        let mut reader = BufReader::new(stream.try_clone().unwrap());
        for _ in 0..3 {
            stream.write_all(request("/term").as_bytes()).unwrap();
            let (first, fields, body) = answer(&mut reader);
            assert_eq!((first.as_str(), body.as_slice()), ("HTTP/1.1 200 OK", &b"1\n"[..]));
            for field in [
                "Content-Type: application/json\r\n",
                "X-Content-Type-Options: nosniff\r\n",
                "Content-Security-Policy: default-src 'none'; script-src 'self';",
                "\r\nDate: ",
            ] {
                assert!(fields.contains(field), "{fields}");
            }
            assert!(!fields.contains("-inline") && !fields.contains("Access-Control"), "{fields}");
        }
        stream
            .write_all(b"HEAD /page HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
            .unwrap();
        let mut text = String::new();
        reader.read_to_string(&mut text).unwrap();
        assert!(text.contains("Content-Length: 3\r\n") && text.ends_with("\r\n\r\n"), "{text}");
    });
}

#[test]
fn the_index_is_the_table_of_routes_and_nothing_else_is_there() {
    with_limits(Limits::default(), |address, _| {
        let (_, body) = get(address, "/");
        let text = String::from_utf8(body).unwrap();
        let paths: Vec<&str> = text.lines().filter_map(|line| line.split(' ').next()).collect();
        assert_eq!(paths, ROUTES.iter().map(|route| route.path).collect::<Vec<_>>());
        for path in ["/no", "/page/", "//", "/../etc/passwd", "/%70age"] {
            assert_eq!(get(address, path).0, "HTTP/1.1 404 Not Found", "{path}");
        }
    });
}

/// Requests that come together are answered in order, whatever they are cut into.
#[test]
fn pipelined_requests_are_answered_in_order() {
    with_limits(Limits::default(), |address, _| {
        let all = ["/page", "/term", "/no", "/page"].map(request).concat();
        let all = all + "GET /term HTTP/1.0\r\nHost: localhost\r\n\r\n";
        for cut in [1, 7, all.len()] {
            let mut stream = connect(address);
            for piece in all.as_bytes().chunks(cut) {
                stream.write_all(piece).unwrap();
            }
            let text = read_all(stream);
            let codes: Vec<&str> =
                text.lines().filter_map(|line| line.split("HTTP/1.1 ").nth(1)).collect();
            assert_eq!(codes, ["200 OK", "200 OK", "404 Not Found", "200 OK", "200 OK"], "{text}");
        }
    });
}

/// faults 87 and 88: what is no request, or one that is not let in, is told so and ends the connection.
#[test]
fn what_is_refused_ends_the_connection() {
    with_limits(Limits::default(), |address, _| {
        let post = "POST /term HTTP/1.1\r\nHost: localhost\r\nContent-Length: 50\r\n\r\n";
        let smuggled = format!("{post}{}", request("/term"));
        let rebound = "GET /term HTTP/1.1\r\nHost: evil.example\r\n\r\n";
        let crossed = "GET /term HTTP/1.1\r\nHost: localhost\r\nSec-Fetch-Site: cross-site\r\n\r\n";
        let socket = "GET /events HTTP/1.1\r\nHost: localhost\r\nOrigin: http://evil.example\r\n\
                      Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n";
        let long =
            format!("GET / HTTP/1.1\r\nHost: localhost\r\nX: {}\r\n\r\n", "x".repeat(1 << 20));
        for (bytes, code) in [
            (smuggled.as_bytes(), "405 "),
            (rebound.as_bytes(), "421 "),
            (crossed.as_bytes(), "403 "),
            (socket.as_bytes(), "403 "),
            (long.as_bytes(), "431 "),
            (&b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03"[..], "400 "),
            (&b"\0\0\0\0"[..], "400 "),
            (&b"STATUS json\n"[..], "400 "),
        ] {
            let text = exchange(address, bytes);
            assert!(text.starts_with(&format!("HTTP/1.1 {code}")), "{code}: {text}");
            assert_eq!(text.matches("HTTP/1.1").count(), 1, "{text}");
            assert!(text.contains("Connection: close\r\n"), "{text}");
            assert_eq!(text.contains("Allow: GET, HEAD\r\n"), code == "405 ", "{text}");
        }
    });
}

/// fault 88: a head that comes too slowly is cut off, however steadily it comes.
#[test]
fn a_slow_head_is_cut_off() {
    let limits = Limits { head: Duration::from_millis(100), ..Limits::default() };
    with_limits(limits, |address, _| {
        let mut stream = connect(address);
        let mut reader = BufReader::new(stream.try_clone().unwrap());
        stream.write_all(b"GET / HTTP/1.1\r\n").unwrap();
        reader.get_ref().set_nonblocking(true).unwrap();
        // It goes on sending until it is told, and never says more than a head may have.
        let mut first = [0; 12];
        for sent in 0_u64.. {
            if sent < 4096 {
                let _ = stream.write_all(b"X");
            }
            match reader.read_exact(&mut first) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => std::thread::yield_now(),
                other => {
                    other.unwrap();
                    break;
                }
            }
        }
        assert_eq!(&first, b"HTTP/1.1 408");
    });
}

/// fault 88: slow and idle connections, as many as there may be and many more, keep nobody out.
#[test]
fn thousands_of_idle_connections_keep_nobody_out() {
    with_limits(Limits::default(), |address, _| {
        let mut crowd: Vec<TcpStream> = Vec::new();
        for number in 0..10_000 {
            let mut stream = TcpStream::connect(address).unwrap();
            if number % 2 == 0 {
                // May be gone already.
                let _ = stream.write_all(b"GET / HTTP/1.1\r\nX: ");
            }
            crowd.push(stream);
            // This process has descriptors for so many only.
            if crowd.len() > 500 {
                crowd.drain(..250);
            }
            if number % 1000 == 0 {
                assert_eq!(get(address, "/term").0, "HTTP/1.1 200 OK");
            }
        }
        assert_eq!(get(address, "/term").0, "HTTP/1.1 200 OK");
        let is_closed = |mut stream: &TcpStream| {
            stream.set_nonblocking(true).unwrap();
            !matches!(stream.read(&mut [0]), Err(error) if error.kind() == ErrorKind::WouldBlock)
        };
        let closed = crowd.iter().filter(|stream| is_closed(stream));
        assert!(closed.count() >= crowd.len() - Limits::default().connections_max);
    });
}

/// fault 88: a client that takes nothing costs one connection for some time, and nobody waits for it.
#[test]
fn who_does_not_read_is_dropped() {
    let limits = Limits { taking: Duration::from_millis(50), ..Limits::default() };
    with_limits(limits, |address, _| {
        for path in ["/large", "/events"] {
            let mut stuck = connect(address);
            stuck.write_all(request(path).as_bytes()).unwrap();
            // Once it was dropped, writing to it fails.
            while stuck.write_all(b"\r\n").is_ok() {
                assert_eq!(get(address, "/term").0, "HTTP/1.1 200 OK");
            }
        }
        // A large answer would ask of this test itself that it reads in time.
        assert_eq!(get(address, "/term").0, "HTTP/1.1 200 OK");
    });
}

#[test]
fn events_go_on_where_the_client_left_off() {
    with_limits(Limits::default(), |address, _| {
        let mut stream = connect(address);
        let fields = "Host: localhost\r\nLast-Event-ID: 41\r\n";
        stream.write_all(format!("GET /events HTTP/1.1\r\n{fields}\r\n").as_bytes()).unwrap();
        let mut reader = BufReader::new(stream);
        let (first, fields, _) = answer(&mut reader);
        assert_eq!(first, "HTTP/1.1 200 OK");
        assert!(fields.contains("text/event-stream") && !fields.contains("Content-Length"));
        let ids = reader.lines().map(Result::unwrap).filter(|line| line.starts_with("id: "));
        let wanted: Vec<String> = (42..142).map(|id| format!("id: {id}")).collect();
        assert_eq!(ids.take(100).collect::<Vec<_>>(), wanted);
    });
}

/// An answer that comes too late is not taken for that to another request.
#[test]
fn a_node_that_does_not_answer_is_told() {
    let limits = Limits { node: Duration::from_millis(50), ..Limits::default() };
    with_limits(limits, |address, node| {
        let text = exchange(address, [request("/late"), request("/term")].concat().as_bytes());
        assert!(text.starts_with("HTTP/1.1 503 ") && !text.contains("200 OK"), "{text}");
        node.release_all();
        assert_eq!(get(address, "/term").0, "HTTP/1.1 200 OK");
    });
}

/// Requests that the node works on do not keep others waiting, and a client that has gone is forgotten.
#[test]
fn nobody_waits_for_a_slow_answer() {
    with_limits(Limits::default(), |address, node| {
        let mut slow = connect(address);
        slow.write_all(request("/late").as_bytes()).unwrap();
        let mut gone = connect(address);
        gone.write_all(request("/late").as_bytes()).unwrap();
        node.await_held(2);
        gone.shutdown(Shutdown::Both).unwrap();
        assert_eq!(get(address, "/term").0, "HTTP/1.1 200 OK");
        node.release_all();
        assert_eq!(answer(&mut BufReader::new(slow)).2, b"done\n");
    });
}

#[test]
fn a_site_may_know_who_asks() {
    for (visitors, wanted) in [(Visitors::Anybody, "somebody\n"), (Visitors::Known, "trusted\n")] {
        with_site(Site { visitors, ..site(Limits::default()) }, |address, _| {
            assert_eq!(get(address, "/who").1, wanted.as_bytes());
            if let Some((_, body)) = rig::as_user(65_534, || get(address, "/who")) {
                assert_eq!(body, b"somebody\n");
            }
        });
    }
}

/// Another node, which has a free port.
fn other_node() -> (Admin, SocketAddr) {
    let free = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let site = Site { addresses: vec![free], taken: Taken::Wait, ..site(Limits::default()) };
    let node = bind(site).unwrap();
    assert_eq!(node.site_addresses("test"), [free]);
    (node, free)
}

#[test]
fn the_port_of_another_program_is_left_to_it() {
    let other = TcpListener::bind("127.0.0.1:0").unwrap();
    let addresses = vec![other.local_addr().unwrap()];
    let admin = bind(Site { addresses, taken: Taken::Wait, ..site(Limits::default()) }).unwrap();
    assert!(admin.has_left_port("test"));
}

#[test]
fn the_port_of_another_node_is_refused_or_waited_for() {
    let (other, address) = other_node();
    let here = || Site { addresses: vec![address], ..site(Limits::default()) };
    let error = bind(here()).unwrap_err();
    assert_eq!(error.to_string(), format!("cannot serve the test at {address}"));
    let admin = bind(Site { taken: Taken::Wait, ..here() }).unwrap();
    assert_eq!(admin.site_addresses("test"), []);
    with_bound(admin, |_| {
        drop(other);
        while TcpStream::connect(address).is_err() {
            std::thread::yield_now();
        }
        assert_eq!(get(address, "/term").0, "HTTP/1.1 200 OK");
    });
}

#[test]
fn a_second_address_is_taken_only_after_the_first() {
    let (other, first) = other_node();
    let second = ([127, 0, 0, 2], first.port()).into();
    let (addresses, taken) = (vec![first, second], Taken::WaitInOrder);
    let admin = bind(Site { addresses, taken, ..site(Limits::default()) }).unwrap();
    assert_eq!(admin.site_addresses("test"), []);
    with_bound(admin, |_| {
        drop(other);
        while TcpStream::connect(second).is_err() {
            std::thread::yield_now();
        }
        assert_eq!(get(first, "/term").0, "HTTP/1.1 200 OK");
    });
}
