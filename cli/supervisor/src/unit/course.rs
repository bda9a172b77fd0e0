//! Follows the states of a unit through one start, and decides when it has failed too often.

use std::time::Duration;

use super::state::UnitState;
use crate::machine::{Progress, Time};

/// So many automatic restarts within [`PERIOD`] end a turn. With `Restart=`, systemd might go on for ever.
pub(super) const RESTARTS_MAX: usize = 3;
pub(super) const PERIOD: Duration = Duration::from_mins(1);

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
}

impl Course {
    /// Begins with the state before the start.
    pub(super) fn after(state: &UnitState) -> Self {
        Self { restarts: state.restarts(), ..Self::default() }
    }

    pub(super) fn note(&mut self, state: &UnitState, now: Time) {
        let new = state.restarts().saturating_sub(self.restarts);
        self.restarts = state.restarts();
        self.recent.retain(|at| now < *at + PERIOD);
        self.recent.extend((0..new).take(RESTARTS_MAX).map(|_| now));
        self.failure = state.failure().or(self.failure);
        self.was_active |= state.is_active();
        self.progress = Progress {
            has_started: state.is_active(),
            crashes: self.progress.crashes.saturating_add(new),
        };
    }

    pub(super) fn keeps_failing(&self) -> bool {
        self.recent.len() >= RESTARTS_MAX
    }
}

#[cfg(test)]
mod tests {
    use pickbox_host::systemd::UnitProperties;
    use proptest::prelude::*;

    use super::*;

    fn state(lines: &str, restarts: u32) -> UnitState {
        UnitState(UnitProperties(format!("{lines}\nNRestarts={restarts}")))
    }

    const WAITING: &str =
        "SubState=auto-restart\nResult=exit-code\nExecMainCode=1\nExecMainStatus=7";
    const RUNNING: &str = "ActiveState=active\nResult=success";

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
                    prop_assert_eq!(course.progress, Progress { has_started: false, crashes: number });
                }
                count += 1;
                course.note(&state(RUNNING, count), now);
                if is_restarted_by_hand {
                    count = 0;
                    course.note(&state(RUNNING, count), now);
                }
                prop_assert_eq!(course.progress, Progress { has_started: true, crashes: number });
                prop_assert!(!is_wait_seen || course.failure == Some(7));
                let third_last = times.iter().rev().nth(2);
                prop_assert_eq!(course.keeps_failing(), third_last.is_some_and(|at| now < *at + PERIOD));
            }
        }
    }
}
