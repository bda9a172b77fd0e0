//! Files that left their place: moved, exchanged or deleted.
//!
//! A file whose name another one has taken is *missing* for half a second, in which it may be found elsewhere. So is
//! one that awaits a successor. Then it counts as deleted, and `weigh.rs` decides about the deletion. Without that
//! wait, a swap of names would reach the other hosts as a deletion and a new file. A deletion that the watcher reports
//! goes to `weigh.rs` at once; its inode can still turn up until that decides. A row without a base is unknown to the
//! log and is just dropped, unless its creation is in flight: the log may still commit that, and then needs the
//! deletion too.

use pickbox_fs::Found;
use pickbox_types::content_id::INLINE_BYTES_MAX;
use pickbox_types::name::{DEPTH_MAX, Name, RelPath};
use pickbox_types::reconcile::Base;
use pickbox_types::stat::{Kind, Stat};

use crate::engine::deletions::MISSING_MS;
use crate::engine::fatal::Fatal;
use crate::engine::ports::WatchRequest;
use crate::engine::sightings::GIVEN_UP_MAX;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed, Seen};

/// Rows without a name that are checked after one walk; the next walk checks the rest.
const NAMELESS_MAX: usize = 65_536;

impl Engine {
    /// Takes in the watcher's report that a name is gone. The disk is asked again before that counts as a deletion.
    ///
    /// If the name is there after all, the watcher is asked for another look, with two exceptions. A *lingering* row
    /// (see below) must go on as if its deleted file were there, or the copy of a database would lose that file. And if
    /// the file is as its row says (`stands_as_seen`), another look would only delay a flush.
    pub(in crate::engine) fn gone_at(&mut self, parent: LocalId, name: &Name) -> Result<(), Fatal> {
        // The log may have deleted the directory, which stayed only for ignored files. This may have been the last one.
        self.try_kept(parent)?;
        let Some((id, row)) = self.row_at(parent, name)? else { return Ok(()) };
        // What happens to an ignored file is not replicated.
        if self.is_ignored_row(id, &row)? {
            return Ok(());
        }
        // The sighting may be older than a file that was placed there since. A check that fails does not rule that out.
        // Nor may it delete the file on all hosts, so the watcher looks again. A row without `seen` counts as deleted
        // already, and has nothing to lose; `vanished` only compares it and the rows below it with the log again.
        match self.look(parent, name) {
            // The row is right as it is: it shows the file that is there, or a deleted one that is kept on purpose.
            Found::Present(_)
                if self.is_lingering_file(id) || self.stands_as_seen(parent, name)? =>
            {
                return Ok(());
            }
            Found::Present(_) => return self.look_again(id),
            Found::Unknown(_) if row.seen.is_some() => return self.look_again(id),
            Found::Unknown(_) | Found::Absent => {}
        }

        // A copy of a service's database may name this file, and must not reach the other hosts without it. The row
        // then *lingers*: it shows the deleted file until that is sent.
        if self.lingers(id)? { Ok(()) } else { self.vanished(id) }
    }

    /// Notes that another file has the place of this one. If two files swapped names, this one is found elsewhere, so
    /// it does not count as deleted yet.
    pub(in crate::engine) fn left(
        &mut self,
        id: LocalId,
        base: Option<&Base>,
    ) -> Result<(), Fatal> {
        if base.is_none() && !self.pending.is_in_flight(id) {
            return self.vanished(id);
        }
        // Its queued change, and any verdict on its deletion, are for a place that it no longer has.
        self.pending.unqueue(id);
        self.pending.forget_deletion(id);
        self.mark_missing(id);
        Ok(())
    }

    /// Lets a symlink or a large file that was deleted alone wait for a successor, and returns whether it is one. After
    /// `rm current; ln -s NEW current`, or `rm data; mv NEW data`, the successor may take long to arrive elsewhere, and
    /// the name must not be missing there until then. A successor that appears during the short wait becomes the file's
    /// next version, so no deletion is sent at all.
    pub(in crate::engine) fn awaits_successor(
        &mut self,
        parent: LocalId,
        name: &Name,
    ) -> Result<bool, Fatal> {
        let Some((id, row)) = self.row_at(parent, name)? else { return Ok(false) };
        // A copy of a database that is on its way to the log may name this file. `gone_at` has to see the deletion, to
        // let the row linger. It would see it only after the wait, and not at all if another file took the name.
        if self.is_needed(id) {
            return Ok(false);
        }
        let waits = row.seen.is_some_and(|Seen { stat, .. }| match stat.kind {
            Kind::Symlink => true,
            // The successor of a small file can be slow too, if it is a large file that is being sent. Without any such
            // offer, a small file does not wait, so that an ordinary deletion is not delayed.
            Kind::File => stat.size > INLINE_BYTES_MAX || self.pending.has_offers(),
            // A directory that was deleted alone was empty, so no file is missing elsewhere while its name is free.
            // Special files are not replicated.
            Kind::Directory | Kind::Special => false,
        });
        if waits {
            self.mark_missing(id);
        }
        Ok(waits)
    }

    /// Marks a row as missing: its file may be found elsewhere.
    pub(in crate::engine) fn mark_missing(&mut self, id: LocalId) {
        self.pending.mark_missing(id, self.clock.now_ms + MISSING_MS);
    }

    /// Marks rows without a name as missing. They lost their names before this run and were not found by its walk; a
    /// kill forgets which rows were missing.
    pub(in crate::engine) fn recheck_unnamed_rows(&mut self) -> Result<(), Fatal> {
        let nameless = self.tables()?.nameless(NAMELESS_MAX)?;
        for id in nameless {
            // Marking a missing row again would put off its decision with each walk.
            if !self.pending.is_missing(id) {
                self.mark_missing(id);
            }
        }
        Ok(())
    }

    /// Decides about the missing rows whose time is over.
    pub(in crate::engine) fn end_overdue_missing(&mut self) -> Result<(), Fatal> {
        // After an outage, only the end of the first scan shows which files are really gone. No file would be deleted
        // without this exit, since `vanished` marks its row as missing again. It saves the looks and listings that
        // `end_missing` would ask for.
        if self.is_recovering() {
            return Ok(());
        }
        self.pending
            .missing_until(self.clock.now_ms)
            .into_iter()
            .try_for_each(|id| self.end_missing(id))
    }

    /// The time of a missing row is over: its file counts as deleted, unless it is at its name again.
    pub(in crate::engine) fn end_missing(&mut self, id: LocalId) -> Result<(), Fatal> {
        self.pending.end_missing(id);
        let Some(row) = self.row(id)? else { return Ok(()) };
        let is_at_its_name = self.row_at(row.parent, &row.name)?.is_some_and(|(at, _)| at == id);
        match self.lost_on_the_way(row.parent)? {
            // No other file has taken its name, so only a look can tell whether it is there. If it is gone, the watcher
            // reports that, and `gone_at` takes it as deleted.
            None if is_at_its_name => return self.look_again(id),
            // If that directory turns up elsewhere, this file has only moved with it, and must not have been deleted.
            Some(lost) if self.pending.is_missing(lost) => {
                // The directory above is missing too and decides about this row.
                self.mark_missing(id);
                return Ok(());
            }
            // Another file has its name, or a directory above it is gone and no longer awaited. A look at its path
            // could only show another file.
            _ => {}
        }
        self.give_up(id)?;
        self.vanished(id)
    }

    /// The directory above a row that has left its place although it is not missing, so that nothing will decide about
    /// the rows below it.
    pub(in crate::engine) fn abandoned_by(&self, row: &Placed) -> Result<Option<LocalId>, Fatal> {
        Ok(self.lost_on_the_way(row.parent)?.filter(|lost| !self.pending.is_missing(*lost)))
    }

    /// A row waits for its directory. If that is gone, no event will end the wait, so the row counts as missing.
    pub(in crate::engine) fn check_directory_of(&mut self, id: LocalId) -> Result<(), Fatal> {
        if let Some(row) = self.row(id)?
            // Each draft asks again, and a new mark would put off the decision for ever.
            && !self.pending.is_missing(id)
            && self.abandoned_by(&row)?.is_some()
        {
            log::warn!("event=directory_gone name=\"{}\"", row.name);
            self.mark_missing(id);
        }
        Ok(())
    }

    /// Whether a directory is on the disk and its path leads to it, according to the rows.
    pub(in crate::engine) fn is_standing(&self, directory: LocalId) -> Result<bool, Fatal> {
        Ok(self.lost_on_the_way(directory)?.is_none())
    }

    /// The first directory on the way up that is not at its path. A look at a name below it would examine another file
    /// that has the same path now.
    fn lost_on_the_way(&self, directory: LocalId) -> Result<Option<LocalId>, Fatal> {
        let mut at = directory;
        for _ in 0..DEPTH_MAX {
            // The folder and the quarantine are the two tops of the rows, and have no place to lose.
            if matches!(at, LocalId::ROOT | LocalId::QUARANTINE) {
                return Ok(None);
            }
            let Some(row) = self.row(at)? else { break };
            let is_directory = row.seen.is_some_and(|seen| seen.stat.kind == Kind::Directory);
            // It was deleted or replaced by a file, or its name now belongs to another row.
            if !is_directory || self.tables()?.at(row.parent, &row.name)? != Some(at) {
                break;
            }
            at = row.parent;
        }
        Ok(Some(at))
    }

    /// A file was deleted, or a directory with all files below it.
    pub(in crate::engine) fn vanished(&mut self, id: LocalId) -> Result<(), Fatal> {
        let Some(row) = self.row(id)? else { return Ok(()) };
        if row.seen.is_some() {
            // The scan after a power outage has not ended, so it is not known yet whether the file was only moved.
            if self.is_recovering() {
                // It keeps its inode, by which the scan may find it elsewhere.
                self.mark_missing(id);
                return Ok(());
            }
            // The modification time of the directory is replicated too.
            self.directory_edited(row.parent);
        }
        // A file has rows below it if it has just replaced a directory.
        self.children_vanish(id)?;
        self.pending.end_missing(id);
        // The bytes that were read for a proposal are not needed any more.
        self.outbound.data.remove(id);
        if row.base.is_none() && !self.pending.is_in_flight(id) {
            return self.set_row(id, None);
        }
        self.lost_from_view(id, row)
    }

    /// Marks the file of a row as deleted, and compares the row with the log. Its inode may still turn up elsewhere.
    fn lost_from_view(&mut self, id: LocalId, mut row: Placed) -> Result<(), Fatal> {
        self.remember_gone(id, &row);
        // These parts learn of the deletion only once: the copies of databases, the ignore rules, and the count of new
        // files that make up for deleted ones.
        if row.seen.take().is_some() {
            self.row_loses_file(id)?;
            self.note_rule_deletion(id, &row);
            self.note_vacancy(&row)?;
        }
        self.set_row(id, Some(&row))?;
        self.settle(id)
    }

    /// Marks all rows below a directory as deleted.
    pub(in crate::engine) fn children_vanish(&mut self, id: LocalId) -> Result<(), Fatal> {
        self.children_vanish_unless(id, |_, _| Ok(false))
    }

    /// Marks the rows below a directory as deleted, except for those that `stays` accepts, with all below them.
    pub(in crate::engine) fn children_vanish_unless(
        &mut self,
        id: LocalId,
        stays: impl Fn(&mut Self, LocalId) -> Result<bool, Fatal>,
    ) -> Result<(), Fatal> {
        // An explicit stack, because users determine the depth.
        let mut stack = vec![id];
        let mut found = Vec::new();
        while let Some(directory) = stack.pop() {
            let mut after = None;
            while let Some(page) = self.next_children(directory, &mut after)? {
                for (_, child) in page {
                    if !stays(self, child)? {
                        stack.push(child);
                        found.push(child);
                    }
                }
            }
        }
        // Entries come before their directories.
        for child in found.into_iter().rev() {
            let Some(row) = self.row(child)? else { continue };
            // Each walk reports a deleted directory again. Rows that are held or await the mass-deletion check
            // (`is_withheld`) need not be written anew, which would take seconds for a large hold. A row that is `seen`
            // is held for another change, such as an overwrite, so its deletion is news.
            if row.seen.is_none() && self.pending.is_withheld(child) {
                continue;
            }
            if row.base.is_none() && !self.pending.is_in_flight(child) {
                self.set_row(child, None)?;
                continue;
            }
            self.lost_from_view(child, row)?;
        }
        Ok(())
    }

    /// Stores the inodes of a directory and those below it before their rows are dropped. The watcher did not report
    /// their deletion and may find them elsewhere. It would take that for a rename, and not report their entries.
    pub(in crate::engine) fn give_up(&mut self, top: LocalId) -> Result<(), Fatal> {
        let mut stack = vec![top];
        while let Some(id) = stack.pop() {
            let seen = self.row(id)?.and_then(|row| row.seen);
            let Some(stat) = seen.map(|seen| seen.stat) else { continue };
            if stat.kind != Kind::Directory {
                continue;
            }
            self.owe_list(&stat);
            // The set has overflowed, so the whole folder will be walked. `owe_list` has just added to it, so only an
            // overflow leaves it empty.
            if self.sightings.given_up.is_empty() {
                return Ok(());
            }
            let mut after = None;
            while let Some(page) = self.next_children(id, &mut after)? {
                stack.extend(page.into_iter().map(|(_, child)| child));
            }
        }
        Ok(())
    }

    /// Stores that a directory must be listed when it is found. With too many of them, the whole folder is walked
    /// instead.
    pub(in crate::engine) fn owe_list(&mut self, stat: &Stat) {
        self.sightings.given_up.insert((stat.ino, stat.btime));
        if self.sightings.given_up.len() > GIVEN_UP_MAX {
            self.sightings.given_up.clear();
            self.ask_watch(WatchRequest::Rescan(RelPath::root()));
        }
    }
}
