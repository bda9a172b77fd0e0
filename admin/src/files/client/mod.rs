//! A blocking client of the file API, for programs and for `pickbox`. It has one connection, and reconnects
//! when it must.
//!
//! When a node stops, a leader changes or a connection breaks, the client retries for [`Client::patience`],
//! with the next of its nodes if it has several. It repeats only what is safe: reads, requests that the node
//! did not carry out, and changes that depend on a version, since that version is gone once they are made. If
//! any other change gets no answer, the client returns [`FileError::Unknown`]: the change may have been made.

mod error;
mod later;
mod node;
mod past;
mod pausing;
mod watching;

use std::io::{self, Read, Write};
use std::time::Duration;

use pickbox_raft_core::ids::Index;
use pickbox_support::clock;
use pickbox_types::content_id::{ContentId, INLINE_BYTES_MAX};
use pickbox_types::files::{Expect, Transaction};
use pickbox_types::hasher::Hasher;
use pickbox_types::name::{Name, RelPath};
use serde::de::DeserializeOwned;

use super::{
    EntryAnswer, FileCommand, HistoryPage, Listing, LockReport, Mode, READ_BYTES_MAX, Terms,
};
use crate::client::Target;
use crate::client::wire::Wire;
use crate::protocol::answer::SESSION;
use crate::protocol::node::{Freshness, VERSIONS_BACK, names_versions};
use crate::protocol::refusal::Code;
use crate::server::access::AUTHENTICATED;

pub use error::FileError;
pub use node::{PartialFlush, request};
pub use past::{ChangeWalk, NoPast, TreeWalk};
pub use watching::Watch;

/// How long one answer may take: longer than the node's own timeout.
const ANSWER: Duration = Duration::from_secs(35);
/// How long a client retries by default.
const PATIENCE: Duration = Duration::from_secs(10);
/// Pause before a retry.
const PAUSE: Duration = Duration::from_millis(50);
/// Bytes that one `WRITE` carries.
const WRITE_BYTES: usize = 1 << 20;

/// The answer to `OPEN`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Opened {
    /// The number of the handle, for this connection.
    pub handle: u64,
    /// Size in bytes.
    pub size: u64,
    /// The version; zero for a new file.
    pub version: Index,
    /// The log entry as of which this is the version.
    pub index: Index,
    /// SHA-256 of the content.
    pub sha256: Option<ContentId>,
}

/// A client with one connection at a time.
#[derive(Debug)]
pub struct Client {
    targets: Vec<Target>,
    wire: Option<Wire>,
    takes_trees: bool,
    /// How long to retry.
    pub patience: Duration,
}

impl Client {
    /// A client of the first of these nodes that answers. It does not connect yet.
    #[must_use]
    pub fn new(targets: Vec<Target>) -> Self {
        Self { targets, wire: None, takes_trees: false, patience: PATIENCE }
    }

    /// Connects to the first node now, without a retry: for callers that only want to know whether it is there.
    ///
    /// # Errors
    /// When it does not answer, or does not let this client in.
    pub fn connect(&mut self) -> Result<(), FileError> {
        if self.wire.is_none() {
            self.wire = Some(self.open_wire()?);
        }
        Ok(())
    }

    /// What is at a path.
    ///
    /// # Errors
    /// See [`FileError`], here and for all other methods.
    pub fn stat(&mut self, path: &RelPath, freshness: Freshness) -> Result<EntryAnswer, FileError> {
        let answer = self.ask(&FileCommand::Stat { path: path.clone(), freshness }, &[])?;
        parse(&answer)
    }

    /// A page of a directory, after this name.
    ///
    /// # Errors
    /// See [`Client::stat`].
    pub fn list(
        &mut self,
        path: &RelPath,
        after: Option<Name>,
        freshness: Freshness,
    ) -> Result<Listing, FileError> {
        let answer = self.ask(&FileCommand::List { path: path.clone(), after, freshness }, &[])?;
        parse(&answer)
    }

    /// A page of the versions displaced at or below a path, newest first. `next` is that of the page before.
    ///
    /// # Errors
    /// See [`Client::stat`].
    pub fn history(
        &mut self,
        below: &RelPath,
        next: Option<&str>,
        freshness: Freshness,
    ) -> Result<HistoryPage, FileError> {
        let before = match next {
            None => None,
            Some(text) => {
                let key = super::parse_key(text);
                Some(key.ok_or_else(|| FileError::Answer(text.chars().take(80).collect()))?)
            }
        };
        let command = FileCommand::History { below: below.clone(), before, freshness };
        parse(&self.ask(&command, &[])?)
    }

    /// Writes one whole version of a file to `out`, and verifies its SHA-256. `told` is called with the number
    /// of bytes received and their total.
    ///
    /// # Errors
    /// See [`Client::stat`]; then `out` may have part of the version.
    pub fn get(
        &mut self,
        path: &RelPath,
        freshness: Freshness,
        out: &mut dyn Write,
        told: &mut dyn FnMut(u64, u64),
    ) -> Result<Opened, FileError> {
        let mut opened = self.open(path, Mode::Read, freshness)?;
        let Opened { version, size, .. } = opened;
        let (mut offset, mut hasher) = (0_u64, Hasher::default());
        let mut busy_until = None;
        while offset < size {
            let data = match self.read(opened.handle, offset, READ_BYTES_MAX) {
                Err(error) if error.has(Code::Busy) => {
                    let until = *busy_until.get_or_insert_with(|| clock::now() + self.patience);
                    if clock::now() >= until {
                        return Err(error);
                    }
                    std::thread::sleep(PAUSE);
                    continue;
                }
                Err(error) if is_broken(&error) => {
                    opened = self.open(path, Mode::Read, freshness)?;
                    if opened.version != version {
                        let text =
                            "the file changed while it was being read: read it again".to_owned();
                        return Err(FileError::Refused { code: Code::Changed.to_string(), text });
                    }
                    continue;
                }
                other => other?,
            };
            if data.is_empty() {
                return Err(FileError::Damaged(format!(
                    "the data ended after {offset} of {size} bytes"
                )));
            }
            hasher.update(&data);
            out.write_all(&data).map_err(FileError::Local)?;
            offset = offset.saturating_add(wide(data.len()));
            busy_until = None;
            told(offset, size);
        }
        self.close_reading(opened.handle);
        // The protocol names a SHA-256 here, also for a patched version.
        let actual = hasher.finish().into_id();
        match opened.sha256 {
            Some(expected) if expected == actual => Ok(opened),
            expected => {
                let expected = expected.map_or("-".to_owned(), |expected| expected.to_string());
                Err(FileError::Damaged(format!(
                    "the version has the SHA-256 {expected}, but the received data has {actual}"
                )))
            }
        }
    }

    /// Writes a file with everything that `content` yields. `told` is called with the number of bytes sent.
    ///
    /// # Errors
    /// See [`Client::stat`].
    pub fn put(
        &mut self,
        path: &RelPath,
        terms: Terms,
        content: &mut dyn Read,
        told: &mut dyn FnMut(u64),
    ) -> Result<Index, FileError> {
        self.put_as(path, None, terms, content, told)
    }

    /// The same, with permission bits for a new file. An existing file keeps its own.
    ///
    /// # Errors
    /// See [`Client::stat`].
    pub fn put_as(
        &mut self,
        path: &RelPath,
        mode: Option<u16>,
        terms: Terms,
        content: &mut dyn Read,
        told: &mut dyn FnMut(u64),
    ) -> Result<Index, FileError> {
        let small = usize::try_from(INLINE_BYTES_MAX).unwrap_or(usize::MAX);
        let first = read_up_to(content, small.saturating_add(1))?;
        if first.len() <= small {
            let length = wide(first.len());
            let command = FileCommand::Put { path: path.clone(), length, terms, mode };
            return self.change(&command, &first);
        }
        let command = FileCommand::Open {
            path: path.clone(),
            mode: Mode::Write,
            create: true,
            exclusive: false,
            freshness: Freshness::Fresh,
        };
        let handle = opened(&self.ask(&command, &[])?)?.handle;
        let (mut offset, mut data) = (0_u64, first);
        while !data.is_empty() {
            let length = wide(data.len());
            // From here on everything depends on this connection: there are no retries.
            self.exchange(&FileCommand::Write { handle, offset, length }, &data)
                .map_err(not_changed)?;
            offset = offset.saturating_add(length);
            told(offset);
            data = read_up_to(content, WRITE_BYTES)?;
        }
        index_of(&self.exchange(&FileCommand::Close { handle, terms, mode }, &[])?)
    }

    /// Deletes what is at a path.
    ///
    /// # Errors
    /// See [`Client::stat`].
    pub fn delete(&mut self, path: &RelPath, terms: Terms) -> Result<Index, FileError> {
        self.change(&FileCommand::Delete { path: path.clone(), terms }, &[])
    }

    /// Makes a directory.
    ///
    /// # Errors
    /// See [`Client::stat`].
    pub fn make_directory(&mut self, path: &RelPath, terms: Terms) -> Result<Index, FileError> {
        self.change(&FileCommand::MakeDirectory { path: path.clone(), terms }, &[])
    }

    /// Moves what is at one path to another.
    ///
    /// # Errors
    /// See [`Client::stat`].
    pub fn rename(
        &mut self,
        from: &RelPath,
        to: &RelPath,
        terms: Terms,
    ) -> Result<Index, FileError> {
        self.change(&FileCommand::Rename { from: from.clone(), to: to.clone(), terms }, &[])
    }

    /// Carries out all of a transaction, or nothing.
    ///
    /// # Errors
    /// See [`Client::stat`].
    pub fn transact(&mut self, transaction: Transaction) -> Result<Index, FileError> {
        self.change(&FileCommand::Transact(transaction), &[])
    }

    /// Takes a lock, or renews one; returns its token.
    ///
    /// # Errors
    /// See [`Client::stat`].
    pub fn lock(
        &mut self,
        path: &RelPath,
        ttl: Duration,
        renew: Option<Index>,
    ) -> Result<Index, FileError> {
        let answer = self.ask(&FileCommand::Lock { path: path.clone(), ttl, renew }, &[])?;
        number_behind(&answer, "token ").map(Index::new)
    }

    /// All locks that are held, the oldest first.
    ///
    /// # Errors
    /// See [`Client::stat`].
    pub fn locks(&mut self) -> Result<Vec<LockReport>, FileError> {
        parse(&self.ask(&FileCommand::Locks, &[])?)
    }

    /// Releases a lock.
    ///
    /// # Errors
    /// See [`Client::stat`].
    pub fn unlock(&mut self, path: &RelPath, token: Index) -> Result<Index, FileError> {
        self.change(&FileCommand::Unlock { path: path.clone(), token }, &[])
    }

    /// Takes the key of a job for `ttl`. The error has the code `taken` if another client has it. After an unknown
    /// outcome, ask again with the same `ticket`, a random number. A `ttl` of zero takes nothing: the error is
    /// `taken` or `not-found`.
    ///
    /// # Errors
    /// See [`Client::stat`].
    pub fn once(&mut self, key: &[u8], ttl: Duration, ticket: u64) -> Result<Index, FileError> {
        self.change(&FileCommand::Once { key: key.to_vec(), ttl, ticket }, &[])
    }

    /// The changes at or below a path, from now on or after an entry.
    #[must_use]
    pub fn watch(self, below: RelPath, after: Option<Index>) -> Watch {
        Watch::new(self, below, after)
    }

    /// Opens a file that exists.
    ///
    /// # Errors
    /// See [`Client::stat`].
    pub fn open(
        &mut self,
        path: &RelPath,
        mode: Mode,
        freshness: Freshness,
    ) -> Result<Opened, FileError> {
        let (path, create, exclusive) = (path.clone(), false, false);
        let command = FileCommand::Open { path, mode, create, exclusive, freshness };
        opened(&self.ask(&command, &[])?)
    }

    /// Reads bytes by a handle.
    ///
    /// # Errors
    /// See [`Client::stat`]. A handle ends with its connection.
    pub fn read(&mut self, handle: u64, offset: u64, most: usize) -> Result<Vec<u8>, FileError> {
        let command = FileCommand::Read { handle, offset, length: wide(most) };
        let answer = self.exchange(&command, &[])?;
        self.bytes_after(&answer, most)
    }

    /// Reads the raw bytes that an answer announces.
    fn bytes_after(&mut self, answer: &str, most: usize) -> Result<Vec<u8>, FileError> {
        let count = answer.parse().ok().filter(|count| *count <= most);
        let count = count.ok_or_else(|| FileError::Answer(answer.chars().take(80).collect()))?;
        let bytes = self.wire.as_mut().map(|wire| wire.bytes(count));
        bytes.unwrap_or_else(|| Err(io::ErrorKind::NotConnected.into())).map_err(|error| {
            self.wire = None;
            FileError::Unreachable(error)
        })
    }

    /// Closes a handle for reading. If that fails, the handle ends with the connection.
    fn close_reading(&mut self, handle: u64) {
        let command = FileCommand::Close { handle, terms: Terms::default(), mode: None };
        let _ = self.exchange(&command, &[]);
    }

    fn change(&mut self, command: &FileCommand, bytes: &[u8]) -> Result<Index, FileError> {
        index_of(&self.ask(command, bytes)?)
    }

    fn ask(&mut self, command: &FileCommand, bytes: &[u8]) -> Result<String, FileError> {
        self.retry(Repetition::of(command), |client| client.exchange(command, bytes))
    }

    /// Retries until there is an answer that a retry would not change, or the time is over.
    fn retry(
        &mut self,
        repetition: Repetition,
        mut send: impl FnMut(&mut Self) -> Result<String, FileError>,
    ) -> Result<String, FileError> {
        let end = clock::now() + self.patience;
        let mut perhaps = None;
        loop {
            let error = match send(self) {
                Ok(answer) => return Ok(answer),
                // The conflict may be with what an earlier try has done.
                Err(error) if error.has(Code::Conflict) => return Err(perhaps.unwrap_or(error)),
                Err(error) => error,
            };
            let is_over = clock::now() >= end;
            if error.is_unknown() && !is_over && repetition == Repetition::Harmless {
                perhaps.get_or_insert(error);
            } else if is_over || !error.is_passing() {
                return Err(perhaps.unwrap_or(error));
            }
            self.turn_to_next();
            std::thread::sleep(PAUSE);
        }
    }

    fn turn_to_next(&mut self) {
        self.wire = None;
        if !self.targets.is_empty() {
            self.targets.rotate_left(1);
        }
    }

    /// Sends one request over the current connection, and returns what follows the `OK` of the answer.
    fn exchange(&mut self, command: &FileCommand, bytes: &[u8]) -> Result<String, FileError> {
        let mut wire = match self.wire.take() {
            Some(wire) => wire,
            None => self.open_wire()?,
        };
        let is_long = matches!(command, FileCommand::Transact(asked) if names_versions(asked));
        if is_long {
            wire.set_patience(VERSIONS_BACK + ANSWER).map_err(FileError::Unreachable)?;
        }
        let request = [command.to_string().as_bytes(), b"\n", bytes].concat();
        let sent = wire.send(&request);
        // A node that refuses early says why, though it does not read the rest.
        let line = wire.line().or_else(|error| sent.and(Err(error)));
        let line = line.map_err(|error| {
            let is_change = command.is_change();
            if is_change { FileError::Unknown(error) } else { FileError::Unreachable(error) }
        })?;
        let Some(rest) = line.strip_prefix("OK ") else {
            let error = refused(&line);
            // Some refusals end the connection: that of unread content, and that of a client that was too slow.
            if command.content_length().is_none() && !error.has(Code::Idle) && !is_long {
                self.wire = Some(wire);
            }
            return Err(error);
        };
        let rest = rest.to_owned();
        // A connection with the long timeout is not used again.
        self.wire = (!is_long).then_some(wire);
        Ok(rest)
    }

    fn target(&self) -> Result<&Target, FileError> {
        self.targets.first().ok_or_else(|| FileError::Unreachable(io::ErrorKind::NotFound.into()))
    }

    fn open_wire(&self) -> Result<Wire, FileError> {
        let target = self.target()?;
        let mut wire = Wire::connect(target, ANSWER).map_err(FileError::Unreachable)?;
        if target.token.is_some() {
            greeted(wire.line(), AUTHENTICATED.trim_end())?;
        }
        let sent = wire.send(b"SESSION\n");
        greeted(sent.and_then(|()| wire.line()), SESSION.trim_end())?;
        Ok(wire)
    }
}

/// Checks that the node has let the client in.
fn greeted(line: io::Result<String>, wanted: &str) -> Result<(), FileError> {
    let line = line.map_err(FileError::Unreachable)?;
    if line == wanted { Ok(()) } else { Err(refused(&line)) }
}

/// The error in a line that is not `OK`.
fn refused(line: &str) -> FileError {
    match line.strip_prefix("ERROR ") {
        Some(why) => {
            let (code, text) = why.split_once(": ").unwrap_or((why, ""));
            FileError::Refused { code: code.to_owned(), text: text.to_owned() }
        }
        None => FileError::Answer(line.chars().take(80).collect()),
    }
}

/// Whether a request whose outcome is unknown may be sent again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Repetition {
    Harmless,
    Forbidden,
}

impl Repetition {
    /// A change that depends on a version ends that version, so it cannot happen twice. One that depends on an absent
    /// file can: somebody may have deleted the file in between.
    fn of(command: &FileCommand) -> Self {
        match command {
            FileCommand::Put { terms, .. }
            | FileCommand::Delete { terms, .. }
            | FileCommand::Rename { terms, .. }
                if matches!(terms.expect, Some(Expect::Version(_))) =>
            {
                Self::Harmless
            }
            _ if command.is_change() => Self::Forbidden,
            _ => Self::Harmless,
        }
    }
}

/// Whether the connection is gone, and its handles with it.
fn is_broken(error: &FileError) -> bool {
    matches!(error, FileError::Unreachable(_))
        || matches!(
            error.code(),
            Some(Code::NoHandle | Code::Idle | Code::Stopping | Code::Unknown)
        )
}

/// What was written by a handle has no effect until the handle is closed.
fn not_changed(error: FileError) -> FileError {
    if error.is_unknown() {
        return FileError::Unreachable(io::Error::other(error.to_string()));
    }
    error
}

fn parse<T: DeserializeOwned>(json: &str) -> Result<T, FileError> {
    later::from_str(json).map_err(|error| FileError::Answer(error.to_string()))
}

fn index_of(answer: &str) -> Result<Index, FileError> {
    number_behind(answer, "index ").map(Index::new)
}

fn number_behind(answer: &str, word: &str) -> Result<u64, FileError> {
    let number = answer.strip_prefix(word).and_then(|number| number.parse().ok());
    number.ok_or_else(|| FileError::Answer(answer.chars().take(80).collect()))
}

fn opened(answer: &str) -> Result<Opened, FileError> {
    let numbers: Vec<u64> =
        answer.split(' ').take(4).filter_map(|word| word.parse().ok()).collect();
    let sha256 = answer.rsplit(' ').next().and_then(ContentId::parse_hex);
    match numbers.as_slice() {
        &[handle, size, version, index] => {
            let (version, index) = (Index::new(version), Index::new(index));
            Ok(Opened { handle, size, version, index, sha256 })
        }
        _ => Err(FileError::Answer(answer.chars().take(80).collect())),
    }
}

fn read_up_to(content: &mut dyn Read, most: usize) -> Result<Vec<u8>, FileError> {
    let mut data = Vec::new();
    content.take(wide(most)).read_to_end(&mut data).map_err(FileError::Local)?;
    Ok(data)
}

fn wide(count: usize) -> u64 {
    u64::try_from(count).unwrap_or(u64::MAX)
}
