//! Collects the facts by which [`OutageTimes::is_edit`] tells a user's edit from the damage of a power outage.
//!
//! The question comes up for a *suspect* file, one that the outage may have damaged, when it differs from the log.
//! Damage is replaced by the log's version, and an edit is sent. The main clue is the modification time: an outage can
//! leave the time of a version from before it, but makes up no new one.

use pickbox_fs::Found;
use pickbox_raft_core::ids::Index;
use pickbox_types::history_rows::HistoryFilter;
use pickbox_types::name::DEPTH_MAX;
use pickbox_types::past::FileState;
use pickbox_types::reconcile::{Agreed, Base, View};
use pickbox_types::record::{Body, FileId};
use pickbox_types::stat::Kind;
use pickbox_types::time::Time;

use super::outage_matching::STATES_MAX;
use crate::engine::fatal::Fatal;
use crate::engine::lifecycle::adoption::VERSIONS_MAX;
use crate::engine::lifecycle::outage_matching::OutageSpan;
use crate::engine::lifecycle::outage_verdict::{Difference, OutageTimes, Placement};
use crate::engine::outbound::wall_clock::wall_time;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed, Seen};

/// The row of the engine's table with the time of the last journal write before the last power outage.
const OUTAGE_LAST_WRITE: &str = "cut-last-write";

impl Engine {
    /// Stores when the run before a power outage last wrote its journal. That journal is removed at this start, and a
    /// later run may still have files to judge.
    pub(super) fn note_last_write(&mut self) -> Result<(), Fatal> {
        let written = self.rows.former_written();
        let bytes = postcard::to_vec(&written).map_err(|_| Fatal::Encode)?;
        self.set_meta(OUTAGE_LAST_WRITE, &bytes)
    }

    /// The times of the power outage that was detected at `detected`. Without a journal, no change counts as later.
    pub(super) fn outage_times(&self, detected: Time) -> Result<OutageTimes, Fatal> {
        let stored =
            self.meta(OUTAGE_LAST_WRITE)?.and_then(|bytes| postcard::from_bytes(&bytes).ok());
        let now = wall_time(&self.disk.folder);
        let uptime = self.disk.folder.root().uptime_secs();
        // If the host has booted since the last journal write, a change after the boot is a user's.
        let boot = uptime.map(|secs| Time { secs: now.secs.saturating_sub(secs), ..now });
        // If journal and folder share a file system that stores changes in order, the daemon made no inode that is
        // younger than the journal.
        let is_ordered = self.disk.folder.root().is_ordered_with(&self.disk.state.dir()?);
        Ok(OutageTimes {
            last_write: stored.flatten().unwrap_or(detected),
            detected,
            boot,
            is_ordered,
        })
    }

    /// Whether a user, and not the power outage, made a row differ from `file` in the log.
    pub(super) fn is_edit_despite_outage(
        &mut self,
        row: &Placed,
        file: FileId,
    ) -> Result<bool, Fatal> {
        // Only defensive: the callers ask only in a run that began with an open outage.
        let Some(detected) = self.lifecycle.outage_time else { return Ok(false) };
        let times = self.outage_times(detected)?;
        // A save after the outage is an edit even if it has the time of a version. The times of a directory move with
        // any of its entries, so they prove nothing about the directory itself.
        if !row.is_seen_directory()
            && row.seen.as_ref().is_some_and(|seen| times.is_written_since(&seen.stat))
        {
            return Ok(true);
        }
        let agreed = self.agreed(file)?;
        let (difference, changed) = match &row.seen {
            Some(seen) => (self.difference(row, seen, file, agreed.as_ref())?, seen.stat.ctime),
            // A missing file has no times, but its deletion changed the directory.
            None => (Difference::Entry, self.changed_above(row.parent)?),
        };
        let placement = self.placement(row, agreed.as_ref())?;
        Ok(times.is_edit(difference, changed, placement))
    }

    /// How the entry on the disk differs from `file` in the log.
    fn difference(
        &self,
        row: &Placed,
        seen: &Seen,
        file: FileId,
        agreed: Option<&Agreed>,
    ) -> Result<Difference, Fatal> {
        if seen.stat.kind == Kind::Directory {
            // A directory has no bytes that could tell, so only its change time decides.
            return Ok(Difference::Entry);
        }
        let base = row.base.as_ref().map(|base| &base.view);
        let views: Vec<&View> = agreed.map(|agreed| &agreed.view).into_iter().chain(base).collect();
        // The bytes are those of the current version or of the base, so they are neither torn nor new.
        if views.iter().any(|view| Some(&view.body) == seen.body.as_ref()) {
            return Ok(Difference::Metadata);
        }
        let mtime = seen.attributes().mtime;
        let versions = self.index.newest_history(&HistoryFilter::File(file), VERSIONS_MAX)?;
        // Only versions up to `over`, the last entry before the outage, can have been on this disk. A later one may
        // have the time of a user's write by chance. `over` is known once the start has replayed the log. Until then,
        // all versions count.
        let over = self.outage_over()?.unwrap_or(Index::MAX);
        // An outage may have left the base, which this disk had in any case, the current version, one between them, or
        // the file that had the name before. If one of these were missed, its bytes would count as new, and be sent
        // over the current version.
        let has_old_time = base.is_some_and(|view| view.attributes.mtime == mtime)
            || self
                .index
                .record(file)?
                .is_some_and(|now| now.made() <= over && now.attributes.mtime == mtime)
            || versions.iter().any(|old| old.made <= over && old.attributes.mtime == mtime)
            || self.is_former_occupant(seen)?;
        let has_former_bytes = self.has_former_bytes(seen, file)?;
        // Empty files are a case of their own: an outage can leave a fresh save empty under its new time.
        let is_empty = matches!(seen.body, Some(Body::File { size: 0, .. }));
        Ok(match (is_empty, has_old_time) {
            (false, false) if has_former_bytes => Difference::FormerContent(mtime),
            (false, false) => Difference::NewContent,
            (false, true) if self.has_other_metadata(row, seen)? => {
                Difference::ContentAndMetadata(seen.stat.btime)
            }
            (false, true) => Difference::ContentWithOldTime,
            (true, false) => Difference::Emptied(mtime),
            (true, true) => Difference::EmptyWithOldTime,
        })
    }

    /// Whether a file has the bytes of a version that the outage may have uncovered. One that was replaced up to the last
    /// checkpoint cannot come back: its successor is synced. A file with its bytes is a user's copy.
    pub(super) fn has_former_bytes(&self, seen: &Seen, file: FileId) -> Result<bool, Fatal> {
        let Some(span) = self.lifecycle.outage_span else { return Ok(false) };
        let versions = self.versions_in(span, &HistoryFilter::File(file))?;
        Ok(versions.iter().any(|old| Some(&old.body) == seen.body.as_ref()))
    }

    /// Whether a file has another place or other attributes than its base, under the same modification time. With the
    /// time of an older version it may be a user's copy of that, which brings its own mode.
    ///
    /// A `chmod` (the attributes) or a rename (the place) moves the change time and leaves torn bytes torn. If either
    /// were missed, that late time would pass for a save, and the torn bytes would be sent to all nodes.
    fn has_other_metadata(&self, row: &Placed, seen: &Seen) -> Result<bool, Fatal> {
        let Some(Base { view, .. }) = &row.base else { return Ok(false) };
        let attributes = seen.attributes();
        Ok(attributes.mtime == view.attributes.mtime
            && (attributes != view.attributes || self.place_of(row)? != view.place))
    }

    /// Whether a file has the bytes and the time of one that the log has moved, replaced or deleted since the last
    /// checkpoint. The outage may have undone that step, and so given the name back to the file that had it before. A
    /// version that is younger than the outage does not count: it may be this very file, under a temporary name.
    /// `outage_matching` finds most such files by their names in the *exact past*, the index's record of recent
    /// changes. This goes by content, for renames from before that record begins.
    fn is_former_occupant(&self, seen: &Seen) -> Result<bool, Fatal> {
        // All empty files have the same content, so it identifies none of them.
        let Some(Body::File { content, size: 1.. }) = seen.body else { return Ok(false) };
        // Steps up to `since` are synced, so the outage cannot have undone them. A file that equals one of those is a
        // user's copy, and must not be replaced. The span is set before any file is judged, and dropped when the outage
        // is closed and no file is suspect.
        let Some(OutageSpan { since, over, .. }) = self.lifecycle.outage_span else {
            return Ok(false);
        };
        let mtime = seen.attributes().mtime;
        // Files that the log has moved.
        for holder in self.index.holders_of_content(content, VERSIONS_MAX)? {
            let record = self.index.record(holder)?.filter(|record| record.made() <= over);
            if record
                .is_some_and(|record| record.changed > since && record.attributes.mtime == mtime)
            {
                return Ok(true);
            }
        }
        // Files that the log has replaced or deleted.
        let versions = self.index.newest_history(&HistoryFilter::Content(content), VERSIONS_MAX)?;
        let mut older = versions.iter().filter(|old| old.made <= over);
        Ok(older.any(|old| old.key.index > since && old.attributes.mtime == mtime))
    }

    /// Whether a row proves that the agreed version had reached the disk before the outage. Rows are recorded in the
    /// journal after their files are placed, so this needs a file system that stores both in that order.
    pub(super) fn placement(
        &self,
        row: &Placed,
        agreed: Option<&Agreed>,
    ) -> Result<Placement, Fatal> {
        let both = row.base.as_ref().zip(agreed);
        // A base with an older version, or with another name or other attributes, shows only that an earlier placing
        // was done. With `Survived` a late change time counts as a user's, so a half-done placing would be sent.
        let is_current = both.is_some_and(|(base, agreed)| {
            base.version == agreed.version && base.view == agreed.view
        });
        let survived = is_current
            && !self.may_be_from_before(row)?
            && self.disk.folder.root().is_ordered_with(&self.disk.state.dir()?);
        Ok(if survived { Placement::Survived } else { Placement::Unknown })
    }

    /// Whether the log had the present state of a row's file once before since the last checkpoint, as after a rename
    /// and back. The row may be of that time, and the disk of any moment between.
    fn may_be_from_before(&self, row: &Placed) -> Result<bool, Fatal> {
        // Without a span, the outage is closed, and nothing is left that it has undone.
        let (Some(span), Some(base)) = (self.lifecycle.outage_span, &row.base) else {
            return Ok(false);
        };
        let Some(now) = self.index.record(base.id)?.map(FileState::from) else { return Ok(false) };
        let states = self.index.ended_under(now.parent, &now.name, span.since, STATES_MAX)?;
        // These states had the same name. One of the same file, version (`made`) and attributes gives the same row. Any
        // other would have left a row that differs, and counting it would let a user's later change pass for damage.
        Ok(states.iter().any(|(file, state)| {
            *file == base.id && state.made == now.made && state.attributes == now.attributes
        }))
    }

    /// The change time of a directory, or of the nearest one above it that still exists.
    fn changed_above(&mut self, mut directory: LocalId) -> Result<Time, Fatal> {
        for _ in 0..DEPTH_MAX {
            match self.look_at_directory(directory) {
                Found::Present(stat) => return Ok(stat.ctime),
                Found::Unknown(_) => break,
                Found::Absent => {}
            }
            let Some(row) = self.row(directory)? else { break };
            directory = row.parent;
        }
        // The earliest time makes a missing file count as damage: it is restored, and not deleted on all nodes.
        Ok(Time::default())
    }
}
