//! A damaged file is refused as damaged, or has all its rows: it never causes a panic or a wrong row.

use std::path::Path;

use redb::{ReadableTable, TableDefinition};

use super::{IndexDb, IndexError};

const ROWS: TableDefinition<'_, u32, &str> = TableDefinition::new("rows");
const ROW_COUNT: u32 = 400;
const PAGE_BYTES: usize = 4096;

fn text(number: u32) -> String {
    format!("report-{number:050}")
}

/// The bytes of an index as a kill leaves them, and as a clean stop does.
fn files(path: &Path) -> [Vec<u8>; 2] {
    let mut index = IndexDb::open(path).unwrap();
    let mut table = index.tables().unwrap().open_table(ROWS).unwrap();
    for number in 0..ROW_COUNT {
        table.insert(number, text(number).as_str()).unwrap();
    }
    drop(table);
    // A file has two commits, and a flipped bit can select the older one.
    index.checkpoint().unwrap();
    index.checkpoint().unwrap();
    let killed = std::fs::read(path).unwrap();
    drop(index);
    [killed, std::fs::read(path).unwrap()]
}

fn is_refused(path: &Path, bytes: &[u8], what: &str) -> bool {
    std::fs::write(path, bytes).unwrap();
    let index = match IndexDb::open(path) {
        Err(error) => {
            assert!(IndexError::is_damage(&error), "{what}: {error:?}");
            return true;
        }
        Ok(index) => index,
    };
    let table = index.tables().unwrap().open_table(ROWS).unwrap();
    let rows = table.iter().unwrap().map(|row| row.unwrap().1.value().to_owned());
    assert!(rows.eq((0..ROW_COUNT).map(text)), "{what}");
    false
}

/// Source: redb verifies its pages only in a repair, which a checkpoint and a clean stop both avoid.
#[test]
fn zeroed_pages_flipped_bits_and_truncation_are_noticed() {
    let home = tempfile::tempdir().unwrap();
    let path = home.path().join("index.redb");
    for whole in files(&path) {
        assert!(!is_refused(&path, &whole, "no damage"));
        let pages = whole.chunks(PAGE_BYTES).enumerate();
        let used = pages.filter(|(_, page)| page.iter().any(|byte| *byte != 0));
        let mut refused = 0;
        for at in used.map(|(number, _)| number * PAGE_BYTES) {
            let (mut zeroed, mut flipped) = (whole.clone(), whole.clone());
            zeroed[at..at + PAGE_BYTES].fill(0);
            flipped[at + 3] ^= 0x40;
            refused += usize::from(is_refused(&path, &zeroed, &format!("zeros at {at}")));
            refused += usize::from(is_refused(&path, &flipped, &format!("a bit behind {at}")));
        }
        assert!(refused >= 10, "{refused}");
        // The header, and the beginnings of its two commit slots.
        for at in (0..32).chain(64..68).chain(192..196) {
            for bit in [0x01, 0x80] {
                let mut flipped = whole.clone();
                flipped[at] ^= bit;
                is_refused(&path, &flipped, &format!("bit {bit} of byte {at}"));
            }
        }
        for len in [1, 100, PAGE_BYTES, 3 * PAGE_BYTES] {
            assert!(is_refused(&path, &whole[..len], "truncated"), "{len}");
        }
        for len in [whole.len() / 2, whole.len() - PAGE_BYTES, whole.len() - 1] {
            is_refused(&path, &whole[..len], &format!("truncated to {len}"));
        }
    }
}
