//! Keeps a directory with cuts out of the replication of single files.
//!
//! A single file that is sent between two cuts would give the log a state that never existed, and one that is placed
//! would change the disk under the running service. So whatever would compare, propose or place a file there is
//! *diverted*: it only *marks* the path, and the next cut compares it with the log. A path is *uneven* if its row
//! differs from the log; it is remembered in case cuts end before one has covered it.
//!
//! There are two exceptions. Ignore files are sent singly, with their own guards against exposing files. And what a
//! client with the lock's token has written, or a scrub has found corrupt, is placed; cuts wait for that, or they would
//! undo it.

use std::collections::BTreeSet;

use pickbox_types::cuts::CutMode;
use pickbox_types::cuts::doubts::QUEUE_MS;
use pickbox_types::cuts::marks::{CutMark, CutMarks, Suspicion};
use pickbox_types::ignored::is_ignore_file;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::observation::{Hint, Observation, Place, Sighting};
use pickbox_types::op::{Change, Op};
use pickbox_types::reconcile::{Decision, reconcile};
use pickbox_types::record::FileId;
use pickbox_types::services::{ServiceAction, TurnReport};
use pickbox_types::stat::{Kind, Stat};

use crate::agreed::Touched;
use crate::engine::clients::explain::PendingItem;
use crate::engine::cuts::{CutEvent, known_names_in};
use crate::engine::fatal::Fatal;
use crate::engine::inbound::wait_reason::WaitReason;
use crate::engine::row_view::{Actual, is_unchanged};
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};

/// A file that cannot be placed for so long was changed by the service too, whose version stays.
const PLACING_MS: u64 = 3_000;

fn turns_cuts_on(op: &Op) -> bool {
    let Op::Service(change) = op else { return false };
    matches!(change.action, ServiceAction::Report(_, TurnReport::Cuts(CutMode::On)))
}

/// Whether an operation is of a kind that a host proposes for a change in its folder, as opposed to a client's write.
fn is_from_disk(op: &Op) -> bool {
    matches!(
        op,
        Op::Create { .. }
            | Op::CreateApart { .. }
            | Op::Replace { .. }
            | Op::Attributes { .. }
            | Op::Move { .. }
            | Op::Delete { .. }
            | Op::DirectoryTime { .. }
    )
}

impl Engine {
    pub(super) fn mark_for_cut(&mut self, path: RelPath, mark: impl Into<CutMark>) {
        self.cuts.mark(path, mark, self.clock.now_ms);
    }

    fn mark_uneven(&mut self, path: RelPath) {
        self.cuts.mark_uneven(path, self.clock.now_ms);
    }

    /// Whether a queued row has to wait, because its directory is about to get cuts again. The first of them will carry
    /// it. The rows in `needed` do not wait: they are those of [`Self::rows_needed_for_cuts`].
    pub(in crate::engine) fn waits_for_cuts(
        &self,
        id: LocalId,
        needed: &BTreeSet<LocalId>,
    ) -> Result<bool, Fatal> {
        let returning = self.cuts.returning();
        Ok(!returning.is_empty()
            && !needed.contains(&id)
            && self
                .path_of_row(id)?
                .is_some_and(|path| returning.iter().any(|directory| path.is_within(directory))))
    }

    /// The rows that have to be sent before a directory can get cuts again. Cuts begin only when the folder has all
    /// files of the log, and a change of this disk can be in the way of one, as after a client's write to the same path.
    /// If that change, or one that it waits for, waited for a cut, the service would never send anything again.
    pub(in crate::engine) fn rows_needed_for_cuts(&self) -> Result<BTreeSet<LocalId>, Fatal> {
        let mut needed = BTreeSet::new();
        if self.cuts.returning().is_empty() {
            return Ok(needed);
        }
        let mut open: Vec<_> =
            self.inbound.stuck.iter().map(|(file, _)| PendingItem::File(file)).collect();
        for (_, file) in self.inbound.outdated.all() {
            open.extend(self.row_of(file)?.map(PendingItem::Row));
        }
        // Each stuck file is a start, so only rows have to be followed. Each is followed once, which ends a cycle.
        while let Some(item) = open.pop() {
            if let PendingItem::Row(id) = item
                && !needed.insert(id)
            {
                continue;
            }
            let (_, awaited) = self.awaited_by(item)?;
            open.extend(awaited.into_iter().filter(|next| matches!(next, PendingItem::Row(_))));
        }
        Ok(needed)
    }

    /// Turns a sighting in a directory with cuts into marks. Returns any other.
    pub(in crate::engine) fn divert_sighting(
        &mut self,
        sighting: Sighting,
    ) -> Result<Option<Sighting>, Fatal> {
        match sighting {
            Sighting::Saw(look) if self.is_look_diverted(&look)? => {
                // `Written` makes the cut read the file, since a write can leave size and times as they were. With
                // `Unknown` it trusts them.
                let suspicion = if look.hint.has(Hint::WROTE) {
                    Suspicion::Written
                } else {
                    Suspicion::Unknown
                };
                self.mark_for_cut(look.path, suspicion);
            }
            Sighting::Looked { dir, looks, .. } if self.cuts.covers(&dir) => {
                self.divert_walk(&dir, looks)?;
            }
            // A known name that the listing lacks may be deleted. That includes those which only the next cut's draft
            // has. `TREE` makes the cut look at all below the name too.
            Sighting::Listed { dir, names, .. } if self.cuts.covers(&dir) => {
                let mut missing = known_names_in(self, &dir)?;
                missing.extend(self.cuts.drafted_names_in(&dir));
                for name in &names {
                    missing.remove(name);
                }
                for name in missing {
                    self.mark_for_cut(dir.join(&name), CutMark::TREE);
                }
            }
            // The watcher could not list the directory, so the cut has to try itself.
            Sighting::Unlisted { dir, .. } if self.cuts.covers(&dir) => {
                self.mark_for_cut(dir, CutMark::TREE);
            }
            // Anything may have changed. The rest of the engine has to learn of that too.
            Sighting::EventsLost => {
                for directory in self.cuts.directories().cloned().collect::<Vec<_>>() {
                    self.mark_for_cut(directory, CutMark::TREE);
                }
                return Ok(Some(Sighting::EventsLost));
            }
            other => return Ok(Some(other)),
        }
        Ok(None)
    }

    /// Takes in the marks of the watcher.
    pub(in crate::engine) fn take_cut_marks(&mut self, mut marks: CutMarks) {
        while let Some((path, mark)) = marks.pop() {
            self.mark_for_cut(path, mark);
        }
    }

    /// Whether a look is left to the next cut. An ignore file is not, unless its directory is new or renamed. The log
    /// cannot take the file before it has that directory, so the cut then brings both.
    fn is_look_diverted(&self, look: &Observation) -> Result<bool, Fatal> {
        // A look at the quarantine has no path of the folder, and no cut would ever take it up.
        if look.place != Place::Folder || !self.cuts.covers(&look.path) {
            return Ok(false);
        }
        let Some((parent, name)) = look.path.split() else { return Ok(false) };
        Ok(!is_ignore_file(&name) || !self.rows().is_known_directory(&parent, look.dir_ino)?)
    }

    /// Marks the entries that a walk has found, except those that are surely as in the last cut.
    fn divert_walk(&mut self, directory: &RelPath, looks: Vec<(Name, Stat)>) -> Result<(), Fatal> {
        let parent = self.resolve_local(directory)?;
        // A *queued* write is one with direct or asynchronous I/O. It sets the file's times when it is submitted, and
        // its bytes land later without an event. Only the former run knew which files had such writes. So the first
        // scan has the files reread that were written shortly before the last cut, or after it.
        let last_cut_ms = if self.has_scanned() {
            None
        } else {
            self.index.services().last_cut_ms_above(directory)
        };
        let may_have_been_queued = |stat: &Stat| {
            let written_ms =
                u64::try_from(stat.mtime.secs).unwrap_or(0).saturating_add(1).saturating_mul(1_000);
            stat.kind == Kind::File
                && last_cut_ms.is_some_and(|cut_ms| cut_ms.saturating_sub(written_ms) < QUEUE_MS)
        };
        for (name, stat) in looks {
            let row = parent.map_or(Ok(None), |parent| self.row_at(parent, &name))?;
            // After a restart, only the walk finds a new file that was still unsent when cuts began. Its row matches
            // the disk, so without a mark it would never be sent.
            let was_sent = row.as_ref().is_some_and(|(_, row)| row.base.is_some());
            let suspicion = match row.and_then(|(id, row)| Some((id, row.seen?))) {
                _ if may_have_been_queued(&stat) => Suspicion::Written,
                // Its times may hide a write from the end of the last run.
                Some((id, seen)) if self.lifecycle.racy.has(id, &seen) => Suspicion::Written,
                // The log has it, and its row knows its content; without that, equal times would prove nothing. Marking
                // such files too would make each walk cost a survey of the whole service. A file with several names is
                // marked by the first scan anyway: the cuts learn its names only by looking at them, and need them
                // since a write raises an event for just one.
                Some((_, seen))
                    if was_sent
                        && seen.body.is_some()
                        && is_unchanged(&seen, &stat)
                        && (stat.nlink == 1 || self.has_scanned()) =>
                {
                    continue;
                }
                _ => Suspicion::Unknown,
            };
            self.mark_for_cut(directory.join(&name), suspicion);
        }
        Ok(())
    }

    /// Leaves a row to the next cut if it is in a directory with cuts, and returns whether it is.
    pub(in crate::engine) fn divert_row(
        &mut self,
        id: LocalId,
        row: &Placed,
    ) -> Result<bool, Fatal> {
        // The first test only saves work.
        // A cut takes an ignore file only along with a new directory. Any other would never be sent if it were
        // diverted.
        // A row in flight still needs the outcome of its proposal, which sets its base. Diverting would end its flight
        // and might drop the row. It is compared again, and diverted, once that outcome is known.
        if !self.cuts.are_on() || is_ignore_file(&row.name) || self.pending.is_in_flight(id) {
            return Ok(false);
        }
        let Some(path) = self.path_of_row(id)? else { return Ok(false) };
        let logged = row.base.as_ref().map_or(Ok(None), |base| self.index.path_of(base.id))?;
        // The path in the log decides: moving a file out of the service changes the service, and only a cut may do
        // that. An ignored row is no part of any cut, so its work would never be done. And if one that is being placed
        // were diverted, the next cut would undo a client's write or a scrub's repair.
        if !self.cuts.covers(logged.as_ref().unwrap_or(&path))
            || self.is_ignored_row(id, row)?
            || self.is_being_placed(row)?
        {
            return Ok(false);
        }
        if !self.cuts.covers(&path) {
            // It was moved out. The cut deletes it in the service, so it and all below it are new at their present
            // place.
            let below = self.rows().below(id, usize::MAX / 2)?.unwrap_or_default();
            for id in [id].into_iter().chain(below) {
                let Some(row) = self.row(id)? else { continue };
                self.set_row(id, Some(&Placed { base: None, ..row }))?;
                self.settle(id)?;
            }
            return Ok(true);
        }
        // The cut takes over, so the row's own work ends.
        self.forget_local(id);
        self.pending.end_missing(id);
        // Without `seen`, its file is gone. If the path leads to another row, that one has taken the name. Either way
        // this row says nothing about what is at the path, so the path is marked whatever the row has.
        let has_path = row.seen.is_some() && self.resolve_local(&path)? == Some(id);
        let is_as_logged = has_path
            && self
                .index
                .record_at(&path)?
                .map_or(Ok(false), |record| self.rows().is_as_logged(row, &record))?;
        if !is_as_logged {
            logged.into_iter().chain([path]).for_each(|path| self.mark_uneven(path));
        }
        if has_path {
            // An ACL that is too long for the log needs an alarm, and `forget_local` has just taken the row off that
            // list.
            self.note_long_lists(id, row);
        } else {
            // A cut finds a deletion by comparing the disk with the log, so it needs no row for that.
            self.drop_rows_from(id)?;
        }
        Ok(true)
    }

    /// Whether a client or a scrub wants the file of a row placed, and the service has not changed it too. If it has,
    /// its version wins, and the row is left to the cut.
    fn is_being_placed(&self, row: &Placed) -> Result<bool, Fatal> {
        let Some(base) = row.base.as_ref().filter(|base| self.cuts.to_place.contains_key(&base.id))
        else {
            return Ok(false);
        };
        // A file that is gone was deleted by the service, and placing would bring it back. One whose content is not
        // read yet may have a change of the service, which placing would displace.
        let Actual::Known(actual) = self.actual(row)? else { return Ok(false) };
        // `Create` and `Propose` mean that the service has changed the file, and placing would displace that. `Delete`
        // is only defensive: it needs a file that is gone, which was handled above.
        Ok(!matches!(
            reconcile(self.agreed(base.id)?.as_ref(), Some(base), Some(&actual)),
            Decision::Create | Decision::Propose(_) | Decision::Delete
        ))
    }

    /// Leaves a file of the log to the next cut instead of placing it, if it is in a directory with cuts. Returns
    /// whether it is.
    pub(in crate::engine) fn divert_file(&mut self, file: FileId) -> Result<bool, Fatal> {
        // `to_place` has the writes of clients and the repairs of scrubs, which the next cut would undo if they were
        // not placed.
        if !self.cuts.are_on() || self.cuts.to_place.contains_key(&file) {
            return Ok(false);
        }
        let row = self.row_of(file)?;
        let paths = [self.index.path_of(file)?, row.map_or(Ok(None), |id| self.path_of_row(id))?];
        // The path in the log decides, since cuts compare the disk with what the log has in the service. The path of
        // the row counts only if the log has deleted the file.
        if !paths.iter().flatten().next().is_some_and(|path| self.cuts.covers(path)) {
            return Ok(false);
        }
        let both = row.map_or(Ok(None), |id| self.row(id))?.zip(self.index.record(file)?);
        if !both.map_or(Ok(false), |(row, record)| self.rows().is_as_logged(&row, &record))? {
            paths.into_iter().flatten().for_each(|path| self.mark_uneven(path));
        }
        Ok(true)
    }

    /// Whether a row is in a directory with cuts.
    pub(in crate::engine) fn is_cut_row(&self, id: LocalId) -> Result<bool, Fatal> {
        Ok(self.cuts.are_on() && self.path_of_row(id)?.is_some_and(|path| self.cuts.covers(&path)))
    }

    /// Lets a file be placed even if it is in a directory with cuts, so that a scrub can repair it.
    pub(in crate::engine) fn place_among_cuts(
        &mut self,
        id: LocalId,
        file: FileId,
    ) -> Result<(), Fatal> {
        if self.is_cut_row(id)? {
            self.cuts.to_place.insert(file, self.clock.now_ms);
        }
        Ok(())
    }

    /// Takes up a change that is being applied, before its files are compared: it may turn cuts on or off, which
    /// decides how they are treated. Then it finds the files that have to be placed although this host takes cuts of
    /// them.
    pub(in crate::engine) fn cuts_follow_entry(
        &mut self,
        change: &Change,
        touched: &[Touched],
    ) -> Result<(), Fatal> {
        // This only saves work. If the entry has removed the last service, its cuts (`has_turns`) still have to end.
        if self.index.services().all().is_empty() && !self.cuts.has_turns() {
            return Ok(());
        }
        self.step_cuts(CutEvent::ServicesChanged)?;
        // Only the writer takes cuts. A standby places all files as usual. So does the writer of a turn without cuts
        // (`cut_turn`): no cut would undo those files, and in `to_place` they would hold up the cuts of other services.
        let records =
            self.index.services().all().iter().filter(|record| {
                record.cut_turn().is_some() && self.writers.is_own(&record.directory)
            });
        let directories: Vec<_> = records.map(|record| record.directory.clone()).collect();
        // The change that turns cuts on can also have the last single files of this disk, which may have changed since.
        let begins_cuts = change.ops.iter().any(turns_cuts_on);
        for touch in touched {
            for path in touch
                .path
                .iter()
                .chain(&touch.from)
                .filter(|path| directories.iter().any(|directory| path.is_within(directory)))
            {
                if let Some(Op::Cut(_)) = change.ops.get(touch.op) {
                    // The version came from this disk, and supersedes one that waited to be placed.
                    self.cuts.to_place.remove(&touch.id);
                } else if begins_cuts && change.ops.get(touch.op).is_some_and(is_from_disk) {
                    // Placing it would overwrite what the service has done since. A client's write in the same change
                    // is not from the disk, and has to be placed.
                    self.mark_uneven(path.clone());
                } else {
                    // A client has written it, or this disk has sent it singly after cuts began, as an ignore file. The
                    // mark lets the next cut correct the log if it cannot be placed.
                    self.cuts.to_place.insert(touch.id, self.clock.now_ms);
                    self.mark_for_cut(path.clone(), Suspicion::Unknown);
                }
            }
        }
        Ok(())
    }

    /// Stops waiting for the files that are placed, or cannot be, so that cuts go on.
    pub(super) fn end_placing_among_cuts(&mut self) {
        // Nothing is placed while the log is replayed, so that time must not count.
        if self.cuts.to_place.is_empty() || !self.is_live() {
            return;
        }
        let inbound = &self.inbound;
        let now_ms = self.clock.now_ms;
        self.cuts.to_place.retain(|file, since_ms| {
            // Nor does the time count in which a file is not stuck, or only waits for its content. Such a file will be
            // placed, and giving up on it would let the next cut undo the write.
            if let None | Some(WaitReason::Content(_)) = inbound.stuck.get(*file) {
                *since_ms = now_ms;
            }
            // A file that has left `unplaced` is in the folder. One that stays stuck is given up, since no cut of any
            // service begins while it is listed here.
            inbound.unplaced.since_of(*file).is_some() && now_ms < *since_ms + PLACING_MS
        });
    }
}
