//! The log in normal operation.

use super::*;

/// Source: Raft paper, figure 2: term, vote and log survive a crash.
#[test]
fn what_was_committed_is_there_after_a_power_cut() {
    let (disk, mut wal) = created();
    wal.commit([reset(0, 0), hard_state(3), append(1, 3, 100), append(2, 3, 10)]).unwrap();

    let (wal, restored) = after_power_cut(&disk);
    assert_eq!(wal.hard_state(), vote(3));
    assert_eq!(wal.last(), position(2, 3));
    assert_eq!(contents(&wal), [(1, 3, data(&entry(1, 3, 100))), (2, 3, data(&entry(2, 3, 10)))]);
    assert_eq!(restored.last(), position(2, 3));
    assert_eq!(restored.hard_state(), vote(3));
    assert_eq!(restored.members(), &members(1));
}

/// Source: the module's promise: one vectored write and one fdatasync for each batch.
#[test]
fn a_batch_costs_one_write_and_one_sync() {
    let (disk, mut wal) = created();
    for round in 0..10 {
        let before = disk.counters();
        let first = 3 * round + 1;
        let batch = (first..first + 3).map(|index| append(index, 1, 50));
        wal.commit([hard_state(round + 1)].into_iter().chain(batch)).unwrap();
        let after = disk.counters();
        assert_eq!((after.writes - before.writes, after.syncs - before.syncs), (1, 1));
        assert_eq!(after.dir_syncs, before.dir_syncs);
    }
    assert_eq!((wal.counters().writes, wal.counters().syncs), (11, 11), "with the head's own");
}

/// Source: the module's promise: the next segment is prepared in advance.
#[test]
fn a_batch_that_begins_a_prepared_segment_costs_no_more() {
    let (disk, mut wal) = created();
    maintain_all(&mut wal);
    let mut rotations = 0;
    for index in 1..=40 {
        let before = disk.counters();
        wal.commit([append(index, 1, 1000)]).unwrap();
        let after = disk.counters();
        assert_eq!((after.writes - before.writes, after.syncs - before.syncs), (1, 1));
        rotations = wal.counters().rotations;
        maintain_all(&mut wal);
    }
    assert!(rotations >= 3, "40 entries of 1000 bytes take several segments");
    let (wal, _) = after_power_cut(&disk);
    assert_eq!(contents(&wal).len(), 40);
}

/// Source: an empty batch causes no write and no sync.
#[test]
fn an_empty_batch_costs_nothing() {
    let (disk, mut wal) = created();
    let before = disk.operations();
    wal.commit([]).unwrap();
    assert_eq!(disk.operations(), before);
}

/// Source: Raft paper, 5.3: a follower's conflicting suffix is replaced.
#[test]
fn a_truncated_suffix_is_gone_and_the_new_one_there() {
    let (disk, mut wal) = created();
    wal.commit((1..=5).map(|index| append(index, 1, 20))).unwrap();
    wal.commit([LogOp::Truncate { from: Index::new(3) }, append(3, 2, 30)]).unwrap();
    let before = contents(&wal);
    let terms: Vec<_> = before.iter().map(|(index, term, _)| (*index, *term)).collect();
    assert_eq!(terms, [(1, 1), (2, 1), (3, 2)]);
    assert_eq!(contents(&after_power_cut(&disk).0), before);
}

/// Source: a batch larger than a segment is divided between records, in order.
#[test]
fn a_batch_larger_than_a_segment_spans_several() {
    let (disk, mut wal) = created();
    wal.commit((1..=60).map(|index| append(index, 1, 1000))).unwrap();
    assert!(wal.counters().rotations >= 5);
    let (wal, _) = after_power_cut(&disk);
    assert_eq!(contents(&wal).len(), 60);
}

/// Source: log compaction drops whole segments, and the remaining log is readable.
#[test]
fn compaction_drops_whole_segments_and_uses_them_again() {
    let (disk, mut wal) = created();
    for index in 1..=100 {
        wal.commit([append(index, 1, 1000)]).unwrap();
        if index % 10 == 0 {
            wal.commit([compact(index - 3, 1)]).unwrap();
        }
        maintain_all(&mut wal);
        assert!(segments(&disk).len() <= 4, "{:?}", segments(&disk));
    }
    let (wal, restored) = after_power_cut(&disk);
    assert_eq!(restored.base(), position(97, 1), "the mark is in the log");
    assert_eq!(restored.last(), position(100, 1));
    assert_eq!(restored.members(), &members(1));
    assert_eq!(contents(&wal).len(), 3);
}

/// Source: an idle witness proves its disk by this record, for years.
#[test]
fn a_repeated_compaction_without_entries_drops_segments_too() {
    let (disk, mut wal) = created();
    wal.commit([reset(0, 0), hard_state(2), append(1, 1, 10), append(2, 2, 10)]).unwrap();
    for (round, last) in [(1, 2), (2, 3)] {
        for _ in 0..500 {
            wal.commit([compact(last, 2)]).unwrap();
            maintain_all(&mut wal);
        }
        assert!(wal.counters().rotations > 3 && segments(&disk).len() <= 2, "round {round}");
        let (reopened, restored) = after_power_cut(&disk);
        assert_eq!((restored.base(), restored.last()), (position(last, 2), position(last, 2)));
        assert_eq!((restored.hard_state(), restored.members()), (vote(2), &members(1)));
        wal = reopened;
        wal.commit([append(last + 1, 2, 10)]).unwrap();
    }
}

/// Source: a state installed from the leader replaces the log (Raft paper, 7).
#[test]
fn a_reset_empties_the_log_and_sets_its_beginning() {
    let (disk, mut wal) = created();
    wal.commit([hard_state(2)].into_iter().chain((1..=30).map(|i| append(i, 2, 1000)))).unwrap();
    wal.commit([reset(500, 2), append(501, 2, 10)]).unwrap();
    maintain_all(&mut wal);
    assert!(segments(&disk).len() <= 2, "one in use, one prepared");
    let (mut wal, restored) = after_power_cut(&disk);
    assert_eq!((wal.base(), wal.last()), (position(500, 2), position(501, 2)));
    assert_eq!(restored.base(), position(500, 2));
    assert_eq!(wal.hard_state(), vote(2));
    wal.commit([append(502, 2, 10)]).unwrap();
    assert_eq!(contents(&wal).len(), 2);
}

/// Source: the members in force are those of the last members entry that was not truncated.
#[test]
fn members_survive_rotation_compaction_and_truncation() {
    let (disk, mut wal) = created();
    let change = |index, count| {
        let content = Content::Members(members(count));
        let (index, term) = (Index::new(index), Term::new(1));
        LogOp::Append(vec![Arc::new(Entry { index, term, content })])
    };
    wal.commit([reset(0, 0), change(1, 2), append(2, 1, 10), change(3, 3)]).unwrap();
    wal.commit([LogOp::Truncate { from: Index::new(3) }]).unwrap();
    wal.commit((3..=40).map(|index| append(index, 1, 1000))).unwrap();
    let through = position(35, 1);
    wal.commit([LogOp::Compact { through, members: members(2) }]).unwrap();
    maintain_all(&mut wal);
    let (_, restored) = after_power_cut(&disk);
    assert_eq!(restored.members(), &members(2));
    assert!(restored.base().index.get() > 20, "older segments are gone");
}

/// Source: the core reads old entries for a slow peer. Compacted entries are no error.
#[test]
fn a_read_gives_what_is_there() {
    let (_, mut wal) = created();
    wal.commit((1..=30).map(|index| append(index, 1, 1000))).unwrap();
    wal.commit([compact(10, 1)]).unwrap();
    let read = |from, through| {
        let entries = wal.read(Index::new(from), Index::new(through)).unwrap();
        entries.iter().map(|entry| entry.index.get()).collect::<Vec<_>>()
    };
    assert_eq!(read(12, 14), [12, 13, 14]);
    assert_eq!(read(29, 40), [29, 30]);
    assert_eq!(read(5, 12), [0_u64; 0], "it begins before the log does");
}

/// Source: a node that was never set up is distinguished from one whose log is lost.
#[test]
fn no_log_is_a_named_error() {
    let disk = SimDisk::new();
    assert!(matches!(reopen(&disk), Err(WalError::NotFound)));
}

/// Source: if the set-up was interrupted before the identity was stored, it starts again from the
/// beginning.
#[test]
fn create_removes_what_an_interrupted_creation_left() {
    let (disk, mut wal) = created();
    wal.commit([append(1, 1, 10)]).unwrap();
    let wal = Wal::create(disk.clone(), OPTIONS).unwrap();
    assert_eq!(wal.last(), position(0, 0));
    assert_eq!(contents(&after_power_cut(&disk).0), []);
}

/// A burst is written once. Small batches after it get written blocks again.
#[test]
fn zeros_are_written_only_ahead_of_small_batches() {
    const KIB: u64 = 1024;
    let directory = tempfile::tempdir().unwrap();
    let disk = crate::disk::RealDisk::open(&directory.path().join("state")).unwrap();
    let options = Options { segment_bytes: 2 * 1024 * 1024, nonce_seed: 7 };
    let mut wal = Wal::create(disk.clone(), options).unwrap();
    let mut zeroed_after = |indexes: std::ops::Range<u64>, bytes| {
        for index in indexes {
            wal.commit([append(index, 1, bytes)]).unwrap();
            while wal.maintain().unwrap() == Maintained::More {}
        }
        wal.counters().zeroed_bytes
    };
    assert_eq!(zeroed_after(1..11, 500_000), 0);
    assert_eq!(zeroed_after(11..12, 1_000), 256 * KIB);
    assert_eq!(zeroed_after(12..42, 10_000), 512 * KIB);
    drop(wal);
    assert_eq!(Wal::restore(disk, options).unwrap().0.last(), position(41, 1));
}
