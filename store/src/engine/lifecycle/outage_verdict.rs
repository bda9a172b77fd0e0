//! Tells the damage of a power outage from what a user did before the daemon started again. Damage is replaced by the
//! log's version, and an edit is sent to all nodes.
//!
//! An outage only loses changes. It leaves an earlier state of a file, the file that had the name before, or a file
//! that has the time of a save and not all of its bytes. It never makes up a modification time, nor gives a file a change
//! time after the outage.
//!
//! The time of the outage is unknown, but the daemon writes its journal around each change of the folder. So changes
//! after the last write are a user's, apart from the one step that was under way. The journal is not synced, though:
//! the disk may have lost its last writes, and kept changes of the folder that came after them.
//!
//! A file system that is mounted again after an unclean stop counts as an outage too. Then there is no reboot to go by.

use pickbox_types::stat::Stat;
use pickbox_types::time::Time;

/// How long after its last journal write the daemon may have changed the folder.
const LAST_STEP_SECS: i64 = 2;

/// What is known about the time of a power outage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct OutageTimes {
    /// When the run before the outage last wrote its journal, as far as that reached the disk.
    pub(super) last_write: Time,
    /// When a start of the daemon noticed the outage.
    pub(super) detected: Time,
    /// When this host last booted, which may be before the outage; `None` if that is unknown.
    pub(super) boot: Option<Time>,
    /// Whether the journal and the folder are on one file system that stores changes in order.
    pub(super) is_ordered: bool,
}

/// How a file on the disk differs from the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Difference {
    /// A file or symlink has other bytes, and a modification time that no version of it had.
    NewContent,
    /// A file has the bytes of a version that the log replaced after the last checkpoint, and this modification time,
    /// which no version of it had.
    FormerContent(Time),
    /// A file or symlink has other bytes, and the modification time of a version.
    ContentWithOldTime,
    /// A file or symlink has other bytes under the modification time of its base, and also another name, mode, owner or
    /// extended attribute. It has this birth time.
    ContentAndMetadata(Time),
    /// A file is empty, and has this modification time, which no version of it had.
    Emptied(Time),
    /// A file is empty, and has the modification time of a version.
    EmptyWithOldTime,
    /// A file or symlink has another name, mode, owner or time.
    Metadata,
    /// The entry is gone, or it is a directory. Only the change time of a directory is at hand, which any of its
    /// entries moves.
    Entry,
}

/// Whether the agreed version of a file had reached the disk before the outage, apart from its bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Placement {
    /// The journal has the row of that version, and the file system stores changes in order. So the placing, which came
    /// before the row, survived too, and the outage cannot have undone it.
    Survived,
    /// The outage may have undone the placing, or the journal's record of it.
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
        // The daemon had finished with the file, and it has changed since the last sign of the daemon.
        // If the placing may not have survived, a later change time can be the daemon's own, from a step whose journal
        // write was lost. The file would be sent although it may be torn.
        let is_touched = placement == Placement::Survived && changed > self.last_write;
        match difference {
            // An outage makes up no modification time, so a program wrote these bytes.
            Difference::NewContent => true,
            // An overwrite in place may have kept its time and lost its bytes, which uncovers the last synced ones. No
            // version has that time if the save was never sent, or a later one overtook it. As an edit, the file would
            // replace a newer, committed version on all nodes. After a reboot, the time shows whether a user has put
            // the former bytes back since. After a mere remount, only the daemon's last sign can show that.
            Difference::FormerContent(mtime) => {
                if self.has_rebooted() {
                    self.is_after_reboot(mtime)
                } else {
                    is_touched
                }
            }
            // A save just before the outage may have kept its time and lost its bytes. As an edit, it would empty the
            // file on all nodes. So after a mere remount, a file that a user has emptied is filled again too, which
            // loses no content.
            Difference::Emptied(mtime) => self.is_after_reboot(mtime),
            // The typical damage: the inode reached the disk, and its bytes did not.
            Difference::EmptyWithOldTime => false,
            // An outage leaves just this. A late change time counts only if the placing survived: otherwise the
            // daemon's own rename or `chmod` may have given it to a torn file, or to a directory by any of its entries.
            // If it survived, this is taken for a save that kept the modification time, although a torn file looks the
            // same after a `chmod` to the mode that it had.
            Difference::ContentWithOldTime | Difference::Entry => is_touched,
            // A user's `chmod` or rename explains the change time, so nothing shows a save, and the bytes may be torn.
            // Only a file that was made after the outage is certainly not. Such a file also has a late change time, so
            // `is_touched` adds only that the placing survived. That is a precaution: `is_born_later` already rules out
            // the daemon's own files.
            Difference::ContentAndMetadata(born) => is_touched && self.is_born_later(born),
            // The bytes are sound and the change time is the file's own, so a time after the daemon's last step
            // suffices. If the journal has lost writes, that may still be the daemon's own step. The mistake then sends
            // a name or attributes, but no torn bytes.
            Difference::Metadata => is_touched || changed > self.last_step(),
        }
    }

    /// Whether the run before the outage can have made a change with the change time `changed`.
    pub(super) fn may_be_daemons(self, changed: Time, placement: Placement) -> bool {
        // `is_late` counts only for a file whose row survived, and that file's step was over before the row was
        // written. So the margin of `last_step` is only a precaution. After a reboot it costs next to nothing, since
        // `is_after_reboot` recognises what a user has done since. Without a reboot a user can act right after the last
        // journal write, and the margin would have that change undone.
        let is_late = if self.has_rebooted() {
            changed > self.last_step()
        } else {
            changed > self.last_write
        };
        // Unless the row survived, the journal may have lost writes, and the daemon may have worked on after
        // `last_write`. Its own change would then be sent as a user's.
        let is_after_daemon = is_late && placement == Placement::Survived;
        // The change is a user's, and must not be undone, if it came after the outage was detected, after the reboot,
        // or after the daemon had finished with the file. The first is the only bound that every outage has.
        changed < self.latest() && !self.is_after_reboot(changed) && !is_after_daemon
    }

    /// Whether the journal's time proves that an inode was made after the run before the outage had ended. This stands
    /// in for the boot time if there was no reboot. The daemon makes each entry before it writes the intent to place
    /// it, so on a file system that keeps that order, none of its entries is younger than the journal.
    pub(super) fn is_born_later(self, born: Time) -> bool {
        // Without `is_ordered`, the daemon's own torn file could be younger than the journal, and would be sent.
        // `has_rebooted` only keeps this proof to the case that needs it. After a reboot, the callers recognise a
        // user's new files by the boot time (`is_written_since`, `may_be_daemons`).
        self.is_ordered && !self.has_rebooted() && born > self.last_write
    }

    /// Whether a file was made, or written, when the outage was over. It is a user's even if a version has the same
    /// time.
    pub(super) fn is_written_since(self, stat: &Stat) -> bool {
        // The reboot comes before the detection, so it also covers what a user did before the daemon started. After a
        // mere remount there is only the detection.
        let is_since = |time| time > self.latest() || self.is_after_reboot(time);
        // A write sets both times alike. A rename or a `chmod` moves only the change time, and leaves torn bytes torn.
        let was_last_written = stat.mtime == stat.ctime;
        // The birth time shows a new file, as from an editor or `cp -p`, and the other two a write in place.
        is_since(stat.btime) || (was_last_written && is_since(stat.ctime))
    }

    pub(super) fn has_rebooted(self) -> bool {
        self.boot.is_some_and(|boot| self.last_write < boot)
    }

    /// A time by which the outage was over. A host without a battery may boot with its clock behind. By `detected`, the
    /// daemon's last changes would then look like a user's, so the journal's time counts instead. The price is that a
    /// user's changes under that wrong clock can look like the daemon's.
    fn latest(self) -> Time {
        if self.detected < self.last_write { self.last_step() } else { self.detected }
    }

    /// The latest time at which the step that followed the last journal write can have changed the folder.
    fn last_step(self) -> Time {
        Time { secs: self.last_write.secs.saturating_add(LAST_STEP_SECS), ..self.last_write }
    }

    /// Whether the host has booted since the outage, and a time is after that.
    fn is_after_reboot(self, time: Time) -> bool {
        // A boot before the last journal write is the one under which the daemon ran. All its own changes are later
        // than that, so torn files would pass for a user's.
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
            (FormerContent(at(99)), 99, Survived, false),
            (FormerContent(at(150)), 300, Survived, false),
            (FormerContent(at(200)), 200, Unknown, true),
            (ContentWithOldTime, 100, Survived, false),
            (ContentWithOldTime, 300, Unknown, false),
            (ContentWithOldTime, 101, Survived, true),
            (ContentAndMetadata(at(50)), 300, Survived, false),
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
        assert!(!remounted.is_edit(FormerContent(at(99)), at(99), Survived));
        assert!(remounted.is_edit(FormerContent(at(300)), at(300), Survived));
        assert!(remounted.is_edit(ContentAndMetadata(at(300)), at(300), Survived));
    }
}
