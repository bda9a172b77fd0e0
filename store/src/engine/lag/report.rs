//! This node's report of how far the data of each service is behind, and whether that *lag* is a problem.
//!
//! The writer's lag is the age of the oldest change that the log lacks. A standby's is that of the oldest change that
//! its folder lacks. Only the writer knows when changes were made, so its report has the ages of the recent commits.

use pickbox_types::name::RelPath;
use pickbox_types::service_lag::{LONG_LAG_MS, PROMISED_LAG_MS, ServiceProgress, WriterProgress};

use super::verdict::LagVerdict;
use super::{LagView, Lags, ServiceLag};

/// The most ages of commits that a writer reports for all its services. It bounds the size of the message.
const AGES_MAX: usize = 2_048;

impl Lags {
    /// Measures all services. Each node judges its own lag, so the verdict is the same whichever node is asked.
    pub(in crate::engine) fn report(&mut self, view: &dyn LagView) -> Vec<ServiceProgress> {
        let ages_max = AGES_MAX / self.own.len().max(1);
        let mut all = Vec::new();
        for (directory, service) in &mut self.services {
            let mut own = service.progress(directory, self.is_complete, ages_max, view);
            // A standby without a recent report, as when the writer is dead, judges by its own timeline alone.
            let writer = if service.is_own { None } else { view.report_of_writer(directory) };
            if writer.is_some_and(ServiceProgress::is_problem) {
                // A standby cannot be ahead of a late writer. That is the writer's problem, and is not reported twice.
                // The verdict is reset, because a problem ends only well below the limit, and would live on here.
                service.verdict = LagVerdict::default();
            } else {
                // A standby also lacks what the writer has not sent, and its own timeline knows only when entries came.
                // So the writer's report corrects its lag, or it would seem smaller than what a failover loses.
                let lag_ms = writer.map_or(own.lag_ms, |writer| own.behind_ms(writer));
                // The manual promises a shorter lag for a writer that sends patches. Only the writer takes cuts, so
                // only it can tell; a standby keeps the longer limit.
                let has_promise = service.is_own && view.sends_patches(directory);
                let limit_ms = if has_promise { PROMISED_LAG_MS } else { LONG_LAG_MS };
                // Cuts that succeed but are too rare for the size of their files are a steady problem, even just after
                // a cut.
                let has_outgrown = service.is_own
                    && view.cut_status(directory).is_some_and(|status| status.has_outgrown());
                own.is_lagging = service.verdict.measure(lag_ms, limit_ms) || has_outgrown;
            }
            all.push(own);
        }
        all
    }
}

impl ServiceLag {
    /// Measures one service. `is_complete` says whether the files that the folder lacks are known yet.
    fn progress(
        &self,
        directory: &RelPath,
        is_complete: bool,
        ages_max: usize,
        view: &dyn LagView,
    ) -> ServiceProgress {
        let now = view.now();
        // `review_lacking` removes placed files from the set only once it is complete, so before that the oldest one
        // could give a false lag. The report then shows no file as lacking. A takeover does not rely on that: it waits
        // until the folder shows the log.
        let lacking = if is_complete { self.lacking.first() } else { None };
        // The folder shows all entries before the oldest one that it lacks.
        let shown_index = lacking.map_or(now.index, |(index, _)| index.saturating_sub(1));
        let since_ms = if self.is_own {
            // Changes wait as single rows or for a cut, and around a switch as both.
            let of_rows = self.unsent.first().map(|(since_ms, _)| since_ms);
            of_rows.into_iter().chain(view.uncut_since_ms(directory)).min()
        } else if shown_index < self.began_index {
            // The timeline began when this run first saw the service. The change is from before that, so it is at least
            // that old.
            Some(self.began_ms)
        } else {
            self.timeline.made_after(shown_index)
        };
        ServiceProgress {
            directory: directory.clone(),
            shown_index,
            lag_ms: since_ms.map_or(0, |since_ms| now.ms.saturating_sub(since_ms)),
            is_lagging: false,
            writer: self.is_own.then(|| WriterProgress {
                commits: self.timeline.ages(ages_max, now.ms),
                cuts: view.cut_status(directory),
                ..WriterProgress::default()
            }),
        }
    }
}
