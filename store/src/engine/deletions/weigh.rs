//! Decides whether the deletions of this node pass, or are held until a person approves them.
//!
//! Deletions less than 2 s apart are a [series](pickbox_types::series). They are *fresh* until the series ends, and are
//! then *weighed* together, so that `rm -r` is held as a whole. The *breaker* counts the files lost in the last ten
//! minutes, and says when they are too many. The rows of a large series are first read in a *survey*, a slice in each
//! pass.
//!
//! The files that make up for deletions may come later: `npm ci` deletes first, and `git checkout` writes its index
//! last. So a large series waits for such work too, and a young hold is [reviewed](super::review).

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
        // The survey is taken out first. If it cannot go on now, its findings would grow old, so it is dropped and made
        // anew.
        let ended = self.deletions.ended_series.take();
        // `is_reported` is false while the watcher has more deletions to report, or walks the folder. The first part of
        // `rm -r` could then pass, and files that were only moved would count as deleted. The wait for more deletions
        // is limited, unlike that for a walk. With a count of zero there is nothing to decide.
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
        // The other hosts are being asked for the room in their histories. A large series keeps its survey, since their
        // answers could be outdated by the end of another one. A small series has none, and is just tried again.
        if !series.survey.is_empty() {
            self.deletions.ended_series = Some(series);
        }
        Ok(())
    }

    /// Counts the losses of a series, and then passes it, or holds it without the deletions that are unrelated.
    fn decide_series(&mut self, fresh: Vec<Deletion>, series: &EndedSeries) -> Result<(), Fatal> {
        let end = series.end;
        let fresh = self.without_git(fresh, &series.survey)?;
        // The series ends here, and what was cached for it is dropped.
        self.deletions.held.decided();
        let size = self.folder_size();
        let rule = self.deletions.held.rule;
        let losses = self.losses_among(&fresh, &series.survey)?;
        let lost: BTreeSet<_> = losses.iter().map(|(file, _)| *file).collect();
        self.deletions.held.breaker.count(size, losses);
        // There are two reasons for a hold: the bytes fit no history, or the files are too many. Each gives an id above
        // those of the files that existed when the mass deletion began. The deletions of newer files pass. If both
        // reasons apply, the higher id counts, so that the files of both are held.
        let too_large = self.exceeding_room(&fresh, size.newest)?;
        let mut replaced = Vec::new();
        // The search for new files that replace deleted ones reads directories, so it is made only if a hold threatens.
        // If the series is `Overdue`, and so still goes on, files from before it replace nothing: they may be the next
        // to go.
        if too_large.is_some() || self.deletions.held.breaker.mass(rule).is_some() {
            replaced = self.take_replaced(end)?;
        }
        let Some(newest) = too_large.max(self.deletions.held.breaker.mass(rule)) else {
            self.note_fates(&fresh, |_| Fate::Passed);
            // Files whose content a remaining file has were not counted. They are remembered, so that the rejection of
            // a later hold restores them too.
            for deletion in fresh {
                // Losses are remembered by the breaker, and directories when they vanish.
                if deletion.kind != DeletedKind::Directory && !lost.contains(&deletion.file) {
                    self.deletions.vacancies.copy_deleted(
                        deletion.path,
                        deletion.parent,
                        self.clock.now_ms,
                    );
                }
            }
            self.pending.pass_deletions(&BTreeSet::new());
            return Ok(());
        };
        // New files make up for deleted ones only while the histories keep the old bytes. Otherwise the replaced files
        // are held as overwrites.
        let offset: &[Loss] = if too_large.is_some() { &[] } else { &replaced };
        let overwritten: &[Loss] = if too_large.is_some() { &replaced } else { &[] };
        // Unrelated deletions pass, so that a held cache does not keep a site's maintenance flag on the other hosts:
        // those of newer files, of directories whose files were all replaced (`offset`), and a few from directories
        // that stay intact. The last kind passes only once the series is complete.
        let mut passing = self.bystanders(&fresh, offset, newest, end)?;
        // So do those of a service that has lost little and keeps its other files. Its standbys must not fall behind
        // for an accident elsewhere.
        let spared = self.spared_services(&fresh, newest)?;
        passing.extend(self.deletions_in(&spared, &fresh)?);
        if let Some(number) = self.hold_all_but(&fresh, passing, overwritten)? {
            // Some deletions of this accident were committed before the hold. A rejection has to restore them too. It
            // must not restore files into the `spared` services, which have gone on without them.
            self.note_escaped(number, newest, &spared)?;
            if too_large.is_some() {
                // No review ends such a hold, since new files do not bring the bytes back. And the rest of its series
                // joins it.
                self.deletions.held.note_lack_of_room(number, newest);
            }
        }
        Ok(())
    }

    /// Whether deletions may be weighed, and holds reviewed. Neither happens while rows enter or leave a hold. Further
    /// deletions must not join a hold that is decided, a review must not end one that was rejected, and the rows that
    /// are on their way into a hold must not be weighed again.
    ///
    /// `Activity::Weigh` is halted while the folder is missing or not scanned, for example. Its files would all look
    /// deleted, or may yet turn up elsewhere.
    pub(super) fn may_weigh(&self) -> bool {
        self.may(Activity::Weigh) && !self.is_carrying_out()
    }

    /// Why the fresh deletions are decided now; `None` while they wait for more.
    fn series_end(&mut self) -> Result<Option<SeriesEnd>, Fatal> {
        let waiting = self.pending.weighing_count();
        let now_ms = self.clock.now_ms;
        let held = &self.deletions.held;
        // With the rule off, no deletion waits for its series. A hold for lack of room is still possible, but may then
        // get only a part of `rm -r`. The same goes for the small folder below.
        let HoldRule::Above { files, .. } = held.rule else { return Ok(Some(SeriesEnd::Complete)) };
        // The files that were lost lately are added, since they may have left the log already, and still count towards
        // a hold.
        if self.folder_size().files + held.breaker.lost_count() <= files {
            // So few files are no mass deletion, whatever follows.
            return Ok(Some(SeriesEnd::Complete));
        }
        // A smaller series is no mass deletion by itself, so it is not worth the longer waits below.
        let is_large = u64::try_from(waiting).unwrap_or(u64::MAX) > files;
        // A series that could be held also waits while new files arrive, since they may replace the deleted ones.
        let arrived_ms = if is_large { self.deletions.vacancies.arrived_ms() } else { None };
        let Some(end) = held.series.end(waiting, arrived_ms, now_ms) else { return Ok(None) };
        // The rest is about git work trees, if the folder has any. Only a large series waits for git or has the indexes
        // read again; `waiting == 1` saves a single deletion the search for its work tree.
        if self.deletions.repositories.is_empty() || waiting == 1 {
            return Ok(Some(end));
        }
        let work_trees = match self.deletions.held.work_trees.take() {
            Some(known) => known,
            None => self.work_trees_of_fresh()?,
        };
        let series = &self.deletions.held.series;
        // Only the index that git writes at its end shows that git deleted the files. But a flush wants its answer now,
        // and a lock may have been left behind by a crash. `is_git_at_work` looks for that lock, `index.lock`. Without
        // the wait, a long checkout would be held.
        let may_wait = is_large && !series.is_flushed() && series.waited_ms(now_ms) < GIT_MS_MAX;
        if may_wait && self.is_git_at_work(&work_trees) {
            self.deletions.held.work_trees = Some(work_trees);
            return Ok(None);
        }
        if is_large {
            // The watcher may not have reported the new index yet.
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
            // Approved, and not merely passed, so that a hold for the other deletions does not take it back.
            self.pending.approve_deletion(*id);
            // The brake on overwrites counts the bytes of deleted files too, since they need the same room in the
            // histories, and could hold these. An approval in the row exempts them, also after a restart. Without the
            // brake (by a setting, at an old level, or in a cluster of one) nothing would hold them, and writing each
            // row is saved.
            if let Some(row) = self.row(*id)?
                && self.has_brake()
            {
                self.set_row(*id, Some(&Placed { hold: Some(HoldState::Approved), ..row }))?;
            }
        }
        deletions.retain(|deletion| !kept.contains(&deletion.row));
        Ok(deletions)
    }

    /// Holds the fresh deletions, except for those that pass. Returns the number of the hold, if any is left for one.
    fn hold_all_but(
        &mut self,
        fresh: &[Deletion],
        mut passing: BTreeSet<LocalId>,
        overwritten: &[Loss],
    ) -> Result<Option<u32>, Fatal> {
        // A directory cannot be deleted while the log has files in it, so it stays with the held ones, of this hold or
        // an earlier one.
        let mut held: Vec<_> =
            fresh.iter().map(|deletion| deletion.row).filter(|id| !passing.contains(id)).collect();
        let mut above: Vec<_> = self.deletions.held.directories().collect();
        let staying = fresh.iter().filter(|deletion| !passing.contains(&deletion.row));
        above.extend(staying.map(|deletion| deletion.parent));
        while let Some(id) = above.pop() {
            if passing.remove(&id) {
                held.push(id);
                above.extend(self.row(id)?.map(|row| row.parent));
            }
        }
        // A new hold takes deletions that merely passed the check back out of the outbox, as the start of the same
        // accident. These are marked as approved, so that they stay in the outbox and are sent.
        for id in &passing {
            self.pending.approve_deletion(*id);
        }
        let held_rows = held.iter().copied().collect();
        let overwritten = overwritten.iter().map(|loss| loss.deletion.row).collect();
        let number = if held.is_empty() { None } else { Some(self.hold(held, &overwritten)?) };
        // Unlike `Passed`, `Beside` counts towards the limit on what may pass during a mass deletion.
        self.note_fates(fresh, |id| match number {
            Some(number) if !passing.contains(&id) => Fate::Held(number),
            _ => Fate::Beside,
        });
        // The remaining rows are not among `fresh`: the log has deleted their files meanwhile, so they need no
        // decision. The held rows are excepted, because those beyond the first slice have not entered the hold yet.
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
            // The deleted directories were known only in memory. They say where new files can make up for the held
            // ones.
            for deletion in held.iter().filter(|deletion| deletion.kind == DeletedKind::Directory) {
                self.row(deletion.row)?.map_or(Ok(()), |row| self.note_vacancy(&row))?;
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
        // The restores that follow a rejection are polled. `rejections.deadline` below is when its client is answered
        // at the latest. The end of a series needs no deadline here: `Pending` asks for ticks while deletions wait.
        let restore_ms = self.next_tick(self.deletions.rejections.has_to_send());
        let ended = self.deletions.ended_series.as_ref();
        let is_surveying = self.deletions.reviews.is_busy()
            || ended.is_some_and(|series| !series.survey.is_complete());
        // While the disk is full, a pass does not reach the surveys, so a deadline for one would only make the loop
        // spin. During other halts it does, and drops them. The work on holds goes on under every halt.
        let has_slices = self.has_work_on_holds() || (is_surveying && !self.is_stalled());
        let slice_ms = has_slices.then_some(self.clock.now_ms);
        [review_ms, restore_ms, slice_ms, self.deletions.rejections.deadline()]
            .into_iter()
            .flatten()
            .min()
    }

    /// The number of files in the log, and an id above those of all of them: the first that the next entry can assign.
    pub(super) fn folder_size(&self) -> FolderSize {
        let counts = self.index.counts();
        let index = self.index.position().index.next();
        let epoch = u32::try_from(self.index.members().epoch.get()).unwrap_or(u32::MAX);
        let newest = FileId { epoch, index, ordinal: 0 };
        FolderSize { now_ms: self.clock.now_ms, files: counts.files + counts.symlinks, newest }
    }
}
