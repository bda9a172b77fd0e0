//! When the changes of a service were made, by the entries that have them.
//!
//! A host knows up to which entry its folder is complete. The timeline turns that into an age: how old is the oldest
//! change after that entry? It has a bounded size, so it merges neighbours. It errs only towards older, so that a lag
//! is never reported as smaller than it is.

use pickbox_types::service_lag::CommitAge;

/// The most marks of one service. The older they are, the more entries they stand for.
const MARKS_MAX: usize = 128;
/// Errors are weighed relative to the age. Younger marks count as this old, or they would use up all the room.
const RECENT_MS: u64 = 10_000;
/// Ages above this need only a quarter of the precision, which leaves more marks for the recent minutes.
const OLD_MS: u64 = 600_000;

/// The entries after the previous mark, up to `index`, have no change from before `made_ms`.
#[derive(Clone, Copy, Debug)]
struct Mark {
    index: u64,
    made_ms: u64,
}

/// Marks with rising indices and times. Times are in milliseconds of this run.
#[derive(Clone, Debug, Default)]
pub(super) struct Timeline(Vec<Mark>);

impl Timeline {
    /// Notes that the newest entry has a change that was made at `made_ms`.
    pub(super) fn note(&mut self, index: u64, made_ms: u64, now_ms: u64) {
        // A host that lacks an earlier entry lacks this one too. So if this change is older, it decides for those as
        // well.
        while self.0.pop_if(|last| last.made_ms >= made_ms).is_some() {}
        // Otherwise this entry has a mark with an older change already.
        if self.0.last().is_none_or(|last| last.index < index) {
            self.0.push(Mark { index, made_ms });
        }
        self.thin(MARKS_MAX, now_ms);
    }

    /// When the oldest change was made that came after an entry.
    pub(super) fn made_after(&self, index: u64) -> Option<u64> {
        self.0.iter().find(|mark| mark.index > index).map(|mark| mark.made_ms)
    }

    /// The marks as ages, at most `most` of them.
    pub(super) fn ages(&self, most: usize, now_ms: u64) -> Vec<CommitAge> {
        let mut thinned = self.clone();
        thinned.thin(most, now_ms);
        let age = |mark: &Mark| CommitAge {
            index: mark.index,
            age_ms: now_ms.saturating_sub(mark.made_ms),
        };
        thinned.0.iter().map(age).collect()
    }

    /// Joins the neighbours whose ages differ least. A change may seem older afterwards, but never younger.
    fn thin(&mut self, most: usize, now_ms: u64) {
        // By how much the later mark would become too old, relative to its age.
        let error = |(earlier, later): (&Mark, &Mark)| {
            let age_ms = now_ms.saturating_sub(later.made_ms);
            let scale_ms = if age_ms > OLD_MS { 4 * age_ms } else { age_ms.max(RECENT_MS) };
            (later.made_ms - earlier.made_ms).saturating_mul(RECENT_MS) / scale_ms
        };
        while self.0.len() > most
            && let Some((_, at)) =
                self.0.iter().zip(self.0.iter().skip(1)).map(error).zip(0..).min()
        {
            let earlier = self.0.remove(at);
            // The joined mark has the later index and the earlier time.
            if let Some(later) = self.0.get_mut(at) {
                later.made_ms = earlier.made_ms;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn no_change_seems_younger_than_it_is(steps in prop::collection::vec((0..9_000_u64, 0..5_000_u64), 1..300)) {
            let (mut timeline, mut now_ms, mut made) = (Timeline::default(), 5_000, Vec::new());
            for ((pause_ms, delay_ms), index) in steps.into_iter().zip(1..) {
                now_ms += pause_ms;
                made.push(now_ms - delay_ms);
                timeline.note(index, now_ms - delay_ms, now_ms);
            }
            prop_assert!(timeline.0.len() <= MARKS_MAX);
            for (at, shown) in (0..=made.len()).zip(0..) {
                let (told, exact) = (timeline.made_after(shown), made[at..].iter().min().copied());
                prop_assert!(told == exact || made.len() > MARKS_MAX && told.is_some() && told < exact);
            }
        }
    }

    #[test]
    fn ages_of_minutes_stay_close_after_busy_hours() {
        let mut timeline = Timeline::default();
        (1..=20_000).for_each(|second| timeline.note(second, second * 1_000, second * 1_000));
        for age in 0..600 {
            let told = 20_000 - timeline.made_after(19_999 - age).unwrap() / 1_000;
            assert!((age..=age + age / 6).contains(&told), "{told} for {age}");
        }
    }
}
