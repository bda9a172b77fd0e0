//! Names and paths: raw bytes as Linux has them, checked when they are made or decoded.

use std::borrow::Borrow;
use std::fmt::{self, Display as _};

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use unicode_properties::{GeneralCategoryGroup, UnicodeGeneralCategory as _};

use crate::advice;
use crate::short_bytes::ShortBytes;

/// Longest name of one directory entry in bytes (`NAME_MAX`, limits.h).
pub const NAME_BYTES_MAX: usize = 255;
/// Longest path below the folder in bytes (`PATH_MAX` less room for the folder's own path).
pub const PATH_BYTES_MAX: usize = 4095;
/// How deep a path can be: each level takes two bytes at least.
pub const DEPTH_MAX: usize = PATH_BYTES_MAX / 2 + 1;

/// Why bytes are not a valid name or path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NameError {
    /// No bytes.
    Empty,
    /// Over [`NAME_BYTES_MAX`] or [`PATH_BYTES_MAX`].
    TooLong,
    /// `.` or `..`.
    Dots,
    /// A slash in a name, or one at the start of a path, or two together.
    Slash,
    /// A zero byte.
    Zero,
}

impl fmt::Display for NameError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Empty => "a name is empty",
            Self::TooLong => "a name or path is too long",
            Self::Dots => "a name is '.' or '..'",
            Self::Slash => {
                "a name contains a slash, or a path has a leading, trailing or double slash"
            }
            Self::Zero => "a name contains a zero byte",
        })
    }
}

impl std::error::Error for NameError {}

/// Whether a character outside ASCII is safe to print: a letter, combining mark, number, punctuation mark or symbol.
/// Controls, marks of direction, unusual spaces and unassigned characters are not.
///
/// `str::escape_debug` cannot decide this, because it also escapes combining marks. Thai and Hindi are written
/// with them, and so are the accents of names that come from macOS.
fn is_printable_beyond_ascii(char: char) -> bool {
    !char.is_ascii()
        && !matches!(
            char.general_category_group(),
            GeneralCategoryGroup::Other | GeneralCategoryGroup::Separator
        )
}

/// Escapes text for a terminal as Rust does in a string literal, but leaves combining marks as they are.
#[must_use]
pub fn escape_text(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for char in text.chars() {
        if is_printable_beyond_ascii(char) {
            escaped.push(char);
        } else {
            escaped.extend(char.escape_debug());
        }
    }
    escaped
}

/// Writes text as it is. Control characters, other characters that a terminal or log could misread,
/// and invalid UTF-8 become `\xNN`. So does a backtick that would make the name look like [advice].
fn write_shown(bytes: &[u8], f: &mut fmt::Formatter<'_>) -> fmt::Result {
    for chunk in bytes.utf8_chunks() {
        for (at, char) in chunk.valid().char_indices() {
            if chunk.valid().get(at..).is_some_and(advice::starts_command) {
                f.write_str(advice::INERT_BACKTICK)?;
                continue;
            }
            let mut buffer = [0; 4];
            let text = char.encode_utf8(&mut buffer);
            if is_printable_beyond_ascii(char) {
                f.write_str(text)?;
            } else {
                text.as_bytes().escape_ascii().fmt(f)?;
            }
        }
        chunk.invalid().escape_ascii().fmt(f)?;
    }
    Ok(())
}

/// The name of one directory entry: 1-255 bytes, no slash, no zero byte, not `.` or `..`. Clones are cheap.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Name(ShortBytes);

impl Name {
    /// Checks bytes.
    ///
    /// # Errors
    /// When they are not a valid name.
    pub fn new(bytes: impl AsRef<[u8]>) -> Result<Self, NameError> {
        let bytes = bytes.as_ref();
        check_name(bytes)?;
        Ok(Self(bytes.into()))
    }

    /// The bytes, checked once more before a system call, which trusts no caller.
    ///
    /// # Errors
    /// When they are no name after all.
    pub fn checked(&self) -> Result<&[u8], NameError> {
        check_name(&self.0)?;
        Ok(&self.0)
    }

    /// A name without a check.
    #[cfg(any(test, feature = "testing"))]
    #[must_use]
    pub fn forged(bytes: &[u8]) -> Self {
        Self(bytes.into())
    }

    /// A name that the program makes for its own directories.
    ///
    /// # Panics
    /// When the name is not valid: that is a mistake in the program.
    #[must_use]
    pub fn made(text: String) -> Self {
        let bytes = text.into_bytes();
        assert!(check_name(&bytes).is_ok(), "a name of our own making is a name");
        Self(bytes.as_slice().into())
    }

    /// The raw bytes.
    #[must_use]
    #[inline]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

fn check_name(bytes: &[u8]) -> Result<(), NameError> {
    match bytes {
        [] => Err(NameError::Empty),
        b"." | b".." => Err(NameError::Dots),
        _ if bytes.len() > NAME_BYTES_MAX => Err(NameError::TooLong),
        _ if bytes.contains(&b'/') => Err(NameError::Slash),
        _ if bytes.contains(&0) => Err(NameError::Zero),
        _ => Ok(()),
    }
}

impl Serialize for Name {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        crate::bytes::serialize(&self.0, serializer)
    }
}

impl<'de> Deserialize<'de> for Name {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let bytes = ShortBytes::deserialize(deserializer)?;
        check_name(&bytes).map_err(D::Error::custom)?;
        Ok(Self(bytes))
    }
}

impl TryFrom<Vec<u8>> for Name {
    type Error = NameError;
    fn try_from(bytes: Vec<u8>) -> Result<Self, NameError> {
        Self::new(bytes)
    }
}

impl From<Name> for Vec<u8> {
    fn from(name: Name) -> Self {
        name.0.to_vec()
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_shown(&self.0, f)
    }
}

impl fmt::Debug for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{self}\"")
    }
}

/// A path below the folder: names joined by single slashes; empty is the folder itself.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RelPath(Vec<u8>);

impl RelPath {
    /// The longest path that all of these are at or below.
    pub fn common_to<'a>(paths: impl IntoIterator<Item = &'a Self>) -> Self {
        let mut paths = paths.into_iter();
        let mut common = paths.next().cloned().unwrap_or_default();
        for path in paths {
            while !path.is_within(&common)
                && let Some((above, _)) = common.split()
            {
                common = above;
            }
        }
        common
    }

    /// The folder itself.
    #[must_use]
    pub const fn root() -> Self {
        Self(Vec::new())
    }

    /// Checks bytes; each part must be a [`Name`].
    ///
    /// # Errors
    /// When a part is not a valid name, or the whole is too long.
    pub fn new(bytes: impl Into<Vec<u8>>) -> Result<Self, NameError> {
        let bytes = bytes.into();
        check_path(&bytes)?;
        Ok(Self(bytes))
    }

    /// The bytes, checked once more before a system call. A path that was joined there may be
    /// longer than one of the log.
    ///
    /// # Errors
    /// When a part is no name after all.
    pub fn checked(&self) -> Result<&[u8], NameError> {
        check_parts(&self.0)?;
        Ok(&self.0)
    }

    /// A path without a check.
    #[cfg(any(test, feature = "testing"))]
    #[must_use]
    pub fn forged(bytes: &[u8]) -> Self {
        Self(bytes.to_vec())
    }

    /// Whether this is the folder itself.
    #[must_use]
    pub fn is_root(&self) -> bool {
        self.0.is_empty()
    }

    /// The raw bytes.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// The entry `name` below this directory.
    #[must_use]
    pub fn join(&self, name: &Name) -> Self {
        let mut bytes = Vec::with_capacity(self.0.len() + 1 + name.0.len());
        bytes.extend_from_slice(&self.0);
        if !bytes.is_empty() {
            bytes.push(b'/');
        }
        bytes.extend_from_slice(name.as_bytes());
        Self(bytes)
    }

    /// The path that these names lead to from this directory.
    #[must_use]
    pub fn join_all(mut self, names: impl IntoIterator<Item = impl Borrow<Name>>) -> Self {
        for name in names {
            if !self.is_root() {
                self.0.push(b'/');
            }
            self.0.extend_from_slice(name.borrow().as_bytes());
        }
        self
    }

    /// The directory that holds this entry, and its name there; `None` for the folder itself.
    #[must_use]
    pub fn split(&self) -> Option<(Self, Name)> {
        if self.is_root() {
            return None;
        }
        let cut = self.0.iter().rposition(|&byte| byte == b'/');
        let (parent, name) = match cut {
            Some(at) => (self.0.get(..at)?.to_vec(), self.0.get(at + 1..)?),
            None => (Vec::new(), self.0.as_slice()),
        };
        Some((Self(parent), Name(name.into())))
    }

    /// The names from the top down.
    pub fn names(&self) -> impl DoubleEndedIterator<Item = Name> + '_ {
        self.0
            .split(|&byte| byte == b'/')
            .filter(|part| !part.is_empty())
            .map(|part| Name(part.into()))
    }

    /// This path after `from`, which is this path or a directory above it, was renamed to `to`.
    #[must_use]
    pub fn rebased(&self, from: &Self, to: &Self) -> Option<Self> {
        let rest = self.0.strip_prefix(from.0.as_slice()).filter(|_| self.is_within(from))?;
        let parts = rest.split(|&byte| byte == b'/').filter(|part| !part.is_empty());
        Some(to.clone().join_all(parts.map(|part| Name(part.into()))))
    }

    /// Whether this is `other` or lies below it.
    #[must_use]
    pub fn is_within(&self, other: &Self) -> bool {
        match self.0.strip_prefix(other.0.as_slice()) {
            Some(rest) => other.is_root() || rest.is_empty() || rest.first() == Some(&b'/'),
            None => false,
        }
    }

    /// Whether one of the two paths is the other, or lies below it.
    #[must_use]
    pub fn overlaps(&self, other: &Self) -> bool {
        self.is_within(other) || other.is_within(self)
    }
}

fn check_path(bytes: &[u8]) -> Result<(), NameError> {
    if bytes.len() > PATH_BYTES_MAX { Err(NameError::TooLong) } else { check_parts(bytes) }
}

fn check_parts(bytes: &[u8]) -> Result<(), NameError> {
    if bytes.is_empty() {
        return Ok(());
    }
    bytes.split(|&byte| byte == b'/').try_for_each(|part| match check_name(part) {
        Err(NameError::Empty) => Err(NameError::Slash),
        other => other,
    })
}

impl Serialize for RelPath {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        crate::bytes::serialize(&self.0, serializer)
    }
}

impl<'de> Deserialize<'de> for RelPath {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::new(crate::bytes::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}

impl TryFrom<Vec<u8>> for RelPath {
    type Error = NameError;
    fn try_from(bytes: Vec<u8>) -> Result<Self, NameError> {
        Self::new(bytes)
    }
}

impl From<RelPath> for Vec<u8> {
    fn from(path: RelPath) -> Self {
        path.0
    }
}

impl fmt::Display for RelPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_shown(&self.0, f)
    }
}

impl fmt::Debug for RelPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{self}\"")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hostile_names_are_no_names() {
        for bad in [&b""[..], b".", b"..", b"a/b", b"a\0b", &[b'x'; 256]] {
            assert!(Name::new(bad).is_err(), "{bad:?}");
        }
        assert!(Name::new(&[0xff, b'\n', b' '][..]).is_ok(), "any other bytes are a name");
    }

    #[test]
    fn text_is_shown_as_text_and_nothing_else_is() {
        let shown = |text: &[u8]| Name::new(text).unwrap().to_string();
        for text in ["größe.txt", "re\u{301}sume\u{301}", "日本 語", "हिन्दी", "ที่นี่", "a'b"]
        {
            let wanted = text.replace('\'', "\\'");
            assert_eq!(shown(text.as_bytes()), wanted);
        }
        assert_eq!(shown(b"caf\xe9\n"), "caf\\xe9\\n");
        assert_eq!(shown("a\u{202e}b\u{9b}".as_bytes()), "a\\xe2\\x80\\xaeb\\xc2\\x9b");
    }

    #[test]
    fn escaped_text_keeps_its_combining_marks() {
        assert_eq!(escape_text("re\u{301}sume\u{301} ที่นี่"), "re\u{301}sume\u{301} ที่นี่");
        assert_eq!(escape_text("a\n\u{1b}\u{202e}\u{a0}'"), r"a\n\u{1b}\u{202e}\u{a0}\'");
    }

    #[test]
    fn paths_are_names_joined() {
        for bad in [&b"/a"[..], b"a/", b"a//b", b"a/../b", b"./a"] {
            assert!(RelPath::new(bad).is_err(), "{bad:?}");
        }
        let path = RelPath::new(&b"a/b/c"[..]).unwrap();
        let (parent, name) = path.split().unwrap();
        assert_eq!((parent.as_bytes(), name.as_bytes()), (&b"a/b"[..], &b"c"[..]));
        assert_eq!(parent.join(&name), path);
        assert!(path.is_within(&parent) && path.is_within(&RelPath::root()));
        assert!(!RelPath::new(&b"a/bc"[..]).unwrap().is_within(&parent));
    }
}
