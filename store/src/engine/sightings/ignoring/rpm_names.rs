//! Tells the work files of rpm from other files with such names, such as `report;20270104`, by how long they last.
//!
//! While rpm unpacks a package, it makes one file after the other, all with the same digits. Then it renames them. So a
//! name is replicated once no new one with its digits has appeared for a while.
//!
//! Work files must stay on their host: hosts that upgrade a package at once would rename and delete each other's. But a
//! user's file with such a name must not be ignored for ever.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_types::ignored::work_files::{RpmDigits, rpm_digits};
use pickbox_types::name::RelPath;

use crate::placed::LocalId;

/// How long no new name with the same digits must have appeared.
const QUIET_MS: u64 = 60_000;
/// The longest wait, for a program that keeps making such names.
const WAIT_MAX_MS: u64 = 30 * 60_000;
/// The time between two reviews.
const REVIEW_MS: u64 = 5_000;

/// An entry of the folder whose name may be that of a work file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) struct Candidate {
    /// When it was first noticed, in milliseconds of this run.
    pub(super) since_ms: u64,
    /// Its inode number. A later file with the same name begins a new wait.
    pub(super) ino: u64,
    /// The row of its directory, if that has one. It leads to the entry after a rename above it.
    pub(super) parent: Option<LocalId>,
}

/// The names of this host that look like work files of rpm, and that the cluster does not have.
#[derive(Debug, Default)]
pub(in crate::engine) struct RpmNames {
    /// The names that are ignored for now.
    waiting: BTreeMap<RelPath, Candidate>,
    /// Those that have outlasted any installation, and are no longer ignored. They are kept until they have a row, or
    /// the next look would begin a new wait.
    outlasted: BTreeSet<RelPath>,
    /// The earliest time of the next review. Each one goes through all names, so it is not made in every pass.
    review_ms: u64,
}

impl RpmNames {
    pub(super) fn is_waiting(&self, path: &RelPath) -> bool {
        self.waiting.contains_key(path)
    }

    pub(super) fn has_outlasted(&self, path: &RelPath) -> bool {
        self.outlasted.contains(path)
    }

    pub(super) fn wait_for(&mut self, path: RelPath, candidate: Candidate) {
        self.waiting.insert(path, candidate);
    }

    pub(super) fn note_outlasted(&mut self, path: RelPath) {
        self.outlasted.insert(path);
    }

    /// Whether a review is due. If so, the next one is not for a while.
    pub(super) fn begin_review(&mut self, now_ms: u64) -> bool {
        let has_names = !self.waiting.is_empty() || !self.outlasted.is_empty();
        let is_due = has_names && now_ms >= self.review_ms;
        if is_due {
            self.review_ms = now_ms + REVIEW_MS;
        }
        is_due
    }

    /// Takes the names that have outlasted any installation. The caller gives back those that have no row yet.
    pub(super) fn take_outlasted(&mut self) -> BTreeSet<RelPath> {
        std::mem::take(&mut self.outlasted)
    }

    /// Takes the names whose wait is over.
    pub(super) fn take_due(&mut self, now_ms: u64) -> Vec<(RelPath, Candidate)> {
        // The first file of a large package waits until the last is unpacked. So the quiet time counts from the newest
        // name with the same digits, and other installations do not prolong it.
        let mut newest_ms = BTreeMap::<Option<RpmDigits>, u64>::new();
        for (path, candidate) in &self.waiting {
            let newest = newest_ms.entry(rpm_digits(path.as_bytes())).or_default();
            *newest = candidate.since_ms.max(*newest);
        }
        let is_due = |path: &RelPath, candidate: &mut Candidate| {
            let newest = newest_ms.get(&rpm_digits(path.as_bytes())).copied().unwrap_or_default();
            now_ms >= (newest + QUIET_MS).min(candidate.since_ms + WAIT_MAX_MS)
        };
        self.waiting.extract_if(.., is_due).collect()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_name_waits_for_its_own_installation_only(
            gaps in prop::collection::vec(0..QUIET_MS, 1..80),
        ) {
            let path = |text: String| RelPath::new(text).unwrap();
            let candidate = |since_ms| Candidate { since_ms, ino: 1, parent: None };
            let mut names = RpmNames::default();
            names.wait_for(path("report;20270104".to_owned()), candidate(0));
            names.wait_for(path("first;6779a1f0".to_owned()), candidate(0));
            let mut now_ms = 0;
            for (number, gap) in gaps.into_iter().enumerate() {
                now_ms += gap;
                names.wait_for(path(format!("{number};6779a1f0")), candidate(now_ms));
                for (due, it) in names.take_due(now_ms) {
                    let is_of_rpm = due.as_bytes().ends_with(b"6779a1f0");
                    let least_ms = if is_of_rpm { WAIT_MAX_MS } else { QUIET_MS };
                    prop_assert!(now_ms >= it.since_ms + least_ms);
                }
                let is_waiting = names.is_waiting(&path("report;20270104".to_owned()));
                prop_assert_eq!(is_waiting, now_ms < QUIET_MS);
            }
            names.take_due(now_ms + QUIET_MS);
            prop_assert!(names.waiting.is_empty());
        }
    }
}
