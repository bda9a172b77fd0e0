//! Finds a content on this disk. The content worker asks on its own thread, and the last commit of the index answers.
//! The answer may be stale, so the reader verifies what it reads.

use std::ops::Range;

use pickbox_types::content_id::ContentId;
use pickbox_types::history_rows::HistoryKey;
use pickbox_types::interim::InterimVersion;
use pickbox_types::name::RelPath;
use pickbox_types::record::Body;
use pickbox_types::stat::Stat;
use serde::{Deserialize, Serialize};

use crate::index::{IndexError, Reader};
use crate::placed::{LocalId, Placed, ReadTables};

/// Most files in one answer.
const PLACES_MAX: usize = 4;
/// Files of the log whose rows are looked at for one content. This node may have placed only some of them.
const CANDIDATES_MAX: usize = 16;
/// Rows in one page.
const PAGE_ROWS: usize = 128;

/// A file of the folder, as its row describes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalFile {
    /// Its row.
    pub row: LocalId,
    /// Its path.
    pub path: RelPath,
    /// Its `stat` when it was seen last.
    pub stat: Stat,
    /// Its content then.
    pub content: ContentId,
}

/// The files of the folder, as far as the engine knows them. All methods fail when the index does.
#[expect(clippy::missing_errors_doc, reason = "the same for all methods")]
pub trait Catalog {
    /// Some files that hold a content.
    fn holders(&self, content: ContentId) -> Result<Vec<LocalFile>, IndexError>;

    /// Some files that held a content and are being read again, as the newest ones are after a start. They may have been
    /// edited, so they are only a source of chunks, each of which is verified.
    fn unread_holders(&self, _content: ContentId) -> Result<Vec<LocalFile>, IndexError> {
        Ok(Vec::new())
    }

    /// Whether a file of the log has a content.
    fn is_current(&self, content: ContentId) -> Result<bool, IndexError>;

    /// The interim version with this content, if it is one.
    fn interim(&self, content: ContentId) -> Result<Option<InterimVersion>, IndexError>;

    /// The files among the first few of these rows. Those rows are taken off the range.
    fn next_files(&self, rows: &mut Range<u64>) -> Result<Vec<LocalFile>, IndexError>;

    /// A number above those of all rows.
    fn rows_end(&self) -> Result<u64, IndexError>;

    /// The next few versions that the history lists, with their bodies.
    fn next_versions(
        &self,
        after: Option<HistoryKey>,
    ) -> Result<Vec<(HistoryKey, Body)>, IndexError>;
}

impl Catalog for Reader {
    fn holders(&self, content: ContentId) -> Result<Vec<LocalFile>, IndexError> {
        find_files(self, content, Placed::content)
    }

    fn unread_holders(&self, content: ContentId) -> Result<Vec<LocalFile>, IndexError> {
        find_files(self, content, |row| {
            match (&row.seen.as_ref()?.body, &row.base.as_ref()?.view.body) {
                (None, Body::File { content, .. }) => Some(*content),
                _ => None,
            }
        })
    }

    fn is_current(&self, content: ContentId) -> Result<bool, IndexError> {
        Ok(!self.holders_of_content(content, 1)?.is_empty())
    }

    fn interim(&self, content: ContentId) -> Result<Option<InterimVersion>, IndexError> {
        self.claims()?.interim(content)
    }

    fn next_files(&self, rows: &mut Range<u64>) -> Result<Vec<LocalFile>, IndexError> {
        let (asked, mut files) = (std::mem::replace(rows, rows.end..rows.end), Vec::new());
        let Some(tables) = ReadTables::open(self)? else { return Ok(files) };
        for row in tables.rows(asked)?.take(PAGE_ROWS) {
            let (id, row) = row?;
            rows.start = id.get() + 1;
            if let Some(content) = row.content() {
                files.extend(local_file(&tables, id, &row, content)?);
            }
        }
        Ok(files)
    }

    fn rows_end(&self) -> Result<u64, IndexError> {
        ReadTables::open(self)?.map_or(Ok(0), |tables| tables.end())
    }

    fn next_versions(
        &self,
        after: Option<HistoryKey>,
    ) -> Result<Vec<(HistoryKey, Body)>, IndexError> {
        Ok(self.history(after, PAGE_ROWS)?.into_iter().map(|row| (row.key, row.body)).collect())
    }
}

/// Some files for whose rows `content_of` gives this content.
fn find_files(
    reader: &Reader,
    content: ContentId,
    content_of: fn(&Placed) -> Option<ContentId>,
) -> Result<Vec<LocalFile>, IndexError> {
    // A node that lags still has versions in its folder that the log has displaced.
    let mut found = Vec::new();
    for candidates in [Reader::holders_of_content, Reader::former_holders_of_content] {
        let files = candidates(reader, content, CANDIDATES_MAX)?;
        let tables = if files.is_empty() { None } else { ReadTables::open(reader)? };
        let Some(tables) = tables else { continue };
        for file in files {
            if let Some((id, row)) = tables.of_file(file)?
                && content_of(&row) == Some(content)
                && found.len() < PLACES_MAX
            {
                found.extend(local_file(&tables, id, &row, content)?);
            }
        }
        if !found.is_empty() {
            break;
        }
    }
    Ok(found)
}

fn local_file(
    tables: &ReadTables,
    id: LocalId,
    row: &Placed,
    content: ContentId,
) -> Result<Option<LocalFile>, IndexError> {
    let Some(seen) = &row.seen else { return Ok(None) };
    Ok(tables.path_of(row)?.map(|path| LocalFile { row: id, path, stat: seen.stat, content }))
}
