//! Compares a row with the log and queues it: to be proposed, or to be placed.
//!
//! `reconcile` decides. The steps before it keep the engine's own doings, and damage, from being taken for a user's
//! edit. A row is *ahead* if it has a change that the log lacks. An *offer* sends the bytes of a large file to the
//! other nodes before its change is proposed. To *adopt* a version is to make it the row's base.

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

    /// Compares a row without regard to its place in the outbox.
    fn settle_anew(&mut self, id: LocalId) -> Result<(), Fatal> {
        // This ends the row's wait for a look, and any refusal or wait for the operator: the file may have changed.
        self.pending.compare(id);
        // Its base is about to change. It is compared again when the outcome of the proposal is known.
        if self.pending.is_in_flight(id) {
            return Ok(());
        }
        let Some(mut row) = self.row(id)? else { return Ok(()) };
        // A service's files are sent together as a cut, never one by one.
        if self.divert_row(id, &row)? {
            return Ok(());
        }
        // A file that keeps changing is sent from a snapshot. While that is in use, the row shows the snapshot's state.
        let sighted = self.sighted(&row);
        self.follow_snapshot(id, &mut row, sighted)?;
        // A replaced version in quarantine is not proposed from there. The sweep puts it into the history, or brings it
        // back if it was edited. It compares the owner too, so it waits until the name service has named the file's
        // accounts.
        if row.is_displaced() {
            self.pending.unqueue(id);
            self.pending.quarantine(id);
            return if self.waits_for_names(id, &mut row)? {
                Ok(())
            } else {
                self.sweep_one(id, row)
            };
        }
        // After a power outage, a difference may be damage or an older state. That is judged once the scan has ended.
        if self.awaits_scan(id, &row)? {
            return Ok(());
        }
        // If the outage has left a former state of the log at this name, that becomes the base. Otherwise the old state
        // would be sent as an edit, and replace the newer one on all hosts.
        self.match_after_outage(id, &mut row)?;
        // An ignored row is not compared. Nor is one whose owner the name service has not named yet: the log needs
        // names.
        if self.settle_ignored(id, &row)? || self.waits_for_names(id, &mut row)? {
            return Ok(());
        }
        // An access list that is too long for the log raises an alarm.
        self.note_long_lists(id, &row);
        self.discount_what_is_no_edit(id, &mut row)?;
        let actual = match self.actual(&row)? {
            Actual::Unread => {
                // The file exists, but its content is unknown. So no earlier decision about it holds any more.
                self.pending.unqueue(id);
                self.pending.forget_deletion(id);
                return self.read_first(id, &row);
            }
            other => other.known(),
        };
        // Its content is known and is not on its way to other nodes, so later changes need not wait for it any more.
        if !self.pending.is_offered(id) {
            self.order.offer_over(id);
        }
        let agreed = match &row.base {
            Some(base) => self.agreed(base.id)?,
            None => None,
        };
        let decision = reconcile(agreed.as_ref(), row.base.as_ref(), actual.as_ref());
        // A part that changed alike here and in the log, such as the mode, goes into the base now. Otherwise it would
        // count as a local edit, and undo a later change of the log. While the log is replayed, equality is chance.
        // Only with these two decisions can some parts be equal while others differ; `Adopt` takes all of them anyway.
        // The decision stays valid, since it is about the parts that differ.
        if matches!(decision, Decision::Propose(_) | Decision::Place(_))
            && self.is_live()
            && let (Some(agreed), Some(base), Some(actual)) = (&agreed, &mut row.base, &actual)
            && adopt_equal_parts(agreed, base, actual)
        {
            self.set_row(id, Some(&row))?;
        }
        self.pending.unqueue(id);
        // The file is back, or the log has deleted it too. An earlier deletion must not stay in the mass-deletion
        // check.
        if decision != Decision::Delete {
            self.pending.forget_deletion(id);
        }
        // The disk has the agreed version, so a copy that was kept for placing it is not needed.
        if let (Decision::Nothing | Decision::Adopt, Some(base)) = (&decision, &row.base) {
            self.drop_kept_content(base.id, actual.as_ref().map(|actual| &actual.body));
        }
        let is_ahead = matches!(decision, Decision::Create | Decision::Propose(_));
        // Three things last only while the row is ahead: its offer, the wait of a symlink for its target, and the
        // effect of an edited ignore file on other proposals.
        self.end_idle_offer(id, &row, is_ahead);
        self.link_is_compared(id, is_ahead);
        self.rules_edited(id, &row, is_ahead);
        // A file that was there before this host joined may need the operator's decision, or is discarded. That is only
        // for `Create`, where the log has no record for the row. A change of a file that the log has is an ordinary
        // edit.
        if decision == Decision::Create && self.handle_existing_file(id, &row)? {
            return Ok(());
        }
        self.carry_out(id, row, &decision)
    }

    /// Corrects a row for the differences from its base that no user has made, so that they are not proposed.
    fn discount_what_is_no_edit(&mut self, id: LocalId, row: &mut Placed) -> Result<(), Fatal> {
        // The engine was interrupted while it set attributes from the log.
        self.adopt_half_set(id, row)?;
        // The owner on the disk only stands in for an account that this host lacks.
        self.adopt_stand_ins(id, row)?;
        // The file has no base, but is a copy of a version in the log.
        self.adopt_known_version(id, row)?;
        // The other bytes are corruption that is known already.
        self.hide_known_rot(id, row)?;
        // The daemon died between writing a version into a database and writing the row.
        self.adopt_written_version(id, row)?;
        // The file builds on a version that this node has sent itself, but a power outage has cost the row that base.
        // The edit would be a conflict with its own predecessor. Or the outage has left less than that version.
        self.judge_own_write(id, row)
    }

    /// Gives a new row the version in the log that it comes from, unless a user made the file.
    fn adopt_known_version(&mut self, id: LocalId, row: &mut Placed) -> Result<(), Fatal> {
        let known = match self.recognise(id, row)? {
            // An SQLite reader on another host may have left an empty file at the name of this new database. The
            // database becomes its next version, and no conflict.
            None => self.empty_file_of_reader(row)?,
            known => known,
        };
        let Some(base) = known else { return Ok(()) };
        if base.view.body == Body::Directory {
            // It gets the modification time of the log's directory, or the hosts would show different times.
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
        // A change in a directory of another writer is taken back. A held change goes on waiting for its approval.
        if self.put_back(id, &row, decision)? || self.stays_held(id, &mut row, decision)? {
            return Ok(());
        }
        match decision {
            // The bytes that were read for a proposal are not needed.
            Decision::Nothing => self.outbound.data.remove(id),
            Decision::Forget => self.set_row(id, None)?,
            // The log is being replayed and may be far behind this disk. If both are equal now, that is chance and
            // makes no common version. All rows are compared once the log has caught up. Otherwise an edit that brought
            // back old contents would get that old version as its base, and the following entries would overwrite it.
            Decision::Adopt if !self.is_live() => {}
            Decision::Adopt => self.adopt(id, row)?,
            Decision::Create | Decision::Propose(_) | Decision::Delete => {
                debug_assert!(!self.is_recovering(), "{id:?} is judged before the scan has ended");
                // A power outage made this difference. The log's version is restored, and the damage is not sent.
                if let Some(file) = self.suspect(&row)? {
                    return self.recover(id, row, file);
                }
                // A deletion passes the mass-deletion check first. A row that may be half of a rename still has its
                // `seen`, and does not get here. A new file is withheld if an ignore file above it cannot be decoded,
                // since that may be meant to keep it secret.
                if *decision == Decision::Delete {
                    self.vanished_for_good(id, &row)?;
                } else if !self.withholds_new(id, &row)? {
                    self.is_to_be_proposed(id, row)?;
                }
            }
            // The log has deleted a directory that a power outage may have changed. If the log has a new directory at
            // that name, placing reuses this one, and a difference from its base would be sent as an edit of the new
            // one. That is right for a user's `chmod`, but not for what the outage has left.
            // `file_of` only fetches the id, which a row with this decision always has in its base.
            Decision::Remove
                if self.is_suspect_directory(&row)
                    && let Some(file) = self.file_of(id)? =>
            {
                self.give_up_suspect(id, row, file)?;
            }
            // This host has joined again with its old folder, and nothing says which entry has outdated this file. So
            // it counts as missing since the first entry that the folder has not shown yet.
            // A put-back or a lost conflict makes a superseded base too. Without `adopts_former`, each of those could
            // lower the index that this node reports, and delay waits for entries that its folder has shown already.
            Decision::Place(_) | Decision::Remove
                if self.adopts_former()
                    && let Some(base) = &row.base
                    // This is the made-up base of a file that is neither an edit nor the log's current version. With a
                    // real base, the entry that changes the file says since when it waits.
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
        // These notes keep changes in order. Each service has a queue of its own, its *zone*; under `order=strict`,
        // deletions wait for earlier edits; and a symlink waits for the files that it leads to. A link counts as
        // waiting from the start, so that the deletion of its former target cannot overtake it.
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
        if row.parent != LocalId::QUARANTINE {
            return Ok(());
        }
        let Some(base) = &row.base else { return Ok(()) };
        // Placing moves it to its path in the log. Without one, a small file can be proposed from quarantine.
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

    /// Arranges for the content of a row to be read, because nothing can be decided before. The watcher reads small
    /// files, and the content worker reads large ones and databases.
    fn read_first(&mut self, id: LocalId, row: &Placed) -> Result<(), Fatal> {
        let Some(seen) = &row.seen else { return Ok(()) };
        if row.parent == LocalId::QUARANTINE {
            // The sweep reads it.
            self.pending.quarantine(id);
            return Ok(());
        }
        // The engine itself is writing a version into this file. A read now would take half of that for an edit.
        if self.inbound.writes_to(&seen.stat) {
            return self.await_look(id, row, self.clock.now_ms + LOOK_MS);
        }

        // An SQLite database that is in use may be torn or lack commits, so it is read only through a consistent copy,
        // however small it is. For the same reason it is never just hashed in place.
        let is_database = self.needs_database_copy(row);
        if !is_database {
            // It is read as a plain file, so former copies of it as a database say nothing about its content.
            self.database_is_at_rest(id);
        }
        if is_database || seen.stat.size > INLINE_BYTES_MAX {
            if is_ignore_file(&row.name) {
                // Rules must be inside a log entry to be in force where the entry is applied. A file that is read as a
                // database does not travel there either, so it gets the same report.
                return self.leave_out(id, LeftOut::LongRules);
            }
            if !is_database && self.needs_only_hash(id, row)? {
                return self.hash_locally(id, row);
            }
            // An offer would send the bytes to other nodes. So the two checks that can keep a new file on this host
            // come first: it was there before the host joined, or it lies below an undecodable ignore file. A row with
            // a base is a file that the log has, and its change is an ordinary edit.
            if (row.base.is_none() && self.handle_existing_file(id, row)?)
                || self.withholds_new(id, row)?
            {
                return Ok(());
            }
            // This host has joined with files, and nothing may be sent, not even a later edit, until it is known what
            // the operator wants done with them.
            if self.awaits_adoption_decision() {
                // Its offer could not be proposed, and would take one of the content worker's few slots, which the
                // reading of the existing files needs.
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
            // The watcher has yet to check that no program still writes to it. Later changes must not overtake it
            // meanwhile.
            self.goes_out(id)?;
        }
        self.look_again(id)?;
        // An unread ignore file may have new rules, so the files that it could cover wait for it.
        self.rules_edited(id, row, true);
        Ok(())
    }

    /// Whether a large file is to be hashed without being offered, because no other node may need its bytes.
    fn needs_only_hash(&mut self, id: LocalId, row: &Placed) -> Result<bool, Fatal> {
        // `HOT` means that the watcher has reported the file while a program still had it open for writing.
        let is_closed = self.sighted(row).is_some_and(|hint| !hint.has(Hint::HOT));
        // On a host that joins with files, it may be a copy of a version that the cluster has.
        if self.may_be_known(id, row)? {
            return Ok(true);
        }
        // In a directory whose rule `writer` names another host (a *fence*), a change is taken back. It never reaches
        // the log, so the hash is all that is needed.
        // `is_closed`: the hash is read in place, so a program must not be writing. Any other file goes the usual way
        // of a large one: it waits for a look, or is offered from a snapshot if it is `HOT`. That does not exempt it
        // from being taken back.
        Ok(is_closed && self.fence_around(row)?.is_some())
    }
}
