//! The errors of the file client.

use std::fmt;
use std::io;

use crate::protocol::refusal::Code;

/// Why a request failed.
#[derive(Debug)]
pub enum FileError {
    /// No node answers; nothing was changed.
    Unreachable(io::Error),
    /// The node refused: nothing was changed, unless the code is `unknown`.
    Refused {
        /// The code, for programs.
        code: String,
        /// The explanation, for people.
        text: String,
    },
    /// The connection broke after a change was requested and before the answer came: the change may have been
    /// made.
    Unknown(io::Error),
    /// The answer cannot be parsed.
    Answer(String),
    /// The bytes that came are not those of the version.
    Damaged(String),
    /// The caller's reader or writer failed.
    Local(io::Error),
}

impl FileError {
    /// The code with which the node refused; `None` for other errors, and for a code of a later version.
    #[must_use]
    pub fn code(&self) -> Option<Code> {
        match self {
            Self::Refused { code, .. } => Code::from_word(code),
            _ => None,
        }
    }

    /// Whether the node refused with this code.
    #[must_use]
    pub fn has(&self, code: Code) -> bool {
        self.code() == Some(code)
    }

    /// Like [`FileError::has`], with the word of the protocol.
    #[must_use]
    pub fn is(&self, wanted: &str) -> bool {
        matches!(self, Self::Refused { code, .. } if code == wanted)
    }

    /// Whether a change may have been made in spite of the error.
    #[must_use]
    pub fn is_unknown(&self) -> bool {
        matches!(self, Self::Unknown(_) | Self::Answer(_))
            || self.has(Code::Unknown)
            || self.has(Code::Stopping)
    }

    /// Whether a retry may help and does no harm.
    pub(super) fn is_passing(&self) -> bool {
        matches!(self, Self::Unreachable(_))
            || matches!(self.code(), Some(Code::Busy | Code::Idle | Code::NoQuorum))
    }
}

impl fmt::Display for FileError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreachable(error) => write!(f, "cannot reach any host: {error}"),
            Self::Refused { code, text } => write!(f, "{text} ({code})"),
            Self::Unknown(error) => {
                write!(
                    f,
                    "the connection was lost ({error}): the change may have been made, so \
                     check before you retry"
                )
            }
            Self::Answer(text) => write!(f, "unexpected answer from the daemon: {text}"),
            Self::Damaged(text) => write!(f, "the received data is corrupt: {text}"),
            Self::Local(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for FileError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Unreachable(error) | Self::Unknown(error) | Self::Local(error) => Some(error),
            _ => None,
        }
    }
}
