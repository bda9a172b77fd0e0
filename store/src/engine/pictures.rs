//! Compares all records with all rows: at the start, and after a state transfer.
//!
//! There may be a million rows, and nearly all of them equal their records. So records and rows are read in pages, in
//! the order of the index, and only rows that differ are settled one by one ([`Engine::settle`]).

use std::collections::HashMap;

use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed, Tables};
use crate::reconcile::{Decision, Place, View, reconcile};
use crate::record::{Body, FileId};

/// Rows that are read together.
const PAGE_ROWS: usize = 1024;

impl Engine {
    /// Compares every record with its row, and every row with its record.
    pub(super) fn compare_all(&mut self) -> Result<(), Fatal> {
        let (mut after, mut links) = (None, Vec::new());
        loop {
            let page = self.index.records(after, PAGE_ROWS)?;
            let Some((last, _)) = page.last() else { break };
            after = Some(*last);
            let tables = Tables::of(&self.index)?;
            for (id, record) in page {
                if matches!(record.body, Body::Symlink { .. }) {
                    links.push(id);
                }
                if tables.of_file(id)?.is_none() {
                    self.inbound.todo.insert(id);
                }
            }
        }
        let mut after = None;
        loop {
            let page = self.tables()?.page(after, PAGE_ROWS)?;
            let Some((last, _)) = page.last() else { break };
            after = Some(*last);
            for (id, row) in self.without_even(page)? {
                self.compare_row(id, &row)?;
            }
        }
        // The targets of links may be newer than the links, so the links are placed last.
        for id in links {
            self.inbound.todo.renew(id);
        }
        Ok(())
    }

    /// The rows of a page that may differ from their records. While files are suspect, being adopted or not placed yet,
    /// these are all rows, because `settle` decides about such files.
    fn without_even(
        &mut self,
        page: Vec<(LocalId, Placed)>,
    ) -> Result<Vec<(LocalId, Placed)>, Fatal> {
        let is_doubtful = self.lifecycle.cut.is_some() || !self.lifecycle.suspects.is_empty();
        if is_doubtful || self.inbound.incoming.has_any() || self.lifecycle.adoption.is_some() {
            return Ok(page);
        }
        let ids = page.iter().filter_map(|(_, row)| row.base.as_ref()).map(|base| base.id);
        let records = self.index.records_of(ids)?;
        let mut parents = HashMap::new();
        let mut uneven = Vec::new();
        for (id, row) in page {
            let Some(record) = row.base.as_ref().and_then(|base| records.get(&base.id)) else {
                uneven.push((id, row));
                continue;
            };
            let agreed = self.agreed_of(record);
            let own = self.disk.owners.without_owner(row.clone());
            let actual = self.known_view(&own, &mut parents)?;
            let decision = reconcile(Some(&agreed), own.base.as_ref(), actual.as_ref());
            let is_even = actual.is_some() && decision == Decision::Nothing;
            if !is_even || self.is_in_flight(id) || !self.is_settled(id) {
                uneven.push((id, row));
            }
        }
        Ok(uneven)
    }

    /// The actual state of a row of the folder, if its content is known. `parents` caches the files of directories,
    /// because rows of one directory are close together.
    fn known_view(
        &mut self,
        row: &Placed,
        parents: &mut HashMap<LocalId, Option<FileId>>,
    ) -> Result<Option<View>, Fatal> {
        let Some(seen) = row.seen.as_ref().filter(|_| row.parent != LocalId::QUARANTINE) else {
            return Ok(None);
        };
        let Some(body) = seen.body.clone() else { return Ok(None) };
        let parent = if let Some(parent) = parents.get(&row.parent) {
            *parent
        } else {
            let parent = self.file_of(row.parent)?;
            parents.insert(row.parent, parent);
            parent
        };
        let place = Place { parent, name: row.name.clone() };
        Ok(Some(View { body, attributes: seen.attributes(), place }))
    }

    fn compare_row(&mut self, id: LocalId, row: &Placed) -> Result<(), Fatal> {
        if row.parent == LocalId::QUARANTINE {
            self.inbound.quarantined.insert(id, self.clock.now_ms);
        }
        // The first scan reports new files and reads those whose content is unknown.
        let is_new = row.base.is_none() && row.parent != LocalId::QUARANTINE;
        let unread = row.seen.as_ref().is_some_and(|seen| seen.body.is_none());
        if (is_new || unread) && !self.has_scanned() { Ok(()) } else { self.settle(id) }
    }
}
