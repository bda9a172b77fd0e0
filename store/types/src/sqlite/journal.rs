//! The rollback journal of SQLite: the former contents of the pages that a transaction changes.
//!
//! It consists of segments. Each begins at a sector with a header, which is followed by records: a page number, the
//! page and a checksum. Rolling back ends at the first header or record that is incomplete.

use super::{JOURNAL_MAGIC, is_page_size, lock_page, number_at};

/// The length of a header without its padding.
pub const JOURNAL_HEADER_BYTES: usize = 28;
const SECTOR_BYTES: u32 = 512;

/// The header of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JournalHeader {
    /// The number of records. `u32::MAX` stands for all up to the end of the file.
    pub records: u32,
    nonce: u32,
    /// The number of pages that the database had before the transaction.
    pub former_pages: u32,
    sector_bytes: u32,
    /// The size of a page.
    pub page_bytes: u32,
}

impl JournalHeader {
    /// The header of a new journal.
    #[must_use]
    pub fn new(records: u32, nonce: u32, former_pages: u32, page_bytes: u32) -> Self {
        Self { records, nonce, former_pages, sector_bytes: SECTOR_BYTES, page_bytes }
    }

    /// Parses the start of a segment; `None` if the journal ends here.
    #[must_use]
    pub fn parse(start: &[u8]) -> Option<Self> {
        let [records, nonce, former_pages, sector_bytes, page_bytes] =
            [8, 12, 16, 20, 24].map(|offset| number_at(start, offset));
        let header = Self {
            records: records?,
            nonce: nonce?,
            former_pages: former_pages?,
            sector_bytes: sector_bytes
                .filter(|it| it.is_power_of_two() && (32..=65_536).contains(it))?,
            page_bytes: page_bytes.filter(|it| is_page_size(*it))?,
        };
        start.starts_with(JOURNAL_MAGIC).then_some(header)
    }

    /// Its bytes, without padding.
    #[must_use]
    pub fn to_bytes(self) -> Vec<u8> {
        let words =
            [self.records, self.nonce, self.former_pages, self.sector_bytes, self.page_bytes];
        [JOURNAL_MAGIC, words.map(u32::to_be_bytes).as_flattened()].concat()
    }

    /// The offset of the first record of the segment that begins at `start`.
    #[must_use]
    pub fn first_record(self, start: u64) -> u64 {
        start + u64::from(self.sector_bytes)
    }

    /// The offset of the segment that follows a record which ends at `end`.
    #[must_use]
    pub fn next_segment(self, end: u64) -> u64 {
        end.next_multiple_of(self.sector_bytes.into())
    }

    /// The length of a record.
    #[must_use]
    pub fn record_bytes(self) -> u32 {
        self.page_bytes + 8
    }

    /// SQLite adds only every 200th byte, from the end.
    fn checksum(self, page: &[u8]) -> u32 {
        let sampled = page.iter().skip(1).rev().skip(199).step_by(200);
        sampled.fold(self.nonce, |sum, byte| sum.wrapping_add(u32::from(*byte)))
    }

    /// The record of a page.
    #[must_use]
    pub fn record(self, number: u32, page: &[u8]) -> Vec<u8> {
        [&number.to_be_bytes(), page, &self.checksum(page).to_be_bytes()].concat()
    }

    /// The number and the bytes of the page in a record; `None` if the journal ends here.
    #[must_use]
    pub fn page_of(self, record: &[u8]) -> Option<(u32, &[u8])> {
        let (number, rest) = record.split_first_chunk()?;
        let (page, checksum) = rest.split_last_chunk()?;
        let number = u32::from_be_bytes(*number);
        let is_valid = u32::try_from(page.len()) == Ok(self.page_bytes)
            && ![0, lock_page(self.page_bytes)].contains(&number)
            && u32::from_be_bytes(*checksum) == self.checksum(page);
        is_valid.then_some((number, page))
    }
}

/// Whether a journal that ends so belongs to a transaction over several databases. Then another file decides whether
/// it is to be rolled back.
#[must_use]
pub fn names_super_journal(end: &[u8]) -> bool {
    end.ends_with(JOURNAL_MAGIC)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_record_is_read_as_it_was_written(nonce: u32, number in 1..9_u32, page in prop::collection::vec(any::<u8>(), 512)) {
            let header = JournalHeader::new(1, nonce, 8, 512);
            prop_assert_eq!(JournalHeader::parse(&header.to_bytes()), Some(header));
            let mut record = header.record(number, &page);
            prop_assert_eq!(header.page_of(&record), Some((number, page.as_slice())));
            prop_assert_eq!(header.page_of(&record[1..]), None);
            let sum = nonce.wrapping_add(u32::from(page[312]) + u32::from(page[112]));
            prop_assert!(record.ends_with(&sum.to_be_bytes()));
            record[4 + 312] ^= 1;
            prop_assert_eq!(header.page_of(&record), None);
        }
    }
}
