//! The counts and sample paths that `status` shows of each hold (changes that await a person's approval).
//!
//! A hold can have very many rows and last for days. So its summary is updated as each row enters or leaves, and a
//! status costs the same with any hold.

use std::collections::{BTreeMap, BTreeSet};

use foldhash::HashMap;

use crate::placed::LocalId;

/// Paths that a status names of a hold.
const SAMPLE_MAX: usize = 5;

/// What a summary knows of one row.
#[derive(Clone, Debug)]
pub(super) struct HeldRow {
    pub(super) hold: u32,
    pub(super) is_directory: bool,
    pub(super) is_overwritten: bool,
    /// Its path; `None` for a directory, unless its rename is held. Clients tell such a rename from a deletion by that.
    /// So the sample of any other hold has only files.
    pub(super) path: Option<Box<[u8]>>,
}

/// What a status says about one hold.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct HoldSummary {
    pub(super) files: u64,
    pub(super) directories: u64,
    pub(super) overwritten: u64,
    /// All rows that may be in the sample, since any of those shown may leave the hold.
    by_path: BTreeSet<(Box<[u8]>, LocalId)>,
}

impl HoldSummary {
    /// Some of its rows. The first and the last in the order of paths come first, so that a client can tell which
    /// directory holds them all.
    pub(super) fn sample(&self) -> Vec<LocalId> {
        let mut rows = self.by_path.iter().map(|(_, id)| *id);
        let ends = [rows.next(), rows.next_back()];
        ends.into_iter().flatten().chain(rows).take(SAMPLE_MAX).collect()
    }

    fn count_of(&mut self, row: &HeldRow) -> &mut u64 {
        if row.is_directory { &mut self.directories } else { &mut self.files }
    }
}

/// The summaries of all holds that have rows.
#[derive(Debug, Default)]
pub(super) struct HoldSummaries {
    holds: BTreeMap<u32, HoldSummary>,
    /// What each row has added to its summary, so that exactly this can be taken off again.
    rows: HashMap<LocalId, HeldRow>,
}

impl HoldSummaries {
    pub(super) fn get(&self, hold: u32) -> Option<&HoldSummary> {
        self.holds.get(&hold)
    }

    /// Replaces what is known of a row. It is `None` if the row is in no hold.
    pub(super) fn set(&mut self, id: LocalId, row: Option<HeldRow>) {
        self.remove(id);
        let Some(row) = row else { return };
        let summary = self.holds.entry(row.hold).or_default();
        *summary.count_of(&row) += 1;
        summary.overwritten += u64::from(row.is_overwritten);
        if let Some(path) = &row.path {
            summary.by_path.insert((path.clone(), id));
        }
        self.rows.insert(id, row);
    }

    fn remove(&mut self, id: LocalId) {
        let Some(row) = self.rows.remove(&id) else { return };
        let Some(summary) = self.holds.get_mut(&row.hold) else { return };
        *summary.count_of(&row) -= 1;
        summary.overwritten -= u64::from(row.is_overwritten);
        if let Some(path) = row.path {
            summary.by_path.remove(&(path, id));
        }
        // The hold has ended with its last row. Its number is never used again, so the summary would stay for ever.
        if summary.files + summary.directories == 0 {
            self.holds.remove(&row.hold);
        }
        // Gives back the memory of a large hold.
        if self.rows.is_empty() {
            self.rows.shrink_to_fit();
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn any_row() -> impl Strategy<Value = HeldRow> {
        let path = prop::option::of(prop::collection::vec(0..3_u8, 1..3));
        (1..3_u32, any::<bool>(), any::<bool>(), path).prop_map(
            |(hold, is_directory, is_overwritten, path)| HeldRow {
                hold,
                is_directory,
                is_overwritten,
                path: path.map(Into::into),
            },
        )
    }

    proptest! {
        #[test]
        fn a_summary_depends_only_on_the_present_rows(
            changes in prop::collection::vec((0..8_u64, prop::option::of(any_row())), 0..60),
        ) {
            let mut followed = HoldSummaries::default();
            let mut present = BTreeMap::new();
            for (id, row) in changes {
                followed.set(LocalId::new(id), row.clone());
                present.insert(LocalId::new(id), row);
            }
            let mut fresh = HoldSummaries::default();
            for (id, row) in present {
                fresh.set(id, row);
            }
            prop_assert_eq!(followed.holds, fresh.holds);
        }
    }
}
