//! The index against a map, and over damaged files.

use std::collections::BTreeMap;
use std::fs;

use pickbox_fs::Folder;
use pickbox_types::name::RelPath;
use proptest::prelude::*;
use tempfile::TempDir;

use super::*;
use crate::contents::chunks::CHUNK_BYTES_MIN;

/// List `n` has 150 chunks more than the one before, and shares most with its neighbours.
fn list(n: u32) -> (ContentId, Vec<Chunk>) {
    let len = u32::try_from(CHUNK_BYTES_MIN).unwrap();
    let chunk = |at: u32| Chunk { len, ..Chunk::of(u64::from(at * len), &(at + n).to_le_bytes()) };
    (ContentId::of(&n.to_le_bytes()), (0..=n * 150).map(chunk).collect())
}

fn open(home: &TempDir) -> ChunkIndex {
    ChunkIndex::new(Folder::open(home.path()).unwrap().dir(&RelPath::root()).unwrap())
}

fn filled(home: &TempDir) -> ChunkIndex {
    let mut index = open(home);
    (0..3).map(list).for_each(|(content, chunks)| index.add(content, chunks));
    while index.work() {}
    index
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]

    #[test]
    fn the_index_finds_the_chunks_of_its_lists_and_no_others(
        changes in prop::collection::vec((0..5_u32, any::<bool>()), 0..8),
    ) {
        let home = tempfile::tempdir().unwrap();
        let (mut index, mut map) = (open(&home), BTreeMap::new());
        for (n, adds) in [(4, true), (3, true), (4, false)].into_iter().chain(changes) {
            let (content, chunks) = list(n);
            if adds {
                map.insert(content, chunks.clone());
                index.add(content, chunks);
            } else if map.remove(&content).is_some() {
                let number = index.read(|tables| tables.number(content)).unwrap();
                index.remove(number);
            }
            while index.work() {}
            prop_assert_eq!(index.read(|tables| tables.orphans(None, usize::MAX)).0, 0);
        }
        for (content, chunks) in (0..5).map(list) {
            for chunk in chunks.iter().step_by(37) {
                let is_held = map.contains_key(&content);
                let places = index.read(|tables| tables.places(chunk.id));
                prop_assert_eq!(places.contains(&(content, chunk.offset)), is_held);
                prop_assert_eq!(index.page(content, chunk.offset).map(|page| page[0]), is_held.then_some(*chunk));
            }
        }
    }
}

#[test]
fn a_list_that_was_cut_off_does_not_count() {
    let home = tempfile::tempdir().unwrap();
    let (content, chunks) = list(4);
    let mut index = open(&home);
    index.add(content, chunks);
    index.work();
    index.sync();
    index = open(&home);
    assert!(!index.has(content));
    let lists = index.read(|tables| tables.lists_before(u64::MAX, 9));
    assert_eq!(lists, [IndexedList { number: 0, content, is_whole: false }]);
}

#[test]
fn a_damaged_index_is_dropped_and_a_sound_one_is_kept() {
    let home = tempfile::tempdir().unwrap();
    let path = home.path().join(CHUNK_INDEX);
    for page in 0..12 {
        drop(filled(&home));
        assert!(open(&home).has(list(2).0));
        let mut bytes = fs::read(&path).unwrap();
        bytes[page * 4096] ^= 0xA5;
        fs::write(&path, bytes).unwrap();
        assert!(!open(&home).has(list(2).0));
    }
}
