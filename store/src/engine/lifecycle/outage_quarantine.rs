//! Sorts out what a power outage leaves in quarantine: entries without their rows, and rows without their entries.
//!
//! Quarantine is a directory beside the folder. It has *evicted* entries, whose names another file needed, and
//! *displaced* files: replaced or deleted versions that may still get an edit. A move there and the row that records it
//! reach the disk separately, so an outage can keep either one alone.

use pickbox_fs::Found;
use pickbox_raft_core::ids::Index;
use pickbox_types::history_rows::HistoryFilter;
use pickbox_types::name::Name;
use pickbox_types::reconcile::{Base, Place, View};
use pickbox_types::record::Body;
use pickbox_types::stat::{Kind, Stat};

use super::outage_matching::OutageSpan;
use super::outage_verdict::Placement;
use crate::engine::fatal::Fatal;
use crate::engine::inbound::displaced::former_file;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};

impl Engine {
    /// Gives an evicted directory its row again after an outage, and returns whether the name is that of one. It would
    /// return to the folder as a user's otherwise, and its entries would count as deleted.
    pub(super) fn reclaim_evicted(&mut self, name: &Name) -> Result<bool, Fatal> {
        // The name in quarantine tells which file of the log the entry was. Only an outage loses rows; a kill leaves
        // the journal whole.
        let (Some(_), Some(file)) = (&self.lifecycle.outage, former_file(name)) else {
            return Ok(false);
        };
        let found = self.disk.quarantine.look(name).known()?;
        // Only a directory has entries that would count as deleted. The caller gives any other kind a row without a
        // base, and it returns to the folder unless the log knows its content.
        let Some(stat) = found.filter(|stat| stat.kind == Kind::Directory) else {
            return Ok(false);
        };
        // The row is from before the move. Moving that row keeps the rows below it.
        if let Some(id) = self.tables()?.of_inode(stat.ino)?
            && let Some(row) = self.row(id)?
            // A row without a base does not stand for a directory of the log, so it would be sent as a new one.
            && row.base.is_some()
            // Inode numbers are reused, so the row may be that of another entry, which would lose it.
            && row.seen.as_ref().is_some_and(|seen| seen.stat.same_inode(&stat))
        {
            return self.set_aside(id, row, name.clone()).map(|()| true);
        }
        // Another entry stands for that directory of the log, and only one can. The caller then treats this one like
        // any entry without a row, which returns to the folder as a user's.
        if self.row_of(file)?.is_some() {
            return Ok(false);
        }
        // The row is lost too. A *superseded* base equals the disk and is older than any version. So the directory is
        // never sent, and the log moves or removes it.
        let id = self.rows.new_id();
        let seen = self.seen(stat, None, None);
        let place = Place { parent: None, name: name.clone() };
        let base = Some(Base::superseded(
            file,
            View { body: Body::Directory, attributes: seen.attributes(), place },
        ));
        let row = Placed {
            parent: LocalId::QUARANTINE,
            name: name.clone(),
            seen: Some(seen),
            base,
            hold: None,
        };
        self.set_aside(id, row, name.clone()).map(|()| true)
    }

    /// Drops the rows whose move into quarantine was undone, so that the scan finds their entries as new ones.
    pub(super) fn forget_undone_evictions(&mut self) -> Result<(), Fatal> {
        let mut after = None;
        while let Some(page) = self.next_children(LocalId::QUARANTINE, &mut after)? {
            for (name, id) in page {
                // After a failed look the row stays: the entry may be there, with the only copy of an edit.
                if self.disk.quarantine.look(&name) == Found::Absent {
                    // The scan recognises them by their inodes.
                    self.note_unfound(id)?;
                    self.drop_rows_from(id)?;
                }
            }
        }
        Ok(())
    }

    /// Whether a displaced file is a former version whose move into the history a power outage has undone, whole or
    /// torn. As an edit, it would replace the current version on all nodes. `now` is its present `stat`.
    pub(in crate::engine) fn is_left_by_outage(
        &self,
        row: &Placed,
        now: Stat,
    ) -> Result<bool, Fatal> {
        // Without an outage no move was undone. Without `seen`, or a file of the log that it came from, nothing can be
        // compared with versions. A wrong "yes" would drop a user's edit, so these get a "no".
        let (Some(span), Some(seen)) = (self.lifecycle.outage_span, &row.seen) else {
            return Ok(false);
        };
        let Some(file) = row.base.as_ref().map(|base| base.id).or_else(|| former_file(&row.name))
        else {
            return Ok(false);
        };
        // An evicted entry still stands for its file, and directories have no versions in the history.
        if !row.is_displaced() || !matches!(now.kind, Kind::File | Kind::Symlink) {
            return Ok(false);
        }
        // What was made or written after the reboot, or after the outage was detected, is an edit, even with the time
        // of a version.
        if span.times.is_written_since(&now) {
            return Ok(false);
        }
        let seen = seen.clone().with_stat(now);
        // All its versions count: it may have left the folder before the last checkpoint, where `span` begins.
        let span = OutageSpan { since: Index::ZERO, ..span };
        let mut states = self.versions_in(span, &HistoryFilter::File(file))?;
        // The current version counts too, unless it was made after the outage, whose last entry is `over`. Then it was
        // never on this disk, and a user's write that has its time by chance would be dropped as torn.
        if self.index.record(file)?.is_some_and(|record| record.made() <= span.over) {
            states.extend(self.present_state(Some(file))?);
        }
        // Empty or known bytes from before the outage hold nothing that could be lost.
        let is_known =
            now.size == 0 || states.iter().any(|state| Some(&state.body) == seen.body.as_ref());
        // With a modification time after the reboot or the detection, a user has emptied the file or put an old version
        // back, and that is an edit. `Placement::Unknown` lets any earlier time pass as the daemon's, since no row
        // proves when it had finished with this file.
        let has_nothing_new = is_known && span.times.may_be_daemons(now.mtime, Placement::Unknown);
        // Other bytes are a torn version if they have its time, and are no longer than it.
        Ok(has_nothing_new || states.iter().any(|state| state.explains(&seen)))
    }
}
