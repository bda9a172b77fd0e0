//! How the keys of `pickbox once` are stored: one row each, and a key in `agreed.change_keys` to find it by its end.

use pickbox_types::files::FileRefusal;
use pickbox_types::once::{ENDED_KEY_KEPT_MS, KEYS_MAX, KeyClaim, KeyHash, TakenKey};
use pickbox_types::op::Outcome;
use redb::{ReadableTable, ReadableTableMetadata};

use super::error::IndexError;
use super::tables::{self, Tables};

/// Begins the keys by the time at which a row ends.
const BY_END: &[u8] = b"o";
/// Most old rows that a claim removes. It adds one at most, so the table needs no other upkeep.
const PRUNED_MAX: usize = 16;

fn end_prefix(until_ms: u64) -> Vec<u8> {
    [BY_END, &until_ms.to_be_bytes()].concat()
}

fn end_key(row: &TakenKey) -> Vec<u8> {
    [end_prefix(row.until_ms).as_slice(), &row.key.0].concat()
}

/// The row of a key, which may have ended.
pub(super) fn taken_key(tables: &Tables<'_>, key: KeyHash) -> Result<Option<TakenKey>, IndexError> {
    let row = tables.once.get(key.0.as_slice())?;
    row.map(|row| tables::decode(row.value(), "a key of a job")).transpose()
}

/// Adds the row of a key that has none.
pub(super) fn write_key(tables: &mut Tables<'_>, row: &TakenKey) -> Result<(), IndexError> {
    tables.once.insert(row.key.0.as_slice(), tables::encode(row)?.as_slice())?;
    tables.change_keys.insert(end_key(row).as_slice(), ())?;
    Ok(())
}

/// Applies a claim that `node` proposed at `now_ms`.
pub(crate) fn claim_key(
    tables: &mut Tables<'_>,
    claim: &KeyClaim,
    node: &str,
    now_ms: u64,
) -> Result<Outcome, IndexError> {
    prune(tables, now_ms.saturating_sub(ENDED_KEY_KEPT_MS))?;
    if let Some(former) = taken_key(tables, claim.key)? {
        if now_ms < former.until_ms {
            return Ok(former.refusal(claim, now_ms).map_or(Outcome::Transacted, Outcome::Not));
        }
        erase(tables, &end_key(&former))?;
    }
    if tables.once.len()? >= KEYS_MAX {
        return Ok(Outcome::Not(FileRefusal::TooManyKeys));
    }
    write_key(tables, &TakenKey::new(claim, node.to_owned(), now_ms))?;
    Ok(Outcome::Transacted)
}

fn prune(tables: &mut Tables<'_>, before_ms: u64) -> Result<(), IndexError> {
    let end = end_prefix(before_ms);
    let mut old = Vec::new();
    for row in tables.change_keys.range(BY_END..end.as_slice())?.take(PRUNED_MAX) {
        old.push(row?.0.value().to_vec());
    }
    old.iter().try_for_each(|key| erase(tables, key))
}

fn erase(tables: &mut Tables<'_>, end_key: &[u8]) -> Result<(), IndexError> {
    let key = end_key.last_chunk::<12>().ok_or(IndexError::Corrupt("the end of a key"))?;
    tables.once.remove(key.as_slice())?;
    tables.change_keys.remove(end_key)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use pickbox_types::level::Level;
    use pickbox_types::op::Op;

    use super::*;
    use crate::agreed::world::World;
    use crate::index::{Cursor, IndexDb};

    fn claim(key: u64, ticket: u64) -> KeyClaim {
        KeyClaim { key: KeyHash::of(&key.to_be_bytes()), ttl_ms: ENDED_KEY_KEPT_MS, ticket }
    }

    #[test]
    fn keys_need_the_level_and_reach_a_node_that_joins() {
        let mut world = World::new();
        let too_early = Outcome::Not(FileRefusal::KeysNeedUpgrade);
        assert_eq!(world.outcome(1, Op::Once(claim(0, 1))), too_early);
        world.outcome(1, Op::Raise(Level::RULES));
        let claims = (0..50).map(|key| Op::Once(claim(key, 1))).collect();
        assert_eq!(world.outcomes(1, claims), vec![Outcome::Transacted; 50]);
        let snapshot = world.index.snapshot().unwrap();
        let mut joined = IndexDb::in_memory().unwrap();
        let (mut importer, mut next) = (joined.import_start().unwrap(), Some(Cursor::default()));
        while let Some(cursor) = next {
            let page = snapshot.page(&cursor, 100).unwrap();
            joined.import_page(&mut importer, &page.bytes).unwrap();
            next = page.next;
        }
        joined.import_install(importer).unwrap();
        let mut world = World { index: joined, ..world };
        for key in 0..50 {
            let refused = world.outcome(2, Op::Once(claim(key, 2)));
            assert!(matches!(refused, Outcome::Not(FileRefusal::KeyTaken { .. })), "{refused:?}");
            assert_eq!(world.outcome(2, Op::Once(claim(key, 1))), Outcome::Transacted);
        }
    }

    #[test]
    fn a_key_each_hour_leaves_the_rows_of_two_days() {
        let mut index = IndexDb::in_memory().unwrap();
        let counted = index.txn.as_mut().unwrap().change_agreed(|tables| {
            for hour in 0..240 {
                let now_ms = hour * 3_600_000;
                assert_eq!(claim_key(tables, &claim(hour, 1), "a", now_ms)?, Outcome::Transacted);
                let daily = claim_key(tables, &claim(u64::MAX, hour), "a", now_ms)?;
                assert_eq!(daily == Outcome::Transacted, hour % 24 == 0, "{hour}");
            }
            Ok::<_, IndexError>((tables.once.len()?, tables.change_keys.len()?))
        });
        assert_eq!(counted.unwrap(), (49, 49));
    }
}
