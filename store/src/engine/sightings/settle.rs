//! Compares a row with the log and queues it: to be proposed, or to be placed.

use pickbox_types::content_id::INLINE_BYTES_MAX;
use pickbox_types::ignored::is_ignore_file;
use pickbox_types::observation::Hint;
use pickbox_types::reconcile::{Decision, adopt_equal_parts, reconcile};
use pickbox_types::record::Body;
use pickbox_types::stat::Kind;

use crate::engine::fatal::Fatal;
use crate::engine::pending::Look;
use crate::engine::row_view::Actual;
use crate::engine::sightings::LOOK_MS;
use crate::engine::sightings::left_out::LeftOut;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};

impl Engine {
    /// Compares the three pictures of one row. If they differ, queues the row to be proposed, or its file to be placed.
    pub(in crate::engine) fn settle(&mut self, id: LocalId) -> Result<(), Fatal> {
        // Another look at the same change must not let later ones overtake it.
        let place = self.pending.place_in_outbox(id);
        self.settle_anew(id)?;
        self.pending.return_to_place(id, place);
        Ok(())
    }

    fn settle_anew(&mut self, id: LocalId) -> Result<(), Fatal> {
        self.pending.compare(id);
        if self.pending.is_in_flight(id) {
            return Ok(());
        }
        let Some(mut row) = self.row(id)? else { return Ok(()) };
        if self.divert_row(id, &row)? {
            return Ok(());
        }
        let sighted = self.sighted(&row);
        self.follow_snapshot(id, &mut row, sighted)?;
        if row.is_displaced() {
            self.pending.unqueue(id);
            self.pending.quarantine(id);
            return if self.waits_for_names(id, &mut row)? {
                Ok(())
            } else {
                self.sweep_one(id, row)
            };
        }
        if self.awaits_scan(id, &row)? {
            return Ok(());
        }
        self.match_after_outage(id, &mut row)?;
        if self.settle_ignored(id, &row)? || self.waits_for_names(id, &mut row)? {
            return Ok(());
        }
        self.note_long_lists(id, &row);
        self.adopt_half_set(id, &mut row)?;
        self.adopt_stand_ins(id, &mut row)?;
        self.adopt_known_version(id, &mut row)?;
        self.hide_known_rot(id, &mut row)?;
        self.adopt_written_version(id, &mut row)?;
        self.adopt_own_write(id, &mut row)?;
        let actual = match self.actual(&row)? {
            Actual::Unread => {
                self.pending.unqueue(id);
                self.pending.forget_deletion(id);
                return self.read_first(id, &row);
            }
            other => other.known(),
        };
        if !self.pending.is_offered(id) {
            self.order.offer_over(id);
        }
        let agreed = match &row.base {
            Some(base) => self.agreed(base.id)?,
            None => None,
        };
        let decision = reconcile(agreed.as_ref(), row.base.as_ref(), actual.as_ref());
        if let (Decision::Propose(_) | Decision::Place(_), true) = (&decision, self.is_live())
            && let (Some(agreed), Some(base), Some(actual)) = (&agreed, &mut row.base, &actual)
            && adopt_equal_parts(agreed, base, actual)
        {
            self.set_row(id, Some(&row))?;
        }
        self.pending.unqueue(id);
        if decision != Decision::Delete {
            self.pending.forget_deletion(id);
        }
        if let (Decision::Nothing | Decision::Adopt, Some(base)) = (&decision, &row.base) {
            self.drop_kept_content(base.id, actual.as_ref().map(|actual| &actual.body));
        }
        let is_ahead = matches!(decision, Decision::Create | Decision::Propose(_));
        self.end_idle_offer(id, &row, is_ahead);
        self.link_is_compared(id, is_ahead);
        self.rules_edited(id, &row, is_ahead);
        if decision == Decision::Create && self.handle_existing_file(id, &row)? {
            return Ok(());
        }
        self.carry_out(id, row, &decision)
    }

    /// Gives a new row the version in the log that it comes from, unless a user made the file.
    fn adopt_known_version(&mut self, id: LocalId, row: &mut Placed) -> Result<(), Fatal> {
        let known = match self.recognise(id, row)? {
            None => self.empty_file_of_reader(row)?,
            known => known,
        };
        let Some(base) = known else { return Ok(()) };
        if base.view.body == Body::Directory {
            self.directory_joined(id);
        }
        row.base = Some(base);
        self.set_row(id, Some(row))
    }

    /// Does what a comparison decided about a row, or queues it.
    fn carry_out(
        &mut self,
        id: LocalId,
        mut row: Placed,
        decision: &Decision,
    ) -> Result<(), Fatal> {
        if self.put_back(id, &row, decision)? || self.stays_held(id, &mut row, decision)? {
            return Ok(());
        }
        match decision {
            Decision::Nothing => self.outbound.data.remove(id),
            Decision::Forget => self.set_row(id, None)?,
            // The log is being replayed and may be far behind this disk. If both are equal now, that is chance and
            // makes no common version. All rows are compared once the log has caught up.
            Decision::Adopt if !self.is_live() => {}
            Decision::Adopt => self.adopt(id, row)?,
            Decision::Create | Decision::Propose(_) | Decision::Delete => {
                debug_assert!(!self.is_recovering(), "{id:?} is judged before the scan has ended");
                if let Some(file) = self.suspect(&row)? {
                    return self.recover(id, row, file);
                }
                if *decision == Decision::Delete {
                    self.vanished_for_good(id, &row)?;
                } else if !self.withholds_new(id, &row)? {
                    self.is_to_be_proposed(id, row)?;
                }
            }
            Decision::Remove
                if self.is_suspect_directory(&row)
                    && let Some(file) = self.file_of(id)? =>
            {
                self.give_up_suspect(id, row, file)?;
            }
            // Nothing says which entry has outdated a file of a former folder.
            Decision::Place(_) | Decision::Remove
                if self.adopts_former()
                    && let Some(base) = &row.base
                    && base.is_superseded() =>
            {
                self.inbound.unplaced.insert_overdue(base.id);
            }
            Decision::Place(_) | Decision::Remove => {
                if let Some(base) = &row.base {
                    self.inbound.unplaced.insert(base.id);
                }
            }
        }
        Ok(())
    }

    /// Queues a row to be proposed.
    fn is_to_be_proposed(&mut self, id: LocalId, row: Placed) -> Result<(), Fatal> {
        self.pending.queue(id);
        self.note_zone(id)?;
        self.note_strict_edit(id)?;
        if row.seen.as_ref().is_some_and(|seen| seen.stat.kind == Kind::Symlink) {
            self.link_waits_out(id, true)?;
        }
        self.place_first(id, row)
    }

    /// Brings a file that was set aside back into the folder before its edit is proposed: a large file is read and
    /// offered there. If the log has deleted it meanwhile, it gets a name of its own.
    fn place_first(&mut self, id: LocalId, row: Placed) -> Result<(), Fatal> {
        let Some(base) = row.base.as_ref().filter(|_| row.parent == LocalId::QUARANTINE) else {
            return Ok(());
        };
        if self.index.record(base.id)?.is_some() {
            self.inbound.unplaced.insert(base.id);
        } else if row.seen.as_ref().is_some_and(|seen| seen.stat.size > INLINE_BYTES_MAX) {
            return self.return_to_folder(id, row);
        }
        Ok(())
    }

    /// Makes the agreed version the one that disk and log have in common.
    fn adopt(&mut self, id: LocalId, mut row: Placed) -> Result<(), Fatal> {
        let Some(base) = &mut row.base else { return Ok(()) };
        if let Some(agreed) = self.agreed(base.id)? {
            base.view = agreed.view;
            base.version = agreed.version;
        }
        self.outbound.data.remove(id);
        self.set_row(id, Some(&row))
    }

    /// The hint of the look that is being taken in, if that found the large file of this row ready to be read.
    fn sighted(&self, row: &Placed) -> Option<Hint> {
        let (stat, hint) = self.sightings.unwritten?;
        row.seen.as_ref().filter(|seen| stat.same_to_ctime(&seen.stat)).map(|_| hint)
    }

    /// Has the content of a row read, because nothing can be decided before.
    fn read_first(&mut self, id: LocalId, row: &Placed) -> Result<(), Fatal> {
        let Some(seen) = &row.seen else { return Ok(()) };
        if row.parent == LocalId::QUARANTINE {
            // The sweep reads it.
            self.pending.quarantine(id);
            return Ok(());
        }
        if self.inbound.writes_to(&seen.stat) {
            return self.await_look(id, row, self.clock.now_ms + LOOK_MS);
        }

        let is_database = self.needs_database_copy(row);
        if !is_database {
            self.database_is_at_rest(id);
        }
        if is_database || seen.stat.size > INLINE_BYTES_MAX {
            if is_ignore_file(&row.name) {
                // Rules must be inside a log entry to be in force where the entry is applied.
                return self.leave_out(id, LeftOut::LongRules);
            }
            // No other node needs the bytes of a change that will be taken back.
            let is_closed = self.sighted(row).is_some_and(|hint| !hint.has(Hint::HOT));
            if !is_database
                && (self.may_be_known(id, row)? || is_closed && self.fence_around(row)?.is_some())
            {
                return self.hash_locally(id, row);
            }
            if row.base.is_none() && self.handle_existing_file(id, row)?
                || self.withholds_new(id, row)?
            {
                return Ok(());
            }
            if self.awaits_adoption_decision() {
                // Its offer could not be proposed, and would keep a slot that the reading of an existing file needs.
                let at_ms = self.clock.now_ms + LOOK_MS;
                self.pending.await_look(id, Look::until(at_ms));
                return Ok(());
            }
            let sighted = self.sighted(row);
            let is_planned = if is_database {
                self.read_database(id, row, sighted)?
            } else {
                self.read_large(id, row, seen.stat, sighted)?
            };
            if is_planned {
                return Ok(());
            }
            // A program may still write to it: that was not checked yet (trap T6). Later changes must not overtake it
            // meanwhile.
            self.goes_out(id)?;
        }
        self.look_again(id)?;
        self.rules_edited(id, row, true);
        Ok(())
    }
}
