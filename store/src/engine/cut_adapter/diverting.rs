//! Keeps a directory with cuts out of the replication of single files. Whatever would compare, propose or place a file
//! there only marks its path.
//!
//! There are two exceptions. Ignore files keep their own guards. And what a client with the lock's token has written, or a
//! scrub has found rotten, is placed; cuts wait for that.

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
use crate::engine::cuts::{CutEvent, known_names_in};
use crate::engine::fatal::Fatal;
use crate::engine::inbound::wait_reason::WaitReason;
use crate::engine::row_view::{Actual, is_unchanged};
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed, Seen};

/// A file that cannot be placed for so long was changed by the service too, whose version stays.
const PLACING_MS: u64 = 3_000;
/// `fdatasync` does not store times. So after a power outage, the files that were changed so shortly before it are read again.
const BUSY_SECS: i64 = 3_600;

fn turns_cuts_on(op: &Op) -> bool {
    let Op::Service(change) = op else { return false };
    matches!(change.action, ServiceAction::Report(_, TurnReport::Cuts(CutMode::On)))
}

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

    /// Whether a queued row has to wait, because its directory is about to get cuts again.
    pub(in crate::engine) fn waits_for_cuts(&self, id: LocalId) -> Result<bool, Fatal> {
        let returning = self.cuts.returning();
        Ok(!returning.is_empty()
            && self
                .path_of_row(id)?
                .is_some_and(|path| returning.iter().any(|it| path.is_within(it))))
    }

    /// Turns a sighting in a directory with cuts into marks. Returns any other.
    pub(in crate::engine) fn divert_sighting(
        &mut self,
        sighting: Sighting,
    ) -> Result<Option<Sighting>, Fatal> {
        match sighting {
            Sighting::Saw(look) if self.is_look_diverted(&look)? => {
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
            Sighting::Unlisted { dir, .. } if self.cuts.covers(&dir) => {
                self.mark_for_cut(dir, CutMark::TREE);
            }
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

    fn is_look_diverted(&self, look: &Observation) -> Result<bool, Fatal> {
        if look.place != Place::Folder || !self.cuts.covers(&look.path) {
            return Ok(false);
        }
        let Some((parent, name)) = look.path.split() else { return Ok(false) };
        Ok(!is_ignore_file(&name) || !self.rows().is_known_directory(&parent, look.dir_ino)?)
    }

    fn divert_walk(&mut self, directory: &RelPath, looks: Vec<(Name, Stat)>) -> Result<(), Fatal> {
        let parent = self.resolve_local(directory)?;
        let outage = self.lifecycle.outage.as_ref().and(self.lifecycle.racy.since);
        let was_busy = |seen: &Seen| {
            outage.is_some_and(|it| it.secs.saturating_sub(seen.stat.mtime.secs) < BUSY_SECS)
        };
        // The former run knew which files had queued writes. Those land under unchanged times.
        let last_cut_ms =
            self.index.services().last_cut_ms_above(directory).filter(|_| !self.has_scanned());
        let may_have_been_queued = |stat: &Stat| {
            let written_ms =
                u64::try_from(stat.mtime.secs).unwrap_or(0).saturating_add(1).saturating_mul(1_000);
            stat.kind == Kind::File
                && last_cut_ms.is_some_and(|it| it.saturating_sub(written_ms) < QUEUE_MS)
        };
        for (name, stat) in looks {
            let row = parent.map_or(Ok(None), |parent| self.row_at(parent, &name))?;
            // After a restart, only the walk finds a new file that was still unsent when cuts began.
            let was_sent = row.as_ref().is_some_and(|(_, row)| row.base.is_some());
            let suspicion = match row.and_then(|(id, row)| Some((id, row.seen?))) {
                _ if may_have_been_queued(&stat) => Suspicion::Written,
                Some((id, seen)) if self.lifecycle.racy.has(id, &seen) || was_busy(&seen) => {
                    Suspicion::Written
                }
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
        if !self.cuts.are_on() || is_ignore_file(&row.name) || self.pending.is_in_flight(id) {
            return Ok(false);
        }
        let Some(path) = self.path_of_row(id)? else { return Ok(false) };
        let logged = row.base.as_ref().map_or(Ok(None), |it| self.index.path_of(it.id))?;
        if !self.cuts.covers(logged.as_ref().unwrap_or(&path))
            || self.is_ignored_row(id, row)?
            || self.is_being_placed(row)?
        {
            return Ok(false);
        }
        if !self.cuts.covers(&path) {
            // It was moved out. The cut deletes it there, so it is new here.
            let below = self.rows().below(id, usize::MAX / 2)?.unwrap_or_default();
            for id in [id].into_iter().chain(below) {
                let Some(row) = self.row(id)? else { continue };
                self.set_row(id, Some(&Placed { base: None, ..row }))?;
                self.settle(id)?;
            }
            return Ok(true);
        }
        self.forget_local(id);
        self.pending.end_missing(id);
        let has_path = row.seen.is_some() && self.resolve_local(&path)? == Some(id);
        if !has_path
            || !self
                .index
                .record_at(&path)?
                .map_or(Ok(false), |it| self.rows().is_as_logged(row, &it))?
        {
            logged.into_iter().chain([path]).for_each(|it| self.mark_uneven(it));
        }
        if has_path {
            self.note_long_lists(id, row);
        } else {
            self.drop_rows_from(id)?;
        }
        Ok(true)
    }

    /// Whether a row is one of the exceptions, and has no change of its own.
    fn is_being_placed(&self, row: &Placed) -> Result<bool, Fatal> {
        let Some(base) = row.base.as_ref().filter(|it| self.cuts.to_place.contains_key(&it.id))
        else {
            return Ok(false);
        };
        let Actual::Known(actual) = self.actual(row)? else { return Ok(false) };
        Ok(!matches!(
            reconcile(self.agreed(base.id)?.as_ref(), Some(base), Some(&actual)),
            Decision::Create | Decision::Propose(_) | Decision::Delete
        ))
    }

    /// Leaves a file of the log to the next cut instead of placing it, if it is in a directory with cuts. Returns whether it is.
    pub(in crate::engine) fn divert_file(&mut self, file: FileId) -> Result<bool, Fatal> {
        if !self.cuts.are_on() || self.cuts.to_place.contains_key(&file) {
            return Ok(false);
        }
        let row = self.row_of(file)?;
        let paths = [self.index.path_of(file)?, row.map_or(Ok(None), |id| self.path_of_row(id))?];
        if !paths.iter().flatten().next().is_some_and(|it| self.cuts.covers(it)) {
            return Ok(false);
        }
        let both = row.map_or(Ok(None), |id| self.row(id))?.zip(self.index.record(file)?);
        if !both.map_or(Ok(false), |(row, record)| self.rows().is_as_logged(&row, &record))? {
            paths.into_iter().flatten().for_each(|it| self.mark_uneven(it));
        }
        Ok(true)
    }

    /// Whether a row is in a directory with cuts.
    pub(in crate::engine) fn is_cut_row(&self, id: LocalId) -> Result<bool, Fatal> {
        Ok(self.cuts.are_on() && self.path_of_row(id)?.is_some_and(|it| self.cuts.covers(&it)))
    }

    /// Lets a file be placed even if it is in a directory with cuts.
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

    /// Takes up a change that is being applied, before its files are compared.
    pub(in crate::engine) fn cuts_follow_entry(
        &mut self,
        change: &Change,
        touched: &[Touched],
    ) -> Result<(), Fatal> {
        if self.index.services().all().is_empty() && !self.cuts.has_turns() {
            return Ok(());
        }
        self.step_cuts(CutEvent::ServicesChanged)?;
        let records = self
            .index
            .services()
            .all()
            .iter()
            .filter(|it| it.cut_turn().is_some() && self.writers.is_own(&it.directory));
        let directories: Vec<_> = records.map(|it| it.directory.clone()).collect();
        // The change that turns cuts on can also have the last single files of this disk, which may have changed since.
        let begins_cuts = change.ops.iter().any(turns_cuts_on);
        for touch in touched {
            for path in touch
                .path
                .iter()
                .chain(&touch.from)
                .filter(|path| directories.iter().any(|it| path.is_within(it)))
            {
                if let Some(Op::Cut(_)) = change.ops.get(touch.op) {
                    self.cuts.to_place.remove(&touch.id);
                } else if begins_cuts && change.ops.get(touch.op).is_some_and(is_from_disk) {
                    self.mark_uneven(path.clone());
                } else {
                    self.cuts.to_place.insert(touch.id, self.clock.now_ms);
                    self.mark_for_cut(path.clone(), Suspicion::Unknown);
                }
            }
        }
        Ok(())
    }

    /// Forgets the exceptions that are placed, or cannot be.
    pub(super) fn end_placing_among_cuts(&mut self) {
        if self.cuts.to_place.is_empty() || !self.is_live() {
            return;
        }
        let inbound = &self.inbound;
        let now_ms = self.clock.now_ms;
        self.cuts.to_place.retain(|file, since_ms| {
            if let None | Some(WaitReason::Content(_)) = inbound.stuck.get(*file) {
                *since_ms = now_ms;
            }
            inbound.unplaced.since_of(*file).is_some() && now_ms < *since_ms + PLACING_MS
        });
    }
}
