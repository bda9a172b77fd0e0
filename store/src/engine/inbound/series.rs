//! Gathers the files of clients that write in a rapid series.
//!
//! A write is answered before its file is placed. The next write of the series would wait for that placing, and each
//! file would wake the watcher for its echo. So such files are placed a few at a time, as the log syncs several entries
//! at a time. Edits in folders, the first writes after a calm, and files that somebody waits for are never held.

/// Entries within this time of each other belong to one series. It is also the longest time that a file is held.
const HOLD_US: u64 = 4_000;
/// The node of the clients holds their files only for so long if none of them sends another write. A script that looks
/// into the folder between its writes takes longer than that to start a program.
const NEXT_WRITE_US: u64 = 500;
/// Entries of a series whose files are not held.
const FREE_ENTRIES: u32 = 16;

/// The current series of entries that have nothing but writes of clients. Times are microseconds of this run.
#[derive(Debug, Default)]
pub(super) struct Series {
    length: u32,
    last_us: u64,
    /// The time of the first entry whose files are held.
    held_us: Option<u64>,
    /// The time of the last such entry that came from clients of this node.
    own_us: Option<u64>,
}

impl Series {
    /// Counts an entry that was applied now.
    pub(super) fn extend(&mut self, now_us: u64, is_own: bool) {
        if now_us > self.last_us + HOLD_US {
            *self = Self::default();
        }
        (self.length, self.last_us) = (self.length.saturating_add(1), now_us);
        if self.length > FREE_ENTRIES {
            self.held_us.get_or_insert(now_us);
            self.own_us = is_own.then_some(now_us).or(self.own_us);
        }
    }

    /// Whether there are files that were held and are not placed yet.
    pub(super) fn has_held(&self) -> bool {
        self.held_us.is_some()
    }

    /// The held files are placed now. The series goes on.
    pub(super) fn release(&mut self) {
        (self.held_us, self.own_us) = (None, None);
    }

    /// Until when files are held. `has_next`: a client of this node has sent the next write.
    pub(super) fn due_us(&self, has_next: bool) -> Option<u64> {
        let latest = self.held_us? + HOLD_US;
        let paused_us = self.own_us.filter(|_| !has_next);
        Some(paused_us.map_or(latest, |paused_us| latest.min(paused_us + NEXT_WRITE_US)))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn only_a_series_is_held_and_not_for_long(
            steps in prop::collection::vec(
                (prop_oneof![30 => 0..=HOLD_US, 1 => HOLD_US + 1..3 * HOLD_US], any::<bool>()),
                0..120,
            ),
        ) {
            let (mut series, mut now_us, mut length) = (Series::default(), 0, 0);
            let (mut oldest_us, mut own_us) = (None, None);
            for (gap, is_own) in steps {
                now_us += gap;
                length = if gap > HOLD_US { 1 } else { length + 1 };
                series.extend(now_us, is_own);
                let since_us = *oldest_us.get_or_insert(now_us);
                let (due, paused) = (series.due_us(true), series.due_us(false));
                prop_assert_eq!(due, (length > FREE_ENTRIES).then_some(since_us + HOLD_US));
                prop_assert!(paused <= due);
                own_us = is_own.then_some(now_us).or(own_us);
                prop_assert!(own_us.is_none_or(|own_us| paused <= Some(own_us + NEXT_WRITE_US)));
                if due <= Some(now_us) {
                    series.release();
                    (oldest_us, own_us) = (None, None);
                }
            }
        }
    }
}
