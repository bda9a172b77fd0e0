//! The placed tables in the index. They share a transaction with the agreed tables, so both change together.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use pickbox_types::name::{DEPTH_MAX, Name, RelPath};
use pickbox_types::record::FileId;
use pickbox_types::stat::Stat;
use redb::{ReadableTable, ReadableTableMetadata};

use super::schema::{
    IdsByFile, IdsByInode, IdsByName, NamelessIds, RowsById, decode, decode_seen_with_base,
};
use super::stored::{FILES, ROWS};
use super::{LocalId, Placed, Seen};
use crate::index::cache::CachedTable;
use crate::index::cursor::TableCursor;
use crate::index::{IndexDb, IndexError, Reader};

/// The placed tables in the open transaction.
#[derive(Debug)]
pub struct Tables<'t> {
    rows: CachedTable<'t, RowsById>,
    names: CachedTable<'t, IdsByName>,
    files: CachedTable<'t, IdsByFile>,
    inodes: CachedTable<'t, IdsByInode>,
    nameless: CachedTable<'t, NamelessIds>,
}

impl<'t> Tables<'t> {
    /// The tables of an index.
    ///
    /// # Errors
    /// After a commit failed.
    pub fn of(index: &'t IndexDb) -> Result<Self, IndexError> {
        let (open, cache) = (index.transaction()?.placed(), index.placed_cache());
        Ok(Self {
            rows: cache.rows.over(open),
            names: cache.names.over(open),
            files: cache.files.over(open),
            inodes: cache.inodes.over(open),
            nameless: cache.nameless.over(open),
        })
    }

    /// A number above those of all rows.
    ///
    /// # Errors
    /// When the database fails.
    pub fn next_id(&self) -> Result<LocalId, IndexError> {
        let last =
            self.rows.stored(|tables| Ok(tables.rows.last()?.map_or(0, |(key, _)| key.value())))?;
        Ok(LocalId(last.max(LocalId::FIRST.0 - 1) + 1))
    }

    /// The row of `id`.
    ///
    /// # Errors
    /// When the database fails.
    pub fn get(&self, id: LocalId) -> Result<Option<Placed>, IndexError> {
        Ok(self.rows.get(&id)?.map(Arc::unwrap_or_clone))
    }

    /// The same without a copy, for callers that only read.
    pub(crate) fn shared(&self, id: LocalId) -> Result<Option<Arc<Placed>>, IndexError> {
        self.rows.get(&id)
    }

    /// The number of rows, and of the agreed files that they stand for.
    pub(crate) fn row_and_file_counts(&self) -> Result<(u64, u64), IndexError> {
        let rows = self.rows.stored(|tables| Ok(tables.rows.len()?))?;
        Ok((rows, self.files.stored(|tables| Ok(tables.files.len()?))?))
    }

    /// The row with this name in `parent`.
    ///
    /// # Errors
    /// When the database fails.
    pub fn at(&self, parent: LocalId, name: &Name) -> Result<Option<LocalId>, IndexError> {
        self.names.get(&(parent, name.clone()))
    }

    /// Keeps those `entries` of `parent` for which `is_known` does not hold, sorted by name. It is asked about names
    /// whose files the log knows, with what was last seen there. The rows are read past the cache: a walk reads each
    /// once, and would only push the rows of current edits out of it.
    ///
    /// # Errors
    /// When the database fails.
    pub fn without_known<T>(
        &self,
        parent: LocalId,
        mut entries: Vec<(Name, T)>,
        is_known: impl Fn(LocalId, &Seen, &(Name, T)) -> bool,
    ) -> Result<Vec<(Name, T)>, IndexError> {
        // Each table is read in its own order: the rows of a directory are close together in both.
        entries.sort_unstable_by(|(left, _), (right, _)| left.cmp(right));
        let mut by_id = self.names.stored(|tables| {
            let (mut names, mut by_id) = (TableCursor::new(&tables.names), Vec::new());
            for (at, entry) in entries.iter().enumerate() {
                let id = names.get(&(parent.0, entry.0.as_bytes()))?;
                by_id.extend(id.map(|id| (LocalId(id.value()), at, entry)));
            }
            Ok(by_id)
        })?;
        by_id.sort_unstable_by_key(|(id, ..)| *id);
        let mut known = self.rows.stored(|tables| {
            let (mut rows, mut known) = (TableCursor::new(&tables.rows), Vec::new());
            for (id, at, entry) in by_id {
                if let Some(bytes) = rows.get(&id.0)?
                    && let Some(seen) = decode_seen_with_base(bytes.value())?
                    && is_known(id, &seen, entry)
                {
                    known.push(at);
                }
            }
            Ok(known)
        })?;
        known.sort_unstable();
        let unknown =
            entries.into_iter().enumerate().filter(|(at, _)| known.binary_search(at).is_err());
        Ok(unknown.map(|(_, entry)| entry).collect())
    }

    /// Those of these agreed files, which are in ascending order, that no row stands for.
    ///
    /// # Errors
    /// When the database fails.
    pub fn without_row(&self, files: &[FileId]) -> Result<Vec<FileId>, IndexError> {
        let Some((first, last)) = files.first().zip(files.last()) else { return Ok(Vec::new()) };
        let (first, last) = (first.to_bytes(), last.to_bytes());
        self.files.stored(|tables| {
            let (mut files, mut missing) = (files.iter().copied().peekable(), Vec::new());
            for known in tables.files.range(first.as_slice()..=last.as_slice())? {
                let (known, _) = known?;
                while let Some(file) =
                    files.next_if(|file| file.to_bytes().as_slice() <= known.value())
                {
                    missing.extend((file.to_bytes() != known.value()).then_some(file));
                }
            }
            missing.extend(files);
            Ok(missing)
        })
    }

    /// The row of the agreed file `file`.
    ///
    /// # Errors
    /// When the database fails.
    pub fn of_file(&self, file: FileId) -> Result<Option<LocalId>, IndexError> {
        if file == FileId::ROOT {
            return Ok(Some(LocalId::ROOT));
        }
        self.files.get(&file)
    }

    /// The row that was last seen with this inode number.
    ///
    /// # Errors
    /// When the database fails.
    pub fn of_inode(&self, ino: u64) -> Result<Option<LocalId>, IndexError> {
        self.inodes.get(&ino)
    }

    /// Entries of a directory by name, at most `limit`, after `after`.
    ///
    /// # Errors
    /// When the database fails.
    pub fn children(
        &self,
        parent: LocalId,
        after: Option<&Name>,
        limit: usize,
    ) -> Result<Vec<(Name, LocalId)>, IndexError> {
        let from = after.map_or(&[][..], Name::as_bytes);
        self.names.stored(|tables| {
            let mut found = Vec::new();
            for row in tables.names.range((parent.0, from)..)? {
                let (key, id) = row?;
                let (holder, name) = key.value();
                if holder != parent.0 || found.len() >= limit {
                    break;
                }
                if after.is_some_and(|after| after.as_bytes() == name) {
                    continue;
                }
                let name = Name::new(name)
                    .map_err(|_| IndexError::Corrupt("a name in the local file table"))?;
                found.push((name, LocalId(id.value())));
            }
            Ok(found)
        })
    }

    /// The numbers of all rows, in order.
    pub(crate) fn ids(&self) -> Result<Vec<LocalId>, IndexError> {
        self.rows
            .stored(|tables| tables.rows.iter()?.map(|row| Ok(LocalId(row?.0.value()))).collect())
    }

    /// Rows by number, at most `limit`, after `after`.
    ///
    /// # Errors
    /// When the database fails.
    pub fn page(
        &self,
        after: Option<LocalId>,
        limit: usize,
    ) -> Result<Vec<(LocalId, Placed)>, IndexError> {
        let from = after.map_or(0, |id| id.0 + 1);
        self.rows.stored(|tables| {
            let rows = tables.rows.range(from..)?.take(limit);
            rows.map(|row| {
                let (key, bytes) = row?;
                Ok((LocalId(key.value()), decode(bytes.value())?))
            })
            .collect()
        })
    }

    /// Writes or removes the row of `id` with its lookup entries; returns the former row.
    ///
    /// # Errors
    /// When the database fails.
    pub fn put(&mut self, id: LocalId, row: Option<&Placed>) -> Result<Option<Placed>, IndexError> {
        let displaced = self.displaced_by(id, row)?;
        self.put_displacing(id, row, displaced)
    }

    /// Writes the rows of a journal, whose order is not known.
    ///
    /// # Errors
    /// When the database fails.
    pub fn put_all(&mut self, rows: &BTreeMap<LocalId, Option<Placed>>) -> Result<(), IndexError> {
        let mut directories = BTreeSet::new();
        for (id, row) in rows {
            let former = self.put(*id, row.as_ref())?;
            directories.extend(former.filter(Placed::is_seen_directory).map(|_| *id));
            directories.extend(row.as_ref().map(|row| row.parent));
        }
        // A row may have come before the one that gave up its file or its name, and found them taken.
        for (id, row) in rows {
            let Some(row) = row else { continue };
            self.link_file(*id, row)?;
            if row.seen.is_none() && self.at(row.parent, &row.name)?.is_none() {
                self.names.set((row.parent, row.name.clone()), Some(*id))?;
            }
        }
        directories.into_iter().try_for_each(|directory| self.mark_orphans(directory))
    }

    /// Marks the rows of existing files as nameless if their directory is gone. The journal does not show that they lost
    /// their names to rows that have moved on since, and no walk would come by to miss them.
    fn mark_orphans(&mut self, directory: LocalId) -> Result<(), IndexError> {
        if matches!(directory, LocalId::ROOT | LocalId::QUARANTINE)
            || self.get(directory)?.is_some_and(|row| row.is_seen_directory())
        {
            return Ok(());
        }
        for (_, id) in self.children(directory, None, usize::MAX)? {
            if self.shared(id)?.is_some_and(|row| row.seen.is_some()) {
                self.nameless.set(id, Some(()))?;
            }
        }
        Ok(())
    }

    /// As [`Self::put`], if the result of [`Self::displaced_by`] is known already.
    ///
    /// # Errors
    /// When the database fails.
    pub fn put_displacing(
        &mut self,
        id: LocalId,
        row: Option<&Placed>,
        displaced: Option<LocalId>,
    ) -> Result<Option<Placed>, IndexError> {
        let former = self.get(id)?;
        let was_nameless = former.is_some() && self.is_nameless(id)?;
        if was_nameless {
            self.claim(id)?;
        }
        if let Some(old) = &former {
            self.unlink(id, old, row)?;
        }
        self.rows.set(id, row.cloned().map(Arc::new))?;
        let Some(row) = row else { return Ok(former) };
        if displaced.is_some() || self.other_with_name(id, row)?.is_none() {
            self.names.set((row.parent, row.name.clone()), Some(id))?;
        } else if was_nameless && row.seen.is_some() {
            self.nameless.set(id, Some(()))?;
        }
        if let Some(other) = displaced {
            self.nameless.set(other, Some(()))?;
        }
        self.link_file(id, row)?;
        if let Some(seen) = &row.seen {
            let was = former.as_ref().and_then(|old| old.seen.as_ref());
            let is_known = was.is_some_and(|was| was.stat.same_inode(&seen.stat));
            if !(is_known && self.is_number_reused(id, &seen.stat)?) {
                self.inodes.set(seen.stat.ino, Some(id))?;
            }
        }
        Ok(former)
    }

    /// Whether a younger file has the inode number of a row's file, whose deletion is not reported yet.
    fn is_number_reused(&self, id: LocalId, stat: &Stat) -> Result<bool, IndexError> {
        let Some(other) = self.of_inode(stat.ino)?.filter(|other| *other != id) else {
            return Ok(false);
        };
        let other = self.shared(other)?;
        Ok(other.is_some_and(|it| it.seen.as_ref().is_some_and(|it| it.stat.btime > stat.btime)))
    }

    /// Makes a row stand for the file of its base, unless another row does. A displaced row stands for no file: it has
    /// left the folder, and its base only says of which version it may be an edit.
    fn link_file(&mut self, id: LocalId, row: &Placed) -> Result<(), IndexError> {
        let Some(base) = &row.base else { return Ok(()) };
        match self.of_file(base.id)? {
            None if !row.is_displaced() => self.files.set(base.id, Some(id)),
            Some(linked) if linked == id && row.is_displaced() => self.files.set(base.id, None),
            _ => Ok(()),
        }
    }

    /// The other row that loses its name if `row` is written. A vanished file has no claim to its former name. A row
    /// that lost its name has a claim again only if its file is seen anew, not if it is written for another reason.
    ///
    /// # Errors
    /// When the database fails.
    pub fn displaced_by(
        &self,
        id: LocalId,
        row: Option<&Placed>,
    ) -> Result<Option<LocalId>, IndexError> {
        let Some((row, seen)) = row.and_then(|row| Some((row, row.seen.as_ref()?))) else {
            return Ok(None);
        };
        let Some(other) = self.other_with_name(id, row)? else { return Ok(None) };
        let is_the_same = |old: &Placed| {
            (old.parent, &old.name) == (row.parent, &row.name)
                && old.seen.as_ref().is_some_and(|old| old.stat.same_inode(&seen.stat))
        };
        let lost_it = self.is_nameless(id)? && self.get(id)?.as_ref().is_some_and(is_the_same);
        Ok((!lost_it).then_some(other))
    }

    /// The other row that has the name of `row`, if its file exists.
    fn other_with_name(&self, id: LocalId, row: &Placed) -> Result<Option<LocalId>, IndexError> {
        let Some(other) = self.at(row.parent, &row.name)?.filter(|other| *other != id) else {
            return Ok(None);
        };
        let stands = self.shared(other)?.is_some_and(|other| other.seen.is_some());
        Ok(stands.then_some(other))
    }

    /// Rows of existing files whose names were taken by other rows, at most `limit`. The files are elsewhere, or gone.
    ///
    /// # Errors
    /// When the database fails.
    pub fn nameless(&self, limit: usize) -> Result<Vec<LocalId>, IndexError> {
        self.nameless.stored(|tables| {
            tables.nameless.iter()?.take(limit).map(|row| Ok(LocalId(row?.0.value()))).collect()
        })
    }

    /// Notes that the file was seen at its name: its row has a claim to the name again.
    ///
    /// # Errors
    /// When the database fails.
    pub fn claim(&mut self, id: LocalId) -> Result<(), IndexError> {
        self.nameless.set(id, None)
    }

    /// Whether another row took the name of this one.
    ///
    /// # Errors
    /// When the database fails.
    pub fn is_nameless(&self, id: LocalId) -> Result<bool, IndexError> {
        Ok(self.nameless.get(&id)?.is_some())
    }

    /// Removes the lookup entries of the old row that the new one does not have. Entries that another row took over
    /// stay.
    fn unlink(
        &mut self,
        id: LocalId,
        old: &Placed,
        new: Option<&Placed>,
    ) -> Result<(), IndexError> {
        let moved = new.is_none_or(|new| (new.parent, &new.name) != (old.parent, &old.name));
        if moved && self.at(old.parent, &old.name)? == Some(id) {
            self.names.set((old.parent, old.name.clone()), None)?;
        }
        if let Some(base) = &old.base {
            let relinked = new.and_then(|new| new.base.as_ref()).is_none_or(|b| b.id != base.id);
            if relinked && self.of_file(base.id)? == Some(id) {
                self.files.set(base.id, None)?;
            }
        }
        if let Some(seen) = &old.seen {
            let ino = seen.stat.ino;
            let other = new.and_then(|new| new.seen.as_ref()).is_none_or(|s| s.stat.ino != ino);
            if other && self.of_inode(ino)? == Some(id) {
                self.inodes.set(ino, None)?;
            }
        }
        Ok(())
    }
}

/// The placed rows as last committed, for other threads.
#[derive(Debug)]
pub struct ReadTables {
    rows: redb::ReadOnlyTable<u64, &'static [u8]>,
    files: redb::ReadOnlyTable<&'static [u8], u64>,
}

impl ReadTables {
    /// Opens the tables; `None` before the first commit made them.
    ///
    /// # Errors
    /// When the database fails.
    pub fn open(reader: &Reader) -> Result<Option<Self>, IndexError> {
        let txn = reader.begin()?;
        match (txn.open_table(ROWS), txn.open_table(FILES)) {
            (Ok(rows), Ok(files)) => Ok(Some(Self { rows, files })),
            (Err(redb::TableError::TableDoesNotExist(_)), _)
            | (_, Err(redb::TableError::TableDoesNotExist(_))) => Ok(None),
            (Err(error), _) | (_, Err(error)) => Err(error.into()),
        }
    }

    /// The row of the agreed file `file`.
    ///
    /// # Errors
    /// When the database fails.
    pub fn of_file(&self, file: FileId) -> Result<Option<(LocalId, Placed)>, IndexError> {
        let Some(id) = self.files.get(file.to_bytes().as_slice())? else { return Ok(None) };
        let id = LocalId(id.value());
        Ok(self.get(id)?.map(|row| (id, row)))
    }

    /// A number above those of all rows.
    pub(crate) fn end(&self) -> Result<u64, IndexError> {
        Ok(self.rows.last()?.map_or(0, |(id, _)| id.value().saturating_add(1)))
    }

    fn get(&self, id: LocalId) -> Result<Option<Placed>, IndexError> {
        self.rows.get(id.0)?.map(|bytes| decode(bytes.value())).transpose()
    }

    /// The rows with these numbers, in order.
    pub(crate) fn rows(
        &self,
        numbers: Range<u64>,
    ) -> Result<impl Iterator<Item = Result<(LocalId, Placed), IndexError>>, IndexError> {
        Ok(self.rows.range(numbers)?.map(|row| {
            let (key, bytes) = row?;
            Ok((LocalId(key.value()), decode(bytes.value())?))
        }))
    }

    /// The file of the log that a row stands for.
    pub(crate) fn file_of(&self, id: LocalId) -> Result<Option<FileId>, IndexError> {
        if id == LocalId::ROOT {
            return Ok(Some(FileId::ROOT));
        }
        Ok(self.get(id)?.and_then(|row| row.base).map(|base| base.id))
    }

    /// The path of a row; `None` outside the folder.
    ///
    /// # Errors
    /// When the database fails.
    pub fn path_of(&self, row: &Placed) -> Result<Option<RelPath>, IndexError> {
        let (mut names, mut parent) = (vec![row.name.clone()], row.parent);
        while parent != LocalId::ROOT {
            let above = if names.len() < DEPTH_MAX { self.get(parent)? } else { None };
            let Some(above) = above else { return Ok(None) };
            parent = above.parent;
            names.push(above.name);
        }
        Ok(Some(RelPath::root().join_all(names.iter().rev())))
    }
}
