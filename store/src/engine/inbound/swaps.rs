//! Puts a directory that another node swapped in at its name, when a program on this host has created one there.
//!
//! A deployment *swaps* directories by `mv site old; mv new site`. In between, a program on another host may run `mkdir
//! -p site/cache`. The renamed directory, the *successor*, keeps the name. The local one is merged into it, or becomes
//! a conflict copy if a merge would lose a file or show one to more users. The log's side is in
//! `agreed/swaps.rs`.
//!
//! Here the two directories are exchanged in one step, because a program that runs `mkdir -p` in a loop would fill the
//! name again after a removal. Then the entries of the local one move over.

use std::sync::Arc;

use pickbox_fs::{Dir, Found};
use pickbox_types::name::Name;
use pickbox_types::record::{Body, FileId, Record};
use pickbox_types::stat::Kind;

use crate::agreed::swaps::MERGED_ENTRIES_MAX;
use crate::engine::fatal::Fatal;
use crate::engine::inbound::wait_reason::{Placing, WaitReason};
use crate::engine::pending::reason::Wait;
use crate::engine::row_view::place_in_log;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed, RowState, Seen};

/// How long a name from which a directory was renamed on this host stays free for its successor.
pub(in crate::engine) const VACANT_MS: u64 = 2_000;
/// How deep directories of the same name are merged.
const MERGED_DEPTH_MAX: usize = 32;
/// The permissions that the daemon needs on a directory to move its entries, unless it is root.
const OWNER_CHANGES: u16 = 0o300;

/// A directory, and the one that it is merged into.
type OpenPair = (Arc<Dir>, Arc<Dir>);

/// Whether the entries of one directory can move into another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fit {
    /// All of them can, and nothing is lost or exposed.
    Now,
    /// Other changes of them have to be reported, committed or placed first.
    Later,
    /// A name is in both, more users could read them, or there are too many. The local directory becomes a conflict
    /// copy.
    Never,
}

/// How a new directory of this disk goes into the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) enum NewDirectory {
    /// Like any new directory, since no other one is on its way to the name.
    Created,
    /// As a conflict copy, which frees the name for the successor.
    Apart,
    /// Not at all: it is about to be merged into the directory that gets its name.
    Merged(FileId),
}

fn directory_of(row: &Placed) -> Option<&Seen> {
    row.seen.as_ref().filter(|seen| seen.stat.kind == Kind::Directory)
}

/// The names in a directory; `None` if they cannot be read or are more than `limit`.
fn names_of(dir: &Dir, limit: usize) -> Option<Vec<Name>> {
    match dir.first_names(limit + 1) {
        Found::Present(names) if names.len() <= limit => Some(names),
        _ => None,
    }
}

impl Engine {
    /// Notes that a user renamed the directory of this row.
    pub(in crate::engine) fn vacate_name(&mut self, row: &Placed) {
        // The base counts too: a walk may have missed the directory at its former name, and so cleared `seen`.
        let was_directory = row.base.as_ref().is_some_and(|base| base.view.body == Body::Directory);
        if was_directory || directory_of(row).is_some() {
            self.inbound.swaps.vacate(row.parent, row.name.clone(), self.clock.now_ms);
        }
    }

    /// Waits before another node's new directory takes a name between the two renames of a swap on this host: the
    /// second rename would fail, or with `mv` go into that directory.
    pub(super) fn await_swap(&self, parent: LocalId, record: &Record) -> Placing<()> {
        // Only a directory waits. The log takes the name from no other kind (`fills_gap`), so a file keeps it anyway.
        if record.body == Body::Directory
            // The wait has a time limit, because most renames have no second one.
            && self
                .inbound
                .swaps
                .vacated_ms(parent, &record.name)
                .is_some_and(|ms| self.clock.now_ms < ms + VACANT_MS)
            // Once a row has the name, the gap is closed. The two directories are then like any others at one name.
            && self.row_at(parent, &record.name)?.is_none()
        {
            return Err(WaitReason::NameVacated.into());
        }
        Ok(())
    }

    /// The directory that the log has moved to the name of this local one, while it is still elsewhere on this disk.
    pub(super) fn successor_of(&self, id: LocalId, row: &Placed) -> Result<Option<FileId>, Fatal> {
        // The log merges only directories in this way. The disk must not do otherwise.
        if directory_of(row).is_none() {
            return Ok(None);
        }
        let Some(parent) = self.file_of(row.parent)? else { return Ok(None) };
        let Some(file) = self.index.lookup(parent, &row.name)? else { return Ok(None) };
        let Some(local) = self.row_of(file)?.filter(|local| *local != id) else { return Ok(None) };
        let (Some(other), Some(record)) = (self.row(local)?, self.index.record(file)?) else {
            return Ok(None);
        };
        let place = self.place_of(&other)?;
        let is_directory = directory_of(&other).is_some() && record.body == Body::Directory;
        // A directory that is at the log's place already will not be moved, so a wait for its merge would never end.
        let is_coming = place != place_in_log(&record)
            // It is still where disk and log last agreed. If a user here has renamed it, that rename is sent first, and
            // it may never come to this name.
            && other.base.is_some_and(|base| base.view.place == place);
        // A directory cannot be exchanged with one that is above or below it.
        let is_successor = is_directory
            && is_coming
            && !self.rows().is_within(local, id)?
            && !self.rows().is_within(id, local)?;
        Ok(is_successor.then_some(file))
    }

    /// Decides how a row that the log does not have is proposed.
    pub(in crate::engine) fn new_directory(
        &mut self,
        id: LocalId,
        row: &Placed,
    ) -> Result<NewDirectory, Fatal> {
        let Some(successor) = self.successor_of(id, row)? else { return Ok(NewDirectory::Created) };
        // Placing has found that the two cannot be merged.
        let is_clashing = self.inbound.swaps.clashing.take_if(|clashing| *clashing == id).is_some();
        // A local change of the successor comes before its placing. If that change is blocked, it may need this
        // directory in the log, and the two would wait for each other.
        let own_change = self.row_of(successor)?.and_then(|local| self.pending.reason(local));
        let may_need_it = matches!(own_change, Some(Wait::Queued(Some(_))));
        // `Queued(Some(_))` is such a change: it is in the outbox, and something kept the last proposal from taking it.
        // A clashing directory would wait for a merge that never comes.
        Ok(if is_clashing || may_need_it {
            NewDirectory::Apart
        } else {
            // Sent now, its creation would be answered with the directory that has the name in the log: the successor,
            // which has a row already. So it would stay new, and be sent again and again.
            NewDirectory::Merged(successor)
        })
    }

    /// Moves the directory `local` to its name in `parent`, if a directory that the log does not have is there and can
    /// be merged into it. Returns its new row then.
    pub(super) fn swap_in(
        &mut self,
        local: LocalId,
        parent: LocalId,
        record: &Record,
    ) -> Placing<Option<Placed>> {
        let Some((other, there)) = self.row_at(parent, &record.name)? else { return Ok(None) };
        // A directory that the log has is moved to its own place instead, and an ignored one is never touched. Merging
        // the first would move its entries, which would be sent as a user's renames. Merging the second would put files
        // of this host alone into a replicated directory. If no successor is coming, this is an ordinary taken name,
        // which the caller frees.
        if self.successor_of(other, &there)?.is_none()
            || self.is_logged(&there)?
            || self.is_ignored_row(other, &there)?
        {
            return Ok(None);
        }
        // With a base, the directory at the name is one that the log has deleted: a former release, not a new `mkdir`.
        // If it stays apart, the caller removes it, or renames it aside (`move_kept_aside`) if ignored files keep it.
        // A new directory would become a conflict copy instead. Its pins are not checked.
        let stays_apart = there.base.is_some()
            // A *pin* keeps a name ignored after its rule has gone. A merge would part such a file from its pin, and it
            // would be sent. `has_pins` is true for any pin on this host, not only for one in this directory.
            && (self.sightings.ignoring.has_pins()
                // The admin's rule `follow` says which ignored entries of a replaced directory the new one gets. A
                // merge would move all of them into it, even under `follow=none`.
                || self.holds_only_ignored(other, &there)?);
        // What a power outage has left is recognised only in its own directory. `Superseded` marks it as not to be
        // sent. In the successor, its entries could pass for a user's new files. Other causes give that state too, such
        // as the adoption of an old folder, so `outage` limits this exception to the recovery from an outage.
        let is_left_by_outage =
            self.lifecycle.outage.is_some() && there.state() == RowState::Superseded;
        let fit =
            if stays_apart || is_left_by_outage { Fit::Never } else { self.fit(other, local)? };
        match fit {
            Fit::Now => {}
            // The caller then finds the name taken. It waits for a new directory there, and for a deleted one until
            // that is empty and removed. Each retry comes here again.
            Fit::Later => return Ok(None),
            Fit::Never => {
                // `new_directory` then proposes a new directory as a conflict copy, which frees the name. If another
                // clash takes the slot first, a retry sets it again. A deleted directory is left to the caller to
                // remove.
                self.inbound.swaps.clashing = Some(other);
                return Ok(None);
            }
        }
        let Some(row) = self.row(local)? else { return Ok(None) };
        let from = self.dir_step(row.parent)?;
        let to = self.dir_step(parent)?;
        let source = self.dir_step(other)?;
        let target = self.dir_step(local)?;
        let mut moved = Placed { parent, name: record.name.clone(), ..row.clone() };
        if let Some(base) = &mut moved.base {
            base.view.place = place_in_log(record);
        }
        // After a kill, this tells the exchange from a user's rename.
        self.note_intent(local, &moved)?;
        if let Err(error) = from.exchange(&row.name, &to, &record.name) {
            return self.examine_and_wait(error, parent, &record.name).map(|()| None);
        }
        let holds = |dir: &Dir, name, row: &Placed| {
            row.seen
                .as_ref()
                .is_some_and(|seen| dir.look(name).is_surely(|now| now.same_inode(&seen.stat)))
        };
        if !holds(&to, &record.name, &row) || !holds(&from, &row.name, &there) {
            // A user has renamed one of them, so the exchange took a wrong file and is undone. The watcher will report
            // it.
            let _ = from.exchange(&row.name, &to, &record.name);
            return Err(WaitReason::Look(parent, record.name.clone()).into());
        }
        // The successor may have been waiting in quarantine.
        self.pending.release(local);
        self.set_row(local, Some(&moved))?;
        self.move_entries(Some(other), &source, local, &target, MERGED_DEPTH_MAX)?;
        // The merged directory is at the successor's former name now. If it can be neither removed nor moved, it stays
        // there with what is left in it, and its row counts as missing, like that of any directory that has left its
        // place.
        if from.rmdir(&row.name).is_ok() {
            self.drop_merged(other)?;
        } else if let Ok(name) = self.move_beside(&from, &row.name, parent, &to, &record.name) {
            // RACE: a program wrote to it meanwhile, or an entry could not be moved. The rest is replicated under a name
            // like that of a conflict copy.
            // Its row has just lost its name to the successor's. Unless it is marked as found and gets a name again, it
            // would count as deleted.
            self.pending.end_missing(other);
            self.tables()?.claim(other)?;
            let base = there.base.clone();
            self.set_row(other, Some(&Placed { name, base: None, ..there }))?;
            // If the log has deleted the directory, it must not come back as an empty conflict copy.
            self.keep_deleted(other, base)?;
            self.ask_rescan(other)?;
            self.settle(other)?;
        }
        Ok(Some(moved))
    }

    /// Whether the row stands for a file that the log still has.
    pub(in crate::engine) fn is_logged(&self, row: &Placed) -> Result<bool, Fatal> {
        let Some(base) = &row.base else { return Ok(false) };
        Ok(self.index.record(base.id)?.is_some())
    }

    /// Checks, without changing them, whether all entries of `from` can move into `into`. Directories that are in both
    /// are checked in turn. The limits bound the time for which this keeps the engine.
    fn fit(&mut self, from: LocalId, into: LocalId) -> Result<Fit, Fatal> {
        let mut pairs = vec![(from, into, 1)];
        let mut room = MERGED_ENTRIES_MAX;
        while let Some((from, into, depth)) = pairs.pop() {
            let (source, target) = match self.open_pair(from, into)? {
                Ok(both) => both,
                Err(fit) => return Ok(fit),
            };
            let Some(names) = names_of(&source, room) else { return Ok(Fit::Never) };
            if depth > MERGED_DEPTH_MAX {
                return Ok(Fit::Never);
            }
            room -= names.len();
            for name in names {
                let entry = self.row_at(from, &name)?;
                let same = self.row_at(into, &name)?;
                // An entry that the log has moved or deleted is placed first, so that it does not show up in the
                // successor. There are two exceptions, which could wait for ever. An entry with a local change moves
                // along, since that change may be waiting for this merge. So does a deleted directory, which its own
                // entries may keep.
                if let Some((id, row @ Placed { base: Some(base), .. })) = &entry
                    // A local change is in the outbox, or has a large content that is offered to the other nodes first.
                    && !self.pending.is_queued(*id)
                    && !self.pending.is_offered(*id)
                    // The log has a change of the entry that is not placed yet.
                    && self.inbound.unplaced.since_of(base.id).is_some()
                    // This is false only for a deleted directory.
                    && (directory_of(row).is_none() || self.is_logged(row)?)
                {
                    return Ok(Fit::Later);
                }
                match (target.look(&name), entry, same) {
                    // The name is free, on the disk and in the rows.
                    (Found::Absent, _, None) => {}
                    (Found::Unknown(_), ..) => return Ok(Fit::Later),
                    // Both have the name. That fits only if they are directories that can be merged too.
                    (Found::Present(_), Some((entry, _)), Some((same, _))) => {
                        pairs.push((entry, same, depth + 1));
                    }
                    (Found::Present(stat), ..) if stat.kind == Kind::Directory => {
                        // One of the two has no row yet. If it is ignored it never gets one, so waiting would not end.
                        for parent in [from, into] {
                            let path = self.path_of_row(parent)?.unwrap_or_default().join(&name);
                            if self.ignored_here(&path, true)?.is_some() {
                                return Ok(Fit::Never);
                            }
                        }
                        // The report may never come by itself: the watcher does not look into quarantine.
                        self.ask_while_waiting(from, &name)?;
                        self.ask_while_waiting(into, &name)?;
                        return Ok(Fit::Later);
                    }
                    // A file has the name, or a row whose file is gone still claims it.
                    _ => return Ok(Fit::Never),
                }
            }
        }
        Ok(Fit::Now)
    }

    /// Opens two rows if they are directories that may be merged.
    fn open_pair(&mut self, from: LocalId, into: LocalId) -> Result<Result<OpenPair, Fit>, Fatal> {
        let (Some(source), Some(target)) = (self.row(from)?, self.row(into)?) else {
            return Ok(Err(Fit::Later));
        };
        let (Some(one), Some(other)) = (directory_of(&source), directory_of(&target)) else {
            return Ok(Err(Fit::Never));
        };
        // The log is about to decide about the directory, or the name service has yet to tell whom its rights are for.
        // In the first case the outcome may give it a base, and a merge would have dropped its row. In the second, the
        // test for private files below has nothing to compare.
        if self.pending.is_in_flight(from) || one.lacks_names() {
            return Ok(Err(Fit::Later));
        }
        // A directory that the log has must live on as itself.
        if self.is_logged(&source)? {
            return Ok(Err(Fit::Never));
        }
        // Without the owner's rights in both, the renames could fail after the exchange and leave half a merge.
        let may_move_entries = one.stat.mode & other.stat.mode & OWNER_CHANGES == OWNER_CHANGES;
        // Private files must not end up in a directory that more users can read.
        if !may_move_entries || !other.attributes().shows_no_more_than(&one.attributes()) {
            return Ok(Err(Fit::Never));
        }
        Ok(self.dir(from).ok().zip(self.dir(into).ok()).ok_or(Fit::Later))
    }

    /// Moves the entries of one directory into another, with their rows. What cannot be moved stays.
    fn move_entries(
        &mut self,
        from: Option<LocalId>,
        source: &Dir,
        into: LocalId,
        target: &Dir,
        depth: usize,
    ) -> Result<(), Fatal> {
        // The moves change the time of the directory, which must not count as an edit.
        self.directory_written(into);
        for name in names_of(source, MERGED_ENTRIES_MAX).unwrap_or_default() {
            let entry = from.map_or(Ok(None), |from| self.row_at(from, &name))?;
            if source.rename_no_replace(&name, target, &name).is_ok() {
                if let Some((id, row)) = entry {
                    let row = Placed { parent: into, ..row };
                    self.set_row(id, Some(&row))?;
                    self.rules_moved(&row);
                    self.settle(id)?;
                }
            } else if depth > 1
                && let Some((same, _)) = self.row_at(into, &name)?
                && let (Ok(below), Ok(beside)) = (source.open_dir(&name), target.open_dir(&name))
            {
                // Both have a directory of this name, so those are merged in turn.
                let entry = entry.map(|(id, _)| id);
                self.move_entries(entry, &below, same, &beside, depth - 1)?;
                if let (Ok(()), Some(id)) = (source.rmdir(&name), entry) {
                    self.drop_merged(id)?;
                }
            }
        }
        Ok(())
    }

    /// Drops the row of a directory that was merged into another one and removed.
    fn drop_merged(&mut self, id: LocalId) -> Result<(), Fatal> {
        self.pending.end_missing(id);
        self.children_vanish(id)?;
        self.set_row(id, None)
    }
}
