//! Paths in JSON strings: valid UTF-8 as it is, and any other byte as U+0000 and two hex digits.

use std::fmt::Write;

/// Bytes as a JSON string; they must have no zero.
#[must_use]
pub fn encode(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        text.push_str(chunk.valid());
        for byte in chunk.invalid() {
            // Writing to a String cannot fail.
            let _ = write!(text, "\0{byte:02x}");
        }
    }
    text
}

/// The bytes of a JSON string; `None` if an escape is incomplete.
#[must_use]
pub fn decode(text: &str) -> Option<Vec<u8>> {
    let mut parts = text.as_bytes().split(|&byte| byte == 0);
    let mut bytes = parts.next().unwrap_or_default().to_vec();
    for part in parts {
        let (digits, plain) = part.split_at_checked(2)?;
        bytes.push(hex_byte(digits)?);
        bytes.extend_from_slice(plain);
    }
    Some(bytes)
}

/// The byte that two hex digits stand for.
#[must_use]
pub fn hex_byte(digits: &[u8]) -> Option<u8> {
    let &[high, low] = digits else { return None };
    let value =
        |digit: u8| char::from(digit).to_digit(16).and_then(|value| u8::try_from(value).ok());
    Some(value(high)? << 4 | value(low)?)
}

/// For `#[serde(with = "...")]` on an optional path that is sent both as JSON and in a binary format.
pub(crate) mod optional {
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use crate::name::RelPath;

    #[expect(clippy::ref_option, reason = "serde passes a reference to the field")]
    pub(crate) fn serialize<S: Serializer>(
        path: &Option<RelPath>,
        out: S,
    ) -> Result<S::Ok, S::Error> {
        if out.is_human_readable() {
            path.as_ref().map(|path| super::encode(path.as_bytes())).serialize(out)
        } else {
            path.serialize(out)
        }
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Option<RelPath>, D::Error> {
        if !from.is_human_readable() {
            return Option::deserialize(from);
        }
        let Some(text) = Option::<String>::deserialize(from)? else { return Ok(None) };
        let bytes = super::decode(&text).ok_or_else(|| D::Error::custom("invalid escape"))?;
        RelPath::new(bytes).map(Some).map_err(D::Error::custom)
    }
}

/// The same for a path that is always there.
pub(crate) mod required {
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use crate::name::RelPath;

    pub(crate) fn serialize<S: Serializer>(path: &RelPath, out: S) -> Result<S::Ok, S::Error> {
        if out.is_human_readable() {
            super::encode(path.as_bytes()).serialize(out)
        } else {
            path.serialize(out)
        }
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<RelPath, D::Error> {
        if !from.is_human_readable() {
            return RelPath::deserialize(from);
        }
        super::optional::deserialize(from)?.ok_or_else(|| D::Error::custom("a path is missing"))
    }
}
