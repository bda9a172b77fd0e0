//! Follows the checks of a service through its starts in one turn, and decides what their failures mean.
//!
//! A service that has answered and no longer does is restarted soon. One that has not answered since its start may be
//! recovering, so it gets more time, depending on how its data was left.

use std::time::Duration;

use pickbox_types::services::{ServiceRecord, Turn, TurnEnd};

use super::{Health, Progress, Time};

/// A service is restarted when its check has failed for so long.
pub(super) const FAILING_MAX: Duration = Duration::from_secs(20);
/// If that happens again so soon after a restart, restarts do not help.
const RELAPSE: Duration = Duration::from_mins(5);
/// A start that takes longer than this is a problem.
const QUICK_START: Duration = Duration::from_secs(10);
/// After a clean stop there is nothing to recover, so work excuses a start only for so long.
const CLEAN_WORK_MAX: Duration = Duration::from_mins(10);

/// A failure so shortly before the end of a turn may have led to it. That covers a forced stop and the last flush.
const LAST_MOMENTS_MS: u64 = 120_000;

/// How the data was left before a start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Origin {
    /// The service has stopped by itself when it was asked to.
    Clean,
    /// It is new, may have been restored, or was killed because it hung.
    #[default]
    Unknown,
    /// It or its host has crashed.
    Crash,
}

impl Origin {
    /// That of the first start after a turn of this record.
    pub(super) fn after(turn: &Turn, record: &ServiceRecord) -> Self {
        let last_failure = record.failures_ms.last().filter(|_| turn.crashes > 0);
        let was_failing = last_failure
            .zip(turn.ended_ms)
            .is_some_and(|(at_ms, end_ms)| end_ms < at_ms + LAST_MOMENTS_MS);
        match turn.end {
            _ if was_failing => Self::Crash,
            Some(TurnEnd::Moved | TurnEnd::Terminated) if turn.is_sent => Self::Clean,
            Some(TurnEnd::Stopped | TurnEnd::Exited) => Self::Unknown,
            _ => Self::Crash,
        }
    }

    /// How long the service may neither answer nor work.
    pub(super) fn patience(self) -> Duration {
        Duration::from_mins(match self {
            Self::Clean => 1,
            Self::Unknown => 3,
            Self::Crash => 10,
        })
    }
}

/// What the checks say.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Finding {
    /// It has not answered yet, which is normal.
    Starting,
    Answers,
    /// It has not answered yet, and may be recovering.
    SlowStart,
    /// It did not answer during maintenance, and has not been checked since.
    Excused,
    /// It no longer answers.
    Fails,
    /// That has lasted.
    NeedsRestart,
    /// It does not work on this host.
    NeedsOtherHost,
}

/// The checks of one turn.
#[derive(Debug, Default)]
pub(super) struct Checks {
    origin: Origin,
    /// Since when the start of its processes has been complete.
    started_at: Option<Time>,
    /// The crashes of which [`Self::origin`] knows.
    crashes: u32,
    pub(super) has_answered: bool,
    /// When the first of the checks began that have failed since.
    failing_since: Option<Time>,
    /// The last moment of maintenance. The times that a failure and a start may take count from there.
    excused_until: Option<Time>,
    /// When it was last restarted because of its check.
    pub(super) restarted_at: Option<Time>,
}

impl Checks {
    pub(super) fn new(origin: Origin) -> Self {
        Self { origin, ..Self::default() }
    }

    /// The supervisor starts the service again.
    pub(super) fn restart(&mut self, origin: Origin, restarted_at: Option<Time>) {
        *self = Self { restarted_at, ..Self::new(origin) };
    }

    /// The service is in maintenance, so no check that has begun by now counts against it.
    pub(super) fn excuse(&mut self, now: Time) {
        self.excused_until = Some(now);
        self.failing_since = None;
    }

    pub(super) fn judge(&mut self, now: Time, progress: Progress, health: &Health) -> Finding {
        let Self { restarted_at, excused_until, .. } = *self;
        if progress.crashes != self.crashes {
            *self = Self { crashes: progress.crashes, restarted_at, ..Self::new(Origin::Crash) };
        } else if !progress.has_started && self.has_answered {
            // Somebody restarts a unit.
            *self = Self { crashes: self.crashes, restarted_at, ..Self::default() };
        }
        self.excused_until = excused_until;
        if !progress.has_started {
            self.started_at = None;
            return Finding::Starting;
        }
        let started_at = *self.started_at.get_or_insert(now);
        let Some(check) = health.check.as_ref().filter(|it| it.began >= started_at) else {
            return Finding::Starting;
        };
        if check.failure.is_none() {
            (self.has_answered, self.failing_since) = (true, None);
            return Finding::Answers;
        }
        if excused_until.is_some_and(|until| check.began <= until) {
            return Finding::Excused;
        }
        if !self.has_answered {
            let counted_from = started_at.max(excused_until.unwrap_or_default());
            return self.judge_start(counted_from, check.began, health.worked_at);
        }
        let since = *self.failing_since.get_or_insert(check.began);
        match restarted_at {
            _ if check.began < since + FAILING_MAX => Finding::Fails,
            Some(at) if since < at + RELAPSE => Finding::NeedsOtherHost,
            _ => Finding::NeedsRestart,
        }
    }

    fn judge_start(&self, started_at: Time, checked_at: Time, worked_at: Time) -> Finding {
        let excused_until = match self.origin {
            Origin::Clean => worked_at.min(started_at + CLEAN_WORK_MAX),
            Origin::Unknown | Origin::Crash => worked_at,
        };
        if checked_at >= excused_until.max(started_at) + self.origin.patience() {
            Finding::NeedsOtherHost
        } else if checked_at >= started_at + QUICK_START {
            Finding::SlowStart
        } else {
            Finding::Starting
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::machine::CheckResult;

    const STARTED: Progress = Progress { has_started: true, crashes: 0, is_in_maintenance: false };

    fn look(checks: &mut Checks, second: u64, passes: bool, worked_s: u64) -> Finding {
        let now = Time::from_secs(second);
        let check = Some(CheckResult { began: now, failure: (!passes).then(String::new) });
        let worked_at = Time::from_secs(worked_s.min(second));
        checks.judge(now, STARTED, &Health { check, worked_at, ..Health::default() })
    }

    fn origin() -> impl Strategy<Value = Origin> {
        prop_oneof![Just(Origin::Clean), Just(Origin::Unknown), Just(Origin::Crash)]
    }

    #[test]
    fn a_check_from_before_the_start_does_not_count() {
        let check = Some(CheckResult { began: Time::ZERO, failure: None });
        let health = Health { check, ..Health::default() };
        let finding = Checks::default().judge(Time::from_secs(1), STARTED, &health);
        assert_eq!(finding, Finding::Starting);
    }

    #[test]
    fn only_a_turn_that_was_well_at_its_end_leaves_clean_data() {
        for (end, failed_ms, origin) in [
            (TurnEnd::Moved, 100_000, Origin::Clean),
            (TurnEnd::Moved, 990_000, Origin::Crash),
            (TurnEnd::Stopped, 100_000, Origin::Unknown),
            (TurnEnd::Lost, 100_000, Origin::Crash),
        ] {
            let turn = Turn {
                end: Some(end),
                ended_ms: Some(1_000_000),
                crashes: 1,
                is_sent: true,
                ..Turn::default()
            };
            let record = ServiceRecord { failures_ms: vec![failed_ms], ..ServiceRecord::default() };
            assert_eq!(Origin::after(&turn, &record), origin);
        }
    }

    #[test]
    fn a_crash_that_systemd_restarts_gets_the_time_for_a_recovery() {
        let mut checks = Checks::new(Origin::Clean);
        assert_eq!(look(&mut checks, 0, true, 0), Finding::Answers);
        checks.judge(Time::ZERO, Progress { crashes: 1, ..STARTED }, &Health::default());
        assert_eq!((checks.origin, checks.has_answered), (Origin::Crash, false));
    }

    proptest! {
        #[test]
        fn the_time_of_a_failure_counts_from_the_end_of_maintenance(
            has_answered: bool,
            begin_s in 1..20_u64,
            length_s in 1..1_000_u64,
        ) {
            let mut checks = Checks::default();
            for second in 0..begin_s {
                look(&mut checks, second, has_answered && second == 0, 0);
            }
            let end_s = begin_s + length_s;
            for second in begin_s..=end_s {
                checks.excuse(Time::from_secs(second));
                prop_assert_eq!(look(&mut checks, second, false, 0), Finding::Excused);
            }
            let acted_s = (end_s + 1..4_000).find(|&second| {
                matches!(look(&mut checks, second, false, 0), Finding::NeedsRestart | Finding::NeedsOtherHost)
            });
            prop_assert_eq!(acted_s, Some(end_s + if has_answered { 21 } else { 180 }));
        }

        #[test]
        fn a_start_is_given_up_only_when_it_has_been_idle_for_its_time(origin in origin(), works_s in 0..3_000_u64) {
            let mut checks = Checks::new(origin);
            let given_up = (0..4_000).find(|&second| {
                !matches!(look(&mut checks, second, false, works_s), Finding::Starting | Finding::SlowStart)
            });
            let excused_s = if origin == Origin::Clean { works_s.min(600) } else { works_s };
            prop_assert_eq!(given_up, Some(excused_s + origin.patience().as_secs()));
        }

        #[test]
        fn a_failure_shows_at_once_and_acts_only_if_it_lasts(
            runs in prop::collection::vec((any::<bool>(), 1..30_u64), 1..30),
            was_restarted: bool,
        ) {
            let mut checks = Checks::default();
            if was_restarted {
                checks.restart(Origin::Clean, Some(Time::ZERO));
            }
            let (mut second, mut passed_s) = (0, 0);
            look(&mut checks, 0, true, 0);
            for passes in runs.into_iter().flat_map(|(passes, seconds)| (0..seconds).map(move |_| passes)) {
                second += 1;
                passed_s = if passes { second } else { passed_s };
                let expected = match second - passed_s {
                    0 => Finding::Answers,
                    1..=20 => Finding::Fails,
                    _ if was_restarted && passed_s + 1 < 300 => Finding::NeedsOtherHost,
                    _ => Finding::NeedsRestart,
                };
                prop_assert_eq!(look(&mut checks, second, passes, second), expected);
            }
        }
    }
}
