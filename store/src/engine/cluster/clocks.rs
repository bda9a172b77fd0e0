//! Compares the wall clocks of the members. They are part of the nodes' status, which is requested when a client looks
//! or versions are about to be removed.
//!
//! Clocks order no changes, but old versions are removed by their age. So a clock that is far off causes an alarm, and
//! while its node leads, no versions are removed by age: a clock that is a month ahead would remove them all.

use pickbox_raft_core::ids::NodeId;
use pickbox_types::alarm::Alarm;
use pickbox_types::problem_kind::ProblemKind;
use pickbox_types::requests::PeerReport;

use crate::engine::outbound::wall_clock::wall_ms;
use crate::engine::state::Engine;

const MINUTE_MS: u64 = 60_000;
/// Clocks that differ by no more than this are good enough for people who compare times.
const APART_MS: u64 = MINUTE_MS;
/// A clock that differs from those of a majority by no more than this may decide what is thirty days old.
const TRUSTED_MS: u64 = 24 * 60 * MINUTE_MS;

/// A member, and the difference of its clock from this node's in milliseconds, if it is known.
type Offset = (NodeId, Option<i64>);

/// Whether most members have about the same time as this node. `others` are all members but this one. One whose clock
/// is unknown does not count as agreeing. So a node that hears no majority is not trusted, and a lone node always is.
fn is_trusted(others: &[Offset]) -> bool {
    let agrees =
        |(_, apart): &&Offset| apart.is_some_and(|apart| apart.unsigned_abs() <= TRUSTED_MS);
    let agreeing = 1 + others.iter().filter(agrees).count();
    agreeing * 2 > others.len() + 1
}

/// The members whose clocks differ from the majority of the known ones, with the differences. If no majority agrees,
/// nobody can tell which clock is right, and all are returned.
fn off(clocks: &[(NodeId, i64)]) -> Vec<(NodeId, i64)> {
    let is_near = |one: i64, other: i64| one.abs_diff(other) <= APART_MS;
    let with = |one: i64| clocks.iter().filter(|(_, other)| is_near(one, *other)).count();
    // The clock with the most clocks near it; the first one of several.
    let right = clocks.iter().map(|(_, one)| *one).rev().max_by_key(|one| with(*one));
    let Some(right) = right.filter(|one| with(*one) * 2 > clocks.len()) else {
        // This test is only defensive: without a majority, some clocks are always apart, unless the list is empty.
        let apart =
            clocks.iter().any(|(_, one)| !clocks.iter().all(|(_, other)| is_near(*one, *other)));
        return if apart { clocks.to_vec() } else { Vec::new() };
    };
    let far = clocks.iter().filter(|(_, one)| !is_near(*one, right));
    far.map(|(id, one)| (*id, one.saturating_sub(right))).collect()
}

/// A duration in words.
fn words(ms: u64) -> String {
    // Rounded, because the reported time is some milliseconds old.
    let (number, unit) = match ms.saturating_add(MINUTE_MS / 2) / MINUTE_MS {
        minutes @ 0..120 => (minutes, "minute"),
        minutes @ 120..2_880 => ((minutes + 30) / 60, "hour"),
        minutes => ((minutes + 720) / 1_440, "day"),
    };
    format!("{number} {unit}{}", if number == 1 { "" } else { "s" })
}

impl Engine {
    /// The wall clock, in milliseconds since 1970.
    pub(in crate::engine) fn wall_now_ms(&self) -> u64 {
        let now = wall_ms(&self.disk.folder);
        #[cfg(test)]
        let now = now.saturating_add_signed(self.clock.ahead);
        now
    }

    /// The differences of the members' clocks from this node's.
    fn clocks_of(&self, others: &[PeerReport]) -> Vec<Offset> {
        let now = i64::try_from(self.wall_now_ms()).unwrap_or(i64::MAX);
        let apart = |other: &PeerReport| {
            let (age_ms, vitals) = other.vitals.as_ref()?;
            // Zero means that the node did not report its clock.
            let then = Some(vitals.wall_ms).filter(|told| *told > 0)?;
            // Its clock has gone on since the report.
            Some(i64::try_from(then.saturating_add(*age_ms)).ok()?.saturating_sub(now))
        };
        others.iter().map(|other| (other.id, apart(other))).collect()
    }

    /// Whether this node's clock may decide what is old.
    pub(in crate::engine) fn is_clock_trusted(&self, others: &[PeerReport]) -> bool {
        is_trusted(&self.clocks_of(others))
    }

    /// The alarms about clocks that are off.
    pub(in crate::engine) fn clock_alarms(&self, others: &[PeerReport]) -> Vec<Alarm> {
        let told = self.clocks_of(others).into_iter();
        let mut clocks = vec![(self.me, 0)];
        clocks.extend(told.filter_map(|(id, apart)| Some((id, apart?))));
        let off = off(&clocks);
        // No majority agrees, so no single host can be named. The text gives the distance between the earliest and the
        // latest clock, which is the same on every host.
        if off.len() == clocks.len() {
            let earliest = off.iter().map(|(_, ms)| *ms).min().unwrap_or_default();
            let far = off.iter().map(|(_, ms)| ms.abs_diff(earliest)).max().unwrap_or_default();
            let text = format!(
                "the clocks of the hosts are {} apart: correct them, and enable time \
                 synchronization on every host (`timedatectl set-ntp true`)",
                words(far)
            );
            return vec![Alarm::new(ProblemKind::ClocksDiffer, text)];
        }
        let alarm = |(id, ms): (NodeId, i64)| {
            let name = self.member_name(id);
            let which = if ms > 0 { "ahead" } else { "behind" };
            let text = format!(
                "the clock of {name} is {} {which}: correct it, and enable time synchronization \
                 there (`timedatectl set-ntp true`)",
                words(ms.unsigned_abs())
            );
            Alarm { member: Some(name), ..Alarm::new(ProblemKind::Clock, text) }
        };
        off.into_iter().map(alarm).collect()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const DAY_MS: i64 = 86_400_000;

    proptest! {
        /// While most clocks are right, exactly the others are named, and their nodes remove no versions.
        #[test]
        fn who_is_off_is_named(
            right in prop::collection::vec(-10_000i64..10_000, 2..6),
            wrong in prop::collection::vec(2 * DAY_MS..40 * DAY_MS, 0..2),
            ahead in any::<bool>(),
        ) {
            prop_assume!(wrong.len() < right.len());
            let wrong = wrong.into_iter().map(|ms| if ahead { ms } else { -ms });
            let clocks: Vec<_> = (1..).map(NodeId::new).zip(right.iter().copied().chain(wrong)).collect();
            let named: Vec<_> = off(&clocks).into_iter().map(|(id, _)| id).collect();
            let (good, bad) = clocks.split_at(right.len());
            prop_assert_eq!(named, bad.iter().map(|(id, _)| *id).collect::<Vec<_>>());
            for (me, mine) in &clocks {
                let others = clocks.iter().filter(|(id, _)| id != me);
                let others: Vec<_> = others.map(|(id, one)| (*id, Some(one - mine))).collect();
                prop_assert_eq!(is_trusted(&others), good.iter().any(|(id, _)| id == me));
            }
        }
    }

    #[test]
    fn two_that_differ_are_both_named() {
        let [one, two] = [1, 2].map(NodeId::new);
        assert_eq!(off(&[(one, 0), (two, 10_000)]), []);
        assert_eq!(off(&[(one, 0), (two, 100_000)]).len(), 2);
        assert!(is_trusted(&[]), "a lone node has nobody to ask");
        assert!(!is_trusted(&[(two, None)]), "nobody said that it is right");
    }

    #[test]
    fn times_are_told_in_words() {
        assert_eq!(words(40 * 1_440 * MINUTE_MS - 7), "40 days");
        for (minutes, text) in
            [(1, "1 minute"), (90, "90 minutes"), (180, "3 hours"), (57_600, "40 days")]
        {
            assert_eq!(words(minutes * MINUTE_MS), text);
        }
    }
}
