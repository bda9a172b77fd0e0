//! A node's answer to a guest's request: `kind u8 | length u16 LE | text`.

use std::io::{self, ErrorKind, Read};

/// Longest text.
const TEXT_BYTES_MAX: usize = 1024;

/// Whether a guest is let in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Admission {
    Welcome,
    /// No node will let it in.
    Refused(String),
    /// Another node or a later attempt may.
    Later(String),
}

impl Admission {
    pub(super) fn encode(&self) -> Vec<u8> {
        let (kind, text) = match self {
            Self::Welcome => (0, ""),
            Self::Refused(text) => (1, text.as_str()),
            Self::Later(text) => (2, text.as_str()),
        };
        let text = text.get(..text.floor_char_boundary(TEXT_BYTES_MAX)).unwrap_or_default();
        let length = u16::try_from(text.len()).unwrap_or_default().to_le_bytes();
        [&[kind], &length[..], text.as_bytes()].concat()
    }

    pub(super) fn read(from: &mut impl Read) -> io::Result<Self> {
        let malformed = || io::Error::new(ErrorKind::InvalidData, "malformed answer");
        let mut head = [0; 3];
        from.read_exact(&mut head)?;
        let [kind, length @ ..] = head;
        let length = usize::from(u16::from_le_bytes(length));
        if length > TEXT_BYTES_MAX {
            return Err(malformed());
        }
        let mut text = vec![0; length];
        from.read_exact(&mut text)?;
        // The text is shown in a terminal.
        let text = String::from_utf8_lossy(&text).replace(char::is_control, " ");
        match kind {
            0 => Ok(Self::Welcome),
            1 => Ok(Self::Refused(text)),
            2 => Ok(Self::Later(text)),
            _ => Err(malformed()),
        }
    }
}
