//! Where the files would be that take the place of deleted ones, and since when such a file counts as new.
//!
//! An upgrade deletes many files and puts others in their place, and must not be held as a mass deletion. This file
//! remembers what is needed to see that, for the *window* of ten minutes in which deletions are counted. `file.index`
//! is the entry of the log that created a file.
//!
//! The place of a file is its directory. If that was deleted too, it is everything below the path of the topmost deleted
//! directory. Installers rename the old version before they delete it, so its former path is such a place as well.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use pickbox_raft_core::ids::Index;
use pickbox_types::breaker::WINDOW_MS;
use pickbox_types::name::RelPath;
use pickbox_types::record::FileId;
use pickbox_types::series::PAUSE_MS;

use crate::placed::LocalId;

/// The most renames that are remembered.
const RENAMES_MAX: usize = 16_384;

/// The place of deleted files.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Vacancy {
    pub(super) directory: RelPath,
    /// Whether that directory was deleted, so that its subdirectories belong to the place.
    pub(super) is_whole: bool,
}

/// When something happened: the next entry of the log, and milliseconds of this run.
#[derive(Clone, Copy, Debug)]
pub(super) struct Moment {
    pub(super) index: Index,
    pub(super) at_ms: u64,
}

/// What happened to the folder within the breaker's window. Paths are those of the log.
#[derive(Debug, Default)]
pub(super) struct Vacancies {
    /// The deleted directories.
    deleted: BTreeMap<RelPath, Moment>,
    /// Files whose deletion passed without counting, because another file had their content: the row of their
    /// directory, and when. If a hold follows and is rejected, they are restored with the rest of the accident.
    copies: BTreeMap<RelPath, (LocalId, u64)>,
    /// Renamed directories by their new paths, each with its former one.
    renamed: BTreeMap<RelPath, (RelPath, Moment)>,
    /// When files began to arrive after a pause or a flush. Files that arrived together do not replace each other:
    /// otherwise the rest of a tree that was just copied in would excuse the deletion of half of it. A flush ends a
    /// batch, because a script may go on to the next version without a pause.
    batches: VecDeque<Moment>,
    /// When a user last gave a file or directory its name; `None` after a flush.
    arrived_ms: Option<u64>,
    /// The files that have made up for a deletion, and when. Each may do so only once.
    spent: BTreeMap<LocalId, u64>,
    expired_ms: u64,
}

impl Vacancies {
    /// Forgets what is older than the window. That visits everything, so it is done only ten times in a window.
    fn expire(&mut self, now_ms: u64) {
        if now_ms < self.expired_ms + WINDOW_MS / 10 {
            return;
        }
        let is_recent = |at_ms: u64| at_ms + WINDOW_MS >= now_ms;
        self.deleted.retain(|_, moment| is_recent(moment.at_ms));
        self.copies.retain(|_, (_, at_ms)| is_recent(*at_ms));
        self.renamed.retain(|_, (_, moment)| is_recent(moment.at_ms));
        self.batches.retain(|batch| is_recent(batch.at_ms));
        self.spent.retain(|_, at_ms| is_recent(*at_ms));
        self.expired_ms = now_ms;
    }

    pub(super) fn directory_deleted(&mut self, path: RelPath, now: Moment) {
        self.expire(now.at_ms);
        self.deleted.insert(path, now);
    }

    pub(super) fn copy_deleted(&mut self, path: RelPath, parent: LocalId, now_ms: u64) {
        self.expire(now_ms);
        self.copies.insert(path, (parent, now_ms));
    }

    pub(super) fn directory_renamed(&mut self, from: RelPath, to: RelPath, now: Moment) {
        self.expire(now.at_ms);
        // The limit bounds the memory. A rename that is not remembered can only lead to a needless hold.
        if self.renamed.len() < RENAMES_MAX {
            self.renamed.insert(to, (from, now));
        }
    }

    /// Notes that a file or directory got its name. After a pause or a flush, that begins a batch.
    pub(super) fn arrived(&mut self, now: Moment) {
        self.expire(now.at_ms);
        if self.arrived_ms.replace(now.at_ms).is_none_or(|ms| now.at_ms >= ms + PAUSE_MS) {
            self.batches.push_back(now);
        }
    }

    /// When the last file arrived. A large series of deletions, and the review of a hold, wait for a pause after that.
    pub(super) fn arrived_ms(&self) -> Option<u64> {
        self.arrived_ms
    }

    /// Ends the present batch.
    pub(super) fn flushed(&mut self) {
        self.arrived_ms = None;
    }

    pub(super) fn spend(&mut self, id: LocalId, now_ms: u64) {
        self.expire(now_ms);
        self.spent.insert(id, now_ms);
    }

    pub(super) fn is_spent(&self, id: LocalId) -> bool {
        self.spent.contains_key(&id)
    }

    /// The place of what was deleted at a path. A directory that was deleted before the file was made does not count.
    /// The file was in a later directory of the same name.
    pub(super) fn of(&self, file: FileId, path: &RelPath) -> Vacancy {
        let mut at = RelPath::root();
        for name in path.names() {
            at = at.join(&name);
            // Without the comparison, one deletion of a directory would make its whole tree the place of later files,
            // and any new file in that tree would excuse their deletion.
            if self.deleted.get(&at).is_some_and(|deleted| deleted.index > file.index) {
                return Vacancy { directory: at, is_whole: true };
            }
        }
        Vacancy { directory: path.split().unzip().0.unwrap_or_default(), is_whole: false }
    }

    /// The path that a deleted directory had before its last rename.
    pub(super) fn former_path(&self, vacancy: &Vacancy) -> Option<&RelPath> {
        // A directory that was renamed and still exists is the place itself. Files at its former path replace nothing
        // in it.
        if !vacancy.is_whole {
            return None;
        }
        self.renamed.get(&vacancy.directory).map(|(from, _)| from)
    }

    /// Whether a directory was deleted at this path within the window, or renamed away from it. A directory that is
    /// renamed to it then completes a swap. That rename is not held, even if files become ignored by it: the old
    /// directory's departure is sent already, so the other hosts would have neither.
    pub(super) fn was_left(&self, path: &RelPath, now_ms: u64) -> bool {
        let renamed = self.renamed.values().filter(|(from, _)| from == path).map(|(_, at)| at);
        // The time is checked here, because `expire` runs only when something is noted. An old departure would
        // otherwise excuse any later rename to this path.
        self.deleted
            .get(path)
            .into_iter()
            .chain(renamed)
            .any(|left| left.at_ms + WINDOW_MS >= now_ms)
    }

    /// The first entry at which a file that arrives in this place makes up for the deleted `file`; `Index::MAX` if
    /// none.
    ///
    /// That is the start of the first batch after the file was made, which may be before its deletion: some programs
    /// write the new files first. If the whole directory was deleted or renamed away earlier than that, all that came
    /// to its path since is new, whatever `from_ms` is: it cannot have been among the files that were there. Batches
    /// that began before `from_ms` do not count.
    ///
    /// `from_ms` is zero, or the start of a series of deletions that still goes on: files from before it may be the
    /// next to go.
    pub(super) fn since(&self, file: FileId, vacancy: &Vacancy, from_ms: u64) -> Index {
        // A batch up to `file.index` may be the one that brought the file, whose companions are no replacements.
        let batch =
            self.batches.iter().find(|batch| batch.index > file.index && batch.at_ms >= from_ms);
        let renamed = self.renamed.get(&vacancy.directory).map(|(_, moment)| moment);
        let left = self.deleted.get(&vacancy.directory).into_iter().chain(renamed);
        // Unless `is_whole`, the directory still has the file's companions, and a rename must not make them new. A
        // deletion or rename up to `file.index` preceded the file, so what came since includes its companions too.
        let moments = left.filter(|left| vacancy.is_whole && left.index > file.index).chain(batch);
        moments.map(|moment| moment.index).min().unwrap_or(Index::MAX)
    }

    /// The directories that were deleted since a time. The rejection of a hold restores them.
    pub(super) fn deleted_since(&self, from_ms: u64) -> impl Iterator<Item = &RelPath> {
        self.deleted
            .iter()
            .filter(move |(_, deleted)| deleted.at_ms >= from_ms)
            .map(|(path, _)| path)
    }

    /// Takes the files that were deleted while another file had their content: since a time, or from these directories.
    ///
    /// The first are from the time of an accident. The second are earlier, but from the directories that it has
    /// emptied. A rejection of the hold restores both.
    pub(super) fn take_copies(
        &mut self,
        from_ms: u64,
        among: &BTreeSet<LocalId>,
    ) -> BTreeSet<RelPath> {
        let taken = self
            .copies
            .extract_if(.., |_, (parent, at_ms)| *at_ms >= from_ms || among.contains(parent));
        taken.map(|(path, _)| path).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rel(path: &str) -> RelPath {
        RelPath::new(path).unwrap()
    }

    fn file(index: u64) -> FileId {
        FileId { index: Index::new(index), ..FileId::ROOT }
    }

    fn at(index: u64, at_ms: u64) -> Moment {
        Moment { index: Index::new(index), at_ms }
    }

    #[test]
    fn the_place_of_a_file_is_its_directory_or_the_topmost_deleted_one() {
        let mut all = Vacancies::default();
        all.directory_renamed(rel("lib/django"), rel("lib/~jango"), at(8, 0));
        all.directory_deleted(rel("lib/~jango/db"), at(9, 0));
        all.directory_deleted(rel("lib/~jango"), at(9, 0));
        let old = all.of(file(3), &rel("lib/~jango/db/a.py"));
        assert_eq!(old, Vacancy { directory: rel("lib/~jango"), is_whole: true });
        assert_eq!(all.former_path(&old), Some(&rel("lib/django")));
        assert_eq!(all.since(file(3), &old, 0), Index::new(8));
        let later = all.of(file(12), &rel("lib/~jango/db/a.py"));
        assert_eq!(later, Vacancy { directory: rel("lib/~jango/db"), is_whole: false });
    }

    #[test]
    fn only_a_later_batch_replaces_a_file() {
        let (mut all, place) =
            (Vacancies::default(), Vacancy { directory: rel("d"), is_whole: false });
        all.arrived(at(3, 0));
        all.arrived(at(5, PAUSE_MS - 1));
        assert_eq!(all.since(file(3), &place, 0), Index::MAX);
        all.flushed();
        all.arrived(at(7, PAUSE_MS));
        assert_eq!(all.since(file(3), &place, 0), Index::new(7));
        assert_eq!(all.since(file(3), &place, PAUSE_MS + 1), Index::MAX);
    }
}
