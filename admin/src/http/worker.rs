//! Requests that are answered outside the loop, because they may take long.

use std::fmt;
use std::io::{self, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::Duration;

use pickbox_raft::credentials::Uid;

use super::connection::{DOWNLOAD, render_head};
use super::head::{Method, Persistence};
use super::route::{Answer, Get, Status};

/// The start of the paths that a [`Worker`] answers.
pub const WORKER_PATH: &str = "/api/folders";
/// How long a client may read nothing of its answer.
const TAKING: Duration = Duration::from_secs(30);

/// Answers requests on threads of its own.
pub trait Worker: fmt::Debug + Send + Sync {
    /// Takes over a request and its connection. It is called in the loop of all clients, so it must not wait.
    fn take(self: Arc<Self>, exchange: Exchange);
}

/// A request whose host and origin were accepted. Its connection ends with this value.
#[derive(Debug)]
pub struct Exchange {
    /// The request.
    pub get: Get,
    /// Its method.
    pub method: Method,
    /// The user of the client, if the kernel knows it.
    pub user: Option<Uid>,
    stream: TcpStream,
    has_begun: bool,
}

impl Exchange {
    pub(super) fn new(stream: TcpStream, get: Get, method: Method, user: Option<Uid>) -> Self {
        Self { get, method, user, stream, has_begun: false }
    }

    /// Makes writes wait for a slow client. Until then they fail instead, so the loop can send a refusal.
    ///
    /// # Errors
    /// When the connection is over.
    pub fn allow_waiting(&self) -> io::Result<()> {
        self.stream.set_nonblocking(false)?;
        self.stream.set_write_timeout(Some(TAKING))
    }

    /// Sends an answer. If a download has begun, it only ends the connection, so the client sees a short file.
    pub fn answer(mut self, answer: &Answer) {
        if !self.has_begun {
            // A client that has left needs no answer.
            let _ = self.send(answer.status, answer.media, answer.body.len(), &answer.body);
        }
    }

    /// Sends the next piece of a file of `size` bytes, which browsers save and never show.
    ///
    /// # Errors
    /// When the client has left or does not read.
    pub fn send_download(&mut self, size: u64, piece: &[u8]) -> io::Result<()> {
        self.send(Status::Ok, DOWNLOAD, usize::try_from(size).map_err(io::Error::other)?, piece)
    }

    fn send(&mut self, status: Status, media: &str, length: usize, piece: &[u8]) -> io::Result<()> {
        if !std::mem::replace(&mut self.has_begun, true) {
            self.stream.write_all(&render_head(status, media, Some(length), Persistence::Close))?;
        }
        if self.method == Method::Head { Ok(()) } else { self.stream.write_all(piece) }
    }
}
