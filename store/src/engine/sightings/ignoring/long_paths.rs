//! Decodes the paths that are stored with pins, which may be longer than the log allows.
//!
//! They are paths of this disk, which has no such limit. `RelPath` would refuse a longer one, so that its whole file
//! would count as damaged, and all pins would be lost. The bytes are those of a `RelPath`.

use pickbox_types::name::{Name, NameError, RelPath};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};

fn parse(bytes: &[u8]) -> Result<RelPath, NameError> {
    if bytes.is_empty() {
        return Ok(RelPath::root());
    }
    let names: Result<Vec<_>, _> = bytes.split(|byte| *byte == b'/').map(Name::new).collect();
    Ok(RelPath::root().join_all(names?))
}

/// Decodes one path of any length.
pub(super) fn one<'de, D: Deserializer<'de>>(deserializer: D) -> Result<RelPath, D::Error> {
    parse(&Vec::<u8>::deserialize(deserializer)?).map_err(D::Error::custom)
}

/// Decodes a list of paths of any length.
pub(super) fn list<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<RelPath>, D::Error> {
    let all = Vec::<Vec<u8>>::deserialize(deserializer)?;
    all.iter().map(|bytes| parse(bytes).map_err(D::Error::custom)).collect()
}
