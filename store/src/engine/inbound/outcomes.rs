//! Links the rows of this disk to what the log made of their changes.
//!
//! The log may take a change as it is, merge it, make a conflict copy of it, or put it into history. To *link* a row is
//! to give it the base that follows from this outcome. The base is made of the `DiskFacts` that were proposed, and not
//! of what the disk has now: so an edit made meanwhile still differs from it, and is sent next. Then the row is
//! *settled*: compared with disk and log again. An operation has *landed* when its entry is applied.

use pickbox_raft_core::ids::{Index, LogPosition};
use pickbox_types::files::{FileAnswer, FileRefusal};
use pickbox_types::op::{Outcome, Refusal};
use pickbox_types::reconcile::{Base, Place, View};
use pickbox_types::record::{FileId, Record};
use pickbox_types::requests::Answer;

use crate::engine::fatal::Fatal;
use crate::engine::inbound::landed_rows::LandedRows;
use crate::engine::inbound::wait_reason::or_waits;
use crate::engine::outbound::api_write::Sent;
use crate::engine::outbound::in_flight::Flight;
use crate::engine::pending::Headway;
use crate::engine::row_view::place_in_log;
use crate::engine::sightings::left_out::LeftOut;
use crate::engine::state::Engine;
use crate::placed::journal::{DiskFacts, OperationKind, ProposedRow};
use crate::placed::{LocalId, Placed};

impl Engine {
    /// Links the rows of the change in flight to its outcomes, and answers the clients that wait for it.
    pub(super) fn link_outcomes(
        &mut self,
        at: LogPosition,
        outcomes: &[Outcome],
    ) -> Result<(), Fatal> {
        let landed = std::mem::take(&mut self.inbound.landed);
        for (flight, outcome) in landed.into_iter().zip(outcomes) {
            if let Flight::Api(write) = flight {
                write.answer(api_answer(at.index, outcome));
            } else if let Some(ProposedRow { id, what, facts }) = flight.row() {
                self.land(&flight);
                self.link(*id, *what, facts, outcome)?;
            }
        }
        Ok(())
    }

    /// Notes that the log has the operation of a row, which [`Self::settle_landed`] compares again.
    pub(super) fn land(&mut self, flight: &Flight) {
        let LandedRows { whole, names } = &mut self.inbound.landed_rows;
        match flight {
            Flight::Row(ProposedRow { id, facts, .. }) => {
                self.pending.land(*id);
                // The log has it, but the file that a program wrote may not be on the disk yet. The next checkpoint
                // syncs it.
                self.lifecycle.unsynced.insert(*id);
                // A row with several operations has them one after another.
                if whole.last().is_none_or(|(last, _)| last != id) {
                    whole.push((*id, facts.clone()));
                }
            }
            // Only the rename was sent, because another row needed the name. The content follows later, so no flush is
            // satisfied yet, and being queued again is no repeat.
            Flight::Name(ProposedRow { id, .. }) => {
                self.pending.land(*id);
                names.push(*id);
            }
            // No row waits for a client's write, or for a forgotten operation such as housekeeping or a part of a cut.
            Flight::Api(_) | Flight::Forgotten => {}
        }
    }

    /// Compares the rows again that the last change was about.
    pub(super) fn settle_landed(&mut self) -> Result<(), Fatal> {
        let LandedRows { whole, names } = std::mem::take(&mut self.inbound.landed_rows);
        let landed: Vec<_> = whole.iter().map(|(id, _)| *id).collect();
        // Flushes, and other changes that were ordered behind these rows, can go on. But a file that keeps changing is
        // sent as a copy, a *snapshot*. One that began before a flush may lack writes, so that flush waits for the next
        // version.
        let satisfies = |id, flush| self.contents.snapshots.satisfies_flush(id, flush);
        self.clients.barriers.flushes.landed(&landed, self.outbound.last_serial, satisfies);
        self.follow_landed(&landed)?;
        for (id, proposed) in whole {
            // The databases of a service stop waiting for this file.
            self.landed_in_order(id);
            // Changes that were saved after this large file stop waiting for it.
            self.large_file_landed(id);
            // The offer of its content ends. The peers would otherwise keep that for a proposal that is over.
            self.settle_offer(id);
            // Comparing would queue it, only to be refused again.
            if self.pending.is_refused(id) {
                continue;
            }
            self.lags.version_is_committed(id, self.lag_moment());
            self.settle(id)?;
            // A row that is queued again with the very facts that were just committed makes no progress. Such rounds
            // are counted, so that a loop is slowed down and raises an alarm.
            let repeats = self.pending.is_queued(id)
                && self.row(id)?.is_some_and(|row| DiskFacts::of(&row) == proposed);
            self.pending.committed(id, if repeats { Headway::None } else { Headway::Made });
        }
        for id in names {
            self.settle(id)?;
        }
        // A row that changed in flight gets the place in the outbox of that moment, or later changes would overtake it.
        self.pending.take_reserved_places();
        // That another host is the writer was this entry's answer, and must not be applied to later changes.
        self.writers.end_entry();
        Ok(())
    }

    /// Writes the outcome of an operation to the base of its row: the version that disk and log have in common.
    pub(super) fn link(
        &mut self,
        id: LocalId,
        what: OperationKind,
        facts: &DiskFacts,
        outcome: &Outcome,
    ) -> Result<(), Fatal> {
        let Some(mut row) = self.row(id)? else { return Ok(()) };
        match (what, outcome) {
            (_, Outcome::Not(FileRefusal::Fenced(fence))) => {
                // Another host is the writer of this directory. The base stays, and the change is put back.
                self.writers.refuse(id, fence.clone());
                return Ok(());
            }
            (OperationKind::Delete, Outcome::Done(_) | Outcome::Nothing) => row.base = None,
            (OperationKind::Delete, _) | (OperationKind::Move, Outcome::Kept(_)) => {
                // Another change won over the deletion, or over the rename to a backup: the file comes back as if it
                // had never been here. The backup is a new file.
                // The change that won may be an edit below a directory that a user here has renamed without seeing it.
                // That is found by the base, which goes next.
                self.edit_arrived(&row)?;
                if let Some(base) = row.base.take() {
                    // The file has no row now, so it has to be placed anew. `set_row` below would queue it too.
                    self.inbound.unplaced.insert(base.id);
                }
            }
            (OperationKind::Content, Outcome::Done(file) | Outcome::Merged(file)) => {
                return self.link_to(id, row, facts, *file);
            }
            (OperationKind::Content, Outcome::Conflict { copy }) => {
                return self.link_to(id, row, facts, *copy);
            }
            (
                OperationKind::Content,
                Outcome::History { winner } | Outcome::Outdated { winner },
            ) => {
                self.yield_to_winner(&mut row, facts, *winner)?;
            }
            (OperationKind::Content, Outcome::Refused(reason)) => {
                return self.refused_row(id, &row, *reason);
            }
            // Whatever the outcome, these attributes are no edit any more. If the log has others, they are placed.
            (OperationKind::Attributes, _) => {
                if let Some(base) = &mut row.base {
                    base.view.attributes = facts.attributes.clone();
                }
            }
            // The log has taken nothing, as when the file was deleted meanwhile. The next comparison decides anew.
            (OperationKind::Content, _) | (OperationKind::Move, Outcome::Nothing) => {}
            (OperationKind::Move, _) => {
                // Also if it was refused: the place in the log differs then, and the file moves back.
                let place = self.place_of_facts(facts)?;
                if let Some(base) = &mut row.base {
                    base.view.place = place;
                }
            }
        }
        // A row ends when neither the disk nor the log has its file.
        let gone = row.seen.is_none() && row.base.is_none();
        self.set_row(id, (!gone).then_some(&row))
    }

    /// The log put the version of a row into history: the file here is replaced by the version that won.
    fn yield_to_winner(
        &self,
        row: &mut Placed,
        facts: &DiskFacts,
        winner: FileId,
    ) -> Result<(), Fatal> {
        let Some(body) = facts.body.clone() else { return Ok(()) };

        if let Some(base) = &mut row.base {
            // A superseded base is no version of the log, so the file is replaced and not sent again. Its time and mode
            // lost with it: they are no edit of the winner.
            let view = View { body, attributes: facts.attributes.clone(), ..base.view.clone() };
            *base = Base::superseded(base.id, view);
        } else if self.row_of(winner)?.is_none() {
            // The file was new to the log, but its name was not: it is an old version of the file that has the name. If
            // another row stands for that file, this one stays new, since a file of the log has only one row. It is
            // then proposed again, and `settle_landed` slows that down if it repeats.
            let attributes = facts.attributes.clone();
            let place = self.place_of_facts(facts)?;
            row.base = Some(Base::superseded(winner, View { body, attributes, place }));
        }
        Ok(())
    }

    pub(super) fn place_of_facts(&self, facts: &DiskFacts) -> Result<Place, Fatal> {
        Ok(Place { parent: self.file_of(facts.parent)?, name: facts.name.clone() })
    }

    /// Makes a row stand for `file`, which has got its content. A file of the log has only one row, so most of this is
    /// about another row that stands for it already.
    fn link_to(
        &mut self,
        id: LocalId,
        mut row: Placed,
        facts: &DiskFacts,
        file: FileId,
    ) -> Result<(), Fatal> {
        // If this file is an edit that came back from quarantine, the log has now been told so. A note that stayed
        // would list the conflict again if the file were sent as new once more.
        if let Some(seen) = &row.seen
            // Only the creation of a file carries the note. A row with a base has sent an edit, so its note is unsent.
            && row.base.is_none()
        {
            self.inbound.carried.forget_late(&seen.stat);
        }
        let (Some(record), Some(body)) = (self.index.record(file)?, facts.body.clone()) else {
            // The log no longer has the file, or the facts have no content. No base can be made, so the row counts as
            // new.
            row.base = None;
            return self.set_row(id, Some(&row));
        };
        if row.is_displaced() && self.row_of(file)?.is_some_and(|other| other != id) {
            // This is a late edit in quarantine. Another row stands for the file, and will get this content. With it in
            // its base, this row is no edit any more, and goes to the history. Linked below, it would take the base
            // from that row, whose file in the folder would then be sent as a new one.
            if let Some(base) = &mut row.base {
                base.view.body = body;
            }
            return self.set_row(id, Some(&row));
        }
        if self.successor_of(id, &row)? == Some(file) {
            // The log has merged this directory into one that was renamed to its name. That one is still elsewhere on
            // this disk, and takes over the entries when it is placed. Linked to the file, this row would take it from
            // the row of that *successor*.
            row.base = None;
            self.inbound.unplaced.insert(file);
            return self.set_row(id, Some(&row));
        }
        if self.is_duplicate_row(id, &row, &record, file)? {
            let view =
                View { body, attributes: facts.attributes.clone(), place: place_in_log(&record) };
            row.base = Some(Base { id: file, view, version: record.version });
            return self.dissolve(id, row);
        }
        let mut displaced = None;
        if let Some(other) = self.row_of(file)?
            && other != id
            && let Some(mut other_row) = self.row(other)?
        {
            // Two rows turned out to be one file of the log. The other one is new to the log or, if it is in
            // quarantine, a displaced version of the file.
            displaced = displaced_by(&record, &other_row).map(|row| (other, row));
            let is_here = (other_row.parent, &other_row.name) == (row.parent, &row.name);
            other_row.base = None;
            self.set_row(other, Some(&other_row))?;
            if is_here {
                // One name holds only one entry on the disk, so the other row has no file of its own to send. It is
                // removed. If it is a directory's, the rows below it move to this one, or they would lose their parent.
                self.take_over(other, id)?;
            } else if displaced.is_none() {
                // The other row is in the folder, and is sent as a new file. One in quarantine is not compared yet:
                // without the base that it gets back below, it could return to the folder as a needless copy.
                self.leave_to_log(other, file, None)?;
                self.settle(other)?;
            }
        }
        let place = self.place_of_facts(facts)?;
        let view = View { body, attributes: facts.attributes.clone(), place };
        let former = row.base.replace(Base { id: file, view, version: record.version });
        if let Some(former) = former.filter(|former| former.id != file)
            && self.index.record(former.id)?.is_some()
        {
            // The edit became a file of its own, and no row stands for the former one now. If the log still has that,
            // it has to be placed anew. This is only defensive: `set_row` below would queue it too.
            self.inbound.unplaced.insert(former.id);
        }
        self.inbound.unplaced.remove(file);
        self.set_row(id, Some(&row))?;
        // The other row gets its base back only now that this one stands for the file. The sweep of quarantine judges
        // it.
        if let Some((other, other_row)) = displaced {
            self.set_row(other, Some(&other_row))?;
            self.pending.quarantine(other);
            self.settle(other)?;
        }
        Ok(())
    }

    /// Whether a file became one with another row that stands where the log has the file, while this one is elsewhere:
    /// in a directory that the log has deleted, at whose path it has another directory.
    fn is_duplicate_row(
        &mut self,
        id: LocalId,
        row: &Placed,
        record: &Record,
        file: FileId,
    ) -> Result<bool, Fatal> {
        let Some(first) = self.row_of(file)?.filter(|first| *first != id) else { return Ok(false) };
        // If the other row's file is gone, this one is the only copy on the disk and has to stay.
        let Some(first) = self.row(first)?.filter(|first| first.seen.is_some()) else {
            return Ok(false);
        };
        // Only a row at the log's place is preferred to this one. Otherwise the copy that stays would be out of place.
        let is_there = self.place_of(&first)? == place_in_log(record)
            // A user may just have moved that file here, for example to keep a conflict copy. The only copy would then
            // go to quarantine. After a failed look the row is believed. Otherwise `link_to` would take its base away,
            // and a file that stands in the right place would be sent as new.
            && self.look(first.parent, &first.name).may_exist();
        // The rows are compared: below a duplicate directory, the place in terms of the log is the same.
        Ok(is_there
            // A duplicate is moved to quarantine, so a row that is there needs no such step.
            && row.parent != LocalId::QUARANTINE
            // At the same name there is only one file on the disk, and moving it out would empty the place.
            && (row.parent, &row.name) != (first.parent, &first.name))
    }

    /// Moves a duplicate row to quarantine, from where the sweep moves its entries into the row that stands for the
    /// file. If the move is not possible now, the stored row keeps its former base, and is compared again like any
    /// landed row.
    fn dissolve(&mut self, id: LocalId, row: Placed) -> Result<(), Fatal> {
        or_waits(self.evict(id, row)).map(drop)
    }

    /// Rebases the entries of a directory whose row no longer stands for `file`, but for `now` or for none. Otherwise
    /// they would look moved by a user, and be proposed so. Those that no user has moved go to where the log has them.
    pub(super) fn leave_to_log(
        &mut self,
        directory: LocalId,
        file: FileId,
        now: Option<FileId>,
    ) -> Result<(), Fatal> {
        let mut after = None;
        while let Some(page) = self.next_children(directory, &mut after)? {
            for (name, child) in page {
                let Some(mut row) = self.row(child)? else { continue };
                let Some(base) = &mut row.base else { continue };
                if base.view.place == (Place { parent: Some(file), name }) {
                    base.view.place.parent = now;
                    self.set_row(child, Some(&row))?;
                }
            }
        }
        Ok(())
    }

    /// Gives the file of a row that is gone to the new one at its name. Editors save by replacing a file, so it has to
    /// keep its identity.
    pub(in crate::engine) fn inherit(
        &mut self,
        successor: LocalId,
        gone: LocalId,
    ) -> Result<(), Fatal> {
        let Some(mut former) = self.row(gone)? else { return Ok(()) };
        let Some(base) = former.base.take() else { return Ok(()) };
        let file = base.id;
        self.set_row(gone, Some(&former))?;
        if let Some(mut row) = self.row(successor)? {
            row.base = Some(base);
            self.set_row(successor, Some(&row))?;
        }
        // If the gone row is noted as a deleted ignore file, that note moves to the new row.
        self.inherit_rule_deletion(successor, gone);
        // In a service's directory, a database may name the new file. The commit of the former one must not count for
        // it.
        self.succeed(successor)?;
        self.take_over(gone, successor)?;
        if !self.is_no_directory(successor)? {
            // It is another directory now, or may be one. The time of a directory is sent separately, and only if it is
            // noted.
            self.directory_proposed(successor);
        }
        self.inbound.unplaced.remove(file);
        self.settle(successor)
    }

    /// Moves all rows below a directory into another one, and removes the first.
    fn take_over(&mut self, from: LocalId, into: LocalId) -> Result<(), Fatal> {
        loop {
            let page = self.tables()?.children(from, None, 256)?;
            if page.is_empty() {
                return self.set_row(from, None);
            }
            for (_, child) in page {
                let Some(mut row) = self.row(child)? else { continue };
                row.parent = into;
                self.set_row(child, Some(&row))?;
                self.settle(child)?;
            }
        }
    }

    /// Notes that the log refused a row, so that it is not proposed again as it is.
    fn refused_row(&mut self, id: LocalId, row: &Placed, why: Refusal) -> Result<(), Fatal> {
        if let Some(path) = self.path_of_row(id)? {
            log::warn!("event=refused path=\"{path}\" reason={why:?}");
            self.sightings.left_out.insert(path, LeftOut::Refused(why));
        }
        self.set_row(id, Some(row))?;
        self.pending.refuse(id);
        Ok(())
    }

    /// Queues again what was in flight and had no outcome. A refused proposal is made anew under the same serial, so it
    /// can have several *forms*. If an earlier form is committed after all, its outcomes do not fit the one in flight.
    pub(super) fn give_back_landed(&mut self, landed: Vec<Flight>) -> Result<(), Fatal> {
        for flight in landed {
            match flight {
                Flight::Row(ProposedRow { id, .. }) | Flight::Name(ProposedRow { id, .. }) => {
                    self.pending.land(id);
                    self.settle(id)?;
                }
                Flight::Forgotten => {}
                // The form that was committed may have had this write, so repeating it could do it twice. That is
                // so only for `Sent::Again`: a write that was sent once was in no earlier form. A write with large
                // contents is not repeated either. Their offers have ended with this entry, so the peers may drop them,
                // and the log would name bytes that no majority holds.
                Flight::Api(write) if write.sent == Sent::Again || !write.large.is_empty() => {
                    write.answer(Answer::Unknown);
                }
                Flight::Api(write) => {
                    self.outbound.api_writes.push_back(write);
                }
            }
        }
        Ok(())
    }
}

/// The row of a file that waited in quarantine for its name, made a displaced one: another row stands for the file.
fn displaced_by(record: &Record, row: &Placed) -> Option<Placed> {
    let mut row = Some(row).filter(|row| row.parent == LocalId::QUARANTINE)?.clone();
    if let Some(base) = &mut row.base {
        // A row counts as evicted while its base has its name in quarantine. It would then wait for its name again
        // if the other row went. The log's place makes it a displaced one, and says where an edit in it belongs.
        base.view.place = Place { parent: Some(record.parent), name: record.name.clone() };
    }
    Some(row)
}

/// The answer to a client whose write had this outcome, in the entry `index`.
fn api_answer(index: Index, outcome: &Outcome) -> Answer {
    match outcome {
        Outcome::Refused(reason) => Answer::Refused(*reason),
        // The log has kept a file that was to be deleted: a directory with entries, or a file with a newer version.
        Outcome::Kept(_) => Answer::Refused(Refusal::NotEmpty),
        Outcome::Changed => Answer::Changed,
        Outcome::Transacted => Answer::File(FileAnswer::Done(index)),
        Outcome::Locked { token } => Answer::File(FileAnswer::Locked { token: *token }),
        Outcome::SnapshotsChanged(at) => Answer::File(FileAnswer::Done(*at)),
        Outcome::Service(Err(refusal)) => Answer::ServiceRefused(*refusal),
        Outcome::Rules(Err(refusal)) => Answer::RuleRefused(*refusal),
        Outcome::Mirrors(Err(refusal)) => Answer::MirrorRefused(refusal.clone()),
        Outcome::Not(refusal) => Answer::File(FileAnswer::Not(refusal.clone())),
        _ => Answer::Committed(index),
    }
}
