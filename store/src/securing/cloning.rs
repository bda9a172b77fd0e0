//! Decides whether a file is cloned for a cut, on a disk with reflinks.
//!
//! A clone makes a short pause. But each block that the service writes while the clone exists moves to a new extent, and
//! the next clone takes time for each extent. So the clones of a database get slower with every cut. A clone also has no
//! pages in the cache, so it is read from the disk.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use pickbox_types::cuts::PAUSE_MAX_MS_DEFAULT;

use super::COMPARED_PER_COPIED;

/// The bytes that a pause compares in a microsecond, if they are cached.
const COMPARED_BYTES_PER_US: u64 = 4_000;
/// Comparing more than this would use up the default pause.
pub(crate) const COMPARED_BYTES_MAX: u64 = 3 << 30;

/// An *overrun* is a pause that ends at its limit. The default limit grows after two of them, so the third shows that
/// this has not helped.
const OVERRUNS_IN_A_ROW: u32 = 3;

/// What is done with a file in place of a clone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reading {
    /// It is compared with its former version, since it travels as a patch.
    Compare,
    /// It is copied whole.
    Copy,
}

impl Reading {
    /// The cost of reading a file in this way, as the bytes that could be compared in the same time.
    pub(crate) fn effort(self, size: u64) -> u64 {
        match self {
            Self::Compare => size,
            Self::Copy => size.saturating_mul(COMPARED_PER_COPIED),
        }
    }

    /// Whether reading a file of this size would have been quicker than a clone that took so much processor time.
    pub(crate) fn beats_clone(self, size: u64, clone_time: Duration) -> bool {
        Duration::from_micros(self.effort(size) / COMPARED_BYTES_PER_US) < clone_time
    }
}

/// What the choice for one file depends on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CloneFacts {
    pub(crate) has_reflinks: bool,
    pub(crate) reading: Reading,
    /// Whether its last clone was slower than reading it.
    pub(crate) is_fragmented: bool,
    /// Whether the service's patched files can be compared within a pause.
    pub(crate) can_compare_in_time: bool,
}

/// Whether a file is cloned, and why.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cloning {
    /// The disk cannot clone.
    Unsupported,
    /// A clone would be slower than reading the file, and would make the next one slower still.
    Fragmented,
    /// Comparing is quick enough, and stays so however long the service runs.
    Needless,
    /// The file would be copied whole, or comparing would make the pause too long.
    Preferred,
}

impl Cloning {
    pub(crate) fn choose(facts: CloneFacts) -> Self {
        if !facts.has_reflinks {
            Self::Unsupported
        } else if facts.is_fragmented {
            Self::Fragmented
        } else if facts.reading == Reading::Compare && facts.can_compare_in_time {
            Self::Needless
        } else {
            Self::Preferred
        }
    }
}

/// The pauses of a turn that have ended at their limit. They show whether comparing is too slow for this service.
///
/// A single long pause does not show that. A checkpoint or a busy host causes one too, and clones would make it worse.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Overruns {
    in_a_row: u32,
    call_for_clones: bool,
}

impl Overruns {
    /// Notes that a pause with this limit has ended. Once clones are called for they stay so, since the short pauses
    /// that follow are their result.
    pub(crate) fn paused(&mut self, has_overrun: bool, limit_ms: u64) {
        self.in_a_row = if has_overrun { self.in_a_row.saturating_add(1) } else { 0 };
        // A limit below the default was set by the admin and will not grow, so one overrun is enough.
        let is_limit_short = limit_ms < PAUSE_MAX_MS_DEFAULT;
        let has_growth_failed = self.in_a_row >= OVERRUNS_IN_A_ROW;
        self.call_for_clones |= has_overrun && (is_limit_short || has_growth_failed);
    }

    /// Whether clones are worth trying, for the rest of the turn.
    pub(crate) fn call_for_clones(self) -> bool {
        self.call_for_clones
    }
}

/// The inodes whose clones have proved slow. The jobs of a turn share it, because a job whose clone outlasts the pause
/// is cancelled, and nobody takes its result.
#[derive(Clone, Debug, Default)]
pub(crate) struct FragmentedFiles(Arc<Mutex<BTreeSet<u64>>>);

impl FragmentedFiles {
    pub(crate) fn contains(&self, ino: u64) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).contains(&ino)
    }

    pub(super) fn insert(&self, ino: u64) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).insert(ino);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// What XFS takes to clone one extent.
    const PER_EXTENT: Duration = Duration::from_micros(18);

    proptest! {
        #[test]
        fn no_pause_gets_much_longer_than_reading_the_file(
            size in 1_u64 << 20..1 << 35,
            is_patched: bool,
            can_compare_in_time: bool,
            first_extents in 1..200_000_u32,
            extents_per_cut in 0..500_u32,
        ) {
            let reading = if is_patched { Reading::Compare } else { Reading::Copy };
            let mut facts =
                CloneFacts { has_reflinks: true, reading, is_fragmented: false, can_compare_in_time };
            let mut extents = first_extents;
            let mut slow_clones = 0;
            for _ in 0..2_000 {
                if Cloning::choose(facts) == Cloning::Preferred {
                    facts.is_fragmented = reading.beats_clone(size, PER_EXTENT * extents);
                    slow_clones += u32::from(facts.is_fragmented);
                    extents += extents_per_cut;
                }
            }
            prop_assert!(slow_clones <= 1);
            if is_patched && can_compare_in_time {
                prop_assert_eq!(extents, first_extents, "a service of the usual size was fragmented");
            }
        }
    }

    #[test]
    fn a_file_that_is_too_large_to_compare_is_cloned_while_that_is_quicker() {
        let facts = CloneFacts {
            has_reflinks: true,
            reading: Reading::Compare,
            is_fragmented: false,
            can_compare_in_time: false,
        };
        assert_eq!(Cloning::choose(facts), Cloning::Preferred);
        assert!(!Reading::Compare.beats_clone(20 << 30, PER_EXTENT * 100_000));
        assert!(Reading::Compare.beats_clone(430 << 20, PER_EXTENT * 18_000));
    }

    #[test]
    fn clones_are_tried_only_if_a_longer_pause_is_no_way_out() {
        let after = |limit_ms, pauses: &[bool]| {
            let mut overruns = Overruns::default();
            for has_overrun in pauses {
                overruns.paused(*has_overrun, limit_ms);
            }
            overruns.call_for_clones()
        };
        assert!(!after(PAUSE_MAX_MS_DEFAULT, &[true, true, false, true, true, false]));
        assert!(after(PAUSE_MAX_MS_DEFAULT, &[true, true, true, false]));
        assert!(!after(200, &[false]));
        assert!(after(200, &[true, false]));
    }
}
