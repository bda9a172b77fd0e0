//! Decides how and when a large file is read for an offer.
//!
//! An *offer* lets the other nodes copy a file before it is proposed. The file is normally read in place, and a change
//! ends its offer. A file that changes faster than it travels would never arrive that way. So after a few interrupted
//! offers it counts as *changing*, and is offered from *snapshots*, private copies that later writes do not affect:
//!
//! - A snapshot counts only if the file did not change while it was copied. Attempts are spaced by the file's size,
//!   and by how long the last one travelled.
//! - If none succeeds for [`PATIENCE_MS`], the file is copied as it is. So is a file that the watcher reports as open
//!   for that long.
//! - Once the file is quiet, it is read in place again.
//!
//! A file that changes just slowly enough to arrive each time would keep all nodes busy too. So after
//! [`FREE_VERSIONS`] in a row, its versions are spaced by its size like snapshots. A flush does not wait for that.

use std::collections::BTreeMap;

use pickbox_types::observation::Hint;
use pickbox_types::stat::Stat;

use crate::contents::Reading;
use crate::engine::outbound::budget::{Budget, Rate, cost_ms};
use crate::placed::LocalId;

/// Interrupted offers after which a file counts as changing. An ordinary save can cause one or two.
const INTERRUPTIONS_MIN: u32 = 3;
/// One interruption less suffices if the file has been on its way for so long, since each further attempt would take
/// long too.
const SLOW_MS: u64 = 10_000;
/// How long after its last version a changing file is copied as it is. The watcher waits as long for an open file.
pub(in crate::engine) const PATIENCE_MS: u64 = 30_000;
/// How long after its last version a changing file is copied as it is while a flush waits for it.
const FLUSH_PATIENCE_MS: u64 = 2_000;
/// A file that has not changed for so long needs no snapshot.
const QUIET_MS: u64 = 2_000;
/// The shortest time between two snapshots of a file, unless the first is in the log and a flush waits for the second.
const REST_MS_MIN: u64 = 250;
/// Versions of a file in a row that are read in place without a rest.
const FREE_VERSIONS: u64 = 8;
/// The most files whose recent versions are remembered. Further ones are not spaced.
const BUDGETS_MAX: usize = 1_024;

/// The rate of a file that is read in place.
fn rate_in_place(size: u64) -> Rate {
    Rate { burst: FREE_VERSIONS, every_ms: cost_ms(size, 0).min(PATIENCE_MS) }
}

/// Whether a client waits for the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Urgency {
    Normal,
    Flush,
}

/// The next step for a large file that is not read yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReadPlan {
    Read(Reading),
    Rest { until_ms: u64 },
}

/// The large files that were offered and are not in the log as they are now.
#[derive(Debug, Default)]
pub(in crate::engine) struct ChangingFiles {
    attempts: BTreeMap<LocalId, Attempts>,
    /// The budgets of the files that were read in place lately.
    budgets: BTreeMap<LocalId, Budget>,
}

/// The offers of one file.
#[derive(Debug)]
struct Attempts {
    /// When the first offer began, or the last snapshot that reached the log.
    since_ms: u64,
    interruptions: u32,
    /// Whether an offer was interrupted since `since_ms`.
    has_failed: bool,
    /// The file as it was seen last.
    newest: Stat,
    /// When the file was first seen with the `stat` in `newest`.
    changed_ms: u64,
    /// Whether that state of the file is on offer, so that the next change interrupts an offer.
    is_offered: bool,
    /// When the last snapshot began.
    snapshot_ms: Option<u64>,
    /// How long the last snapshot took to reach the log.
    travel_ms: u64,
}

impl Attempts {
    fn is_changing(&self) -> bool {
        let is_slow = self.changed_ms >= self.since_ms + SLOW_MS;
        self.interruptions + u32::from(is_slow) >= INTERRUPTIONS_MIN
    }
}

impl ChangingFiles {
    /// Notes the state of a file that has no snapshot on its way, and decides what to do. `hint` is that of the
    /// watcher's look.
    pub(super) fn plan(
        &mut self,
        id: LocalId,
        stat: Stat,
        hint: Hint,
        urgency: Urgency,
        now_ms: u64,
    ) -> ReadPlan {
        if let Some(file) = self.attempts.get_mut(&id)
            && !file.newest.same_content_hint(&stat)
        {
            file.newest = stat;
            file.changed_ms = now_ms;
            // A change during a rest, or after a snapshot has reached the log, interrupts no offer and is no failure.
            if std::mem::take(&mut file.is_offered) {
                file.interruptions = file.interruptions.saturating_add(1);
                file.has_failed = true;
            }
        }
        // A program still has it open for writing, and the watcher has already waited as long as is allowed. The
        // watcher never gives this hint for a file of which only complete versions are allowed. No rest is needed
        // here, since the watcher spaces its reports of an open file by that same time.
        if hint.has(Hint::HOT) {
            return ReadPlan::Read(Reading::SnapshotAsItIs);
        }
        let Some(file) = self.attempts.get(&id).filter(|file| file.is_changing()) else {
            return self.plan_in_place(id, stat.size, urgency, now_ms);
        };
        // The rest grows with the file's size and its last time on the way, so that one file leaves the link to others.
        let (patience_ms, rest_ms) = match urgency {
            Urgency::Normal => (PATIENCE_MS, cost_ms(stat.size, file.travel_ms)),
            Urgency::Flush => (FLUSH_PATIENCE_MS, 0),
        };
        let due_ms = file.since_ms + patience_ms;
        // A copy "as it is" may mix two states. So the time alone is not enough: until an attempt `has_failed`, a
        // proper snapshot may succeed. It is never made if the admin allows only complete versions (`WHOLE_ONLY`).
        let is_overdue = file.has_failed && now_ms >= due_ms && !hint.has(Hint::WHOLE_ONLY);
        // A flush ends the rest after a snapshot that has reached the log. Even a flush leaves a pause after a failure,
        // or the file would be copied in vain all the time. `is_offered` is still set if the last attempt ended without
        // reaching the log, which is a failure too, even if no change of the file was seen.
        let is_hurried = urgency == Urgency::Flush && !file.has_failed && !file.is_offered;
        let until_ms = file.snapshot_ms.map_or(0, |last_ms| {
            // Only the first attempt after the deadline skips its rest. If that fails too, the next ones are spaced.
            let is_due = is_hurried || (is_overdue && last_ms < due_ms);
            // The upper limit keeps a huge file, or one that travelled for long, from resting beyond the patience.
            if is_due { 0 } else { last_ms + rest_ms.clamp(REST_MS_MIN, PATIENCE_MS) }
        });
        // An overdue file is copied even if it has become quiet. The copy is then whole, and no later write can end its
        // offer.
        if is_overdue && now_ms >= until_ms {
            ReadPlan::Read(Reading::SnapshotAsItIs)
        } else if now_ms >= file.changed_ms + QUIET_MS {
            // It has stopped changing, so its last version needs neither a copy nor a rest.
            ReadPlan::Read(Reading::InPlace)
        } else if now_ms >= until_ms {
            ReadPlan::Read(Reading::Snapshot)
        } else {
            ReadPlan::Rest { until_ms }
        }
    }

    /// Plans for a file whose offers succeed. It rests only if it has used up its budget and no flush waits for it.
    fn plan_in_place(&self, id: LocalId, size: u64, urgency: Urgency, now_ms: u64) -> ReadPlan {
        let rate = rate_in_place(size);
        let until_ms = self.budgets.get(&id).map_or(0, |budget| budget.next_ms(rate));
        // A rest of more than one interval stems from a time when the file was larger, and is not owed any more.
        let rests =
            urgency == Urgency::Normal && now_ms < until_ms && until_ms <= now_ms + rate.every_ms;
        if rests { ReadPlan::Rest { until_ms } } else { ReadPlan::Read(Reading::InPlace) }
    }

    /// The log has a version that was read in place.
    pub(super) fn landed(&mut self, id: LocalId, now_ms: u64) {
        let Some(file) = self.attempts.remove(&id) else { return };
        let rate = rate_in_place(file.newest.size);
        if self.budgets.len() >= BUDGETS_MAX {
            self.budgets.retain(|_, budget| !budget.is_whole_at(now_ms));
        }
        // The versions of a smaller file cost too little to be worth spacing.
        if rate.every_ms >= REST_MS_MIN && self.budgets.len() < BUDGETS_MAX {
            self.budgets.entry(id).or_default().spend(rate, now_ms);
        }
    }

    /// An offer of a file begins.
    pub(super) fn offered(&mut self, id: LocalId, stat: Stat, reading: Reading, now_ms: u64) {
        let file = self.attempts.entry(id).or_insert(Attempts {
            since_ms: now_ms,
            interruptions: 0,
            has_failed: false,
            newest: stat,
            changed_ms: now_ms,
            is_offered: true,
            snapshot_ms: None,
            travel_ms: 0,
        });
        file.is_offered = true;
        // Only copies are spaced. A read in place must not delay the first snapshot.
        if reading != Reading::InPlace {
            file.snapshot_ms = Some(now_ms);
        }
    }

    /// The last snapshot of a file is in the log.
    pub(super) fn snapshot_landed(&mut self, id: LocalId, now_ms: u64) {
        if let Some(file) = self.attempts.get_mut(&id) {
            if file.is_changing() {
                // It must go on counting as changing, even if it did so only by `SLOW_MS`, whose time begins anew here.
                file.interruptions = INTERRUPTIONS_MIN;
            }
            file.since_ms = file.snapshot_ms.unwrap_or(file.since_ms);
            file.travel_ms = now_ms.saturating_sub(file.since_ms);
            file.has_failed = false;
            file.is_offered = false;
        }
    }

    /// The log has the file as it is, or the file is gone.
    pub(in crate::engine) fn forget(&mut self, id: LocalId) {
        self.attempts.remove(&id);
    }

    /// When the patience with a changing file ends; `None` for all other files. It is copied as it is from then on,
    /// provided that an attempt has failed and the admin allows such copies of it.
    pub(in crate::engine) fn due_ms(&self, id: LocalId) -> Option<u64> {
        self.attempts
            .get(&id)
            .filter(|file| file.is_changing())
            .map(|file| file.since_ms + PATIENCE_MS)
    }
}

#[cfg(test)]
mod tests {
    use pickbox_types::stat::Kind;
    use pickbox_types::time::Time;

    use super::*;

    const ID: LocalId = LocalId::FIRST;

    fn stat(size: u64) -> Stat {
        let (kind, time) = (Kind::File, Time::default());
        let (btime, mtime, ctime) = (time, time, time);
        Stat { kind, ino: 1, btime, size, mtime, ctime, mode: 0, nlink: 1, uid: 0, gid: 0, dev: 0 }
    }

    /// The offers of a 200 MB log that gets five lines a second, by their second. Only copies as it is succeed.
    fn offers(
        files: &mut ChangingFiles,
        hint: Hint,
        urgency: Urgency,
        secs: u64,
    ) -> Vec<(u64, Reading)> {
        let mut offers = Vec::new();
        for now_ms in (0..secs * 1_000).step_by(200) {
            let stat = stat(200_000_000 + now_ms / 200);
            if let ReadPlan::Read(reading) = files.plan(ID, stat, hint, urgency, now_ms) {
                files.offered(ID, stat, reading, now_ms);
                offers.push((now_ms / 1_000, reading));
                if reading == Reading::SnapshotAsItIs {
                    files.snapshot_landed(ID, now_ms);
                }
            }
        }
        offers
    }

    fn seconds(offers: &[(u64, Reading)], reading: Reading) -> Vec<u64> {
        offers.iter().filter(|(_, it)| *it == reading).map(|(second, _)| *second).collect()
    }

    #[test]
    fn a_busy_log_is_copied_twice_a_minute_with_few_attempts_between() {
        let offers = offers(&mut ChangingFiles::default(), Hint::WROTE, Urgency::Normal, 100);
        assert_eq!(seconds(&offers, Reading::InPlace), [0, 0, 0]);
        assert_eq!(seconds(&offers, Reading::SnapshotAsItIs), [30, 60, 90]);
        assert_eq!(seconds(&offers, Reading::Snapshot), [0, 10, 20, 40, 50, 70, 80]);
    }

    #[test]
    fn a_snapshot_that_travelled_for_long_is_followed_by_a_rest() {
        let mut files = ChangingFiles::default();
        offers(&mut files, Hint::WROTE, Urgency::Normal, 1);
        files.offered(ID, stat(100_000), Reading::Snapshot, 1_000);
        files.snapshot_landed(ID, 5_000);
        let plan = files.plan(ID, stat(100_001), Hint::WROTE, Urgency::Normal, 5_000);
        assert_eq!(plan, ReadPlan::Rest { until_ms: 13_000 });
    }

    #[test]
    fn a_flush_shortens_the_wait() {
        let offers = offers(&mut ChangingFiles::default(), Hint::WROTE, Urgency::Flush, 3);
        assert_eq!(seconds(&offers, Reading::SnapshotAsItIs), [2]);
    }

    #[test]
    fn a_skipped_file_is_never_copied_while_it_changes() {
        let offers = offers(&mut ChangingFiles::default(), Hint::WHOLE_ONLY, Urgency::Normal, 100);
        assert!(seconds(&offers, Reading::SnapshotAsItIs).is_empty());
        assert_eq!(seconds(&offers, Reading::Snapshot).len(), 10);
    }

    #[test]
    fn a_file_that_stops_changing_is_read_in_place_before_its_rest_is_over() {
        let mut files = ChangingFiles::default();
        offers(&mut files, Hint::WROTE, Urgency::Normal, 2);
        let mut plan =
            |now_ms| files.plan(ID, stat(300_000_000), Hint::ASKED, Urgency::Normal, now_ms);
        assert!(matches!(plan(2_000), ReadPlan::Rest { .. }));
        assert_eq!(plan(2_000 + QUIET_MS), ReadPlan::Read(Reading::InPlace));
    }

    /// The seconds in which a file is read that changes each second and always arrives.
    fn versions(size: u64, urgency: Urgency) -> Vec<u64> {
        let mut files = ChangingFiles::default();
        let is_read = |second: &u64| {
            let (stat, now_ms) = (stat(size + second), second * 1_000);
            let is_read = files.plan(ID, stat, Hint::WROTE, urgency, now_ms)
                == ReadPlan::Read(Reading::InPlace);
            if is_read {
                files.offered(ID, stat, Reading::InPlace, now_ms);
                files.landed(ID, now_ms);
            }
            is_read
        };
        (0..40).filter(is_read).collect()
    }

    #[test]
    fn a_file_that_always_arrives_is_spaced_by_its_size() {
        assert_eq!(versions(200_000_000, Urgency::Normal), [0, 1, 2, 3, 4, 5, 6, 7, 10, 20, 30]);
        assert_eq!(versions(200_000_000, Urgency::Flush).len(), 40);
        assert_eq!(versions(10_000_000, Urgency::Normal).len(), 40);
    }
}
