//! Histograms of durations, cheap enough to record every edit.

use std::time::Duration;

/// The upper bounds of the buckets; one more bucket holds longer durations. Fine in the range of
/// local disks and networks, coarse where people wait.
pub const BOUNDS: [Duration; 18] = [
    Duration::from_micros(100),
    Duration::from_micros(250),
    Duration::from_micros(500),
    Duration::from_millis(1),
    Duration::from_micros(2_500),
    Duration::from_millis(5),
    Duration::from_millis(10),
    Duration::from_millis(25),
    Duration::from_millis(50),
    Duration::from_millis(100),
    Duration::from_millis(250),
    Duration::from_millis(500),
    Duration::from_secs(1),
    Duration::from_millis(2_500),
    Duration::from_secs(5),
    Duration::from_secs(10),
    Duration::from_secs(30),
    Duration::from_mins(1),
];

/// Counts of durations by size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Histogram {
    counts: [u64; BOUNDS.len() + 1],
    sum: Duration,
}

impl Histogram {
    /// Records a duration.
    pub fn record(&mut self, took: Duration) {
        let at = BOUNDS.partition_point(|bound| *bound < took);
        if let Some(count) = self.counts.get_mut(at) {
            *count += 1;
        }
        self.sum = self.sum.saturating_add(took);
    }

    /// The counts of the buckets of [`BOUNDS`], and of the one for longer durations.
    #[must_use]
    pub fn counts(&self) -> &[u64] {
        &self.counts
    }

    /// The sum of all durations.
    #[must_use]
    pub fn sum(&self) -> Duration {
        self.sum
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_counts_where_it_fits() {
        assert!(BOUNDS.is_sorted());
        let mut histogram = Histogram::default();
        for bound in BOUNDS {
            histogram.record(bound);
        }
        histogram.record(Duration::ZERO);
        histogram.record(Duration::from_nanos(100_001));
        histogram.record(Duration::from_hours(1));
        let mut wanted = [1; BOUNDS.len() + 1];
        (wanted[0], wanted[1]) = (2, 2);
        assert_eq!(histogram.counts(), wanted);
        assert!(histogram.sum() > Duration::from_hours(1));
    }
}
