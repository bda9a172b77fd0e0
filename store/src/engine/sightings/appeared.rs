//! Finds the row that a sighting is about.
//!
//! A file that was seen at a name may be new, the one that was there before, or one that was renamed. Inode numbers
//! tell them apart; a name keeps its file when a program replaces it with a new inode.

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

impl From<Option<(LocalId, Placed)>> for Mover {
    fn from(row: Option<(LocalId, Placed)>) -> Self {
        row.map_or(Self::Nobody, |(id, row)| Self::Row(id, Box::new(row)))
    }
}

impl Engine {
    /// Takes in a file, symlink or directory that was seen at a name.
    pub(super) fn appeared(
        &mut self,
        parent: LocalId,
        name: &Name,
        mut found: ObservedEntry,
        hint: Hint,
    ) -> Result<(), Fatal> {
        self.pin_in_gap(parent, name, found.stat.kind)?;
        if self.is_pinned(parent, name)? {
            return Ok(());
        }
        let occupant = self.row_at(parent, name)?;
        if occupant.as_ref().is_some_and(|(id, _)| self.defers_successor(*id, found.stat.kind)) {
            return Ok(());
        }
        let known = occupant.as_ref().and_then(|(_, row)| row.seen.as_ref());
        if self.is_stale(parent, name, &found.stat, known.map(|seen| seen.stat)) {
            self.look_is_discarded(occupant.as_ref(), &found.stat, hint)?;
            return self.look_anew(parent, name);
        }
        if found.stat.kind != Kind::Directory {
            self.needs_no_list(parent, name)?;
        }
        let is_as_known = known.is_some_and(|known| is_unchanged(known, &found.stat));
        // Two changes within one tick of the clock have the same change time.
        if !is_as_known
            || hint.has(Hint::ATTRIBUTES.with(Hint::ASKED))
            || hint.has(Hint::SCANNED) && self.sightings.review.covers(&found.stat)
        {
            let Some(read) = self.attributes_of(parent, name, &found, known)? else {
                if found.stat.kind == Kind::Directory {
                    // The watcher reports its entries only once.
                    self.owe_list(&found.stat);
                }
                return self.look_is_discarded(occupant.as_ref(), &found.stat, hint);
            };
            if read.is_denied && found.stat.kind == Kind::Directory {
                // The next run must read them again too. For a file, `closed_to_this_daemon` does the same.
                found.stat.ctime = Time::default();
            }
            found.attached = Some(read.attached);
        }
        let hint = match &occupant {
            Some((id, row)) => self.note_successor(*id, row, is_as_known, hint)?,
            None => hint,
        };
        let kept = self.keep_content(&mut found, occupant.as_ref(), hint)?;
        match occupant {
            Some((id, row))
                if row.seen.as_ref().is_some_and(|seen| seen.stat.same_inode(&found.stat)) =>
            {
                self.looked_again(id, row, found, hint)?;
            }
            occupant => self.inode_arrived(parent, name, occupant, found, hint)?,
        }
        kept.map_or(Ok(()), |kept| self.content_was_kept(parent, name, kept))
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
            // The directory that it is in has left it, which is not reported yet. The rows would form a cycle.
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
        self.note_renamed_away(parent, name, hint)?;
        // A rename changes the ctime, so only the watcher can tell that the file was not written too.
        let is_in_doubt = mover.is_some() && found.body.is_none();
        self.note_arrival();
        let is_moved_directory =
            found.stat.kind == Kind::Directory && (mover.is_some() || hint.has(Hint::MOVED_HERE));
        self.took_name(parent, name, occupant, mover, found, hint)?;
        if is_moved_directory {
            self.note_moved_here(parent, name)?;
        }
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
            // A directory does not become the thing that took its name: it may be found elsewhere, with all its
            // contents. If it is not, that is settled when the new one is proposed. A deleted one is not waited for.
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
            (Some((id, row)), mover) => {
                if let Some((from, from_row)) = mover {
                    let from_row_base = from_row.base.clone();
                    let known = from_row.seen.clone().filter(|seen| found.is_only_renamed(seen));
                    let body = found.body.clone().or(known.and_then(|seen| seen.body));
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

    /// Takes in a directory that was moved here. The watcher does not list such a directory again, but its contents may
    /// have been forgotten here: if something else was seen at its former place before it was seen at this one (trap
    /// T3).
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
        if !seen.is_some_and(|seen| seen.stat.same_inode(&stat)) {
            self.owe_list(&stat);
        }
        self.appeared(parent, name, found, hint)?;
        self.directory_moved(parent, name, &stat, hint)?;
        let is_taken_in = !self.sightings.left_out.waits_for_attributes(&path);
        if is_taken_in && self.owes_list_below(parent, name)? {
            self.ask_watch(WatchRequest::Rescan(path));
        }
        Ok(())
    }

    /// Whether the directory at a name, or one below it, must be listed again. A walk that was asked for by the former
    /// path may not find it.
    fn owes_list_below(&self, parent: LocalId, name: &Name) -> Result<bool, Fatal> {
        let tables = Tables::of(&self.index)?;
        let Some(top) = tables.at(parent, name)? else { return Ok(false) };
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

    /// Forgets what was left out below a name that is no directory.
    fn needs_no_list(&mut self, parent: LocalId, name: &Name) -> Result<(), Fatal> {
        if !self.sightings.left_out.is_empty()
            && let Some(directory) = self.path_of_row(parent)?
        {
            self.sightings.left_out.forget(&directory.join(name));
        }
        Ok(())
    }

    /// Whether a look may be older than what this thread did at the name since: it would take our own former version for an
    /// edit. For the same inode the change time tells.
    pub(super) fn is_stale(
        &mut self,
        parent: LocalId,
        name: &Name,
        found: &Stat,
        known: Option<Stat>,
    ) -> bool {
        let known = known.filter(|known| known.same_inode(found));
        // A mode may have been changed and changed back within one tick of the clock (see `closed`), and an owner
        // corrected.
        let is_as_found =
            |it: &Stat| (it.ctime, it.mode, it.ids()) == (found.ctime, found.mode, found.ids());
        let is_no_older = |known: Stat| known.ctime < found.ctime || is_as_found(&known);
        if known.is_some_and(is_no_older) {
            return false;
        }
        !self
            .look(parent, name)
            .is_surely(|now| now.same_inode(found) && (known.is_none() || is_as_found(now)))
    }

    /// Has the watcher look again where its look was too old, unless that can bring nothing new.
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
        let Some(seen) = row.seen.filter(|seen| seen.body.is_some()) else { return Ok(false) };
        let now = self.look(parent, name);
        Ok(!self.lifecycle.racy.has(id, &seen)
            && now.is_surely(|now| now.same_to_ctime(&seen.stat)))
    }

    /// The row of the file that is here now, if it left its former place.
    fn mover(&mut self, stat: &Stat, parent: LocalId, name: &Name) -> Result<Mover, Fatal> {
        let known = self.tables()?.of_inode(stat.ino)?;
        let Some(id) = known else {
            let gone = self.gone_as(stat)?;
            let is_other =
                |id, row: &Placed| id != parent && (row.parent, &row.name) != (parent, name);
            return Ok(gone.filter(|(id, row)| is_other(*id, row)).into());
        };
        let Some(row) = self.row(id)? else { return Ok(Mover::Nobody) };
        let same = row.seen.as_ref().is_some_and(|seen| seen.stat.same_inode(stat));
        if !same || row.parent == LocalId::QUARANTINE || id == parent {
            return Ok(Mover::Nobody);
        }
        if (row.parent, &row.name) == (parent, name) {
            // It is back where another thing took its name (two directories exchanged twice).
            let has_lost_it = self.tables()?.is_nameless(id)?;
            return Ok(has_lost_it.then_some((id, row)).into());
        }
        if self.is_ignored_row(id, &row)? {
            // A file that comes from an ignored path is new.
            return Ok(Mover::Nobody);
        }
        let still_there = match self.dir(row.parent).and_then(|dir| dir.look(&row.name).known()) {
            Ok(old) => old.is_some_and(|old| old.same_inode(stat)),
            // Its directory cannot be read, or its rename is not reported yet. A file with a single name is here then.
            Err(_) => stat.kind != Kind::Directory && stat.nlink > 1,
        };
        if still_there && (stat.kind == Kind::Directory || stat.nlink == 1) {
            // It has only one name. A second row for it would make its attributes and entries compete with their own.
            let here = self.look(parent, name);
            if !here.is_surely(|here| here.same_to_ctime(stat)) {
                return Ok(Mover::MovedBack);
            }
        }
        if still_there {
            // A second name of one inode is a file of its own here (trap T16). No event tells the first name of the
            // second: the watcher must learn that it has to look at it now and then.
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
        let body = match found.body {
            None if unchanged || self.still_has_unsent_content(id, &row, &found.stat) => {
                old.body.clone()
            }
            body => body,
        };
        let is_attached = found.attached.as_ref().is_none_or(|found| old.has(found));
        if let Some(Body::File { content, .. }) = body
            && unchanged
            && body != old.body
            && self.suspects_rot(id, &row, content, hint)?
        {
            return if self.pending.is_unsettled(id) { self.settle(id) } else { Ok(()) };
        }
        if unchanged && is_attached && body == old.body {
            // Each reader closes a database like a writer. A commit shows in its times, or in its log.
            if !was_read
                && hint.has(Hint::WROTE.with(Hint::LINKED))
                && !self.is_database(Some(id))?
            {
                let risk =
                    if hint.has(Hint::WROTE) { WriteRisk::Writer } else { WriteRisk::OtherNames };
                self.scrubs.doubts.insert(id, &row, risk, self.clock.now_ms);
            }
            if !was_read && self.lifecycle.racy.has(id, &old) {
                return self.read_racy(id, row);
            }
            // A file that was not read when the former run ended is read now.
            let is_known = row.base.is_some() && old.body.is_some();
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

    fn new_entry(
        &mut self,
        parent: LocalId,
        name: &Name,
        found: ObservedEntry,
    ) -> Result<(), Fatal> {
        let id = self.rows.new_id();
        let mut seen = self.seen(found.stat, found.body, None).with(found.attached);
        self.inherit_in(parent, &mut seen)?;
        self.remember_data(id, found.data);
        let row = Placed { parent, name: name.clone(), seen: Some(seen), base: None, hold: None };
        self.set_row(id, Some(&row))?;
        self.found_again(id, &found.stat)?;
        self.settle(id)?;
        if row.is_seen_directory() { self.keep_former_rules(id) } else { Ok(()) }
    }

    /// Has a directory walked whose rows were given up. For the watcher it was only renamed, so it would not report the
    /// contents.
    fn found_again(&mut self, id: LocalId, stat: &Stat) -> Result<(), Fatal> {
        let is_given_up = self.sightings.given_up.contains(&(stat.ino, stat.btime));
        if is_given_up { self.ask_rescan(id) } else { Ok(()) }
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
        self.vacate_name(&row);
        self.writers.moved(id);
        self.directory_edited(row.parent);
        let before = row.seen.take();
        let known = before.as_ref().filter(|seen| found.is_only_renamed(seen));
        let body = found.body.or_else(|| known.and_then(|seen| seen.body.clone()));
        row.parent = parent;
        row.name = name.clone();
        row.seen = Some(self.seen(found.stat, body, before.as_ref()).with(found.attached));
        self.pending.end_missing(id);
        self.remember_data(id, found.data);
        self.tables()?.claim(id)?;
        self.set_row(id, Some(&row))?;
        self.rules_moved(&row);
        self.settle(id)
    }

    /// Takes in another inode at the name of a row: the name keeps its file (trap T8: an editor saves by replacing the
    /// file). `mover` is what was seen of the inode at its former name.
    fn replaced(
        &mut self,
        id: LocalId,
        mut row: Placed,
        found: ObservedEntry,
        mover: Option<&Seen>,
    ) -> Result<(), Fatal> {
        let was_directory = was_directory(&row);
        if was_directory {
            self.give_up(id)?;
            self.directory_edited(id);
            self.note_vacancy(&row)?;
        }
        let mut seen = self.seen(found.stat, found.body, row.seen.as_ref());
        if let Some(mover) = mover {
            self.inherit_from_inode(&mut seen, mover);
        }
        row.seen = Some(seen.with(found.attached));
        self.pending.end_missing(id);
        self.remember_data(id, found.data);
        self.set_row(id, Some(&row))?;
        if was_directory {
            // The contents of the old directory went with it, unless the new one has them too.
            let is_directory = row.is_seen_directory();
            self.children_vanish_unless(id, |it, child| Ok(is_directory && it.lingers(child)?))?;
        }
        self.found_again(id, &found.stat)?;
        self.settle(id)
    }
}
