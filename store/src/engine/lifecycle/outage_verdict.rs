//! Tells the damage of a power outage from what a user did before the daemon started again.
//!
//! An outage only loses changes. It leaves an earlier state of a file, the file that had the name before, or a file that has
//! the time of a version and not all of its bytes. It never gives a file a new modification time, nor a change time after the outage. The time of the outage is
//! unknown, but the daemon writes its journal around each change of the folder: changes after the last write are a
//! user's, apart from the one step that was under way.

use pickbox_types::stat::Stat;
use pickbox_types::time::Time;

/// How long after its last journal write the daemon may have changed the folder.
const LAST_STEP_SECS: i64 = 2;

/// What is known about the time of a power outage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct OutageTimes {
    /// When the run before the outage last wrote its journal, as far as that reached the disk.
    pub(super) last_write: Time,
    /// When a start noticed the outage.
    pub(super) detected: Time,
    /// When this host booted.
    pub(super) boot: Option<Time>,
    /// Whether the journal and the folder are on one file system that stores changes in order.
    pub(super) is_ordered: bool,
}

/// How a file on the disk differs from the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Difference {
    /// A file or symlink has other bytes, and a modification time that no version of it had.
    NewContent,
    /// It has other bytes, and the time of a version.
    ContentWithOldTime,
    /// It is empty, and has this modification time, which no version of it had.
    Emptied(Time),
    /// It is empty, and has the time of a version.
    EmptyWithOldTime,
    /// A file or symlink has another name, mode, owner or time.
    Metadata,
    /// It is gone, or it is a directory. The change time is that of a directory, which any of its entries moves.
    Entry,
}

/// Whether the agreed version of a file had reached the disk before the outage, apart from its bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Placement {
    /// Its row says so, and the file system stores changes in order: the row cannot have survived alone.
    Survived,
    Unknown,
}

impl OutageTimes {
    /// Whether a difference is the work of a user; `changed` is the change time of the file, or of the nearest
    /// directory above it. In doubt new bytes are an edit, and anything else is damage, so that no content is lost.
    pub(super) fn is_edit(
        self,
        difference: Difference,
        changed: Time,
        placement: Placement,
    ) -> bool {
        let is_touched = placement == Placement::Survived && changed > self.last_write;
        match difference {
            Difference::NewContent => true,
            Difference::Emptied(mtime) => self.is_after_reboot(mtime),
            Difference::EmptyWithOldTime => false,
            Difference::ContentWithOldTime | Difference::Entry => is_touched,
            Difference::Metadata => is_touched || changed > self.last_step(),
        }
    }

    /// Whether the run before the outage can have made a change of this time.
    pub(super) fn may_be_daemons(self, changed: Time, placement: Placement) -> bool {
        let is_late = if self.has_rebooted() {
            changed > self.last_step()
        } else {
            changed > self.last_write
        };
        changed < self.latest()
            && !self.is_after_reboot(changed)
            && !(is_late && placement == Placement::Survived)
    }

    /// Whether an inode was made after that run had ended. Without a reboot, only the journal's time can tell: each
    /// entry is made before the intent to place it is written.
    pub(super) fn is_born_later(self, born: Time) -> bool {
        self.is_ordered && !self.has_rebooted() && born > self.last_write
    }

    /// Whether a file was made, or written, when the outage was over. It is a user's even if a version has the same time.
    pub(super) fn is_written_since(self, stat: &Stat) -> bool {
        let is_since = |time| time > self.latest() || self.is_after_reboot(time);
        is_since(stat.btime) || stat.mtime == stat.ctime && is_since(stat.ctime)
    }

    fn has_rebooted(self) -> bool {
        self.boot.is_some_and(|boot| self.last_write < boot)
    }

    /// A time by which the outage was over. A host without a battery may boot with its clock behind.
    fn latest(self) -> Time {
        if self.detected < self.last_write { self.last_step() } else { self.detected }
    }

    fn last_step(self) -> Time {
        Time { secs: self.last_write.secs.saturating_add(LAST_STEP_SECS), ..self.last_write }
    }

    /// Whether the host has booted since the outage, and a time is after that.
    fn is_after_reboot(self, time: Time) -> bool {
        self.boot.is_some_and(|boot| self.last_write < boot && boot <= time)
    }
}

#[cfg(test)]
mod tests {
    use super::Difference::*;
    use super::Placement::{Survived, Unknown};
    use super::*;

    fn at(secs: i64) -> Time {
        Time { secs, nanos: 0 }
    }

    proptest::proptest! {
        #[test]
        fn the_daemon_has_changed_nothing_since_the_reboot(boot in 0..400_i64, changed in 0..500_i64) {
            let outage = OutageTimes { last_write: at(100), detected: at(400), is_ordered: true, boot: Some(at(boot)) };
            let end = if boot > 100 { boot } else { 400 };
            assert_eq!(outage.may_be_daemons(at(changed), Unknown), changed < end);
            assert_eq!(outage.may_be_daemons(at(changed), Survived), changed < if boot > 100 { boot.min(103) } else { 101 });
            assert_eq!(outage.is_born_later(at(changed)), boot <= 100 && changed > 100);
        }
    }

    #[test]
    fn a_clock_that_is_behind_makes_no_old_change_a_users() {
        let outage = OutageTimes {
            last_write: at(100),
            detected: at(20),
            is_ordered: true,
            boot: Some(at(0)),
        };
        assert!(outage.may_be_daemons(at(99), Unknown) && !outage.may_be_daemons(at(103), Unknown));
    }

    #[test]
    fn only_what_an_outage_can_have_done_is_damage() {
        let outage = OutageTimes {
            last_write: at(100),
            detected: at(400),
            is_ordered: true,
            boot: Some(at(200)),
        };
        for (difference, changed, placement, is_edit) in [
            (NewContent, 50, Unknown, true),
            (ContentWithOldTime, 100, Survived, false),
            (ContentWithOldTime, 300, Unknown, false),
            (ContentWithOldTime, 101, Survived, true),
            (Emptied(at(150)), 300, Survived, false),
            (Emptied(at(200)), 200, Unknown, true),
            (EmptyWithOldTime, 300, Survived, false),
            (Metadata, 100, Survived, false),
            (Metadata, 101, Survived, true),
            (Metadata, 102, Unknown, false),
            (Metadata, 103, Unknown, true),
            (Entry, 100, Survived, false),
            (Entry, 101, Survived, true),
            (Entry, 300, Unknown, false),
        ] {
            let found = outage.is_edit(difference, at(changed), placement);
            assert_eq!(found, is_edit, "{difference:?} at {changed}, {placement:?}");
        }
        let remounted = OutageTimes { boot: Some(at(10)), ..outage };
        assert!(!remounted.is_edit(Emptied(at(300)), at(300), Survived));
    }
}
