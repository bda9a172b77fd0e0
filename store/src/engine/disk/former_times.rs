//! The times that directories had before the daemon began to empty them.
//!
//! One that stays for its ignored files gets that time back. Otherwise the remains of an old release would look like the
//! newest, and `ls -t` would prune a real one.

use std::collections::BTreeMap;

use crate::placed::LocalId;
use crate::time::Time;

/// Removals with less than this between them belong together.
const PAUSE_MS: u64 = 60_000;

#[derive(Debug)]
struct FormerTime {
    time: Time,
    last_removal_ms: u64,
}

#[derive(Debug, Default)]
pub(in crate::engine) struct FormerTimes {
    all: BTreeMap<LocalId, FormerTime>,
    sweep_ms: u64,
}

impl FormerTimes {
    /// An entry is about to be removed from a directory, whose time `present` returns.
    pub(super) fn removing(
        &mut self,
        id: LocalId,
        now_ms: u64,
        present: impl FnOnce() -> Option<Time>,
    ) {
        let is_recent = |it: &FormerTime| now_ms < it.last_removal_ms + PAUSE_MS;
        if now_ms >= self.sweep_ms {
            self.all.retain(|_, it| is_recent(it));
            self.sweep_ms = now_ms + PAUSE_MS;
        }
        if let Some(time) =
            self.all.remove(&id).filter(is_recent).map(|it| it.time).or_else(present)
        {
            self.all.insert(id, FormerTime { time, last_removal_ms: now_ms });
        }
    }

    /// A directory is not being emptied any more. Returns the time that it had before.
    pub(super) fn take(&mut self, id: LocalId) -> Option<Time> {
        self.all.remove(&id).map(|it| it.time)
    }
}
