//! What Pickbox has to know of SQLite's files: the header of a database, the files beside it, and the bytes that SQLite
//! locks. The sources are <https://sqlite.org/fileformat2.html> and <https://sqlite.org/walformat.html>.

pub mod journal;
pub mod state;
pub mod succession;
pub mod wal;
pub mod wal_index;

use std::ops::Range;

use crate::name::Name;

/// The length of the header of a database.
pub const HEADER_BYTES: usize = 100;
/// How many bytes of a side file [`SideFile::has_magic`] needs.
pub const MAGIC_BYTES: usize = 8;

const DATABASE_MAGIC: &[u8] = b"SQLite format 3\0";
const JOURNAL_MAGIC: &[u8] = &[0xd9, 0xd5, 0x05, 0xf9, 0x20, 0xa1, 0x63, 0xd7];
/// The version of the WAL format. The shared-memory file begins with it, in the byte order of its host.
const WAL_VERSION: u32 = 3_007_000;
const PAGE_BYTES_MIN: u32 = 512;
const PAGE_BYTES_MAX: u32 = 65_536;

/// In the database: write-locked by a writer that waits for the readers to end. No new reader can begin then.
pub const PENDING_LOCK: Range<u32> = 0x4000_0000..0x4000_0001;
/// In the database: write-locked during a write transaction with a rollback journal.
pub const RESERVED_LOCK: Range<u32> = 0x4000_0001..0x4000_0002;
/// In the database: read-locked by each reader, and by each connection in WAL mode once it has read anything.
/// Write-locked while the file is written in the other modes.
pub const SHARED_LOCK: Range<u32> = 0x4000_0002..0x4000_0200;
/// In the shared-memory file: write-locked during a write transaction.
pub const WAL_WRITE_LOCK: Range<u32> = 120..121;
/// In the shared-memory file: the first two locks of readers. One holds off checkpoints, the other resets of the WAL.
pub const WAL_READ_LOCKS: Range<u32> = 123..125;
/// In the shared-memory file: the locks of a writer and of a checkpoint.
pub const WAL_CHANGE_LOCKS: Range<u32> = 120..122;
/// In the shared-memory file: write-locked while that is rebuilt. Readers then wait as long as their busy timeout says.
pub const WAL_RECOVERY_LOCK: Range<u32> = 122..123;
/// In the shared-memory file: the locks of all readers.
pub const WAL_ALL_READ_LOCKS: Range<u32> = 123..128;
/// In the shared-memory file: read-locked by each connection. One that finds it free discards the file's contents.
pub const WAL_USE_LOCK: Range<u32> = 128..129;

/// Whether a file of this size can be a database, which consists of whole pages.
#[must_use]
pub fn has_database_size(bytes: u64) -> bool {
    bytes > 0 && bytes.is_multiple_of(PAGE_BYTES_MIN.into())
}

fn is_page_size(bytes: u32) -> bool {
    bytes.is_power_of_two() && (PAGE_BYTES_MIN..=PAGE_BYTES_MAX).contains(&bytes)
}

/// The big-endian number at an offset.
fn number_at(bytes: &[u8], offset: usize) -> Option<u32> {
    Some(u32::from_be_bytes(*bytes.get(offset..)?.first_chunk()?))
}

/// The number of the page that has the lock bytes. SQLite never uses it.
#[must_use]
pub fn lock_page(page_bytes: u32) -> u32 {
    PENDING_LOCK.start / page_bytes + 1
}

/// The offset of a page in the database. The first page has the number 1.
#[must_use]
pub fn page_offset(number: u32, page_bytes: u32) -> u64 {
    u64::from(number.saturating_sub(1)) * u64::from(page_bytes)
}

/// The header of a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DatabaseHeader {
    /// The size of a page.
    pub page_bytes: u32,
    /// Whether the database is in WAL mode.
    pub uses_wal: bool,
    /// Grows with each commit, except in WAL mode and in exclusive locking mode.
    change_counter: u32,
    /// The number of pages; `None` if the last writer was too old to maintain it.
    page_count: Option<u32>,
}

impl DatabaseHeader {
    /// What stands for the header of an empty file, which SQLite takes for a database without pages.
    #[must_use]
    pub fn of_empty_file(page_bytes: u32) -> Self {
        Self { page_bytes, uses_wal: false, change_counter: 0, page_count: Some(0) }
    }

    /// Parses the start of a file; `None` if it is no database, or an encrypted one.
    #[must_use]
    pub fn parse(start: &[u8]) -> Option<Self> {
        let header = start.get(..HEADER_BYTES).filter(|it| it.starts_with(DATABASE_MAGIC))?;
        let page_bytes = match number_at(header, 16)? >> 16 {
            1 => PAGE_BYTES_MAX,
            bytes => bytes,
        };
        let change_counter = number_at(header, 24)?;
        let page_count =
            number_at(header, 28).filter(|_| number_at(header, 92) == Some(change_counter));
        let uses_wal = header.get(19) == Some(&2);
        is_page_size(page_bytes).then_some(Self {
            page_bytes,
            uses_wal,
            change_counter,
            page_count,
        })
    }

    /// Whether a file of this size has all pages. One that is still being downloaded does not.
    #[must_use]
    pub fn is_complete(&self, file_bytes: u64) -> bool {
        file_bytes >= u64::from(self.page_count.unwrap_or(1)) * u64::from(self.page_bytes)
    }
}

/// A file that SQLite keeps beside a database. It only makes sense together with that very inode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SideFile {
    /// The rollback journal.
    Journal,
    /// The write-ahead log.
    Wal,
    /// The index of the write-ahead log.
    SharedMemory,
    /// Lists the journals of a transaction over several databases.
    SuperJournal,
}

impl SideFile {
    /// Those that have a fixed name.
    pub const NAMED: [Self; 3] = [Self::Wal, Self::SharedMemory, Self::Journal];

    fn suffix(self) -> &'static [u8] {
        match self {
            Self::Journal => b"-journal",
            Self::Wal => b"-wal",
            Self::SharedMemory => b"-shm",
            Self::SuperJournal => b"-mj",
        }
    }

    /// The kind of side file that a name stands for, and the name of its database.
    #[must_use]
    pub fn parse_name(name: &Name) -> Option<(Self, Name)> {
        let name = name.as_bytes();
        let named = |kind: Self, name: &[u8]| {
            Some((kind, Name::new(name.strip_suffix(kind.suffix())?).ok()?))
        };
        Self::NAMED.into_iter().find_map(|kind| named(kind, name)).or_else(|| {
            let (start, random) = name.split_last_chunk::<9>()?;
            named(Self::SuperJournal, start).filter(|_| random.iter().all(u8::is_ascii_hexdigit))
        })
    }

    /// The name of one of [`Self::NAMED`] beside a database; `None` if it would be too long.
    #[must_use]
    pub fn name_beside(self, database: &Name) -> Option<Name> {
        Name::new([database.as_bytes(), self.suffix()].concat()).ok()
    }

    /// Whether a file begins like a side file of this kind. A journal that does can be rolled back.
    #[must_use]
    pub fn has_magic(self, start: &[u8]) -> bool {
        match self {
            Self::Journal => start.starts_with(JOURNAL_MAGIC),
            Self::Wal => number_at(start, 0).is_some_and(|magic| magic & !1 == wal::MAGIC),
            Self::SharedMemory => start.starts_with(&WAL_VERSION.to_ne_bytes()),
            Self::SuperJournal => false,
        }
    }
}

/// A database with pages of 512 bytes, which are filled with these bytes. Only its header is valid.
#[cfg(any(test, feature = "testing"))]
#[must_use]
pub fn example_database(pages: &[u8]) -> Vec<u8> {
    let count = u32::try_from(pages.len()).unwrap_or(u32::MAX).to_be_bytes();
    let header = [DATABASE_MAGIC, &[2, 0, 2, 2], &[0; 8], &count, &[0; 68]].concat();
    let body = pages.iter().flat_map(|fill| [*fill; 512]).skip(header.len());
    header.into_iter().chain(body).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_database_is_known_by_its_header() {
        let mut bytes = example_database(&[1, 2, 3]);
        let header = DatabaseHeader::parse(&bytes).unwrap();
        assert_eq!((header.page_bytes, header.uses_wal), (512, true));
        assert!(header.is_complete(1_536) && !header.is_complete(1_024));
        assert_eq!(DatabaseHeader::parse(&bytes[..99]), None);
        bytes[16..18].copy_from_slice(&[0, 1]);
        assert_eq!(DatabaseHeader::parse(&bytes).unwrap().page_bytes, 65_536);
        bytes[16..18].copy_from_slice(b"is");
        assert_eq!(DatabaseHeader::parse(&bytes), None, "a text about SQLite");
    }

    #[test]
    fn a_side_file_names_its_database() {
        let name = |text: &str| Name::new(text).unwrap();
        for kind in SideFile::NAMED {
            let side = kind.name_beside(&name("app.db")).unwrap();
            assert_eq!(SideFile::parse_name(&side), Some((kind, name("app.db"))));
        }
        let parsed = SideFile::parse_name(&name("app-mj0A1B2C93D"));
        assert_eq!(parsed, Some((SideFile::SuperJournal, name("app"))));
        for other in ["app.db", "-wal", "..-wal", "app-wal.txt", "app-mjournalist"] {
            assert_eq!(SideFile::parse_name(&name(other)), None, "{other}");
        }
    }
}
