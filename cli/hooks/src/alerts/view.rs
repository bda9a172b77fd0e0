//! One look at the cluster.

use std::time::Duration;

use pickbox_admin::problems::Problem;
use pickbox_admin::status::Role;
use pickbox_admin::{ClusterVerdict, StatusReport};
use pickbox_base::exit::CliError;
use pickbox_base::installed::undone::undone_folders;
use pickbox_client::ask::with_client;
use pickbox_client::services::fetch_listed;
use pickbox_types::requests::Freshness;
use pickbox_types::services::{ListedService, Takeover};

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
        let report = report.map(|it| without_hook(it, &hook.name));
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

#[cfg(test)]
mod tests {
    use pickbox_admin::problems::ProblemKind;
    use pickbox_types::services::{ServiceRecord, Turn, TurnEnd, TurnPhase};

    use super::*;
    use crate::alerts::tests::report;

    /// A host whose alerts fail cannot say so itself, so the same hook on another host has to.
    #[test]
    fn a_hook_overlooks_only_its_own_failure_on_its_own_host() {
        let failure = |host: &str, hook: &str| Problem {
            hook: Some(hook.to_owned()),
            ..Problem::new(ProblemKind::HookFailed, host, "")
        };
        let own = without_hook(report(vec![failure("web1", "mail")]), "mail");
        assert!(own.reasons.is_empty());
        assert_eq!(own.verdict, ClusterVerdict::Ok);
        let others = vec![
            failure("web2", "mail"),
            failure("web1", "nginx"),
            failure("web1", "mail").on_mirror(),
        ];
        let seen = without_hook(report(others.clone()), "mail");
        assert_eq!(seen.reasons, others);
        assert_eq!(seen.verdict, ClusterVerdict::Degraded);
    }

    #[test]
    fn a_takeover_that_lost_changes_is_reported_even_while_the_service_keeps_failing() {
        let reported = |failures: usize, is_sent: bool| {
            let turn = |node: &str| Turn {
                node: node.to_owned(),
                phase: TurnPhase::Started,
                ..Turn::default()
            };
            let failed = Turn { end: Some(TurnEnd::Failed(1)), is_sent, ..turn("web1") };
            let record = ServiceRecord {
                turns: vec![failed, turn("web2")],
                failures_ms: vec![0; failures],
                ..ServiceRecord::default()
            };
            let services = vec![ListedService { record, ..ListedService::default() }];
            ClusterView { report: Ok(report(Vec::new())), services }.takeovers().count()
        };
        assert_eq!(reported(1, true), 1);
        assert_eq!(reported(3, true), 0, "it has lost nothing");
        assert_eq!(reported(3, false), 1, "it has lost changes");
    }
}
