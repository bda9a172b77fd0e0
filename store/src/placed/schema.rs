//! How the rows of placed and their lookups are stored (docs/internals/format.md), and their caches.

use std::cell::RefCell;
use std::sync::Arc;

use pickbox_types::name::Name;
use pickbox_types::record::FileId;
use redb::ReadableTable;

use super::stored::{OpenPlaced, StoredTables};
use super::{LocalId, Placed, Seen};
use crate::encoding;
use crate::index::cache::{Changes, Schema, TableCache, store};
use crate::index::error::IndexError;

/// The caches of all placed tables.
#[derive(Default)]
pub(crate) struct PlacedCache {
    pub(super) rows: TableCache<RowsById>,
    pub(super) names: TableCache<IdsByName>,
    pub(super) files: TableCache<IdsByFile>,
    pub(super) inodes: TableCache<IdsByInode>,
    pub(super) nameless: TableCache<NamelessIds>,
}

impl PlacedCache {
    /// Writes all changes to the transaction.
    pub(crate) fn write_back(&self, tables: &RefCell<OpenPlaced>) -> Result<(), IndexError> {
        self.rows.over(tables).write_back()?;
        self.names.over(tables).write_back()?;
        self.files.over(tables).write_back()?;
        self.inodes.over(tables).write_back()?;
        self.nameless.over(tables).write_back()
    }

    /// Reads and writes of single keys that went to the database.
    #[cfg(test)]
    pub(crate) fn accesses(&self) -> u64 {
        let Self { rows, names, files, inodes, nameless } = self;
        rows.accesses()
            + names.accesses()
            + files.accesses()
            + inodes.accesses()
            + nameless.accesses()
    }
}

pub(super) fn decode(bytes: &[u8]) -> Result<Placed, IndexError> {
    postcard::from_bytes(bytes).map_err(|_| IndexError::Corrupt("a row of the local file table"))
}

/// [`Placed::seen`] of a row that has a base. Decoding ends at the tag of the base, which is half of the row.
pub(super) fn decode_seen_with_base(bytes: &[u8]) -> Result<Option<Seen>, IndexError> {
    let (_parent, _name, seen, base): (LocalId, &[u8], Option<Seen>, Option<()>) =
        postcard::from_bytes(bytes)
            .map_err(|_| IndexError::Corrupt("a row of the local file table"))?;
    Ok(base.and(seen))
}

/// The rows.
pub(super) struct RowsById;

impl Schema for RowsById {
    type Key = LocalId;
    // Rows are large: in the map itself they would make each search touch several cache lines.
    type Value = Arc<Placed>;

    fn read(tables: &StoredTables<'_>, id: &LocalId) -> Result<Option<Self::Value>, IndexError> {
        tables.rows.get(id.0)?.map(|bytes| decode(bytes.value()).map(Arc::new)).transpose()
    }

    fn write(tables: &mut StoredTables<'_>, changes: &Changes<'_, Self>) -> Result<(), IndexError> {
        let mut bytes = Vec::with_capacity(changes.len() * ROW_BYTES);
        let mut rows = Vec::with_capacity(changes.len());
        for (id, row) in changes {
            let start = bytes.len();
            if let Some(row) = row {
                encoding::append(&***row, &mut bytes)
                    .map_err(|_| IndexError::Corrupt("a row that cannot be encoded"))?;
            }
            rows.push((id.0, row.map(|_| start..bytes.len())));
        }
        let rows = rows.into_iter().map(|(id, at)| (id, at.and_then(|at| bytes.get(at))));
        store(&mut tables.rows, rows)
    }
}

/// Room for most encoded rows.
const ROW_BYTES: usize = 512;

/// The row that has a name in a directory.
pub(super) struct IdsByName;

impl Schema for IdsByName {
    type Key = (LocalId, Name);
    type Value = LocalId;

    fn read(
        tables: &StoredTables<'_>,
        (parent, name): &Self::Key,
    ) -> Result<Option<LocalId>, IndexError> {
        Ok(tables.names.get((parent.0, name.as_bytes()))?.map(|id| LocalId(id.value())))
    }

    fn write(tables: &mut StoredTables<'_>, changes: &Changes<'_, Self>) -> Result<(), IndexError> {
        let names = changes
            .iter()
            .map(|((parent, name), id)| ((parent.0, name.as_bytes()), id.map(|id| id.0)));
        store(&mut tables.names, names)
    }
}

/// The row that stands for a file of the log.
pub(super) struct IdsByFile;

impl Schema for IdsByFile {
    type Key = FileId;
    type Value = LocalId;

    fn read(tables: &StoredTables<'_>, file: &FileId) -> Result<Option<LocalId>, IndexError> {
        Ok(tables.files.get(file.to_bytes().as_slice())?.map(|id| LocalId(id.value())))
    }

    fn write(tables: &mut StoredTables<'_>, changes: &Changes<'_, Self>) -> Result<(), IndexError> {
        let files: Vec<_> =
            changes.iter().map(|(file, id)| (file.to_bytes(), id.map(|id| id.0))).collect();
        store(&mut tables.files, files.iter().map(|(file, id)| (file.as_slice(), *id)))
    }
}

/// The row that was last seen with an inode number.
pub(crate) struct IdsByInode;

impl Schema for IdsByInode {
    type Key = u64;
    type Value = LocalId;

    fn read(tables: &StoredTables<'_>, ino: &u64) -> Result<Option<LocalId>, IndexError> {
        Ok(tables.inodes.get(ino)?.map(|id| LocalId(id.value())))
    }

    fn write(tables: &mut StoredTables<'_>, changes: &Changes<'_, Self>) -> Result<(), IndexError> {
        store(&mut tables.inodes, changes.iter().map(|(ino, id)| (*ino, id.map(|id| id.0))))
    }
}

/// The rows whose names were taken by other rows.
pub(super) struct NamelessIds;

impl Schema for NamelessIds {
    type Key = LocalId;
    type Value = ();

    fn read(tables: &StoredTables<'_>, id: &LocalId) -> Result<Option<()>, IndexError> {
        Ok(tables.nameless.get(id.0)?.map(drop))
    }

    fn write(tables: &mut StoredTables<'_>, changes: &Changes<'_, Self>) -> Result<(), IndexError> {
        store(&mut tables.nameless, changes.iter().map(|(id, present)| (id.0, present.copied())))
    }
}
