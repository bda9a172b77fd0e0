//! The versions of the protocol between members.
//!
//! The two sides of each connection agree by ALPN (RFC 7301) on the newest version that both
//! support. So a cluster can be upgraded node by node. A new version is a constant here, and comes first
//! in `SUPPORTED`.
//!
//! Of the versions before [`Protocol::OLDEST`], only the greeting is known. It suffices to refuse such a member in words
//! that it understands, and to answer its survey: its `pickbox recover` would take a silent node for lost.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Longest version string of a program.
pub(crate) const VERSION_BYTES_MAX: usize = 32;

/// A version of the protocol. Newer ones are greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Protocol(u16);

impl Protocol {
    /// The first released version.
    pub(crate) const V3: Self = Self(3);
    /// Greetings include the version of the program.
    pub(crate) const V4: Self = Self(4);
    /// Contents are sent in chunks, and compressed.
    pub(crate) const V5: Self = Self(5);
    /// Hosts say how long their threads wait for a processor, and send patches.
    pub(crate) const V6: Self = Self(6);

    /// All versions whose greeting this program knows, the newest first.
    pub(crate) const SUPPORTED: [Self; 4] = [Self::V6, Self::V5, Self::V4, Self::V3];
    /// The oldest version that a member may use.
    pub(crate) const OLDEST: Self = Self::V6;

    /// The number in greetings.
    pub(crate) const fn number(self) -> u16 {
        self.0
    }

    /// Its name in ALPN.
    pub(crate) fn name(self) -> Vec<u8> {
        format!("pickbox/{self}").into_bytes()
    }

    /// The version with this name in ALPN, if it is supported.
    pub(crate) fn named(name: &[u8]) -> Option<Self> {
        Self::SUPPORTED.into_iter().find(|protocol| protocol.name() == name)
    }

    /// Whether greetings end with the version of the sender's program.
    pub(crate) fn includes_version(self) -> bool {
        self >= Self::V4
    }
}

impl fmt::Display for Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The version of a node's program: letters, digits and `.`, `_`, `-`, `+`, at most
/// [`VERSION_BYTES_MAX`] of them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct ProgramVersion(String);

impl ProgramVersion {
    /// The version of this program. All its crates have the same one.
    pub(crate) fn own() -> Self {
        Self(env!("CARGO_PKG_VERSION").to_owned())
    }
}

impl TryFrom<String> for ProgramVersion {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let fine = |byte: u8| byte.is_ascii_alphanumeric() || b"._-+".contains(&byte);
        let is_version = (1..=VERSION_BYTES_MAX).contains(&text.len()) && text.bytes().all(fine);
        if is_version { Ok(Self(text)) } else { Err("invalid program version") }
    }
}

impl fmt::Display for ProgramVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
impl Protocol {
    /// What two nodes of this version speak.
    pub(crate) const NEWEST: Self = {
        let [newest, ..] = Self::SUPPORTED;
        newest
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The acceptor takes the first one of its list that the dialer also offers.
    #[test]
    fn protocols_are_listed_newest_first() {
        assert!(Protocol::SUPPORTED.is_sorted_by(|newer, older| newer > older));
        assert_eq!(Protocol::named(b"pickbox/3"), Some(Protocol::V3), "as it was released");
        assert_eq!(Protocol::named(b"pickbox/2"), None);
    }

    #[test]
    fn the_own_version_is_one() {
        let own = ProgramVersion::own();
        assert_eq!(ProgramVersion::try_from(own.to_string()), Ok(own));
    }
}
