//! The time that a directory shows on a host that copies it.
//!
//! Programs such as Dovecot and Python list a directory again only if its time differs from the one they saw. A file can
//! arrive after its directory has got the replicated time. The directory then gets that time plus a step of about a
//! microsecond: a time that it has never shown, and that `ls -t` sorts like the replicated one.

use crate::time::Time;

/// A step in nanoseconds. No clock tick is a multiple of it, so the kernel's own times are not taken for steps.
const STEP_NS: i128 = 1_001;
/// The most steps, which make 10 ms.
const STEPS_MAX: i128 = 10_000;
/// After a crash the steps so far are unknown. They continue somewhere in this range, which is below a clock tick.
const UNKNOWN_STEPS: std::ops::Range<i128> = 400..900;
const SECOND_NS: i128 = 1_000_000_000;

fn nanos(time: Time) -> i128 {
    i128::from(time.secs) * SECOND_NS + i128::from(time.nanos)
}

fn after(agreed: Time, steps: i128) -> Option<Time> {
    let sum = nanos(agreed) + steps * STEP_NS;
    let (secs, nanos) =
        (sum.div_euclid(SECOND_NS).try_into().ok()?, sum.rem_euclid(SECOND_NS).try_into().ok()?);
    (steps <= STEPS_MAX).then_some(Time { secs, nanos })
}

fn steps(shown: Time, agreed: Time) -> Option<i128> {
    let distance = nanos(shown) - nanos(agreed);
    Some(distance / STEP_NS)
        .filter(|steps| distance % STEP_NS == 0 && (0..=STEPS_MAX).contains(steps))
}

/// Whether a time on a disk is the replicated one, or some steps after it.
#[must_use]
pub fn stands_for(shown: Time, agreed: Time) -> bool {
    steps(shown, agreed).is_some()
}

/// The first time that stands for `agreed` and comes after all such times that were `shown`. `None` if the steps are
/// used up: the directory keeps the kernel's time then.
pub fn unshown(agreed: Time, shown: impl IntoIterator<Item = Time>) -> Option<Time> {
    let last = shown.into_iter().filter_map(|shown| steps(shown, agreed)).max();
    after(agreed, last.map_or(0, |steps| steps + 1))
}

/// What to take for the last time shown if that is unknown. `changed` is the time of the last change, so that two crashes
/// do not give the same result.
#[must_use]
pub fn presumably_shown(agreed: Time, changed: Time) -> Time {
    let scattered = (nanos(changed) / STEP_NS).rem_euclid(UNKNOWN_STEPS.end - UNKNOWN_STEPS.start);
    after(agreed, UNKNOWN_STEPS.start + scattered).unwrap_or(agreed)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn each_time_is_new_and_close(secs in -1_000i64..4_000_000_000, nanos in 0u32..1_000_000_000, changes in 1usize..50) {
            let (agreed, mut shown) = (Time { secs, nanos }, Vec::new());
            for _ in 0..changes {
                let next = unshown(agreed, shown.last().copied()).unwrap();
                prop_assert!(stands_for(next, agreed) && !shown.contains(&next));
                shown.push(next);
            }
            prop_assert_eq!(shown[0], agreed);
            prop_assert!(super::nanos(shown[changes - 1]) - super::nanos(agreed) < 100_000);
            prop_assert!(stands_for(presumably_shown(agreed, shown[changes - 1]), agreed));
            prop_assert_eq!(unshown(agreed, after(agreed, STEPS_MAX)), None);
        }
    }
}
