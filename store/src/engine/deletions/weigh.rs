//! Decides whether the deletions of this node pass or are held (trap T20).
//!
//! They are weighed together when their [series](pickbox_types::series) ends. The files that make up for them may come later:
//! `npm ci` deletes first, and `git checkout` writes its index last. So a large series waits for such work too, and a
//! young hold is [reviewed](super::review).

use std::collections::BTreeSet;

use pickbox_types::breaker::{FolderSize, HoldRule};
use pickbox_types::record::FileId;
use pickbox_types::series::SeriesEnd;

use crate::engine::deletions::losses::{DeletedKind, Deletion, Fate, Loss};
use crate::engine::deletions::survey::Survey;
use crate::engine::fatal::Fatal;
use crate::engine::gates::Activity;
use crate::engine::outbound::wall_clock::wall_ms;
use crate::engine::state::Engine;
use crate::placed::{HoldState, LocalId, Placed};

/// The longest time that deletions wait for git to end a command.
const GIT_MS_MAX: u64 = 30_000;

/// A series of deletions that is decided as soon as its rows are read.
#[derive(Debug)]
pub(super) struct EndedSeries {
    end: SeriesEnd,
    survey: Survey,
}

impl Engine {
    /// Passes the fresh deletions to the outbox or holds them, if their series has ended.
    pub(in crate::engine) fn weigh_deletions(&mut self) -> Result<(), Fatal> {
        self.reviews_pass()?;
        // If it cannot go on now, its findings would grow old. It is surveyed anew then.
        let ended = self.deletions.ended_series.take();
        if !self.may_weigh()
            || !self.deletions.held.is_reported(self.clock.now_ms)
            || self.pending.weighing_count() == 0
        {
            return Ok(());
        }
        let mut series = if let Some(ended) = ended {
            ended
        } else {
            let Some(end) = self.series_end()? else { return Ok(()) };
            self.recall_holds()?;
            EndedSeries {
                end,
                survey: Survey::of(self.pending.weighing(), self.deletions.slice_rows),
            }
        };
        self.advance_survey(&mut series.survey)?;
        if !series.survey.is_complete() {
            self.deletions.ended_series = Some(series);
            return Ok(());
        }
        let fresh = self.surveyed_deletions(self.pending.weighing(), &series.survey)?;
        if self.knows_room_for(&fresh)? {
            return self.decide_series(fresh, &series);
        }
        // The other hosts are being asked for their room. Their answers may not outlast another survey.
        self.deletions.ended_series = Some(series).filter(|it| !it.survey.is_empty());
        Ok(())
    }

    fn decide_series(&mut self, fresh: Vec<Deletion>, series: &EndedSeries) -> Result<(), Fatal> {
        let end = series.end;
        let fresh = self.without_git(fresh, &series.survey)?;
        self.deletions.held.decided();
        let size = self.folder_size();
        let rule = self.deletions.held.rule;
        let losses = self.losses_among(&fresh, &series.survey)?;
        let lost: BTreeSet<_> = losses.iter().map(|(file, _)| *file).collect();
        self.deletions.held.breaker.count(size, losses);
        let too_large = self.exceeding_room(&fresh, size.newest)?;
        let mut replaced = Vec::new();
        if too_large.is_some() || self.deletions.held.breaker.mass(rule).is_some() {
            replaced = self.take_replaced(end)?;
        }
        let Some(newest) = too_large.max(self.deletions.held.breaker.mass(rule)) else {
            self.note_fates(&fresh, |_| Fate::Passed);
            for it in fresh {
                if it.kind != DeletedKind::Directory && !lost.contains(&it.file) {
                    self.deletions.vacancies.copy_deleted(it.path, it.parent, self.clock.now_ms);
                }
            }
            self.pending.pass_deletions(&BTreeSet::new());
            return Ok(());
        };
        // New files make up for deleted ones only while the old bytes are kept.
        let (offset, overwritten) =
            if too_large.is_some() { (&[][..], &replaced[..]) } else { (&replaced[..], &[][..]) };
        let mut passing = self.bystanders(&fresh, offset, newest, end)?;
        let spared = self.spared_services(&fresh, newest)?;
        passing.extend(self.deletions_in(&spared, &fresh)?);
        if let Some(number) = self.hold_all_but(&fresh, passing, overwritten)? {
            self.note_escaped(number, newest, &spared)?;
            if too_large.is_some() {
                self.deletions.held.note_lack_of_room(number, newest);
            }
        }
        Ok(())
    }

    /// Further deletions must not join a hold that is decided, and a review must not end one that was rejected. The rows
    /// that are on their way into a hold must not be weighed again.
    pub(super) fn may_weigh(&self) -> bool {
        self.may(Activity::Weigh) && !self.is_carrying_out()
    }

    /// Why the fresh deletions are decided now; `None` while they wait for more.
    fn series_end(&mut self) -> Result<Option<SeriesEnd>, Fatal> {
        let waiting = self.pending.weighing_count();
        let now_ms = self.clock.now_ms;
        let held = &self.deletions.held;
        let HoldRule::Above { files, .. } = held.rule else { return Ok(Some(SeriesEnd::Complete)) };
        if self.folder_size().files + held.breaker.lost_count() <= files {
            // So few files are no mass deletion, whatever follows.
            return Ok(Some(SeriesEnd::Complete));
        }
        let is_large = u64::try_from(waiting).unwrap_or(u64::MAX) > files;
        let arrived_ms = self.deletions.vacancies.arrived_ms().filter(|_| is_large);
        let Some(end) = held.series.end(waiting, arrived_ms, now_ms) else { return Ok(None) };
        if self.deletions.repositories.is_empty() || waiting == 1 {
            return Ok(Some(end));
        }
        let work_trees = match self.deletions.held.work_trees.take() {
            Some(known) => known,
            None => self.work_trees_of_fresh()?,
        };
        let series = &self.deletions.held.series;
        let may_wait = is_large && !series.is_flushed() && series.waited_ms(now_ms) < GIT_MS_MAX;
        if may_wait && self.is_git_at_work(&work_trees) {
            self.deletions.held.work_trees = Some(work_trees);
            return Ok(None);
        }
        if is_large {
            self.read_indexes_again(&work_trees);
        }
        Ok(Some(end))
    }

    /// Lets the deletions pass of what git still has, and returns the others.
    fn without_git(
        &mut self,
        mut deletions: Vec<Deletion>,
        survey: &Survey,
    ) -> Result<Vec<Deletion>, Fatal> {
        let kept = self.kept_by_git_among(&deletions, survey)?;
        for id in &kept {
            self.pending.approve_deletion(*id);
            // Their bytes do not count either, also after a restart.
            if let Some(row) = self.row(*id)?.filter(|_| self.has_brake()) {
                self.set_row(*id, Some(&Placed { hold: Some(HoldState::Approved), ..row }))?;
            }
        }
        deletions.retain(|it| !kept.contains(&it.row));
        Ok(deletions)
    }

    /// Holds the fresh deletions, except for those that pass. Returns the number of the hold, if any is left for one.
    fn hold_all_but(
        &mut self,
        fresh: &[Deletion],
        mut passing: BTreeSet<LocalId>,
        overwritten: &[Loss],
    ) -> Result<Option<u32>, Fatal> {
        // A directory stays with the held files in it.
        let mut held: Vec<_> =
            fresh.iter().map(|it| it.row).filter(|id| !passing.contains(id)).collect();
        let mut above: Vec<_> = self.deletions.held.directories().collect();
        above.extend(fresh.iter().filter(|it| !passing.contains(&it.row)).map(|it| it.parent));
        while let Some(id) = above.pop() {
            if passing.remove(&id) {
                held.push(id);
                above.extend(self.row(id)?.map(|row| row.parent));
            }
        }
        // Unlike a deletion that passed the breaker, such a one is not recalled by the hold.
        for id in &passing {
            self.pending.approve_deletion(*id);
        }
        let held_rows = held.iter().copied().collect();
        let overwritten = overwritten.iter().map(|loss| loss.deletion.row).collect();
        let number = if held.is_empty() { None } else { Some(self.hold(held, &overwritten)?) };
        self.note_fates(fresh, |id| match number.filter(|_| !passing.contains(&id)) {
            Some(number) => Fate::Held(number),
            None => Fate::Beside,
        });
        // What the log has deleted meanwhile needs no decision.
        self.pending.pass_deletions(&held_rows);
        Ok(number)
    }

    fn note_fates(&mut self, deletions: &[Deletion], fate_of: impl Fn(LocalId) -> Fate) {
        for deletion in deletions {
            self.deletions.held.set_fate(deletion.file, fate_of(deletion.row));
        }
    }

    /// Counts the undecided holds of the last run in the window of the breaker. After a restart during an accident,
    /// further deletions belong to it.
    pub(super) fn recall_holds(&mut self) -> Result<(), Fatal> {
        let now_ms = self.clock.now_ms;
        let wall_ms = wall_ms(&self.disk.folder);
        for number in self.deletions.held.recall(&self.pending, now_ms, wall_ms) {
            let held = self.deletions_of(self.pending.held_in(number).collect::<Vec<_>>())?;
            for it in held.iter().filter(|it| it.kind == DeletedKind::Directory) {
                self.row(it.row)?.map_or(Ok(()), |row| self.note_vacancy(&row))?;
            }
            let size = self.folder_size();
            let losses = self.losses_among(&held, &Survey::default())?;
            self.deletions.held.breaker.count(size, losses);
            self.note_fates(&held, |_| Fate::Held(number));
        }
        Ok(())
    }

    /// When deletions or holds have to be weighed without an event.
    pub(in crate::engine) fn guard_deadline(&self) -> Option<u64> {
        let review_ms = self.deletions.reviews.due_ms(self.deletions.vacancies.arrived_ms());
        let restore_ms = self.next_tick(self.deletions.rejections.has_to_send());
        let is_surveying = self.deletions.reviews.is_busy()
            || self.deletions.ended_series.as_ref().is_some_and(|it| !it.survey.is_complete());
        // Nothing is weighed while the disk is full.
        let has_slices = self.has_work_on_holds() || is_surveying && !self.is_stalled();
        let slice_ms = has_slices.then_some(self.clock.now_ms);
        [review_ms, restore_ms, slice_ms, self.deletions.rejections.deadline()]
            .into_iter()
            .flatten()
            .min()
    }

    pub(super) fn folder_size(&self) -> FolderSize {
        let counts = self.index.counts();
        let index = self.index.position().index.next();
        let epoch = u32::try_from(self.index.members().epoch.get()).unwrap_or(u32::MAX);
        let newest = FileId { epoch, index, ordinal: 0 };
        FolderSize { now_ms: self.clock.now_ms, files: counts.files + counts.symlinks, newest }
    }
}
