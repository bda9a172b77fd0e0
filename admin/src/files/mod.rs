//! The file API: programs read and write files without going through the folder.
//!
//! | request | answer |
//! |---|---|
//! | `OPEN path r\|w\|rw\|a [create] [exclusive]` | `OK handle size version index sha256`; for a new file `0` and `-` |
//! | `READ handle offset length` | `OK n`, a newline and n bytes: at most [`READ_BYTES_MAX`], fewer only at the end |
//! | `WRITE handle offset length`, a newline and that many raw bytes | `OK size`: the new size of the file |
//! | `CLOSE handle [if-version N\|absent] [token N]` | `OK index N`: all writes became one change, made by this entry |
//! | `STAT path` | `OK {json}`: an [`EntryAnswer`] |
//! | `LIST [path] [after NAME]` | `OK {json}`: a page of a directory, a [`Listing`] |
//! | `PUT path length [if-version N\|absent] [token N]`, a newline and that many raw bytes | `OK index N` |
//! | `DELETE path`, `MKDIR path`, `RENAME path path`, each with `[if-version N\|absent] [token N]` | `OK index N` |
//! | `HISTORY [path] [before KEY]` | `OK {json}`: the versions displaced at or below a path, a [`HistoryPage`] |
//! | `TXN {json}` | `OK index N`: all of it or nothing, see [`txn`] |
//! | `LOCK path TTL [renew N]`, `UNLOCK path N` | `OK token N`, `OK index N` |
//! | `LOCKS` | `OK [json]`: a [`LockReport`] for each lock, the oldest first |
//! | `WATCH [path] [from N]` | `OK {"upto":N}`, then lines of JSON without end, each a [`WatchLine`] |
//! | `LOCAL` before `OPEN`, `STAT`, `LIST` or `HISTORY` | the same from this node's own state, at once; it may be old |
//!
//! [`past`] has the requests about the exact past.
//!
//! **Reads** return what the log has, not what programs wrote to this folder a moment ago: `FLUSH` first for
//! that. A majority confirms that the answer is current. `OPEN` fixes a version, and every `READ` returns the
//! bytes of that version, whatever happens to the file. Every answer names a log index as of which it holds, so
//! that the answers of all nodes can be put in one order.
//!
//! **Handles** belong to a connection, which stays open while it has one. They end with it, and what was
//! written and not closed is lost. `w` starts with an empty file, `rw` and `a` start with the current content,
//! and `a` writes at the end, whatever the offset. After `exclusive`, `CLOSE` fails with `ERROR conflict` if
//! the file has changed since `OPEN`.
//!
//! **A refused request** whose raw bytes were not read ends the connection: the bytes would be mistaken for
//! requests.
//!
//! **Words** are separated by spaces. A path with spaces stands between `"`, or has `\x20` for each. The other
//! escapes are those of all paths, see [`path_text`](crate::text::path_text). The folder itself is `.`.

pub mod client;
mod parse;
pub mod past;
mod refused;
mod report;
mod session;
pub mod txn;
mod words;

use std::fmt;
use std::time::Duration;

use pickbox_raft_core::ids::Index;
use pickbox_types::files::{Check, Expect, Step, Transaction};
use pickbox_types::history_rows::HistoryKey;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::past::PastQuery;
use pickbox_types::requests::Freshness;

use crate::protocol::arguments::parse_number;

pub(crate) use parse::parse;
pub use report::{
    Ended, EntryAnswer, EntryReport, HistoryPage, Listing, LockReport, NamedEntry, PastReport,
    WatchLine, WatchedChange,
};
pub(crate) use session::{FileSession, Next};
use words::{name_word, word};

/// Most bytes in one answer to `READ`.
pub const READ_BYTES_MAX: usize = 64 * 1024;
/// Most handles of one connection.
pub const HANDLES_MAX: usize = 64;
/// Most handles of all connections together.
pub const HANDLES_OF_ALL_MAX: usize = 4096;
/// Most lock tokens in one request.
pub const TOKENS_MAX: usize = 16;

/// How a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// To read the current version.
    Read,
    /// To write new content from the start.
    Write,
    /// To change the current content.
    Update,
    /// To append to the current content.
    Append,
}

impl Mode {
    fn as_str(self) -> &'static str {
        match self {
            Self::Read => "r",
            Self::Write => "w",
            Self::Update => "rw",
            Self::Append => "a",
        }
    }
}

/// The conditions of a change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Terms {
    /// What must be at its path; for `RENAME`, at the first path.
    pub expect: Option<Expect>,
    /// The tokens of the locks that the client holds.
    pub tokens: Vec<Index>,
}

/// A request of the file API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FileCommand {
    /// `OPEN`.
    Open {
        /// The file.
        path: RelPath,
        /// What it is opened for.
        mode: Mode,
        /// Whether the file is created if it does not exist.
        create: bool,
        /// Whether `CLOSE` fails if the file has changed.
        exclusive: bool,
        /// Whether a majority must confirm the version.
        freshness: Freshness,
    },
    /// `READ`.
    Read {
        /// The handle.
        handle: u64,
        /// Where to begin.
        offset: u64,
        /// Most bytes to read.
        length: u64,
    },
    /// `WRITE`; the bytes follow.
    Write {
        /// The handle.
        handle: u64,
        /// Where the first byte goes.
        offset: u64,
        /// How many bytes follow.
        length: u64,
    },
    /// `CLOSE`.
    Close {
        /// The handle.
        handle: u64,
        /// The conditions. A version named here replaces the one of an `exclusive` `OPEN`.
        terms: Terms,
        /// The permission bits of a new file.
        mode: Option<u16>,
    },
    /// `STAT`.
    Stat {
        /// The path.
        path: RelPath,
        /// Whether a majority must confirm the answer.
        freshness: Freshness,
    },
    /// `LIST`.
    List {
        /// The directory.
        path: RelPath,
        /// The last name of the page before.
        after: Option<Name>,
        /// Whether a majority must confirm the answer.
        freshness: Freshness,
    },
    /// `HISTORY`.
    History {
        /// This path and all below it.
        below: RelPath,
        /// The `next` of the page before.
        before: Option<HistoryKey>,
        /// Whether a majority must confirm the answer.
        freshness: Freshness,
    },
    /// `PUT`; the bytes follow.
    Put {
        /// The file.
        path: RelPath,
        /// How many bytes follow.
        length: u64,
        /// The conditions.
        terms: Terms,
        /// The permission bits of a new file.
        mode: Option<u16>,
    },
    /// `DELETE`.
    Delete {
        /// The path.
        path: RelPath,
        /// The conditions.
        terms: Terms,
    },
    /// `MKDIR`.
    MakeDirectory {
        /// The path.
        path: RelPath,
        /// The conditions.
        terms: Terms,
    },
    /// `RENAME`.
    Rename {
        /// The old path.
        from: RelPath,
        /// The new path.
        to: RelPath,
        /// The conditions.
        terms: Terms,
    },
    /// `TXN`.
    Transact(Transaction),
    /// `LOCK`.
    Lock {
        /// This path and all below it.
        path: RelPath,
        /// How long it lasts.
        ttl: Duration,
        /// The token of the lock to renew, if any.
        renew: Option<Index>,
    },
    /// `LOCKS`.
    Locks,
    /// `UNLOCK`.
    Unlock {
        /// The path of the lock.
        path: RelPath,
        /// The token of the lock.
        token: Index,
    },
    /// `ONCE`.
    Once {
        /// The key of the job.
        key: Vec<u8>,
        /// How long it stays taken.
        ttl: Duration,
        /// The client's random number, with which it may ask again.
        ticket: u64,
    },
    /// `WATCH`.
    Watch {
        /// This path and all below it.
        below: RelPath,
        /// Only changes of later entries are reported; `None`: from now on.
        after: Option<Index>,
    },
    /// `MOMENT`, `TREE`, `CHANGES`, `CONTENT` or `SNAPSHOT`.
    Past {
        /// The request.
        query: PastQuery,
        /// Whether a majority must confirm the answer.
        freshness: Freshness,
    },
}

impl FileCommand {
    /// The request word, for the audit.
    pub(crate) fn word(&self) -> &'static str {
        match self {
            Self::Open { .. } => "OPEN",
            Self::Read { .. } => "READ",
            Self::Write { .. } => "WRITE",
            Self::Close { .. } => "CLOSE",
            Self::Stat { .. } => "STAT",
            Self::List { .. } => "LIST",
            Self::History { .. } => "HISTORY",
            Self::Put { .. } => "PUT",
            Self::Delete { .. } => "DELETE",
            Self::MakeDirectory { .. } => "MKDIR",
            Self::Rename { .. } => "RENAME",
            Self::Transact(_) => "TXN",
            Self::Lock { .. } => "LOCK",
            Self::Locks => "LOCKS",
            Self::Unlock { .. } => "UNLOCK",
            Self::Once { .. } => "ONCE",
            Self::Watch { .. } => "WATCH",
            Self::Past { query, .. } => past::word(query),
        }
    }

    /// How many raw bytes follow the line.
    pub(crate) fn content_length(&self) -> Option<u64> {
        match self {
            Self::Write { length, .. } | Self::Put { length, .. } => Some(*length),
            _ => None,
        }
    }

    /// Whether the read-only right is enough for it.
    pub(crate) fn only_reads(&self) -> bool {
        match self {
            Self::Open { mode, .. } => *mode == Mode::Read,
            // `CLOSE` changes something only through a handle that was opened for writing.
            Self::Close { .. }
            | Self::Read { .. }
            | Self::Stat { .. }
            | Self::List { .. }
            | Self::History { .. }
            | Self::Watch { .. } => true,
            Self::Write { .. }
            | Self::Put { .. }
            | Self::Delete { .. }
            | Self::MakeDirectory { .. }
            | Self::Rename { .. }
            | Self::Transact(_)
            | Self::Lock { .. }
            | Self::Once { .. }
            // It shows the tokens.
            | Self::Locks
            | Self::Unlock { .. } => false,
            Self::Past { query, .. } => !query.is_change(),
        }
    }

    /// Whether it changes what others see. (What is written has no effect until `CLOSE`.)
    pub(crate) fn is_change(&self) -> bool {
        match self {
            Self::Open { .. }
            | Self::Read { .. }
            | Self::Write { .. }
            | Self::Stat { .. }
            | Self::List { .. }
            | Self::History { .. }
            | Self::Locks
            | Self::Watch { .. } => false,
            Self::Close { .. }
            | Self::Put { .. }
            | Self::Delete { .. }
            | Self::MakeDirectory { .. }
            | Self::Rename { .. }
            | Self::Transact(_)
            | Self::Lock { .. }
            | Self::Once { .. }
            | Self::Unlock { .. } => true,
            Self::Past { query, .. } => query.is_change(),
        }
    }
}

impl Terms {
    /// A transaction of one step at `path`.
    pub(crate) fn transaction(self, path: RelPath, step: Step) -> Transaction {
        let Self { expect, tokens } = self;
        let checks = expect.map(|expect| Check { path, expect }).into_iter().collect();
        Transaction { checks, steps: vec![step], tokens }
    }
}

/// The conditions as they stand at the end of a line.
impl fmt::Display for Terms {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.expect {
            None => {}
            Some(Expect::Absent) => f.write_str(" if-version absent")?,
            Some(Expect::Version(index)) => write!(f, " if-version {index}")?,
        }
        self.tokens.iter().try_for_each(|token| write!(f, " token {token}"))
    }
}

/// A position in the history, as `HISTORY` writes it.
fn key_words(HistoryKey { index, ordinal }: HistoryKey) -> String {
    format!("{index}.{ordinal}")
}

/// Parses a position in the history.
fn parse_key(text: &str) -> Option<HistoryKey> {
    let (index, ordinal) = text.split_once('.')?;
    let number = |text: &str| parse_number(text.as_bytes());
    let (index, ordinal) = (Index::new(number(index)?), u32::try_from(number(ordinal)?).ok()?);
    Some(HistoryKey { index, ordinal })
}

/// Permission bits as they stand at the end of a line.
fn mode_words(mode: Option<u16>) -> String {
    mode.map_or(String::new(), |mode| format!(" mode {mode:03o}"))
}

/// Parses permission bits in octal digits, as chmod(1) takes them.
fn parse_mode(word: &[u8]) -> Option<u16> {
    let text = std::str::from_utf8(word).ok()?;
    let is_octal = text.bytes().all(|digit| digit.is_ascii_digit());
    u16::from_str_radix(text, 8).ok().filter(|mode| is_octal && *mode <= 0o777)
}

/// The request line, without its newline.
impl fmt::Display for FileCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Self::Open { freshness: Freshness::Local, .. }
        | Self::Stat { freshness: Freshness::Local, .. }
        | Self::List { freshness: Freshness::Local, .. }
        | Self::Past { freshness: Freshness::Local, .. }
        | Self::History { freshness: Freshness::Local, .. } = self
        {
            f.write_str("LOCAL ")?;
        }
        f.write_str(self.word())?;
        match self {
            Self::Open { path, mode, create, exclusive, .. } => {
                write!(f, " {} {}", word(path), mode.as_str())?;
                f.write_str(if *create { " create" } else { "" })?;
                f.write_str(if *exclusive { " exclusive" } else { "" })
            }
            Self::Read { handle, offset, length } | Self::Write { handle, offset, length } => {
                write!(f, " {handle} {offset} {length}")
            }
            Self::Close { handle, terms, mode } => {
                write!(f, " {handle}{terms}{}", mode_words(*mode))
            }
            Self::Stat { path, .. } => write!(f, " {}", word(path)),
            Self::List { path, after, .. } => {
                write!(f, " {}", word(path))?;
                after.iter().try_for_each(|name| write!(f, " after {}", name_word(name)))
            }
            Self::History { below, before, .. } => {
                write!(f, " {}", word(below))?;
                let keys = before.iter();
                keys.copied().try_for_each(|key| write!(f, " before {}", key_words(key)))
            }
            Self::Put { path, length, terms, mode } => {
                write!(f, " {} {length}{terms}{}", word(path), mode_words(*mode))
            }
            Self::Delete { path, terms } | Self::MakeDirectory { path, terms } => {
                write!(f, " {}{terms}", word(path))
            }
            Self::Rename { from, to, terms } => write!(f, " {} {}{terms}", word(from), word(to)),
            Self::Transact(transaction) => write!(f, " {}", txn::to_json(transaction)),
            Self::Lock { path, ttl, renew } => {
                write!(f, " {} {}s", word(path), ttl.as_secs())?;
                renew.iter().try_for_each(|token| write!(f, " renew {token}"))
            }
            Self::Locks => Ok(()),
            Self::Unlock { path, token } => write!(f, " {} {token}", word(path)),
            Self::Once { key, ttl, .. } if ttl.is_zero() => write!(f, " {}", words::text_word(key)),
            Self::Once { key, ttl, ticket } => {
                write!(f, " {} {}s {ticket}", words::text_word(key), ttl.as_secs())
            }
            Self::Past { query, .. } => past::arguments(query, f),
            Self::Watch { below, after } => {
                write!(f, " {}", word(below))?;
                after.iter().try_for_each(|index| write!(f, " from {index}"))
            }
        }
    }
}
