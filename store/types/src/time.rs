//! A time of the file system: stored and compared, never used for ordering.

use serde::{Deserialize, Serialize};

/// Seconds and nanoseconds since 1970-01-01 UTC, as `statx(2)` gives them.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Time {
    /// Whole seconds; negative before 1970.
    pub secs: i64,
    /// Nanoseconds within the second, 0..1e9.
    pub nanos: u32,
}

/// A time of day in UTC, such as `20261230T093000Z`, for names that sort by age.
#[must_use]
pub fn time_name(wall_ms: u64) -> String {
    let time =
        i64::try_from(wall_ms).ok().and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    time.unwrap_or_default().strftime("%Y%m%dT%H%M%SZ").to_string()
}
