//! What the mass-deletion check reads about many deletions before it decides whether to hold them for a person.
//!
//! That takes several lookups for each row, and seconds for a large tree. So it is done in slices, while the engine goes
//! on. The findings may be outdated when they are used, so only those that speak for a hold are believed: that git does
//! not have a file, and that no copy of it remains. Whatever would let a deletion pass is read again for the decision,
//! like each row that the survey does not know.

use foldhash::HashMap;
use pickbox_types::content_id::ContentId;

use crate::engine::deletions::losses::Deletion;
use crate::placed::LocalId;

/// The findings about some deleted rows. The default knows nothing, and is complete.
#[derive(Debug, Default)]
pub(super) struct Survey {
    unread: Vec<LocalId>,
    rows: HashMap<LocalId, SurveyedRow>,
    /// Whether a remaining file has a content.
    has_copy: HashMap<ContentId, bool>,
}

#[derive(Debug)]
struct SurveyedRow {
    deletion: Deletion,
    is_kept_by_git: bool,
}

impl Survey {
    /// A survey of these rows, without the first `slice` of them. The decision reads that many itself, so a small
    /// series of deletions needs no survey, and its rows are read only once.
    pub(super) fn of(rows: impl Iterator<Item = LocalId>, slice: usize) -> Self {
        Self { unread: rows.skip(slice).collect(), ..Self::default() }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.unread.is_empty()
    }

    /// Whether it has found nothing. Such a survey is not worth keeping while the decision waits.
    pub(super) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Takes the rows that are read next.
    pub(super) fn next_rows(&mut self, slice: usize) -> Vec<LocalId> {
        self.unread.split_off(self.unread.len().saturating_sub(slice))
    }

    pub(super) fn note_row(&mut self, deletion: Deletion, is_kept_by_git: bool) {
        self.rows.insert(deletion.row, SurveyedRow { deletion, is_kept_by_git });
    }

    pub(super) fn note_content(&mut self, content: ContentId, has_copy: bool) {
        self.has_copy.insert(content, has_copy);
    }

    pub(super) fn knows_content(&self, content: ContentId) -> bool {
        self.has_copy.contains_key(&content)
    }

    /// The file, path and size that the log had for a row when it was read. This does not say that the file is still
    /// deleted: the caller asks only about rows that await the check or are held now.
    pub(super) fn deletion(&self, row: LocalId) -> Option<&Deletion> {
        self.rows.get(&row).map(|surveyed| &surveyed.deletion)
    }

    /// Whether git has to be asked about a row: the survey does not know it, or found that git has it.
    pub(super) fn may_be_kept_by_git(&self, row: LocalId) -> bool {
        self.rows.get(&row).is_none_or(|surveyed| surveyed.is_kept_by_git)
    }

    /// Whether the remaining files with a content have to be counted: the survey does not know it, or found a copy.
    pub(super) fn may_have_copy(&self, content: ContentId) -> bool {
        self.has_copy.get(&content).copied().unwrap_or(true)
    }
}
