//! Notices that an SQLite database has changed, and asks for a consistent copy of it.
//!
//! The file of a database in use may be half written, and lacks the commits in its write-ahead log (WAL). So its bytes
//! are never sent like those of a plain file. The content worker makes a copy, a *snapshot*, which is *offered* to the
//! other nodes and gives the row its content. A commit to the WAL does not change the database file, so a *stamp* with
//! the metadata of both shows whether the copy is still current. Only a database *at rest* is read like any other file.

use std::sync::Arc;

use pickbox_fs::{Dir, Found};
use pickbox_raft_core::ids::NodeId;
use pickbox_types::content_id::ContentId;
use pickbox_types::moment_scope::MomentScope;
use pickbox_types::name::Name;
use pickbox_types::observation::{Hint, Seen};
use pickbox_types::reconcile::Base;
use pickbox_types::record::Body;
use pickbox_types::sqlite::DatabaseHeader;
use pickbox_types::stat::Stat;

use super::pace::{CopyPlan, FileActivity};
use crate::agreed::Touched;
use crate::contents::{CopyEffort, Reading, Ticket};
use crate::engine::clients::pending_transactions::Part;
use crate::engine::fatal::Fatal;
use crate::engine::gates::Activity;
use crate::engine::ports::{Outgoing, WatchRequest};
use crate::engine::sightings::LOOK_MS;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};
use crate::sqlite::files::{DatabaseStamp, OpenDatabase, age_ms, filled_wal, may_be_database};
use crate::sqlite::journal_gate::remove_unused_journal;
use crate::sqlite::placing::recover;

/// A database that has not changed for so long can be at rest. File times are coarse, so a younger file could be
/// written again without a change of its times.
const QUIET_MS: u64 = 2_000;

/// Whether the file is the whole database, and any write to it will show in its modification time. `seen` is its
/// metadata when it was read.
fn is_at_rest(dir: &Dir, database: &OpenDatabase, seen: &Stat) -> bool {
    age_ms(dir, seen) > QUIET_MS
        // The file alone would lack the commits in a WAL. An empty WAL, which readers make, has none.
        && !filled_wal(dir, &database.name).may_exist()
        // A program is writing a transaction into it, or died doing so. Without the journal, it is corrupt elsewhere.
        && !database.is_half_written(dir)
        // The checks above describe the file now. They say nothing about bytes that were read before a later write.
        && database.file.stat().is_ok_and(|now| now.same_content_hint(seen))
}

/// The node that wrote the version on which a row is based: the one with the highest counter in its version vector. The
/// counters are indexes of the log, so the highest is the latest.
pub(in crate::engine) fn author_of_base(row: &Placed) -> Option<NodeId> {
    row.base.as_ref()?.version.counters().max_by_key(|(_, counter)| *counter).map(|(node, _)| node)
}

impl Engine {
    /// Asks the watcher, once, to report databases while they are open: it keeps other open files back, and a database
    /// may never be closed.
    pub(in crate::engine) fn watch_databases(&mut self) {
        if !self.databases.is_watcher_told {
            self.databases.is_watcher_told = true;
            self.out.push_back(Outgoing::Watch(WatchRequest::ReportOpenDatabases));
        }
    }

    /// Opens the file of a row, if it is a database in the folder. One in quarantine has its WAL under another name, so
    /// a copy would lack those commits. `sweep_database` deals with it.
    pub(in crate::engine) fn open_database(
        &mut self,
        row: &Placed,
    ) -> Found<(Arc<Dir>, OpenDatabase)> {
        // A database consists of whole pages. This saves opening most other files.
        let has_size = row.seen.as_ref().is_some_and(|seen| may_be_database(&seen.stat));
        if !has_size || row.parent == LocalId::QUARANTINE {
            return Found::Absent;
        }
        Found::from(self.dir(row.parent))
            .and_then(|dir| OpenDatabase::open(&dir, &row.name).map(|database| (dir, database)))
    }

    /// Whether there is a row, and its file may be a database.
    pub(in crate::engine) fn is_database(&mut self, id: Option<LocalId>) -> Result<bool, Fatal> {
        let row = id.map_or(Ok(None), |id| self.row(id))?;
        Ok(row.is_some_and(|row| self.open_database(&row).may_exist()))
    }

    /// Whether a row may be a database that must not be read as a plain file now. If the look fails, it may.
    pub(in crate::engine) fn needs_database_copy(&mut self, row: &Placed) -> bool {
        let Some(seen) = &row.seen else { return false };
        self.open_database(row).may_be(|(dir, database)| !is_at_rest(dir, database, &seen.stat))
    }

    /// Prepares a sighting that may be of a database. The bytes that the watcher has read of one in use do not count,
    /// so it is returned as `Seen::Large`, which has none and is read later.
    pub(in crate::engine) fn saw_database(
        &mut self,
        parent: LocalId,
        name: &Name,
        seen: Seen,
        hint: Hint,
    ) -> Result<Seen, Fatal> {
        if let Seen::Small { stat, .. } = seen
            && self.inbound.writes_to(&stat)
        {
            // The daemon is writing a version into this file, so these bytes are neither an edit nor a version. A large
            // sighting has no bytes that could be mistaken.
            return Ok(Seen::Large(stat));
        }
        if !seen.stat().is_some_and(may_be_database) {
            return Ok(seen);
        }
        // Only a row that is read by copies (`has`) can have a stamp to compare, or a journal to tidy. For any other,
        // a write to the file shows in this sighting, and a commit to a WAL in that of the WAL (`saw_side_file`).
        let copied = self.row_at(parent, name)?.filter(|(id, _)| self.databases.has(*id));
        if let Some((id, row)) = &copied {
            self.tidy_database(*id, row);
            if self.is_database_outdated(*id, row, hint) {
                // The caller goes on to take the sighting in, which settles the row.
                self.outdate_database(*id)?;
            }
        }
        let Seen::Small { stat, ref data, .. } = seen else { return Ok(seen) };
        // The watcher's bytes count if they are no database, or one that surely is at rest. After a failed look they
        // may be torn or lack commits.
        let is_plain = DatabaseHeader::parse(data).is_none()
            || Found::from(self.dir(parent)).is_surely(|dir| {
                OpenDatabase::open(dir, name).is_surely(|database| is_at_rest(dir, database, &stat))
            });
        if !is_plain {
            return Ok(Seen::Large(stat));
        }
        if let Some((id, _)) = copied {
            self.database_is_at_rest(id);
        }
        Ok(seen)
    }

    /// Whether a database may have commits that the content of its row lacks, though the row has its current metadata.
    pub(super) fn is_database_outdated(&mut self, id: LocalId, row: &Placed, hint: Hint) -> bool {
        let now =
            Found::from(self.dir(row.parent)).and_then(|dir| DatabaseStamp::of(&dir, &row.name));
        let then = self.databases.all.get(&id).and_then(|copies| copies.stamp);
        match (then, now) {
            // There is nothing to copy, and the watcher reports the deletion or rename.
            (_, Found::Absent) => false,
            // No further event may come, so the row stays pending until a look succeeds.
            (_, Found::Unknown(_)) => true,
            // No copy was made in this run, so the row has at most the file. A WAL may have further commits.
            (None, Found::Present(now)) => now.wal.is_some(),
            (Some(then), Found::Present(now)) => {
                // Readers close a database like writers, so the hint of a write alone proves nothing. It counts only if
                // the stamp is *racy*: taken so soon after a write that another could have left the times as they were.
                // Such a commit would never be sent without the hint. Either hint is enough: `LINKED` is that of a
                // write through another hard link.
                !then.is_like(&now) || (then.is_racy && hint.has(Hint::WROTE.with(Hint::LINKED)))
            }
        }
    }

    /// Notes that a database has to be read again. Returns whether its row must be settled for that; if not, a copy is
    /// on its way or planned.
    pub(super) fn outdate_database(&mut self, id: LocalId) -> Result<bool, Fatal> {
        // The copy on its way is still a true version, and the next one follows it. If each commit ended the offer, a
        // busy database would never arrive.
        if self.contents.snapshots.outdate(id) {
            return Ok(false);
        }
        self.cancel_offer(id);
        self.forget_content(id)?;
        // A look that is awaited already, as during a rest, leads to the next copy by itself. Without one, only
        // settling asks for it: a commit to the WAL brings no sighting of the database file.
        Ok(!self.pending.awaits_look(id))
    }

    /// An entry has changed a file. If another node made the change, and the file is a database that waits for its next
    /// copy, the change counts as not placed, and the copy is hurried.
    ///
    /// Most such copies show no new commit, since readers close a database like writers. The change then still has to
    /// be placed, and a client that waits for it must not be answered before.
    pub(in crate::engine) fn database_is_touched(
        &mut self,
        id: LocalId,
        touch: &Touched,
    ) -> Result<(), Fatal> {
        // This node's own entry came from the file, so there is nothing to place. A row that is not read by copies
        // (`has`), or whose content is known, waits for no copy: the ordinary comparison deals with the change.
        let is_own = touch.after.as_ref().is_some_and(|after| after.author == self.me);
        if is_own
            || !self.databases.has(id)
            || self.row(id)?.is_none_or(|row| row.content().is_some())
        {
            return Ok(());
        }
        self.inbound.unplaced.insert(touch.id);
        if let Some(copies) = self.databases.all.get_mut(&id) {
            copies.pace.hurry(self.clock.now_ms);
        }
        // A copy that is on its way brings the content. Otherwise a look begins the next copy.
        if self.contents.snapshots.is_on_offer(id) { Ok(()) } else { self.look_again(id) }
    }

    /// Drops the content of a row and any offer of it, and asks for a new look, which leads to a new copy. This is for
    /// a copy that must not be proposed, as when it lacks commits or refers to a lost file.
    pub(in crate::engine) fn copy_database_again(&mut self, id: LocalId) -> Result<(), Fatal> {
        self.contents.snapshots.outdate(id);
        self.cancel_offer(id);
        self.forget_content(id)?;
        // The row has no content to propose until the new copy is made.
        self.pending.unqueue(id);
        self.look_again(id)
    }

    /// The file of a row is read as a plain one, so its former copies say nothing about its content. Their state is
    /// dropped, unless a copy is still on offer and needs it.
    pub(in crate::engine) fn database_is_at_rest(&mut self, id: LocalId) {
        if !self.contents.snapshots.is_on_offer(id) {
            self.databases.all.remove(&id);
        }
    }

    /// Asks for a copy of a database in use, of any size, or lets it rest between two versions. `sighted` is the hint
    /// of the watcher's look, if one is being taken in. Returns false if such a look is needed first.
    pub(in crate::engine) fn read_database(
        &mut self,
        id: LocalId,
        row: &Placed,
        sighted: Option<Hint>,
    ) -> Result<bool, Fatal> {
        // The copy on its way is finished first. If each commit began a new one, a busy database would never arrive.
        if self.contents.snapshots.is_on_offer(id) {
            return Ok(true);
        }
        // An offer expects the metadata that the row has. Only a look that is being taken in shows that this is
        // current.
        if sighted.is_none() {
            return Ok(false);
        }
        // It may have been offered as a plain file until now. `changing` spaces the offers of plain files that keep
        // changing; a database has its own pace.
        self.cancel_offer(id);
        self.contents.changing.forget(id);
        // A program that died in a transaction leaves a journal, and no copy can be made until that is rolled back.
        // This writes to the folder, so it obeys the halts of placing. Afterwards the file has to be looked at again.
        // During a halt, the copies are tried and fail.
        if self.may(Activity::Place)
            && let Found::Present((dir, database)) = self.open_database(row)
            && recover(&dir, &database)
        {
            log::warn!("event=journal_rolled_back path=\"{}\"", dir.path().join(&row.name));
            return Ok(false);
        }
        let now_ms = self.clock.now_ms;
        let stamp =
            Found::from(self.dir(row.parent)).and_then(|dir| DatabaseStamp::of(&dir, &row.name));
        let Ok(stamp) = stamp.known() else {
            // Nothing could tell later whether a copy is still current.
            self.await_look(id, row, now_ms + LOOK_MS)?;
            return Ok(true);
        };
        // A large file that holds still can be read *in place*: only its WAL is copied (`LogOnly`), and a write to the
        // file ends the offer. A node that is a majority by itself never does that. Its live file may change, and no
        // other node need hold the version, so the log could name bytes that exist nowhere.
        let is_alone = self.is_majority(&[self.me].into());
        let copies = self.databases.all.entry(id).or_default();
        // A flush is waiting for this row, so the rest between two versions is cut short.
        if self.clients.barriers.flushes.wait_for(id) {
            copies.pace.hurry(now_ms);
        }
        match copies.pace.plan(now_ms) {
            CopyPlan::Rest { until_ms } => self.rest_until(id, row, until_ms)?,
            CopyPlan::Copy(effort) => {
                copies.stamp = stamp;
                let size = copies.stamp.map_or(0, |stamp| stamp.database.size);
                let is_in_place = !is_alone && copies.pace.try_in_place(size);
                let effort = if is_in_place { CopyEffort::LogOnly } else { effort };
                let peers = self.peers();
                let quorum = self.quorum();
                // The SQL rows in the copy may refer to files beside it, such as uploads. The watcher reports the
                // moment of the copy, so that the files of that moment are sent first. That order is promised only in a
                // directory of which this host is the writer.
                let directory = self.own_directory(id)?;
                let reading =
                    Reading::Database { effort, moment: directory.as_ref().map(MomentScope::of) };
                // No offer begins if the file is gone or has no path now. A look finds out where it stands.
                if self.offer_to(id, row, reading, peers, quorum)?.is_none() {
                    return Ok(false);
                }
                self.copy_begins(id, directory);
                // A flush that begins later cannot be satisfied by this copy.
                let last_flush = self.clients.barriers.flushes.last_question();
                self.contents.snapshots.begin_database(id, row, last_flush);
            }
        }
        Ok(true)
    }

    /// A majority holds the snapshot of a row. If it is that of a database, this notes the success, and whether the
    /// file held still meanwhile: then its next version may be read in place instead of being copied.
    pub(in crate::engine) fn database_copy_is_held(
        &mut self,
        id: LocalId,
        row: &Placed,
        size: u64,
    ) {
        if !self.databases.has(id) {
            return;
        }
        let now = self.look(row.parent, &row.name);
        if let Some(copies) = self.databases.all.get_mut(&id) {
            let is_as_copied = |now: &Stat| {
                copies.stamp.is_some_and(|stamp| stamp.database.same_content_hint(now))
            };
            let file = if now.is_surely(is_as_copied) {
                FileActivity::Still
            } else {
                FileActivity::Written
            };
            copies.pace.succeeded(size, file, self.clock.now_ms);
            copies.held_ms = Some(self.clock.now_ms);
            self.tidy_database(id, row);
        }
    }

    /// Removes the empty journal that a copy makes in order to delay writers: SQLite opens it before each transaction,
    /// and waits while the daemon has a lease on it. A leftover is only litter, which SQLite ignores. It stays while an
    /// attempt is under way and may be using it.
    fn tidy_database(&mut self, id: LocalId, row: &Placed) {
        if self.databases.all.get(&id).is_some_and(|copies| !copies.pace.is_attempting())
            && let Ok(dir) = self.dir(row.parent)
        {
            remove_unused_journal(&dir, &row.name);
        }
    }

    /// The worker made a copy that fits into a log entry, so no other node has to hold it first.
    pub(in crate::engine) fn small_snapshot_made(
        &mut self,
        ticket: Ticket,
        stat: Stat,
        bytes: Vec<u8>,
    ) -> Result<(), Fatal> {
        let Some(id) = self.pending.row_of(ticket) else { return Ok(()) };
        let Some(row) = self.row(id)? else { return Ok(()) };
        let content = ContentId::of(&bytes);
        let size = u64::try_from(bytes.len()).unwrap_or_default();
        self.databases.all.entry(id).or_default().small = Some((content, bytes));
        let part = Part { content, size, holders: [self.me].into() };
        self.snapshot_held(id, ticket, &row, part, stat)
    }

    /// Whether this node wrote the version on which a row is based.
    fn is_based_on_own(&self, row: &Placed) -> bool {
        author_of_base(row) == Some(self.me)
    }

    /// Whether a row is a database that programs of this host write. SQLite itself recovers it after a power outage,
    /// and it may have commits that the log lacks. Replacing it with the log's version would lose those. One that is
    /// based on another host's version was written by placing, without a sync, so it may be torn and is restored like
    /// any file. After a failed look (`may_exist`) it counts as a database, since no other host has such commits.
    pub(in crate::engine) fn is_own_database(&mut self, row: &Placed) -> bool {
        self.is_based_on_own(row) && self.open_database(row).may_exist()
    }

    /// The empty file that the log has at the name of a new database, as a base for its row. A reader on another host
    /// makes such a file if it comes before the first version. With this base, the database becomes the next version of
    /// that file, and does not lose its name to it in a conflict.
    pub(in crate::engine) fn empty_file_of_reader(
        &mut self,
        row: &Placed,
    ) -> Result<Option<Base>, Fatal> {
        // A row with a base stands for another file of the log already. `may_be_database` only saves the look-ups
        // below for most other files.
        if row.base.is_some() || !row.seen.as_ref().is_some_and(|seen| may_be_database(&seen.stat))
        {
            return Ok(None);
        }
        let Some(parent) = self.file_of(row.parent)? else { return Ok(None) };
        let Some(id) = self.index.lookup(parent, &row.name)? else { return Ok(None) };
        // A file with any bytes is another host's data. As a base it would be overwritten without a conflict copy.
        let empty = self
            .agreed(id)?
            .filter(|agreed| matches!(agreed.view.body, Body::File { size: 0, .. }));
        let Some(agreed) = empty else { return Ok(None) };
        // A file of the log has only one row. And the size alone proves no database: any other new file at that name is
        // a real conflict.
        let is_free = self.row_of(id)?.is_none() && self.open_database(row).surely_exists();
        Ok(is_free.then_some(Base { id, view: agreed.view, version: agreed.version }))
    }
}
