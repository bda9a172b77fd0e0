//! Writes a rollback journal, and plays one back.

use std::io;

use pickbox_types::sqlite::journal::{JOURNAL_HEADER_BYTES, JournalHeader, names_super_journal};
use pickbox_types::sqlite::{MAGIC_BYTES, lock_page, page_offset};

use crate::folder::File;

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
    let offset = journal.stat().map_or(0, |stat| stat.size).saturating_sub(8);
    journal.read_exact_at(&mut end, offset).is_ok() && !names_super_journal(&end)
}

/// Gives a database the size and the pages that a journal has for it. It is not synced.
pub(super) fn roll_back(journal: &File, database: &File) -> io::Result<()> {
    let header_at = |offset| {
        let bytes = read_padded(journal, offset, u32::try_from(JOURNAL_HEADER_BYTES).unwrap_or(0))?;
        io::Result::Ok(JournalHeader::parse(&bytes))
    };
    let Some(first) = header_at(0)? else { return Ok(()) };
    let (end, record_bytes) = (journal.stat()?.size, first.record_bytes());
    database.resize(u64::from(first.former_pages) * u64::from(first.page_bytes))?;
    let mut offset = 0;
    while let Some(segment) = header_at(offset)? {
        offset = first.first_record(offset);
        for _ in 0..segment.records {
            let record = read_padded(journal, offset, record_bytes)?;
            offset += u64::from(record_bytes);
            let Some((number, page)) = segment.page_of(&record).filter(|_| offset <= end) else {
                return Ok(());
            };
            if number <= first.former_pages {
                database.write_all_at(page, page_offset(number, first.page_bytes))?;
            }
        }
        offset = first.next_segment(offset);
    }
    Ok(())
}
