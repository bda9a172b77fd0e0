//! The rows that wait for the name service. A local file cannot be sent before the names of its owner and of the
//! accounts in its ACL are known. The rows are grouped by look-up, so that one answer releases all of them.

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

    /// Ends the wait of a row. A look-up that no row waits for is not repeated any more. A row waits for one look-up at
    /// a time; all are searched only because there is no index by row.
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

    /// Removes the rows whose look-up has an answer. `look_up` caches a failure, and asks the name service again only
    /// after a pause.
    pub(super) fn take_answered(&mut self, accounts: &mut Accounts) -> Vec<LocalId> {
        let answered = self.0.extract_if(.., |query, (last, _)| {
            match accounts.look_up(query) {
                Ok(_) => true,
                Err(unknown) => {
                    // The status shows the latest error.
                    *last = unknown;
                    false
                }
            }
        });
        answered.flat_map(|(_, (_, rows))| rows).collect()
    }
}
