//! The level: the version of the rules by which log entries are applied.
//!
//! Versions of the program may apply an entry differently. So a cluster agrees in its log on a *level*. An entry raises
//! it once every member supports the new level, and all entries before that one keep the former rules for ever. The
//! formats on disk and in the log go with the level, so the former version of the program can be installed again until
//! the level rises.

pub use pickbox_types::level::{Level, Version};

/// The version of this program, for people.
pub const VERSION: &str =
    if cfg!(feature = "next-level") { "0.250.0" } else { env!("CARGO_PKG_VERSION") };

/// The properties of a level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Edition {
    /// The level.
    pub level: Level,
    /// The first version that supports it.
    pub since: Version,
    /// The first byte of changes that are proposed at this level.
    pub(crate) payload: u8,
    /// The format of the index's rows.
    pub(crate) index: u16,
    /// The ordinal of the first file id that an entry mints.
    pub(crate) ordinal: u32,
}

/// All levels that this program supports, the oldest first. A new level gets its own line, and the former ones stay.
pub const EDITIONS: &[Edition] = &[
    Edition { level: Level::FIRST, since: Version(0, 1, 0), payload: 4, index: 8, ordinal: 0 },
    Edition { level: Level::LISTS, since: Version(0, 2, 0), payload: 5, index: 9, ordinal: 0 },
    Edition { level: Level::RULES, since: Version(0, 3, 0), payload: 5, index: 10, ordinal: 0 },
    Edition { level: Level::UNTRACK, since: Version(0, 4, 0), payload: 5, index: 11, ordinal: 0 },
    Edition { level: Level::SERVICES, since: Version(0, 5, 0), payload: 5, index: 12, ordinal: 0 },
    Edition { level: Level::DEFAULTS, since: Version(0, 6, 0), payload: 5, index: 13, ordinal: 0 },
    Edition { level: Level::UPKEEP, since: Version(0, 7, 0), payload: 5, index: 14, ordinal: 0 },
    Edition { level: Level::SAFETY, since: Version(0, 8, 0), payload: 5, index: 15, ordinal: 0 },
    #[cfg(any(test, feature = "next-level"))]
    Edition { level: TEST_LEVEL, since: Version(0, 250, 0), payload: 5, index: 16, ordinal: 1 },
];

/// A level that no release has. It changes a format and a rule of each kind, so that tests can upgrade a cluster before
/// the next version exists.
#[cfg(any(test, feature = "next-level"))]
pub const TEST_LEVEL: Level = Level::SAFETY.next();

/// The oldest level at which this program replicates files. It applies the entries of all earlier ones.
pub const OLDEST_LIVE: Level = Level::UPKEEP;

/// The newest level that this program supports.
pub const NEWEST: Level = match EDITIONS {
    [.., newest] => newest.level,
    [] => Level::FIRST,
};

/// The properties of a level, if this program supports it.
#[must_use]
pub fn edition(level: Level) -> Option<&'static Edition> {
    EDITIONS.iter().find(|edition| edition.level == level)
}
