//! Erased entries are in no file of the log, and the log still opens.

use super::*;
use crate::disk::sim::Fault;

/// A log that has recycled its segments several times, compacted up to `compacted`.
fn used(last: u64, compacted: u64) -> (SimDisk, Wal<SimDisk>) {
    let (disk, mut wal) = created();
    wal.commit([hard_state(1)]).unwrap();
    for index in 1..=last {
        wal.commit([append(index, 1, 1_000)]).unwrap();
        if index <= compacted {
            wal.commit([compact(index, 1)]).unwrap();
        }
        maintain_all(&mut wal);
    }
    (disk, wal)
}

/// Whether any file has data of an entry of the first term.
fn has_data(disk: &SimDisk) -> bool {
    let files = segments(disk).into_iter().map(|name| disk.peek(&format!("wal/{name}")).unwrap());
    let is_data =
        |part: &[u8]| part.split(|byte| *byte == b'.').filter(|it| it.ends_with(b"/1")).count() > 3;
    files.into_iter().any(|bytes| bytes.chunks(64).any(is_data))
}

fn erase_all(wal: &mut Wal<SimDisk>, last: u64) -> Result<(), WalError> {
    wal.erase(Index::new(last))?;
    wal.commit([append(last + 1, 2, 100), compact(last, 1)])?;
    while wal.maintain()? == Maintained::More {}
    Ok(())
}

#[test]
fn erased_entries_are_in_no_file() {
    for (last, compacted) in [(1, 0), (1, 1), (35, 35), (35, 20), (41, 41), (47, 0)] {
        let (disk, mut wal) = used(last, compacted);
        assert!(has_data(&disk));
        assert!(!wal.erase(Index::new(last)).unwrap());
        maintain_all(&mut wal);
        assert_eq!(
            wal.erase(Index::new(last)).unwrap(),
            compacted == last,
            "it takes a compaction"
        );
        erase_all(&mut wal, last).unwrap();
        assert!(wal.erase(Index::new(last)).unwrap());
        assert!(!has_data(&disk), "{last}, {compacted}");
        let (wal, _) = after_power_cut(&disk);
        assert_eq!((wal.base(), wal.last()), (position(last, 1), position(last + 1, 2)));
    }
}

#[test]
fn an_erasure_ends_although_its_last_entries_are_truncated() {
    let (disk, mut wal) = used(10, 0);
    assert!(!wal.erase(Index::new(5)).unwrap());
    wal.commit([LogOp::Truncate { from: Index::new(6) }]).unwrap();
    erase_all(&mut wal, 5).unwrap();
    assert!(wal.erase(Index::new(5)).unwrap());
    assert!(!has_data(&disk));
    assert_eq!(after_power_cut(&disk).0.last(), position(6, 2));
}

#[test]
fn a_power_cut_at_any_step_of_an_erasure_loses_no_entry() {
    for (compacted, keep) in [(20, Keep::Nothing), (35, Keep::Nothing), (35, Keep::Everything)] {
        for step in 0.. {
            let (disk, mut wal) = used(35, compacted);
            disk.fail_at(disk.operations() + step, Fault::PowerOff);
            if erase_all(&mut wal, 35).is_ok() {
                break;
            }
            disk.restart(keep);
            let (wal, _) = reopen(&disk).unwrap();
            let kept = u64::try_from(contents(&wal).len()).unwrap();
            assert!(wal.last().index.get() >= 35 && wal.hard_state() == vote(1), "{step}");
            assert_eq!(wal.base().index.get() + kept, wal.last().index.get(), "{step}");
        }
    }
}
