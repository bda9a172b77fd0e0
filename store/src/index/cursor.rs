//! Looks up many keys that mostly follow each other in a table.

use redb::{AccessGuard, Key, Range, ReadableTable, Value};

use super::error::IndexError;

/// Entries that are tried before the tree is searched again.
const STEPS_MAX: usize = 3;

/// Answers like the table. A key shortly after the last one costs no search of the tree.
pub(crate) struct TableCursor<'t, T, K: Key + 'static, V: Value + 'static> {
    table: &'t T,
    rest: Option<Range<'t, K, V>>,
}

impl<'t, T: ReadableTable<K, V>, K: Key + 'static, V: Value + 'static> TableCursor<'t, T, K, V> {
    pub(crate) fn new(table: &'t T) -> Self {
        Self { table, rest: None }
    }

    /// The value of a key.
    pub(crate) fn get(
        &mut self,
        key: &K::SelfType<'_>,
    ) -> Result<Option<AccessGuard<'t, V>>, IndexError> {
        let wanted = K::as_bytes(key);
        let order = |found: &AccessGuard<'_, K>| {
            K::compare(K::as_bytes(&found.value()).as_ref(), wanted.as_ref())
        };
        for entry in self.rest.iter_mut().flatten().take(STEPS_MAX) {
            let (found, value) = entry?;
            match order(&found) {
                std::cmp::Ordering::Less => {}
                std::cmp::Ordering::Equal => return Ok(Some(value)),
                std::cmp::Ordering::Greater => break,
            }
        }
        let rest = self.rest.insert(self.table.range(K::from_bytes(wanted.as_ref())..)?);
        let first = rest.next().transpose()?;
        Ok(first.filter(|(found, _)| order(found).is_eq()).map(|(_, value)| value))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use redb::backends::InMemoryBackend;
    use redb::{Database, TableDefinition};

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn a_cursor_answers_like_its_table(
            keys in prop::collection::btree_set(0..60_u64, 0..50),
            steps in prop::collection::vec(prop_oneof![5 => 0..4_u64, 1 => 0..64_u64], 0..100),
        ) {
            let database = Database::builder().create_with_backend(InMemoryBackend::new()).unwrap();
            let txn = database.begin_write().unwrap();
            let mut table = txn.open_table(TableDefinition::<u64, u64>::new("table")).unwrap();
            for key in &keys {
                table.insert(key, key + 100).unwrap();
            }
            let (mut cursor, mut key) = (TableCursor::new(&table), 0);
            for step in steps {
                key = (key + step) % 64;
                let found = cursor.get(&key).unwrap().map(|value| value.value());
                prop_assert_eq!(found, keys.contains(&key).then_some(key + 100));
            }
        }
    }
}
