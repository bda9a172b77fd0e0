//! Notices that a database has changed, and has it copied.

use std::sync::Arc;

use pickbox_fs::{Dir, Found};
use pickbox_raft_core::ids::NodeId;
use pickbox_types::content_id::ContentId;
use pickbox_types::level::Level;
use pickbox_types::moment_scope::MomentScope;
use pickbox_types::name::{Name, RelPath};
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

/// A database that has not changed for so long can be at rest.
const QUIET_MS: u64 = 2_000;

/// Whether the file is the whole database, and any write to it will show in its modification time.
fn is_at_rest(dir: &Dir, database: &OpenDatabase, seen: &Stat) -> bool {
    age_ms(dir, seen) > QUIET_MS
        && !filled_wal(dir, &database.name).may_exist()
        && !database.is_half_written(dir)
        && database.file.stat().is_ok_and(|now| now.same_content_hint(seen))
}

/// The node that wrote the version on which a row is based.
pub(in crate::engine) fn author_of_base(row: &Placed) -> Option<NodeId> {
    row.base.as_ref()?.version.counters().max_by_key(|it| it.1).map(|(node, _)| node)
}

impl Engine {
    /// Whether databases are treated specially. Former versions replicate them as plain files. The first scan of a
    /// new cluster may come before the entry that raises its level.
    pub(super) fn knows_databases(&self) -> bool {
        self.level_to_come().unwrap_or(self.index.level()) >= Level::RULES
    }

    /// Asks the watcher, once, to report databases while they are open. If a walk has taken them as plain files, another
    /// one finds their logs.
    pub(in crate::engine) fn watch_databases(&mut self) {
        if !self.databases.is_watcher_told && self.knows_databases() {
            self.databases.is_watcher_told = true;
            self.out.push_back(Outgoing::Watch(WatchRequest::ReportOpenDatabases));
            if std::mem::take(&mut self.databases.were_plain_files) {
                self.ask_watch(WatchRequest::Rescan(RelPath::root()));
            }
        }
    }

    /// Opens the file of a row in the folder, if it is a database.
    pub(in crate::engine) fn open_database(
        &mut self,
        row: &Placed,
    ) -> Found<(Arc<Dir>, OpenDatabase)> {
        let has_size = row.seen.as_ref().is_some_and(|seen| may_be_database(&seen.stat));
        if !has_size || row.parent == LocalId::QUARANTINE || !self.knows_databases() {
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

    /// Whether a row may be a database that must not be read as a plain file now.
    pub(in crate::engine) fn needs_database_copy(&mut self, row: &Placed) -> bool {
        let Some(seen) = &row.seen else { return false };
        self.open_database(row).may_be(|(dir, database)| !is_at_rest(dir, database, &seen.stat))
    }

    /// Prepares a sighting that may be of a database: the bytes that the watcher read of one in use do not count.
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
            return Ok(Seen::Large(stat));
        }
        if !seen.stat().is_some_and(may_be_database) || !self.knows_databases() {
            return Ok(seen);
        }
        let copied = self.row_at(parent, name)?.filter(|(id, _)| self.databases.has(*id));
        if let Some((id, row)) = &copied {
            self.tidy_database(*id, row);
            if self.is_database_outdated(*id, row, hint) {
                self.outdate_database(*id)?;
            }
        }
        let Seen::Small { stat, ref data, .. } = seen else { return Ok(seen) };
        let is_plain = DatabaseHeader::parse(data).is_none()
            || Found::from(self.dir(parent)).is_surely(|dir| {
                OpenDatabase::open(dir, name).is_surely(|it| is_at_rest(dir, it, &stat))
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
            (_, Found::Absent) => false,
            // No further event may come, so the row stays pending until a look succeeds.
            (_, Found::Unknown(_)) => true,
            (None, Found::Present(now)) => now.wal.is_some(),
            (Some(then), Found::Present(now)) => {
                !then.is_like(&now) || then.is_racy && hint.has(Hint::WROTE.with(Hint::LINKED))
            }
        }
    }

    /// Notes that a database has to be read again. Returns whether its row must be settled for that; if not, a copy is
    /// on its way or planned.
    pub(super) fn outdate_database(&mut self, id: LocalId) -> Result<bool, Fatal> {
        if self.contents.snapshots.outdate(id) {
            return Ok(false);
        }
        self.cancel_offer(id);
        self.forget_content(id)?;
        Ok(!self.pending.awaits_look(id))
    }

    /// An entry changed a file. If another node made the change, and the file is a database that waits for its next copy,
    /// the change counts as not placed: most such copies show no new commit, since readers close a database like
    /// writers.
    pub(in crate::engine) fn database_is_touched(
        &mut self,
        id: LocalId,
        touch: &Touched,
    ) -> Result<(), Fatal> {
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
        if self.contents.snapshots.is_on_offer(id) { Ok(()) } else { self.look_again(id) }
    }

    /// Drops the content of a row that only a new copy can supply again.
    pub(in crate::engine) fn copy_database_again(&mut self, id: LocalId) -> Result<(), Fatal> {
        self.contents.snapshots.outdate(id);
        self.cancel_offer(id);
        self.forget_content(id)?;
        self.pending.unqueue(id);
        self.look_again(id)
    }

    /// The file of a row is read as a plain one, so its former copies say nothing about its content.
    pub(in crate::engine) fn database_is_at_rest(&mut self, id: LocalId) {
        if !self.contents.snapshots.is_on_offer(id) {
            self.databases.all.remove(&id);
        }
    }

    /// As [`Self::read_large`], for a database in use of any size.
    pub(in crate::engine) fn read_database(
        &mut self,
        id: LocalId,
        row: &Placed,
        sighted: Option<Hint>,
    ) -> Result<bool, Fatal> {
        if self.contents.snapshots.is_on_offer(id) {
            return Ok(true);
        }
        if sighted.is_none() {
            return Ok(false);
        }
        self.cancel_offer(id);
        self.contents.changing.forget(id);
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
        // A node that is alone has to keep a whole copy.
        let is_alone = self.is_majority(&[self.me].into());
        let copies = self.databases.all.entry(id).or_default();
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
                let group = (self.peers(), self.quorum());
                let directory = self.own_directory(id)?;
                let reading =
                    Reading::Database { effort, moment: directory.as_ref().map(MomentScope::of) };
                if self.offer_to(id, row, reading, group)?.is_none() {
                    return Ok(false);
                }
                self.copy_begins(id, directory);
                let last_flush = self.clients.barriers.flushes.last_question();
                self.contents.snapshots.begin_database(id, row, last_flush);
            }
        }
        Ok(true)
    }

    /// A majority holds the snapshot of a row, which may be that of a database.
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

    /// Removes what earlier copies left beside a database.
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

    /// Whether a row is a database that programs of this host write. SQLite itself recovers it after a power outage, and
    /// it may have commits that the log lacks.
    pub(in crate::engine) fn is_own_database(&mut self, row: &Placed) -> bool {
        self.is_based_on_own(row) && self.open_database(row).may_exist()
    }

    /// The empty file that the log has at the name of a new database. A reader on another host makes one if it comes
    /// before the first version, and that must not take the name from the database.
    pub(in crate::engine) fn empty_file_of_reader(
        &mut self,
        row: &Placed,
    ) -> Result<Option<Base>, Fatal> {
        if row.base.is_some() || !row.seen.as_ref().is_some_and(|it| may_be_database(&it.stat)) {
            return Ok(None);
        }
        let Some(parent) = self.file_of(row.parent)? else { return Ok(None) };
        let Some(id) = self.index.lookup(parent, &row.name)? else { return Ok(None) };
        let empty =
            self.agreed(id)?.filter(|it| matches!(it.view.body, Body::File { size: 0, .. }));
        let Some(agreed) = empty else { return Ok(None) };
        let is_free = self.row_of(id)?.is_none() && self.open_database(row).surely_exists();
        Ok(is_free.then_some(Base { id, view: agreed.view, version: agreed.version }))
    }
}
