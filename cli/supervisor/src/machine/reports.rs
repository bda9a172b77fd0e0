//! Keeps the cluster's record of a turn true. A report can be lost, so it is repeated until the record shows it.

use std::time::Duration;

use pickbox_raft_core::ids::Index;
use pickbox_types::services::{
    Ailment, HostCondition, HostTrouble, MaintenanceStep, MoveFailure, ServiceAction, ServiceOrder,
    ServiceRecord, TurnPhase, TurnReport,
};

use super::care::{Assessment, Remedy};
use super::{Context, Effect, Progress, Time};

/// The pause before a report is repeated.
const AGAIN: Duration = Duration::from_secs(2);

/// The reports of one turn.
#[derive(Debug, Default)]
pub(super) struct Reports {
    /// The latest move that this host has refused.
    refused: Option<(Index, MoveFailure)>,
    /// The latest reports, and their time.
    made: Vec<ServiceAction>,
    made_at: Time,
}

/// The report of this host's condition, if the cluster has another one and can take it.
pub(super) fn condition_news(
    ailment: Option<Ailment>,
    context: &Context<'_>,
) -> Option<ServiceAction> {
    let condition = HostCondition { ailment, ..context.assignment.setup.clone() };
    let recorded = context.readings.details.condition_on(&context.assignment.node);
    (recorded != condition).then(|| ServiceAction::Condition(Box::new(condition)))
}

impl Reports {
    pub(super) fn refuse_move(&mut self, order: Index, why: MoveFailure) {
        self.refused = Some((order, why));
    }

    pub(super) fn has_refused(&self, order: Index) -> bool {
        self.refused.is_some_and(|(refused, _)| refused == order)
    }

    /// Reports what the record lacks.
    pub(super) fn update(
        &mut self,
        crashes: u32,
        state: &Assessment,
        maintenance: Option<MaintenanceStep>,
        context: &mut Context<'_>,
    ) {
        let Some(record) = &context.readings.record else { return };
        let Some(lock) = &context.readings.lock else { return };
        let progress = Progress { has_started: state.is_up, crashes, ..context.readings.progress };
        let news = self.news(record, lock.token, progress);
        let mut due: Vec<_> =
            news.into_iter().map(|it| ServiceAction::Report(lock.token, it)).collect();
        let stand =
            |trouble| ServiceAction::Stand { name: context.assignment.name.clone(), trouble };
        due.extend(match record.hosts.get(&context.assignment.node) {
            None | Some(Some(HostTrouble::Replaced)) => Some(stand(None)),
            Some(None) if state.has_failed_here => Some(stand(Some(HostTrouble::FailedToStart))),
            _ => None,
        });
        if record.running().is_some_and(|it| it.token == lock.token) {
            due.extend(condition_news(state.ailment.clone(), context));
            due.extend(maintenance.map(ServiceAction::Maintain));
            if let (Some(Remedy::HandOver(to)), ServiceOrder::Run) = (&state.remedy, &record.order)
            {
                due.push(ServiceAction::Move(to.clone()));
            }
        }
        if context.readings.now >= self.made_at + AGAIN {
            self.made.clear();
        }
        for report in due.iter().filter(|it| !self.made.contains(it)) {
            context.effects.push(Effect::Report(report.clone()));
            self.made_at = context.readings.now;
        }
        self.made = due;
    }

    fn news(&self, record: &ServiceRecord, token: Index, progress: Progress) -> Vec<TurnReport> {
        let mut news = Vec::new();
        let Some(turn) = record.running().filter(|it| it.token == token) else { return news };
        match (turn.phase, progress.has_started) {
            (TurnPhase::Starting, false) | (TurnPhase::Started, true) => {}
            (_, false) => news.push(TurnReport::Starting),
            (_, true) => news.push(TurnReport::Started),
        }
        if turn.crashes < progress.crashes {
            news.push(TurnReport::Crashed(progress.crashes));
        }
        if let Some((order, why)) = self.refused
            && matches!(record.order, ServiceOrder::Move { index, .. } if index == order)
        {
            news.push(TurnReport::MoveFailed(order, why));
        }
        news
    }
}
