//! Follows the states of a unit through one start, and decides when it has ended or failed too often.

use std::time::Duration;

use super::definition::Manner;
use super::state::UnitState;
use crate::machine::{Progress, Time};

/// So many automatic restarts within [`PERIOD`] end a turn. With `Restart=`, systemd might go on for ever.
pub(super) const RESTARTS_MAX: usize = 3;
pub(super) const PERIOD: Duration = Duration::from_mins(1);

/// The processes that a lingering unit keeps for so long are its daemon. A helper that its command has left ends sooner.
pub(super) const DAEMON_AGE: Duration = Duration::from_secs(10);

/// What the service expects of a unit.
#[derive(Clone, Copy, Debug)]
pub(super) struct Duty {
    pub(super) manner: Manner,
    /// Whether the admin has named it.
    pub(super) is_named: bool,
    /// Whether it has to start.
    pub(super) is_needed: bool,
    /// Whether the service has nothing else.
    pub(super) is_alone: bool,
}

/// What a unit has done since this host started it.
#[derive(Debug, Default)]
pub(super) struct Course {
    pub(super) progress: Progress,
    pub(super) was_active: bool,
    /// The exit code of the latest failure. systemd forgets it at the restart.
    pub(super) failure: Option<u8>,
    /// systemd's count at the last reading. A restart by hand resets it.
    restarts: u32,
    /// The times of the restarts within [`PERIOD`].
    recent: Vec<Time>,
    /// Its latest start, and since when that has been active.
    invocation: (String, Time),
    /// Whether that start has had a daemon.
    had_daemon: bool,
}

impl Course {
    /// Begins with the state before the start.
    pub(super) fn after(state: &UnitState) -> Self {
        Self { restarts: state.restarts(), ..Self::default() }
    }

    /// The automatic restarts up to this reading do not count as crashes.
    pub(super) fn excuse_restarts(&mut self, state: &UnitState) {
        self.restarts = state.restarts();
    }

    pub(super) fn note(&mut self, state: &UnitState, now: Time) {
        let new = state.restarts().saturating_sub(self.restarts);
        self.restarts = state.restarts();
        self.recent.retain(|at| now < *at + PERIOD);
        self.recent.extend((0..new).take(RESTARTS_MAX).map(|_| now));
        self.failure = state.failure().or(self.failure);
        self.was_active |= state.is_active();
        if !state.is_steady() || self.invocation.0 != state.invocation() {
            (self.invocation, self.had_daemon) = ((state.invocation().to_owned(), now), false);
        }
        self.progress = Progress {
            has_started: state.is_active(),
            crashes: self.progress.crashes.saturating_add(new),
            ..Progress::default()
        };
    }

    /// Whether it could tell anything to know if the unit has a process.
    pub(super) fn awaits_daemon(&self, manner: Manner, now: Time) -> bool {
        manner == Manner::InitScript
            || manner == Manner::Lingering
                && (self.had_daemon || now < self.invocation.1 + DAEMON_AGE * 2)
    }

    /// Notes whether an active unit has a process. Returns whether its daemon has died, which systemd does not show.
    pub(super) fn has_lost_daemon(&mut self, manner: Manner, has_process: bool, now: Time) -> bool {
        self.had_daemon |= has_process && now >= self.invocation.1 + DAEMON_AGE;
        !has_process && (self.had_daemon || manner == Manner::InitScript)
    }

    /// The exit code of the service, if the state of this unit ends it. The start of the service must be over.
    pub(super) fn end(&self, duty: Duty, state: &UnitState, has_started: bool) -> Option<u8> {
        if !state.is_down() || state.has_job() {
            return None;
        }
        if let Some(code) = state.failure() {
            return (duty.is_needed || self.was_active).then_some(code);
        }
        let ends = match duty.manner {
            _ if duty.is_alone => true,
            Manner::Step => false,
            _ if duty.is_named => true,
            Manner::OnDemand => false,
            Manner::Foreground => self.was_active && !state.has_finished(),
            // One that was never active was skipped, by a condition of its own.
            Manner::Daemon | Manner::InitScript | Manner::Lingering => self.was_active,
        };
        ends.then_some((!has_started && !self.was_active).into())
    }

    /// The time of its latest automatic restart within [`PERIOD`].
    pub(super) fn last_restart(&self) -> Option<Time> {
        self.recent.last().copied()
    }

    pub(super) fn keeps_failing(&self) -> bool {
        self.recent.len() >= RESTARTS_MAX
    }
}

#[cfg(test)]
mod tests {
    use pickbox_base::systemd::UnitProperties;
    use proptest::prelude::*;

    use super::*;

    fn state(lines: &str, restarts: u32) -> UnitState {
        UnitState(UnitProperties(format!("{lines}\nNRestarts={restarts}")))
    }

    const WAITING: &str =
        "SubState=auto-restart\nResult=exit-code\nExecMainCode=1\nExecMainStatus=7";
    const RUNNING: &str = "ActiveState=active\nResult=success";

    #[test]
    fn a_part_ends_the_service_only_if_it_dies_or_cannot_start() {
        const FAILED: &str = "ActiveState=failed\nResult=signal\nExecMainCode=2\nExecMainStatus=9";
        const FINISHED: &str = "ActiveState=inactive\nExecMainCode=1\nExecMainStatus=0";
        for (manner, is_needed, was_active, last, end) in [
            (Manner::Daemon, false, true, FAILED, Some(137)),
            (Manner::Daemon, true, false, FAILED, Some(137)),
            (Manner::Daemon, false, false, FAILED, None),
            (Manner::Daemon, true, true, FINISHED, Some(0)),
            (Manner::Daemon, true, false, "ActiveState=inactive", None),
            (Manner::Daemon, true, true, "ActiveState=inactive\nJob=7", None),
            (Manner::Foreground, true, true, FINISHED, None),
            (Manner::Foreground, true, true, "ActiveState=inactive\nExecMainCode=2", Some(0)),
            (Manner::OnDemand, true, true, FINISHED, None),
            (Manner::Step, true, false, FINISHED, None),
        ] {
            let duty = Duty { manner, is_named: false, is_needed, is_alone: false };
            let course = Course { was_active, ..Course::default() };
            assert_eq!(course.end(duty, &state(last, 0), true), end, "{duty:?} {last}");
        }
    }

    #[test]
    fn a_lingering_unit_dies_with_its_daemon_but_not_with_a_helper() {
        for (lived, has_died) in [(DAEMON_AGE / 2, false), (DAEMON_AGE, true)] {
            let mut course = Course::default();
            course.note(&state("ActiveState=active\nInvocationID=a", 0), Time::ZERO);
            assert!(!course.has_lost_daemon(Manner::Lingering, true, lived));
            assert_eq!(course.has_lost_daemon(Manner::Lingering, false, lived), has_died);
            course.note(&state("ActiveState=active\nInvocationID=b", 0), lived);
            assert!(!course.has_lost_daemon(Manner::Lingering, false, lived));
            assert!(course.has_lost_daemon(Manner::InitScript, false, lived));
        }
    }

    proptest! {
        #[test]
        fn each_crash_counts_once_and_three_in_a_minute_are_too_many(
            crashes in prop::collection::vec((0..70_u64, any::<bool>(), any::<bool>()), 1..12),
        ) {
            let (mut course, mut count, mut now, mut times) = (Course::default(), 0, Time::ZERO, Vec::new());
            for (number, (gap_s, is_wait_seen, is_restarted_by_hand)) in (1..).zip(crashes) {
                now += Duration::from_secs(gap_s);
                times.push(now);
                if is_wait_seen {
                    course.note(&state(WAITING, count), now);
                    prop_assert_eq!(course.progress, Progress { has_started: false, crashes: number, ..Progress::default() });
                }
                count += 1;
                course.note(&state(&format!("{WAITING}\nJob=7"), count), now);
                course.note(&state(RUNNING, count), now);
                if is_restarted_by_hand {
                    count = 0;
                    course.note(&state(RUNNING, count), now);
                }
                prop_assert_eq!(course.progress, Progress { has_started: true, crashes: number, ..Progress::default() });
                prop_assert!(course.failure == Some(7));
                let third_last = times.iter().rev().nth(2);
                prop_assert_eq!(course.keeps_failing(), third_last.is_some_and(|at| now < *at + PERIOD));
            }
        }
    }
}
