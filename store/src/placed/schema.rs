//! How the rows of placed and their lookups are stored (docs/format.md), and their caches.

use redb::{ReadableTable, TableDefinition, WriteTransaction};

use super::{LocalId, Placed};
use crate::index::cache::{OpenTable, Schema, TableCache, store};
use crate::index::error::IndexError;
use crate::name::Name;
use crate::record::FileId;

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
    pub(crate) fn write_back(&self, txn: &WriteTransaction) -> Result<(), IndexError> {
        self.rows.over(txn).write_back()?;
        self.names.over(txn).write_back()?;
        self.files.over(txn).write_back()?;
        self.inodes.over(txn).write_back()?;
        self.nameless.over(txn).write_back()
    }

    /// How often any of the tables was opened.
    #[cfg(test)]
    pub(crate) fn openings(&self) -> u64 {
        let Self { rows, names, files, inodes, nameless } = self;
        rows.openings()
            + names.openings()
            + files.openings()
            + inodes.openings()
            + nameless.openings()
    }
}

pub(super) fn decode(bytes: &[u8]) -> Result<Placed, IndexError> {
    postcard::from_bytes(bytes).map_err(|_| IndexError::Corrupt("a row of placed"))
}

/// The rows.
pub(super) struct RowsById;

impl Schema for RowsById {
    type Key = LocalId;
    type Value = Placed;
    type StoredKey = u64;
    type StoredValue = &'static [u8];

    const TABLE: TableDefinition<'static, u64, &'static [u8]> = TableDefinition::new("placed");

    fn read(table: &OpenTable<'_, Self>, id: &LocalId) -> Result<Option<Placed>, IndexError> {
        table.get(id.0)?.map(|bytes| decode(bytes.value())).transpose()
    }

    fn write(
        table: &mut OpenTable<'_, Self>,
        id: &LocalId,
        row: Option<&Placed>,
    ) -> Result<(), IndexError> {
        let bytes = row.map(|row| postcard::to_extend(row, Vec::with_capacity(ROW_BYTES)));
        let bytes = bytes.transpose();
        let bytes = bytes.map_err(|_| IndexError::Corrupt("a row that cannot be encoded"))?;
        store(table, id.0, bytes.as_deref())
    }
}

/// Room for most encoded rows.
const ROW_BYTES: usize = 512;

/// The row that has a name in a directory.
pub(super) struct IdsByName;

impl Schema for IdsByName {
    type Key = (LocalId, Name);
    type Value = LocalId;
    type StoredKey = (u64, &'static [u8]);
    type StoredValue = u64;

    const TABLE: TableDefinition<'static, Self::StoredKey, u64> =
        TableDefinition::new("placed_names");

    fn read(
        table: &OpenTable<'_, Self>,
        (parent, name): &Self::Key,
    ) -> Result<Option<LocalId>, IndexError> {
        Ok(table.get((parent.0, name.as_bytes()))?.map(|id| LocalId(id.value())))
    }

    fn write(
        table: &mut OpenTable<'_, Self>,
        (parent, name): &Self::Key,
        id: Option<&LocalId>,
    ) -> Result<(), IndexError> {
        store(table, (parent.0, name.as_bytes()), id.map(|id| id.0))
    }
}

/// The row that stands for a file of the log.
pub(super) struct IdsByFile;

impl Schema for IdsByFile {
    type Key = FileId;
    type Value = LocalId;
    type StoredKey = &'static [u8];
    type StoredValue = u64;

    const TABLE: TableDefinition<'static, &'static [u8], u64> =
        TableDefinition::new("placed_files");

    fn read(table: &OpenTable<'_, Self>, file: &FileId) -> Result<Option<LocalId>, IndexError> {
        Ok(table.get(file.to_bytes().as_slice())?.map(|id| LocalId(id.value())))
    }

    fn write(
        table: &mut OpenTable<'_, Self>,
        file: &FileId,
        id: Option<&LocalId>,
    ) -> Result<(), IndexError> {
        store(table, file.to_bytes().as_slice(), id.map(|id| id.0))
    }
}

/// The row that was last seen with an inode number.
pub(super) struct IdsByInode;

impl Schema for IdsByInode {
    type Key = u64;
    type Value = LocalId;
    type StoredKey = u64;
    type StoredValue = u64;

    const TABLE: TableDefinition<'static, u64, u64> = TableDefinition::new("placed_inodes");

    fn read(table: &OpenTable<'_, Self>, ino: &u64) -> Result<Option<LocalId>, IndexError> {
        Ok(table.get(ino)?.map(|id| LocalId(id.value())))
    }

    fn write(
        table: &mut OpenTable<'_, Self>,
        ino: &u64,
        id: Option<&LocalId>,
    ) -> Result<(), IndexError> {
        store(table, *ino, id.map(|id| id.0))
    }
}

/// The rows whose names were taken by other rows.
pub(super) struct NamelessIds;

impl Schema for NamelessIds {
    type Key = LocalId;
    type Value = ();
    type StoredKey = u64;
    type StoredValue = ();

    const TABLE: TableDefinition<'static, u64, ()> = TableDefinition::new("placed_nameless");

    fn read(table: &OpenTable<'_, Self>, id: &LocalId) -> Result<Option<()>, IndexError> {
        Ok(table.get(id.0)?.map(drop))
    }

    fn write(
        table: &mut OpenTable<'_, Self>,
        id: &LocalId,
        present: Option<&()>,
    ) -> Result<(), IndexError> {
        store(table, id.0, present.copied())
    }
}
