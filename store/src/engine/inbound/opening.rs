//! Does not move a directory, or make it readable to more users, while it still has files that the log removed from it
//! before. So `rm secret/*; chmod 755 secret` never shows the secrets on another host, and neither does a move of
//! `secret` to a public place.
//!
//! Files are placed in log order, but a removal may have to wait for the watcher, and a node that starts or takes over
//! a state knows no order. So the directory depends on these files explicitly.

use std::collections::BTreeMap;

use pickbox_types::record::{Attributes, Body, FileId};
use pickbox_types::stat::Kind;

use crate::engine::fatal::Fatal;
use crate::engine::row_view::{Actual, place_in_log};
use crate::engine::state::Engine;
use crate::placed::{LocalId, Seen};

impl Engine {
    /// Places the earlier changes of files in a directory that the log has moved. Returns whether a deleted file is
    /// still there, so that the move has to wait. An edit or a move that has failed does not hold it up: it may need
    /// the directory in its new place, and each would wait for the other.
    pub(super) fn has_to_be_emptied(&mut self, id: FileId) -> Result<bool, Fatal> {
        // The directory itself is one of the unplaced files. If it is alone, there is nothing to wait for, unless a
        // deleted file has yet to be read: that is pending work of its row.
        if self.inbound.unplaced.all().len() < 2 && self.pending.active_count() == 0 {
            return Ok(false);
        }
        let Some(record) = self.index.record(id)?.filter(|record| record.body == Body::Directory)
        else {
            return Ok(false);
        };
        let Some(local) = self.row_of(id)? else { return Ok(false) };
        let Some(row) = self.row(local)? else { return Ok(false) };
        // The log has not moved it.
        if self.place_of(&row)? == place_in_log(&record) {
            return Ok(false);
        }
        let mut has_deleted = false;
        for (below, file) in self.behind_below(local)? {
            // `record.changed` is the directory's last entry, which is the move or a later one. A file that the newest
            // entry has changed may not be listed as lacking yet, and counts as earlier.
            let is_earlier = self.lacks_since(file).is_none_or(|since| since <= record.changed);
            // A later change keeps its turn. Only files are tried: those in a subdirectory are in this list themselves.
            if is_earlier && self.is_no_directory(below)? {
                if self.inbound.unplaced.since_of(file).is_some() {
                    self.inbound.unplaced.take(file);
                    self.try_place(file)?;
                } else if !self.is_unread(below)? {
                    // An edit of this disk keeps it out of the queue, and wins over a deletion. An unread file is not
                    // queued either, but is removed as soon as it turns out to be unedited.
                    continue;
                }
                // Only a deleted file holds the move up, and only while it is still on the disk with work pending
                // (`behind`). One that stays for good would keep the directory waiting for ever.
                has_deleted |= self.index.record(file)?.is_none() && self.behind(below)?.is_some();
            }
        }
        // The watcher cannot examine a file in quarantine, so there the directory could wait for ever.
        Ok(has_deleted && self.path_of_row(local)?.is_some())
    }

    /// Whether the file of a row is on the disk, and cannot be compared with the log yet.
    fn is_unread(&self, id: LocalId) -> Result<bool, Fatal> {
        let Some(row) = self.row(id)? else { return Ok(false) };
        Ok(matches!(self.actual(&row)?, Actual::Unread))
    }

    /// Whether these attributes would show other users files that are about to leave a directory.
    pub(super) fn opens_too_early(
        &self,
        id: LocalId,
        seen: &Seen,
        wanted: &Attributes,
    ) -> Result<bool, Fatal> {
        // If the disk could not store a mode, `attributes` reports the log's. Who can read the directory depends on the
        // real one.
        let shown = Attributes { mode: seen.stat.mode, ..seen.attributes() };
        // `may_open` is true for more rights of group or others, another owner, or other access lists. A change that
        // only closes the directory must not wait: that would leave its files readable for longer.
        if seen.stat.kind != Kind::Directory || !wanted.may_open(&shown) {
            return Ok(false);
        }
        Ok(!self.behind_below(id)?.is_empty())
    }

    /// The rows below a directory that have yet to follow a change of the log, each with its file. It reads the rows
    /// below the directory or all rows with pending work, whichever are fewer.
    pub(in crate::engine) fn behind_below(
        &self,
        directory: LocalId,
    ) -> Result<BTreeMap<LocalId, FileId>, Fatal> {
        let unplaced = self.inbound.unplaced.all();
        let mut found = BTreeMap::new();
        if let Some(rows) =
            self.rows().below(directory, unplaced.len() + self.pending.active_count())?
        {
            for id in rows {
                if let Some(file) = self.behind(id)? {
                    found.insert(id, file);
                }
            }
            return Ok(found);
        }
        let mut rows: Vec<_> = self.pending.ids().collect();
        for (_, file) in unplaced {
            rows.extend(self.row_of(file)?);
        }
        for id in rows {
            // The directory may have a pending change too, and would then wait for itself.
            if id != directory
                && self.rows().is_within(id, directory)?
                && let Some(file) = self.behind(id)?
            {
                found.insert(id, file);
            }
        }
        Ok(found)
    }

    /// The file of a row, if the log has deleted, moved or changed it and work is pending for it. So nothing waits for
    /// a file that stays as it is, such as an ignored one. A change of attributes alone does not count, since it
    /// removes no bytes from the directory. So a directory does not wait here for a `chmod` of one of its files.
    fn behind(&self, id: LocalId) -> Result<Option<FileId>, Fatal> {
        // A file that is gone from the disk shows nothing, and the log has no change for one without a base.
        let Some(base) = self.row(id)?.filter(|row| row.seen.is_some()).and_then(|row| row.base)
        else {
            return Ok(None);
        };
        // The work is its placing, or comes before that (`is_unsettled`), such as a look of the watcher. The file is
        // not queued during such a look, but is still there to be read.
        if self.inbound.unplaced.since_of(base.id).is_none() && !self.pending.is_unsettled(id) {
            return Ok(None);
        }
        let is_agreed = self.index.record(base.id)?.is_some_and(|record| {
            place_in_log(&record) == base.view.place && record.body == base.view.body
        });
        Ok((!is_agreed).then_some(base.id))
    }
}
