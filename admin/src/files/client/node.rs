//! The client's requests about a node and its folder: the status, `FLUSH`, `WAIT` and the versions of a file.
//!
//! Each has a connection of its own: its timeout differs from that of file requests, and a user without the right to
//! read may not keep a connection open.

use std::time::Duration;

use pickbox_raft_core::ids::Index;
use pickbox_types::name::RelPath;

use super::{ANSWER, Client, FileError, Repetition, number_behind, parse, refused};
use crate::client::{Target, ask};
use crate::protocol::node::{Freshness, Scope, VersionReport};
use crate::protocol::refusal::Code;
use crate::report::status::StatusReport;
use crate::server::limits::LINE_OF_STRANGER_BYTES_MAX;
use crate::text::path_text::last_argument;

/// Sends any line of the protocol, without a retry, and returns the whole answer.
///
/// # Errors
/// See [`FileError`]. The line is not interpreted, so a change may have been made in spite of
/// [`FileError::Unreachable`].
pub fn request(target: &Target, line: &str, timeout: Duration) -> Result<String, FileError> {
    let answer = ask(target, line, timeout).map_err(FileError::Unreachable)?;
    if answer.starts_with("HTTP/") {
        let text = "it is HTTP, so this is the port of the metrics or the dashboard";
        return Err(FileError::Answer(text.to_owned()));
    }
    if answer.starts_with("ERROR ") { Err(refused(&answer)) } else { Ok(answer) }
}

impl Client {
    /// The status of the node and its cluster. The node has `timeout` to answer; it waits up to a second for the others.
    ///
    /// # Errors
    /// See [`FileError`].
    pub fn status(&mut self, timeout: Duration) -> Result<StatusReport, FileError> {
        // Whatever answers at that port must not write to the terminal.
        parse(&self.read_line("STATUS json", timeout)?).map(StatusReport::escaped)
    }

    /// The versions of a file, the newest first.
    ///
    /// # Errors
    /// See [`FileError`]. The code is `not-found` if the path has none.
    pub fn versions(
        &mut self,
        path: &RelPath,
        freshness: Freshness,
    ) -> Result<Vec<VersionReport>, FileError> {
        let local = if freshness == Freshness::Local { "LOCAL " } else { "" };
        let line = format!("{local}LOG {}", last_argument(&path.to_string()));
        parse(self.read_line(&line, ANSWER)?.trim_start_matches("OK "))
    }

    /// Waits until the changes of a path in the node's folder are committed. Returns an index that includes them.
    ///
    /// # Errors
    /// See [`Client::wait`]. The code is `partial` if files are open, held or unreadable.
    pub fn flush(&self, below: &RelPath, timeout: Duration) -> Result<Index, FileError> {
        self.barrier("FLUSH", below, timeout)
    }

    /// Waits until the node's folder, or every member's, shows the changes of a path up to an index (default: the
    /// latest). Returns that index. The timeout is rounded up to seconds.
    ///
    /// # Errors
    /// See [`FileError`]. The code is `timed-out`, or `blocked` if a person has to help. There is no retry, since the
    /// next node would answer about another folder.
    pub fn wait(
        &self,
        index: Option<Index>,
        scope: Scope,
        below: &RelPath,
        timeout: Duration,
    ) -> Result<Index, FileError> {
        let index = index.map_or_default(|index| format!(" {index}"));
        let all = if scope == Scope::All { " all" } else { "" };
        self.barrier(&format!("WAIT{index}{all}"), below, timeout)
    }

    fn barrier(&self, words: &str, below: &RelPath, timeout: Duration) -> Result<Index, FileError> {
        let send = |line: &str| {
            // The node times out first: it says what it waited for.
            let answer = request(self.target()?, line, ANSWER.saturating_add(timeout))?;
            number_behind(&answer, "OK ").map(Index::new)
        };
        let whole = format!("{words} timeout {}", timeout.as_millis().div_ceil(1_000));
        if below.is_root() {
            return send(&whole);
        }
        let line = format!("{whole} path {}", last_argument(&below.to_string()));
        // A user who may only flush and wait is limited to short lines.
        let is_long = line.len() > LINE_OF_STRANGER_BYTES_MAX;
        match send(&line) {
            Err(error) if error.has(Code::BadRequest) || is_long && error.has(Code::Denied) => {
                send(&whole)
            }
            answer => answer,
        }
    }

    /// Sends a line that changes nothing.
    fn read_line(&mut self, line: &str, timeout: Duration) -> Result<String, FileError> {
        self.retry(Repetition::Harmless, |client| request(client.target()?, line, timeout))
    }
}

/// What a flush has left out, as its refusal with the code `partial` says.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartialFlush {
    /// The number of files that are open for writing.
    pub open: usize,
    /// Some of them. An unusual name may be missing or cut short.
    pub named_open: Vec<RelPath>,
    /// The number of held and unreadable files.
    pub others: usize,
}

impl PartialFlush {
    /// Reads the text of such a refusal.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (open, rest) = text.split_once(" open, ")?;
        let (held, rest) = rest.split_once(" held, ")?;
        let (unreadable, rest) = rest.split_once(" unreadable; ")?;
        let named =
            rest.split("; ").filter_map(|part| RelPath::new(part.strip_prefix("open: ")?).ok());
        let others = held.parse::<usize>().ok()?.checked_add(unreadable.parse().ok()?)?;
        Some(Self { open: open.parse().ok()?, named_open: named.collect(), others })
    }
}
