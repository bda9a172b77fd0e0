//! A write-back cache before a table of the index.
//!
//! The engine reads the row of a file some twenty times on its way, and writes it two or three times. Each access to
//! the database opens a table and decodes or encodes the row. So recent rows stay in memory, and a changed row is
//! written once: before its table is read by range, before a commit, or when the cache is full.

use std::cell::{Cell, RefCell, RefMut};
use std::collections::{BTreeSet, HashMap};
use std::fmt;
use std::hash::Hash;

use redb::{TableDefinition, WriteTransaction};

use super::error::IndexError;

/// Keys in one generation of a cache; it has two. One generation holds the files of several full log entries.
/// Tests have few files, and must see rows leave the cache too.
const GENERATION_KEYS: usize = if cfg!(test) { 48 } else { 1_792 };

/// A table of the database, open.
pub(crate) type OpenTable<'t, S> =
    redb::Table<'t, <S as Schema>::StoredKey, <S as Schema>::StoredValue>;

/// A table, and how its keys and values are stored.
pub(crate) trait Schema {
    type Key: Clone + Ord + Hash;
    type Value: Clone + PartialEq;
    type StoredKey: redb::Key + 'static;
    type StoredValue: redb::Value + 'static;

    const TABLE: TableDefinition<'static, Self::StoredKey, Self::StoredValue>;

    fn read(
        table: &OpenTable<'_, Self>,
        key: &Self::Key,
    ) -> Result<Option<Self::Value>, IndexError>;

    /// Stores a value, or removes it for `None`.
    fn write(
        table: &mut OpenTable<'_, Self>,
        key: &Self::Key,
        value: Option<&Self::Value>,
    ) -> Result<(), IndexError>;
}

/// Inserts a value, or removes it for `None`.
pub(crate) fn store<K: redb::Key, V: redb::Value>(
    table: &mut redb::Table<'_, K, V>,
    key: K::SelfType<'_>,
    value: Option<V::SelfType<'_>>,
) -> Result<(), IndexError> {
    match value {
        Some(value) => table.insert(key, value)?,
        None => table.remove(key)?,
    };
    Ok(())
}

/// The values of recently used keys. When the young generation is full, it becomes the old one, and the old one is
/// dropped.
pub(crate) struct Recent<K, V> {
    young: HashMap<K, V>,
    old: HashMap<K, V>,
}

impl<K, V> Default for Recent<K, V> {
    fn default() -> Self {
        Self { young: HashMap::new(), old: HashMap::new() }
    }
}

impl<K: Eq + Hash, V> Recent<K, V> {
    pub(crate) fn get(&self, key: &K) -> Option<&V> {
        self.young.get(key).or_else(|| self.old.get(key))
    }

    pub(crate) fn insert(&mut self, key: K, value: V) {
        if self.is_full() {
            std::mem::swap(&mut self.young, &mut self.old);
            self.young.clear();
        }
        self.young.insert(key, value);
    }

    /// Whether the next insertion drops the old generation.
    fn is_full(&self) -> bool {
        self.young.len() >= GENERATION_KEYS
    }
}

/// What is in memory of one table. It outlives transactions.
pub(crate) struct TableCache<S: Schema> {
    /// `None`: the table has no such key.
    recent: RefCell<Recent<S::Key, Option<S::Value>>>,
    /// Keys whose values the database does not have yet. All of them are in the young generation.
    dirty: RefCell<BTreeSet<S::Key>>,
    openings: Cell<u64>,
}

impl<S: Schema> Default for TableCache<S> {
    fn default() -> Self {
        Self { recent: RefCell::default(), dirty: RefCell::default(), openings: Cell::new(0) }
    }
}

impl<S: Schema> TableCache<S> {
    /// The table in this transaction. It is opened when the cache first cannot answer.
    pub(crate) fn over<'t>(&'t self, txn: &'t WriteTransaction) -> CachedTable<'t, S> {
        CachedTable { cache: self, txn, table: RefCell::new(None) }
    }

    /// How often the table was opened.
    #[cfg(test)]
    pub(crate) fn openings(&self) -> u64 {
        self.openings.get()
    }
}

/// A table behind its cache.
pub(crate) struct CachedTable<'t, S: Schema> {
    cache: &'t TableCache<S>,
    txn: &'t WriteTransaction,
    // Boxed, because most uses never open it and an open table is large.
    table: RefCell<Option<Box<OpenTable<'t, S>>>>,
}

impl<S: Schema> fmt::Debug for CachedTable<'_, S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("CachedTable").field(&S::TABLE.to_string()).finish()
    }
}

impl<'t, S: Schema> CachedTable<'t, S> {
    pub(crate) fn get(&self, key: &S::Key) -> Result<Option<S::Value>, IndexError> {
        if let Some(value) = self.cache.recent.borrow().get(key) {
            return Ok(value.clone());
        }
        let value = S::read(&*self.open()?, key)?;
        self.remember(key.clone(), value.clone())?;
        Ok(value)
    }

    /// Sets a value, or removes it for `None`.
    pub(crate) fn set(&mut self, key: S::Key, value: Option<S::Value>) -> Result<(), IndexError> {
        if self.cache.recent.borrow().get(&key) == Some(&value) {
            return Ok(());
        }
        self.remember(key.clone(), value)?;
        self.cache.dirty.borrow_mut().insert(key);
        Ok(())
    }

    /// The table itself with all changes, for ranges and for rows that are read only once.
    pub(crate) fn stored(&self) -> Result<RefMut<'_, OpenTable<'t, S>>, IndexError> {
        self.write_back()?;
        self.open()
    }

    /// Writes the changed values to the transaction, in the order of their keys.
    pub(crate) fn write_back(&self) -> Result<(), IndexError> {
        let recent = self.cache.recent.borrow();
        for key in self.cache.dirty.take() {
            let value = recent.get(&key).ok_or(IndexError::Corrupt("a changed row was dropped"))?;
            S::write(&mut *self.open()?, &key, value.as_ref())?;
        }
        Ok(())
    }

    fn remember(&self, key: S::Key, value: Option<S::Value>) -> Result<(), IndexError> {
        if self.cache.recent.borrow().is_full() {
            self.write_back()?;
        }
        self.cache.recent.borrow_mut().insert(key, value);
        Ok(())
    }

    fn open(&self) -> Result<RefMut<'_, OpenTable<'t, S>>, IndexError> {
        let mut slot = self.table.borrow_mut();
        let table = if let Some(table) = slot.take() {
            table
        } else {
            self.cache.openings.update(|count| count + 1);
            Box::new(self.txn.open_table(S::TABLE)?)
        };
        Ok(RefMut::map(slot, |slot| &mut **slot.insert(table)))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;
    use redb::backends::InMemoryBackend;
    use redb::{Database, ReadableTable};

    use super::*;

    struct Numbers;

    impl Schema for Numbers {
        type Key = u8;
        type Value = u8;
        type StoredKey = u8;
        type StoredValue = u8;

        const TABLE: TableDefinition<'static, u8, u8> = TableDefinition::new("numbers");

        fn read(table: &OpenTable<'_, Self>, key: &u8) -> Result<Option<u8>, IndexError> {
            Ok(table.get(key)?.map(|value| value.value()))
        }

        fn write(
            table: &mut OpenTable<'_, Self>,
            key: &u8,
            value: Option<&u8>,
        ) -> Result<(), IndexError> {
            store(table, *key, value.copied())
        }
    }

    #[derive(Clone, Debug)]
    enum Access {
        Get(u8),
        Set(u8, Option<u8>),
        Range,
    }

    fn access() -> impl Strategy<Value = Access> {
        // More keys than both generations hold, and few values, so that a write often changes nothing.
        prop_oneof![
            150 => (0..160_u8).prop_map(Access::Get),
            150 => (0..160_u8, prop::option::of(0..3_u8)).prop_map(|(key, to)| Access::Set(key, to)),
            1 => Just(Access::Range),
        ]
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn a_cached_table_answers_like_a_map(accesses in prop::collection::vec(access(), 0..900)) {
            let database = Database::builder().create_with_backend(InMemoryBackend::new()).unwrap();
            let txn = database.begin_write().unwrap();
            let (cache, mut map) = (TableCache::<Numbers>::default(), BTreeMap::new());
            for access in accesses.into_iter().chain([Access::Range]) {
                let mut table = cache.over(&txn);
                match access {
                    Access::Get(key) => prop_assert_eq!(table.get(&key).unwrap(), map.get(&key).copied()),
                    Access::Set(key, value) => {
                        table.set(key, value).unwrap();
                        map.remove(&key);
                        map.extend(value.map(|value| (key, value)));
                    }
                    Access::Range => {
                        let stored = table.stored().unwrap();
                        let rows = stored.iter().unwrap().map(Result::unwrap);
                        let rows = rows.map(|(key, value)| (key.value(), value.value()));
                        prop_assert_eq!(&rows.collect::<BTreeMap<_, _>>(), &map);
                    }
                }
                let recent = cache.recent.borrow();
                prop_assert!(recent.young.len() + recent.old.len() <= 2 * GENERATION_KEYS);
            }
        }
    }
}
