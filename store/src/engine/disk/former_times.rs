//! The times that directories had before the daemon began to empty them.
//!
//! A deleted directory that stays for its ignored files gets that time back. Otherwise the remains of an old release would look like the
//! newest, and `ls -t` would prune a real one.
//!
//! That time may already be the moment of the deletion. The deleting host sends the directory's new time even while its
//! deletions are held for approval, so it can arrive before them. And a restart amid the removals forgets the time from
//! before them. So a directory is not left much newer than its newest entry.

use std::collections::BTreeMap;

use pickbox_types::stat::{Kind, Stat};
use pickbox_types::time::Time;

use crate::placed::LocalId;

/// Removals with less than this between them belong together.
const PAUSE_MS: u64 = 60_000;
/// A directory may be so much newer than the entry that was made in it last.
const TOLERANCE_SECS: i64 = 2;

/// What is known of a directory that is being emptied.
#[derive(Debug)]
pub(super) struct FormerTime {
    /// Its time before the first removal.
    time: Time,
    /// When the newest of the removed entries had come.
    newest_entry: Time,
    last_removal_ms: u64,
}

impl FormerTime {
    /// The time for the directory, in which these entries are left. A former time that no entry explains is taken for
    /// that of the deletion, and replaced by the newest entry's.
    pub(super) fn with(&self, left: impl Iterator<Item = Stat>) -> Time {
        // Only the making of an entry moves the directory's time. By its change time, an ignored file that is still
        // being written would make the directory look new.
        let newest = left.map(|entry| born(&entry)).fold(self.newest_entry, Time::max);
        if self.time.secs > newest.secs.saturating_add(TOLERANCE_SECS) { newest } else { self.time }
    }
}

/// When an entry was made. The change time serves on file systems without birth times.
fn born(stat: &Stat) -> Time {
    if stat.btime == Time::default() { stat.ctime } else { stat.btime }
}

#[derive(Debug, Default)]
pub(in crate::engine) struct FormerTimes {
    all: BTreeMap<LocalId, FormerTime>,
    sweep_ms: u64,
}

impl FormerTimes {
    /// Notes that an entry is about to be removed from a directory, whose time `present` returns. Only the first
    /// removal of a series asks for that, since each one changes it.
    pub(super) fn removing(
        &mut self,
        id: LocalId,
        entry: &Stat,
        now_ms: u64,
        present: impl FnOnce() -> Option<Time>,
    ) {
        let is_recent = |former: &FormerTime| now_ms < former.last_removal_ms + PAUSE_MS;
        if now_ms >= self.sweep_ms {
            self.all.retain(|_, former| is_recent(former));
            self.sweep_ms = now_ms + PAUSE_MS;
        }
        // When the entry came into the directory. A rename sets the change time, so that is the best guess for a file.
        // A subdirectory has just been emptied, which has set its change time too.
        let came = if entry.kind == Kind::Directory { born(entry) } else { entry.ctime };
        // After a pause the directory was not being emptied, and the time from back then would make it look too old.
        let known = self.all.remove(&id).filter(is_recent);
        let newest_entry = known.as_ref().map_or(came, |former| former.newest_entry.max(came));
        if let Some(time) = known.map(|former| former.time).or_else(present) {
            self.all.insert(id, FormerTime { time, newest_entry, last_removal_ms: now_ms });
        }
    }

    /// Takes what is known of a directory that is not being emptied any more. Unlike `removing`, this does not test the
    /// age of the note: no new series of removals begins, and without the note the directory would keep the time of the
    /// last removal.
    pub(super) fn take(&mut self, id: LocalId) -> Option<FormerTime> {
        self.all.remove(&id)
    }
}
