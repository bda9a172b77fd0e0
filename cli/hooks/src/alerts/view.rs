//! One look at the cluster.

use std::time::Duration;

use pickbox_admin::problems::Problem;
use pickbox_admin::status::Role;
use pickbox_admin::{ClusterVerdict, StatusReport};
use pickbox_client::ask::with_client;
use pickbox_client::services::fetch_listed;
use pickbox_host::exit::CliError;
use pickbox_host::installed::undone::undone_folders;
use pickbox_store::requests::Freshness;
use pickbox_store::services::{ListedService, Takeover};

use crate::hook::Hook;

/// A daemon that takes longer for its status counts as unreachable.
const PATIENCE: Duration = Duration::from_secs(8);

/// The cluster, as the daemon of this host sees it.
#[derive(Debug)]
pub(super) struct ClusterView {
    /// The status, or why there is none. It lacks the problems of the hook itself: otherwise each try would change the
    /// verdict and cause the next.
    pub(super) report: Result<StatusReport, CliError>,
    pub(super) services: Vec<ListedService>,
}

impl ClusterView {
    /// `None` if `pickbox setup --undo` has stopped the daemon, which is told only on request.
    pub(super) fn take(hook: &Hook, is_requested: bool) -> Option<Self> {
        let report = with_client(&hook.target, |client| client.status(PATIENCE));
        let is_undone = || hook.folder.as_ref().is_some_and(|it| undone_folders().contains(it));
        if report.is_err() && !is_requested && is_undone() {
            return None;
        }
        let report = report.map(|it| without_hook(it.with_kinds(), &hook.name));
        let has_services = report.iter().flat_map(|it| &it.writers).any(|it| it.service.is_some());
        let services = if has_services {
            fetch_listed(&hook.target, Freshness::Local)
        } else {
            Ok(Vec::new())
        };
        // The status has the records too, without their details.
        let services = services.unwrap_or_else(|_| {
            let records =
                report.iter().flat_map(|it| &it.writers).filter_map(|it| it.service.clone());
            records.map(|record| ListedService { record, ..ListedService::default() }).collect()
        });
        Some(Self { report, services })
    }

    /// The takeovers to report, each with the name of its service. While a service keeps failing, which is a problem of its
    /// own, those that have lost nothing wait.
    pub(super) fn takeovers(&self) -> impl Iterator<Item = (String, Takeover)> {
        self.services.iter().flat_map(|service| {
            let all = service.takeovers().into_iter();
            all.filter(|it| !(service.record.is_failing() && it.from.is_sent))
                .map(|it| (service.record.label(), it))
        })
    }

    /// Whether a service has the turn with this token. A daemon that starts may not know yet.
    pub(super) fn may_have_turn(&self, token: u64) -> bool {
        let mut turns = self.services.iter().flat_map(|it| &it.record.turns);
        !self.report.as_ref().is_ok_and(|it| it.is_live) || turns.any(|it| it.token.get() == token)
    }

    /// The view without an answer.
    #[cfg(test)]
    pub(super) fn silent() -> Self {
        Self { report: Err(CliError::Answer(String::new())), services: Vec::new() }
    }
}

fn without_hook(mut report: StatusReport, name: &str) -> StatusReport {
    let is_mirror = report.role == Role::Mirror;
    let is_own = |it: &Problem| {
        it.node_id == report.node_id
            && it.is_mirror == is_mirror
            && it.hook.as_deref() == Some(name)
    };
    report.reasons.retain(|it| !is_own(it));
    report.verdict = ClusterVerdict::of(report.reasons.iter().map(|it| it.kind));
    report
}
