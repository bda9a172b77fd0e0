//! Lets new files make up for deleted ones, so that an upgrade is not held as a mass deletion.
//!
//! A *loss* is a deleted file that the *breaker* counts towards a hold. Its *place*, or [vacancy](super::vacancies), is
//! its directory, or the whole tree if that directory was deleted too. A file that arrives in the place later makes up
//! for one loss, whatever its name, and is then *spent*.

use std::collections::BTreeMap;

use pickbox_raft_core::ids::Index;
use pickbox_types::content_id::INLINE_BYTES_MAX;
use pickbox_types::data_loss;
use pickbox_types::name::RelPath;
use pickbox_types::record::Body;
use pickbox_types::series::SeriesEnd;
use pickbox_types::stat::Kind;

use crate::agreed::Touched;
use crate::engine::deletions::losses::{DeletedKind, Deletion, Fate, Loss};
use crate::engine::deletions::vacancies::{Moment, Vacancy};
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};

impl Engine {
    /// The present time, and the first entry that can contain what happens now.
    fn moment(&self) -> Moment {
        Moment { index: self.index.position().index.next(), at_ms: self.clock.now_ms }
    }

    /// Notes that a user gave a file or directory its name.
    pub(in crate::engine) fn note_arrival(&mut self) {
        let now = self.moment();
        self.deletions.vacancies.arrived(now);
        // The new file may replace held ones, so the holds are due for another check.
        if self.pending.held_count() > 0 {
            self.deletions.reviews.owe(now.at_ms);
        }
    }

    /// Notes that the file or directory of a row has left this disk. Only a directory is recorded, because its deletion
    /// widens the place of the files in it.
    pub(in crate::engine) fn note_vacancy(&mut self, row: &Placed) -> Result<(), Fatal> {
        if let Some(base) = row.base.as_ref().filter(|base| base.view.body == Body::Directory)
            && let Some(path) = self.index.path_of(base.id)?
        {
            let now = self.moment();
            self.deletions.vacancies.directory_deleted(path, now);
        }
        Ok(())
    }

    /// Notes the directories that an entry renamed. Installers rename the old version aside before they delete it, and
    /// put the new files at the former path.
    pub(in crate::engine) fn note_renames(&mut self, touched: &[Touched]) {
        // The moment is this entry and not the next, since it may bring the new files too.
        let now = Moment { index: self.index.position().index, ..self.moment() };
        for touch in touched {
            // `from` is the former path of something that moved.
            if let (Some(from), Some(to), Some(after)) = (&touch.from, &touch.path, &touch.after)
                && after.body == Body::Directory
            {
                self.deletions.vacancies.directory_renamed(from.clone(), to.clone(), now);
            }
        }
    }

    pub(super) fn vacancy_of(&self, deletion: &Deletion) -> Vacancy {
        self.deletions.vacancies.of(deletion.file, &deletion.path)
    }

    /// Stops counting the losses that are back, or whose place another file has taken. Returns the latter: they pass
    /// beside a hold, or are held as overwrites if no history has room for their bytes.
    ///
    /// An overdue series of deletions has reached its time limit, and still goes on. The files that were there before
    /// it may be the next to go, so they replace nothing, unless they came after the whole directory had left. After
    /// any other series, files from before it can count too: some installers write the new files first.
    pub(super) fn take_replaced(&mut self, end: SeriesEnd) -> Result<Vec<Loss>, Fatal> {
        let from_ms =
            if end == SeriesEnd::Overdue { self.deletions.held.series.began_ms() } else { 0 };
        let mut places = BTreeMap::<_, Vec<_>>::new();
        let mut back = Vec::new();
        for (file, _, loss) in self.deletions.held.breaker.losses() {
            let deletion = &loss.deletion;
            if self.is_back(loss)? {
                back.push(file);
            } else if self.stays_in_history(deletion) {
                let vacancy = self.vacancy_of(deletion);
                let since = self.deletions.vacancies.since(file, &vacancy, from_ms);
                places.entry(vacancy).or_default().push((since, file));
            }
        }
        let mut replaced = Vec::new();
        for (vacancy, deleted) in places {
            let first = deleted.iter().map(|(since, _)| *since).min().unwrap_or(Index::MAX);
            let arrived = self.arrivals_in(&vacancy, first)?;
            // Each loss is paired with at most one file, which arrived at or after its `since`.
            for (file, row) in data_loss::replacements(deleted, arrived) {
                self.deletions.vacancies.spend(row, self.clock.now_ms);
                replaced.extend(self.deletions.held.breaker.remove(file));
            }
        }
        let held = &mut self.deletions.held;
        let back: Vec<_> = back.into_iter().filter_map(|file| held.breaker.remove(file)).collect();
        for loss in back.iter().chain(&replaced) {
            // A hold can end by itself only if at least half of its losses are noted here. An escaped deletion was
            // committed before its hold began, but is among those losses. Without it, an upgrade could stay held.
            if let Fate::Held(number) | Fate::Escaped(number) = loss.fate {
                held.note_replaced(number);
            }
        }
        Ok(replaced)
    }

    /// Whether a lost file is on the disk again, or is about to be placed.
    fn is_back(&self, loss: &Loss) -> Result<bool, Fatal> {
        let Deletion { row, file, .. } = loss.deletion;
        // This spares a large hold three lookups for each of its files. A row that still awaits the mass-deletion check
        // (`is_weighing`), or is still in its hold, is still deleted. A loss that has passed (without a hold, beside
        // one, or before one) has no such state, and has to be looked up.
        let still_waits = match loss.fate {
            Fate::Undecided => self.pending.is_weighing(row),
            Fate::Held(number) => self.hold_of_deletion(row) == Some(number),
            Fate::Passed | Fate::Beside | Fate::Escaped(_) => false,
        };
        if still_waits {
            return Ok(false);
        }
        // The same file is on the disk again. A row that stands for another file by now does not bring this one back.
        if self.file_of(row)? == Some(file) && self.seen_stat(row)?.is_some() {
            return Ok(true);
        }
        // The log has the file, but not at the row that was deleted: it has another row, or will be placed anew.
        // Without the first test, each deletion that is not committed yet would count as back, and without the second,
        // each committed one.
        Ok(self.row_of(file)? != Some(row) && self.index.record(file)?.is_some())
    }

    /// The hold of a row, if that shows without a lookup that the row's file is deleted.
    ///
    /// A hold of overwrites or ignore rules also has rows whose files exist.
    fn hold_of_deletion(&self, row: LocalId) -> Option<u32> {
        self.pending.hold_of(row).filter(|number| self.deletions.held.has_only_deletions(*number))
    }

    /// Whether a deleted file can still be restored if a new one makes up for it. With the brake on overwrites, its
    /// bytes either fit the histories or are held. That is off by a setting, at an old level, and in a cluster of one.
    /// Then only small files are safe: every node copies them from the log.
    ///
    /// Without this test, a program that replaces large files under new names, as ransomware does, would pass, and
    /// their old bytes might be kept nowhere.
    fn stays_in_history(&self, deletion: &Deletion) -> bool {
        self.has_brake()
            || !matches!(deletion.kind, DeletedKind::File(version, _) if version.size > INLINE_BYTES_MAX)
    }

    /// The files that came to a place at entry `first` or later, and have not made up for a deletion yet.
    fn arrivals_in(&self, vacancy: &Vacancy, first: Index) -> Result<Vec<(Index, LocalId)>, Fatal> {
        let mut top = self.standing_directory(&vacancy.directory)?;
        // The directory was renamed aside and then deleted, so its successor is at the former path.
        if let (None, Some(former)) = (top, self.deletions.vacancies.former_path(vacancy)) {
            top = self.standing_directory(former)?;
        }
        let Some(top) = top else { return Ok(Vec::new()) };
        // Files that were moved in with their directory have arrived when it did. That applies to the top directory
        // only if it stands in for a deleted one (`is_whole`). Otherwise it is the directory of the losses itself, and
        // renaming it would let its remaining files pass for new ones.
        let came = match self.row(top)? {
            Some(row) if vacancy.is_whole => self.arrival_of(&row)?,
            _ => Index::ZERO,
        };
        let mut found = Vec::new();
        let mut stack = vec![(top, came)];
        while let Some((directory, above)) = stack.pop() {
            let mut after = None;
            while let Some(page) = self.next_children(directory, &mut after)? {
                for (_, id) in page {
                    // These rows are deleted, which shows without reading them.
                    if self.pending.is_weighing(id) || self.hold_of_deletion(id).is_some() {
                        continue;
                    }
                    let Some(row) = self.row(id)? else { continue };
                    let Some(kind) = row.seen.as_ref().map(|seen| seen.stat.kind) else { continue };
                    let came = self.arrival_of(&row)?.max(above);
                    if kind == Kind::Directory {
                        // If the directory itself has stayed, only its own files count. Otherwise a busy cache in a
                        // subdirectory would excuse the deletions above it.
                        if vacancy.is_whole {
                            stack.push((id, came));
                        }
                    } else if came >= first && !self.deletions.vacancies.is_spent(id) {
                        // An older file was there beside the deleted ones, and replaces nothing. If a file could be
                        // spent twice, a few new ones would excuse series after series.
                        found.push((came, id));
                    }
                }
            }
        }
        Ok(found)
    }

    /// The row of the directory at a path, if the rows show it on the disk.
    pub(super) fn standing_directory(&self, path: &RelPath) -> Result<Option<LocalId>, Fatal> {
        let Some(id) = self.resolve_local(path)? else { return Ok(None) };
        Ok(self.is_standing(id)?.then_some(id))
    }

    /// The entry that gave a row its place; the highest one if the log does not have that yet.
    fn arrival_of(&self, row: &Placed) -> Result<Index, Fatal> {
        let Some(base) = &row.base else { return Ok(Index::MAX) };
        // It was just moved here, so it is as new in this place as a file without a base.
        if self.place_of(row)? != base.view.place {
            return Ok(Index::MAX);
        }
        // A file that the log has deleted is about to go, so it counts as old.
        Ok(self.index.record(base.id)?.map_or(Index::ZERO, |record| record.named))
    }
}
