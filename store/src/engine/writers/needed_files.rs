//! The files that the copy of a database may name, and that are deleted before the log has them.
//!
//! A program may store an upload, enter it into its SQLite database, and soon delete both. If the log got the copy of
//! the database from between without the file, a standby that takes over would have a row without its file.
//!
//! So a copy *needs* the unsent files that existed at [its moment](CopyMoment), a point among the watcher's events
//! between the copy's last commit and the next. If one of them is deleted while its bytes are in memory or open for an
//! offer, it *lingers*: the deletion is taken in only when the file is in the log, as if the watcher were late.
//! Otherwise the copy is *spoiled*, and is never proposed. A copy that is not spoiled is *sound*.
//!
//! A *successor* is a new file under the name of a deleted one, whose row it gets.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_types::alarm::Alarm;
use pickbox_types::name::RelPath;
use pickbox_types::observation::{CopyMoment, Hint, Observation, Seen};
use pickbox_types::problem_kind::ProblemKind;
use pickbox_types::stat::Kind;

use super::reused_names::AtName;
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};

/// How long a file lingers before a new copy seems quicker. The time for which copies were spoiled is added, so that a
/// file that is slow to send gets through in the end.
const LINGER_MS: u64 = 10_000;
/// How long copies are spoiled before that is a problem.
const OVERDUE_MS: u64 = 30_000;

/// What the last copy of one database needs.
#[derive(Debug, Default)]
struct Needs {
    /// The directory around the database whose writer this node is. Only files in it are needed.
    directory: RelPath,
    files: BTreeSet<LocalId>,
    is_spoiled: bool,
    streak: Option<SpoiledStreak>,
}

/// The spoiled copies since the last version that the log got.
#[derive(Debug)]
struct SpoiledStreak {
    first_ms: u64,
    last_ms: u64,
    last_cause: RelPath,
}

impl Needs {
    fn spoil(&mut self, cause: &RelPath, now_ms: u64) {
        let first_ms = self.streak.as_ref().map_or(now_ms, |streak| streak.first_ms);
        self.streak = Some(SpoiledStreak { first_ms, last_ms: now_ms, last_cause: cause.clone() });
        self.is_spoiled = true;
        self.files = BTreeSet::new();
    }

    fn spoiled_for_ms(&self) -> u64 {
        self.streak.as_ref().map_or(0, |streak| streak.last_ms - streak.first_ms)
    }
}

/// The needs of all copies that are on their way.
#[derive(Debug, Default)]
pub(super) struct NeededFiles {
    by_database: BTreeMap<LocalId, Needs>,
    /// The deleted files and directories whose rows stay, and since when.
    lingering: BTreeMap<LocalId, u64>,
}

impl NeededFiles {
    /// Notes that a database is copied anew, which ends the needs of its former copy. `directory` is the one around it
    /// whose writer this node is, if any.
    pub(super) fn begin(&mut self, database: LocalId, directory: Option<RelPath>) {
        let streak = self.by_database.remove(&database).and_then(|needs| needs.streak);
        if let Some(directory) = directory {
            self.by_database.insert(database, Needs { directory, streak, ..Needs::default() });
        }
    }

    /// Whether the needs of the last copy of a database are known, and none of those files is lost.
    pub(super) fn is_sound(&self, database: LocalId) -> bool {
        self.by_database.get(&database).is_some_and(|needs| !needs.is_spoiled)
    }

    /// Notes that the log has the change of a file or a database. If a newer copy of that database has begun, it loses
    /// its needs, so it is not sound and is made again.
    pub(super) fn landed(&mut self, id: LocalId) {
        self.by_database.remove(&id);
        self.by_database.values_mut().for_each(|needs| _ = needs.files.remove(&id));
    }

    /// Whether the last copy of a database needs the file of a row.
    pub(super) fn needs(&self, database: LocalId, id: LocalId) -> bool {
        self.by_database.get(&database).is_some_and(|needs| needs.files.contains(&id))
    }

    pub(super) fn stop_lingering(&mut self, id: LocalId) {
        self.lingering.remove(&id);
    }

    /// The sound copies that a path concerns.
    fn at(&mut self, path: &RelPath) -> impl Iterator<Item = &mut Needs> {
        self.by_database
            .values_mut()
            .filter(|needs| !needs.is_spoiled && needs.directory.overlaps(path))
    }
}

impl Engine {
    /// Finds out which files the copies need, when the watcher reports the moment of one. It counts for all copies in
    /// its directory. For the others that is only caution: they may wait for more files, or be made again.
    pub(in crate::engine) fn copy_moment(&mut self, moment: &CopyMoment) -> Result<(), Fatal> {
        // During the first scan, or after events were lost, files may have come and gone unseen. A copy could name one
        // that no host will ever have.
        if !self.knows_order() {
            self.spoil_copies(&RelPath::root());
        }
        // So may files in a new directory that had no watch yet.
        let mut unwatched = moment.unwatched.iter().filter(|path| path.overlaps(&moment.directory));
        unwatched.try_for_each(|path| self.miss(path, true))?;
        // Any reported path in the directory counts, unless the watcher saw it deleted before the moment.
        let existed = |path: &RelPath| moment.had(path);
        // These names were seen, but had changed or gone before they could get a row. Without a row, such a file cannot
        // be awaited, so it spoils the copy. Its new look is requested for the sake of the next copy. Below a directory
        // that has left its place, the path would mean another file.
        for (parent, name) in self.sightings.lookups.names() {
            if self.row_at(parent, &name)?.is_none_or(|(id, row)| self.lacks_file(id, &row))
                && self.is_standing(parent)?
                && let Some(path) =
                    self.path_of_row(parent)?.map(|directory| directory.join(&name)).filter(existed)
            {
                // The sighting of an ignored directory ends no request, so it would spoil every copy.
                if self.look(parent, &name).may_be(|stat| stat.kind == Kind::Directory) {
                    self.miss(&path, true)?;
                } else {
                    self.miss_any_kind(&path)?;
                }
                self.ask_while_waiting(parent, &name)?;
            }
        }
        for id in self.pending.ids().collect::<Vec<_>>() {
            let Some(path) = self.path_of_row(id)?.filter(existed) else { continue };
            match self.writers.reused.outdated(id) {
                None => self.need(id, &path)?,
                // The row still shows a deleted file, and so does not stand for the successor that existed.
                Some(AtName::Successor) => self.miss_any_kind(&path)?,
                // The row's file was deleted before, and no complete one had its name.
                Some(AtName::NothingComplete) => {}
            }
        }
        Ok(())
    }

    /// Takes in the look at a file that existed at the moment of a copy and was not reported by then. The copy needs
    /// it, or is spoiled if it is gone.
    pub(in crate::engine) fn observe_needed(&mut self, look: Observation) -> Result<(), Fatal> {
        let path = look.path.clone();
        // A file that is open, special or unreadable cannot be sent, perhaps never. If it spoiled copies, the database
        // would never be sent either.
        let is_left_out =
            matches!(look.seen, Seen::Busy(_) | Seen::Special(_) | Seen::Unreadable(_));
        let is_directory = match look.seen {
            Seen::Directory(_) => true,
            // Only a write shows that it was a file. Otherwise it counts as a directory, or an ignored one that comes
            // and goes could keep the database unsent for ever.
            Seen::Gone | Seen::ParentGone => !look.hint.has(Hint::WROTE),
            _ => false,
        };
        self.observe(look)?;
        if let Some(id) = self.resolve_local(&path)?
            && self.row(id)?.is_some_and(|row| !self.lacks_file(id, &row))
        {
            return self.need(id, &path);
        }
        if is_left_out { Ok(()) } else { self.miss(&path, is_directory) }
    }

    /// Whether a row shows no file, or a deleted one.
    fn lacks_file(&self, id: LocalId, row: &Placed) -> bool {
        row.seen.is_none() || self.writers.reused.outdated(id).is_some()
    }

    /// Notes that the file of a row existed at the moment of a copy.
    fn need(&mut self, id: LocalId, path: &RelPath) -> Result<(), Fatal> {
        // A directory is not needed itself. It lingers for the needed files below it (`can_save_copy`).
        let is_file = |row: &Placed| row.seen.is_some() && !row.is_seen_directory();
        let Some(row) = self.row(id)?.filter(is_file) else { return Ok(()) };
        // A file is needed only if the log lacks it at this path. That includes a renamed one, since an upload may have
        // been sent under a temporary name. A mere edit is not, since a standby has a file at that path, and only that
        // is promised.
        let place = self.place_of(&row)?;
        // A successor is needed although the log has its path, because the log's bytes there are those of the deleted
        // file.
        let is_new = row.base.is_none_or(|base| base.view.place != place)
            || self.writers.reused.is_successor(id);
        // No order is promised among databases, and `commit_order` never lets one wait for another. So the deletion of
        // an unsent database that is read by copies (`databases.has`) spoils no copy of another.
        if is_new && !self.databases.has(id) {
            self.writers.needed.at(path).for_each(|needs| _ = needs.files.insert(id));
        }
        Ok(())
    }

    /// Spoils the copies because a file or directory existed at their moment, and no row stands for all of it.
    pub(in crate::engine) fn miss(
        &mut self,
        path: &RelPath,
        is_directory: bool,
    ) -> Result<(), Fatal> {
        // SQLite's side files and ignored paths are never sent, so no copy needs them. They come and go all the time,
        // and spoiling copies for them could keep the database unsent for ever. The kind matters, since a line such as
        // `cache/` ignores no file.
        if !self.is_side_file(path) && self.ignored_here(path, is_directory)?.is_none() {
            self.spoil_copies(path);
        }
        Ok(())
    }

    /// As [`Self::miss`], for an entry of unknown kind. It spoils the copies unless it is ignored as both kinds.
    fn miss_any_kind(&mut self, path: &RelPath) -> Result<(), Fatal> {
        self.miss(path, false)?;
        self.miss(path, true)
    }

    /// Whether a copy needs the file of a row.
    pub(in crate::engine) fn is_needed(&self, id: LocalId) -> bool {
        self.writers.needed.by_database.values().any(|needs| needs.files.contains(&id))
    }

    /// Spoils the copies that may name files at or below a path, because such files may have gone unseen.
    pub(in crate::engine) fn spoil_copies(&mut self, path: &RelPath) {
        self.writers.needed.at(path).for_each(|needs| needs.spoil(path, self.clock.now_ms));
    }

    /// Spoils the copies that need the file of a row, because it can no longer be sent.
    pub(super) fn lose_needed(&mut self, id: LocalId) -> Result<(), Fatal> {
        if self.is_needed(id) {
            let path = self.path_of_row(id)?.unwrap_or_default();
            let all = self.writers.needed.by_database.values_mut();
            all.filter(|needs| needs.files.contains(&id))
                .for_each(|needs| needs.spoil(&path, self.clock.now_ms));
        }
        Ok(())
    }

    /// Keeps the row of a deleted file or directory if that can save a copy, and returns whether it does.
    pub(in crate::engine) fn lingers(&mut self, id: LocalId) -> Result<bool, Fatal> {
        let since_ms = self.writers.needed.lingering.get(&id).copied().unwrap_or(self.clock.now_ms);
        let lingers = self.can_save_copy(id, since_ms)?;
        if lingers {
            self.writers.needed.lingering.insert(id, since_ms);
            // The row goes on as if the file were there, so it must not wait for a look at it.
            self.pending.end_look(id);
            // The row shows a deleted file now, so that a new one at its name counts as a successor and not as an edit.
            self.writers.reused.outdate(id);
        }
        Ok(lingers)
    }

    /// Whether a row shows a deleted file that a copy needs. A lingering directory is not needed itself, and does not
    /// count.
    pub(in crate::engine) fn is_lingering_file(&self, id: LocalId) -> bool {
        self.writers.needed.lingering.contains_key(&id) && self.is_needed(id)
    }

    /// Whether a row is or contains a needed file whose bytes are still at hand, and has not lingered too long.
    fn can_save_copy(&self, id: LocalId, since_ms: u64) -> Result<bool, Fatal> {
        let now_ms = self.clock.now_ms;
        // Without a limit, a file that cannot be sent would hold up both its deletion and the database, although a new
        // copy would no longer need it.
        let all = self.writers.needed.by_database.values();
        for needs in all.filter(|needs| now_ms < since_ms + LINGER_MS + needs.spoiled_for_ms()) {
            // A file can only save itself. A directory lingers for any needed file below it.
            let files = if self.is_no_directory(id)? {
                needs.files.range(id..=id)
            } else {
                needs.files.range(..)
            };
            for &file in files {
                // In these states the bytes are in memory, open for an offer, or sent. A small file leaves the queue if
                // its bytes are not in memory. In any other state the deleted file would have to be read, so lingering
                // would only delay the new copy.
                let is_at_hand = self.pending.is_queued(file)
                    || self.pending.is_offered(file)
                    || self.pending.is_in_flight(file);
                if is_at_hand && (file == id || self.rows().is_within(file, id)?) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Forgets the needs of databases that are settled, and takes in the deletions that have lingered long enough.
    pub(in crate::engine) fn review_needed_files(&mut self) -> Result<(), Fatal> {
        let pending = &self.pending;
        self.writers.needed.by_database.retain(|id, _| pending.reason(*id).is_some());
        for (id, since_ms) in self.writers.needed.lingering.clone() {
            if !self.can_save_copy(id, since_ms)? {
                self.lose_needed(id)?;
                // `gone_at` asks again whether the row lingers. Its time is therefore removed only afterwards, or it
                // would begin anew.
                if let Some(row) = self.row(id)? {
                    self.gone_at(row.parent, &row.name)?;
                }
                self.writers.needed.stop_lingering(id);
            }
        }
        Ok(())
    }

    /// Takes in the deletions at or below a path now, because a flush has to wait for them. That costs the copies that
    /// need those files.
    pub(in crate::engine) fn end_lingering(&mut self, below: &RelPath) -> Result<(), Fatal> {
        for id in self.writers.needed.lingering.clone().into_keys() {
            if let Some(path) = self.path_of_row(id)?.filter(|path| path.overlaps(below)) {
                self.spoil_copies(&path);
            }
        }
        self.review_needed_files()
    }

    /// The problem of databases whose copies keep being spoiled. A line for one of them goes to the waiting files.
    pub(in crate::engine) fn report_spoiled_copies(
        &self,
        waiting: &mut Vec<String>,
    ) -> Result<Option<Alarm>, Fatal> {
        let mut all = self.writers.needed.by_database.iter();
        let overdue = all.find(|(_, needs)| needs.spoiled_for_ms() >= OVERDUE_MS);
        let Some((id, Needs { streak: Some(SpoiledStreak { last_cause, .. }), .. })) = overdue
        else {
            return Ok(None);
        };
        let database = self.path_of_row(*id)?.unwrap_or_default();
        let cause = if last_cause.is_root() {
            "files whose events were lost".to_owned()
        } else {
            last_cause.to_string()
        };
        waiting.insert(
            0,
            format!(
                "{database}: its last copy may refer to {cause}, which could not be sent in time"
            ),
        );
        // Any user may read an alarm, so it names no file.
        let text = format!(
            "a SQLite database on {} was not sent for over 30 s, because files in its writer's directory keep being \
             deleted before they can be sent; `pickbox status` there names one. If the database does not refer to \
             such files, add them to .pickboxignore",
            self.name
        );
        Ok(Some(Alarm::new(ProblemKind::StaleDatabase, text)))
    }
}
