//! Finds the paths with the most replicated bytes in the last hour, for the status. An exact count of each path would
//! need memory without a bound.
//!
//! This is a sketch of bounded size, "space saving" (Metwally, Agrawal, El Abbadi, 2005). When it is full, the half
//! with the lowest counts is dropped, and new paths begin with the highest of these counts as their possible error. A
//! path with more than 1/128 of all bytes is certainly in the sketch. The hour slides: the previous hour counts by the
//! part of it that is less than sixty minutes ago.

use foldhash::HashMap;
use pickbox_types::name::RelPath;

/// Most paths with a count.
const PATHS_MAX: usize = 256;
/// Most paths in the result.
const NAMED_MAX: usize = 5;
const HOUR_MS: u64 = 3_600_000;

/// The bytes of one path.
#[derive(Clone, Copy, Debug, Default)]
struct Count {
    /// In this hour, with the error.
    now: u64,
    /// In the previous hour, with the error.
    before: u64,
    /// The part of each that may belong to other paths.
    error_now: u64,
    error_before: u64,
}

impl Count {
    fn sum(&self) -> u64 {
        self.now.saturating_add(self.before)
    }
}

/// The busiest paths.
#[derive(Debug, Default)]
pub(in crate::engine) struct Busiest {
    hour: u64,
    /// The highest count that was dropped last. A path that is not in the sketch may have had up to this.
    dropped: Count,
    counts: HashMap<RelPath, Count>,
}

impl Busiest {
    /// Counts bytes that were replicated for a path.
    pub(in crate::engine) fn add(&mut self, path: &RelPath, bytes: u64, now_ms: u64) {
        self.turn_to(now_ms / HOUR_MS);
        if let Some(count) = self.counts.get_mut(path) {
            count.now = count.now.saturating_add(bytes);
            return;
        }
        if self.counts.len() >= PATHS_MAX {
            self.drop_lower_half();
        }
        // The path may have been dropped before. It begins with what it may have had, or a busy path that comes in
        // small pieces could be dropped again each time. That part is noted as its error, and is not reported.
        let Count { now, before, .. } = self.dropped;
        let count =
            Count { now: now.saturating_add(bytes), before, error_now: now, error_before: before };
        self.counts.insert(path.clone(), count);
    }

    /// Makes room for many new paths at once, so that not each of them costs a search. Equal counts are ordered by
    /// path, which makes the result independent of the order of the hash map.
    fn drop_lower_half(&mut self) {
        let mut all: Vec<_> = self.counts.drain().collect();
        let (_, (_, highest), _) = all
            .select_nth_unstable_by(PATHS_MAX / 2 - 1, |(a, less), (b, more)| {
                (less.sum(), a).cmp(&(more.sum(), b))
            });
        self.dropped = *highest;
        self.counts.extend(all.drain(PATHS_MAX / 2..));
    }

    /// Moves on to this hour. The counts of the hour before it are kept, and older ones are forgotten.
    fn turn_to(&mut self, hour: u64) {
        match hour.saturating_sub(self.hour) {
            0 => return,
            1 => {
                for count in self.counts.values_mut().chain([&mut self.dropped]) {
                    let Count { now, error_now, .. } = *count;
                    *count = Count { before: now, error_before: error_now, ..Count::default() };
                }
                // A path without bytes in the hour that has ended would only take up a place.
                self.counts.retain(|_, count| count.before > 0);
            }
            _ => *self = Self::default(),
        }
        self.hour = hour;
    }

    /// The paths with the most bytes in the last hour, in descending order, each with a lower bound of its bytes.
    pub(in crate::engine) fn top(&mut self, now_ms: u64) -> Vec<(RelPath, u64)> {
        self.turn_to(now_ms / HOUR_MS);
        let left_ms = u128::from(HOUR_MS - now_ms % HOUR_MS);
        let mut all: Vec<(RelPath, u64)> = Vec::new();
        for (path, count) in &self.counts {
            let before = count.before.saturating_sub(count.error_before);
            let before = u128::from(before) * left_ms / u128::from(HOUR_MS);
            let now = count.now.saturating_sub(count.error_now);
            let bytes = now.saturating_add(u64::try_from(before).unwrap_or(u64::MAX));
            // A path whose bytes have slid out of the hour is not named as busy.
            if bytes > 0 {
                all.push((path.clone(), bytes));
            }
        }
        all.sort_by(|(a, more), (b, less)| (less, a).cmp(&(more, b)));
        all.truncate(NAMED_MAX);
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rel(path: &str) -> RelPath {
        RelPath::new(path.as_bytes()).unwrap()
    }

    #[test]
    fn the_five_with_the_most_bytes_are_named_among_very_many() {
        let mut busiest = Busiest::default();
        for round in 0..100u64 {
            for n in 0..100 {
                busiest.add(&rel(&format!("once{round}-{n}")), 10, round);
            }
            for n in 0..6u64 {
                busiest.add(&rel(&format!("busy{n}")), 1_000 + n, round);
            }
            assert!(busiest.counts.len() <= PATHS_MAX);
        }
        let top = busiest.top(100);
        let names: Vec<_> = top.iter().map(|(path, _)| path.to_string()).collect();
        assert_eq!(names, ["busy5", "busy4", "busy3", "busy2", "busy1"]);
        // At least so many, and no more than there were.
        assert!((90_000..=100_500).contains(&top[0].1), "{top:?}");
    }

    #[test]
    fn an_hour_ago_is_forgotten() {
        let mut busiest = Busiest::default();
        busiest.add(&rel("f"), 1_000, 0);
        assert_eq!(busiest.top(HOUR_MS - 1), [(rel("f"), 1_000)]);
        assert_eq!(busiest.top(HOUR_MS + HOUR_MS / 4), [(rel("f"), 750)]);
        assert_eq!(busiest.top(2 * HOUR_MS), []);
        busiest.add(&rel("g"), 7, 5 * HOUR_MS);
        assert_eq!(busiest.top(5 * HOUR_MS), [(rel("g"), 7)]);
    }
}
