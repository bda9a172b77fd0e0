//! Decides whose modification time a directory has: a user's, which is sent, or the daemon's, which is replaced by the
//! log's.
//!
//! Each file that the daemon places changes the time of its directory. If that were sent, the nodes would send times
//! back and forth. So the daemon notes when it wrote, and sets the log's time again a moment later.
//!
//! Programs that cache a listing compare times for equality, so a directory must not show the same time with other
//! names in it. It gets the log's time plus a *step* of about a microsecond instead. Such a time *stands for* the
//! log's.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use pickbox_types::directory_time::{stands_for, unshown};
use pickbox_types::time::Time;

use crate::placed::LocalId;

/// How long after a change a directory's time is set, or sent without another change. A burst costs one call.
const DELAY_MS: u64 = 1_000;
/// How much older than the clock a new time can be on a file system with coarse times.
pub(super) const COARSE_SECS: i64 = 2;
/// The most replicated times that are remembered for one directory.
const SHOWN_MAX: usize = 4;
/// The most directories for which shown times are remembered.
const SHOWING_MAX: usize = 16_384;

/// What a user did to a directory. The later variant is the stronger evidence, and prevails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::engine) enum Edit {
    /// Perhaps set its time. The event may also be the echo of the daemon's own call.
    Touched,
    /// Created, renamed or deleted an entry, or created the directory.
    Entries,
}

/// What the daemon does to a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Write {
    /// It puts a new version of a file under the same name.
    Version,
    /// It adds, removes or renames an entry.
    Names,
}

/// Why a directory may not have the time that the log has.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct DirectoryNote {
    /// The times that the daemon's own writes can have given it. The end is known when the pass is over.
    written: Option<(Time, Option<Time>)>,
    /// The time that it showed before those writes, as long as it still has the same names. It may show that again.
    unchanged: Option<Time>,
    /// The log's time before it changed.
    former: Option<Time>,
    /// Whether the origin of its time is unknown, as after a kill.
    is_doubtful: bool,
}

impl DirectoryNote {
    /// Whether a time on the disk is to be replaced by the log's: if it is older, of unknown origin, or known to be no
    /// user's. Any other newer time comes from a change that is ignored or not reported yet. It stays, because programs
    /// such as git and Python rely on it to notice new files.
    pub(super) fn replaces(&self, disk: Time, agreed: Time) -> bool {
        // A time that stands for the log's is right already, and setting it again would use up a step. An older one
        // would make `ls -t` sort otherwise than on the other hosts. A doubtful or explained one may be just the moment
        // at which a file arrived here.
        !stands_for(disk, agreed) && (disk < agreed || self.is_doubtful || self.explains(disk))
    }

    /// Whether a time on the disk is known not to come from a user.
    fn explains(&self, disk: Time) -> bool {
        let is_written =
            |(from, to): (Time, Option<Time>)| from <= disk && to.is_none_or(|to| disk <= to);
        // It is from the daemon's own writes, or it is the log's former time, which the disk has not caught up from.
        // Sent as an edit, the first would spread the time of an arrival, and the second would undo another host's
        // change.
        self.written.is_some_and(is_written)
            || self.former.is_some_and(|former| stands_for(disk, former))
    }
}

/// The directories whose time has to be compared with the log.
#[derive(Debug, Default)]
pub(in crate::engine) struct DirectoryNotes {
    notes: BTreeMap<LocalId, DirectoryNote>,
    /// The keys of `notes`, each with the time at which it is due.
    due: VecDeque<(u64, LocalId)>,
    /// Directories that the daemon wrote to in this pass.
    writing: Vec<LocalId>,
    /// The directories that users have changed, and whose time is still to be sent.
    edited: BTreeMap<LocalId, Edit>,
    /// When `edited` is sent even without another change.
    send_ms: Option<u64>,
    /// Directories whose time is in the proposal in flight.
    sent: BTreeSet<LocalId>,
    /// The replicated times that directories have shown, each with its last step; the latest first.
    shown: BTreeMap<LocalId, VecDeque<Time>>,
    /// When the former run stopped, if it left all directories with the log's time. The first walk then takes a newer
    /// time from after the stop for a user's. Without it, the walk sets the log's time everywhere.
    pub(super) settled_at: Option<Time>,
}

impl DirectoryNotes {
    fn note(&mut self, id: LocalId, now_ms: u64) -> &mut DirectoryNote {
        self.notes.entry(id).or_insert_with(|| {
            self.due.push_back((now_ms + DELAY_MS, id));
            DirectoryNote::default()
        })
    }

    /// Notes that a directory shows a time that stands for `agreed`, so that this step is not used again.
    pub(super) fn shows(&mut self, id: LocalId, time: Time, agreed: Time) {
        if self.shown.len() >= SHOWING_MAX && !self.shown.contains_key(&id) {
            // Forgetting one does little harm: the daemon looks at a directory's time before it writes to it again.
            self.shown.pop_first();
        }
        let shown = self.shown.entry(id).or_default();
        let last =
            shown.iter().copied().filter(|time| stands_for(*time, agreed)).fold(time, Time::max);
        shown.retain(|time| !stands_for(*time, agreed));
        shown.truncate(SHOWN_MAX - 1);
        shown.push_front(last);
    }

    /// The time to give a directory for `agreed`, which counts as shown from now on. With the same names as before it
    /// gets its former time back, and otherwise the next step. `None` if the steps are used up: the directory then
    /// keeps the time that the kernel gave it.
    pub(super) fn next_time(
        &mut self,
        id: LocalId,
        note: DirectoryNote,
        agreed: Time,
    ) -> Option<Time> {
        let next = || unshown(agreed, self.shown.get(&id).into_iter().flatten().copied());
        let time = note.unchanged.filter(|time| stands_for(*time, agreed)).or_else(next)?;
        self.shows(id, time, agreed);
        Some(time)
    }

    /// Whether the daemon has written to a directory in this pass.
    pub(super) fn is_writing(&self, id: LocalId) -> bool {
        self.notes.get(&id).is_some_and(|note| matches!(note.written, Some((_, None))))
    }

    /// Notes that the daemon is about to change the entries of a directory, which has `shown` a time. `wall` gives the
    /// time of day.
    pub(super) fn write(
        &mut self,
        id: LocalId,
        write: Write,
        shown: Option<Time>,
        now_ms: u64,
        wall: impl FnOnce() -> Time,
    ) {
        let DirectoryNote { written, unchanged, .. } = self.note(id, now_ms);
        if write == Write::Names {
            // With other names, the former time must not come back.
            *unchanged = None;
        } else if written.is_none() {
            // Only before the first write is the time on the disk not the daemon's own.
            *unchanged = shown;
        }
        let from = match *written {
            // The span of this pass is open already.
            Some((_, None)) => return,
            Some((from, Some(_))) => from,
            None => Time { secs: wall().secs.saturating_sub(COARSE_SECS), nanos: 0 },
        };
        *written = Some((from, None));
        self.writing.push(id);
    }

    /// Closes the spans of this pass's writes, so that a later time on the disk counts as a user's.
    pub(super) fn end_writes(&mut self, wall: impl FnOnce() -> Time) {
        if self.writing.is_empty() {
            return;
        }
        let wall = wall();
        for id in self.writing.drain(..) {
            if let Some((_, to)) = self.notes.get_mut(&id).and_then(|note| note.written.as_mut()) {
                *to = Some(wall);
            }
        }
    }

    /// Notes that the log has changed the time of a directory from `former`. The first such time is kept, since the
    /// disk still has that.
    pub(super) fn changed_in_log(&mut self, id: LocalId, former: Time, now_ms: u64) {
        self.note(id, now_ms).former.get_or_insert(former);
    }

    /// Notes that a directory gets the log's time, whatever it has.
    pub(super) fn doubt(&mut self, id: LocalId, now_ms: u64) {
        self.note(id, now_ms).is_doubtful = true;
    }

    /// Notes that a user may have changed the time of a directory.
    pub(super) fn edit(&mut self, id: LocalId, edit: Edit, now_ms: u64) {
        // The user may have changed the names, so the former time must not come back.
        self.notes.entry(id).and_modify(|note| note.unchanged = None);
        let known = self.edited.entry(id).or_insert(edit);
        *known = edit.max(*known);
        // A change of entries is about to be proposed, and takes the time along. A mere `touch` has no such change to
        // wait for.
        let send_ms = if edit == Edit::Touched { now_ms } else { now_ms + DELAY_MS };
        self.send_ms = Some(self.send_ms.map_or(send_ms, |earlier| earlier.min(send_ms)));
    }

    pub(super) fn next_edited(&mut self) -> Option<(LocalId, Edit)> {
        let next = self.edited.pop_first();
        if self.edited.is_empty() {
            self.send_ms = None;
        }
        next
    }

    /// Decides whether the time of an edited directory is sent.
    pub(super) fn sends(&mut self, id: LocalId, edit: Edit, disk: Time, agreed: Time) -> bool {
        let is_explained = self.notes.get(&id).is_some_and(|note| note.explains(disk));
        // A touch may be the echo of the daemon's own write. A change of entries is surely a user's, so its time is
        // sent even if the daemon wrote at the same moment.
        // A time that stands for the log's is never sent: each host would add its step and send it back.
        let sends = !stands_for(disk, agreed) && (edit == Edit::Entries || !is_explained);
        if sends {
            // This becomes the log's time, and the directory has shown it. It must not come back with other names.
            self.shows(id, disk, disk);
            self.sent.insert(id);
        }
        sends
    }

    pub(super) fn is_sent(&self, id: LocalId) -> bool {
        self.sent.contains(&id)
    }

    /// Notes that the proposal in flight is committed. Returns the directories whose time it had.
    pub(super) fn landed(&mut self) -> BTreeSet<LocalId> {
        std::mem::take(&mut self.sent)
    }

    /// Queues the times of a proposal that has failed again.
    pub(in crate::engine) fn send_again(&mut self, now_ms: u64) {
        for id in std::mem::take(&mut self.sent) {
            // The time was judged a user's already. As `Touched`, it could now pass for the daemon's own, and be lost.
            self.edit(id, Edit::Entries, now_ms);
        }
    }

    /// The directories whose time may be missing in the log.
    pub(in crate::engine) fn owed(&self) -> impl Iterator<Item = LocalId> + '_ {
        let sent = self.sent.iter().filter(|id| !self.edited.contains_key(id));
        self.edited.keys().chain(sent).copied()
    }

    /// Whether a user's time of a directory is not committed yet.
    pub(in crate::engine) fn is_owed(&self, id: LocalId) -> bool {
        self.edited.contains_key(&id) || self.sent.contains(&id)
    }

    pub(super) fn send_ms(&self) -> Option<u64> {
        self.send_ms
    }

    pub(super) fn due_ms(&self) -> Option<u64> {
        self.due.front().map(|(due_ms, _)| *due_ms)
    }

    pub(super) fn len(&self) -> usize {
        self.due.len()
    }

    /// Takes the first note, with its directory. A directory whose own time is still to be committed goes to the end
    /// instead, because the log's older time would overwrite the user's.
    pub(super) fn take(&mut self, now_ms: u64) -> Option<(LocalId, DirectoryNote)> {
        let (_, id) = self.due.pop_front()?;
        if self.edited.contains_key(&id) || self.sent.contains(&id) {
            self.due.push_back((now_ms + DELAY_MS, id));
            return None;
        }
        self.notes.remove_entry(&id)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const ID: LocalId = LocalId::FIRST;

    fn time(secs: i64) -> Time {
        Time { secs, nanos: 0 }
    }

    fn written(from: i64, to: i64) -> DirectoryNotes {
        let mut notes = DirectoryNotes::default();
        notes.write(ID, Write::Names, None, 0, || time(from));
        notes.end_writes(|| time(to));
        notes
    }

    proptest! {
        #[test]
        fn the_daemons_own_time_is_replaced_and_never_sent(disk in 100..=110_i64, agreed in 1..90_i64) {
            let mut notes = written(100, 110);
            prop_assert!(!notes.sends(ID, Edit::Touched, time(disk), time(agreed)));
            let (_, note) = notes.take(0).unwrap();
            prop_assert!(note.replaces(time(disk), time(agreed)));
        }

        #[test]
        fn a_later_time_is_never_set_back(disk in 111..200_i64, agreed in 1..=110_i64) {
            let (_, note) = written(100, 110).take(0).unwrap();
            prop_assert!(!note.replaces(time(disk), time(agreed)));
            prop_assert!(written(100, 110).sends(ID, Edit::Touched, time(disk), time(agreed)));
        }
    }

    #[test]
    fn a_time_in_flight_is_not_replaced() {
        let mut notes = written(100, 110);
        assert!(notes.sends(ID, Edit::Entries, time(105), time(50)));
        assert!(notes.take(0).is_none());
        notes.landed();
        assert!(notes.take(0).is_some());
    }
}
