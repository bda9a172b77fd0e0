//! Finds the row that a sighting is about.
//!
//! A file that was seen at a name may be new, the one that was there before, or one that was renamed. Inode numbers
//! tell them apart; a name keeps its file when a program replaces it with a new inode.
//!
//! In this file, the *occupant* is the row that has the name so far, and the *mover* is the row that had the inode
//! under another name. A `Hint` lists the events because of which the watcher looked; `Hint::has` holds if any of the
//! given ones is among them.

use pickbox_types::name::{DEPTH_MAX, Name, RelPath};
use pickbox_types::observation::Hint;
use pickbox_types::record::Body;
use pickbox_types::stat::{Kind, Stat};
use pickbox_types::time::Time;

use crate::engine::fatal::Fatal;
use crate::engine::ports::WatchRequest;
use crate::engine::row_view::is_unchanged;
use crate::engine::scrub::evidence::WriteRisk;
use crate::engine::sightings::observed_entry::{ObservedEntry, was_deleted, was_directory};
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed, Seen, Tables};

/// Where an inode comes from that is new at a name.
#[derive(Debug)]
enum Mover {
    /// It was renamed, and this is its row.
    Row(LocalId, Box<Placed>),
    /// It is new, or another hard link.
    Nobody,
    /// It has gone back to its former name since it was seen, so the sighting is outdated.
    MovedBack,
}

impl Engine {
    /// Updates the rows with a file, symlink or directory that was seen at a name.
    pub(super) fn appeared(
        &mut self,
        parent: LocalId,
        name: &Name,
        mut found: ObservedEntry,
        hint: Hint,
    ) -> Result<(), Fatal> {
        // Ignored files: a *pin* keeps a name ignored after it has lost its rule, as by a rename of its directory. Such
        // a file may be a secret, so it must get no row. If its directory could not be searched for ignored files at
        // the rename, the name has no pin yet, and is judged now.
        self.pin_in_gap(parent, name, found.stat.kind)?;
        if self.is_pinned(parent, name)? {
            return Ok(());
        }
        let occupant = self.row_at(parent, name)?;
        // Services: the former file at this name was deleted, but a copy of a database that is on its way still needs
        // that version. The row has to keep it, so the new file is left for a later look. `review_needed_files` asks
        // for that when the row need not wait any more.
        if occupant.as_ref().is_some_and(|(id, _)| self.defers_successor(*id, found.stat.kind)) {
            return Ok(());
        }
        let known = occupant.as_ref().and_then(|(_, row)| row.seen.as_ref());
        if self.is_stale(parent, name, &found.stat, known.map(|seen| seen.stat)) {
            self.look_is_discarded(occupant.as_ref(), &found.stat, hint)?;
            return self.look_anew(parent, name);
        }
        if found.stat.kind != Kind::Directory {
            // `status` may still list problems below a directory that had this name. No later listing would end them.
            self.needs_no_list(parent, name)?;
        }
        let is_as_known = known.is_some_and(|known| is_unchanged(known, &found.stat));
        if !is_as_known || self.may_hide_attribute_change(&found.stat, hint) {
            // Without the attributes, the look is dropped and repeated later: a row with the new change time would
            // claim that its old attributes are current.
            let Some(read) = self.attributes_of(parent, name, &found, known)? else {
                if found.stat.kind == Kind::Directory {
                    // The watcher reports the entries of a directory only once, and they cannot be taken in without it.
                    // So it has to be listed again.
                    self.owe_list(&found.stat);
                }
                return self.look_is_discarded(occupant.as_ref(), &found.stat, hint);
            };
            if read.is_denied && found.stat.kind == Kind::Directory {
                // The daemon may not read its user attributes, so the former ones are assumed. It is taken in all the
                // same, or its new mode would not be sent. No real change time is zero, so every later look reads the
                // attributes again, also after a restart. An unreadable file gets that time in `closed_to_this_daemon`.
                found.stat.ctime = Time::default();
            }
            found.attached = Some(read.attached);
        }
        // Services: if an earlier look reported that the occupant's file was deleted, this one is a new file that
        // reuses the name, and no overwrite. The hint gets that deletion back.
        let hint = match &occupant {
            Some((id, row)) => self.note_successor(*id, row, is_as_known, hint)?,
            None => hint,
        };
        // A file that was only renamed, linked or given other attributes keeps its known hash. Reading it again would
        // be slow, and would turn any corruption in it into an edit.
        let kept = self.keep_content(&mut found, occupant.as_ref(), hint)?;
        match occupant {
            Some((id, row))
                if row.seen.as_ref().is_some_and(|seen| seen.stat.same_inode(&found.stat)) =>
            {
                self.looked_again(id, row, found, hint)?;
            }
            occupant => self.inode_arrived(parent, name, occupant, found, hint)?,
        }
        // A kept hash is only presumed. If a write may hide behind the new change time, the file is read to check it,
        // or that edit would be lost. A new link to a large file is also offered there, since no read will do that.
        kept.map_or(Ok(()), |kept| self.content_was_kept(parent, name, kept))
    }

    /// Whether the attributes of a file may have changed although its `stat` has not. Two changes within one tick of
    /// the clock have the same change time.
    fn may_hide_attribute_change(&self, stat: &Stat, hint: Hint) -> bool {
        // The engine also asks for a look after it has dropped one, which may have had such an event.
        let may_have_event = hint.has(Hint::ATTRIBUTES.with(Hint::ASKED));
        // A walk makes up for lost events, so it reads the attributes of all that has changed lately.
        let may_have_lost_event = hint.has(Hint::SCANNED) && self.sightings.review.covers(stat);
        may_have_event || may_have_lost_event
    }

    /// Takes in an inode that the row at its name does not have.
    fn inode_arrived(
        &mut self,
        parent: LocalId,
        name: &Name,
        occupant: Option<(LocalId, Placed)>,
        found: ObservedEntry,
        hint: Hint,
    ) -> Result<(), Fatal> {
        let mover = match self.mover(&found.stat, parent, name)? {
            // A directory is seen below its own former subdirectory, whose move out of it is not reported yet. The rows
            // would form a cycle, so a walk has to find the other move first.
            Mover::Row(id, _)
                if found.stat.kind == Kind::Directory && self.rows().is_within(parent, id)? =>
            {
                self.ask_watch(WatchRequest::Rescan(RelPath::root()));
                return self.ask_examine(parent, name);
            }
            Mover::Row(id, row) => Some((id, *row)),
            Mover::Nobody => None,
            Mover::MovedBack => return self.ask_examine(parent, name),
        };
        // The occupant's file may have been renamed to a name that is not examined yet. Remember its hash before the
        // row loses it.
        self.note_renamed_away(parent, name, hint)?;
        // A rename changes the ctime, so only the watcher's events can tell that the file was not written too. If they
        // did, the file has a body by now. Otherwise it keeps its former hash for the moment, and is checked below.
        let is_in_doubt = mover.is_some() && found.body.is_none();
        // The mass-deletion check holds deletions only if nothing takes the place of the files. This notes just the
        // time, and makes it look at its holds again. The check itself finds out where the files are.
        self.note_arrival();
        // A directory was renamed if a row had its inode. One from outside the folder has no row, so only the event
        // `MOVED_HERE` tells it from one that `mkdir` made.
        let is_moved_directory =
            found.stat.kind == Kind::Directory && (mover.is_some() || hint.has(Hint::MOVED_HERE));
        self.took_name(parent, name, occupant, mover, found, hint)?;
        if is_moved_directory {
            // A directory that is renamed into the place of another gets copies of that one's ignored files. Otherwise
            // a release that is swapped in would lack this host's settings, such as `.env`.
            self.note_moved_here(parent, name)?;
        }
        // The modification times of directories are replicated, and a user has just changed this one.
        self.directory_edited(parent);
        if is_in_doubt && let Some((id, row)) = self.row_at(parent, name)? {
            self.test_kept_content(id, &row, None, Some(WriteRisk::Writer))?;
        }
        Ok(())
    }

    /// Takes in another inode at a name. `occupant` had the name, `mover` had the inode.
    fn took_name(
        &mut self,
        parent: LocalId,
        name: &Name,
        occupant: Option<(LocalId, Placed)>,
        mover: Option<(LocalId, Placed)>,
        found: ObservedEntry,
        hint: Hint,
    ) -> Result<(), Fatal> {
        match (occupant, mover) {
            (None, None) => self.new_entry(parent, name, found),
            (None, Some((id, row))) => self.moved(id, row, parent, name, found),
            // A directory is involved, so the occupant does not stand for the new entry: the old directory may be found
            // elsewhere with all its contents, and the new one may bring its own. If the occupant is not found, that is
            // settled when the new entry is proposed. The exception is an occupant that is known to be deleted (its row
            // has no file, or the name went without a rename within the folder) and is followed by a new inode: there
            // is nothing to wait for, and the next case reuses its row. A mover never gives up its row here: its rename
            // would be lost, and a directory's contents would be sent again as new files.
            (Some((other, there)), mover)
                if (found.stat.kind == Kind::Directory || was_directory(&there))
                    && (mover.is_some() || !was_deleted(&there, hint)) =>
            {
                self.mark_missing(other);
                match mover {
                    Some((id, row)) => self.moved(id, row, parent, name, found),
                    None => self.new_entry(parent, name, found),
                }
            }
            // The name keeps its row, so that saving by `mv file.tmp file` is an edit of `file`. The mover's row loses
            // its file, and hands over the hash if the file was only renamed.
            (Some((id, row)), mover) => {
                if let Some((from, from_row)) = mover {
                    let from_row_base = from_row.base.clone();
                    let known = from_row.seen.clone().filter(|seen| found.is_only_renamed(seen));
                    let body = found.body.clone().or(known.and_then(|seen| seen.body));
                    // If the log has the mover's file (a base) or is about to, its row is *missing* for a short time,
                    // and then counts as deleted: in an exchange of two names, it gets the other file. Any other row is
                    // dropped.
                    self.left(from, from_row_base.as_ref())?;
                    return self.replaced(
                        id,
                        row,
                        ObservedEntry { body, ..found },
                        from_row.seen.as_ref(),
                    );
                }
                self.replaced(id, row, found, None)
            }
        }
    }

    /// Takes in a directory that may have been moved here, and asks for a walk of it if its contents are not known.
    ///
    /// The watcher does not list a renamed directory again. But the rows of its contents may have been dropped, if
    /// something else was seen at its former place before it was seen at this one.
    pub(super) fn directory_arrived(
        &mut self,
        parent: LocalId,
        name: &Name,
        found: ObservedEntry,
        path: RelPath,
        hint: Hint,
    ) -> Result<(), Fatal> {
        let id = self.tables()?.of_inode(found.stat.ino)?;
        let row = id.map_or(Ok(None), |id| self.row(id))?;
        let seen = row.and_then(|row| row.seen);
        let stat = found.stat;
        // No row has this directory, so there are no rows of its contents either.
        if !seen.is_some_and(|seen| seen.stat.same_inode(&stat)) {
            self.owe_list(&stat);
        }
        self.appeared(parent, name, found, hint)?;
        // The move of a directory is sent after the earlier deletions in it, and the hint says if all are reported.
        self.directory_moved(parent, name, &stat, hint)?;
        // If its attributes could not be read, the directory has no row yet, and a walk would fail in the same way.
        let is_taken_in = !self.sightings.left_out.waits_for_attributes(&path);
        if is_taken_in && self.owes_list_below(parent, name)? {
            self.ask_listing(path);
        } else if hint.has(Hint::MOVED_HERE) {
            self.sightings.owed_listings.moved_to(path, self.clock.now_ms);
        }
        Ok(())
    }

    /// Whether the directory at a name, or one below it, must be listed again. A walk that was asked for by the former
    /// path may not find it.
    fn owes_list_below(&self, parent: LocalId, name: &Name) -> Result<bool, Fatal> {
        let tables = Tables::of(&self.index)?;
        let Some(top) = tables.at(parent, name)? else { return Ok(false) };
        // `given_up` has the directories whose contents the rows lack, by inode number and birth time.
        for (ino, btime) in &self.sightings.given_up {
            let mut at = tables.of_inode(*ino)?;
            let row = at.map_or(Ok(None), |id| tables.get(id))?;
            // Most of them are gone for good, and new directories soon get their inode numbers.
            if row.and_then(|row| row.seen).is_none_or(|seen| seen.stat.btime != *btime) {
                continue;
            }
            for _ in 0..DEPTH_MAX {
                match at {
                    Some(id) if id == top => return Ok(true),
                    Some(id) => at = tables.get(id)?.map(|row| row.parent),
                    None => break,
                }
            }
        }
        Ok(false)
    }

    /// Forgets the paths at and below a name that were reported as not replicated. Call it if the name is no directory.
    fn needs_no_list(&mut self, parent: LocalId, name: &Name) -> Result<(), Fatal> {
        if !self.sightings.left_out.is_empty()
            && let Some(directory) = self.path_of_row(parent)?
        {
            self.sightings.left_out.forget(&directory.join(name));
        }
        Ok(())
    }

    /// Whether the watcher's look may be older than what the engine did at the name since. Believing it would take the
    /// version that the engine has just replaced for a user's edit.
    ///
    /// For the inode that the row knows, the change time tells. Otherwise the disk must still show what was found.
    pub(super) fn is_stale(
        &mut self,
        parent: LocalId,
        name: &Name,
        found: &Stat,
        known: Option<Stat>,
    ) -> bool {
        let known = known.filter(|known| known.same_inode(found));
        // The change time alone is not enough. Within one tick of the clock, the engine may have made a read-only
        // directory writable and read-only again, or have corrected an owner.
        let is_as_found = |stat: &Stat| {
            (stat.ctime, stat.mode, stat.ids()) == (found.ctime, found.mode, found.ids())
        };
        let is_no_older = |known: Stat| known.ctime < found.ctime || is_as_found(&known);
        if known.is_some_and(is_no_older) {
            return false;
        }
        // For an inode that the row lacks (`known` is `None`), it is enough that it still has the name: the engine has
        // not replaced it. For the row's own inode, the look contradicts the row without being newer. It counts only if
        // the disk shows that very state, or it would undo what the engine has set since. If the disk cannot be asked,
        // the look counts as stale.
        !self
            .look(parent, name)
            .is_surely(|now| now.same_inode(found) && (known.is_none() || is_as_found(now)))
    }

    /// Asks the watcher to look again where its look was too old, unless that can bring nothing new.
    pub(super) fn look_anew(&mut self, parent: LocalId, name: &Name) -> Result<(), Fatal> {
        if self.stands_as_seen(parent, name)? {
            return Ok(());
        }
        self.ask_examine(parent, name)
    }

    /// Whether the file at a name is as its row says: it was placed after the look that found something else. Asking
    /// again would delay a flush, which waits for all looks, and edits of other nodes come fast.
    pub(in crate::engine) fn stands_as_seen(
        &mut self,
        parent: LocalId,
        name: &Name,
    ) -> Result<bool, Fatal> {
        let Some((id, row)) = self.row_at(parent, name)? else { return Ok(false) };
        // A row without a body has not been read, so it needs the look even if nothing has changed.
        let Some(seen) = row.seen.filter(|seen| seen.body.is_some()) else { return Ok(false) };
        let now = self.look(parent, name);
        // A *racy* file changed just before the last stop, so equal times do not prove that it has the same bytes.
        Ok(!self.lifecycle.racy.has(id, &seen)
            && now.is_surely(|now| now.same_to_ctime(&seen.stat)))
    }

    /// Finds the row that had this inode under another name, if the inode has left that name.
    fn mover(&mut self, stat: &Stat, parent: LocalId, name: &Name) -> Result<Mover, Fatal> {
        let known = self.tables()?.of_inode(stat.ino)?;
        let Some(id) = known else {
            // The old name may have been reported first. While that deletion is not decided, it can become a rename.
            return Ok(match self.gone_as(stat)? {
                // No row can be its own directory, and a row that had this very name was not renamed.
                Some((id, row)) if id != parent && (row.parent, &row.name) != (parent, name) => {
                    Mover::Row(id, Box::new(row))
                }
                _ => Mover::Nobody,
            });
        };
        let Some(row) = self.row(id)? else { return Ok(Mover::Nobody) };
        // The file system reuses the numbers of deleted inodes.
        let is_same_inode = row.seen.as_ref().is_some_and(|seen| seen.stat.same_inode(stat));
        // A row in quarantine has no name in the folder that a user could rename. As a mover, it would take its base
        // along, and the log's file would seem renamed to this name. And no row can be its own directory.
        if !is_same_inode || row.parent == LocalId::QUARANTINE || id == parent {
            return Ok(Mover::Nobody);
        }
        if (row.parent, &row.name) == (parent, name) {
            // It is back where another thing took its name (two directories exchanged twice). Such a row is "nameless".
            // Only as a mover does it claim the name again; otherwise its directory would get a second row, and the
            // first would count as deleted.
            let has_lost_it = self.tables()?.is_nameless(id)?;
            return Ok(if has_lost_it { Mover::Row(id, Box::new(row)) } else { Mover::Nobody });
        }
        if self.is_ignored_row(id, &row)? {
            // A file that comes from an ignored path is new. Its row has missed all edits there. As a rename, it would
            // also move the log's outdated version of the ignored file to a path where all hosts place it.
            return Ok(Mover::Nobody);
        }
        let still_there = match self.dir(row.parent).and_then(|dir| dir.look(&row.name).known()) {
            Ok(old) => old.is_some_and(|old| old.same_inode(stat)),
            // The former directory cannot be read, or its own rename is not reported yet. A file with a single name has
            // moved here for sure. One with several may still have the old name, and must not lose it. A directory
            // always has a single name, whatever its link count says.
            Err(_) => stat.kind != Kind::Directory && stat.nlink > 1,
        };
        if still_there && (stat.kind == Kind::Directory || stat.nlink == 1) {
            // It has only one name. A second row for it would make its attributes and entries compete with their own.
            // So unless the new name surely shows it too, it was renamed back after the look. If both names do show it,
            // it is treated like a hard link, since asking again could go on for ever.
            let here = self.look(parent, name);
            if !here.is_surely(|here| here.same_to_ctime(stat)) {
                return Ok(Mover::MovedBack);
            }
        }
        // Each hard link is replicated as a file of its own. No event tells the first name of the second, so the
        // watcher is asked to look there: it must learn that it has to check that name now and then.
        if still_there {
            self.ask_examine(row.parent, &row.name)?;
            return Ok(Mover::Nobody);
        }
        Ok(Mover::Row(id, Box::new(row)))
    }

    /// Takes in a look at the inode that the row had before.
    fn looked_again(
        &mut self,
        id: LocalId,
        mut row: Placed,
        found: ObservedEntry,
        hint: Hint,
    ) -> Result<(), Fatal> {
        let Some(old) = row.seen.clone() else { return Ok(()) };
        let unchanged = is_unchanged(&old, &found.stat);
        let was_read = found.body.is_some();
        // A file that was not read keeps its body if nothing shows a write. Otherwise it has none, and `settle` asks
        // for a read.
        let body = match found.body {
            // `still_has_unsent_content` hashes a small file at once if it waits to be sent and only its change time is
            // new, as after the loss of a hard link. Without a body it would leave the outbox until the watcher has
            // read it, and later changes would overtake it.
            None if unchanged || self.still_has_unsent_content(id, &row, &found.stat) => {
                old.body.clone()
            }
            body => body,
        };
        let has_same_attributes = found.attached.as_ref().is_none_or(|found| old.has(found));
        // Other bytes under the same size and times may be corruption of the disk. The row then keeps the sound hash,
        // so that the damage is not sent to the other hosts as an edit.
        if let Some(Body::File { content, .. }) = body
            && unchanged
            && body != old.body
            && self.suspects_rot(id, &row, content, hint)?
        {
            // The look is dropped, but a row with pending work may have been waiting for it, and must be compared all
            // the same.
            return if self.pending.is_unsettled(id) { self.settle(id) } else { Ok(()) };
        }
        if unchanged && has_same_attributes && body == old.body {
            // There was a writer, or a change through another hard link, yet the times are the same. A program can
            // restore them, so the file is queued to be read. Databases are exempt: each reader closes one like a
            // writer, and a commit shows in its times or in its write-ahead log.
            // If the watcher has read the file, the equal hash has answered this already.
            if !was_read
                && hint.has(Hint::WROTE.with(Hint::LINKED))
                && !self.is_database(Some(id))?
            {
                let risk =
                    if hint.has(Hint::WROTE) { WriteRisk::Writer } else { WriteRisk::OtherNames };
                self.scrubs.doubts.insert(id, &row, risk, self.clock.now_ms);
            }
            // It changed just before the last stop, so a second write may hide behind the same times.
            if !was_read && self.lifecycle.racy.has(id, &old) {
                return self.read_racy(id, row);
            }
            // A file that was not read when the former run ended is read now. One without a base is not in the log, and
            // the former run's outbox is gone, so it has to be queued again.
            let is_known = row.base.is_some() && old.body.is_some();
            // A suspect has yet to be judged after a power outage. A row with pending work (`is_unsettled`) may be
            // waiting for this very look. Any other row is passed over, since comparing it would find nothing.
            let settled = is_known && !self.pending.is_unsettled(id) && !self.is_suspect(&row);
            if !settled {
                self.settle(id)?;
            }
            return Ok(());
        }

        row.seen = Some(self.seen(found.stat, body, Some(&old)).with(found.attached));
        self.remember_data(id, found.data);
        self.set_row(id, Some(&row))?;
        self.settle(id)
    }

    /// Makes the row of an entry that is neither known at this name nor under another one.
    fn new_entry(
        &mut self,
        parent: LocalId,
        name: &Name,
        found: ObservedEntry,
    ) -> Result<(), Fatal> {
        let id = self.rows.new_id();
        let mut seen = self.seen(found.stat, found.body, None).with(found.attached);
        // An owner's number without a name on this host means the same account as it does for the directory.
        self.inherit_in(parent, &mut seen)?;
        self.remember_data(id, found.data);
        let row = Placed { parent, name: name.clone(), seen: Some(seen), base: None, hold: None };
        self.set_row(id, Some(&row))?;
        self.found_again(id, &found.stat)?;
        self.settle(id)?;
        // On a host that joins again, the directory may have an ignore file that the log has dropped since. The files
        // that it covers must be pinned before they are reported.
        if row.is_seen_directory() { self.keep_former_rules(id) } else { Ok(()) }
    }

    /// Asks for a walk of a directory whose contents have lost their rows. For the watcher it was only renamed, so it
    /// would not report them.
    fn found_again(&mut self, id: LocalId, stat: &Stat) -> Result<(), Fatal> {
        let is_given_up = self.sightings.given_up.contains(&(stat.ino, stat.btime));
        if is_given_up && let Some(path) = self.path_of_row(id)? {
            self.ask_listing(path);
        }
        Ok(())
    }

    /// Takes in that the file of a row is at another name.
    fn moved(
        &mut self,
        id: LocalId,
        mut row: Placed,
        parent: LocalId,
        name: &Name,
        found: ObservedEntry,
    ) -> Result<(), Fatal> {
        // In `mv site old; mv new site`, another host's `site` must not be placed between the two renames.
        self.vacate_name(&row);
        // A service's file that seemed deleted was only renamed.
        self.writers.moved(id);
        self.directory_edited(row.parent);
        let before = row.seen.take();
        let known = before.as_ref().filter(|seen| found.is_only_renamed(seen));
        let body = found.body.or_else(|| known.and_then(|seen| seen.body.clone()));
        row.parent = parent;
        row.name = name.clone();
        row.seen = Some(self.seen(found.stat, body, before.as_ref()).with(found.attached));
        // The row has a file again. While it counted as missing, its change would not be proposed.
        self.pending.end_missing(id);
        self.remember_data(id, found.data);
        // The row may have lost its former name to another one. It has a claim to this name.
        self.tables()?.claim(id)?;
        self.set_row(id, Some(&row))?;
        // The ignore files in and below a directory apply to other paths now.
        self.rules_moved(&row);
        self.settle(id)
    }

    /// Takes in another inode at the name of a row. The row stays, because editors save by replacing the file, and that
    /// is an edit. `mover` is what was seen of the inode at its former name.
    fn replaced(
        &mut self,
        id: LocalId,
        mut row: Placed,
        found: ObservedEntry,
        mover: Option<&Seen>,
    ) -> Result<(), Fatal> {
        let was_directory = was_directory(&row);
        if was_directory {
            // The old directory may still turn up under another name, and must be listed again then.
            self.give_up(id)?;
            self.directory_edited(id);
            // The mass-deletion check asks whether something has taken the place of a deleted directory.
            self.note_vacancy(&row)?;
        }
        let mut seen = self.seen(found.stat, found.body, row.seen.as_ref());
        if let Some(mover) = mover {
            // The inode keeps its owner's numbers. They may stand in for accounts that this host lacks, which only the
            // mover's row knows. Without that, the stand-ins would be sent as new owners.
            self.inherit_from_inode(&mut seen, mover);
        }
        row.seen = Some(seen.with(found.attached));
        // The row has a file again. While it counted as missing, its change would not be proposed.
        self.pending.end_missing(id);
        self.remember_data(id, found.data);
        self.set_row(id, Some(&row))?;
        if was_directory {
            // The contents of the old directory went with it. Below a new directory, the rows that a copy of a
            // service's database still needs may stay ("linger"). Such rows go on as if their files were there, so
            // below a file or symlink they would be entries of something that can have none.
            let is_directory = row.is_seen_directory();
            self.children_vanish_unless(id, |engine, child| {
                Ok(is_directory && engine.lingers(child)?)
            })?;
        }
        self.found_again(id, &found.stat)?;
        self.settle(id)
    }
}
