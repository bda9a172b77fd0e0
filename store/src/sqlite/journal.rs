//! Writes a rollback journal, and plays one back.

use std::io;

use pickbox_fs::File;
use pickbox_types::sqlite::journal::{JOURNAL_HEADER_BYTES, JournalHeader, names_super_journal};
use pickbox_types::sqlite::{MAGIC_BYTES, lock_page, page_offset};

/// Reads a page. What lies beyond the end of the file is zeros.
pub(super) fn read_page(file: &File, number: u32, page_bytes: u32) -> io::Result<Vec<u8>> {
    read_padded(file, page_offset(number, page_bytes), page_bytes)
}

pub(super) fn read_padded(file: &File, offset: u64, bytes: u32) -> io::Result<Vec<u8>> {
    let mut buffer = vec![0; usize::try_from(bytes).map_err(io::Error::other)?];
    match file.read_exact_at(&mut buffer, offset) {
        Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => Err(error),
        _ => Ok(buffer),
    }
}

/// The number of pages in so many bytes, the last of which may be incomplete.
pub(super) fn page_count(bytes: u64, page_bytes: u32) -> u32 {
    u32::try_from(bytes.div_ceil(page_bytes.into())).unwrap_or(u32::MAX)
}

/// Writes the pages `changed` of a database into an empty journal, and those that it loses if it shrinks to `new_bytes`.
pub(super) fn save_pages(
    database: &File,
    (changed, new_bytes): (&[u32], u64),
    (journal, nonce): (&File, u32),
    page_bytes: u32,
) -> io::Result<()> {
    let former_pages = page_count(database.stat()?.size, page_bytes);
    let whole_pages =
        u32::try_from(new_bytes / u64::from(page_bytes)).unwrap_or(u32::MAX).min(former_pages);
    let overwritten = changed.iter().copied().filter(|number| *number <= whole_pages);
    let saved = overwritten.chain(whole_pages + 1..=former_pages);
    let saved: Vec<_> = saved.filter(|number| *number != lock_page(page_bytes)).collect();
    let records = u32::try_from(saved.len()).map_err(io::Error::other)?;
    let header = JournalHeader::new(records, nonce, former_pages, page_bytes);
    let mut offset = header.first_record(0);
    journal.write_all_at(&header.to_bytes(), 0)?;
    journal.resize(offset)?;
    for number in saved {
        journal.write_all_at(
            &header.record(number, &read_page(database, number, page_bytes)?),
            offset,
        )?;
        offset += u64::from(header.record_bytes());
    }
    Ok(())
}

/// Whether [`roll_back`] does what SQLite would. A super-journal has a path that any user can choose, and that may mean
/// another file in the container of its program.
pub(super) fn stands_alone(journal: &File) -> bool {
    let mut end = [0; MAGIC_BYTES];
    journal
        .stat()
        .is_ok_and(|stat| journal.read_exact_at(&mut end, stat.size.saturating_sub(8)).is_ok())
        && !names_super_journal(&end)
}

/// Gives a database the size and the pages that a journal has for it. It is not synced.
pub(super) fn roll_back(journal: &File, database: &File) -> io::Result<()> {
    let Some(first) = header_at(journal, 0)? else { return Ok(()) };
    database.resize(former_bytes(first))?;
    for_each_page(journal, first, |number, page| {
        database.write_all_at(page, page_offset(number, first.page_bytes))
    })
}

/// As [`roll_back`], for the journal of a program. If that ended before it wrote to the database, the file keeps its
/// time: a new one would count as an edit, also on a host that is no longer the writer.
pub(super) fn roll_back_abandoned(journal: &File, database: &File) -> io::Result<()> {
    let Some(first) = header_at(journal, 0)? else { return Ok(()) };
    let before = database.stat()?;
    let mut is_unwritten = before.size == former_bytes(first);
    for_each_page(journal, first, |number, page| {
        is_unwritten = is_unwritten
            && read_page(database, number, first.page_bytes).is_ok_and(|it| it == page);
        Ok(())
    })?;
    // Equal pages are written too: after a failed sync, they may be equal only in memory.
    roll_back(journal, database)?;
    if is_unwritten {
        // Only its owner may set the time, and the database is sound without that.
        _ = database.set_mtime(before.mtime);
    }
    Ok(())
}

fn header_at(journal: &File, offset: u64) -> io::Result<Option<JournalHeader>> {
    let bytes = read_padded(journal, offset, u32::try_from(JOURNAL_HEADER_BYTES).unwrap_or(0))?;
    Ok(JournalHeader::parse(&bytes))
}

fn former_bytes(first: JournalHeader) -> u64 {
    u64::from(first.former_pages) * u64::from(first.page_bytes)
}

/// Visits the pages that a rollback writes, each with its number.
fn for_each_page(
    journal: &File,
    first: JournalHeader,
    mut visit: impl FnMut(u32, &[u8]) -> io::Result<()>,
) -> io::Result<()> {
    let (end, record_bytes) = (journal.stat()?.size, first.record_bytes());
    let mut offset = 0;
    while let Some(segment) = header_at(journal, offset)? {
        offset = first.first_record(offset);
        for _ in 0..segment.records {
            let record = read_padded(journal, offset, record_bytes)?;
            offset += u64::from(record_bytes);
            let Some((number, page)) = segment.page_of(&record).filter(|_| offset <= end) else {
                return Ok(());
            };
            if number <= first.former_pages {
                visit(number, page)?;
            }
        }
        offset = first.next_segment(offset);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use pickbox_fs::Folder;
    use pickbox_types::name::Name;
    use pickbox_types::sqlite::example_database;
    use pickbox_types::time::Time;

    use super::*;

    /// Gitea exited inside a transaction during a move, and its former host then reported a change as set aside.
    #[test]
    fn a_rollback_changes_the_time_only_if_it_changes_the_bytes() {
        let former = example_database(&[1, 2, 3]);
        for left in
            [former.clone(), example_database(&[1, 7, 3]), [former.clone(), vec![4; 512]].concat()]
        {
            let temporary = tempfile::tempdir().unwrap();
            let folder = Folder::open(temporary.path()).unwrap();
            let [database, journal] = ["db", "db-journal"]
                .map(|it| folder.root().create_new(&Name::new(it).unwrap()).unwrap());
            database.write_all_at(&former, 0).unwrap();
            save_pages(&database, (&[2, 3], 3 * 512), (&journal, 1), 512).unwrap();
            database.write_all_at(&left, 0).unwrap();
            database.set_mtime(Time::default()).unwrap();

            roll_back_abandoned(&journal, &database).unwrap();
            assert_eq!(fs::read(temporary.path().join("db")).unwrap(), former);
            assert_eq!(database.stat().unwrap().mtime == Time::default(), left == former);
        }
    }
}
