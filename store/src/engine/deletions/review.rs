//! Ends a young hold of deletions by itself, when git still has its files or new files have replaced most of them.

use std::collections::BTreeSet;

use pickbox_types::series::SeriesEnd;
use pickbox_types::zones::Zone;

use crate::engine::deletions::reviews::ReviewNumber;
use crate::engine::deletions::survey::Survey;
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;

impl Engine {
    /// The watcher has reported all that a flush of a zone waits for. Returns the review after which the holds are up to
    /// date.
    pub(in crate::engine) fn guard_flushed(&mut self, zone: Zone) -> Result<ReviewNumber, Fatal> {
        if !zone.is_service() {
            // Later files are another batch.
            self.deletions.vacancies.flushed();
        }
        let awaited = self.deletions.reviews.hurry();
        if self.deletions.reviews.is_busy() {
            self.reviews_pass()?;
        }
        Ok(awaited)
    }

    /// Begins a review if one is due, and does a slice of it.
    pub(super) fn reviews_pass(&mut self) -> Result<(), Fatal> {
        let now_ms = self.clock.now_ms;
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

    /// Only for a flush does a review begin while further deletions come or wait.
    fn is_review_due(&self) -> bool {
        let now_ms = self.clock.now_ms;
        let due_ms = self.deletions.reviews.due_ms(self.deletions.vacancies.arrived_ms());
        let is_calm = self.deletions.held.is_reported(now_ms) && self.pending.weighing_count() == 0;
        self.deletions.reviews.is_busy() || is_calm && due_ms.is_some_and(|it| it <= now_ms)
    }

    fn begin_review(&mut self) -> Result<Survey, Fatal> {
        let now_ms = self.clock.now_ms;
        self.deletions.reviews.begin(self.pending.held_count(), now_ms);
        self.deletions.held.drop_decided(&self.pending);
        self.recall_holds()?;
        let young = self.deletions.held.releasable(now_ms);
        let rows = young.into_iter().flat_map(|number| self.pending.held_in(number));
        Ok(Survey::of(rows, self.deletions.slice_rows))
    }

    fn end_review(&mut self, survey: &Survey) -> Result<(), Fatal> {
        let young = self.deletions.held.releasable(self.clock.now_ms);
        if young.is_empty() {
            return Ok(());
        }
        for number in &young {
            // They may have copies by now.
            let held = self.surveyed_deletions(self.pending.held_in(*number), survey)?;
            let kept = self.kept_by_git_among(&held, survey)?;
            let losses = self.losses_among(&held, survey)?;
            let lost: BTreeSet<_> = losses.into_iter().map(|(file, _)| file).collect();
            for it in held.iter().filter(|it| kept.contains(&it.row) || !lost.contains(&it.file)) {
                if self.deletions.held.breaker.remove(it.file).is_some() {
                    self.deletions.held.note_replaced(*number);
                }
            }
        }
        self.take_replaced(SeriesEnd::Complete)?;
        let rule = self.deletions.held.rule;
        if self.deletions.held.breaker.mass(rule).is_some() {
            return Ok(());
        }
        for number in young {
            if self.deletions.held.is_mostly_replaced(number) {
                self.release(self.pending.held_in(number).collect())?;
                log::warn!("event=hold_ended hold={} why=replaced", self.hold_name(number));
            }
        }
        Ok(())
    }
}
