//! Gives a file its true base when a power outage made this node forget that it had sent a version of it.
//!
//! The journal is not synced, so the row of such a file has an older base, or none. A program that went on writing has
//! made a later version of the same file. Without its true base, that would be a conflict with this node's own version,
//! and the older one would keep the name.

use pickbox_raft_core::ids::Index;
use pickbox_types::op::{Change, Op, Outcome};
use pickbox_types::reconcile::Base;
use pickbox_types::record::{Body, FileId};

use crate::agreed::Touched;
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};

impl Engine {
    /// Notes the files that an entry of this node has written. It is called if no row expects that entry.
    pub(in crate::engine) fn note_own_writes(
        &mut self,
        index: Index,
        change: &Change,
        outcomes: &[Outcome],
        touched: &[Touched],
    ) {
        // Only an outage loses the journal's note of a proposal. After a kill that note gives the rows their bases.
        if self.lifecycle.outage.is_none() {
            return;
        }
        for (op, outcome) in change.ops.iter().zip(outcomes) {
            // These two send bytes from this disk. A client's transaction never was on it, and a move has no bytes. A
            // version that lost a conflict did not become the file's, so it must not be its base.
            if let (Op::Create { .. } | Op::Replace { .. }, Outcome::Done(file)) = (op, outcome) {
                self.lifecycle.own_writes.insert(*file, index);
            }
        }
        // A cut of a service writes many files in one operation, so its outcome does not name them.
        for touch in touched {
            let is_written = touch.after.as_ref().is_some_and(|after| after.made() == index);
            if is_written && matches!(change.ops.get(touch.op), Some(Op::Cut(_))) {
                self.lifecycle.own_writes.insert(touch.id, index);
            }
        }
    }

    /// Notes the files that this node has written in the entries after `before`, when those came as a whole state and
    /// were not applied one by one.
    pub(super) fn note_own_writes_of_state(&mut self, before: Index) -> Result<(), Fatal> {
        let mut after = None;
        while self.lifecycle.outage.is_some() {
            let page = self.index.records(after, 1024)?;
            let Some((last, _)) = page.last() else { break };
            after = Some(*last);
            // A state does not tell whether a version came from this disk or from a client of this node, so both count.
            // One from up to `before` was applied as an entry. Noting it here could add a client's version that
            // `note_own_writes` has left out.
            let own = page
                .iter()
                .filter(|(_, record)| record.author == self.me && record.made() > before);
            self.lifecycle.own_writes.extend(own.map(|(file, record)| (*file, record.made())));
        }
        Ok(())
    }

    /// Bases a row on the forgotten version that this node has sent, if the file on the disk counts as a later one.
    pub(in crate::engine) fn adopt_own_write(
        &mut self,
        id: LocalId,
        row: &mut Placed,
    ) -> Result<(), Fatal> {
        if self.lifecycle.own_writes.is_empty() {
            return Ok(());
        }
        let body = row.seen.as_ref().and_then(|seen| seen.body.clone());
        // An unread file comes here again once it is read. A symlink is replaced whole, so no program goes on writing
        // to it.
        let Some(body @ Body::File { .. }) = body else { return Ok(()) };
        let file = match &row.base {
            // The file has not changed since its base, so it is older than that version, which is placed as usual.
            Some(base) if base.view.body == body => None,
            Some(base) => Some(base.id),
            // This node's former folder, such as a restored snapshot, may be much older than that version. With this
            // base, its old bytes would replace that version on all nodes. That holds for a file that has not changed
            // since the adoption began (`is_old`). In any other adopted folder, each difference from the log counts as
            // an edit.
            None if self.adopts_former()
                && row.seen.as_ref().is_some_and(|seen| self.is_old(seen)) =>
            {
                None
            }
            None => self.rowless_file_at(id)?,
        };
        let Some(file) = file else { return Ok(()) };
        let (Some(index), Some(agreed)) =
            (self.lifecycle.own_writes.get(&file), self.agreed(file)?)
        else {
            return Ok(());
        };
        // If another node has changed the file since, the conflict is real.
        let last_change = agreed.version.counters().max_by_key(|(_, made)| *made);
        let is_current = last_change == Some((self.me, *index));
        let has_base_already = row.base.as_ref().is_some_and(|base| base.version == agreed.version);
        // With the newest base, this file would overwrite that change without a conflict copy. A row that has the
        // version already has forgotten nothing.
        if !is_current || has_base_already {
            return Ok(());
        }
        // A torn file must not get this base, or it would replace the sound version on all nodes. SQLite recovers a
        // database by itself, and its times need not show commits, so its age is not tested. A file of a database's
        // size that cannot be examined counts as one, at the risk that it is torn: without this base, a database would
        // lose its name to its own older version.
        if self.open_database(row).may_exist()
            // For any other file the times have to show an edit, and they can mislead. So this is risked only in a
            // directory of which this node is the only writer, where a conflict would give the service its older
            // version back. Elsewhere the row keeps its base, and a conflict copy preserves both versions.
            || (self.own_directory(id)?.is_some() && self.is_edit_despite_outage(row, file)?)
        {
            // Only content and time are known to have come from this disk. With the log's place or mode in the base, a
            // disk that still has the former ones would seem to have changed them back, and that would be sent.
            let mut view = row.base.take().map_or_else(|| agreed.view.clone(), |base| base.view);
            view.body = agreed.view.body;
            view.attributes.mtime = agreed.view.attributes.mtime;
            row.base = Some(Base { id: file, view, version: agreed.version });
            self.lifecycle.own_writes.remove(&file);
            // It is judged now. As a suspect it could still be taken for damage, and be replaced by the log's version.
            self.lifecycle.suspects.remove(&file);
            self.set_row(id, Some(row))?;
        }
        Ok(())
    }

    /// The file that the log has at the path of a row, unless another row has it. The directories may lack their bases too.
    fn rowless_file_at(&self, id: LocalId) -> Result<Option<FileId>, Fatal> {
        let Some(path) = self.path_of_row(id)? else { return Ok(None) };
        let Some(file) = self.index.resolve(&path)? else { return Ok(None) };
        Ok(self.row_of(file)?.is_none().then_some(file))
    }
}
