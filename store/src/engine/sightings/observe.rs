//! Takes in what the watcher reports: looks at single paths, walks, and lists of directories.
//!
//! A report may be older than what the engine has done since, and its path may lead elsewhere by now. So where a report
//! would delete or forget something, the disk is checked again, or the watcher is asked for another look. A `Hint`
//! lists the events because of which the watcher looked. `left_out` has the paths that could not be replicated, for
//! `status`.

use pickbox_fs::{Found, ListedEntry};
use pickbox_types::name::{Name, RelPath};
use pickbox_types::observation::{self, Hint, Observation};
use pickbox_types::record::Body;
use pickbox_types::rules::OpenFiles;
use pickbox_types::stat::{Kind, Stat};
use rustix::io::Errno;

use crate::contents::live_file::is_damage;
use crate::engine::fatal::Fatal;
use crate::engine::ports::WatchRequest;
use crate::engine::row_view::is_unchanged;
use crate::engine::sightings::LOOK_MS;
use crate::engine::sightings::left_out::LeftOut;
use crate::engine::sightings::observed_entry::ObservedEntry;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Seen, Tables};
use crate::sqlite::SideFile;

impl Engine {
    /// Takes in what the watcher saw at a path.
    pub(in crate::engine) fn observe(&mut self, observation: Observation) -> Result<(), Fatal> {
        let Observation { place, path, dir_ino, seen, hint } = observation;
        let Some((directory, name)) = path.split() else { return Ok(()) };
        if place != observation::Place::Folder {
            return self.observe_quarantine(&name);
        }
        // A directory that looks at its entries have missed is asked for only once. If it is this one, here is the
        // answer, and it may be asked for again.
        self.sightings.missed_directory.take_if(|(asked, _)| *asked == path);
        let (directory, known) = self.resolve_renamed_directory(directory, dir_ino)?;
        let path = directory.join(&name);
        if self.is_to_be_ignored(&path, &seen)? {
            // A rule such as `*-wal` must not hide the commits of a database that is replicated.
            self.saw_ignored_side_file(known, &name, hint)?;
            // The entry gets no row. But it may have replaced a replicated file, or have been the last ignored file
            // that kept a deleted directory on this disk.
            return self.saw_ignored(&path);
        }
        let is_retry = self.sightings.left_out.waits_for_attributes(&path);
        // An earlier look was dropped because the attributes could not be read, and its events with it. `ATTRIBUTES`
        // has them read even if the `stat` is unchanged. `INCOMPLETE` says that a write may have been among the events.
        // Without it, a write that left size and modification time the same could pass for a mere `chmod`.
        let hint = if is_retry { hint.with(Hint::ATTRIBUTES).with(Hint::INCOMPLETE) } else { hint };
        if let observation::Seen::Directory(_) = seen
            && let Some(LeftOut::Unreadable(_)) = self.sightings.left_out.get(&path)
        {
            // The look that failed may have been of a rename. The watcher lists no directory again for that.
            self.ask_watch(WatchRequest::Rescan(path.clone()));
        }
        // The steps below note these two again if they still hold.
        self.sightings.left_out.looked_at(&path);
        self.sightings.open_for_writing.remove(&path);
        // If this is git's index, it is read: it tells a checkout from a mass deletion.
        self.saw_index(&path);
        // A look that missed the directory says nothing about the name, so the engine's request for a look at that name
        // (`lookups`) stays pending.
        if seen != observation::Seen::ParentGone
            && let Some(known) = known
        {
            self.sightings.lookups.remove(known, &name);
            // In a service's directory, a file that reuses a deleted one's name is a new file, and no overwrite. The
            // service's database may refer to either, and must not reach other hosts without the one that it means.
            self.note_deletion(known, &name, hint)?;
        }
        // SQLite's journals and write-ahead logs get no rows: they count as part of their database. One that has gone
        // may have been all that kept a deleted directory on this disk.
        if let Some(known) = known
            && self.saw_side_file(known, &name, hint)?
        {
            return self.try_kept(known);
        }
        if let observation::Seen::Gone | observation::Seen::ParentGone = seen {
            return self.saw_nothing(known, &path, &seen, hint);
        }
        let Some(parent) = self.directory_seen(known)? else { return self.look_above(&directory) };
        let seen = self.without_skipped(&path, seen, hint);
        self.saw_entry(parent, &name, path, seen, hint)
    }

    /// Takes in something that exists in a known directory.
    fn saw_entry(
        &mut self,
        parent: LocalId,
        name: &Name,
        path: RelPath,
        seen: observation::Seen,
        hint: Hint,
    ) -> Result<(), Fatal> {
        // A small database that is in use is treated as a large file, because the bytes that the watcher read may be
        // torn.
        let found = match self.saw_database(parent, name, seen, hint)? {
            // This cannot occur: `observe` has dealt with both.
            observation::Seen::Gone | observation::Seen::ParentGone => return Ok(()),
            // The look is older than the loss of its directory. No later report would remove the path. These two kinds
            // would put it on a list for `status`, without a check of the disk. A directory is lost if its row has no
            // `stat`; the top of the folder never is.
            observation::Seen::Busy(_) | observation::Seen::Unreadable(_)
                if parent != LocalId::ROOT && self.seen_stat(parent)?.is_none() =>
            {
                return self.look_anew(parent, name);
            }
            observation::Seen::Busy(_) => {
                if let Some((id, _)) = self.row_at(parent, name)? {
                    // Later changes stop waiting for this file, which may stay open for any time.
                    self.order.offer_over(id);
                }
                self.sightings.open_for_writing.insert(path);
                return Ok(());
            }
            observation::Seen::Special(stat) => {
                return self.saw_special(parent, name, path, &stat);
            }
            observation::Seen::Unreadable(errno) => {
                // A bad sector in a file that nobody wrote to is repaired from another host.
                if is_damage(errno) && self.saw_damaged(parent, name, hint)? {
                    return Ok(());
                }
                // A failed listing must stay on record until a listing succeeds.
                if !self.sightings.left_out.waits_for_list(&path) {
                    self.sightings.left_out.insert(path, LeftOut::of(errno));
                }
                // If a `chmod` made it unreadable, that mode is still replicated, so that the other hosts close their
                // copies. Whatever the error, no bytes or time are sent for the file until a read succeeds.
                return self.closed_to_this_daemon(parent, name);
            }
            observation::Seen::Directory(stat) => {
                self.saw_directory_time(parent, name, &stat, hint)?;
                let found = ObservedEntry::new(stat, Some(Body::Directory), None);
                // The watcher lists a directory that is new or that a walk has found. Any other may have been renamed,
                // and the rows may lack its contents. A hint sums up several events, so with `MOVED_HERE` it may be a
                // renamed one whatever else the hint says.
                let is_listed = hint.has(Hint::CREATED) || hint.has(Hint::SCANNED);
                if !is_listed || hint.has(Hint::MOVED_HERE) {
                    return self.directory_arrived(parent, name, found, path, hint);
                }
                found
            }
            observation::Seen::Symlink { stat, target } => {
                ObservedEntry::new(stat, Some(Body::Symlink { target }), None)
            }
            observation::Seen::Small { stat, content, data, is_bare } => {
                let body = Body::File { size: stat.size, content };
                let found = ObservedEntry::new(stat, Some(body), Some((content, data)));
                ObservedEntry { is_bare, ..found }
            }
            observation::Seen::Large(stat) => {
                // This tells `settle` that the watcher has just checked for writers, so it can read the file at once.
                self.sightings.unwritten = Some((stat, hint));
                let found = ObservedEntry::unread(stat);
                let done = self.appeared(parent, name, found, hint);
                self.sightings.unwritten = None;
                return done;
            }
            observation::Seen::StatOnly(stat) => ObservedEntry::unread(stat),
        };
        self.appeared(parent, name, found, hint)
    }

    /// Turns the snapshot of a file that is still open for writing (`Hint::HOT`) into "busy" if the rule `open=skip`
    /// covers it. The watcher took the snapshot before it had the rule.
    fn without_skipped(
        &self,
        path: &RelPath,
        seen: observation::Seen,
        hint: Hint,
    ) -> observation::Seen {
        let is_skipped = hint.has(Hint::HOT)
            && self.index.rules().policy(path.as_bytes(), false).open == OpenFiles::Skip;
        match seen.stat() {
            Some(stat) if is_skipped => observation::Seen::Busy(*stat),
            _ => seen,
        }
    }

    /// Takes in something that cannot be replicated: a device, say, or the root of another file system.
    fn saw_special(
        &mut self,
        parent: LocalId,
        name: &Name,
        path: RelPath,
        stat: &Stat,
    ) -> Result<(), Fatal> {
        // It no longer has the name, or that is unknown. `status` would list a path that may be a plain file by now.
        if self.is_stale(parent, name, stat, None) {
            return self.look_anew(parent, name);
        }
        let is_beyond = stat.dev != self.disk.folder.identity().dev;
        let reason = if is_beyond { LeftOut::Beyond } else { LeftOut::Special };
        // A mount only hides what had the name. A pipe or socket has replaced it, and no other report will say so.
        if !is_beyond
            && let Some((id, row)) =
                self.row_at(parent, name)?.filter(|(_, row)| row.seen.is_some())
        {
            // For a mount point, the directory lists the kind of the hidden entry.
            let is_it =
                |entry: &ListedEntry| entry.name == *name && entry.kind == Some(Kind::Special);
            match self.entries_of(parent) {
                Found::Present(all) if all.iter().any(is_it) => {
                    // A replaced directory may turn up under another name, and its entries have lost their rows by
                    // then. `give_up` notes its inode, so that it is listed again.
                    self.give_up(id)?;
                    self.vanished(id)?;
                }
                // It may be a mount, so a failed listing must not delete the file on the other hosts.
                Found::Unknown(_) => self.await_look(id, &row, self.clock.now_ms + LOOK_MS)?,
                Found::Present(_) | Found::Absent => {}
            }
        }
        self.sightings.left_out.insert(path, reason);
        Ok(())
    }

    /// Takes in that nothing is at a path; `parent` is the row of its directory.
    fn saw_nothing(
        &mut self,
        parent: Option<LocalId>,
        path: &RelPath,
        seen: &observation::Seen,
        hint: Hint,
    ) -> Result<(), Fatal> {
        // Without a row for the directory there is no row to delete, and only the report in `status` has to end.
        let (Some(parent), Some((directory, name))) = (parent, path.split()) else {
            self.sightings.left_out.remove(path);
            return Ok(());
        };
        if *seen == observation::Seen::Gone {
            if self.sightings.left_out.is_at_or_below(path) {
                // A list that failed before the directory was renamed may be reported after the rename.
                self.forget_if_absent(parent, &name, path)?;
            }
            // A single deletion may be the first half of `rm current; ln -s NEW current`. The name must not be missing
            // on the other hosts in between. The watcher reports a `LONE` deletion almost at once. Any other has
            // already waited there for a new file at its name, and needs no second wait.
            if hint.has(Hint::LONE)
                // This makes up for that wait if the successor may be slow to arrive, as for a symlink or a large file.
                && self.awaits_successor(parent, &name)?
            {
                // `gone_at` would delete it at once. The three notes below are skipped too. So the file may be read
                // again under another name, and after a power outage only the change time of its directory can show
                // that a user deleted it.
                return Ok(());
            }
            // After a power outage, a missing file is restored, unless an event shows that a user deleted it.
            self.note_deleted_in_scan(parent, &name, hint)?;
            // These two let the file keep its hash at its new name, or at its other hard links.
            self.note_renamed_away(parent, &name, hint)?;
            self.note_lost_name(parent, &name, hint)?;
            return self.gone_at(parent, &name);
        }
        // The watcher did not find the directory. Its contents are gone only if the rows agree. Otherwise it may have
        // been renamed, and the look at the directory itself decides.
        if self.is_no_directory(parent)? {
            self.sightings.left_out.remove(path);
            return self.children_vanish(parent);
        }
        self.ask_for_missed(directory);
        Ok(())
    }

    /// The row itself, unless it is known to be no directory.
    fn directory_seen(&self, row: Option<LocalId>) -> Result<Option<LocalId>, Fatal> {
        let Some(row) = row else { return Ok(None) };
        Ok((!self.is_no_directory(row)?).then_some(row))
    }

    /// Asks for a walk of the topmost unknown directory of a path, because something was seen in a directory that has
    /// no row or has lost its name. A walk of the whole folder would cost too much.
    fn look_above(&mut self, directory: &RelPath) -> Result<(), Fatal> {
        let mut at = directory.clone();
        while let Some((parent, _)) = at.split() {
            if self.sightings.left_out.waits_for_attributes(&at) {
                // A walk would fail in the same way. The directory is walked once its attributes are read.
                return Ok(());
            }
            let known = self.resolve_local(&parent)?;
            if self.directory_seen(known)?.is_some() {
                if let Some(id) = self.resolve_local(&at)?
                    && self.is_no_directory(id)?
                {
                    // The rows have a file at this name, so they are outdated. The directory above is walked, which
                    // also finds where that file or the former directory has gone, if it was renamed there.
                    at = parent;
                }
                break;
            }
            at = parent;
        }
        self.ask_watch(WatchRequest::Rescan(at));
        Ok(())
    }

    /// Takes in what a walk found in one directory. Nearly all of it is unchanged, so that case is cheap: two lookups,
    /// and no path is made.
    pub(in crate::engine) fn looked(
        &mut self,
        directory: RelPath,
        ino: u64,
        looks: Vec<(Name, Stat)>,
    ) -> Result<(), Fatal> {
        let (directory, known) = self.resolve_renamed_directory(directory, ino)?;
        let directory = &directory;
        // The walk began before the watcher had the rule. An ignored directory gets no row, so `look_above` would ask
        // for another walk in vain.
        if self.ignored_here(directory, true)?.is_some() {
            return Ok(());
        }
        // If this is a git repository that is not known yet, its index is read.
        self.passed_by(directory, &looks);
        let Some(parent) = self.directory_seen(known)? else { return self.look_above(directory) };
        let changed =
            Tables::of(&self.index)?.without_known(parent, looks, |id, seen, (name, stat)| {
                // A side file that has a row was replicated as a plain one, so its database may lack commits.
                self.stands_as_agreed(id, seen, stat)
                    && !self.is_known_trouble(directory, name)
                    && SideFile::parse_name(name).is_none()
            })?;
        for (name, stat) in changed {
            self.observe(Observation::from_walk((directory, ino), &name, stat))?;
        }
        Ok(())
    }

    /// Whether a walk can pass over a file: it is as its row says, and no work is pending for the row. Equal times are
    /// not enough for a file that changed just before the last stop (`racy`) or since the last walk began (`review`): a
    /// second change within one tick of the clock would not show, and its event may be among the lost ones that the
    /// walk makes up for. `racy` is about the bytes, and `review` about the attributes.
    fn stands_as_agreed(&self, id: LocalId, seen: &Seen, stat: &Stat) -> bool {
        // A row without a body has yet to be read, which only a look brings about. One that is not settled may be
        // waiting for this very look. After a power outage, that look finds damage that the times do not show.
        seen.body.is_some()
            && is_unchanged(seen, stat)
            && !self.lifecycle.racy.has(id, seen)
            && !self.sightings.review.covers(stat)
            && self.is_settled(id)
    }

    /// Whether a file could not be read, or was open for writing, when it was seen last. A walk must take it in even if
    /// it is unchanged, since only a look ends those reports.
    fn is_known_trouble(&self, directory: &RelPath, name: &Name) -> bool {
        if self.sightings.left_out.is_empty() && self.sightings.open_for_writing.is_empty() {
            return false;
        }
        let path = directory.join(name);
        self.sightings.left_out.contains(&path) || self.sightings.open_for_writing.contains(&path)
    }

    /// Takes in that a program wrote to a file in quarantine, which it had opened before the file was replaced. The
    /// write must come back as an edit.
    fn observe_quarantine(&mut self, name: &Name) -> Result<(), Fatal> {
        if let Some((id, row)) = self.row_at(LocalId::QUARANTINE, name)? {
            self.pending.quarantine(id);
            return self.sweep_one(id, row);
        }
        Ok(())
    }

    /// Takes in that a directory could not be listed. For an ignored one that is no problem, and no later listing would
    /// end the report.
    pub(in crate::engine) fn unlisted(&mut self, path: RelPath, errno: Errno) -> Result<(), Fatal> {
        if self.ignored_here(&path, true)?.is_none() {
            log::warn!("event=unlisted path=\"{path}\" error=\"{errno}\"");
            self.sightings.left_out.insert(path, LeftOut::of_list(errno));
        }
        Ok(())
    }

    /// Forgets what was left out at or below a name that is ignored, and below one that is no directory. The watcher
    /// never looks at those paths again, so they would stay problems for good. The disk decides, because a sighting may
    /// be older than the report.
    pub(in crate::engine) fn review_left_out(
        &mut self,
        parent: LocalId,
        name: &Name,
        path: &RelPath,
    ) -> Result<(), Fatal> {
        if !self.sightings.left_out.is_at_or_below(path) {
            return Ok(());
        }
        let Found::Present(stat) = self.look(parent, name) else { return Ok(()) };
        let is_directory = stat.kind == Kind::Directory;
        if self.ignored_here(path, is_directory)?.is_some() {
            self.sightings.left_out.forget(path);
        } else if !is_directory {
            self.sightings.left_out.moved(path, None);
        }
        Ok(())
    }

    /// Takes in the sorted names of all entries of a directory. Rows and left-out paths with other names are gone.
    pub(in crate::engine) fn listed(
        &mut self,
        path: RelPath,
        ino: u64,
        names: &[Name],
    ) -> Result<(), Fatal> {
        let (path, known) = self.resolve_renamed_directory(path, ino)?;
        let path = &path;
        let Some(parent) = self.directory_seen(known)? else {
            // It could be listed, but a look at it failed or found something else. Or it is gone since.
            if self.ignored_here(path, true)?.is_none() {
                // A look can give it its row. An ignored directory never gets one.
                self.ask_watch(WatchRequest::Examine(path.clone()));
            }
            return Ok(());
        };
        if let Some(LeftOut::Unreadable(_)) = self.sightings.left_out.get(path) {
            // The look at the directory itself failed, and the list says nothing about its mode or owner. The report
            // ends below, so a change of those would be missed without another look.
            self.look_again(parent)?;
        }
        // A listing does not read the attributes of the directory, so their retry has to stay.
        if !self.sightings.left_out.waits_for_attributes(path) {
            self.sightings.left_out.remove(path);
        }
        // If a listing of this directory was owed, here it is.
        if !self.sightings.given_up.is_empty()
            && let Some(seen) = self.row(parent)?.and_then(|row| row.seen)
        {
            self.sightings.given_up.remove(&(seen.stat.ino, seen.stat.btime));
        }
        for name in self.sightings.left_out.names_in(path) {
            let path = path.join(&name);
            if names.binary_search(&name).is_ok() {
                self.review_left_out(parent, &name, &path)?;
            } else {
                self.forget_if_absent(parent, &name, &path)?;
            }
        }
        let mut after = None;
        while let Some(page) = self.next_children(parent, &mut after)? {
            for (name, id) in page {
                if names.binary_search(&name).is_ok() {
                    continue;
                }
                // `knows_order` is false during the first walk, and during the walk after lost events.
                if !self.knows_order() && self.is_directory(id)? {
                    // This walk makes up for unseen events, so the directory may have been renamed. Its rows stay until
                    // the walk ends: files that cannot be read under the new name would otherwise be deleted on all
                    // hosts.
                    self.sightings.missed_by_walk.insert((parent, name));
                } else {
                    // With all events known, a rename is reported by itself. And a file has no rows below it to lose:
                    // if it was renamed, its inode can still turn up until the deletion is decided.
                    self.gone_at(parent, &name)?;
                }
            }
        }
        Ok(())
    }

    /// A walk of the folder has ended: the directories that it has found nowhere are gone.
    pub(in crate::engine) fn end_missed_directories(&mut self) -> Result<(), Fatal> {
        std::mem::take(&mut self.sightings.missed_by_walk)
            .into_iter()
            .try_for_each(|(parent, name)| self.gone_at(parent, &name))
    }

    /// Forgets what was left out at or below a name that the watcher has missed, unless something has that name by now.
    fn forget_if_absent(
        &mut self,
        parent: LocalId,
        name: &Name,
        path: &RelPath,
    ) -> Result<(), Fatal> {
        match self.look(parent, name) {
            Found::Absent => self.sightings.left_out.forget(path),
            Found::Unknown(_) => self.ask_examine(parent, name)?,
            Found::Present(_) => {}
        }
        Ok(())
    }

    /// Whether a row is known to be no directory.
    pub(in crate::engine) fn is_no_directory(&self, id: LocalId) -> Result<bool, Fatal> {
        let Some(row) = self.tables()?.shared(id)? else { return Ok(false) };
        Ok(match (&row.seen, &row.base) {
            (Some(seen), _) => seen.stat.kind != Kind::Directory,
            // It vanished. A new directory may have its name, which the watcher has not reported yet.
            (None, Some(base)) => base.view.body != Body::Directory,
            (None, None) => false,
        })
    }
}
