//! Replicates the modification times of directories, from [`Level::RULES`] on.
//!
//! Placing a file changes the time of its directory, so that time cannot be compared like other attributes, and rows do
//! not have it. Instead, a node sends the time of a directory after a user changed it, and sets the log's time again
//! after its own writes. [`super::directory_notes`] tells the two apart, and [`pickbox_types::directory_time`] keeps a time from
//! being shown twice.

use pickbox_fs::{Dir, FolderError, Found};
use pickbox_types::directory_time::{presumably_shown, stands_for};
use pickbox_types::level::Level;
use pickbox_types::name::Name;
use pickbox_types::observation::Hint;
use pickbox_types::record::{Body, FileId, Record};
use pickbox_types::stat::{Kind, Stat};
use pickbox_types::time::Time;

use super::directory_notes::{COARSE_SECS, Edit, Write};
use crate::engine::clients::explain::PendingItem;
use crate::engine::fatal::Fatal;
use crate::engine::gates::Activity;
use crate::engine::outbound::wall_clock::wall_time;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};

/// Directories whose time is set in one pass, unless a client waits.
const SET_PER_PASS_MAX: usize = 512;
/// Entries of a deleted directory whose ages are looked at.
const LEFT_ENTRIES_MAX: usize = 256;
/// The row of the index that says when the former run left all directories with the log's time.
const SETTLED_ROW: &str = "directory_times";

impl Engine {
    fn has_directory_time(&self, id: LocalId) -> bool {
        self.index.level() >= Level::RULES && !matches!(id, LocalId::ROOT | LocalId::QUARANTINE)
    }

    fn directory_record(&self, id: LocalId) -> Result<Option<Record>, Fatal> {
        let Some(file) = self.file_of(id)? else { return Ok(None) };
        Ok(self.index.record(file)?.filter(|record| record.body == Body::Directory))
    }

    /// Notes that a user created this directory or changed its entries.
    pub(in crate::engine) fn directory_edited(&mut self, id: LocalId) {
        // The files that a node brings along when it joins are no change.
        let is_joining = self.lifecycle.adoption.is_some() && !self.has_scanned();
        if self.has_directory_time(id) && !is_joining {
            self.disk.times.edit(id, Edit::Entries, self.clock.now_ms);
        }
    }

    /// Notes that the log gets this directory from this node, and needs its time.
    pub(in crate::engine) fn directory_proposed(&mut self, id: LocalId) {
        if self.has_directory_time(id) {
            self.disk.times.edit(id, Edit::Entries, self.clock.now_ms);
        }
    }

    /// Notes that the daemon is about to change the names in a directory.
    pub(in crate::engine) fn directory_written(&mut self, id: LocalId) {
        self.disk.former_times.take(id);
        self.note_write(id, Write::Names);
    }

    /// The same if it only removes one.
    pub(in crate::engine) fn directory_loses_entry(&mut self, entry: &Placed, dir: &Dir) {
        if let Some(seen) = &entry.seen
            && !self.sightings.ignoring.is_empty()
        {
            let present = || Some(dir.stat_self().ok()?.mtime);
            self.disk.former_times.removing(entry.parent, &seen.stat, self.clock.now_ms, present);
        }
        self.note_write(entry.parent, Write::Names);
    }

    /// Gives a deleted directory that has to stay the time from before its entries were removed.
    pub(in crate::engine) fn restore_former_time(&mut self, id: LocalId) {
        let Some(former) = self.disk.former_times.take(id) else { return };
        let restored = self.dir(id).and_then(|dir| {
            let mut left = Vec::new();
            for entry in dir.list()?.take(LEFT_ENTRIES_MAX) {
                left.extend(dir.look(&entry?.name).known()?);
            }
            dir.set_own_mtime(former.with(left.into_iter()))
        });
        if let Err(error) = restored {
            log::debug!("event=time_not_set error=\"{error}\"");
        }
    }

    fn note_write(&mut self, id: LocalId, write: Write) {
        if !self.has_directory_time(id) {
            return;
        }
        let mut shown = None;
        if !self.disk.times.is_writing(id)
            && let Ok(Some(record)) = self.directory_record(id)
            && let Found::Present(stat) = self.look_at_directory(id)
            && stands_for(stat.mtime, record.attributes.mtime)
        {
            self.disk.times.shows(id, stat.mtime, record.attributes.mtime);
            shown = Some(stat.mtime);
        }
        let folder = &self.disk.folder;
        self.disk.times.write((id, write), shown, self.clock.now_ms, || wall_time(folder));
    }

    /// The same for all directories that change when a row becomes `row`.
    pub(in crate::engine) fn row_written(
        &mut self,
        id: LocalId,
        row: &Placed,
    ) -> Result<(), Fatal> {
        if self.index.level() < Level::RULES {
            return Ok(());
        }
        let former = self.tables()?.shared(id)?;
        let kind = |row: &Placed| row.seen.as_ref().map(|seen| seen.stat.kind);
        match &former {
            Some(was)
                if (was.parent, &was.name, kind(was)) == (row.parent, &row.name, kind(row)) =>
            {
                self.note_write(row.parent, Write::Version);
            }
            _ => {
                self.directory_written(row.parent);
                if let Some(was) = &former {
                    self.directory_written(was.parent);
                }
            }
        }
        let stat = |row: &Placed| row.seen.as_ref().map(|seen| seen.stat);
        if let Some(new) = stat(row).filter(|stat| stat.kind == Kind::Directory)
            && former.and_then(|former| stat(&former)).is_none_or(|old| !old.same_inode(&new))
        {
            self.directory_written(id);
        }
        Ok(())
    }

    /// Gives a directory the log's time, because it has just become the log's directory.
    pub(in crate::engine) fn directory_joined(&mut self, id: LocalId) {
        if self.has_directory_time(id) {
            self.disk.times.doubt(id, self.clock.now_ms);
        }
    }

    /// Takes in the time that the watcher saw on a directory.
    pub(in crate::engine) fn saw_directory_time(
        &mut self,
        parent: LocalId,
        name: &Name,
        stat: &Stat,
        hint: Hint,
    ) -> Result<(), Fatal> {
        let is_event = hint.has(Hint::ATTRIBUTES.with(Hint::WROTE));
        if self.index.level() < Level::RULES || !is_event && !hint.has(Hint::SCANNED) {
            return Ok(());
        }
        let Some(id) = self.tables()?.at(parent, name)? else { return Ok(()) };
        let Some(record) = self.directory_record(id)? else { return Ok(()) };
        let agreed = record.attributes.mtime;
        let now_ms = self.clock.now_ms;
        let is_first_walk = !self.has_scanned();
        let has_rules = !self.sightings.ignoring.is_empty();
        let times = &mut self.disk.times;
        if stands_for(stat.mtime, agreed) {
            return Ok(());
        }
        if agreed == Time::default() {
            // It was created before directories had times. The node that created it knows best.
            if is_event || record.author == self.me {
                times.edit(id, Edit::Touched, now_ms);
            }
        } else if is_event {
            times.edit(id, Edit::Touched, now_ms);
        } else if let Some(stop) = times.settled_at.filter(|_| is_first_walk && stat.mtime > agreed)
        {
            // A change of entries sets both times alike. The walk finds it by itself, unless they are ignored.
            if stat.ctime >= stop && (!has_rules || stat.mtime != stat.ctime) {
                times.edit(id, Edit::Touched, now_ms);
            }
        } else if is_first_walk || stat.mtime < agreed {
            if stat.mtime > agreed && self.lifecycle.adoption.is_none() {
                times.shows(id, presumably_shown(agreed, stat.ctime), agreed);
            }
            times.doubt(id, now_ms);
        }
        Ok(())
    }

    /// Takes in the times that an entry changed, each with its former value.
    pub(in crate::engine) fn directory_times_applied(
        &mut self,
        timed: &[(FileId, Time)],
        is_own: bool,
    ) -> Result<(), Fatal> {
        for (file, former) in timed {
            if let Some(id) = self.row_of(*file)?
                && !(is_own && self.disk.times.is_sent(id))
            {
                self.disk.times.changed_in_log(id, *former, self.clock.now_ms);
            }
        }
        if is_own {
            let landed = self.disk.times.landed().into_iter().map(PendingItem::DirectoryTime);
            self.clients.barriers.flushes.items_landed(landed, self.outbound.last_serial);
        }
        Ok(())
    }

    /// Whether times have to be proposed even without another change.
    pub(in crate::engine) fn has_directory_times_to_send(&self) -> bool {
        let is_flushed = self.clients.barriers.flushes.await_commit();
        self.disk.times.send_ms().is_some_and(|due_ms| is_flushed || due_ms <= self.clock.now_ms)
    }

    /// The next directory whose time has to be proposed. `is_made` tells whether the draft creates a directory.
    pub(in crate::engine) fn next_directory_time(
        &mut self,
        is_made: impl Fn(LocalId) -> bool,
    ) -> Result<Option<(LocalId, Time)>, Fatal> {
        while let Some((id, edit)) = self.disk.times.next_edited() {
            if !is_made(id) && self.file_of(id)?.is_none() || self.is_cut_row(id)? {
                continue;
            }
            if self.row(id)?.map_or(Ok(None), |row| self.fence_around(&row))?.is_some() {
                // The log would refuse it. The writer's time comes back instead.
                self.disk.times.doubt(id, self.clock.now_ms);
                continue;
            }
            let stat = match self.look_at_directory(id) {
                Found::Present(stat) => stat,
                // A directory that is closed to the daemon is reported as left out.
                Found::Absent | Found::Unknown(FolderError::Blocked { .. }) => continue,
                Found::Unknown(_) => {
                    self.directory_edited(id);
                    break;
                }
            };
            let agreed = self.directory_record(id)?.map(|record| record.attributes.mtime);
            if self.disk.times.sends((id, edit), stat.mtime, agreed.unwrap_or_default()) {
                return Ok(Some((id, stat.mtime)));
            }
        }
        Ok(None)
    }

    /// Sets the log's time on the directories that are due; on all of them before a waiting client is answered.
    pub(in crate::engine) fn directory_times_pass(&mut self) -> Result<(), Fatal> {
        let folder = &self.disk.folder;
        self.disk.times.end_writes(|| wall_time(folder));
        if self.is_folder_awaited() {
            self.hurry_directory_times()?;
        }
        self.set_directory_times(self.clock.now_ms, SET_PER_PASS_MAX)
    }

    /// Sets all times at once if all files are placed, because a client waits for the folder.
    pub(in crate::engine) fn hurry_directory_times(&mut self) -> Result<(), Fatal> {
        if self.inbound.unplaced.since().is_some() {
            return Ok(());
        }
        self.set_directory_times(u64::MAX, usize::MAX)
    }

    fn may_set_directory_times(&self) -> bool {
        // Before the end of the first walk, a user's changes of a directory may be unknown.
        self.has_scanned() && self.may(Activity::Place)
    }

    fn set_directory_times(&mut self, until_ms: u64, most: usize) -> Result<(), Fatal> {
        for _ in 0..self.disk.times.len().min(most) {
            let is_due = self.disk.times.due_ms().is_some_and(|due_ms| due_ms <= until_ms);
            if !is_due || !self.may_set_directory_times() {
                break;
            }
            let Some((id, note)) = self.disk.times.take(self.clock.now_ms) else { continue };
            let Some(record) = self.directory_record(id)? else { continue };
            let agreed = record.attributes.mtime;
            // RACE: a user's change between the two calls loses its time.
            if agreed != Time::default()
                && !self.is_cut_row(id)?
                && let Ok(dir) = self.dir(id)
                && dir.stat_self().is_ok_and(|stat| note.replaces(stat.mtime, agreed))
                && let Some(time) = self.disk.times.next_time(id, note, agreed)
                && let Err(error) = dir.set_own_mtime(time)
            {
                // Only the owner of a directory and root may set its time.
                log::debug!("event=time_not_set error=\"{error}\"");
            }
        }
        Ok(())
    }

    /// When times have to be set or sent, in milliseconds of this run.
    pub(super) fn directory_times_deadline(&self) -> Option<u64> {
        let may_send = self.outbound.in_flight.is_none() && self.may(Activity::Propose);
        let set_ms = self.disk.times.due_ms().filter(|_| self.may_set_directory_times());
        set_ms.into_iter().chain(self.disk.times.send_ms().filter(|_| may_send)).min()
    }

    /// Sets all times before the node stops, so that the next run can take any other time for a user's.
    pub(in crate::engine) fn settle_directory_times(&mut self) -> Result<(), Fatal> {
        self.set_directory_times(u64::MAX, usize::MAX)?;
        if self.index.level() >= Level::RULES && self.has_scanned() && self.disk.times.len() == 0 {
            let secs = wall_time(&self.disk.folder).secs.saturating_sub(COARSE_SECS);
            self.set_meta(SETTLED_ROW, &secs.to_le_bytes())?;
        }
        Ok(())
    }

    /// Reads what [`Self::settle_directory_times`] stored.
    pub(in crate::engine) fn load_directory_times(&mut self) -> Result<(), Fatal> {
        let Some(row) = self.meta(SETTLED_ROW)? else { return Ok(()) };
        // The row of 0.3.0 has no time.
        let secs = row.try_into().map_or(0, i64::from_le_bytes);
        self.disk.times.settled_at = Some(Time { secs, nanos: 0 });
        self.drop_meta(SETTLED_ROW)
    }
}
