//! One HTTP client. Each of its requests is answered before the next one is parsed.

use std::borrow::Cow;
use std::io::{self, Read, Write};
use std::net::{IpAddr, Shutdown};
use std::time::Instant;

use jiff::Timestamp;
use jiff::fmt::rfc2822::DateTimePrinter;
use mio::net::TcpStream;
use pickbox_raft::credentials::Uid;
use pickbox_support::clock;

use super::Site;
use super::head::{self, Head, HostNames, Method, Persistence};
use super::limits::{HEAD_BYTES_MAX, Limits, STREAM_SILENCE};
use super::route::{Act, Answer, Get, Question, Route, ServerSentEvent, Status, TEXT};
use super::worker::{Exchange, WORKER_PATH};
use crate::protocol::node::{Reply, Request};
use crate::protocol::refusal::Refusal;

/// Headers of every answer: browsers must not guess its type, and the page may load, run and contact only what
/// comes from this server.
const SAFE: &str = "Cache-Control: no-store\r\n\
    X-Content-Type-Options: nosniff\r\n\
    Content-Security-Policy: default-src 'none'; script-src 'self'; style-src 'self'; \
    img-src 'self'; font-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; \
    frame-ancestors 'none'\r\n\
    Cross-Origin-Resource-Policy: same-origin\r\n\
    Cross-Origin-Opener-Policy: same-origin\r\n\
    Referrer-Policy: no-referrer\r\n";

/// The state of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum HttpPhase {
    /// The client sends its next request.
    Head,
    /// The node works on a request.
    Node,
    /// The answer is being sent.
    Answer(Persistence),
    /// An event was sent; the next question to the node is due at this time.
    Pause(Instant),
    /// The sending side is shut down. Further input is read and dropped: closing a socket with unread input
    /// would send a reset, which can destroy the answer before the client has read it (RFC 1122, 4.2.2.13).
    Drain,
}

/// The result of one turn.
#[derive(Debug)]
pub(super) enum Turn {
    /// There is nothing to do until an event or a timeout.
    Wait,
    /// There is more to do, after the other connections had a turn.
    Again,
    /// A question for the node.
    Ask(Request),
    /// A request for the site's worker, which takes over the connection.
    HandOver(Get, Method),
    /// The connection is over.
    Close,
}

/// Who the client is, and where it connected.
#[derive(Clone, Copy, Debug)]
pub(super) struct Visitor {
    /// The number of the site.
    pub(super) site: usize,
    /// The address that it connected to.
    pub(super) reached: IpAddr,
    /// Whether it has read-only or full rights.
    pub(super) is_trusted: bool,
    /// Its user, if that is known.
    pub(super) user: Option<Uid>,
}

/// The request that is being answered.
#[derive(Debug)]
struct Current {
    route: &'static Route,
    get: Get,
    method: Method,
    persistence: Persistence,
}

/// The server's side of one connection.
#[derive(Debug)]
pub(super) struct Connection {
    stream: TcpStream,
    pub(super) visitor: Visitor,
    phase: HttpPhase,
    /// When the wait for the client or the node began.
    since: Instant,
    /// When the client was last sent something.
    sent: Instant,
    /// When the first byte of the incomplete request came.
    head_since: Option<Instant>,
    /// Whether reading may bring something. Remembered, since events are edge-triggered.
    pub(super) readable: bool,
    input_ended: bool,
    input: Vec<u8>,
    /// How much of the input is known to have no complete head.
    scanned: usize,
    current: Option<Current>,
    output: Vec<u8>,
    /// Sent after `output`. Static content is not copied.
    body: Cow<'static, [u8]>,
    written: usize,
}

impl Connection {
    pub(super) fn new(stream: TcpStream, visitor: Visitor, now: Instant) -> Self {
        Self {
            stream,
            visitor,
            phase: HttpPhase::Head,
            since: now,
            sent: now,
            head_since: None,
            readable: true,
            input_ended: false,
            input: Vec::new(),
            scanned: 0,
            current: None,
            output: Vec::new(),
            body: Cow::default(),
            written: 0,
        }
    }

    /// The order in which connections are closed to make room: idle ones before streams, and the longest silent
    /// first. `None` while the node works for the client.
    pub(super) fn patience(&self) -> Option<(bool, Instant)> {
        (self.phase != HttpPhase::Node || self.is_stream())
            .then_some((self.is_stream(), self.since))
    }

    /// Takes the connection out of the loop.
    pub(super) fn hand_over(
        mut self,
        registry: &mio::Registry,
        get: Get,
        method: Method,
    ) -> io::Result<Exchange> {
        registry.deregister(&mut self.stream)?;
        Ok(Exchange::new(self.stream.into(), get, method, self.visitor.user))
    }

    fn is_stream(&self) -> bool {
        let current = self.current.as_ref();
        current.is_some_and(|current| matches!(current.route.act, Act::Stream { .. }))
    }

    fn is_flushed(&self) -> bool {
        self.output.is_empty() && self.body.is_empty()
    }

    /// When to look at it even if nothing comes.
    pub(super) fn due(&self, limits: &Limits) -> Instant {
        match (self.phase, self.head_since) {
            _ if !self.is_flushed() => self.since + limits.taking,
            (HttpPhase::Node, _) => self.since + limits.node,
            (HttpPhase::Pause(until), _) => until,
            (HttpPhase::Head, Some(since)) => since + limits.head,
            (HttpPhase::Head, None) => self.since + limits.idle,
            (HttpPhase::Answer(_) | HttpPhase::Drain, _) => self.since + limits.taking,
        }
    }

    /// Handles a timeout.
    pub(super) fn expire(&mut self, now: Instant) -> Turn {
        if !self.is_flushed() {
            return Turn::Close;
        }
        match self.phase {
            HttpPhase::Pause(_) => return Turn::Again,
            // The node has nothing new yet.
            HttpPhase::Node if self.is_stream() => {
                self.output.extend(ALIVE);
                self.since = now;
            }
            HttpPhase::Head if self.head_since.is_some() => {
                let text = "the request timed out";
                self.refuse(Answer::text(Status::RequestTimeout, text), now);
            }
            // A late answer must not be mistaken for that to the next question.
            HttpPhase::Node => {
                let text = "the daemon did not answer in time: see its log";
                self.refuse(Answer::text(Status::Unavailable, text), now);
            }
            _ => return Turn::Close,
        }
        Turn::Again
    }

    /// Does one bounded piece of work.
    pub(super) fn turn(&mut self, site: &Site, now: Instant) -> io::Result<Turn> {
        if !self.flush(now)? {
            return Ok(Turn::Wait);
        }
        match self.phase {
            HttpPhase::Node if self.is_stream() => self.drop_input(),
            HttpPhase::Node => Ok(Turn::Wait),
            HttpPhase::Head => self.next_request(site, now),
            HttpPhase::Answer(Persistence::Keep) => {
                (self.phase, self.current) = (HttpPhase::Head, None);
                Ok(Turn::Again)
            }
            HttpPhase::Answer(Persistence::Close) => {
                self.stream.shutdown(Shutdown::Write)?;
                self.phase = HttpPhase::Drain;
                Ok(Turn::Again)
            }
            HttpPhase::Pause(until) => match self.drop_input()? {
                Turn::Wait if until <= now => Ok(self.ask_again(now)),
                other => Ok(other),
            },
            HttpPhase::Drain => self.drop_input(),
        }
    }

    fn next_request(&mut self, site: &Site, now: Instant) -> io::Result<Turn> {
        if self.input.len() > self.scanned {
            let names = HostNames { reached: self.visitor.reached, given: &site.hosts };
            match head::read(&self.input, names) {
                Ok(Some(head)) => return Ok(self.start_answer(head, site, now)),
                Ok(None) => self.scanned = self.input.len(),
                Err(answer) => {
                    self.refuse(answer, now);
                    return Ok(Turn::Again);
                }
            }
        }
        if self.input_ended {
            return Ok(Turn::Close);
        }
        if self.readable { self.receive(now) } else { Ok(Turn::Wait) }
    }

    fn receive(&mut self, now: Instant) -> io::Result<Turn> {
        let mut chunk = [0; HEAD_BYTES_MAX];
        // A head of that length is refused, so there is room for at least one byte.
        let room = HEAD_BYTES_MAX.saturating_sub(self.input.len());
        match read_some(&mut self.stream, chunk.get_mut(..room).unwrap_or_default())? {
            None => self.readable = false,
            Some([]) => self.input_ended = true,
            Some(bytes) => {
                self.head_since.get_or_insert(now);
                self.input.extend_from_slice(bytes);
            }
        }
        Ok(Turn::Again)
    }

    fn drop_input(&mut self) -> io::Result<Turn> {
        if !self.readable {
            return Ok(Turn::Wait);
        }
        Ok(match read_some(&mut self.stream, &mut [0; HEAD_BYTES_MAX])? {
            None => {
                self.readable = false;
                Turn::Wait
            }
            Some([]) => Turn::Close,
            Some(_) => Turn::Again,
        })
    }

    /// Starts to answer a request.
    fn start_answer(&mut self, head: Head, site: &Site, now: Instant) -> Turn {
        let Head { mut get, method, persistence, bytes } = head;
        self.input.drain(..bytes);
        self.scanned = 0;
        // Input that is left belongs to the next request, whose time starts now.
        self.head_since = (!self.input.is_empty()).then_some(now);
        get.is_trusted = self.visitor.is_trusted;
        if site.worker.is_some() && get.path.starts_with(WORKER_PATH) {
            return Turn::HandOver(get, method);
        }
        let Some(route) = site.routes.iter().find(|route| route.path == get.path) else {
            let text = "not found; GET / lists the available paths";
            self.answer(Answer::text(Status::NotFound, text), method, persistence, now);
            return Turn::Again;
        };
        let asked = match route.act {
            Act::Index => Question::Answered(index(site)),
            Act::Page { media, body } => {
                Question::Answered(Answer { status: Status::Ok, media, body: Cow::Borrowed(body) })
            }
            Act::Ask { ask, .. } => ask(&get),
            Act::Stream { .. } if method == Method::Head => Question::Answered(Answer {
                status: Status::Ok,
                media: EVENTS,
                body: Cow::default(),
            }),
            Act::Stream { ask, .. } => ask(&get),
        };
        match asked {
            Question::Node(request) => {
                if let Act::Stream { .. } = route.act {
                    self.output = render_head(Status::Ok, EVENTS, None, Persistence::Close);
                }
                self.current = Some(Current { route, get, method, persistence });
                self.ask(request, now)
            }
            Question::Answered(answer) => {
                self.answer(answer, method, persistence, now);
                Turn::Again
            }
        }
    }

    fn ask(&mut self, request: Request, now: Instant) -> Turn {
        (self.phase, self.since) = (HttpPhase::Node, now);
        Turn::Ask(request)
    }

    fn ask_again(&mut self, now: Instant) -> Turn {
        match self.current.as_ref().map(|current| (current.route.act, &current.get)) {
            Some((Act::Stream { ask, .. }, get)) => match ask(get) {
                Question::Node(request) => self.ask(request, now),
                Question::Answered(_) => Turn::Close,
            },
            _ => Turn::Close,
        }
    }

    /// Takes the node's answer.
    pub(super) fn take_answer(&mut self, result: Result<Reply, Refusal>, now: Instant) {
        if self.phase != HttpPhase::Node {
            return;
        }
        let Some(Current { route, get, method, persistence }) = &mut self.current else { return };
        match route.act {
            Act::Ask { render, .. } => {
                let (answer, method, persistence) = (render(get, result), *method, *persistence);
                self.answer(answer, method, persistence, now);
            }
            Act::Stream { render, every, .. } => {
                let event = render(get, result);
                if let Some(ServerSentEvent { id: Some(id), .. }) = &event {
                    get.last_event_id = Some(id.clone());
                }
                self.send(event, now);
                self.phase = HttpPhase::Pause(now + every);
            }
            Act::Index | Act::Page { .. } => {}
        }
    }

    fn send(&mut self, event: Option<ServerSentEvent>, now: Instant) {
        match event {
            Some(event) => self.output.extend(event.bytes()),
            None if now.saturating_duration_since(self.sent) >= STREAM_SILENCE => {
                self.output.extend(ALIVE);
            }
            None => {}
        }
    }

    /// Sends a last answer, and ignores further input.
    pub(super) fn refuse(&mut self, answer: Answer, now: Instant) {
        self.input = Vec::new();
        self.answer(answer, Method::Get, Persistence::Close, now);
    }

    fn answer(&mut self, answer: Answer, method: Method, persistence: Persistence, now: Instant) {
        let Answer { status, media, body } = answer;
        self.output = render_head(status, media, Some(body.len()), persistence);
        if method != Method::Head {
            self.body = body;
        }
        (self.phase, self.since) = (HttpPhase::Answer(persistence), now);
    }

    /// Writes pending output. Returns whether all of it was written.
    fn flush(&mut self, now: Instant) -> io::Result<bool> {
        loop {
            let in_body = self.written.saturating_sub(self.output.len());
            let rest = match self.output.get(self.written..) {
                Some(rest) if !rest.is_empty() => rest,
                _ => self.body.get(in_body..).unwrap_or_default(),
            };
            if rest.is_empty() {
                break;
            }
            match self.stream.write(rest) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(count) => {
                    self.written += count;
                    (self.since, self.sent) = (now, now);
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        if self.written > 0 {
            (self.output, self.body, self.written) = (Vec::new(), Cow::default(), 0);
        }
        Ok(true)
    }
}

impl mio::event::Source for Connection {
    fn register(
        &mut self,
        registry: &mio::Registry,
        token: mio::Token,
        interests: mio::Interest,
    ) -> io::Result<()> {
        self.stream.register(registry, token, interests)
    }

    fn reregister(
        &mut self,
        registry: &mio::Registry,
        token: mio::Token,
        interests: mio::Interest,
    ) -> io::Result<()> {
        self.stream.reregister(registry, token, interests)
    }

    fn deregister(&mut self, registry: &mio::Registry) -> io::Result<()> {
        self.stream.deregister(registry)
    }
}

/// The media type of server-sent events.
const EVENTS: &str = "text/event-stream";
/// The media type of a file that a browser must save, and never show.
pub(super) const DOWNLOAD: &str = "application/octet-stream";
/// A comment in a stream. Sending it reveals a client that is gone.
const ALIVE: &[u8] = b":\n\n";

/// The head of an answer. Without a length the body ends with the connection.
pub(super) fn render_head(
    status: Status,
    media: &str,
    length: Option<usize>,
    persistence: Persistence,
) -> Vec<u8> {
    let mut head = format!("HTTP/1.1 {}\r\nContent-Type: {media}\r\n", status.line());
    if let Some(date) = date() {
        head.extend(["Date: ", &date, "\r\n"]);
    }
    if let Some(length) = length {
        head.extend(["Content-Length: ", &length.to_string(), "\r\n"]);
    }
    if media == DOWNLOAD {
        head.push_str("Content-Disposition: attachment\r\n");
    }
    if status == Status::MethodNotAllowed {
        head.push_str("Allow: GET, HEAD\r\n");
    }
    if persistence == Persistence::Close {
        head.push_str("Connection: close\r\n");
    }
    head.extend([SAFE, "\r\n"]);
    head.into_bytes()
}

fn date() -> Option<String> {
    let seconds = i64::try_from(clock::wall().as_secs()).ok()?;
    let now = Timestamp::from_second(seconds).ok()?;
    DateTimePrinter::new().timestamp_to_rfc9110_string(&now).ok()
}

/// The list of routes as text.
fn index(site: &Site) -> Answer {
    let width = site.routes.iter().map(|route| route.path.len()).max().unwrap_or_default();
    let line = |route: &Route| format!("{:width$}  {}\n", route.path, route.about);
    let body: String = site.routes.iter().map(line).collect();
    Answer { status: Status::Ok, media: TEXT, body: Cow::Owned(body.into_bytes()) }
}

/// Reads once; `None` when nothing is there, an empty slice at the end of the input.
fn read_some<'a>(stream: &mut TcpStream, chunk: &'a mut [u8]) -> io::Result<Option<&'a [u8]>> {
    loop {
        match stream.read(chunk) {
            Ok(count) => return Ok(Some(chunk.get(..count).unwrap_or_default())),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(None),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}
