//! Decides which changes of this disk wait for large files on their way to the log.
//!
//! A large file is *offered* to the other nodes, and is proposed only when a majority holds it. A later small change
//! would overtake it, and other hosts would see an index, a link or a git ref before the files that it names. So a
//! change waits for a second for any earlier large file, and longer for one that it leads to ([`super`] has these
//! bounds). Under the rule `order=strict` it waits without a bound, so there it must never wait for a file that may not
//! come.
//!
//! A large file's *turn* is the time since which the log lacks it. A change of a service waits only for the files of
//! its *zone*, the service's directory.

use pickbox_types::content_id::INLINE_BYTES_MAX;
use pickbox_types::name::{DEPTH_MAX, RelPath};
use pickbox_types::record::Body;
use pickbox_types::rules::SendOrder;
use pickbox_types::stat::{Kind, Stat};
use pickbox_types::time::Time;
use pickbox_types::zones::Zone;

use crate::agreed::repository::is_repository;
use crate::contents::OFFERS_ACTIVE_MAX;
use crate::engine::fatal::Fatal;
use crate::engine::order::chains::Needs;
use crate::engine::order::lane::target;
use crate::engine::order::{WAIT_MS, is_git};
use crate::engine::pending::explanation::Circumstances;
use crate::engine::pending::reason::Blocker;
use crate::engine::sightings::owed_walk::Walk;
use crate::engine::state::Engine;
use crate::index::IndexError;
use crate::placed::LocalId;

/// The most large files that wait for earlier ones while a majority has them. Each occupies a slot for offers, which
/// the earlier ones need. The newest wait, because an index is written last.
const WAITING_LARGE_MAX: usize = OFFERS_ACTIVE_MAX / 2;

/// The last write of a large file: when it was noticed, in milliseconds of this run, and what it left.
#[derive(Clone, Copy, Debug)]
pub(super) struct LastWrite {
    at_ms: u64,
    stat: Stat,
}

impl Engine {
    /// Notes that the large file of a row is to be sent. Strict changes wait for it from now on, even before its offer
    /// begins.
    pub(in crate::engine) fn note_unsent(&mut self, id: LocalId) -> Result<(), Fatal> {
        if let Some(stat) = self.seen_stat(id)?.filter(|stat| stat.size > INLINE_BYTES_MAX) {
            // The zone is cached. Without it, the changes of its service would not count the file as theirs, and
            // overtake it.
            self.note_zone(id)?;
            self.give_turn(id, stat);
        }
        Ok(())
    }

    /// Notes that the file of a row is on offer to the other nodes, or rests until its next offer.
    pub(in crate::engine) fn goes_out(&mut self, id: LocalId) -> Result<(), Fatal> {
        if self.databases.keeps_changing(id, self.clock.now_ms) {
            // A busy database is on its way nearly all the time, and would delay every edit. So the waits with a bound
            // leave it out.
            return self.note_unsent(id);
        }
        self.sets_off(id)
    }

    /// From now on, changes with a bound wait for the file of a row too.
    pub(super) fn sets_off(&mut self, id: LocalId) -> Result<(), Fatal> {
        // The size does not matter here: the copy of a small database is offered too.
        if let Some(stat) = self.seen_stat(id)? {
            self.note_zone(id)?;
            self.give_turn(id, stat);
            let above = self.rows_above(id)?;
            self.order.going_out.set_off(id, above, self.clock.now_ms);
        }
        Ok(())
    }

    /// Gives a large file its turn, and notes its last write. It keeps the turn until the log has a content of it, so
    /// another write does not release the changes that wait for it.
    fn give_turn(&mut self, id: LocalId, stat: Stat) {
        // A walk finds files in no order, so all of them count as earlier.
        let at_ms = if self.knows_order() { self.clock.now_ms } else { 0 };
        let new = LastWrite { at_ms, stat };
        let (turn, write) = match self.order.going_out.get(id) {
            Some((turn, old)) if old.stat.same_content_hint(&stat) => (turn, old),
            Some((turn, _)) => (turn, new),
            None => (at_ms, new),
        };
        self.order.going_out.expect(id, turn, write);
    }

    /// The place of a large file among the others, by its last write. This is a total order, so no two wait for each
    /// other.
    fn rank(&self, id: LocalId) -> Option<(u64, Time, LocalId)> {
        let (_, write) = self.order.going_out.get(id)?;
        Some((write.at_ms, write.stat.ctime, id))
    }

    /// Why a row has to wait for a large file before it is proposed; `None` if it need not.
    pub(in crate::engine) fn wait_for_offer(
        &mut self,
        id: LocalId,
    ) -> Result<Option<Blocker>, Fatal> {
        let blocker = self.held_back_by(id)?;
        // `link_waits_out` says whether the row still waits. It overrules the blocker only for a link that has waited
        // for too long in all.
        Ok(if self.link_waits_out(id, blocker.is_some())? { blocker } else { None })
    }

    /// The wait with a bound that applies to a row, if any.
    fn held_back_by(&mut self, id: LocalId) -> Result<Option<Blocker>, Fatal> {
        if !self.has_scanned() && self.is_young_link(id)? {
            // The first walk may still find large files in the link's target. The link would then arrive before them.
            // It waits only while it is young, or a long walk would hold it back without a bound.
            return Ok(Some(Blocker::LargeFile(None)));
        }
        if let Some(blocker) = self.wait_for_target(id)? {
            return Ok(Some(blocker));
        }
        // It is a large file itself, for which the others wait. If it waited too, it could be waiting for its own
        // transfer.
        if self.pending.is_offered(id) {
            return Ok(None);
        }
        // A rename or deletion waits for the large file that takes over its name, which the other hosts would lack
        // during the whole transfer. So does a link whose target such a rename puts in place.
        for row in [id].into_iter().chain(self.renamed_on_way_of(id)?) {
            if let Some(blocker) = self.wait_for_heir(row)? {
                return Ok(Some(blocker));
            }
        }
        if self.order.going_out.is_idle() {
            return Ok(None);
        }
        if let Some(first) = self.large_file_before(id) {
            return Ok(Some(Blocker::LargeFile(Some(first))));
        }
        let now = self.clock.now_ms;
        for here in self.leads_to(id)? {
            if self.order.going_out.holds_back(here, now) {
                return Ok(Some(Blocker::LargeFile(Some(here))));
            }
        }
        Ok(None)
    }

    /// Whether a row is a link that was queued less than [`WAIT_MS`] ago.
    fn is_young_link(&self, id: LocalId) -> Result<bool, Fatal> {
        let body = self.row(id)?.and_then(|row| row.seen).and_then(|seen| seen.body);
        let since_ms = self.pending.queued_ms(id).unwrap_or_default();
        Ok(matches!(body, Some(Body::Symlink { .. })) && self.clock.now_ms < since_ms + WAIT_MS)
    }

    /// The large file whose offer began before a row was queued, and so recently that the row still waits for it.
    pub(in crate::engine) fn large_file_before(&self, id: LocalId) -> Option<LocalId> {
        let mut recent = self.order.going_out.recent(self.clock.now_ms);
        // A service `follows` only its own files: a takeover would lose what it had kept back for others. A file that
        // began after the row was queued is not overtaken by it, so waiting for that would only delay the row.
        let (first, began_ms) = recent.find(|(file, _)| self.order.services.follows(id, *file))?;
        (began_ms <= self.pending.queued_ms(id)?).then_some(first)
    }

    /// The rows whose large files a change must not get ahead of: its git repository, the target of a link, and a
    /// directory itself, whose rename or new mode would publish it incomplete.
    fn leads_to(&self, id: LocalId) -> Result<Vec<LocalId>, Fatal> {
        let Some(row) = self.row(id)? else { return Ok(Vec::new()) };
        let mut all: Vec<_> = self.repository_of_row(id)?.into_iter().collect();
        match row.seen.as_ref().and_then(|seen| seen.body.as_ref()) {
            // A new directory must not wait for the files in it, since they need it.
            Some(Body::Directory) if row.base.is_some() => all.push(id),
            Some(Body::Symlink { target: to }) => {
                let directory = self.path_of_row(row.parent)?;
                if let Some(path) = directory.and_then(|directory| target(&directory, to)) {
                    all.extend(self.resolve_local(&path)?);
                }
            }
            _ => {}
        }
        Ok(all)
    }

    /// Whether changes are reported in the order in which they were made. That is not so during the first walk, or the
    /// walk after lost events.
    pub(in crate::engine) fn knows_order(&self) -> bool {
        self.has_scanned() && self.sightings.after_loss == Walk::Done
    }

    /// Whether `order=strict` applies to a path.
    pub(in crate::engine) fn is_strict(&self, path: &RelPath, kind: Kind) -> bool {
        let policy = self.index.rules().policy(path.as_bytes(), kind == Kind::Directory);
        policy.order == SendOrder::Strict
    }

    /// Whether `order=strict` applies to a row, at its path on this disk or in the log. A rename out of a strict
    /// directory is a change of that directory too.
    pub(in crate::engine) fn is_strict_row(&self, id: LocalId) -> Result<bool, Fatal> {
        if self.index.rules().is_empty() {
            return Ok(false);
        }
        let kind = if self.is_no_directory(id)? { Kind::File } else { Kind::Directory };
        let logged = self.file_of(id)?.map_or(Ok(None), |file| self.index.path_of(file))?;
        Ok(self.path_of_row(id)?.iter().chain(&logged).any(|path| self.is_strict(path, kind)))
    }

    /// Notes that an edit was queued. If it is an index, such as that of a package repository, and has to wait, the
    /// other nodes keep an older one meanwhile. Deletions must not remove what that one names.
    pub(in crate::engine) fn note_strict_edit(&mut self, id: LocalId) -> Result<(), Fatal> {
        let now_ms = self.clock.now_ms;
        // The edit can only have to wait if a large file is unsent, or if a walk may still find one.
        let waits = self.order.going_out.expects_any() || !self.knows_order();
        if waits && self.is_strict_row(id)? {
            // Only services are exempt from the order of the whole folder. A deletion outside them still follows every
            // earlier edit, so the edit is noted for the folder too.
            for zone in [Zone::Folder, self.order.services.zone(id)] {
                self.order.last_edit.insert(zone, (id, now_ms));
            }
        }
        Ok(())
    }

    fn last_edit_for(&self, id: LocalId) -> Option<(LocalId, u64)> {
        // The scope is the row's zone, so that a service does not wait for edits elsewhere. It is the whole folder
        // while a directory above the service has a change queued. That change may make the service's files private,
        // so they give up their lead and keep the order of the folder.
        self.order.last_edit.get(&self.order.services.scope(id)).copied()
    }

    /// The strict edit that has to be proposed before the deletion of a row, because its former version may name the
    /// deleted file. Only the last one is remembered. `wait_strictly` also makes the deletion wait for the large files
    /// that earlier edits wait for.
    pub(in crate::engine) fn edit_before(&self, id: LocalId) -> Result<Option<LocalId>, Fatal> {
        let Some((edit, _)) = self.last_edit_for(id) else { return Ok(None) };

        // An edit that has left the outbox is ahead of the deletion anyway. One that has become a deletion itself
        // brings no new index, and could wait for itself. Only a deletion (no `seen_stat`) removes what the old index
        // names, and only under the rule is a wait without a bound wanted.
        let waits = self.pending.is_queued(edit)
            && self.seen_stat(edit)?.is_some()
            && self.seen_stat(id)?.is_none()
            && self.is_strict_row(id)?;
        Ok(waits.then_some(edit))
    }

    /// Why the change of a queued row has to wait because of `order=strict`; `None` if it need not. `top` is the row
    /// for whose sake it is being drafted, which may be itself.
    pub(in crate::engine) fn wait_strictly(
        &self,
        id: LocalId,
        top: LocalId,
        needs: &mut Needs,
    ) -> Result<Option<Blocker>, Fatal> {
        let lane = &self.order.going_out;
        // No rule can apply, or it is certain that no large file is unsent.
        if self.index.rules().is_empty() || (!lane.expects_any() && self.knows_order()) {
            return Ok(None);
        }
        let Some(queued_ms) = self.pending.queued_ms(id) else { return Ok(None) };
        // Each commit queues a database anew, but its copy stays the same and keeps its turn: the time when a majority
        // had it (`held_ms`). Otherwise it would move behind newer large files again and again. That holds only while
        // the copy is on offer: the next one may name newer files, and has to wait for them.
        let copied_ms =
            self.databases.held_ms(id).filter(|_| self.contents.snapshots.is_on_offer(id));
        let queued_ms = copied_ms.unwrap_or(queued_ms);
        if self.file_of(id)?.is_none() && !self.is_no_directory(id)? {
            // A new directory shows nothing, and the large files in it need it.
            return Ok(None);
        }
        if !self.is_strict_row(id)? {
            return Ok(None);
        }
        // Large files that wait keep their slots for offers. If they took all, the earlier files could never be sent.
        if self.later_offers(id) >= WAITING_LARGE_MAX {
            return Ok(None);
        }
        if !self.knows_order() {
            // The walk may still find earlier large files, so the row waits for its end. But a full outbox stops the
            // walk, which then ends only if rows leave.
            return Ok(self.takes_sightings().then_some(Blocker::StrictOrder(None)));
        }
        let own = self.rank(id);
        let turn = match (own, self.last_edit_for(id)) {
            // A large file counts from its last write.
            (Some((turn, ..)), _) => turn,
            // A deletion follows the last strict edit, so it waits for all that this edit waits for.
            (None, Some((_, edit_ms))) if self.seen_stat(id)?.is_none() => queued_ms.max(edit_ms),
            (None, _) => queued_ms,
        };
        // A service `follows` only its own files: a takeover would lose what it had kept back for others.
        let earlier = lane.up_to(turn).filter(|other| self.order.services.follows(id, *other));
        // A large file waits only for those of a lower rank, or two with the same turn would wait for each other. A row
        // without a rank is no large file, so no such ring can form.
        for other in earlier.filter(|other| own.is_none() || self.rank(*other) < own) {
            // This wait has no bound, so it must not be for a file that may never come, or that itself needs this row
            // or `top`. Nor for `top` itself, which goes only after this row.
            if other != top
                && self.is_on_its_way(other)
                && !needs.has(self, other, id)?
                && !needs.has(self, other, top)?
            {
                return Ok(Some(Blocker::StrictOrder(Some(other))));
            }
        }
        Ok(None)
    }

    /// Whether a row can afford to wait without a bound. It cannot if the outbox is full, or if it is a large file and
    /// too many slots for offers are taken: the files that it waits for could then never be sent. A file that replaces
    /// a deleted one asks this before it waits for the databases beside it.
    pub(in crate::engine) fn has_room_to_wait(&self, id: LocalId) -> bool {
        let has_slots = || self.pending.queued_with_majority().count() <= WAITING_LARGE_MAX;
        self.takes_sightings() && (!self.pending.is_offered(id) || has_slots())
    }

    /// The number of large files that a majority has, and that were written after the one of this row.
    fn later_offers(&self, id: LocalId) -> usize {
        let Some(own) = self.rank(id) else { return 0 };
        let later =
            self.pending.queued_with_majority().filter(|other| self.rank(*other) > Some(own));
        // Each service has slots of its own, so files elsewhere take none from it and must not end its wait. A row that
        // follows the whole folder counts the files of services too, which only ends its wait sooner.
        later.filter(|other| self.order.services.follows(id, *other)).count()
    }

    /// Whether a large file is complete and can be sent, so that a change may wait for it without a bound.
    fn is_on_its_way(&self, id: LocalId) -> bool {
        // A database in a directory whose writer is this host waits for the files beside it, so they must not wait for
        // it too.
        if self.is_ordered_database(id) {
            return false;
        }

        // It is travelling to the other nodes, or is in the outbox or in flight (`is_ahead`).
        let is_sent = self.pending.is_offered(id) || self.pending.is_ahead(id);
        // With a full outbox the watcher's reports are not taken, and a file that is open or unreadable may stay so.
        let is_to_be_read = || {
            self.pending.awaits_look(id) && self.takes_sightings() && self.obstacle(id).is_none()
        };
        // A file that keeps changing may never be complete.
        self.contents.changing.due_ms(id).is_none() && (is_sent || is_to_be_read())
    }

    /// The directories above a row, the nearest first.
    pub(super) fn rows_above(&self, id: LocalId) -> Result<Vec<LocalId>, Fatal> {
        let mut above = Vec::new();
        let mut at = id;
        while above.len() < DEPTH_MAX
            && let Some(row) = self.row(at)?
            && at != LocalId::ROOT
        {
            at = row.parent;
            above.push(at);
        }
        Ok(above)
    }

    /// The topmost git repository above a row: a directory named `.git`, or one with git's entries, such as a bare one.
    /// The topmost counts, so that a submodule below `.git` keeps its order with the repository around it.
    pub(in crate::engine) fn repository_of_row(
        &self,
        id: LocalId,
    ) -> Result<Option<LocalId>, Fatal> {
        let mut found = None;
        for at in self.rows_above(id)? {
            let is_named_so = self.row(at)?.is_some_and(|row| is_git(&row.name));
            if is_named_so || self.is_repository(at)? {
                found = Some(at);
            }
        }
        Ok(found)
    }

    fn is_repository(&self, directory: LocalId) -> Result<bool, Fatal> {
        let tables = self.tables()?;
        Ok(is_repository(|name| -> Result<_, IndexError> {
            let Some(id) = tables.at(directory, name)? else { return Ok(None) };
            let seen = tables.get(id)?.and_then(|row| row.seen);
            Ok(seen.map(|seen| seen.stat.kind == Kind::Directory))
        })?)
    }
}
