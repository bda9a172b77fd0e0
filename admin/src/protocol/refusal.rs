//! Refused requests: a code for programs and a text for people.

use std::fmt;

/// Why a request was refused, for programs. People read the text of the [`Refusal`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Code {
    /// The line is not a valid request.
    BadRequest,
    /// No such command.
    UnknownCommand,
    /// The client has no right to do that; nothing was done.
    Denied,
    /// The line is over the limit.
    TooLong,
    /// The answer or the content is over a limit.
    TooLarge,
    /// The data do not match the given hash.
    HashMismatch,
    /// A limit is reached: try again later.
    Busy,
    /// The client sent nothing for too long.
    Idle,
    /// The disk of this node is full; nothing was done.
    NoSpace,
    /// No leader, or no majority can be reached; nothing was done.
    NoQuorum,
    /// The outcome is unknown: the change may still happen. Check before trying again.
    Unknown,
    /// A line of `.pickboxignore` ignores the path; nothing was done.
    Ignored,
    /// No such file, version, content or member.
    NotFound,
    /// The file or setting has changed since the client read it; nothing was done.
    Changed,
    /// A path does not have the state that the client expects; nothing was done.
    Conflict,
    /// Another client holds a lock on the path; nothing was done.
    Locked,
    /// The lock has expired or was released.
    NoLock,
    /// Only another node may change that path.
    NotWriter,
    /// There is no such handle, or the data written through it are lost.
    NoHandle,
    /// The path is a symlink, not a file.
    NotAFile,
    /// The changes since that index are no longer recorded.
    Compacted,
    /// The request matches several things; nothing was done.
    Several,
    /// The content of that version is on other nodes only, or lost.
    Gone,
    /// The path leads through a file or a symlink, or a directory is in the way.
    NotADirectory,
    /// The path is a directory.
    IsADirectory,
    /// The name or the address belongs to another member.
    Taken,
    /// A node of that name is connected.
    Connected,
    /// The maximum number is reached.
    TooMany,
    /// Another membership change is in progress.
    InProgress,
    /// Too few voters of the new configuration can be reached; nothing was changed.
    TooFew,
    /// The last voter cannot be removed.
    LastVoter,
    /// Only another voter can become leader, and there is none of that name.
    NotAVoter,
    /// The new leader did not take over in time.
    TimedOut,
    /// Only a part could be done; the text names the rest.
    Partial,
    /// The named node needs a manual step first.
    Blocked,
    /// A required node cannot be reached.
    Unreachable,
    /// The node is starting.
    Starting,
    /// The node is stopping.
    Stopping,
    /// This build cannot do that.
    Unsupported,
}

/// Defines both directions from one list, which the compiler checks for completeness.
macro_rules! words {
    ($($code:ident = $word:literal,)*) => {
        impl Code {
            /// The code that this word of an answer names; `None` if only a later version has it.
            #[must_use]
            pub fn from_word(word: &str) -> Option<Self> {
                match word {
                    $($word => Some(Self::$code),)*
                    _ => None,
                }
            }
        }

        impl fmt::Display for Code {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(match self {
                    $(Self::$code => $word,)*
                })
            }
        }
    };
}

words! {
    BadRequest = "bad-request",
    UnknownCommand = "unknown-command",
    Denied = "denied",
    TooLong = "too-long",
    TooLarge = "too-large",
    HashMismatch = "hash-mismatch",
    Busy = "busy",
    Idle = "idle",
    NoSpace = "no-space",
    NoQuorum = "no-quorum",
    Unknown = "unknown",
    Ignored = "ignored",
    NotFound = "not-found",
    Changed = "changed",
    Conflict = "conflict",
    Locked = "locked",
    NoLock = "no-lock",
    NotWriter = "not-writer",
    NoHandle = "no-handle",
    NotAFile = "not-a-file",
    Compacted = "compacted",
    Several = "several",
    Gone = "gone",
    NotADirectory = "not-a-directory",
    IsADirectory = "is-a-directory",
    Taken = "taken",
    Connected = "connected",
    TooMany = "too-many",
    InProgress = "in-progress",
    TooFew = "too-few",
    LastVoter = "last-voter",
    NotAVoter = "not-a-voter",
    TimedOut = "timed-out",
    Partial = "partial",
    Blocked = "blocked",
    Unreachable = "unreachable",
    Starting = "starting",
    Stopping = "stopping",
    Unsupported = "unsupported",
}

/// A request that was not carried out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// For programs.
    pub code: Code,
    /// For people: what, why, and what to do where that is known. One line.
    pub text: String,
}

impl Refusal {
    /// A refusal with this text.
    pub fn new(code: Code, text: impl Into<String>) -> Self {
        Self { code, text: text.into() }
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.code, self.text)
    }
}

impl std::error::Error for Refusal {}

/// A refusal of an invalid request.
pub(crate) fn bad(text: impl Into<String>) -> Refusal {
    Refusal::new(Code::BadRequest, text)
}
