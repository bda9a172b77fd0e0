//! Versions that are written into an open SQLite database.

use pickbox_types::sqlite::state::Hindrance;

use crate::engine::inbound::staged::Staged;
use crate::engine::inbound::wait_reason::{Placing, WaitReason};
use crate::engine::outbound::transfers::content_of;
use crate::engine::state::Engine;
use crate::folder::Dir;
use crate::name::Name;
use crate::placed::{LocalId, Placed};
use crate::record::{FileId, Record};
use crate::sqlite::files::{DatabaseStamp, is_empty};
use crate::sqlite::placing::{
    Attempt, Cleared, DatabasePlacer, DatabaseWait, StagedVersion, WrittenDatabase,
};

/// The name in staging of a version that is being restored for the history. A start removes it.
const FORMER_DATABASE: &str = "t.draft.database";

impl Engine {
    /// Writes a new database into the empty file that a connection has made at its name. That file is not in the log, because
    /// it was never closed. Returns whether there is such a file.
    pub(super) fn fill_empty_file(
        &mut self,
        (parent, dir): (LocalId, &Dir),
        id: FileId,
        record: &Record,
    ) -> Placing<bool> {
        let content = content_of(Some(record)).filter(|_| self.may_bring_database(id, record));
        let found =
            content.and_then(|content| Some((content, DatabaseStamp::of(dir, &record.name)?)));
        let Some((content, stamp)) = found.filter(|(_, stamp)| is_empty(&stamp.database)) else {
            return Ok(false);
        };
        if self.row_at(parent, &record.name)?.is_some() {
            return Ok(false);
        }
        let (staged, now_ms) = (self.stage_any(id, record)?, self.clock.now_ms);
        let version = StagedVersion {
            staging: &self.disk.staging,
            name: &staged.name,
            content,
            replaces: None,
        };
        let attempt = Attempt {
            at: (dir, &record.name),
            stamp,
            version: Some(version),
            now_ms,
            may_linger: false,
        };
        // Whoever has the file open gets the content, so it must have been closed to the same users.
        let [own, wanted] = [stamp.database, staged.stat].map(|it| (it.ids(), it.masked_mode()));
        let cleared = (own == wanted).then(|| DatabasePlacer::new(now_ms).attempt(&attempt));
        let Some(Ok(Some(Cleared::Written(written)))) = cleared else {
            self.unstage(&staged);
            return match cleared {
                Some(Err(
                    why @ (DatabaseWait::Moment | DatabaseWait::Hindered(Hindrance::Transaction)),
                )) => Err(WaitReason::DatabaseInUse(why, None).into()),
                _ => Ok(false),
            };
        };
        let (mut row, seen) =
            (self.new_row(parent, id, record, &staged), self.seen(stamp.database, None, None));
        if let Some(base) = &mut row.base {
            base.view.attributes = seen.attributes();
        }
        row.seen = Some(seen);
        let local = self.rows.new_id();
        self.written_in_place((local, row), written, &staged, record).map(|()| true)
    }

    /// Writes the row of a database that was given a version in place, and keeps the version that it had.
    pub(super) fn written_in_place(
        &mut self,
        (local, mut row): (LocalId, Placed),
        written: WrittenDatabase,
        staged: &Staged,
        record: &Record,
    ) -> Placing<()> {
        self.databases.forget(local);
        let (Ok(stat), Some(seen), Some(base)) = (written.stat(), &mut row.seen, &mut row.base)
        else {
            self.unstage(staged);
            return Ok(self.look_again(local)?);
        };
        (seen.stat, seen.body) = (stat, Some(record.body.clone()));
        (base.view.body, base.version) = (record.body.clone(), record.version.clone());
        // The time of the write is no edit.
        base.view.attributes.mtime = stat.mtime;
        self.inbound.placed_count += 1;
        self.set_row(local, Some(&row))?;
        let placed = self.set_attributes(local, record);
        self.flush_journal()?;
        // Under its staged name, a start would take the half-changed file for an edit.
        let (staging, former, content) =
            (&self.disk.staging, Name::made(FORMER_DATABASE.to_owned()), written.former);
        let is_ready = staging.rename_no_replace(&staged.name, staging, &former).is_ok()
            && written.keep_former(staging, &former).is_ok();
        if !is_ready || !self.keep_in_history(&former, content) {
            let _ = [&former, &staged.name].map(|name| self.disk.staging.unlink(name));
        }
        self.exposed_now(staged, record);
        placed
    }
}
