//! Puts deletions into a hold, and carries out a person's approval or rejection.
//!
//! A *hold* is changes of this node that are not proposed until a person decides. `weigh.rs` says which deletions are
//! held, by the count of recent losses in the *breaker*. Each held row stores its hold, so that a restart does not send
//! the deletion. A large hold is filled and decided a *slice* of rows in each pass, so that the engine keeps answering;
//! the *intake* is the rows that have yet to enter it.

use std::collections::BTreeSet;

use pickbox_fs::{FolderError, NewFile, Properties};
use pickbox_types::breaker::{Breaker, Verdict};
use pickbox_types::name::Name;
use pickbox_types::record::Body;
use pickbox_types::requests::{Answer, HoldChoice};
use pickbox_types::rules::{Assignment, Holding};
use pickbox_types::stat::{Kind, Stat};
use pickbox_types::time::Time;
use pickbox_types::xattr::Xattrs;

use crate::engine::deletions::decisions::{Intake, Turn};
use crate::engine::deletions::exemptions::is_never_held;
use crate::engine::deletions::held_deletions::{HoldFacts, HoldKind, chosen};
use crate::engine::deletions::losses::Fate;
use crate::engine::disk::state_dir::files_called;
use crate::engine::fatal::Fatal;
use crate::engine::outbound::wall_clock::wall_ms;
use crate::engine::state::Engine;
use crate::placed::{HoldNote, HoldState, LocalId, Placed, Seen};

/// Inodes of deleted files that are kept. A moved file beyond that counts as deleted and created.
const GONE_MAX: usize = 262_144;
/// The beginning of the file name that stores the number of the last hold.
const NUMBER_FILE: &str = "holds.";

impl Engine {
    /// Routes the deletion of a file that the log still has: to the outbox, back into its hold, or to the mass-deletion
    /// check.
    pub(in crate::engine) fn vanished_for_good(
        &mut self,
        id: LocalId,
        row: &Placed,
    ) -> Result<(), Fatal> {
        // Each service's changes are queued apart from those of the rest of the folder.
        self.note_zone(id)?;
        match row.hold {
            // The row stores an approval of its deletion, or of another change (an overwrite, or one of ignore rules)
            // that has become a deletion. Weighing it again, as after a restart, would ask the person a second time.
            Some(HoldState::Approved | HoldState::OverwriteApproved) => {
                self.pending.approve_deletion(id);
            }
            // This comes before the stored hold, so that a new rule also frees a row that was held earlier.
            _ if self.is_never_held_row(row)? => self.pending.approve_deletion(id),
            // The row was held before, perhaps in the last run. Weighed anew, it could pass without a decision, since
            // the breaker forgets. That includes a held overwrite whose file is gone now.
            Some(HoldState::Held(note) | HoldState::Overwrite(note)) => {
                self.deletions.held.note_hold(note, row.parent);
                self.pending.hold(id, note.number);
            }
            // A hold of ignore rules was about the file's content or path. Its deletion is a new change.
            None | Some(HoldState::Rules(..)) => {
                let before = self.pending.weighing_count();
                self.pending.check_deletion(id);
                // Only a new deletion prolongs the series, and not a row that is compared again. Otherwise each walk
                // would delay the decision.
                if self.pending.weighing_count() > before {
                    // The rows of the intake still count as weighing, but belong to a series that is decided.
                    let decided =
                        self.deletions.intake.as_ref().map_or(0, |intake| intake.rows.len());
                    let waiting = before.saturating_sub(decided);
                    self.deletions.held.series.deleted(waiting, self.clock.now_ms);
                }
            }
        }
        Ok(())
    }

    /// Whether the rule `hold=never` covers a row: at its path in the log, if it has one.
    pub(super) fn is_never_held_row(&self, row: &Placed) -> Result<bool, Fatal> {
        // Most folders have no such rule, and need no path for each deleted file.
        if !self.index.rules().has(&Assignment::Hold(Holding::Never)) {
            return Ok(false);
        }
        // A row without a base is a new large file or a new ignore file. A directory is only held for a change of one
        // that the log has.
        let (path, is_directory) = match &row.base {
            Some(base) => (self.index.path_of(base.id)?, base.view.body == Body::Directory),
            None => (self.path_of_row(row.parent)?.map(|parent| parent.join(&row.name)), false),
        };
        Ok(path.is_some_and(|path| is_never_held(&self.index, &path, is_directory)))
    }

    /// Releases the held changes that a new rule `hold=never` covers.
    pub(in crate::engine) fn release_exempt(&mut self) -> Result<(), Fatal> {
        let held: Vec<_> =
            self.undecided_holds().flat_map(|number| self.pending.held_in(number)).collect();
        let mut exempt = BTreeSet::new();
        for id in held {
            // A held change of ignore rules is always released. The next draft counts its files again, without the
            // exempt ones, and holds it anew if they are still too many.
            if let Some(row) = self.row(id)?
                && (self.is_never_held_row(&row)? || matches!(row.hold, Some(HoldState::Rules(..))))
            {
                // An exempt file must not go on counting, or it would get other deletions held.
                if let Some(base) = row.base {
                    self.deletions.held.breaker.remove(base.id);
                }
                exempt.insert(id);
            }
        }
        self.release(exempt)
    }

    /// Stores the inode of a deleted file, because it may turn up elsewhere.
    pub(in crate::engine) fn remember_gone(&mut self, id: LocalId, row: &Placed) {
        let Some(Seen { stat, body, .. }) = &row.seen else { return };
        // Inode numbers are reused. Without a birth time, a new file could be taken for the deleted one. The limit
        // bounds the memory in a mass deletion.
        if stat.btime != Time::default() && self.deletions.held.gone.len() < GONE_MAX {
            // With the change time, a file that turns up unchanged gets the content of its base without being read. So
            // the time is kept only if that content is certain, and not suspected of corruption. Without these tests,
            // the old hash would be given to other bytes: an edit that is not sent yet, a write that the times may hide
            // (`certain_content`), or a file that is waiting to be checked for damage (`risk`).
            let is_as_base = body.as_ref() == row.base.as_ref().map(|base| &base.view.body)
                && self.certain_content(id, row).is_some()
                && self.scrubs.doubts.risk(id).is_none();
            let ctime = is_as_base.then_some(stat.ctime);
            self.deletions.held.gone.insert(stat.ino, (id, stat.btime, ctime));
        }
    }

    /// The row of a deleted file with this inode: the file was moved. That counts only while the deletion awaits the
    /// mass-deletion check; afterwards the file is a new one.
    pub(in crate::engine) fn gone_as(
        &self,
        stat: &Stat,
    ) -> Result<Option<(LocalId, Placed)>, Fatal> {
        let Some((id, btime, _)) = self.deletions.held.gone.get(&stat.ino).copied() else {
            return Ok(None);
        };
        // The birth time and the kind tell the deleted file from a new one that reuses its inode number, which would be
        // sent as a rename of it. A row that is `seen` has a file again, and must not be taken from that.
        let is_same =
            |row: &Placed| btime == stat.btime && row.seen.is_none() && is_kind(row, stat);

        // The check empties `gone` when it decides. `is_weighing` sets the same limit for a deletion that skips the
        // check, such as an exempt one, which may be in flight already.
        Ok(self
            .row(id)?
            .filter(|row| is_same(row) && self.pending.is_weighing(id))
            .map(|row| (id, row)))
    }

    /// Reads the number of the last hold, which is in the name of a file in the state directory. Rows do not have it
    /// any more when the hold is decided.
    pub(in crate::engine) fn load_hold_number(&mut self) -> Result<(), Fatal> {
        let names = files_called(&self.disk.state.dir()?, NUMBER_FILE)?;
        let numbers = names.iter().filter_map(|name| {
            str::from_utf8(name.as_bytes()).ok()?.strip_prefix(NUMBER_FILE)?.parse().ok()
        });
        self.deletions.held.last = numbers.max().unwrap_or(0);
        Ok(())
    }

    /// Stores the number of a new hold, so that no later run uses it again: a late approval could decide the wrong
    /// hold.
    pub(super) fn remember_number(&self, number: u32) -> Result<(), Fatal> {
        let root = self.disk.state.dir()?;
        let former = files_called(&root, NUMBER_FILE)?;
        let name = Name::made(format!("{NUMBER_FILE}{number}"));
        let file = NewFile { bytes: &[], properties: Properties::OURS, xattrs: Xattrs::NONE };
        match root.write_new(&name, file) {
            // A full disk must not prevent the hold. The former file stays, and the rows have the new number.
            Err(FolderError::NoSpace(_)) => return Ok(()),
            made => made?,
        };
        former.iter().try_for_each(|name| root.unlink(name))?;
        Ok(())
    }

    /// The hold that takes further changes.
    pub(super) fn open_hold(&mut self) -> Result<HoldNote, Fatal> {
        let former = self.deletions.held.last;
        let wall_ms = wall_ms(&self.disk.folder);
        let note = self.deletions.held.hold_for(&self.pending, self.clock.now_ms, wall_ms);
        if note.number > former {
            self.remember_number(note.number)?;
        }
        Ok(note)
    }

    /// Holds deletions, and those that passed before but are not proposed yet, since they may be the start of the same
    /// accident. The files of the rows in `overwritten` were replaced by others. Returns the number of the hold.
    pub(super) fn hold(
        &mut self,
        mut rows: Vec<LocalId>,
        overwritten: &BTreeSet<LocalId>,
    ) -> Result<u32, Fatal> {
        let note = self.open_hold()?;
        // This returns the passed deletions that are still in the outbox. Those in flight cannot be stopped. They only
        // lose their verdict, so that they are weighed again if their proposal fails.
        let recalled = self.pending.recall_passed();
        for recalled in self.deletions_of(recalled)? {
            self.deletions.held.set_fate(recalled.file, Fate::Held(note.number));
            rows.push(recalled.row);
        }
        // There is no other intake now, since nothing is weighed while one exists.
        let mut intake = Intake { hold: note, rows: Vec::new() };
        for id in rows {
            if overwritten.contains(&id) {
                self.deletions.held.note_kind(note.number, HoldKind::Overwrites);
                self.enter_hold(id, note, HoldState::Overwrite(note))?;
            } else if self.pending.is_weighing(id) {
                // Nothing is weighed or proposed for it while there is an intake, so it can wait for its slice.
                intake.rows.push(id);
            } else {
                // It is in the outbox, and would be proposed before its turn.
                self.enter_hold(id, note, HoldState::Held(note))?;
            }
        }
        let rows = self.pending.held_count_in(note.number) + intake.rows.len();
        self.metrics.counters.holds += 1;
        log::error!("event=deletions_held hold={} count={rows}", self.hold_name(note.number));
        self.deletions.intake = Some(intake);
        self.fill_hold()?;
        Ok(note.number)
    }

    /// Takes the next slice of the intake into its hold.
    fn fill_hold(&mut self) -> Result<(), Fatal> {
        let Some(mut intake) = self.deletions.intake.take() else { return Ok(()) };
        for id in intake.rows.split_off(intake.rows.len().saturating_sub(self.deletions.slice_rows))
        {
            // Since the decision, the file may have come back, or have been changed on another host. Its deletion then
            // no longer awaits the check (`is_weighing`), or the row shows a file. Holding it would keep that file from
            // being replicated.
            if self.pending.is_weighing(id) && self.seen_stat(id)?.is_none() {
                self.enter_hold(id, intake.hold, HoldState::Held(intake.hold))?;
            }
        }
        if intake.rows.is_empty() {
            // New files may have replaced the deleted ones meanwhile, which would end the hold.
            self.deletions.reviews.owe(self.clock.now_ms);
        } else {
            self.deletions.intake = Some(intake);
        }
        Ok(())
    }

    fn enter_hold(&mut self, id: LocalId, note: HoldNote, hold: HoldState) -> Result<(), Fatal> {
        self.pending.hold(id, note.number);
        let Some(mut row) = self.row(id)? else { return Ok(()) };
        self.deletions.held.note_hold(note, row.parent);
        row.hold = Some(hold);
        self.set_row(id, Some(&row))
    }

    /// Lets held rows go on without an approval.
    pub(super) fn release(&mut self, rows: BTreeSet<LocalId>) -> Result<(), Fatal> {
        rows.into_iter().try_for_each(|id| self.release_row(id, None))
    }

    /// Lets a held row go on. With an `approval`, nothing holds it again.
    fn release_row(&mut self, id: LocalId, approval: Option<HoldState>) -> Result<(), Fatal> {
        self.pending.forget_deletion(id);
        let Some(mut row) = self.row(id)? else { return Ok(()) };
        row.hold = approval;
        self.set_row(id, Some(&row))?;
        // Otherwise the deletion would be weighed, and perhaps held, once more.
        if row.seen.is_none() {
            self.pending.approve_deletion(id);
        }
        self.settle(id)
    }

    /// The name of a hold for people. It is unique in the cluster and begins with the node that has the hold.
    pub(in crate::engine) fn hold_name(&self, number: u32) -> String {
        format!("{}-{number}", self.name)
    }

    /// The numbers of the holds that a person means.
    pub(super) fn chosen_holds(&self, choice: &HoldChoice) -> Result<Vec<u32>, String> {
        // The holds of the former run are found again when the log has been replayed. Until then (`is_live`), a hold
        // may have only some of its rows, and a decision would miss the rest.
        if !self.is_live() {
            return Err(format!(
                "{} has just started, and lists its held deletions only after it has caught up with the cluster. \
                 Nothing was changed. Try again when `pickbox held` shows them",
                self.name
            ));
        }
        chosen(self.undecided_holds().collect(), choice, &self.name)
    }

    fn undecided_holds(&self) -> impl Iterator<Item = u32> {
        self.pending.holds().filter(|number| !self.deletions.decisions.covers(*number))
    }

    /// The number of rows that are still held although their holds are decided.
    pub(in crate::engine) fn decided_count(&self) -> usize {
        let decided =
            self.pending.holds().filter(|number| self.deletions.decisions.covers(*number));
        decided.map(|number| self.pending.held_count_in(number)).sum()
    }

    /// Whether a held row is an overwrite.
    pub(in crate::engine) fn is_held_overwrite(&self, id: LocalId) -> bool {
        // If the index fails, the next step of the engine fails too.
        self.row(id).is_ok_and(|row| row.as_ref().is_some_and(is_overwritten))
    }

    /// Whether a row is held because its change would make the ignore rules match many replicated files.
    pub(in crate::engine) fn is_held_rules(&self, id: LocalId) -> bool {
        self.row(id)
            .is_ok_and(|row| matches!(row.and_then(|row| row.hold), Some(HoldState::Rules(..))))
    }

    /// Notes a person's decision about these rows, which are still held, and returns the answer.
    fn note_decision(
        &mut self,
        holds: &[u32],
        rows: &BTreeSet<LocalId>,
        verdict: Verdict,
    ) -> Answer {
        let count = rows.len();
        let done = if verdict == Verdict::Pass { "approved" } else { "rejected" };
        // A hold of ignore rules has no part in the counts of deletions and overwrites, so these go on.
        // `OverwritesDecided` is the answer for every hold that has other changes than deletions.
        if rows.iter().all(|id| self.is_held_rules(*id)) {
            log::warn!("event=ignore_rules_{done} count={count}");
            return Answer::OverwritesDecided { count };
        }
        // A decision starts a new count. With the old one, the next single deletion would be held again.
        self.deletions.held.breaker = Breaker::default();
        // The count of overwritten bytes is touched only if a hold for lack of room is among the decided ones. Any other
        // decision says nothing about the histories, and a new count would let overwrites pass that are still held.
        let mut decided = holds.iter().filter_map(|number| self.deletions.held.holds.get(number));
        if decided.any(HoldFacts::lacks_room) {
            // An approval starts that count anew, or the next overwrite would be held again. A rejection keeps it,
            // since the histories are still full.
            self.overwrites_decided(verdict);
        }
        let mut summaries = holds.iter().filter_map(|number| self.deletions.summaries.get(*number));
        if summaries.any(|summary| summary.overwritten > 0) {
            log::warn!("event=overwrites_{done} count={count}");
            Answer::OverwritesDecided { count }
        } else {
            log::warn!("event=deletions_{done} count={count}");
            Answer::Decided { count }
        }
    }

    /// Proposes held changes, as a person decided.
    pub(in crate::engine) fn approve(&mut self, choice: &HoldChoice) -> Result<Answer, Fatal> {
        self.decide_holds(choice, Verdict::Pass)
    }

    /// Places the cluster's versions of held files again, as a person decided.
    pub(in crate::engine) fn reject(&mut self, choice: &HoldChoice) -> Result<Answer, Fatal> {
        self.decide_holds(choice, Verdict::Hold)
    }

    fn decide_holds(&mut self, choice: &HoldChoice, verdict: Verdict) -> Result<Answer, Fatal> {
        let holds = match self.chosen_holds(choice) {
            Ok(holds) => holds,
            Err(why) => return Ok(Answer::NoHold(why)),
        };
        // The answer reads from the summaries whether overwrites were held, so they must be up to date.
        self.summarise_holds(usize::MAX)?;
        let mut rows: BTreeSet<_> =
            holds.iter().flat_map(|number| self.pending.held_in(*number)).collect();
        // The decision also covers the rows that have yet to enter the hold.
        if let Some(intake) = &self.deletions.intake
            && holds.contains(&intake.hold.number)
        {
            rows.extend(&intake.rows);
        }
        let answer = self.note_decision(&holds, &rows, verdict);
        self.deletions.decisions.push(verdict, holds, rows);
        self.holds_pass()?;
        Ok(answer)
    }

    /// Carries out a slice of the intake or of the open decisions, and updates the summaries that `status` shows.
    pub(in crate::engine) fn holds_pass(&mut self) -> Result<(), Fatal> {
        if self.deletions.intake.is_some() {
            // This comes first, because a decision skips the rows that are not held.
            self.fill_hold()?;
        } else {
            for _ in 0..self.deletions.slice_rows {
                let Some((verdict, turn)) = self.deletions.decisions.next() else { break };
                self.decide_row(verdict, turn)?;
            }
        }
        self.summarise_holds(2 * self.deletions.slice_rows)
    }

    /// Whether [`Self::holds_pass`] has more to do. `has_held_changes` says that rows have entered or left a hold and
    /// are not in the summaries yet. A hold that merely exists is no work.
    pub(super) fn has_work_on_holds(&self) -> bool {
        self.is_carrying_out() || self.pending.has_held_changes()
    }

    /// Whether rows have yet to enter a hold, or to leave one that is decided.
    pub(super) fn is_carrying_out(&self) -> bool {
        self.deletions.intake.is_some() || !self.deletions.decisions.is_empty()
    }

    /// Approves (`Verdict::Pass`) or rejects (`Verdict::Hold`) the held change of one row.
    fn decide_row(&mut self, verdict: Verdict, turn: Turn) -> Result<(), Fatal> {
        let (Turn::First(id) | Turn::Last(id)) = turn;
        // Since the decision, the file may have come back, or have been changed on another host. The decision is not
        // about that state: a rejection would replace a file that a user has put back.
        if !self.pending.is_held(id) {
            return Ok(());
        }
        let Some(row) = self.row(id)? else {
            self.pending.forget_deletion(id);
            return Ok(());
        };
        let is_deleted_directory = row.seen.is_none()
            && row.base.as_ref().is_some_and(|base| base.view.body == Body::Directory);
        // On its second turn (`Last`) its entries are done, and putting it off again would never end.
        if is_deleted_directory && turn == Turn::First(id) {
            // Neither its deletion nor the removal of its row may come before those of its entries.
            let depth = self.depth(&row)?;
            self.deletions.decisions.put_off(id, depth);
            return Ok(());
        }
        if verdict == Verdict::Pass {
            // `Approved` is for a deletion, and `set_row` drops it as soon as the row has a file. The approval of a
            // file that exists must stay until its change is committed, so it has its own state, which `stays_held`
            // ends.
            let approval = match row.hold {
                Some(HoldState::Overwrite(_) | HoldState::Rules(..)) => {
                    HoldState::OverwriteApproved
                }
                _ => HoldState::Approved,
            };
            return self.release_row(id, Some(approval));
        }
        self.pending.forget_deletion(id);
        // A directory that is still on the disk can only be held for a rename that would make many of its files
        // ignored.
        if row.is_seen_directory() {
            self.reject_rename(id, row)
        } else if row.seen.is_some() {
            self.reject_overwrite(id, row)
        } else {
            // Without its row, the deleted file is a file of the log that this disk lacks, so it is placed again.
            self.set_row(id, None)
        }
    }
}

pub(super) fn is_overwritten(row: &Placed) -> bool {
    matches!(row.hold, Some(HoldState::Overwrite(_)))
}

/// Whether a row and an inode are both files, directories or symlinks.
fn is_kind(row: &Placed, stat: &Stat) -> bool {
    let Some(base) = &row.base else { return false };
    match base.view.body {
        Body::Directory => stat.kind == Kind::Directory,
        Body::File { .. } => stat.kind == Kind::File,
        Body::Symlink { .. } => stat.kind == Kind::Symlink,
    }
}
