//! Compares all records with all rows: at the start, and after a state transfer.
//!
//! There may be a million rows, and nearly all of them equal their records. So records and rows are read in
//! the order of the index, and only rows that differ are *settled* one by one: [`Engine::settle`] queues a row to be
//! proposed, or its file to be placed.

use pickbox_types::record::{Body, FileId, Record};

use crate::engine::disk::owners::census::Census;
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;
use crate::engine::uneven_rows::uneven_rows;
use crate::placed::{LocalId, Placed, Tables};

/// Rows that are read together.
const PAGE_ROWS: usize = 1024;

impl Engine {
    /// Compares every record with its row, and every row with its record.
    pub(super) fn compare_all(&mut self) -> Result<(), Fatal> {
        // Records may have come without their entries being applied here, so the whole tree is searched for paths that
        // the ignore rules take out of the cluster.
        self.search_for_ignored(FileId::ROOT);
        let rows = self.rows_to_settle()?;
        // The search for records without a row reads all records, so it is skipped if counting proves that there are
        // none: every row equals a record, no two rows stand for one file, and there are as many rows as records.
        let records = self.index.record_count()?;
        // A file without a row has nothing else that would queue it, so it would never be placed. The counts alone
        // prove nothing if a row differs: it may stand for a deleted file, and make up for a record without a row.
        if !rows.is_empty() || self.tables()?.row_and_file_counts()? != (records, records) {
            self.queue_files_without_row()?;
        }
        for id in rows {
            if let Some(row) = self.row(id)? {
                self.compare_row(id, &row)?;
            }
        }
        // The files were not queued in the order of the log, and the target of a symlink may be newer than the link. So
        // the links go to the end of the queue, or they would lead nowhere for a while. Links are not ordered among
        // themselves, so a link to a link still may.
        for id in self.inbound.unplaced.first(usize::MAX) {
            if let Some(Record { body: Body::Symlink { .. }, .. }) =
                self.index.uncached_record(id)?
            {
                self.inbound.unplaced.renew(id);
            }
        }
        Ok(())
    }

    /// Queues the files of the log that this disk has no row for, so that they are placed.
    fn queue_files_without_row(&mut self) -> Result<(), Fatal> {
        let mut after = None;
        loop {
            let page = self.index.file_ids(after, PAGE_ROWS)?;
            let Some(last) = page.last() else { return Ok(()) };
            after = Some(*last);
            for id in Tables::of(&self.index)?.without_row(&page)? {
                self.inbound.unplaced.insert(id);
            }
        }
    }

    /// The rows that may differ from their records or have work pending, in order. Since this reads all rows, it also
    /// takes the *census*: the count of the files that use each account, which the correction of owners needs.
    fn rows_to_settle(&mut self) -> Result<Vec<LocalId>, Fatal> {
        let mut census = Census::new(self.disk.owners.rule, self.me);
        // In three cases `settle` has to see even the rows that equal their records:
        // - After a power outage, a file may be damaged although its row looks right.
        // - Staging has contents that were kept in case an outage lost their files (`has_doubts`). `settle` removes
        //   each when it finds its file equal to the record, so skipping such rows would leave them there.
        // - The files that were in the folder before the node joined are still being *adopted*, that is, matched with
        //   the log. This case is only cautious: the matching concerns rows that have no base or differ anyway.
        // `outage` is set until the recovery is complete, and `suspects` are the files that it has yet to judge.
        let may_be_damaged = self.lifecycle.outage.is_some() || !self.lifecycle.suspects.is_empty();
        if may_be_damaged || self.inbound.incoming.has_doubts() || self.lifecycle.adoption.is_some()
        {
            let rows = self.tables()?.ids()?;
            // Here the census costs a read of each row, so it is taken only if it is needed and missing.
            if self.disk.owners.lacks_census() {
                for id in &rows {
                    if let Some(row) = self.row(*id)? {
                        census.count_row(&row);
                    }
                }
                self.disk.owners.begin_census(census);
            }
            return Ok(rows);
        }
        // `uneven_rows` reads on other threads, which see only what is committed.
        self.index.commit()?;
        let mut rows =
            uneven_rows(&self.index.reader(), self.rows.end(), self.disk.owners.rule, &mut census)?;
        self.disk.owners.begin_census(census);
        // Rows that equal their records may still have work pending, or a content that is kept for placing them.
        // Settling ends the one and releases the other.
        rows.extend(self.pending.ids());
        let tables = Tables::of(&self.index)?;
        for file in self.inbound.incoming.files() {
            rows.extend(tables.of_file(file)?);
        }
        rows.sort_unstable();
        rows.dedup();
        Ok(rows)
    }

    /// Settles one row, unless the first scan of the folder will do that.
    fn compare_row(&mut self, id: LocalId, row: &Placed) -> Result<(), Fatal> {
        // Pending work is not stored, so a file that the former run left in quarantine has to be queued for the sweep
        // again.
        if row.parent == LocalId::QUARANTINE {
            self.pending.quarantine(id);
        }
        // A file that is new to the log, or whose content is unknown, is left to the first scan, which reports and
        // reads it anyway. After a state transfer that scan may be over, and then the row is settled here.
        let is_new = row.base.is_none() && row.parent != LocalId::QUARANTINE;
        let is_unread = row.seen.as_ref().is_some_and(|seen| seen.body.is_none());
        // Settling it earlier would act on what the former run saw, and be done again after the scan. But the scan
        // never looks into the quarantine, so a new row there has to be settled here. An unread row there is left to
        // the sweep, for which it was queued above.
        let is_for_scan = is_new || is_unread;
        if !is_for_scan || self.has_scanned() {
            self.settle(id)?;
        }
        // If the file was not queued to be placed, it is either up to date or kept back by a local change.
        // `find_outdated` checks that later, so that an outdated file does not pass for placed.
        if let Some(base) = &row.base {
            self.inbound.unplaced.passed_over(base.id);
        }
        Ok(())
    }
}
