//! The placed tables as the database has them (docs/internals/format.md).

use std::sync::Arc;

use redb::{Table, TableDefinition, TableError, WriteTransaction};

pub(super) const ROWS: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("placed");
pub(super) const FILES: TableDefinition<'_, &[u8], u64> = TableDefinition::new("placed_files");

/// All placed tables, open for writing. `schema.rs` says what they hold.
pub(crate) struct StoredTables<'t> {
    pub(super) rows: Table<'t, u64, &'static [u8]>,
    pub(super) names: Table<'t, (u64, &'static [u8]), u64>,
    pub(super) files: Table<'t, &'static [u8], u64>,
    pub(super) inodes: Table<'t, u64, u64>,
    pub(super) nameless: Table<'t, u64, ()>,
}

self_cell::self_cell!(
    /// The tables with the transaction that they belong to.
    pub(crate) struct OpenPlaced {
        owner: Arc<WriteTransaction>,
        #[covariant]
        dependent: StoredTables,
    }
);

impl OpenPlaced {
    /// Opens the tables, or makes them.
    pub(crate) fn open(txn: Arc<WriteTransaction>) -> Result<Self, TableError> {
        Self::try_new(txn, |txn| {
            Ok(StoredTables {
                rows: txn.open_table(ROWS)?,
                names: txn.open_table(TableDefinition::new("placed_names"))?,
                files: txn.open_table(FILES)?,
                inodes: txn.open_table(TableDefinition::new("placed_inodes"))?,
                nameless: txn.open_table(TableDefinition::new("placed_nameless"))?,
            })
        })
    }
}
