//! The time of day, as the file system of the folder has it.
//!
//! It is read through the folder so that it can be compared with the times of files, also on a simulated file system.
//! Waits and timeouts use the engine's own clock instead.

use pickbox_fs::Folder;
use pickbox_types::stat::Stat;
use pickbox_types::time::Time;

/// After so many seconds, the watcher has reported any write that shares a file's change time.
const EVENTS_SETTLED_SECS: i64 = 60;

/// The time of day in milliseconds since 1970.
pub(in crate::engine) fn wall_ms(folder: &Folder) -> u64 {
    u64::try_from(folder.root().wall().as_millis()).unwrap_or(u64::MAX)
}

/// The time of day in the form that the times of a file have.
pub(in crate::engine) fn wall_time(folder: &Folder) -> Time {
    let wall = folder.root().wall();
    let secs = i64::try_from(wall.as_secs()).unwrap_or(i64::MAX);
    Time { secs, nanos: wall.subsec_nanos() }
}

/// Whether a file has been unchanged for so long that no write to it can still be unreported.
///
/// File times are coarse, so a write just after a `stat` can leave them as they were, and only its event tells of it.
/// Until that event must have come, unexpected bytes may be an edit and must not be taken for corruption.
pub(in crate::engine) fn is_long_unchanged(folder: &Folder, stat: &Stat) -> bool {
    wall_time(folder).secs.saturating_sub(stat.ctime.secs) > EVENTS_SETTLED_SECS
}
