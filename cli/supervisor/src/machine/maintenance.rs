//! Keeps the time of a maintenance on the writer's own monotonic clock, and tells the cluster that it is obeyed.

use std::time::Duration;

use pickbox_raft_core::ids::Index;
use pickbox_types::services::MaintenanceStep;

use super::{Context, Effect, Readings, Time};

/// The maintenance of one turn.
#[derive(Debug, Default)]
pub(super) struct MaintenanceTimer {
    /// The latest order, unless the admin has ended it.
    window: Option<Window>,
    /// Whether it was on at the last step.
    was_on: bool,
}

#[derive(Clone, Copy, Debug)]
struct Window {
    order: Index,
    until: Time,
}

impl MaintenanceTimer {
    /// Takes up the admin's order, and passes it on to the service. Returns whether maintenance is on.
    pub(super) fn follow(&mut self, context: &mut Context<'_>) -> bool {
        let readings = context.readings;
        let running = readings.record.as_ref().and_then(|it| it.running());
        let is_own_turn = running.map(|it| it.token) == readings.lock.as_ref().map(|it| it.token);
        self.window = readings.maintenance.filter(|_| is_own_turn).map(|ordered| {
            let until = readings.now.saturating_add(Duration::from_millis(ordered.length_ms));
            let known = self.window.filter(|it| it.order == ordered.order);
            known.unwrap_or(Window { order: ordered.order, until })
        });
        let is_on = self.window.is_some_and(|it| readings.now < it.until);
        if std::mem::replace(&mut self.was_on, is_on) != is_on {
            context.announce(String::from(if is_on {
                "maintenance begins: a failing check or a stopped part now neither restarts nor moves the service."
            } else {
                "maintenance has ended."
            }));
        }
        if readings.progress.is_in_maintenance != is_on {
            context.effects.push(Effect::SetMaintenance(is_on));
        }
        is_on
    }

    /// What the cluster's record lacks. An order is confirmed only when the watcher of the units has it too.
    pub(super) fn news(&self, readings: &Readings) -> Option<MaintenanceStep> {
        let Window { order, until } = self.window?;
        let recorded = readings.maintenance?;
        if readings.now >= until {
            return Some(MaintenanceStep::Expired(order));
        }
        let is_due = readings.progress.is_in_maintenance && !recorded.is_obeyed;
        is_due.then_some(MaintenanceStep::Obeyed(order))
    }
}

#[cfg(test)]
mod tests {
    use pickbox_types::name::RelPath;
    use pickbox_types::services::{HostCondition, Maintenance};

    use super::*;
    use crate::machine::Assignment;

    #[test]
    fn an_order_is_confirmed_after_the_service_has_it_and_lasts_from_when_it_is_seen() {
        let assignment = Assignment {
            node: "a".into(),
            path: RelPath::root(),
            ttl: Duration::MAX,
            name: None,
            stop_timeout: Duration::MAX,
            setup: HostCondition::default(),
        };
        let mut timer = MaintenanceTimer::default();
        let mut step = |second, order, has_it| {
            let order = Index::new(order);
            let ordered =
                Maintenance { order, length_ms: 10_000, is_obeyed: false, until_ms: None };
            let mut readings = Readings { now: Time::from_secs(second), ..Readings::default() };
            readings.maintenance = Some(ordered);
            readings.progress.is_in_maintenance = has_it;
            let mut context =
                Context { assignment: &assignment, readings: &readings, effects: Vec::new() };
            let is_on = timer.follow(&mut context);
            let is_told = context.effects.contains(&Effect::SetMaintenance(is_on));
            assert_eq!(is_told, is_on != has_it);
            (is_on, timer.news(&readings))
        };
        let obeyed = |order| Some(MaintenanceStep::Obeyed(Index::new(order)));
        assert_eq!(step(100, 1, false), (true, None));
        assert_eq!(step(109, 1, true), (true, obeyed(1)));
        assert_eq!(step(109, 2, true), (true, obeyed(2)));
        assert_eq!(step(118, 2, true), (true, obeyed(2)));
        assert_eq!(step(119, 2, true), (false, Some(MaintenanceStep::Expired(Index::new(2)))));
    }
}
