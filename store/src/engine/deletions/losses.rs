//! Finds the deletions that are *losses*: those that the *breaker* counts to detect a mass deletion. These are none:
//!
//! - of a file whose content another remaining file has: it was copied and removed ([`pickbox_types::data_loss`]);
//! - of what git still has ([`super::git`]);
//! - of a path with the rule `hold=never`.
//!
//! Directories are no losses either. The last two kinds are taken out before `losses_among` is called. A *series* is
//! deletions less than 2 s apart, which are decided together. A *survey* holds what was read about many deletions ahead
//! of the decision, in slices.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_types::brake::DisplacedVersion;
use pickbox_types::content_id::ContentId;
use pickbox_types::data_loss::{self, DeletedFile};
use pickbox_types::name::RelPath;
use pickbox_types::record::{Body, FileId, Record};

use crate::engine::deletions::survey::Survey;
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;
use crate::placed::LocalId;

/// Files with one content that are checked for remaining copies; more count as deleted, which can only lead to a
/// needless hold.
const COPIES_MAX: usize = 1_024;

/// A file, symlink or directory that the log has, and that was deleted on this disk.
#[derive(Clone, Debug)]
pub(super) struct Deletion {
    pub(super) row: LocalId,
    pub(super) file: FileId,
    /// The row of its directory.
    pub(super) parent: LocalId,
    /// Its path in the log.
    pub(super) path: RelPath,
    pub(super) kind: DeletedKind,
}

/// What a deletion takes away.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DeletedKind {
    Directory,
    Symlink,
    File(DisplacedVersion, ContentId),
}

impl DeletedKind {
    fn of(record: &Record) -> Self {
        match record.body {
            Body::Directory => Self::Directory,
            Body::Symlink { .. } => Self::Symlink,
            Body::File { size, content } => {
                Self::File(DisplacedVersion { made: record.made(), size }, content)
            }
        }
    }
}

/// A deleted file or symlink that the breaker counts.
#[derive(Clone, Debug)]
pub(in crate::engine) struct Loss {
    pub(super) deletion: Deletion,
    pub(super) fate: Fate,
}

/// What became of a loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    /// It is counted, and its series of deletions is being decided.
    Undecided,
    /// It passed while there was no mass deletion. A later hold may claim it as `Escaped`.
    Passed,
    /// It passed during a mass deletion, as no part of it. Only a limited number may pass so, and a rejection restores
    /// it only if its directory turns out to be emptied.
    Beside,
    /// It is in the hold with this number.
    Held(u32),
    /// It passed before the hold with this number began, and belongs to it. A rejection of the hold restores it from
    /// the history.
    Escaped(u32),
}

impl Engine {
    /// The deletions of these rows.
    pub(super) fn deletions_of(
        &self,
        rows: impl IntoIterator<Item = LocalId>,
    ) -> Result<Vec<Deletion>, Fatal> {
        self.surveyed_deletions(rows, &Survey::default())
    }

    /// The deletions of these rows. Only those are read that the survey lacks.
    pub(super) fn surveyed_deletions(
        &self,
        rows: impl IntoIterator<Item = LocalId>,
        survey: &Survey,
    ) -> Result<Vec<Deletion>, Fatal> {
        let mut deletions = Vec::new();
        // The paths of the directories, since a mass deletion has many files in each.
        let mut directories = BTreeMap::new();
        for id in rows {
            // The callers pass rows that await the check or are held right now, which a file that has come back is not.
            // So the survey only supplies what the log had when the row was read.
            if let Some(known) = survey.deletion(id) {
                deletions.push(known.clone());
                continue;
            }
            // A file that is back, or that the log no longer has, is no deletion.
            let Some(row) = self.row(id)?.filter(|row| row.seen.is_none()) else { continue };
            let Some(file) = row.base.map(|base| base.id) else { continue };
            let Some(record) = self.index.record(file)? else { continue };
            let directory = match directories.remove(&record.parent) {
                Some(known) => known,
                // A directory has no path if moves have made that too long. Its files are then taken to lie at the top
                // of the folder. Skipping them would let their deletions pass without being counted.
                None => self.index.path_of(record.parent)?.unwrap_or_default(),
            };
            let path = directory.join(&record.name);
            let kind = DeletedKind::of(&record);
            directories.insert(record.parent, directory);
            deletions.push(Deletion { row: id, file, parent: row.parent, path, kind });
        }
        Ok(deletions)
    }

    /// Reads the next slice of a survey.
    pub(super) fn advance_survey(&self, survey: &mut Survey) -> Result<(), Fatal> {
        let deletions = self.deletions_of(survey.next_rows(self.deletions.slice_rows))?;
        let kept = self.kept_by_git(&deletions.iter().map(|deletion| deletion.row).collect())?;
        for deletion in deletions {
            // Equal files share one search for a copy. Repeating it for each would take quadratic time.
            if let DeletedKind::File(_, content) = deletion.kind
                && !survey.knows_content(content)
            {
                survey.note_content(content, !self.copies_of(content, 1)?.is_empty());
            }
            let is_kept_by_git = kept.contains(&deletion.row);
            survey.note_row(deletion, is_kept_by_git);
        }
        Ok(())
    }

    /// The rows of those deletions whose files git still has. A "no" of the survey is believed, since a wrong one can
    /// only lead to a needless hold. A wrong "yes" would let a deletion pass, so that is checked again.
    pub(super) fn kept_by_git_among(
        &self,
        deletions: &[Deletion],
        survey: &Survey,
    ) -> Result<BTreeSet<LocalId>, Fatal> {
        let rows = deletions.iter().map(|deletion| deletion.row);
        self.kept_by_git(&rows.filter(|row| survey.may_be_kept_by_git(*row)).collect())
    }

    /// The files and symlinks among these deletions whose contents no remaining file has.
    pub(super) fn losses_among(
        &mut self,
        deletions: &[Deletion],
        survey: &Survey,
    ) -> Result<Vec<(FileId, Loss)>, Fatal> {
        let gone = deletions.iter().filter_map(|deletion| match deletion.kind {
            DeletedKind::Directory => None,
            DeletedKind::Symlink => Some(DeletedFile { id: deletion.file, content: None }),
            DeletedKind::File(_, content) => {
                Some(DeletedFile { id: deletion.file, content: Some(content) })
            }
        });
        let gone: Vec<_> = gone.collect();
        let lost: BTreeSet<_> =
            data_loss::lost(&gone, &self.surviving_copies(&gone, survey)?).into_iter().collect();
        let counted = |deletion: &Deletion| {
            (deletion.file, Loss { deletion: deletion.clone(), fate: Fate::Undecided })
        };
        Ok(deletions.iter().filter(|deletion| lost.contains(&deletion.file)).map(counted).collect())
    }

    /// The number of remaining files with the contents of the deleted ones, counted no further than needed.
    ///
    /// Each file excuses only one of these deletions. A copy that is counted is also marked as spent, so that
    /// `replacements.rs` does not take it for a new file that makes up for another deleted one. The mark is not tested
    /// here, so the same copy can excuse an equal file of a later series.
    fn surviving_copies(
        &mut self,
        gone: &[DeletedFile],
        survey: &Survey,
    ) -> Result<BTreeMap<ContentId, usize>, Fatal> {
        let mut surviving_copies = BTreeMap::new();
        for (content, count) in data_loss::by_content(gone) {
            // If the survey found no copy, that is believed although one may have come since: the error only leads to a
            // hold. A copy that it did find may be gone, so it is looked for again.
            if !survey.may_have_copy(content) {
                continue;
            }
            let copies = self.copies_of(content, count)?;
            for copy in &copies {
                if let Some(row) = self.row_of(*copy)? {
                    self.deletions.vacancies.spend(row, self.clock.now_ms);
                }
            }
            surviving_copies.insert(content, copies.len());
        }
        Ok(surviving_copies)
    }

    /// Up to `most` of the remaining files with a content.
    fn copies_of(&self, content: ContentId, most: usize) -> Result<Vec<FileId>, Fatal> {
        let mut copies = Vec::new();
        for id in self.index.holders_of_content(content, COPIES_MAX)? {
            if copies.len() == most {
                break;
            }
            if self.still_has_content(id, content)? {
                copies.push(id);
            }
        }
        Ok(copies)
    }

    /// Whether a file of the log still has its content, as far as this node knows: it is unchanged here, or not placed
    /// yet. The log alone would not do: it still lists the other files of the same mass deletion, and equal files would
    /// excuse each other.
    pub(super) fn still_has_content(&self, id: FileId, content: ContentId) -> Result<bool, Fatal> {
        // A file without a row has yet to be placed here, so nobody here has deleted it.
        let Some(local) = self.row_of(id)? else { return Ok(true) };
        // This is only defensive: a row and the link from its file are removed together.
        let Some(row) = self.row(local)? else { return Ok(true) };
        // A copy that was deleted or overwritten here is about to leave the log too. One that is not read yet may have
        // been overwritten, and does not count either. `content` is `None` for a deleted or unread file, so the test of
        // `seen` is redundant.
        Ok(row.seen.is_some() && row.content() == Some(content))
    }
}
