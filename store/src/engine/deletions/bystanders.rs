//! Keeps deletions out of a hold that are no part of the mass deletion.
//!
//! A deployment empties a cache and removes its maintenance flag. If the flag were held with the cache, the site would
//! stay closed on all other hosts. So a hold covers the directories that are being emptied, and these deletions pass:
//!
//! - those of files that are newer than the mass deletion;
//! - those of a directory whose files were all replaced;
//! - a few from directories that keep their other entries.
//!
//! The *breaker* counts the files that were lost in the last ten minutes. A *series* is deletions less than 2 s apart.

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
    /// The rows among the `fresh` (undecided) deletions that pass although a mass deletion is held.
    ///
    /// File ids grow with the log, and only files with ids below `newest` existed when the mass deletion began.
    /// `replaced` are the deleted files whose place a new file has taken.
    pub(super) fn bystanders(
        &self,
        fresh: &[Deletion],
        replaced: &[Loss],
        newest: FileId,
        end: SeriesEnd,
    ) -> Result<BTreeSet<LocalId>, Fatal> {
        let losses = || self.deletions.held.breaker.losses().map(|(.., loss)| loss);
        // The *place* (`vacancy_of`) of a deleted file is its directory, or the whole tree of the topmost directory
        // that was deleted with it. A place is renewed, as by an upgrade, if new files have replaced its deleted ones
        // and no undecided loss is left there. Replaced files have left the breaker, and directories and files with a
        // copy were never in it, so these are what passes there.
        let mut renewed: BTreeSet<_> =
            replaced.iter().map(|loss| self.vacancy_of(&loss.deletion)).collect();
        // Otherwise one new file would let the deletion of all its neighbours pass.
        for loss in losses().filter(|loss| loss.fate == Fate::Undecided) {
            renewed.remove(&self.vacancy_of(&loss.deletion));
        }
        // A file that was made after the mass deletion began, such as a maintenance flag, cannot be a victim of it. The
        // test for an empty `renewed` only saves a lookup for each deletion.
        let (passing, others): (Vec<&Deletion>, Vec<_>) = fresh.iter().partition(|deletion| {
            let is_newer = deletion.file >= newest;
            is_newer || (!renewed.is_empty() && renewed.contains(&self.vacancy_of(deletion)))
        });
        let mut passing: BTreeSet<_> = passing.into_iter().map(|deletion| deletion.row).collect();
        // An overdue series is decided while it still goes on. A directory that looks intact may be the next to be
        // emptied.
        if end == SeriesEnd::Overdue {
            return Ok(passing);
        }
        let mut directories = BTreeMap::<_, DirectoryLosses>::new();
        for deletion in &others {
            directories.entry(deletion.parent).or_default().now += 1;
        }
        // Earlier losses count too, or a directory could be emptied a few files at a time. The undecided ones are in
        // `now` already. Newer files are left out, or a program's temporary files would make its directory look
        // emptied.
        for loss in
            losses().filter(|loss| loss.fate != Fate::Undecided && loss.deletion.file < newest)
        {
            directories.entry(loss.deletion.parent).and_modify(|losses| losses.earlier += 1);
        }
        let intact = self.intact_directories(&directories)?;
        // A deleted directory never counts as one of the few: it goes with the files that were in it.
        let few = others.into_iter().filter(|deletion| {
            deletion.kind != DeletedKind::Directory && intact.contains(&deletion.parent)
        });
        let few: Vec<_> = few.map(|deletion| deletion.row).collect();
        // The few are limited in total too. Otherwise an accident that takes one file from each directory would never
        // be held. `Fate::Beside` marks every loss that has passed during a mass deletion. Newer files are left out:
        // they always pass, and a program's temporary files would use up the limit.
        let so_far =
            losses().filter(|loss| loss.fate == Fate::Beside && loss.deletion.file < newest);
        // The limit is at least `FEW`, or a very low setting would hold even the maintenance flag.
        let most = match self.deletions.held.rule {
            HoldRule::Above { files, .. } => usize::try_from(files).unwrap_or(usize::MAX).max(FEW),
            HoldRule::Off => usize::MAX,
        };
        // `most` may be large. Without `FEW`, one series could take that many files from many directories at once.
        // Without `so_far`, a slow accident would pass `FEW` files in each series. All of the few pass or none, since
        // nothing tells which of too many are intended.
        if few.len() <= FEW && so_far.count() + few.len() <= most {
            passing.extend(few);
        }
        Ok(passing)
    }

    /// The directories that are not being emptied: they still exist, lose few entries, and keep at least as many.
    pub(super) fn intact_directories(
        &self,
        directories: &BTreeMap<LocalId, DirectoryLosses>,
    ) -> Result<BTreeSet<LocalId>, Fatal> {
        let mut intact = BTreeSet::new();
        for (id, DirectoryLosses { now, earlier }) in directories {
            let lost = now + earlier;
            // Without the first test, a large directory that loses file after file would look intact until half of it
            // was gone. A directory that is not *standing* (on the disk at its path) was removed with its files.
            // Without the last test, a small directory could be wiped out.
            if lost <= FEW && self.is_standing(*id)? && self.kept_entries(*id, lost)? >= lost {
                intact.insert(*id);
            }
        }
        Ok(intact)
    }

    /// Counts the entries of a directory that are files or still hold one, up to `most`. An emptied subdirectory is no
    /// sign that the directory was spared.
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

    /// Whether the rows show at least `least` files and symlinks on the disk at or below `top`.
    pub(super) fn holds_files(&self, top: LocalId, least: usize) -> Result<bool, Fatal> {
        let mut stack = vec![(top, None)];
        let mut count = 0;
        while let Some((id, mut after)) = stack.pop() {
            // A deleted file keeps its row until the deletion is committed, and must not count as one that is left.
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
