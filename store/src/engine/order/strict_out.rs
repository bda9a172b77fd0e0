//! The rule `order=strict`, on the way to the log: a change waits until all large files that were written before it on
//! this node are committed. `strict_in` keeps that order on the other nodes.
//!
//! This has no time limit, and a file keeps its place when its offer starts again.

use crate::content_id::INLINE_BYTES_MAX;
use crate::contents::OFFERS_ACTIVE_MAX;
use crate::engine::fatal::Fatal;
use crate::engine::pending::explanation::Circumstances;
use crate::engine::pending::reason::{Blocker, Wait};
use crate::engine::sightings::owed_walk::Walk;
use crate::engine::state::Engine;
use crate::folder::Kind;
use crate::name::RelPath;
use crate::placed::LocalId;
use crate::rules::SendOrder;

/// The most large files that wait for earlier ones while a majority has them. Each occupies a slot for offers, which
/// the earlier ones need. The newest wait, because an index is written last.
const WAITING_LARGE_MAX: usize = OFFERS_ACTIVE_MAX / 2;

impl Engine {
    /// Whether changes are reported in the order in which they were made.
    fn knows_order(&self) -> bool {
        self.has_scanned() && self.sightings.after_loss == Walk::Done
    }

    /// Whether `order=strict` applies to a path.
    pub(in crate::engine) fn is_strict(&self, path: &RelPath, kind: Kind) -> bool {
        let policy = self.index.rules().policy(path.as_bytes(), kind == Kind::Directory);
        policy.order == SendOrder::Strict
    }

    /// Whether `order=strict` applies to a row, at its path on this disk or in the log.
    pub(in crate::engine) fn is_strict_row(&self, id: LocalId) -> Result<bool, Fatal> {
        if self.index.rules().is_empty() {
            return Ok(false);
        }
        let kind = if self.is_no_directory(id)? { Kind::File } else { Kind::Directory };
        let logged = self.file_of(id)?.map_or(Ok(None), |file| self.index.path_of(file))?;
        Ok(self.path_of_row(id)?.iter().chain(&logged).any(|path| self.is_strict(path, kind)))
    }

    /// Notes that the large file of a row is to be sent.
    pub(in crate::engine) fn note_unsent(&mut self, id: LocalId) -> Result<(), Fatal> {
        if let Some(stat) = self.seen_stat(id)?.filter(|stat| stat.size > INLINE_BYTES_MAX) {
            // A walk finds files in no order, so all of them count as earlier.
            let now_ms = if self.knows_order() { self.clock.now_ms } else { 0 };
            self.order.unsent.insert(id, stat, now_ms);
        }
        Ok(())
    }

    /// Notes that an edit was queued. If it is an index that waits, the other nodes keep an older one meanwhile, and
    /// deletions must not remove what that one names.
    pub(in crate::engine) fn note_strict_edit(&mut self, id: LocalId) -> Result<(), Fatal> {
        let now_ms = self.clock.now_ms;
        let waits = !self.order.unsent.is_empty() || !self.knows_order();
        if waits && self.is_strict_row(id)? {
            self.order.unsent.last_edit = Some((id, now_ms));
        }
        Ok(())
    }

    /// The strict edit that has to be proposed before the deletion of a row.
    pub(in crate::engine) fn edit_before(&self, id: LocalId) -> Result<Option<LocalId>, Fatal> {
        let Some((edit, _)) = self.order.unsent.last_edit else { return Ok(None) };
        // An edit that no large file holds up may itself be waiting for this deletion, as a renamed directory does.
        let needs_others = matches!(
            self.pending.reason(edit),
            Some(Wait::Queued(Some(Blocker::Deletions | Blocker::OtherChange)))
        );
        let waits = self.pending.is_queued(edit)
            && !needs_others
            && self.seen_stat(edit)?.is_some()
            && self.seen_stat(id)?.is_none()
            && self.is_strict_row(id)?;
        Ok(waits.then_some(edit))
    }

    /// Whether the change of a queued row has to wait because of `order=strict`.
    pub(in crate::engine) fn waits_strictly(&self, id: LocalId) -> Result<bool, Fatal> {
        let unsent = &self.order.unsent;
        if self.index.rules().is_empty() || unsent.is_empty() && self.knows_order() {
            return Ok(false);
        }
        let Some(queued_ms) = self.pending.queued_ms(id) else { return Ok(false) };
        if self.file_of(id)?.is_none() && !self.is_no_directory(id)? {
            // A new directory shows nothing.
            return Ok(false);
        }
        let waits = if !self.knows_order() {
            // A full outbox stops the walk, and so do too many offers.
            self.takes_sightings() && self.later_offers(id) < WAITING_LARGE_MAX
        } else if let Some(own) = unsent.rank(id) {
            self.later_offers(id) < WAITING_LARGE_MAX
                && unsent
                    .since(own.0.0)
                    .any(|other| unsent.rank(other) < Some(own) && self.is_on_its_way(other))
        } else {
            let is_deleted = self.seen_stat(id)?.is_none();
            let edit_ms = unsent.last_edit.filter(|_| is_deleted).map_or(0, |it| it.1);
            unsent.since(queued_ms.max(edit_ms)).any(|other| self.is_on_its_way(other))
        };
        Ok(waits && self.is_strict_row(id)?)
    }

    /// The number of large files that a majority has, and that were written after the one of this row.
    fn later_offers(&self, id: LocalId) -> usize {
        let unsent = &self.order.unsent;
        let Some(own) = unsent.rank(id) else { return 0 };
        self.pending.queued_with_majority().filter(|other| unsent.rank(*other) > Some(own)).count()
    }

    /// Whether a large file is complete and can be sent. One that is open, unreadable or keeps changing may never be.
    fn is_on_its_way(&self, id: LocalId) -> bool {
        if self.pending.reason(id) == Some(Wait::Queued(Some(Blocker::Rules))) {
            // It is about to be ignored, and waits for the ignore file.
            return false;
        }
        let is_sent = self.pending.is_offered(id) || self.pending.is_ahead(id);
        let is_to_be_read = || {
            self.pending.awaits_look(id) && self.takes_sightings() && self.obstacle(id).is_none()
        };
        self.contents.changing.due_ms(id).is_none() && (is_sent || is_to_be_read())
    }
}
