//! Writes the committed pages of a write-ahead log into a copy of its database.

use pickbox_fs::File;
use pickbox_types::sqlite::wal::{CommittedPages, WalHeader, WalScan};

use super::copy::{CopyFailure, unreadable};
use crate::contents::live_file::read_exact;

/// The pages that the copy still lacks.
#[derive(Debug)]
pub(super) struct WalFold {
    page_bytes: usize,
    committed: CommittedPages,
}

impl WalFold {
    /// Takes the commits that a scan has found. `file_bytes` is the size of the database and its log together.
    pub(super) fn new(
        scan: &WalScan,
        header: WalHeader,
        file_bytes: u64,
    ) -> Result<Self, CopyFailure> {
        let committed = scan.committed();
        // Each new page is in the log, except the one with the locks. SQLite takes a larger size for corruption too.
        if committed.database_bytes > Some(file_bytes + u64::from(header.page_bytes)) {
            return Err(unreadable("the write-ahead log of this SQLite database is corrupt"));
        }
        Ok(Self { page_bytes: usize::try_from(header.page_bytes).map_err(unreadable)?, committed })
    }

    /// Writes as many pages as `buffer` holds, and calls `written` with the offset of each.
    pub(super) fn write_some(
        &mut self,
        (wal, copy): (&File, &File),
        buffer: &mut [u8],
        mut written: impl FnMut(u64),
    ) -> Result<(), CopyFailure> {
        for page in buffer.chunks_exact_mut(self.page_bytes) {
            let Some((to, from)) = self.committed.pages.pop_first() else { break };
            read_exact(wal, page, from)?;
            copy.write_all_at(page, to).map_err(CopyFailure::Target)?;
            written(to);
        }
        Ok(())
    }

    pub(super) fn is_done(&self) -> bool {
        self.committed.pages.is_empty()
    }

    /// The size of the database after the last commit; `None` without any.
    pub(super) fn database_bytes(&self) -> Option<u64> {
        self.committed.database_bytes
    }
}
