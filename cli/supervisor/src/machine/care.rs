//! Decides what a writer does about a service that cannot do its job: it says so, restarts it, or hands it over.
//!
//! A handover is an ordinary move that the writer orders itself, so it loses nothing. A host on which the check keeps
//! failing marks itself, and no service is handed to a marked host. So the moves end when all hosts have failed.

use std::time::Duration;

use pickbox_types::services::{Ailment, HostTrouble, ServiceOrder};

use super::checks::{Checks, Finding, Origin};
use super::{Assignment, Defect, DefectKind, Readings, Time};

/// How long a disk may be full before the service leaves. The daemon may free enough by dropping old versions.
const DISK_GRACE: Duration = Duration::from_secs(10);
/// The same for a link, which a network manager may just be setting up again.
const LINK_GRACE: Duration = Duration::from_secs(5);
/// The pause after a move that has failed. Each attempt stops the service.
const RETRY: Duration = Duration::from_mins(2);

/// What a writer thinks of its service.
#[derive(Debug, Default)]
pub(super) struct Assessment {
    /// Whether the service has started, and has passed its check since.
    pub(super) is_up: bool,
    pub(super) ailment: Option<Ailment>,
    /// Whether it may be unable to stop, so that it is killed sooner.
    pub(super) may_hang: bool,
    /// Whether the service does not work on this host, although the host is well.
    pub(super) has_failed_here: bool,
    pub(super) remedy: Option<Remedy>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Remedy {
    Restart,
    /// Move it to this standby.
    HandOver(String),
}

/// The health of a service during one turn.
#[derive(Debug, Default)]
pub(super) struct Care {
    checks: Checks,
    /// Since when this host has been unable to run it.
    unfit_since: Option<Time>,
    /// No handover begins before this time.
    retry_at: Time,
}

impl Care {
    pub(super) fn new(readings: &Readings) -> Self {
        let own = readings.lock.as_ref().map(|it| it.token);
        let origin = readings.record.as_ref().and_then(|record| {
            Some(Origin::after(record.turns.iter().rfind(|it| Some(it.token) != own)?, record))
        });
        Self { checks: Checks::new(origin.unwrap_or_default()), ..Self::default() }
    }

    /// The service starts again on this host: because of its check, or after a move that has failed.
    pub(super) fn restart(&mut self, origin: Origin, is_for_check: bool, now: Time) {
        self.checks.restart(origin, is_for_check.then_some(now).or(self.checks.restarted_at));
    }

    /// The service is in maintenance. That excuses its check, but no defect of this host.
    pub(super) fn excuse(&mut self, now: Time) {
        self.checks.excuse(now);
        self.checks.restarted_at = None;
    }

    pub(super) fn note_failed_move(&mut self, now: Time) {
        self.retry_at = now + RETRY;
    }

    pub(super) fn assess(&mut self, assignment: &Assignment, readings: &Readings) -> Assessment {
        let Readings { now, progress, health, .. } = readings;
        let finding = match (assignment.setup.has_check, progress.has_started) {
            (true, _) => self.checks.judge(*now, *progress, health),
            (false, true) => Finding::Answers,
            (false, false) => Finding::Starting,
        };
        let is_up = match finding {
            Finding::Answers => true,
            Finding::Excused => false,
            _ => self.checks.has_answered,
        };
        let refuge = refuge(assignment, readings);
        // A restart would not help against a defect, and the check may fail only because of it.
        let assessment = match &health.defect {
            Some(defect) if defect.is_failure() => self.of_defect(defect, refuge, *now),
            slow => {
                self.unfit_since = None;
                let mut assessment = self.of_check(finding, refuge, readings);
                let slow = slow.as_ref().map(|it| Ailment::new(&it.text, false));
                assessment.ailment = assessment.ailment.or(slow);
                assessment
            }
        };
        Assessment { is_up, ..assessment }
    }

    fn of_defect(&mut self, defect: &Defect, refuge: Option<&String>, now: Time) -> Assessment {
        let is_link = defect.kind == DefectKind::Link;
        let due =
            *self.unfit_since.get_or_insert(now) + if is_link { LINK_GRACE } else { DISK_GRACE };
        let outlook = match refuge {
            None => "No standby is healthy, so it stays there",
            Some(_) if now < self.retry_at => "It could not be moved, which is tried again",
            Some(_) => "It moves to a standby if that lasts",
        };
        Assessment {
            ailment: Some(Ailment::new(&format!("{}. {outlook}", defect.text), true)),
            may_hang: !is_link,
            remedy: refuge.filter(|_| now >= due.max(self.retry_at)).cloned().map(Remedy::HandOver),
            ..Assessment::default()
        }
    }

    fn of_check(
        &self,
        finding: Finding,
        refuge: Option<&String>,
        readings: &Readings,
    ) -> Assessment {
        let may_restart = self.checks.has_answered || self.checks.restarted_at.is_none();
        let (outlook, remedy) = match (finding, refuge) {
            (Finding::Starting, _) if !may_restart => ("The service is starting again", None),
            (Finding::Starting | Finding::Answers | Finding::Excused, _) => {
                return Assessment::default();
            }
            (Finding::SlowStart, _) => {
                ("It has not passed since the start, so the service may be recovering", None)
            }
            (Finding::Fails, _) => ("The service is restarted if that lasts", None),
            (Finding::NeedsOtherHost, Some(to)) if readings.now >= self.retry_at => {
                ("The service moves to a standby", Some(Remedy::HandOver(to.clone())))
            }
            _ if may_restart => ("The service is restarted", Some(Remedy::Restart)),
            _ => ("A restart has not helped, and no standby is left to try", None),
        };
        let why = readings.health.check.as_ref().and_then(|it| it.failure.as_deref());
        let text =
            format!("its check {}. {outlook}. Read its messages there", why.unwrap_or("fails"));
        Assessment {
            ailment: Some(Ailment::new(&text, true)),
            may_hang: !matches!(finding, Finding::Starting | Finding::SlowStart),
            has_failed_here: finding == Finding::NeedsOtherHost,
            remedy,
            ..Assessment::default()
        }
    }
}

/// The standby that would do better than this host.
fn refuge<'a>(assignment: &Assignment, readings: &'a Readings) -> Option<&'a String> {
    let record = readings.record.as_ref().filter(|it| it.order != ServiceOrder::Stop)?;
    let has_same_addresses =
        |node: &str| readings.details.condition_on(node).addresses == assignment.setup.addresses;
    let differs = |node: &&String| readings.details.settings.difference_on(node).is_some();
    let able = readings.health.standbys.iter().filter(|node| {
        **node != assignment.node
            && record.trouble_on(node) != Some(HostTrouble::FailedToStart)
            && has_same_addresses(node)
    });
    able.min_by_key(differs)
}

#[cfg(test)]
mod tests {
    use pickbox_types::name::RelPath;
    use pickbox_types::services::{HostCondition, ServiceDetails, ServiceRecord};
    use proptest::prelude::*;

    use super::*;
    use crate::machine::{CheckResult, Health, Progress};

    /// The first remedy and its second, if the check fails from the start.
    fn first_remedy(mut readings: Readings, care: &mut Care) -> Option<(u64, Remedy)> {
        let ttl = Duration::from_secs(10);
        let setup = HostCondition { has_check: true, ..HostCondition::default() };
        let assignment = Assignment {
            node: "a".into(),
            path: RelPath::root(),
            ttl,
            name: None,
            stop_timeout: ttl,
            setup,
        };
        readings.progress = Progress { has_started: true, ..Progress::default() };
        (0..1_000).find_map(|second| {
            readings.now = Time::from_secs(second);
            readings.health.check =
                Some(CheckResult { began: readings.now, failure: Some(String::new()) });
            Some((second, care.assess(&assignment, &readings).remedy?))
        })
    }

    proptest! {
        #[test]
        fn a_service_goes_only_to_a_standby_that_could_do_better(
            kind in prop::option::of(prop::sample::select(&[DefectKind::Disk, DefectKind::Link, DefectKind::SlowDisk][..])),
            (stands_by, is_marked, has_other_address, was_restarted) in any::<(bool, bool, bool, bool)>(),
        ) {
            let addresses = has_other_address.then_some([10, 0, 0, 1].into()).into_iter().collect();
            let conditions = [("b".into(), HostCondition { addresses, ..HostCondition::default() })].into();
            let hosts = [("b".into(), is_marked.then_some(HostTrouble::FailedToStart))].into();
            let readings = Readings {
                record: Some(ServiceRecord { hosts, ..ServiceRecord::default() }),
                details: ServiceDetails { conditions, ..ServiceDetails::default() },
                health: Health {
                    defect: kind.map(|kind| Defect { kind, text: String::new() }),
                    standbys: Vec::from_iter(stands_by.then(|| "b".into())),
                    ..Health::default()
                },
                ..Readings::default()
            };
            let mut care = Care::default();
            if was_restarted {
                care.restart(Origin::Unknown, true, Time::ZERO);
            }
            let handover = (stands_by && !is_marked && !has_other_address).then(|| Remedy::HandOver("b".into()));
            let expected = match kind {
                Some(DefectKind::Disk) => handover.map(|it| (10, it)),
                Some(DefectKind::Link) => handover.map(|it| (5, it)),
                _ => handover.or((!was_restarted).then_some(Remedy::Restart)).map(|it| (180, it)),
            };
            prop_assert_eq!(first_remedy(readings, &mut care), expected);
        }
    }
}
