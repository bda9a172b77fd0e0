//! Files that may have changed once more within one tick of the file system's clock (T18 in docs/internals/traps.md).
//!
//! Change times have a granularity: one tick of the kernel's clock, one second on ext4 with small inodes, two on FAT.
//! If a file is changed, read and changed again within one tick, size and times may be the same as when it was read.
//! While the daemon runs, the events of inotify reveal the second change. After the watcher stopped, such a change has
//! a time that is not older than the stop, minus the granularity. So the first scan reads files with a later change
//! time once more. git does the same with the time of its index (git/git:Documentation/technical/racy-git.adoc).
//!
//! The time of the stop is that of the last former journal, which was written while the daemon ran, by the same clock
//! as the files. No time is stored for single files, and no file is read twice while the daemon runs.

use std::collections::{HashSet, VecDeque};

use pickbox_types::stat::{Kind, Stat};
use pickbox_types::time::Time;

use crate::placed::{LocalId, Seen};

/// Explained changes that are remembered for the next run.
const EXPLAINED_MAX: usize = 4_096;

/// The last files whose change times were explained by events that exclude a write, such as a rename or a `chmod`, with
/// those times. After a clean stop they are not read again: corrupt bytes in them would be sent as an edit.
#[derive(Debug, Default)]
pub(in crate::engine) struct ExplainedChanges {
    pub(super) rows: VecDeque<(LocalId, Time)>,
}

impl ExplainedChanges {
    /// Notes a file, unless a write in the same tick could leave no trace.
    pub(in crate::engine) fn insert(&mut self, id: LocalId, stat: &Stat) {
        if shows_next_write(stat) {
            self.rows.truncate(EXPLAINED_MAX - 1);
            self.rows.push_front((id, stat.ctime));
        }
    }
}

/// Whether a write within the tick of a file's last change would alter its modification time. A write sets both times
/// alike, so it shows if they differ. A change time without nanoseconds suggests ticks of a second or more. As a
/// precaution, such coarse times are not relied on, and the file is read again.
fn shows_next_write(stat: &Stat) -> bool {
    stat.mtime != stat.ctime && stat.ctime.nanos != 0
}

/// Files that the first scan reads again.
#[derive(Debug, Default)]
pub(in crate::engine) struct RacyFiles {
    /// Files with a later change time are read again. `None`: there was no former run, or the first scan is over.
    pub(in crate::engine) since: Option<Time>,
    /// Files that were read again, or are about to be.
    pub(super) done: HashSet<LocalId>,
    /// Files that are read again whatever their times, because a power outage may have lost those.
    distrusted: HashSet<LocalId>,
}

impl RacyFiles {
    /// Whether a file must be read again. One whose row has no body is about to be read anyway.
    pub(in crate::engine) fn has(&self, id: LocalId, seen: &Seen) -> bool {
        let changed_late = self.since.is_some_and(|since| seen.stat.ctime >= since);
        // Only a regular file can get other bytes in place. One that is `done` was read by this run or is known to be
        // unwritten, and reading it again could send corruption as an edit.
        (changed_late || self.distrusted.contains(&id))
            && seen.stat.kind == Kind::File
            && seen.body.is_some()
            && !self.done.contains(&id)
    }

    /// Has a file read again, however old its times are.
    pub(in crate::engine) fn distrust_times(&mut self, id: LocalId) {
        self.distrusted.insert(id);
    }

    /// This run has written a file, which has this `stat` now. A node that catches up would otherwise read back all that
    /// it places ahead of its first scan.
    pub(in crate::engine) fn was_placed(&mut self, id: LocalId, stat: &Stat) {
        // Otherwise a user's write right after the placing could hide behind the same times, so the scan reads it.
        if shows_next_write(stat) {
            self.was_read(id);
        }
    }

    /// This run has read a file, so it is not read again.
    pub(in crate::engine) fn was_read(&mut self, id: LocalId) {
        self.distrusted.remove(&id);
        if self.since.is_some() {
            self.done.insert(id);
        }
    }
}
