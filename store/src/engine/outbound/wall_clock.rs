//! The time of day, as the file system of the folder has it.

use pickbox_fs::Folder;
use pickbox_types::stat::Stat;
use pickbox_types::time::Time;

/// After this time, the event of any write that shares a file's change time has come.
const EVENTS_SETTLED_SECS: i64 = 60;

/// Milliseconds since 1970.
pub(in crate::engine) fn wall_ms(folder: &Folder) -> u64 {
    u64::try_from(folder.root().wall().as_millis()).unwrap_or(u64::MAX)
}

/// The same as the time of a file.
pub(in crate::engine) fn wall_time(folder: &Folder) -> Time {
    let wall = folder.root().wall();
    let secs = i64::try_from(wall.as_secs()).unwrap_or(i64::MAX);
    Time { secs, nanos: wall.subsec_nanos() }
}

/// Whether the event of any write that shares the change time of a file has come.
pub(in crate::engine) fn is_long_unchanged(folder: &Folder, stat: &Stat) -> bool {
    wall_time(folder).secs.saturating_sub(stat.ctime.secs) > EVENTS_SETTLED_SECS
}
