//! Paths as text, in request lines and in JSON. Names of files are bytes.
//!
//! In a line a path is written as it is, with `\xNN`, `\n`, `\t`, `\r`, `\\`, `\'` and `\"` for bytes that a
//! line cannot have; answers in text do the same. Requests of the [file API](crate::files) have several words:
//! there a path with spaces stands between `"`.
//!
//! In JSON a path is a string: valid UTF-8 as it is, and any other byte as U+0000 and two hex digits
//! (`"caf\u0000e9"`). That is unambiguous, since no path has a zero byte.

use pickbox_types::json_path;
pub(crate) use pickbox_types::json_path::hex_byte;
use pickbox_types::name::{NameError, RelPath};

/// Why a text is not a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PathTextError {
    /// A backslash, or in JSON U+0000, is not followed by what must follow it.
    Escape,
    /// The bytes are not a path below the folder.
    Path(NameError),
}

impl std::fmt::Display for PathTextError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Escape => f.write_str(
                "the path has an invalid escape sequence (write a backslash as two backslashes)",
            ),
            Self::Path(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for PathTextError {}

impl From<NameError> for PathTextError {
    fn from(error: NameError) -> Self {
        Self::Path(error)
    }
}

/// Parses a path in a line.
///
/// # Errors
/// On an unknown escape and on bytes that are no path.
pub fn from_line(text: &[u8]) -> Result<RelPath, PathTextError> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text;
    while let Some((&first, after)) = rest.split_first() {
        let (byte, after) = match first {
            b'\\' => unescape(after).ok_or(PathTextError::Escape)?,
            plain => (plain, after),
        };
        bytes.push(byte);
        rest = after;
    }
    Ok(RelPath::new(bytes)?)
}

/// The byte for which the text after a backslash stands, and the text after that.
pub(crate) fn unescape(text: &[u8]) -> Option<(u8, &[u8])> {
    let (&kind, rest) = text.split_first()?;
    let byte = match kind {
        b'n' => b'\n',
        b't' => b'\t',
        b'r' => b'\r',
        b'\\' | b'\'' | b'"' => kind,
        b'x' => return Some((hex_byte(rest.get(..2)?)?, rest.get(2..)?)),
        _ => return None,
    };
    Some((byte, rest))
}

/// The path as a JSON string.
#[must_use]
pub fn to_json(path: &RelPath) -> String {
    bytes_to_json(path.as_bytes())
}

/// Other bytes as a JSON string; they must have no zero.
pub(crate) fn bytes_to_json(bytes: &[u8]) -> String {
    json_path::encode(bytes)
}

/// Parses a path in a JSON string.
///
/// # Errors
/// On an incomplete escape and on bytes that are no path.
pub fn from_json(text: &str) -> Result<RelPath, PathTextError> {
    Ok(RelPath::new(bytes_from_json(text)?)?)
}

/// Parses other bytes in a JSON string, such as the target of a symlink.
///
/// # Errors
/// On an incomplete escape.
pub fn bytes_from_json(text: &str) -> Result<Vec<u8>, PathTextError> {
    json_path::decode(text).ok_or(PathTextError::Escape)
}

/// For `#[serde(with = "...")]` on a path.
pub(crate) mod json {
    use super::{RelPath, from_json, to_json};
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(crate) fn serialize<S: Serializer>(path: &RelPath, out: S) -> Result<S::Ok, S::Error> {
        out.serialize_str(&to_json(path))
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<RelPath, D::Error> {
        from_json(&String::deserialize(from)?).map_err(D::Error::custom)
    }
}

/// An argument for the end of a request line, where blanks around it would be lost: they are escaped.
#[must_use]
pub fn last_argument(text: &str) -> String {
    let text = text.replace('\n', "\\n").replace('\r', "\\r").replace('\t', "\\t");
    let is_blank = |char: char| char.is_ascii_whitespace();
    let (rest, middle) = (text.trim_start_matches(is_blank), text.trim_matches(is_blank));
    let escape = |blanks: &str| blanks.replace(' ', "\\x20").replace('\x0c', "\\x0c");
    let before = text.strip_suffix(rest).map_or_default(escape);
    let behind = rest.strip_prefix(middle).map_or_default(escape);
    format!("{before}{middle}{behind}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(256))]

        /// fault 48
        #[test]
        fn every_path_survives_both_forms(bytes in prop::collection::vec(any::<u8>(), 1..40)) {
            if let Ok(path) = RelPath::new(bytes) {
                prop_assert_eq!(from_line(path.to_string().as_bytes()).unwrap(), path.clone());
                prop_assert_eq!(from_json(&to_json(&path)).unwrap(), path);
            }
        }

        #[test]
        fn no_text_makes_a_path_with_dots_or_zero(bytes in prop::collection::vec(any::<u8>(), 0..40)) {
            if let Ok(path) = from_line(&bytes) {
                prop_assert!(!path.as_bytes().contains(&0));
                prop_assert!(path.names().all(|name| name.as_bytes() != b".."));
            }
        }
    }

    #[test]
    fn utf8_stands_as_it_is_and_other_bytes_are_escaped() {
        let path = RelPath::new("dir/café".as_bytes()).unwrap();
        assert_eq!(to_json(&path), "dir/café");
        let path = RelPath::new(&b"caf\xe9\\"[..]).unwrap();
        assert_eq!(to_json(&path), "caf\0e9\\");
    }

    #[test]
    fn broken_escapes_are_refused() {
        for bad in [&b"a\\"[..], b"a\\q", b"a\\x1", b"a\\xgg"] {
            assert_eq!(from_line(bad), Err(PathTextError::Escape));
        }
        for bad in ["a\0", "a\0f", "a\0gg"] {
            assert_eq!(from_json(bad), Err(PathTextError::Escape));
        }
        assert_eq!(from_json("a\x0000"), Err(PathTextError::Path(NameError::Zero)));
        assert_eq!(from_json("../a"), Err(PathTextError::Path(NameError::Dots)));
    }

    /// A name may begin or end with a blank: what is sent names that file, and no other.
    #[test]
    fn blanks_around_a_name_are_kept() {
        for (name, sent) in [
            (" a b ", "\\x20a b\\x20"),
            ("a  ", "a\\x20\\x20"),
            ("\ta\n", "\\ta\\n"),
            (" ", "\\x20"),
            ("a", "a"),
            ("", ""),
        ] {
            assert_eq!(last_argument(name), sent, "{name:?}");
        }
    }
}
