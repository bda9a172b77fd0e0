//! Finds the committed pages in a write-ahead log of SQLite, as its own recovery does.
//!
//! A log is a header and a series of frames, each with one page. A frame is valid if it has the salt of the header and
//! continues the running checksum. The last frame of a transaction has the new size of the database.

use std::collections::BTreeMap;

use super::{WAL_VERSION, is_page_size, number_at};

/// The length of the header of a log.
pub const WAL_HEADER_BYTES: usize = 32;
/// If the lowest bit is set too, checksums read words as big-endian.
pub(super) const MAGIC: u32 = 0x377f_0682;
const FRAME_HEADER_BYTES: usize = 24;

/// The header of a log. It changes whenever the log starts again from its beginning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WalHeader {
    magic: u32,
    /// The size of a page.
    pub page_bytes: u32,
    salt: [u32; 2],
    checksum: [u32; 2],
}

fn pair_at(bytes: &[u8], offset: usize) -> Option<[u32; 2]> {
    Some([number_at(bytes, offset)?, number_at(bytes, offset + 4)?])
}

fn checksum(magic: u32, [mut first, mut second]: [u32; 2], bytes: &[u8]) -> [u32; 2] {
    let word = if magic & 1 == 1 { u32::from_be_bytes } else { u32::from_le_bytes };
    for [even, odd] in bytes.as_chunks::<4>().0.as_chunks::<2>().0 {
        first = first.wrapping_add(word(*even)).wrapping_add(second);
        second = second.wrapping_add(word(*odd)).wrapping_add(first);
    }
    [first, second]
}

/// The checksum of the shared-memory file, which reads words in the byte order of this host.
pub(super) fn native_checksum(bytes: &[u8]) -> [u32; 2] {
    checksum(u32::from(cfg!(target_endian = "big")), [0, 0], bytes)
}

fn words(words: &[u32]) -> Vec<u8> {
    words.iter().flat_map(|word| word.to_be_bytes()).collect()
}

/// Makes the bytes of a new log.
#[derive(Debug)]
pub struct WalWriter {
    magic: u32,
    salt: [u32; 2],
    checksum: [u32; 2],
}

impl WalWriter {
    /// Returns it with the header of the log. Frames of a former log must have another salt.
    #[must_use]
    pub fn new(page_bytes: u32, salt: [u32; 2]) -> (Self, Vec<u8>) {
        // SQLite reads both byte orders.
        let magic = MAGIC | salt[0] & 1;
        let fields = words(&[magic, WAL_VERSION, page_bytes, 0, salt[0], salt[1]]);
        let checksum = checksum(magic, [0, 0], &fields);
        (Self { magic, salt, checksum }, [fields, words(&checksum)].concat())
    }

    /// The next frame. `page_count` is the new size of the database if the frame commits, else 0.
    pub fn frame(&mut self, number: u32, page: &[u8], page_count: u32) -> Vec<u8> {
        let start = words(&[number, page_count]);
        self.checksum = checksum(self.magic, checksum(self.magic, self.checksum, &start), page);
        [&start, &words(&self.salt), &words(&self.checksum), page].concat()
    }
}

impl WalHeader {
    /// Parses the start of a log; `None` if SQLite would take the log for empty.
    #[must_use]
    pub fn parse(start: &[u8]) -> Option<Self> {
        let (magic, page_bytes) = (number_at(start, 0)?, number_at(start, 8)?);
        let header =
            Self { magic, page_bytes, salt: pair_at(start, 16)?, checksum: pair_at(start, 24)? };
        let is_valid = magic & !1 == MAGIC
            && number_at(start, 4)? == WAL_VERSION
            && is_page_size(page_bytes)
            && checksum(magic, [0, 0], start.get(..24)?) == header.checksum;
        is_valid.then_some(header)
    }
}

/// The result of the transactions in a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CommittedPages {
    /// The size of the database after the last transaction; `None` without any.
    pub database_bytes: Option<u64>,
    /// For the offset of a page in the database, the offset of its newest version in the log.
    pub pages: BTreeMap<u64, u64>,
}

/// Reads the frames of a log in order.
#[derive(Clone, Debug)]
pub struct WalScan {
    header: WalHeader,
    checksum: [u32; 2],
    offset: u64,
    /// The checksum and the offset behind the last commit.
    last_commit: ([u32; 2], u64),
    /// The pages of a transaction whose end was not found yet.
    open: BTreeMap<u64, u64>,
    committed: CommittedPages,
}

impl WalScan {
    /// Begins behind the header.
    #[must_use]
    pub fn new(header: WalHeader) -> Self {
        let (open, committed) = (BTreeMap::new(), CommittedPages::default());
        Self {
            header,
            checksum: header.checksum,
            offset: length(WAL_HEADER_BYTES),
            last_commit: (header.checksum, length(WAL_HEADER_BYTES)),
            open,
            committed,
        }
    }

    /// The offset of the next frame.
    #[must_use]
    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// Takes the whole frames among the bytes from [`Self::offset`] on. Returns false at the end of the log: if there is
    /// no whole frame, or an invalid one.
    pub fn take(&mut self, bytes: &[u8]) -> bool {
        let page_bytes = usize::try_from(self.header.page_bytes).unwrap_or_default();
        let mut frames = bytes.chunks_exact(FRAME_HEADER_BYTES + page_bytes);
        frames.len() > 0 && frames.all(|frame| self.take_frame(frame).is_some())
    }

    fn take_frame(&mut self, frame: &[u8]) -> Option<()> {
        let ([number, page_count], magic) = (pair_at(frame, 0)?, self.header.magic);
        let sum = checksum(magic, self.checksum, frame.get(..8)?);
        let sum = checksum(magic, sum, frame.get(FRAME_HEADER_BYTES..)?);
        if pair_at(frame, 8)? != self.header.salt || pair_at(frame, 16)? != sum {
            return None;
        }
        let page_bytes = u64::from(self.header.page_bytes);
        let place = u64::from(number.checked_sub(1)?) * page_bytes;
        self.open.insert(place, self.offset + length(FRAME_HEADER_BYTES));
        (self.checksum, self.offset) = (sum, self.offset + length(frame.len()));
        if page_count > 0 {
            self.last_commit = (self.checksum, self.offset);
            self.committed.pages.extend(std::mem::take(&mut self.open));
            self.committed.database_bytes = Some(u64::from(page_count) * page_bytes);
        }
        Some(())
    }

    /// Goes back to the end of the last commit, and returns its offset. After a rollback, other frames follow there.
    pub fn rewind(&mut self) -> u64 {
        self.open.clear();
        (self.checksum, self.offset) = self.last_commit;
        self.offset
    }

    /// What the frames so far have committed.
    #[must_use]
    pub fn committed(&self) -> CommittedPages {
        let CommittedPages { database_bytes, ref pages } = self.committed;
        let within = pages.range(..database_bytes.unwrap_or_default());
        CommittedPages { database_bytes, pages: within.map(|(to, from)| (*to, *from)).collect() }
    }
}

fn length(bytes: usize) -> u64 {
    u64::try_from(bytes).unwrap_or(u64::MAX)
}

/// A log with pages of 512 bytes. Each frame is a page number, the byte that fills the page, and the number of pages
/// of the database if the frame commits, else 0.
#[cfg(any(test, feature = "testing"))]
#[must_use]
pub fn example_wal(salt: u32, frames: &[(u32, u8, u32)]) -> Vec<u8> {
    let (mut writer, mut log) = WalWriter::new(512, [salt, 7]);
    for &(number, fill, page_count) in frames {
        log.extend(writer.frame(number, &[fill; 512], page_count));
    }
    log
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const FRAME_BYTES: usize = FRAME_HEADER_BYTES + 512;

    /// The size of the database, and the byte that fills each committed page.
    type Outcome = (Option<u64>, BTreeMap<u64, u8>);

    fn scanned(log: &[u8], piece_bytes: usize) -> Outcome {
        let mut scan = WalScan::new(WalHeader::parse(log).unwrap());
        let at = |offset: u64| usize::try_from(offset).unwrap();
        while scan.take(&log[at(scan.offset())..log.len().min(at(scan.offset()) + piece_bytes)]) {}
        let CommittedPages { database_bytes, pages } = scan.committed();
        (database_bytes, pages.into_iter().map(|(to, from)| (to, log[at(from)])).collect())
    }

    fn expected(frames: &[(u32, u8, u32)]) -> Outcome {
        let Some(last) = frames.iter().rposition(|frame| frame.2 > 0) else {
            return Outcome::default();
        };
        let kept = frames[..=last].iter().filter(|frame| frame.0 <= frames[last].2);
        let pages = kept.map(|(number, fill, _)| (u64::from(number - 1) * 512, *fill)).collect();
        (Some(u64::from(frames[last].2) * 512), pages)
    }

    fn frames() -> impl Strategy<Value = Vec<(u32, u8, u32)>> {
        prop::collection::vec((1..9_u32, any::<u8>(), prop_oneof![Just(0), 1..9_u32]), 1..12)
    }

    proptest! {
        #[test]
        fn whole_transactions_before_the_first_damage_count(
            frames in frames(), salt: u32, damaged: prop::sample::Index, piece in FRAME_BYTES..3_000,
        ) {
            let mut log = example_wal(salt, &frames);
            prop_assert_eq!(scanned(&log, piece), expected(&frames));
            let offset = damaged.index(log.len() - WAL_HEADER_BYTES);
            let before = expected(&frames[..offset / FRAME_BYTES]);
            prop_assert_eq!(&scanned(&log[..WAL_HEADER_BYTES + offset], piece), &before);
            log[WAL_HEADER_BYTES + offset] ^= 1;
            prop_assert_eq!(scanned(&log, piece), before);
        }

        #[test]
        fn frames_from_before_a_reset_do_not_count(old in frames(), new in frames()) {
            let mut log = example_wal(2, &new);
            log.extend(example_wal(4, &old).into_iter().skip(log.len()));
            prop_assert_eq!(scanned(&log, 4_096), expected(&new));
        }
    }
}
