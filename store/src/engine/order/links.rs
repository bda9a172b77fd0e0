//! Keeps symbolic links from leading nowhere: a target is deleted after the link has left it, and renamed into place
//! before the link comes.
//!
//! A web site often switches to a new release by changing a link, and then deletes the old release. The link has to
//! wait for large files of the new release. Without this rule the deletions would overtake it, and it would lead
//! nowhere.
//!
//! So each direction, out to the log and into this disk, lists the links that wait, with their former targets. A link
//! waits for a limited time in all, so that one which keeps changing is not held back for ever.

use std::collections::BTreeSet;

use pickbox_types::name::RelPath;
use pickbox_types::record::{Body, FileId, Record};

use crate::agreed::Touched;
use crate::engine::fatal::Fatal;
use crate::engine::inbound::wait_reason::WaitReason;
use crate::engine::order::WAIT_MS;
use crate::engine::order::lane::target;
use crate::engine::pending::explanation::FlushRule;
use crate::engine::pending::reason::{Blocker, Wait};
use crate::engine::state::Engine;
use crate::placed::LocalId;

impl Engine {
    /// Notes whether a row waits for large files before it is proposed. Returns whether it is to wait: as `waits` says,
    /// except for a link that has waited for the longest time allowed.
    pub(in crate::engine) fn link_waits_out(
        &mut self,
        id: LocalId,
        waits: bool,
    ) -> Result<bool, Fatal> {
        let to = if waits { self.led_to_by(id)? } else { None };
        let Some(to) = to else {
            // It does not wait, or the log has no link there whose target needs protection. Such a row has only the
            // limits of its single waits.
            self.order.going_out.link_is_done(id);
            return Ok(waits);
        };
        self.order.going_out.link_waits(id, to, self.clock.now_ms);
        Ok(!self.order.going_out.is_link_overdue(id, self.clock.now_ms))
    }

    /// Notes that a row was compared with the log. If it is not ahead, the log has the same link as this disk, and the
    /// former target may be deleted.
    pub(in crate::engine) fn link_is_compared(&mut self, id: LocalId, is_ahead: bool) {
        if !is_ahead {
            self.order.going_out.link_is_done(id);
        }
    }

    /// Notes why a file waits to be placed, if it does. A link that waits for large files protects its former target.
    pub(in crate::engine) fn link_waits_in(
        &mut self,
        id: FileId,
        why: Option<&WaitReason>,
    ) -> Result<(), Fatal> {
        // Deletions could overtake a link in these two waits: `BehindLargeFile`, for a large file that it leads to, and
        // the short `Later`, for any earlier large file. A link that waits under `order=strict` needs no protection,
        // since deletions then come last anyway. Any other wait, such as an error, may not end soon, and holds no
        // deletion back.
        let waits = matches!(why, Some(WaitReason::BehindLargeFile(_) | WaitReason::Later(_)));
        let local = if waits { self.row_of(id)? } else { None };
        match local.map_or(Ok(None), |local| self.led_to_by(local))? {
            Some(to) => self.order.coming_in.link_waits(id, to, self.clock.now_ms),
            None => self.order.coming_in.link_is_done(id),
        }
        Ok(())
    }

    /// Notes that a file did not wait to be placed.
    pub(in crate::engine) fn link_is_placed(&mut self, id: FileId) {
        self.order.coming_in.link_is_done(id);
    }

    /// Notes that an entry has changed a file, which may *turn* a link to another target. If it is a link which is
    /// queued for placing, it counts as waiting from now on. Otherwise the deletion of its former target could be
    /// placed before the link is first tried. One that is not in the queue (`has_turn`) may never be tried, so nothing
    /// would end its wait, and deletions would be held up until the limit.
    pub(in crate::engine) fn link_is_turned(&mut self, touch: &Touched) -> Result<(), Fatal> {
        let is_link = |record: &Record| matches!(record.body, Body::Symlink { .. });
        if touch.after.as_ref().is_some_and(is_link) && self.inbound.unplaced.has_turn(touch.id) {
            self.link_waits_in(touch.id, Some(&WaitReason::Later(touch.id)))?;
        }
        Ok(())
    }

    /// Whether a link has waited for the longest time allowed, however often it was changed.
    pub(in crate::engine) fn is_link_overdue(&self, id: FileId) -> bool {
        self.order.coming_in.is_link_overdue(id, self.clock.now_ms)
    }

    /// The link of the log that still leads to what a row in the outbox deletes, below it or to a directory above it.
    /// One that has waited too long does not count.
    pub(in crate::engine) fn link_to_deleted_row(
        &self,
        id: LocalId,
    ) -> Result<Option<LocalId>, Fatal> {
        // `has_links` only saves the reads. Only a deletion waits, and its row has seen no file.
        if !self.order.going_out.has_links() || self.row(id)?.is_none_or(|row| row.seen.is_some()) {
            return Ok(None);
        }
        let path = self.path_of_row(id)?;
        Ok(path.and_then(|path| self.order.going_out.link_to(&path, self.clock.now_ms)))
    }

    /// The link on this disk that still leads to what the log has deleted.
    pub(in crate::engine) fn link_to_deleted_file(
        &self,
        id: FileId,
    ) -> Result<Option<FileId>, Fatal> {
        // `has_links` only saves the reads. Only a deletion waits, and its file has no record.
        if !self.order.coming_in.has_links() || self.index.record(id)?.is_some() {
            return Ok(None);
        }
        let Some(local) = self.row_of(id)? else { return Ok(None) };
        let path = self.path_of_row(local)?;
        Ok(path.and_then(|path| self.order.coming_in.link_to(&path, self.clock.now_ms)))
    }

    /// The renamed rows in the outbox on the way to the target of a link, the topmost first. They go before the link,
    /// whose target would not exist without them.
    pub(in crate::engine) fn renamed_on_way_of(
        &self,
        link: LocalId,
    ) -> Result<Vec<LocalId>, Fatal> {
        let path = self.target_of(link)?;
        let mut renamed = Vec::new();
        let mut at = LocalId::ROOT;
        for name in path.iter().flat_map(RelPath::names) {
            let Some(next) = self.tables()?.at(at, &name)? else { break };
            at = next;
            // `at != link` only saves testing the link's own row twice. A row that is not in the outbox cannot be
            // drafted. Only renames count (`vacated_name`), since those can be held back for the file that takes their
            // former name, and the link would overtake them.
            if at != link
                && self.pending.is_queued(at)
                && let Some(row) = self.row(at)?
                && self.vacated_name(&row)?.is_some()
            {
                renamed.push(at);
            }
        }
        Ok(renamed)
    }

    /// Why a link has to wait for files in its target that have no rows yet, or are unread; `None` if it need not,
    /// or is no link.
    ///
    /// The watcher reports a release before the link to it. But after `mv next r2`, an engine that is behind drops the
    /// sightings below `next`, and asks for them again. The answers then come after the link.
    pub(super) fn wait_for_target(&self, link: LocalId) -> Result<Option<Blocker>, Fatal> {
        let waiting = Blocker::LargeFile(None);
        let has_waited = self.pending.reason(link) == Some(Wait::Queued(Some(waiting)));
        // This only saves the reads.
        if !has_waited
            && self.sightings.owed_listings.is_empty()
            && self.sightings.lookups.is_empty()
        {
            return Ok(None);
        }
        let Some(to) = self.target_of(link)? else { return Ok(None) };
        let Some(queued_ms) = self.pending.queued_ms(link) else { return Ok(None) };
        // The limit is for a target in which something is asked for all the time.
        if self.clock.now_ms < queued_ms + WAIT_MS && self.awaits_sightings_at(&to)? {
            return Ok(Some(waiting));
        }
        // The files that were found meanwhile are behind it in the outbox. This blocker puts it at the end, once.
        Ok(has_waited.then_some(Blocker::Unsettled))
    }

    /// Whether the watcher still has to answer a request for a walk or a look in the directory at a path.
    fn awaits_sightings_at(&self, path: &RelPath) -> Result<bool, Fatal> {
        if self.sightings.owed_listings.may_find_at(path, self.clock.now_ms) {
            return Ok(true);
        }
        let Some(top) = self.resolve_local(path)? else { return Ok(false) };
        if !self.is_directory(top)? {
            return Ok(false);
        }
        let directories: BTreeSet<_> = self.sightings.lookups.directories().collect();
        for directory in directories {
            if self.rows().is_within(directory, top)? {
                return Ok(true);
            }
        }
        // Without the first test, each link to a directory would search all looks of a scan.
        Ok(self.sightings.owed_listings.has_arrived_at(path, self.clock.now_ms)
            && self.has_unread_new_file(top)?)
    }

    /// Whether the watcher still has to read a new file below a directory. One that is open or unreadable does not
    /// count, as for a flush, since that may last for any time.
    fn has_unread_new_file(&self, top: LocalId) -> Result<bool, Fatal> {
        for (id, _) in self.pending.looks() {
            if let Some(row) = self.row(id)?
                && row.base.is_none()
                && self.rows().is_within(row.parent, top)?
                && self.flush_rule(id) == FlushRule::Waits
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Where the link of a row leads on this disk. `None` if it is no link, or its target is absolute or outside the
    /// folder.
    fn target_of(&self, link: LocalId) -> Result<Option<RelPath>, Fatal> {
        let Some(row) = self.row(link)? else { return Ok(None) };
        let Some(Body::Symlink { target: to }) = row.seen.and_then(|seen| seen.body) else {
            return Ok(None);
        };
        Ok(self.path_of_row(row.parent)?.and_then(|directory| target(&directory, &to)))
    }

    /// Where the link of a row led when disk and log last agreed about it. The side that has not got the change yet
    /// still leads there. `None` if the target is absolute or outside the folder; such a target gets no protection.
    fn led_to_by(&self, id: LocalId) -> Result<Option<RelPath>, Fatal> {
        let Some(row) = self.row(id)? else { return Ok(None) };
        let Some(Body::Symlink { target: to }) = row.base.map(|base| base.view.body) else {
            return Ok(None);
        };
        Ok(self.path_of_row(row.parent)?.and_then(|directory| target(&directory, &to)))
    }
}
