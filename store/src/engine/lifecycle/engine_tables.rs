//! Two tables of the index in which the engine keeps its own values. They are local to this node, and no part of the
//! agreed state. What is written here is durable with the next checkpoint.

use pickbox_raft_core::ids::Index;
use redb::{ReadableTable, TableDefinition};

use crate::engine::fatal::Fatal;
use crate::index::{IndexDb, IndexError};

/// Single values, by their names.
const META: TableDefinition<&str, &[u8]> = TableDefinition::new("engine");

/// The changes that clients can watch, one row for those between two checkpoints, by their last entry.
const CHANGES: TableDefinition<u64, &[u8]> = TableDefinition::new("changes");

/// Stores a value.
pub(in crate::engine) fn set_meta_of(
    index: &IndexDb,
    key: &str,
    value: &[u8],
) -> Result<(), Fatal> {
    let set = || -> Result<(), IndexError> {
        index.tables()?.open_table(META)?.insert(key, value)?;
        Ok(())
    };
    Ok(set()?)
}

/// Removes a value.
pub(in crate::engine) fn drop_meta_of(index: &IndexDb, key: &str) -> Result<(), Fatal> {
    let drop = || -> Result<(), IndexError> {
        index.tables()?.open_table(META)?.remove(key)?;
        Ok(())
    };
    Ok(drop()?)
}

/// Reads a value.
pub(in crate::engine) fn meta_of(index: &IndexDb, key: &str) -> Result<Option<Vec<u8>>, Fatal> {
    let get = || -> Result<Option<Vec<u8>>, IndexError> {
        let table = index.tables()?.open_table(META)?;
        Ok(table.get(key)?.map(|value| value.value().to_vec()))
    };
    Ok(get()?)
}

/// Stores the changes up to entry `upto`, if there are any, and drops those up to `floor`.
pub(in crate::engine) fn save_changes_of(
    index: &IndexDb,
    floor: Index,
    upto: Index,
    row: Option<&[u8]>,
) -> Result<(), IndexError> {
    let mut table = index.tables()?.open_table(CHANGES)?;
    table.retain_in(..=floor.get(), |_, _| false)?;
    if let Some(row) = row {
        table.insert(upto.get(), row)?;
    }
    Ok(())
}

/// The stored changes, oldest first.
pub(in crate::engine) fn saved_changes_of(index: &IndexDb) -> Result<Vec<Vec<u8>>, IndexError> {
    let table = index.tables()?.open_table(CHANGES)?;
    let rows = table.iter()?;
    rows.map(|row| Ok(row?.1.value().to_vec())).collect()
}
