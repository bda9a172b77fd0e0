//! Ends a young hold of deletions by itself, when git still has its files or new files have replaced most of them.
//!
//! An installer may delete first and write much later, after the deletions were held. A *review* counts the losses of
//! the holds of the last ten minutes again. It reads their rows in a *survey*, a slice in each pass. `reviews.rs` says
//! when one is due. The *breaker* is the count of recent losses that decides on holds.

use std::collections::BTreeSet;

use pickbox_types::series::SeriesEnd;
use pickbox_types::zones::Zone;

use crate::engine::deletions::reviews::ReviewNumber;
use crate::engine::deletions::survey::Survey;
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;

impl Engine {
    /// Hurries the review for a flush, once the watcher has reported all that the flush waits for. Returns the review
    /// that the flush must await, or it might name a hold that is about to end.
    pub(in crate::engine) fn guard_flushed(&mut self, zone: Zone) -> Result<ReviewNumber, Fatal> {
        if !zone.is_service() {
            // Files that arrived in one batch do not make up for each other, or the rest of a tree that was just copied
            // in would excuse the deletion of half of it. A pause ends a batch, and so does a flush: a script that
            // installs one version, flushes and installs the next may make no pause. The flush of a service's directory
            // says nothing about the rest of the folder.
            self.deletions.vacancies.flushed();
        }
        let awaited = self.deletions.reviews.hurry();
        // A review is owed or running. Its next slice is done at once, so that a small one does not delay the flush.
        if self.deletions.reviews.is_busy() {
            self.reviews_pass()?;
        }
        Ok(awaited)
    }

    /// Begins a review if one is due, and does a slice of it.
    pub(super) fn reviews_pass(&mut self) -> Result<(), Fatal> {
        let now_ms = self.clock.now_ms;
        // While the node is halted, its rows may not show the disk. While rows enter or leave a hold, a review could
        // send deletions that a person has just rejected. `put_off` drops a running review, which is then owed again,
        // and lets waiting flushes go on.
        if !self.may_weigh() {
            self.deletions.reviews.put_off(now_ms);
            return Ok(());
        }
        let mut survey = match self.deletions.reviews.take_running() {
            Some(running) => running,
            None if self.is_review_due() => self.begin_review()?,
            None => return Ok(()),
        };
        self.advance_survey(&mut survey)?;
        if survey.is_complete() {
            return self.end_review(&survey);
        }
        self.deletions.reviews.go_on(survey);
        Ok(())
    }

    /// Whether a review begins now. While further deletions come or wait, the count is incomplete, so only a flush
    /// begins one then.
    fn is_review_due(&self) -> bool {
        let now_ms = self.clock.now_ms;
        let due_ms = self.deletions.reviews.due_ms(self.deletions.vacancies.arrived_ms());
        // The watcher has reported all deletions that it knows (`is_reported`), and none awaits the mass-deletion
        // check. Otherwise the count would lack the rest of the accident, and the hold could end too early. `is_busy`
        // says here that a flush waits, for which the watcher has reported everything. Deletions that are not weighed
        // yet are then judged afterwards, and can get a hold of their own.
        let is_calm = self.deletions.held.is_reported(now_ms) && self.pending.weighing_count() == 0;
        self.deletions.reviews.is_busy()
            || (is_calm && due_ms.is_some_and(|due_ms| due_ms <= now_ms))
    }

    fn begin_review(&mut self) -> Result<Survey, Fatal> {
        let now_ms = self.clock.now_ms;
        // The more rows are held, the longer the next review is put off.
        self.deletions.reviews.begin(self.pending.held_count(), now_ms);
        // Holds without rows are forgotten, so that a decided one is not reviewed.
        self.deletions.held.drop_decided(&self.pending);
        // After a restart the breaker is empty, and must first count the holds of the last run.
        self.recall_holds()?;
        // Only young holds for the number of deleted files. Those for lack of room, of overwrites or of ignore rules
        // always need a person.
        let young = self.deletions.held.releasable(now_ms);
        let rows = young.into_iter().flat_map(|number| self.pending.held_in(number));
        Ok(Survey::of(rows, self.deletions.slice_rows))
    }

    /// Takes the files that are no losses any more out of the count, and ends the holds that have no reason left.
    fn end_review(&mut self, survey: &Survey) -> Result<(), Fatal> {
        // This is asked again, since a hold may have outlived the breaker's window during the survey. Its losses would
        // be forgotten, and it would end although its files are still gone.
        let young = self.deletions.held.releasable(self.clock.now_ms);
        if young.is_empty() {
            return Ok(());
        }
        for number in &young {
            // Since the hold began, git may have written its index, or copies of the files may have arrived.
            let held = self.surveyed_deletions(self.pending.held_in(*number), survey)?;
            let kept = self.kept_by_git_among(&held, survey)?;
            let losses = self.losses_among(&held, survey)?;
            let lost: BTreeSet<_> = losses.into_iter().map(|(file, _)| file).collect();
            for deletion in held
                .iter()
                .filter(|deletion| kept.contains(&deletion.row) || !lost.contains(&deletion.file))
            {
                // git has the file (`kept`), or a remaining file has its content (not `lost`). Only a file that was
                // still counted adds to the replaced ones, or each review would add it again.
                if self.deletions.held.breaker.remove(deletion.file).is_some() {
                    self.deletions.held.note_replaced(*number);
                }
            }
        }
        // This takes the files that are back or replaced out of the breaker, and credits them to their holds. With
        // `Complete`, files from before the last series of deletions count too, or a version that was installed before
        // the old one was deleted would replace nothing. `Overdue` is for a series that goes on and may delete those
        // files next. But a review begins only when no deletion waits, or for a flush, which ends a series.
        self.take_replaced(SeriesEnd::Complete)?;
        let rule = self.deletions.held.rule;
        // The remaining losses are still too many.
        if self.deletions.held.breaker.mass(rule).is_some() {
            return Ok(());
        }
        for number in young {
            // Being under the limit is not enough: one new file must not end a hold that was made for one file too
            // many.
            if self.deletions.held.is_mostly_replaced(number) {
                self.release(self.pending.held_in(number).collect())?;
                log::warn!("event=hold_ended hold={} why=replaced", self.hold_name(number));
            }
        }
        Ok(())
    }
}
