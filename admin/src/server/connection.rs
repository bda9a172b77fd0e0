//! One client's connection: what it sent, what it still has to receive, and when it ends.
//!
//! It ends once everything received is answered; otherwise `echo STATUS | nc ...` would never return. It stays
//! open if its first line was `SESSION`, while a file is open, and while changes are watched. A client that
//! shuts down its sending side still gets all its answers. A client whose line is too long, or that is silent
//! or slow for too long, gets an error where possible before the connection ends.

use std::io::{self, Read, Write};
use std::time::{Duration, Instant};

use crate::files::FileSession;
use crate::protocol::answer;
use crate::protocol::command::Form;
use crate::protocol::refusal::{Code, Refusal};
use crate::server::authority::{Caller, Need};
use crate::server::limits::{
    GUARANTEED_BYTES, LINE_BYTES_MAX, LINE_OF_READER_BYTES_MAX, LINE_OF_STRANGER_BYTES_MAX, Limits,
};
use crate::server::lines::{LineBuffer, TooLong};
use crate::server::stream::{Origin, Stream};

/// The first bytes of TLS: the client wanted the port for peers (RFC 8446, 5.1).
const TLS_HELLO: [u8; 2] = [0x16, 0x03];

/// What a connection is waiting for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// The client: it sends its next line, or reads the last answer.
    Client,
    /// The node's answer, to be shown in this form; `None`: it is for the client's file session.
    Node(Option<Form>),
    /// Nothing: the last answers are written, then the sending side is shut down.
    Closing,
    /// The end of the client's input, which is read and dropped.
    Draining,
}

/// Whether the connection stays open after its answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    /// No line has been read yet.
    Fresh,
    /// The first line was `AUTH` and the token.
    Authenticated,
    /// It ends when everything received is answered.
    Once,
    /// The first line was `SESSION`.
    Session,
}

/// A line that the client sent.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Line {
    pub(crate) bytes: Vec<u8>,
    pub(crate) end: LineEnd,
}

/// How a line ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LineEnd {
    /// By a newline.
    Newline,
    /// By the end of the input: the line may be incomplete.
    Input,
}

/// The result of one turn.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Turn {
    /// There is nothing to do until the next event.
    Wait,
    /// There is more to do, after the other connections had a turn.
    Again,
    /// A request to carry out.
    Line(Line),
    /// Raw bytes for the [`FileSession`].
    Bytes(Vec<u8>),
    /// The client has read all changes so far and watches on.
    WatchOn,
    /// The line is too long; no more of it is kept.
    TooLong,
    /// The connection is over: drop it.
    Close,
}

/// Who is at the other end.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Visitor {
    pub(crate) caller: Caller,
    pub(crate) origin: Origin,
}

/// The server's side of one connection.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) stream: Stream,
    pub(crate) visitor: Visitor,
    pub(crate) phase: Phase,
    /// When the client last did something, or the phase began.
    pub(crate) last_active: Instant,
    /// How long the node may take for the current request, if longer than usual.
    pub(crate) patience: Option<Duration>,
    /// When the line being received, the answer being sent, or the connection began: the start of the timeout.
    timeout_since: Option<Instant>,
    /// Whether reading may bring something. Remembered, since events are edge-triggered.
    pub(crate) readable: bool,
    mode: Mode,
    /// The client's open files and its current file request.
    pub(crate) files: FileSession,
    /// How many raw bytes come before the next line.
    raw_bytes_left: u64,
    lines: LineBuffer,
    input_ended: bool,
    output: Vec<u8>,
    written: usize,
    /// This connection's share in the sum of all buffers.
    charged: usize,
}

impl Connection {
    pub(crate) fn new(stream: Stream, visitor: Visitor, now: Instant) -> Self {
        Self {
            stream,
            visitor,
            phase: Phase::Client,
            last_active: now,
            patience: None,
            // A client that has not sent the token may not be silent either.
            timeout_since: (visitor.caller == Caller::Remote).then_some(now),
            readable: true,
            mode: Mode::Fresh,
            files: FileSession::default(),
            raw_bytes_left: 0,
            lines: LineBuffer::default(),
            input_ended: false,
            output: Vec::new(),
            written: 0,
            charged: 0,
        }
    }

    /// Updates this connection's share in the sum of all buffers.
    pub(crate) fn charge(&mut self, sum: &mut usize) {
        let held = self.lines.held_bytes() + self.output.capacity() + self.files.held_bytes();
        *sum = (*sum + held).saturating_sub(self.charged);
        self.charged = held;
    }

    /// Removes this connection's share from the sum of all buffers. What the client leaves behind is in its
    /// file session.
    pub(crate) fn close(self, sum: &mut usize) -> FileSession {
        *sum = sum.saturating_sub(self.charged);
        self.files
    }

    /// Whether the client has read every answer.
    pub(crate) fn is_flushed(&self) -> bool {
        self.output.is_empty()
    }

    /// Whether it waits for nothing but its client.
    pub(crate) fn is_idle(&self) -> bool {
        matches!(self.phase, Phase::Client | Phase::Draining)
    }

    /// Does one bounded piece of work. `room` is how many more bytes all buffers may hold.
    pub(crate) fn turn(&mut self, chunk: &mut [u8], room: usize, now: Instant) -> Turn {
        let result = match self.phase {
            Phase::Draining => self.drain(chunk),
            Phase::Client => self.flush(now).and_then(|flushed| match flushed {
                Flushed::All => self.next_request(chunk, room, now),
                Flushed::Part => Ok(Turn::Wait),
            }),
            Phase::Closing => self.flush(now).and_then(|flushed| match flushed {
                Flushed::All => self.shut(now),
                Flushed::Part => Ok(Turn::Wait),
            }),
            Phase::Node(_) => Ok(Turn::Wait),
        };
        result.unwrap_or_else(|error| {
            log::debug!("admin=connection error={error}");
            Turn::Close
        })
    }

    /// Queues a text answer; the next turn writes it.
    pub(crate) fn answer(&mut self, text: &[u8], now: Instant) {
        self.send(text, now);
        let lines = text.split_inclusive(|&byte| byte == b'\n').take(2).count();
        if self.mode == Mode::Session && lines > 1 {
            self.output.push(b'\n');
        }
    }

    /// Queues bytes unchanged.
    pub(crate) fn send(&mut self, bytes: &[u8], now: Instant) {
        self.output.extend_from_slice(bytes);
        self.timeout_since = Some(now);
        self.last_active = now;
        if self.phase != Phase::Closing {
            self.phase = Phase::Client;
        }
    }

    /// Queues a last answer; then the connection ends.
    pub(crate) fn refuse(&mut self, code: Code, text: &str, now: Instant) {
        self.lines.clear();
        self.raw_bytes_left = 0;
        self.phase = Phase::Closing;
        self.answer(&answer::refusal(&Refusal::new(code, text)), now);
    }

    /// Takes the next bytes as raw data, not as lines.
    pub(crate) fn expect_bytes(&mut self, bytes: u64) {
        self.raw_bytes_left = bytes;
        self.phase = Phase::Client;
    }

    /// Whether no line of the client was a command yet, but for `AUTH`.
    pub(crate) fn is_fresh(&self) -> bool {
        matches!(self.mode, Mode::Fresh | Mode::Authenticated)
    }

    /// Gives a client full rights that sent the right token.
    ///
    /// # Errors
    /// When `AUTH` is not its first line.
    pub(crate) fn authenticate(&mut self) -> Result<(), Refusal> {
        if self.mode == Mode::Fresh {
            self.mode = Mode::Authenticated;
            self.visitor.caller = Caller::Token;
            return Ok(());
        }
        Err(Refusal::new(Code::BadRequest, "AUTH must be the first line"))
    }

    /// Makes this connection a session.
    ///
    /// # Errors
    /// When `SESSION` is not the first line.
    pub(crate) fn begin_session(&mut self) -> Result<(), Refusal> {
        if self.is_fresh() {
            self.mode = Mode::Session;
            return Ok(());
        }
        Err(Refusal::new(Code::BadRequest, "SESSION must be the first line"))
    }

    /// Notes that the first line was read and is not `SESSION`.
    pub(crate) fn settle_mode(&mut self) {
        if self.is_fresh() {
            self.mode = Mode::Once;
        }
    }

    /// Whether the client has taken too long.
    pub(crate) fn is_overdue(&self, limits: &Limits, now: Instant) -> bool {
        let waited = self.timeout_since.map(|since| now.saturating_duration_since(since));
        let for_line =
            if self.visitor.caller.may(Need::Read) { limits.line } else { limits.greeting };
        let silent = now.saturating_duration_since(self.last_active);
        match self.phase {
            Phase::Client | Phase::Closing => {
                silent > limits.idle || waited.is_some_and(|waited| waited > for_line)
            }
            Phase::Node(_) => silent > limits.request.max(self.patience.unwrap_or_default()),
            Phase::Draining => silent > limits.linger,
        }
    }

    /// The longest line that this client may send.
    pub(crate) fn line_bytes_max(&self) -> usize {
        match self.visitor.caller {
            caller if caller.is_trusted() => LINE_BYTES_MAX,
            Caller::Reader(_) => LINE_OF_READER_BYTES_MAX,
            _ => LINE_OF_STRANGER_BYTES_MAX,
        }
    }

    fn next_request(&mut self, chunk: &mut [u8], room: usize, now: Instant) -> io::Result<Turn> {
        if self.raw_bytes_left > 0 {
            return self.next_bytes(chunk, room, now);
        }
        if self.files.is_watching() {
            return Ok(Turn::WatchOn);
        }
        match self.lines.next_line(self.line_bytes_max()) {
            Ok(Some(bytes)) => {
                self.timeout_since = None;
                return Ok(Turn::Line(Line { bytes, end: LineEnd::Newline }));
            }
            Ok(None) => {}
            Err(TooLong) => return Ok(Turn::TooLong),
        }
        if self.input_ended {
            return self.last_request(now);
        }
        if self.readable {
            return self.receive(chunk, room, now);
        }
        if self.mode == Mode::Once && self.lines.is_empty() && !self.files.is_open() {
            return self.shut(now);
        }
        if self.lines.is_empty() && self.visitor.caller.may(Need::Read) {
            // Empty lines show that the client is still there.
            self.timeout_since = None;
        }
        Ok(Turn::Wait)
    }

    /// The raw bytes that have arrived. No more is read than there is room for, so that long content waits at
    /// the client and not in memory here.
    fn next_bytes(&mut self, chunk: &mut [u8], room: usize, now: Instant) -> io::Result<Turn> {
        let bytes = self.lines.take_bytes(self.raw_bytes_left);
        if !bytes.is_empty() {
            self.timeout_since = None;
            self.raw_bytes_left = 0;
            return Ok(Turn::Bytes(bytes));
        }
        if self.input_ended {
            let text =
                "the connection ended before all announced bytes arrived: the data was discarded";
            self.refuse(Code::BadRequest, text, now);
            return Ok(Turn::Again);
        }
        if self.readable {
            let most = chunk.len().min(room.max(GUARANTEED_BYTES));
            return self.receive(chunk.get_mut(..most).unwrap_or_default(), room, now);
        }
        Ok(Turn::Wait)
    }

    fn last_request(&mut self, now: Instant) -> io::Result<Turn> {
        let bytes = self.lines.take_rest();
        self.timeout_since = None;
        if bytes.is_empty() {
            return self.shut(now);
        }
        Ok(Turn::Line(Line { bytes, end: LineEnd::Input }))
    }

    fn receive(&mut self, chunk: &mut [u8], room: usize, now: Instant) -> io::Result<Turn> {
        // From a client without full rights no more than one line is read at a time.
        let most = chunk.len().min(self.line_bytes_max());
        let Some(bytes) = read_some(&mut self.stream, chunk.get_mut(..most).unwrap_or_default())?
        else {
            self.readable = false;
            return Ok(Turn::Again);
        };
        self.last_active = now;
        if !bytes.is_empty() {
            self.timeout_since.get_or_insert(now);
        }
        self.input_ended = bytes.is_empty();
        if self.mode == Mode::Fresh && self.lines.is_empty() && bytes.starts_with(&TLS_HELLO) {
            // The client waits for an answer in TLS, and would never send a line.
            let text = "this is the admin port, which does not use TLS: other hosts must connect to \
                 the peer port (--port)";
            self.refuse(Code::UnknownCommand, text, now);
            return Ok(Turn::Again);
        }
        if self.lines.len() + bytes.len() > GUARANTEED_BYTES && bytes.len() > room {
            self.refuse(
                Code::Busy,
                "the host has too much unprocessed input from its clients; try again",
                now,
            );
        } else {
            self.lines.push(bytes);
        }
        Ok(Turn::Again)
    }

    fn flush(&mut self, now: Instant) -> io::Result<Flushed> {
        while let Some(rest) = self.output.get(self.written..).filter(|rest| !rest.is_empty()) {
            match self.stream.write(rest) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(count) => {
                    self.written += count;
                    self.last_active = now;
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    return Ok(Flushed::Part);
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        if self.written > 0 {
            self.output = Vec::new();
            self.written = 0;
            self.timeout_since = (!self.lines.is_empty()).then_some(now);
        }
        Ok(Flushed::All)
    }

    /// Shuts down the sending side. Closing a socket with unread input would send a reset, which can destroy
    /// the answer before the client has read it (RFC 1122, 4.2.2.13). So input is read until the client closes.
    fn shut(&mut self, now: Instant) -> io::Result<Turn> {
        if self.input_ended {
            return Ok(Turn::Close);
        }
        self.stream.shutdown()?;
        self.lines.clear();
        self.phase = Phase::Draining;
        self.last_active = now;
        Ok(Turn::Again)
    }

    fn drain(&mut self, chunk: &mut [u8]) -> io::Result<Turn> {
        Ok(match read_some(&mut self.stream, chunk)? {
            None => Turn::Wait,
            Some([]) => Turn::Close,
            Some(_) => Turn::Again,
        })
    }
}

/// How much of the output was written.
enum Flushed {
    All,
    Part,
}

/// Reads once; `None` when nothing is there, an empty slice at the end of the input.
fn read_some<'a>(stream: &mut Stream, chunk: &'a mut [u8]) -> io::Result<Option<&'a [u8]>> {
    loop {
        match stream.read(chunk) {
            Ok(count) => return Ok(Some(chunk.get(..count).unwrap_or_default())),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(None),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}
