//! Finishes a version that was written into an open SQLite database.

use crate::engine::inbound::staged::Staged;
use crate::engine::inbound::wait_reason::Placing;
use crate::engine::state::Engine;
use crate::name::Name;
use crate::placed::{LocalId, Placed};
use crate::record::Record;
use crate::sqlite::placing::WrittenDatabase;

/// The name in staging of a version that is being restored for the history. A start removes it.
const FORMER_DATABASE: &str = "t.draft.database";

impl Engine {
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
