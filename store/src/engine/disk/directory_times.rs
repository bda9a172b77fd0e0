//! Replicates the modification times of directories.
//!
//! Placing a file changes the time of its directory, so that time cannot be compared like other attributes, and rows do
//! not have it. Instead, a node sends the time of a directory after a user changed it, and sets the log's time again
//! after its own writes. [`super::directory_notes`] (`disk.times`) tells the two apart: `edit` queues a time for
//! sending, and `doubt` asks for the log's time to be set whatever the directory has.
//!
//! Programs that cache a listing compare times, so a directory must not show one time with two sets of names. It gets the
//! log's time plus a tiny step instead, which *stands for* that time ([`pickbox_types::directory_time`]).

use pickbox_fs::{Dir, FolderError, Found};
use pickbox_types::directory_time::{presumably_shown, stands_for};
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
    /// Whether the time of a directory is replicated. The top of the folder and the quarantine have no record in the
    /// log.
    fn has_directory_time(id: LocalId) -> bool {
        !matches!(id, LocalId::ROOT | LocalId::QUARANTINE)
    }

    fn directory_record(&self, id: LocalId) -> Result<Option<Record>, Fatal> {
        let Some(file) = self.file_of(id)? else { return Ok(None) };
        Ok(self.index.record(file)?.filter(|record| record.body == Body::Directory))
    }

    /// Notes that a user created this directory or changed its entries.
    pub(in crate::engine) fn directory_edited(&mut self, id: LocalId) {
        // The files that a node brings along when it joins are no change. Its first walk reports them all, so a change
        // after that (`has_scanned`) is a user's, and its time must be sent.
        let is_joining = self.lifecycle.adoption.is_some() && !self.has_scanned();
        // Their directories have the time at which they were copied here, which would replace the log's on all hosts.
        if Self::has_directory_time(id) && !is_joining {
            self.disk.times.edit(id, Edit::Entries, self.clock.now_ms);
        }
    }

    /// Notes that the log gets this directory from this node, and needs its time.
    pub(in crate::engine) fn directory_proposed(&mut self, id: LocalId) {
        if Self::has_directory_time(id) {
            self.disk.times.edit(id, Edit::Entries, self.clock.now_ms);
        }
    }

    /// Notes that the daemon is about to change the names in a directory.
    pub(in crate::engine) fn directory_written(&mut self, id: LocalId) {
        // The directory is not just being emptied, so its time from before the removals is of no use any more.
        self.disk.former_times.take(id);
        self.note_write(id, Write::Names);
    }

    /// Notes that the daemon is about to remove an entry from its directory `dir`.
    pub(in crate::engine) fn directory_loses_entry(&mut self, entry: &Placed, dir: &Dir) {
        // A deleted directory stays only for ignored files, so only with ignore rules is its former time needed. `seen`
        // tells the age of the entry, by which `restore_former_time` checks that time.
        if let Some(seen) = &entry.seen
            && !self.sightings.ignoring.is_empty()
        {
            let present = || Some(dir.stat_self().ok()?.mtime);
            self.disk.former_times.removing(entry.parent, &seen.stat, self.clock.now_ms, present);
        }
        self.note_write(entry.parent, Write::Names);
    }

    /// Gives a deleted directory that has to stay for its ignored files the time from before its entries were removed.
    /// Otherwise the remains of an old release would look like the newest to `ls -t`.
    pub(in crate::engine) fn restore_former_time(&mut self, id: LocalId) {
        let Some(former) = self.disk.former_times.take(id) else { return };
        let restored = self.dir(id).and_then(|dir| {
            let mut left = Vec::new();
            for entry in dir.list()?.take(LEFT_ENTRIES_MAX) {
                left.extend(dir.look(&entry?.name).known()?);
            }
            // The noted time may be that of the deletion itself. So if it is newer than all entries, the removed ones
            // and those that are left, the time of the newest entry is set instead.
            dir.set_own_mtime(former.with(left.into_iter()))
        });
        if let Err(error) = restored {
            log::debug!("event=time_not_set error=\"{error}\"");
        }
    }

    /// Notes that the daemon is about to write to a directory, so that the time this gives it is not sent.
    fn note_write(&mut self, id: LocalId, write: Write) {
        if !Self::has_directory_time(id) {
            return;
        }
        let mut shown = None;
        // The first write of a pass looks which step the directory has shown, so that it is not used for other names.
        if !self.disk.times.is_writing(id)
            && let Ok(Some(record)) = self.directory_record(id)
            && let Found::Present(stat) = self.look_at_directory(id)
            && stands_for(stat.mtime, record.attributes.mtime)
        {
            self.disk.times.shows(id, stat.mtime, record.attributes.mtime);
            shown = Some(stat.mtime);
        }
        let folder = &self.disk.folder;
        // The time of day opens the span of this pass's writes. A time within it counts as the daemon's.
        self.disk.times.write(id, write, shown, self.clock.now_ms, || wall_time(folder));
    }

    /// Notes the daemon's writes to all directories that change when a row becomes `row`.
    pub(in crate::engine) fn row_written(
        &mut self,
        id: LocalId,
        row: &Placed,
    ) -> Result<(), Fatal> {
        let former = self.tables()?.shared(id)?;
        let kind = |row: &Placed| row.seen.as_ref().map(|seen| seen.stat.kind);
        match &former {
            // The listing stays the same, so the directory may show its former time again. A listing has the kind of
            // each entry too, so another kind counts like another name.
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
        // A directory that the daemon has just made has the time of its making, not the log's.
        if let Some(new) = stat(row).filter(|stat| stat.kind == Kind::Directory)
            && former.and_then(|former| stat(&former)).is_none_or(|old| !old.same_inode(&new))
        {
            self.directory_written(id);
        }
        Ok(())
    }

    /// Gives a directory the log's time, because it has just become the log's directory.
    pub(in crate::engine) fn directory_joined(&mut self, id: LocalId) {
        if Self::has_directory_time(id) {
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
        // `has` asks for either hint. inotify reports a call that sets only the modification time as a write.
        let is_event = hint.has(Hint::ATTRIBUTES.with(Hint::WROTE));
        // Only an event that may have set the time, or a walk, tells something. Changes of entries are noted elsewhere.
        let is_telling = is_event || hint.has(Hint::SCANNED);
        if !is_telling {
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
            // If every node sent what its walk finds, the last one would win with the time at which the files arrived
            // there. An event may be a user's `touch`, which counts on any node.
            if is_event || record.author == self.me {
                times.edit(id, Edit::Touched, now_ms);
            }
        } else if is_event {
            // A user may have set the time. The echo of the daemon's own call is sorted out before it is sent.
            times.edit(id, Edit::Touched, now_ms);
        } else if is_first_walk
            && stat.mtime > agreed
            && let Some(stop) = times.settled_at
        {
            // The last run left all directories with the log's time, so a newer time since its stop is a user's. An
            // older one is undone below even if a user set it, which is a documented limit.
            // A change from before the stop was left unsent on purpose, as that of an ignored file, and stays so.
            if stat.ctime >= stop
                // Equal times come from a change of entries. With ignore rules, those may be ignored ones, whose time
                // must not spread. If they are not, the walk finds them, and that sends the time.
                && (!has_rules || stat.mtime != stat.ctime)
            {
                times.edit(id, Edit::Touched, now_ms);
            }
        } else if is_first_walk || stat.mtime < agreed {
            // After a kill, a newer time may be that of an arriving file, which must not spread. An older one is simply
            // behind. Both get the log's time. A later walk leaves newer times alone: they come from ignored files or
            // from changes that are yet to be reported.
            if stat.mtime > agreed && self.lifecycle.adoption.is_none() {
                // A newer time shows that the killed run was writing here. Which steps it had shown is unknown, so some
                // are skipped, or one could come back with other names. A folder that is being adopted had no such run.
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
                // A time that this node has sent is on its disk already. `is_sent` alone would also skip another host's
                // entry that comes while this node's time is in flight, and `is_own` alone a time that a client has set
                // through this node. The directory would then keep its former time.
                && !(is_own && self.disk.times.is_sent(id))
            {
                // By `former`, the log's old time on the disk is replaced even if it is newer than the log's new one.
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
        // A flush does not wait for the delay.
        let is_flushed = self.clients.barriers.flushes.await_commit();
        self.disk.times.send_ms().is_some_and(|due_ms| is_flushed || due_ms <= self.clock.now_ms)
    }

    /// The next directory whose time has to be proposed. `is_made` tells whether the draft creates a directory.
    pub(in crate::engine) fn next_directory_time(
        &mut self,
        is_made: impl Fn(LocalId) -> bool,
    ) -> Result<Option<(LocalId, Time)>, Fatal> {
        while let Some((id, edit)) = self.disk.times.next_edited() {
            // A directory that the log lacks is queued again when it is proposed. In a service with cuts, only the cuts
            // send changes.
            let is_unknown_to_log = !is_made(id) && self.file_of(id)?.is_none();
            if is_unknown_to_log || self.is_cut_row(id)? {
                continue;
            }
            if self.row(id)?.map_or(Ok(None), |row| self.fence_around(&row))?.is_some() {
                // Another host is the writer of this directory, so the log would refuse the time. The writer's comes back.
                self.disk.times.doubt(id, self.clock.now_ms);
                continue;
            }
            let stat = match self.look_at_directory(id) {
                Found::Present(stat) => stat,
                // A directory that is closed to the daemon is reported as left out.
                Found::Absent | Found::Unknown(FolderError::Blocked { .. }) => continue,
                Found::Unknown(_) => {
                    // It is tried again with a later draft; this loop would get the same directory at once.
                    self.directory_edited(id);
                    break;
                }
            };
            let agreed = self.directory_record(id)?.map(|record| record.attributes.mtime);
            // A time that stands for the log's is not sent. After a mere `Touched`, neither is one that the daemon's
            // own writes or the log's former time explain. Either would go back and forth between the hosts.
            if self.disk.times.sends(id, edit, stat.mtime, agreed.unwrap_or_default()) {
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
        // Each further file would spoil the time again, and the client has to wait for those files anyway.
        if self.inbound.unplaced.since().is_some() {
            return Ok(());
        }
        self.set_directory_times(u64::MAX, usize::MAX)
    }

    fn may_set_directory_times(&self) -> bool {
        // Before the end of the first walk, a user's changes of a directory may be unknown.
        // The log's time would overwrite the user's before that is sent. A halt of placing stops this write too.
        self.has_scanned() && self.may(Activity::Place)
    }

    fn set_directory_times(&mut self, until_ms: u64, most: usize) -> Result<(), Fatal> {
        for _ in 0..self.disk.times.len().min(most) {
            let is_due = self.disk.times.due_ms().is_some_and(|due_ms| due_ms <= until_ms);
            if !is_due || !self.may_set_directory_times() {
                break;
            }
            // `take` queues a directory again while a user's time of it is not committed, or that would be overwritten.
            let Some((id, note)) = self.disk.times.take(self.clock.now_ms) else { continue };
            let Some(record) = self.directory_record(id)? else { continue };
            let agreed = record.attributes.mtime;
            // RACE: a user's change between reading the time and setting it loses its time.
            // A directory from before times were replicated has none in the log, and would be dated 1970.
            if agreed != Time::default()
                // Where this node takes cuts, the log has only the time of the last one. That would replace the time
                // that the service has given the directory since, and the next cut would not have it.
                && !self.is_cut_row(id)?
                && let Ok(dir) = self.dir(id)
                // `replaces` spares a newer time that may be a user's, by which programs such as git notice new files.
                && dir.stat_self().is_ok_and(|stat| note.replaces(stat.mtime, agreed))
                // Without an unused step the time stays, or a program that caches the listing could miss new names.
                && let Some(time) = self.disk.times.next_time(id, note, agreed)
                && let Err(error) = dir.set_own_mtime(time)
            {
                // Only the owner of a directory and root may set its time.
                log::debug!("event=time_not_set error=\"{error}\"");
            }
        }
        Ok(())
    }

    /// When times have to be set or sent, in milliseconds of this run. Work that cannot be done now has no deadline, or
    /// the engine would spin.
    pub(super) fn directory_times_deadline(&self) -> Option<u64> {
        let may_send = self.outbound.in_flight.is_none() && self.may(Activity::Propose);
        let set_ms = if self.may_set_directory_times() { self.disk.times.due_ms() } else { None };
        let send_ms = if may_send { self.disk.times.send_ms() } else { None };
        set_ms.into_iter().chain(send_ms).min()
    }

    /// Sets all times before the node stops, so that the next run can take a newer time for a user's.
    pub(in crate::engine) fn settle_directory_times(&mut self) -> Result<(), Fatal> {
        self.set_directory_times(u64::MAX, usize::MAX)?;
        // That holds only if the first walk has seen all directories, and none is left with the daemon's time.
        // Otherwise the next run would send the time of an arrival as a user's.
        if self.has_scanned() && self.disk.times.len() == 0 {
            // File times are coarse, so a user's change just after the stop could otherwise look older than it.
            let secs = wall_time(&self.disk.folder).secs.saturating_sub(COARSE_SECS);
            self.set_meta(SETTLED_ROW, &secs.to_le_bytes())?;
        }
        Ok(())
    }

    /// Reads what [`Self::settle_directory_times`] stored.
    pub(in crate::engine) fn load_directory_times(&mut self) -> Result<(), Fatal> {
        let Some(row) = self.meta(SETTLED_ROW)? else { return Ok(()) };
        // The row of 0.3.0 has no time. With 0, every change counts as later than the stop.
        let secs = row.try_into().map_or(0, i64::from_le_bytes);
        self.disk.times.settled_at = Some(Time { secs, nanos: 0 });
        // If this run is killed, the next one must not rely on it.
        self.drop_meta(SETTLED_ROW)
    }
}
