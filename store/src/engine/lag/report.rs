//! This node's report about the data of each service.

use pickbox_types::service_lag::{REPORT_VALID_MS, ServiceProgress, WriterProgress};

use super::ServiceLag;
use super::verdict::LagVerdict;
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;
use crate::name::RelPath;

/// The most ages of commits that a writer reports for all its services.
const AGES_MAX: usize = 2_048;

impl Engine {
    /// Measures all services. Each node judges its own lag, so the verdict is the same whichever node is asked.
    pub(in crate::engine) fn service_progress(&mut self) -> Result<Vec<ServiceProgress>, Fatal> {
        self.lags_turn()?;
        let (mut services, mut all) = (std::mem::take(&mut self.lags.services), Vec::new());
        for (directory, service) in &mut services {
            let mut own = self.progress_of(directory, service);
            let writer = if service.is_own { None } else { self.report_of_writer(directory) };
            if writer.is_some_and(ServiceProgress::is_problem) {
                // That is the writer's problem, and must not live on here.
                service.verdict = LagVerdict::default();
            } else {
                let lag_ms = writer.map_or(own.lag_ms, |writer| own.behind_ms(writer));
                own.is_lagging = service.verdict.measure(lag_ms, self.clock.now_ms);
            }
            all.push(own);
        }
        self.lags.services = services;
        Ok(all)
    }

    fn progress_of(&self, directory: &RelPath, service: &ServiceLag) -> ServiceProgress {
        let now_ms = self.clock.now_ms;
        let lacking = if self.lags.is_complete { service.lacking.first() } else { None };
        let applied = self.index.position().index.get();
        let shown_index = lacking.map_or(applied, |(index, _)| index.saturating_sub(1));
        let since_ms = if service.is_own {
            let of_rows = service.unsent.first().map(|(since_ms, _)| since_ms);
            of_rows.into_iter().chain(self.cuts.unsent_since_ms(directory)).min()
        } else if shown_index < service.began_index {
            Some(service.began_ms)
        } else {
            service.timeline.made_after(shown_index)
        };
        ServiceProgress {
            directory: directory.clone(),
            shown_index,
            lag_ms: since_ms.map_or(0, |since_ms| now_ms.saturating_sub(since_ms)),
            is_lagging: false,
            writer: service.is_own.then(|| WriterProgress {
                commits: service.timeline.ages(AGES_MAX / self.lags.own.len().max(1), now_ms),
                cuts: self.cuts.status(directory, now_ms),
                ..WriterProgress::default()
            }),
        }
    }

    /// The last report of a service's writer, if it is recent.
    fn report_of_writer(&self, directory: &RelPath) -> Option<&ServiceProgress> {
        let since_ms = self.clock.now_ms.saturating_sub(REPORT_VALID_MS);
        let mut all = self.cluster.peer_statuses.heard_since(since_ms).flat_map(|it| &it.services);
        all.find(|it| it.writer.is_some() && it.directory == *directory)
    }
}
