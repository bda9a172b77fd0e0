//! Compares all records with all rows: at the start, and after a state transfer.
//!
//! There may be a million rows, and nearly all of them equal their records. So records and rows are read in
//! the order of the index, and only rows that differ are settled one by one ([`Engine::settle`]).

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
        self.search_for_ignored(FileId::ROOT);
        let rows = self.rows_to_settle()?;
        // If all rows equal records, each another one, and there are no more records, none lacks a row.
        let records = self.index.record_count()?;
        if !rows.is_empty() || self.tables()?.row_and_file_counts()? != (records, records) {
            self.queue_files_without_row()?;
        }
        for id in rows {
            if let Some(row) = self.row(id)? {
                self.compare_row(id, &row)?;
            }
        }
        // The targets of links may be newer than the links, so the links are placed last.
        for id in self.inbound.unplaced.first(usize::MAX) {
            if let Some(Record { body: Body::Symlink { .. }, .. }) =
                self.index.uncached_record(id)?
            {
                self.inbound.unplaced.renew(id);
            }
        }
        Ok(())
    }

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

    /// The rows that may differ from their records or have work pending, in order. While files are suspect or being
    /// adopted, these are all rows, because `settle` decides about such files.
    fn rows_to_settle(&mut self) -> Result<Vec<LocalId>, Fatal> {
        let mut census = Census::new(self.disk.owners.rule, self.me);
        let is_doubtful = self.lifecycle.outage.is_some() || !self.lifecycle.suspects.is_empty();
        if is_doubtful || self.inbound.incoming.has_doubts() || self.lifecycle.adoption.is_some() {
            let rows = self.tables()?.ids()?;
            if self.disk.owners.lacks_census() {
                for id in &rows {
                    self.row(*id)?.iter().for_each(|row| census.count_row(row));
                }
                self.disk.owners.begin_census(census);
            }
            return Ok(rows);
        }
        self.index.commit()?;
        let mut rows =
            uneven_rows(&self.index.reader(), self.rows.end(), self.disk.owners.rule, &mut census)?;
        self.disk.owners.begin_census(census);
        rows.extend(self.pending.ids());
        let tables = Tables::of(&self.index)?;
        for file in self.inbound.incoming.files() {
            rows.extend(tables.of_file(file)?);
        }
        rows.sort_unstable();
        rows.dedup();
        Ok(rows)
    }

    fn compare_row(&mut self, id: LocalId, row: &Placed) -> Result<(), Fatal> {
        if row.parent == LocalId::QUARANTINE {
            self.pending.quarantine(id);
        }
        // The first scan reports new files and reads those whose content is unknown.
        let is_new = row.base.is_none() && row.parent != LocalId::QUARANTINE;
        let unread = row.seen.as_ref().is_some_and(|seen| seen.body.is_none());
        if !(is_new || unread) || self.has_scanned() {
            self.settle(id)?;
        }
        if let Some(base) = &row.base {
            self.inbound.unplaced.passed_over(base.id);
        }
        Ok(())
    }
}
