//! The files of SQLite, which any user of the folder can write.

use pickbox_types::name::Name;
use pickbox_types::sqlite::journal::JournalHeader;
use pickbox_types::sqlite::succession::is_successor;
use pickbox_types::sqlite::wal::{WalHeader, WalScan, example_wal};
use pickbox_types::sqlite::{DatabaseHeader, SideFile, example_database};

/// Takes bytes for a database, for a journal, for a write-ahead log, and for a name.
pub(super) fn take(bytes: &[u8]) {
    if let Some(header) = DatabaseHeader::parse(bytes) {
        assert!(header.page_bytes.is_power_of_two() && header.is_complete(u64::MAX));
    }
    if let Ok(name) = Name::new(bytes)
        && let Some((_, database)) = SideFile::parse_name(&name)
    {
        assert!(bytes.starts_with(database.as_bytes()) && database != name);
    }
    if let Some(header) = JournalHeader::parse(bytes) {
        assert!(bytes.starts_with(&header.to_bytes()));
        let record = usize::try_from(header.first_record(0)).ok().and_then(|at| bytes.get(at..));
        if let Some((number, page)) = record.and_then(|record| header.page_of(record)) {
            assert_eq!(Some(header.record(number, page).as_slice()), record);
        }
    }
    let page = |number: u32| {
        Some(bytes.chunks(512).nth(usize::try_from(number).ok()?.checked_sub(1)?)?.to_vec())
    };
    assert!(!is_successor(&page, &page, &[1]) || DatabaseHeader::parse(bytes).is_some());
    let Some(header) = WalHeader::parse(bytes) else { return };
    let mut scan = WalScan::new(header);
    let rest = |offset: u64| usize::try_from(offset).ok().and_then(|at| bytes.get(at..));
    while scan.take(rest(scan.offset()).unwrap_or_default()) {}
    let (committed, page_bytes) = (scan.committed(), u64::from(header.page_bytes));
    for (to, from) in committed.pages {
        assert!(rest(from + page_bytes).is_some(), "a page is within the log");
        assert!(Some(to + page_bytes) <= committed.database_bytes, "and within the database");
    }
}

pub(super) fn examples() -> Vec<Vec<u8>> {
    let journal = JournalHeader::new(1, 7, 2, 512);
    vec![
        [journal.to_bytes(), vec![0; 484], journal.record(2, &[3; 512])].concat(),
        example_database(&[1, 2]),
        example_wal(1, &[(1, 1, 0), (2, 2, 2), (3, 3, 0)]),
        example_wal(2, &[(u32::MAX, 1, u32::MAX), (1, 2, 1), (0, 3, 1)]),
        b"app.db-journal".to_vec(),
        b"app.db-mj0A1B2C93D".to_vec(),
    ]
}
