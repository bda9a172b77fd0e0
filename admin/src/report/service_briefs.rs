//! Whether each service is up, where, and at which address. The status, the alerts and the dashboard begin with this.

use std::collections::BTreeSet;
use std::net::IpAddr;

use pickbox_support::terminal::escaped;
use pickbox_types::services::{ListedService, ServiceState};
use pickbox_types::writers::WriterStatus;
use serde::Serialize;

use crate::report::service_words::addresses_words;
use crate::report::status::StatusReport;

/// Whether a service does its job, as far as the host of the report knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Availability {
    /// It has started, and passes its check if it has one.
    Up,
    /// A host has it, and it has not started or passed its check yet.
    Starting,
    /// A host has it, and it has stopped passing its check, or that host has a defect.
    Failing,
    /// The admin has begun maintenance, and a part is stopped or the check fails.
    DownForMaintenance,
    /// It is on its way to another host.
    Moving,
    /// It was told to stop, and still runs.
    Stopping,
    /// It is stopped on purpose.
    Stopped,
    /// It waits for the end of `service add`.
    Adding,
    /// It waits for the end of a restore.
    Restoring,
    /// It should run, but no host has it.
    Down,
    /// The host of the report cannot know.
    Unknown,
}

/// The first thing to say about a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceBrief {
    /// Its [`WriterStatus::directory`].
    pub directory: String,
    /// The word by which commands find it.
    pub name: String,
    /// Whether it does its job.
    pub availability: Availability,
    /// The host that has it, or had it last.
    pub host: String,
    /// The addresses that it has on that host.
    pub addresses: BTreeSet<IpAddr>,
    /// When its maintenance ends, in milliseconds since 1970, if it is in one.
    pub maintenance_until_ms: Option<u64>,
}

impl ServiceBrief {
    /// One for each service of a report. `listed` is the answer to `SERVICE LIST`; without that there are no addresses.
    #[must_use]
    pub fn all(report: &StatusReport, listed: &[ListedService]) -> Vec<Self> {
        let services = report.writers.iter().filter(|it| it.is_service && !report.is_excluded());
        let brief = |status: &WriterStatus| {
            let directory = status.service.as_ref().map(|it| &it.directory);
            let own = listed.iter().find(|it| Some(&it.record.directory) == directory);
            Self::of(report, status, own)
        };
        services.map(brief).collect()
    }

    fn of(report: &StatusReport, status: &WriterStatus, listed: Option<&ListedService>) -> Self {
        let condition = listed.map(|it| it.details.condition_on(&status.writer));
        let is_known = report.doubt_about(status).is_none();
        let maintenance = listed.and_then(|it| it.maintenance).filter(|_| is_known);
        let maintenance_until_ms = maintenance.and_then(|it| it.until_ms);
        let availability = match status.state {
            _ if !is_known => Availability::Unknown,
            Some(ServiceState::Adding) => Availability::Adding,
            Some(ServiceState::Restoring) => Availability::Restoring,
            Some(ServiceState::Stopping) => Availability::Stopping,
            Some(ServiceState::Stopped | ServiceState::Removed) => Availability::Stopped,
            Some(ServiceState::Moving) => Availability::Moving,
            _ if !status.is_running => Availability::Down,
            // `failing` may only recall earlier crashes. If it answers now, it is up, and the problem says the rest.
            Some(ServiceState::Failing) if listed.is_some_and(ListedService::is_up) => {
                Availability::Up
            }
            Some(ServiceState::Starting | ServiceState::Failing)
                if maintenance_until_ms.is_some() =>
            {
                Availability::DownForMaintenance
            }
            Some(ServiceState::Failing) => Availability::Failing,
            Some(ServiceState::Starting) => Availability::Starting,
            Some(ServiceState::Running | ServiceState::Down) | None => Availability::Up,
        };
        Self {
            directory: status.directory.clone(),
            name: escaped(&status.label()).into_owned(),
            availability,
            host: escaped(&status.writer).into_owned(),
            addresses: condition.map_or_default(|it| it.addresses),
            maintenance_until_ms,
        }
    }

    /// Its name, state and host, as in "wiki is up on web1".
    #[must_use]
    pub fn headline(&self) -> String {
        let Self { name, host, .. } = self;
        match self.availability {
            Availability::Up => format!("{name} is up on {host}"),
            Availability::Starting => format!("{name} is starting on {host}"),
            Availability::Failing => format!("{name} is failing on {host}"),
            Availability::DownForMaintenance => format!("{name} is down on {host}"),
            Availability::Moving => format!("{name} is moving from {host}"),
            Availability::Stopping => format!("{name} is stopping on {host}"),
            Availability::Stopped => format!("{name} is stopped"),
            Availability::Adding => format!("{name} is down while it is being added"),
            Availability::Restoring => format!("{name} is down until its restore has finished"),
            Availability::Down => format!("{name} is down"),
            Availability::Unknown => format!("{name} may be down"),
        }
    }

    /// The whole of it as a sentence. `time` writes a moment.
    #[must_use]
    pub fn sentence(&self, time: impl Fn(u64) -> String) -> String {
        match self.maintenance_until_ms {
            Some(until_ms) => {
                format!("{}, in maintenance until {}.", self.clause(), time(until_ms))
            }
            None => format!("{}.", self.clause()),
        }
    }

    /// All but its maintenance, as in "Service wiki is up on web1 at 10.0.0.100".
    #[must_use]
    pub fn clause(&self) -> String {
        let has_host = !matches!(
            self.availability,
            Availability::Stopped
                | Availability::Adding
                | Availability::Restoring
                | Availability::Down
                | Availability::Unknown
        );
        let mut text = format!("Service {}", self.headline());
        if !has_host {
            text.extend(["; it was last on ", &self.host]);
        }
        if !self.addresses.is_empty() {
            text.extend([" at ", &addresses_words(&self.addresses)]);
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use pickbox_raft_core::ids::Index;
    use pickbox_types::services::{
        Ailment, HostCondition, Maintenance, ServiceOrder, ServiceRecord, Turn, TurnEnd, TurnPhase,
    };

    use super::*;
    use crate::report::problems::of_supervisors;
    use crate::report::status::tests::healthy;

    /// What node1 says of a service that runs on node2, after a change of its record.
    fn sentence(change: fn(&mut ListedService, &mut StatusReport)) -> String {
        let turn = Turn { node: "node2".to_owned(), phase: TurnPhase::Started, ..Turn::default() };
        let name = Some("wiki".to_owned());
        let record = ServiceRecord { name, turns: vec![turn], ..ServiceRecord::default() };
        let mut listed = ListedService { record, ..ListedService::default() };
        let addresses = [[10, 0, 0, 100].into()].into();
        let condition = HostCondition { addresses, ..HostCondition::default() };
        listed.details.conditions.insert("node2".to_owned(), condition);
        let mut report = healthy();
        change(&mut listed, &mut report);
        report.writers = vec![WriterStatus {
            directory: listed.record.directory.to_string(),
            writer: "node2".to_owned(),
            is_service: true,
            is_running: listed.record.running().is_some(),
            state: Some(listed.record.state()),
            service: Some(listed.record.clone()),
            ..WriterStatus::default()
        }];
        let details = [(listed.record.directory.clone(), listed.details.clone())].into();
        let problems = of_supervisors(&mut report, &details);
        let briefs = ServiceBrief::all(&report.judged_with(problems), &[listed]);
        briefs[0].sentence(|ms| ms.to_string())
    }

    fn maintain(service: &mut ListedService, until_ms: Option<u64>) {
        let order = Index::new(1);
        service.maintenance = Some(Maintenance { order, length_ms: 1, is_obeyed: true, until_ms });
    }

    #[test]
    fn a_service_is_called_up_only_while_it_is_known_to_answer() {
        let up = "Service wiki is up on node2 at 10.0.0.100.";
        assert_eq!(sentence(|_, _| {}), up);
        assert_eq!(sentence(|it, _| it.record.failures_ms = vec![0; 3]), up);
        assert_eq!(
            sentence(|it, _| it.record.turns[0].phase = TurnPhase::Starting),
            "Service wiki is starting on node2 at 10.0.0.100."
        );
        assert_eq!(
            sentence(|it, _| {
                let condition = it.details.conditions.get_mut("node2").unwrap();
                condition.ailment = Some(Ailment::new("its check fails", true));
            }),
            "Service wiki is failing on node2 at 10.0.0.100."
        );
        assert_eq!(
            sentence(|it, _| it.record.turns[0].end = Some(TurnEnd::Lost)),
            "Service wiki is down; it was last on node2 at 10.0.0.100."
        );
        assert_eq!(
            sentence(|it, _| {
                it.record.turns[0].end = Some(TurnEnd::Stopped);
                it.record.order = ServiceOrder::Stop;
            }),
            "Service wiki is stopped; it was last on node2 at 10.0.0.100."
        );
        assert_eq!(
            sentence(|it, report| {
                maintain(it, Some(7));
                report.leader_id = None;
            }),
            "Service wiki may be down; it was last on node2 at 10.0.0.100."
        );
    }

    #[test]
    fn maintenance_is_shown_once_the_writer_has_confirmed_it() {
        assert_eq!(sentence(|it, _| maintain(it, None)), sentence(|_, _| {}));
        assert_eq!(
            sentence(|it, _| maintain(it, Some(7))),
            "Service wiki is up on node2 at 10.0.0.100, in maintenance until 7."
        );
        assert_eq!(
            sentence(|it, _| {
                maintain(it, Some(7));
                it.record.turns[0].phase = TurnPhase::Starting;
            }),
            "Service wiki is down on node2 at 10.0.0.100, in maintenance until 7."
        );
    }
}
