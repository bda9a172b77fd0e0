//! Decides whose time a directory has: a user's, which is sent, or the daemon's, which is replaced by the log's.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use pickbox_types::directory_time::{stands_for, unshown};
use pickbox_types::time::Time;

use crate::placed::LocalId;

/// How long after a change a directory's time is set, or sent without another change. A burst costs one call.
const DELAY_MS: u64 = 1_000;
/// How much older than the clock a new time can be on a file system with coarse times.
pub(super) const COARSE_SECS: i64 = 2;
/// The replicated times that are remembered for one directory, and the directories for which they are.
const SHOWN_MAX: usize = 4;
const SHOWING_MAX: usize = 16_384;

/// What a user did to a directory.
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
    Names,
}

/// Why a directory may not have the time that the log has.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct DirectoryNote {
    /// The times that the daemon's own writes can have given it. The end is known when the pass is over.
    written: Option<(Time, Option<Time>)>,
    /// The time that it showed before them, as long as it still has the same names.
    unchanged: Option<Time>,
    /// The log's time before it changed.
    former: Option<Time>,
    /// Whether the origin of its time is unknown, as after a kill.
    is_doubtful: bool,
}

impl DirectoryNote {
    /// Whether a time on the disk is to be replaced by the log's. Any other newer time comes from a change that is
    /// ignored or not reported yet. It stays, because programs such as git and Python rely on it to notice new files.
    pub(super) fn replaces(&self, disk: Time, agreed: Time) -> bool {
        !stands_for(disk, agreed) && (disk < agreed || self.is_doubtful || self.explains(disk))
    }

    /// Whether a time on the disk is known not to come from a user.
    fn explains(&self, disk: Time) -> bool {
        let is_written =
            |(from, to): (Time, Option<Time>)| from <= disk && to.is_none_or(|to| disk <= to);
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
    edited: BTreeMap<LocalId, Edit>,
    /// When `edited` is sent even without another change.
    send_ms: Option<u64>,
    /// Directories whose time is in the proposal in flight.
    sent: BTreeSet<LocalId>,
    /// The replicated times that directories have shown, each with its last step; the latest first.
    shown: BTreeMap<LocalId, VecDeque<Time>>,
    /// When the former run stopped, if it left all directories with the log's time.
    pub(super) settled_at: Option<Time>,
}

impl DirectoryNotes {
    fn note(&mut self, id: LocalId, now_ms: u64) -> &mut DirectoryNote {
        self.notes.entry(id).or_insert_with(|| {
            self.due.push_back((now_ms + DELAY_MS, id));
            DirectoryNote::default()
        })
    }

    /// A directory shows a time that stands for `agreed`.
    pub(super) fn shows(&mut self, id: LocalId, time: Time, agreed: Time) {
        if self.shown.len() >= SHOWING_MAX && !self.shown.contains_key(&id) {
            // The daemon looks at that directory's time before it writes to it again.
            self.shown.pop_first();
        }
        let shown = self.shown.entry(id).or_default();
        let last = shown.iter().copied().filter(|it| stands_for(*it, agreed)).fold(time, Time::max);
        shown.retain(|it| !stands_for(*it, agreed));
        shown.truncate(SHOWN_MAX - 1);
        shown.push_front(last);
    }

    /// The time to give a directory for `agreed`, which counts as shown from now on.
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

    /// The daemon is about to change the entries of a directory, which has `shown` a time. `wall` gives the time of day.
    pub(super) fn write(
        &mut self,
        (id, write): (LocalId, Write),
        shown: Option<Time>,
        now_ms: u64,
        wall: impl FnOnce() -> Time,
    ) {
        let DirectoryNote { written, unchanged, .. } = self.note(id, now_ms);
        *unchanged =
            if written.is_none() { shown } else { *unchanged }.filter(|_| write == Write::Version);
        let from = match *written {
            Some((_, None)) => return,
            Some((from, Some(_))) => from,
            None => Time { secs: wall().secs.saturating_sub(COARSE_SECS), nanos: 0 },
        };
        *written = Some((from, None));
        self.writing.push(id);
    }

    /// The writes of this pass are done.
    pub(super) fn end_writes(&mut self, wall: impl FnOnce() -> Time) {
        let Some(wall) = (!self.writing.is_empty()).then(wall) else { return };
        for id in self.writing.drain(..) {
            if let Some((_, to)) = self.notes.get_mut(&id).and_then(|note| note.written.as_mut()) {
                *to = Some(wall);
            }
        }
    }

    /// The log has changed the time of a directory, which was `former`.
    pub(super) fn changed_in_log(&mut self, id: LocalId, former: Time, now_ms: u64) {
        self.note(id, now_ms).former.get_or_insert(former);
    }

    /// A directory gets the log's time, whatever it has.
    pub(super) fn doubt(&mut self, id: LocalId, now_ms: u64) {
        self.note(id, now_ms).is_doubtful = true;
    }

    pub(super) fn edit(&mut self, id: LocalId, edit: Edit, now_ms: u64) {
        self.notes.entry(id).and_modify(|note| note.unchanged = None);
        let known = self.edited.entry(id).or_insert(edit);
        *known = edit.max(*known);
        // A change of entries is about to be proposed, and takes the time along.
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
    pub(super) fn sends(&mut self, (id, edit): (LocalId, Edit), disk: Time, agreed: Time) -> bool {
        let is_explained = self.notes.get(&id).is_some_and(|note| note.explains(disk));
        let sends = !stands_for(disk, agreed) && (edit == Edit::Entries || !is_explained);
        if sends {
            self.shows(id, disk, disk);
            self.sent.insert(id);
        }
        sends
    }

    pub(super) fn is_sent(&self, id: LocalId) -> bool {
        self.sent.contains(&id)
    }

    /// The proposal in flight is committed. Returns the directories whose time it had.
    pub(super) fn landed(&mut self) -> BTreeSet<LocalId> {
        std::mem::take(&mut self.sent)
    }

    /// The proposal in flight failed, so its times are sent again.
    pub(in crate::engine) fn send_again(&mut self, now_ms: u64) {
        for id in std::mem::take(&mut self.sent) {
            self.edit(id, Edit::Entries, now_ms);
        }
    }

    /// Whether a user's time is not committed yet.
    /// The directories whose time may be missing in the log.
    pub(in crate::engine) fn owed(&self) -> impl Iterator<Item = LocalId> + '_ {
        let sent = self.sent.iter().filter(|id| !self.edited.contains_key(id));
        self.edited.keys().chain(sent).copied()
    }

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

    /// Takes the first note, with its directory. A directory whose own time is still to be committed goes to the end.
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
        notes.write((ID, Write::Names), None, 0, || time(from));
        notes.end_writes(|| time(to));
        notes
    }

    proptest! {
        #[test]
        fn the_daemons_own_time_is_replaced_and_never_sent(disk in 100..=110_i64, agreed in 1..90_i64) {
            let mut notes = written(100, 110);
            prop_assert!(!notes.sends((ID, Edit::Touched), time(disk), time(agreed)));
            let (_, note) = notes.take(0).unwrap();
            prop_assert!(note.replaces(time(disk), time(agreed)));
        }

        #[test]
        fn a_later_time_is_never_set_back(disk in 111..200_i64, agreed in 1..=110_i64) {
            let (_, note) = written(100, 110).take(0).unwrap();
            prop_assert!(!note.replaces(time(disk), time(agreed)));
            prop_assert!(written(100, 110).sends((ID, Edit::Touched), time(disk), time(agreed)));
        }
    }

    #[test]
    fn a_time_in_flight_is_not_replaced() {
        let mut notes = written(100, 110);
        assert!(notes.sends((ID, Edit::Entries), time(105), time(50)));
        assert!(notes.take(0).is_none());
        notes.landed();
        assert!(notes.take(0).is_some());
    }
}
