//! Keeps deletions out of a hold that are no part of the mass deletion.
//!
//! A deployment empties a cache and removes its maintenance flag. If the flag were held with the cache, the site would
//! stay closed on all other hosts. So a hold covers the directories that are being emptied, and these deletions pass:
//!
//! - those of files that are newer than the mass deletion;
//! - those of a directory whose files were all replaced;
//! - a few from directories that keep their other entries.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_types::breaker::HoldRule;
use pickbox_types::record::FileId;
use pickbox_types::series::SeriesEnd;

use crate::engine::deletions::losses::{DeletedKind, Deletion, Fate, Loss};
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;
use crate::placed::LocalId;

/// The most deletions that count as few: in one directory, and in one series.
pub(super) const FEW: usize = 16;

/// The deletions in one directory.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct DirectoryLosses {
    /// Those that are being decided.
    pub(super) now: usize,
    /// Earlier ones of files, within the breaker's window.
    pub(super) earlier: usize,
}

impl Engine {
    /// The rows among `fresh` that pass beside a mass deletion of the files below `newest`.
    pub(super) fn bystanders(
        &self,
        fresh: &[Deletion],
        replaced: &[Loss],
        newest: FileId,
        end: SeriesEnd,
    ) -> Result<BTreeSet<LocalId>, Fatal> {
        let losses = || self.deletions.held.breaker.losses().map(|(.., loss)| loss);
        let mut renewed: BTreeSet<_> =
            replaced.iter().map(|loss| self.vacancy_of(&loss.deletion)).collect();
        for loss in losses().filter(|loss| loss.fate == Fate::Undecided) {
            renewed.remove(&self.vacancy_of(&loss.deletion));
        }
        let (passing, others): (Vec<&Deletion>, Vec<_>) = fresh.iter().partition(|it| {
            it.file >= newest || !renewed.is_empty() && renewed.contains(&self.vacancy_of(it))
        });
        let mut passing: BTreeSet<_> = passing.into_iter().map(|it| it.row).collect();
        // While the series goes on, each directory may be the next to be emptied.
        if end == SeriesEnd::Overdue {
            return Ok(passing);
        }
        let mut directories = BTreeMap::<_, DirectoryLosses>::new();
        for it in &others {
            directories.entry(it.parent).or_default().now += 1;
        }
        for loss in losses().filter(|it| it.fate != Fate::Undecided && it.deletion.file < newest) {
            directories.entry(loss.deletion.parent).and_modify(|it| it.earlier += 1);
        }
        let intact = self.intact_directories(&directories)?;
        let few = others
            .into_iter()
            .filter(|it| it.kind != DeletedKind::Directory && intact.contains(&it.parent));
        let few: Vec<_> = few.map(|it| it.row).collect();
        // Otherwise an accident that takes one file from each directory would never be held.
        let so_far = losses().filter(|it| it.fate == Fate::Beside && it.deletion.file < newest);
        let most = match self.deletions.held.rule {
            HoldRule::Above { files, .. } => usize::try_from(files).unwrap_or(usize::MAX).max(FEW),
            HoldRule::Off => usize::MAX,
        };
        if few.len() <= FEW && so_far.count() + few.len() <= most {
            passing.extend(few);
        }
        Ok(passing)
    }

    /// Those of these directories that lose few entries, and keep at least as many.
    pub(super) fn intact_directories(
        &self,
        directories: &BTreeMap<LocalId, DirectoryLosses>,
    ) -> Result<BTreeSet<LocalId>, Fatal> {
        let mut intact = BTreeSet::new();
        for (id, DirectoryLosses { now, earlier }) in directories {
            let lost = now + earlier;
            if lost <= FEW && self.is_standing(*id)? && self.kept_entries(*id, lost)? >= lost {
                intact.insert(*id);
            }
        }
        Ok(intact)
    }

    /// The entries of a directory that are files or still hold one, counted up to `most`.
    fn kept_entries(&self, directory: LocalId, most: usize) -> Result<usize, Fatal> {
        let mut count = 0;
        let mut after = None;
        while count < most
            && let Some(page) = self.next_children(directory, &mut after)?
        {
            for (_, id) in page {
                count += usize::from(count < most && self.holds_files(id, 1)?);
            }
        }
        Ok(count)
    }

    /// Whether the disk has so many files and symlinks at or below a row.
    pub(super) fn holds_files(&self, top: LocalId, least: usize) -> Result<bool, Fatal> {
        let mut stack = vec![(top, None)];
        let mut count = 0;
        while let Some((id, mut after)) = stack.pop() {
            if self.seen_stat(id)?.is_none() {
                continue;
            }
            count += usize::from(self.is_no_directory(id)?);
            if count >= least {
                return Ok(true);
            }
            if let Some(page) = self.next_children(id, &mut after)? {
                stack.push((id, after));
                stack.extend(page.into_iter().map(|(_, child)| (child, None)));
            }
        }
        Ok(false)
    }
}
