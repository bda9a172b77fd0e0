//! The rows that wait for the name service. `unnamed_rows.rs` says why they do.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_fs::{AccountQuery, AccountUnknown, Accounts};

use crate::placed::LocalId;

/// The rows that wait, by the look-up that they wait for, with its last result.
#[derive(Debug, Default)]
pub(in crate::engine) struct UnnamedRows(
    BTreeMap<AccountQuery, (AccountUnknown, BTreeSet<LocalId>)>,
);

impl UnnamedRows {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(in crate::engine) fn remove(&mut self, id: LocalId) {
        self.0.retain(|_, (_, rows)| {
            rows.remove(&id);
            !rows.is_empty()
        });
    }

    /// The look-up that a row waits for.
    pub(in crate::engine) fn awaited_by(&self, id: LocalId) -> Option<&AccountUnknown> {
        self.0.values().find(|(_, rows)| rows.contains(&id)).map(|(unknown, _)| unknown)
    }

    pub(super) fn insert(&mut self, id: LocalId, unknown: AccountUnknown) {
        self.0.entry(unknown.query.clone()).or_insert((unknown, BTreeSet::new())).1.insert(id);
    }

    /// Repeats the look-ups that are due, and removes the rows whose look-up has an answer.
    pub(super) fn take_answered(&mut self, accounts: &mut Accounts) -> Vec<LocalId> {
        let answered = self.0.extract_if(.., |query, (last, _)| {
            accounts.look_up(query).map_err(|unknown| *last = unknown).is_ok()
        });
        answered.flat_map(|(_, (_, rows))| rows).collect()
    }
}
