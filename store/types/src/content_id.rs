//! The identity of file content: the SHA-256 of the whole file, as `sha256sum` prints it, or for a version that
//! has travelled as a patch the root of its [tree](crate::block_tree). So equal bytes can have two ids.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::hasher::{ContentCheck, Hasher};

/// Content up to this many bytes travels inside the log entry.
pub const INLINE_BYTES_MAX: u64 = 32 * 1024;

/// SHA-256 of a whole file, unless it [is a tree](Self::is_tree).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ContentId(pub [u8; 32]);

impl ContentId {
    /// The id for these bytes as a new content. To ask whether they are a known one, use [`Self::names`].
    #[must_use]
    pub fn of(bytes: &[u8]) -> Self {
        let mut hasher = Hasher::default();
        hasher.update(bytes);
        hasher.finish().into_id()
    }

    /// Whether it is the root of a [tree](crate::block_tree).
    #[must_use]
    pub fn is_tree(self) -> bool {
        self.0.ends_with(&crate::block_tree::TAG)
    }

    /// What `sha256sum` prints for the content, if this id tells.
    #[must_use]
    pub fn sha256(self) -> Option<String> {
        (!self.is_tree()).then(|| self.to_string())
    }

    /// Whether these bytes are this content.
    #[must_use]
    pub fn names(self, bytes: &[u8]) -> bool {
        let mut check = ContentCheck::new(self);
        check.update(bytes);
        check.finish().is_ok()
    }

    /// The id of these bytes that is of the same kind as this one.
    #[must_use]
    pub fn alike(self, bytes: &[u8]) -> Self {
        let mut hasher = Hasher::like(self);
        hasher.update(bytes);
        hasher.finish().into_id()
    }

    /// Reads 64 hexadecimal digits.
    #[must_use]
    pub fn parse_hex(text: &str) -> Option<Self> {
        let (pairs, rest) = text.as_bytes().as_chunks::<2>();
        if pairs.len() != 32 || !rest.is_empty() {
            return None;
        }
        let mut id = [0; 32];
        for (byte, pair) in id.iter_mut().zip(pairs) {
            let digit = |c: u8| char::from(c).to_digit(16).and_then(|d| u8::try_from(d).ok());
            *byte = digit(pair[0])? << 4 | digit(pair[1])?;
        }
        Some(Self(id))
    }
}

impl fmt::Display for ContentId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Each placed file needs several names with a hash: two numbers are quicker to format than 32.
        let (halves, _) = self.0.as_chunks();
        halves.iter().try_for_each(|half| write!(f, "{:032x}", u128::from_be_bytes(*half)))
    }
}

impl fmt::Debug for ContentId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().take(4).try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_what_sha256sum_prints() {
        let id = ContentId::of(b"abc");
        let text = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
        assert_eq!(id.to_string(), text);
        assert_eq!(ContentId([0; 32]).to_string(), "0".repeat(64));
        assert_eq!(ContentId::parse_hex(text), Some(id));
        assert_eq!(ContentId::parse_hex(&text[1..]), None);
        assert_eq!(ContentId::parse_hex(&format!("{}g", &text[1..])), None);
    }
}
