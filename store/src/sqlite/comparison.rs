//! Finds the pages in which a database differs from a new version. It takes no lock, and counts only while the files of
//! the database stay as they were.

use std::io;

use pickbox_fs::{Dir, File};
use pickbox_types::content_id::ContentId;
use pickbox_types::hasher::Hasher;
use pickbox_types::sqlite::succession::is_successor;
use pickbox_types::sqlite::wal::{CommittedPages, WAL_HEADER_BYTES, WalHeader, WalScan};
use pickbox_types::sqlite::{SideFile, lock_page, page_offset};

use super::files::{DatabaseStamp, OpenDatabase};
use super::journal::{page_count, read_padded, read_page};

/// Bytes of a log that are read at a time. The largest frame fits.
const PIECE_BYTES: usize = 1 << 20;
/// Bytes of a database that are compared in one step.
const STEP_BYTES: u32 = 32 << 20;

/// The committed pages of a log.
pub(super) fn committed_pages(wal: &File, page_bytes: u32) -> io::Result<CommittedPages> {
    let header = WalHeader::parse(&wal.read_up_to(WAL_HEADER_BYTES)?);
    let Some(header) = header.filter(|it| it.page_bytes == page_bytes) else {
        return Ok(CommittedPages::default());
    };
    let (mut scan, mut buffer) = (WalScan::new(header), vec![0; PIECE_BYTES]);
    loop {
        let read = wal.read_at(&mut buffer, scan.offset())?;
        if !scan.take(buffer.get(..read).unwrap_or_default()) {
            return Ok(scan.committed());
        }
    }
}

/// The result of a comparison.
#[derive(Clone, Debug)]
pub(super) struct Difference {
    /// The numbers of the pages to write, in order.
    pub(super) changed: Vec<u32>,
    /// The content of the database, with the commits in its log.
    pub(super) former: ContentId,
    pub(super) is_successor: bool,
}

/// A comparison that is under way.
#[derive(Debug)]
pub(super) struct Comparison {
    stamp: DatabaseStamp,
    content: ContentId,
    committed: CommittedPages,
    compared_pages: u32,
    changed: Vec<u32>,
    hasher: Hasher,
    difference: Option<Difference>,
}

impl Comparison {
    /// Begins to compare a database that has this stamp with the version `content`, which `replaces` another one.
    pub(super) fn new(
        (dir, database): (&Dir, &OpenDatabase),
        stamp: DatabaseStamp,
        (content, replaces): (ContentId, Option<ContentId>),
    ) -> io::Result<Self> {
        let wal = database.side_file(dir, SideFile::Wal).map_err(|error| error.errno())?;
        let committed =
            wal.map(|wal| committed_pages(&wal, database.header.page_bytes)).transpose()?;
        Ok(Self {
            stamp,
            content,
            committed: committed.unwrap_or_default(),
            compared_pages: 0,
            changed: Vec::new(),
            hasher: replaces.map_or_else(Hasher::default, Hasher::like),
            difference: None,
        })
    }

    pub(super) fn is_about(&self, stamp: &DatabaseStamp, content: ContentId) -> bool {
        self.content == content && self.stamp.is_like(stamp)
    }

    /// Compares the next pages. Returns the result once there is one.
    pub(super) fn step(
        &mut self,
        (dir, database): (&Dir, &OpenDatabase),
        next: &File,
    ) -> io::Result<Option<&Difference>> {
        if self.difference.is_some() {
            return Ok(self.difference.as_ref());
        }
        let wal = database.side_file(dir, SideFile::Wal).map_err(|error| error.errno())?;
        let (page_bytes, committed) = (database.header.page_bytes, &self.committed);
        let old_page = |number| match wal
            .as_ref()
            .zip(committed.pages.get(&page_offset(number, page_bytes)))
        {
            Some((wal, offset)) => read_padded(wal, *offset, page_bytes),
            None => read_page(&database.file, number, page_bytes),
        };
        let new_page = |number| read_page(next, number, page_bytes);
        let old_bytes = committed.database_bytes.unwrap_or(self.stamp.database.size);
        let [old_pages, new_pages] =
            [old_bytes, next.stat()?.size].map(|it| page_count(it, page_bytes));
        if old_pages == 0 {
            // Any connection could have made the new version out of an empty file.
            let changed = (1..=new_pages).filter(|it| *it != lock_page(page_bytes)).collect();
            let former = ContentId::of(&[]);
            return Ok(Some(self.difference.insert(Difference {
                changed,
                former,
                is_successor: true,
            })));
        }
        let last = old_pages
            .max(new_pages)
            .min(self.compared_pages.saturating_add(STEP_BYTES / page_bytes));
        for number in self.compared_pages + 1..=last {
            let old = (number <= old_pages).then(|| old_page(number)).transpose()?;
            self.hasher.update(old.as_deref().unwrap_or_default());
            // The page with the locks must not be written, and a hole reads as zeros.
            let is_kept =
                |new: Vec<u8>| old.map_or(number == lock_page(page_bytes), |old| old == new);
            if number <= new_pages && !is_kept(new_page(number)?) {
                self.changed.push(number);
            }
        }
        self.compared_pages = last;
        if last == old_pages.max(new_pages) {
            let changed = std::mem::take(&mut self.changed);
            let is_successor =
                is_successor(&|at| old_page(at).ok(), &|at| new_page(at).ok(), &changed);
            let former = std::mem::take(&mut self.hasher).finish().into_id();
            self.difference = Some(Difference { changed, former, is_successor });
        }
        Ok(self.difference.as_ref())
    }
}
