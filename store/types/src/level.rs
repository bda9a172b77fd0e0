//! The level: a number for the rules by which the log is applied.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A set of rules for applying entries, operations, payloads and digests. The store defines what
/// each level includes.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Level(u32);

/// A version of Pickbox.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Version(pub u8, pub u8, pub u8);

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(major, minor, patch) = self;
        write!(f, "{major}.{minor}.{patch}")
    }
}

impl Level {
    /// The level of the first release, and of each log up to the entry that raises it.
    pub const FIRST: Self = Self(6);
    /// The log has access lists, and git repositories are recognised by their content.
    pub const LISTS: Self = Self(7);
    /// The log has rules by pattern, and conflict copies get names that do no damage.
    pub const RULES: Self = Self(8);
    /// Ignored files leave the tree, the rules have the keys `hold` and `follow`, and the past has the times of
    /// directories.
    pub const UNTRACK: Self = Self(9);
    /// The log has a record of each service.
    pub const SERVICES: Self = Self(10);
    /// The rules have the key `defaults`, by which older services keep their behaviour. A content can be named by its tree.
    pub const DEFAULTS: Self = Self(11);
    /// The rule `defaults` has the value `0.6`. The log knows the attributes of services that are not replicated.
    pub const UPKEEP: Self = Self(12);
    /// A forced recovery makes all earlier locks worthless, and gives later ones higher tokens.
    pub const SAFETY: Self = Self(13);

    /// The level after this one.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0 + 1)
    }

    /// The number, for people and messages.
    #[must_use]
    pub const fn get(self) -> u32 {
        self.0
    }

    /// The level that another member reported. A member that reports none has the first level.
    #[must_use]
    pub fn from_report(number: u32) -> Self {
        Self(number).max(Self::FIRST)
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
