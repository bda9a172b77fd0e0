//! Takes back the changes of this disk in a directory of another writer (a *fence*), which the log would refuse. The
//! same is done with the files of a disk that may be older than what this host has sent.
//!
//! The changed file is *set aside* first: it is kept outside the folder. Then its row gets a base that equals the disk,
//! so the comparison finds the log ahead, and placing does the rest with all its care for open files and databases.

use pickbox_fs::Found;
use pickbox_raft_core::ids::Index;
use pickbox_types::name::{DEPTH_MAX, RelPath};
use pickbox_types::reconcile::{Base, Decision, Part};
use pickbox_types::record::{Body, FileId};
use pickbox_types::requests::Answer;
use pickbox_types::sqlite::state::Programs;
use pickbox_types::writers::{Fence, Reach};

use super::set_aside::{Cause, KEPT_WHEN_CLOSED};
use crate::engine::databases::side_files::side_files_of;
use crate::engine::fatal::Fatal;
use crate::engine::gates::Activity;
use crate::engine::sightings::LOOK_MS;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};
use crate::sqlite::placing::recover;

/// Why a change cannot be taken back yet. The row is looked at again later.
#[derive(Clone, Copy, Debug)]
enum PutBackDelay {
    /// A halt stops placing. The file would stay, and be kept again with each edit.
    Halted,
    /// It is still being found out whether a user wrote the file, or an interrupted patch of the daemon.
    AuthorUnknown,
    /// It is a database that a program is writing, or that has just been rolled back.
    BusyDatabase,
    /// The disk has refused to keep the change. Placing would destroy its only copy.
    NotKept,
}

/// An id that the log never gives. A file with such a base counts as deleted there.
fn never_logged(row: LocalId) -> FileId {
    FileId { epoch: u32::MAX, index: Index::new(row.get()), ordinal: 0 }
}

impl Engine {
    /// The directory of another writer that has a row, on this disk or in the log.
    pub(in crate::engine) fn fence_around(&self, row: &Placed) -> Result<Option<Fence>, Fatal> {
        self.fence_of(row, Reach::Entry)
    }

    fn fence_of(&self, row: &Placed, reach: Reach) -> Result<Option<Fence>, Fatal> {
        if self.writers.fences.all().is_empty() {
            return Ok(None);
        }
        // Both ends count: a move out of the directory changes it as much as a move into it.
        let logged = row.base.as_ref().map_or(Ok(None), |base| self.index.path_of(base.id))?;
        let paths = [logged, self.path_as_proposed(row)?];
        Ok(paths.iter().flatten().find_map(|path| self.writers.fence_at(path, reach)).cloned())
    }

    /// The path that a row would get in the log, where a directory above it may have another name by now.
    fn path_as_proposed(&self, row: &Placed) -> Result<Option<RelPath>, Fatal> {
        let mut names = Vec::new();
        let mut row = row.clone();
        while names.len() < DEPTH_MAX {
            // A file in quarantine is proposed at the path where it belongs in the log's tree.
            let top = if row.parent == LocalId::QUARANTINE {
                self.home_path_in_log(&row)?
            } else {
                names.push(row.name);
                self.file_of(row.parent)?.map_or(Ok(None), |file| self.path_of_file(file))?
            };
            // A directory that the log does not have yet gives no path, so the walk goes on above it.
            match (top, self.row(row.parent)?) {
                (None, Some(above)) if row.parent != LocalId::QUARANTINE => row = above,
                (top, _) => return Ok(top.map(|top| top.join_all(names.iter().rev()))),
            }
        }
        Ok(None)
    }

    /// The directory of another writer that the proposal of a row would change.
    fn crossed_by(&self, row: &Placed, decision: &Decision) -> Result<Option<Fence>, Fatal> {
        let was_directory = row.base.as_ref().is_some_and(|base| base.view.body == Body::Directory);
        match decision {
            // Moving a directory also moves a writer's directory below it. Unlike a deletion, a move counts even if the
            // log lacks that directory, since it can bring files to that path.
            Decision::Propose(parts) if was_directory && parts.place == Part::Change => {
                self.fence_of(row, Reach::Tree)
            }
            // Deleting a directory concerns a writer's directory below it only if the log has that one. A rule may name
            // a path that does not exist, and the directories above it could then never be deleted here.
            Decision::Delete if was_directory => match self.fence_of(row, Reach::Tree)? {
                Some(fence) if self.index.resolve(&fence.path)?.is_some() => Ok(Some(fence)),
                _ => self.fence_around(row),
            },
            Decision::Create | Decision::Propose(_) | Decision::Delete => self.fence_around(row),
            _ => Ok(None),
        }
    }

    /// Takes the change of a row back if another node is its writer, or if it is of an old disk. Returns whether that is
    /// so, even if the work has to wait: the caller must then not send the change.
    pub(in crate::engine) fn put_back(
        &mut self,
        id: LocalId,
        row: &Placed,
        decision: &Decision,
    ) -> Result<bool, Fatal> {
        let is_change =
            matches!(decision, Decision::Create | Decision::Propose(_) | Decision::Delete);
        // The other decisions send nothing, so there is nothing to take back. While the start replays the log, the
        // writers may be those of the past, and this node could undo changes that it may send. All rows are compared
        // afterwards.
        if !is_change || !self.is_live() {
            return Ok(false);
        }
        let refused = self.writers.refused.remove(&id);
        // The log also refuses changes that cross a fence only by their effects, such as an edit that makes a deleted
        // parent directory again. This node cannot foresee that. Without `refused`, such a change would be proposed
        // again and again. If the work is delayed below, the change is proposed and refused once more.
        let cause = match self.crossed_by(row, decision)?.or(refused) {
            Some(fence) => Cause::OtherWriter(fence),
            None if self.lifecycle.own_writes.is_doubtful(id) => Cause::OldDisk,
            None if self.is_leftover_of_service(id, row)? => Cause::OldDisk,
            None => return Ok(false),
        };

        if row.seen.is_some() && self.abandoned_by(row)?.is_some() {
            // A directory above it has left its place (`abandoned_by`), so the row's path no longer leads to the file,
            // and it cannot be kept from there. `check_directory_of` marks the row as missing: the file then turns up
            // elsewhere, or counts as deleted. A deleted row has no file to find.
            return self.check_directory_of(id).map(|()| true);
        }
        if let Some(file) = self.mere_damage(id, row, &cause)? {
            return self.recover(id, row.clone(), file).map(|()| true);
        }
        let actual = self.actual(row)?.known();
        let (what, has_bytes) = match decision {
            Decision::Delete => ("deleted", false),
            Decision::Create => ("created", true),
            Decision::Propose(parts) if parts.content == Part::Change => ("changed", true),
            Decision::Propose(parts) if parts.place == Part::Change => ("moved", false),
            _ => ("attributes", false),
        };
        let is_in_place = matches!(
        decision,
        Decision::Propose(parts) if parts.content == Part::Change && parts.place != Part::Change
        );
        // The daemon patches large files of a service in place. One that a crash left half patched has only blocks of
        // the log, so there is nothing to keep or to report. A patch changes the content and never the place, so any
        // other change is a user's.
        let is_half_patched =
            if is_in_place { self.is_half_patched(id, row)? } else { Some(false) };
        let is_by_user = is_half_patched == Some(false);
        // `PutBackDelay` has the reasons. Only a user's change is kept. A database is awaited only if its bytes are to
        // be kept (`has_bytes`); a move, a deletion or new attributes are merely listed.
        let delay = if !self.may(Activity::Place) {
            Some(PutBackDelay::Halted)
        } else if is_half_patched.is_none() {
            Some(PutBackDelay::AuthorUnknown)
        } else if is_by_user && has_bytes && self.is_busy_database(id, row, &cause)? {
            Some(PutBackDelay::BusyDatabase)
        } else if is_by_user && !self.set_aside_row(id, row, &cause, what, has_bytes)? {
            Some(PutBackDelay::NotKept)
        } else {
            None
        };
        if let Some(reason) = delay {
            log::debug!("event=put_back_delayed row={id:?} reason={reason:?}");
            self.await_look(id, row, self.clock.now_ms + LOOK_MS)?;
            return Ok(true);
        }
        self.writers.busy_databases.remove(&id);
        self.end_doubt(id);
        if is_by_user {
            self.report_set_aside(&cause);
        }
        // A change that is taken back needs no approval, so it leaves any hold. `hold: None` below does the same for
        // the row.
        self.pending.forget_deletion(id);
        // Only a deleted file has no view here, since an unread one gets no decision. It loses its row, so the log's
        // file counts as not placed yet and comes back.
        let Some(view) = actual else { return self.set_row(id, None).map(|()| true) };
        // A new file gets a base that the log does not have, so placing removes it. A `superseded` base has an empty
        // version, so any version of the log is ahead of it.
        let file = row.base.as_ref().map_or(never_logged(id), |base| base.id);
        let base = Some(Base::superseded(file, view));
        self.set_row(id, Some(&Placed { base, hold: None, ..row.clone() }))?;
        self.settle(id).map(|()| true)
    }

    /// The file of the log that a row was before a power outage damaged it, if that is no user's change, and is just
    /// repaired without an alarm.
    fn mere_damage(
        &mut self,
        id: LocalId,
        row: &Placed,
        cause: &Cause,
    ) -> Result<Option<FileId>, Fatal> {
        // Such a file is judged already. It has to stay a suspect until it is kept, or it would be sent after a delay.
        if matches!(cause, Cause::OldDisk) {
            return Ok(None);
        }
        let Some(file) = self.suspect(row)? else { return Ok(None) };
        // Commits in a write-ahead log leave the time of their database alone, so they look like damage. A database that
        // may have side files is therefore set aside, or the repair would lose those commits.
        let has_side_files = Found::from(self.dir(row.parent))
            .may_be(|dir| !side_files_of(dir, &row.name).is_empty());
        // In a lost turn, so does any commit that was synced by `fdatasync`.
        let body = row.seen.as_ref().and_then(|seen| seen.body.clone());
        let has_other_bytes = self.index.record(file)?.map(|record| record.body) != body;
        let may_be_lost_write = has_other_bytes && self.is_of_lost_turn(id, row)?;
        Ok((!has_side_files && !may_be_lost_write).then_some(file))
    }

    /// Whether a row is a database that cannot be kept yet, which is reported once. A kept journal would be out of date
    /// after the next commit. And keeping makes a hard link, but the daemon does not roll back a database with two
    /// names, so a journal that the program leaves would block it.
    fn is_busy_database(
        &mut self,
        id: LocalId,
        row: &Placed,
        cause: &Cause,
    ) -> Result<bool, Fatal> {
        let found = self.open_database(row);
        // A file that cannot be examined may be a database, so it waits too.
        let Found::Present((dir, database)) = found else { return Ok(found.may_exist()) };
        if matches!(database.state(&dir).programs, Programs::Absent | Programs::ReadOnly) {
            // No program is writing: none has it open for that, or only readers use its write-ahead log, so what is
            // kept stays current. If a dead program has left a journal, `recover` rolls that back and returns true, and
            // the changed file needs another look.
            return Ok(recover(&dir, &database));
        }
        // Any other program may commit at any time. The row is looked at again and again, so only the first look
        // reports it.
        if self.writers.busy_databases.insert(id) {
            // This only adds a line to the list, so a failure loses no bytes.
            self.set_aside_row(id, row, cause, KEPT_WHEN_CLOSED, false)?;
            self.report_set_aside(cause);
        }
        Ok(true)
    }

    /// Takes back the edit of a displaced file: a former version that a program wrote to after the daemon had moved it
    /// out of the folder. Returns whether another node is its writer, so that the edit must not be sent.
    pub(in crate::engine) fn put_back_displaced(
        &mut self,
        id: LocalId,
        row: &Placed,
    ) -> Result<bool, Fatal> {
        let refused = self.writers.refused.remove(&id);
        let Some(fence) = self.fence_around(row)?.or(refused) else { return Ok(false) };
        if !self.is_live() {
            // The writers may still be those of the past. The caller may queue the edit. If it does cross a fence, the
            // log refuses it, and it comes here again.
            return Ok(false);
        }
        self.pending.unqueue(id);
        let cause = Cause::OtherWriter(fence);
        let mut row = row.clone();
        // Until its content is known and the disk has kept it, the file stays in quarantine as an edit, since it may be
        // the only copy. The test of the base is only defensive: the sweep calls this only for a file that differs from
        // its base.
        if let Some(body) = row.seen.as_ref().and_then(|seen| seen.body.clone())
            && self.set_aside_row(id, &row, &cause, "changed", true)?
            && let Some(base) = &mut row.base
        {
            // The edit is kept, so the file counts as unedited now and can leave the quarantine.
            base.view.body = body;
            self.report_set_aside(&cause);
            self.set_row(id, Some(&row))?;
        }
        Ok(true)
    }

    /// Fails the flushes that may have been waiting for the change, since their success would claim that it is
    /// replicated. If none of them was of a path above the writer's directory, the next flush of such a path fails too.
    /// Its client would otherwise never learn of the loss.
    fn report_set_aside(&mut self, cause: &Cause) {
        // What an old disk has is from before this run, so no client of it is waiting for that. The problem reports it.
        let Cause::OtherWriter(fence) = cause else { return };
        let answer = self.set_aside_answer(&fence.path);
        if !self.clients.barriers.flushes.give_up_at(&fence.path, &answer) {
            self.writers.unreported.insert(fence.path.clone());
        }
    }

    /// The answer to a flush above a directory in which changes were set aside since the last one. As with `fsync`, it is
    /// given once.
    pub(in crate::engine) fn unreported_answer(&mut self, below: &RelPath) -> Option<Answer> {
        // A flush of just that directory is exempt: a host makes one before it becomes the writer, to set its stale
        // changes aside. The top of the folder has nothing above it, so there it counts.
        let is_above = |path: &RelPath| path.is_within(below) && (path != below || below.is_root());
        let lost: Vec<_> = self.writers.unreported.extract_if(.., is_above).collect();
        lost.first().map(|path| self.set_aside_answer(path))
    }

    fn set_aside_answer(&self, directory: &RelPath) -> Answer {
        let place =
            if directory.is_root() { "the folder".to_owned() } else { directory.to_string() };
        Answer::Blocked(format!(
            "changes in {place} were not replicated, because {} is not its writer: they were set aside in {}; run \
             the flush again for other changes",
            self.name,
            self.set_aside_path().display()
        ))
    }
}
