//! Decides about the deletion of a table of refs.
//!
//! In a git repository with reftable, refs are stored in *tables*, and one *list*, `tables.list`, names those that
//! count. If two hosts change refs at once, one version of the list loses the conflict.
//!
//! git deletes the tables that it has merged into a new one. That is harmless only if its new list counts: if the list
//! of another host wins, the deleted tables may have all refs. So such a deletion follows the list, and is undone if
//! the list lost and the winner names the table.
//!
//! git also deletes tables that the list does not name: at `git gc`, and when a running command finds another list.
//! Those with the updates of a lost list come back too, until a user deletes them with `pickbox rm`.

use pickbox_types::reconcile::Base;
use pickbox_types::record::Body;
use pickbox_types::reftable;

use super::reading::named;
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;
use crate::placed::LocalId;

/// What becomes of a deletion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) enum TableDeletion {
    /// It is proposed. So is the deletion of any other file.
    Send,
    /// It waits for the list of tables at this row, because it is not known yet which version of the list counts. It
    /// stays in the outbox, and each further attempt to propose it decides anew.
    Wait(LocalId),
    /// The table has to come back.
    Undo,
}

impl Engine {
    /// Decides about the deletion of the file that had this base.
    pub(in crate::engine) fn table_deletion(
        &mut self,
        base: &Base,
    ) -> Result<TableDeletion, Fatal> {
        let name = &base.view.place.name;
        if !reftable::is_table(name) {
            return Ok(TableDeletion::Send);
        }
        // Without a directory in the log, there is no list to look up.
        let Some(directory) = base.view.place.parent else { return Ok(TableDeletion::Send) };
        // Without a list in the log, no list names the table.
        let Some(list) = self.index.lookup(directory, &named(reftable::LIST))? else {
            return Ok(TableDeletion::Send);
        };
        // Without a row, the list was not placed here, so git here has merged nothing for it. A table without a record
        // is deleted in the log already.
        let (Some(local), Some(agreed), Some(table)) =
            (self.row_of(list)?, self.index.record(list)?, self.index.record(base.id)?)
        else {
            return Ok(TableDeletion::Send);
        };
        let Some(row) = self.row(local)? else { return Ok(TableDeletion::Send) };
        let Some(seen) = &row.seen else {
            // The list was deleted too. git only renames a new list over the old one, so the repository is being
            // removed.
            return Ok(TableDeletion::Send);
        };
        // A list that the log has refused, or that an ignore rule matches, does not reach the log. So the deletion
        // would wait for ever. It is sent without a check of the list that the log has.
        if self.pending.is_refused(local) || self.is_ignored_row(local, &row)? {
            return Ok(TableDeletion::Send);
        }
        // The local list has yet to win or lose: it is in the outbox or in flight (`is_ahead`). Or the disk has another
        // list than the log, because it is not read or queued yet, or the winner has yet to be placed. If the deletion
        // went now, a winning list could name a table that no host has, and git could read no refs.
        if self.pending.is_ahead(local) || seen.body.as_ref() != Some(&agreed.body) {
            return Ok(TableDeletion::Wait(local));
        }
        // git has written a list that the watcher has not reported yet. The deletion may belong to that one.
        // `is_replaced` compares the disk with the row, which still shows the list before. The watcher is asked for a
        // look, in case the event was lost.
        if self.is_replaced(local)? {
            self.ask_while_waiting(row.parent, &row.name)?;
            return Ok(TableDeletion::Wait(local));
        }
        // The unread part of the history may have a lost list, whose updates only this table has.
        if !self.lost_lists.catch_up(&self.index)? {
            return Ok(TableDeletion::Wait(local));
        }
        // The table is the only record of lost updates. `common_update` is `Some` if a lost list brought it, and it
        // reaches beyond the last update which that list shares with the winner.
        if self.lost_lists.common_update(list, &table).is_some() {
            return Ok(TableDeletion::Undo);
        }
        // No list of this node has lost since the table was made, so git deleted it for a list that counts.
        if !self.lost_lists.has_lost(list, self.me, table.made()) {
            return Ok(TableDeletion::Send);
        }
        // git may have merged the table for the list that lost. If the winner still names it, its refs exist nowhere
        // else.
        let bytes = self.read_list(row.parent, &agreed.body)?;
        Ok(match bytes.map(|bytes| reftable::tables(&bytes).any(|table| table == *name)) {
            Some(false) => TableDeletion::Send,
            Some(true) => TableDeletion::Undo,
            // The winner cannot be read now, so it may name the table.
            None => TableDeletion::Wait(local),
        })
    }

    /// The list in a directory; `None` if it cannot be read, or git has changed it so that it no longer has this body.
    fn read_list(&self, directory: LocalId, body: &Body) -> Result<Option<Vec<u8>>, Fatal> {
        // A list that is no regular file names no tables. With `None`, the deletion would wait for ever.
        let Body::File { content, .. } = body else { return Ok(Some(Vec::new())) };
        let path = self.path_of_row(directory)?;
        let bytes = path.and_then(|path| self.read_of_git(&path, &named(reftable::LIST)));
        Ok(bytes.filter(|bytes| content.names(bytes)))
    }
}
