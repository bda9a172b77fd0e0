//! Examines marked paths, one at a time, and reports what is there.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use inotify::EventMask;
use pickbox_fs::{Dir, FolderError, Found};
use pickbox_types::ignored::is_ignore_file;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::observation::{Flushed, Hint, Observation, Place, Question, Seen, Sighting};
use pickbox_types::stat::{Kind, Stat};
use pickbox_types::time::Time;
use pickbox_types::zones::Zone;
use rustix::io::Errno;

use crate::dirty::{DEFER_MAX, Mark, NameEvent};
use crate::examine::{Evidence, Patience, examine, examine_entry};
use crate::hot::HotPolicy;
use crate::reach::Unreached;
use crate::tree::{DirId, Key};
use crate::unreadable::Tried;
use crate::watcher::Watcher;

/// If writers cannot be determined, a write counts as finished after this much quiet.
const UNKNOWN_QUIET: Duration = Duration::from_millis(50);
/// The same for a file that may only be read when it is closed. There is a limit because `truncate(2)` writes without
/// a close.
const UNKNOWN_QUIET_SKIPPED: Duration = Duration::from_mins(15);

/// Most files in new directories that are reported before a newer file.
const FOUND_MAX: usize = 256;

/// The pause between two looks at a link that waits for the listing of new directories.
const LINK_PAUSE: Duration = Duration::from_millis(1);

/// A file that is replaced faster than it can be examined is reported after this time.
const REPLACED_WAIT_MAX: Duration = Duration::from_secs(1);
/// Most open files that the answer to a flush names. A flush of one path has to count the others as its own.
const OPEN_NAMED_MAX: usize = 16 * 1024;

impl Watcher {
    /// Examines the next path that is due. Returns whether there was one.
    pub(crate) fn hand_on(&mut self, now: Instant) -> bool {
        if self.root_gone {
            return false;
        }
        let Some(mark) = self.dirty.take_ready(now) else { return self.hand_on_lone(now) };
        let above = self.above(mark.key.dir);
        if let Some(until) = above.iter().find_map(|key| self.dirty.puzzled_until(key))
            && until > now
        {
            self.dirty.put_behind(mark, Some(until));
        } else if let Some(above) = self.take_first(&above, now) {
            self.dirty.put_back(mark, None);
            self.look_for(above, now);
            // The mark follows at once. By the next turn, the store may have asked for the directory again.
            self.hand_on(now);
        } else {
            self.turn_of = Some(mark.id);
            self.look_for(mark, now);
            self.turn_of = None;
        }
        true
    }

    /// Reports a lone deletion after all other marks that are due. Returns whether there was one.
    /// In any doubt it is gathered like the others.
    fn hand_on_lone(&mut self, now: Instant) -> bool {
        let Some(key) = self.lone.take_due(now) else { return false };
        // If the rules are missing for a moment, ignored files are replicated for good.
        let waits = is_ignore_file(&key.name)
            || self.fresh.len() > 0
            // A directory that was emptied by renames must not overtake them.
            || self.dirty.went().any(|mark| !self.tree.is_linked(mark.key.dir))
            || self.above(key.dir).iter().any(|above| self.dirty.is_marked(above));
        if !waits
            && let Ok((place, dir)) = self.reach(key.dir)
            && let Err(FolderError::Absent(_)) = dir.stat(&key.name)
            && let Some(mut mark) = self.dirty.take_lone(&key)
        {
            mark.hint = mark.hint.with(Hint::LONE);
            self.look(mark, place, &dir, now);
        }
        true
    }

    /// Reports a directory and those above it, if they are marked. Returns whether all are
    /// reported.
    pub(crate) fn tell_above(&mut self, dir: DirId, now: Instant) -> bool {
        let above = self.above(dir);
        while let Some(mark) = self.take_first(&above, now) {
            self.look_for(mark, now);
        }
        above.iter().all(|key| self.dirty.puzzled_until(key).is_none())
    }

    /// The names of a directory and those above it, topmost first. The store must learn of
    /// directories before the paths below them, above all after a rename.
    fn above(&self, dir: DirId) -> Vec<Key> {
        let mut above: Vec<Key> = Vec::new();
        let mut at = dir;
        while let Some(key) = self.tree.key(at) {
            at = key.dir;
            above.push(key);
        }
        above.reverse();
        above
    }

    /// Takes the topmost mark. If it waits for an explanation, nothing below it is reported either.
    fn take_first(&mut self, keys: &[Key], now: Instant) -> Option<Mark> {
        for key in keys {
            let mark = self.dirty.take_named(key, now);
            if mark.is_some() || self.dirty.puzzled_until(key).is_some() {
                return mark;
            }
        }
        None
    }

    pub(crate) fn look_for(&mut self, mark: Mark, now: Instant) {
        match self.reach(mark.key.dir) {
            Ok((place, dir)) => self.look(mark, place, &dir, now),
            Err(Unreached::Elsewhere) => self.look_again(mark, now),
            Err(Unreached::Forgotten(place, dir)) => {
                self.done(&mark, place, &dir, Seen::ParentGone);
            }
            Err(Unreached::Failed(place, error)) => {
                // The path of the mark's directory, not of the parent at which opening failed.
                let known = self.tree.path(mark.key.dir);
                let dir = known.map_or_else(|| error.path().clone(), |(_, dir)| dir);
                self.unreadable(&mark, place, &dir, error.errno(), now);
            }
            Err(Unreached::TooLong) => self.tree.release(mark.key.dir),
        }
    }

    /// The file is not where it should be; the event that explains this should follow. Tries again
    /// later.
    fn look_again(&mut self, mark: Mark, now: Instant) {
        let Some(mark) = self.dirty.puzzle(mark, now) else { return };
        // No such event came. That is normal below directories without a watch, where a sweep finds the directory, but
        // none begins during another walk.
        if self.unwatched.is_empty() || self.walks.count() > 0 {
            self.lost_events();
            // Marks below a directory that is elsewhere wait for each other's tries. While the store keeps asking, they
            // would keep the current walk from ending, and so the next one from finding the directory.
            if self.root() != Some(mark.key.dir)
                && matches!(self.reach(mark.key.dir), Err(Unreached::Elsewhere))
            {
                self.forget(mark.key.dir);
            }
        }
        match self.tree.path(mark.key.dir) {
            Some((place, dir)) => self.done(&mark, place, &dir, Seen::ParentGone),
            None => self.tree.release(mark.key.dir),
        }
    }

    fn look(&mut self, mut mark: Mark, place: Place, dir: &Dir, now: Instant) {
        if self.is_left_alone(&mark, place, dir) {
            return self.tree.release(mark.key.dir);
        }
        let newborn = self.awaits_first_writer(&mark, dir, now);
        let hint = match mark.hint.without(Hint::HOT) {
            _ if newborn => Hint::default(),
            hint if hint.has(Hint::CREATED) => hint.with(Hint::WROTE),
            hint => hint,
        };
        let seen = self.examine_closed(&mark, (place, dir), hint, now);
        if place == Place::Folder && self.is_ahead_of_deletion(&mark.key, dir.path(), &seen) {
            let Some(tried_often) = self.dirty.puzzle(mark, now) else { return };
            mark = tried_often;
        }
        if let Some(stat) = seen.stat().filter(|stat| stat.kind != Kind::Directory) {
            let Some(in_turn) = self.after_earlier_changes(mark, stat, now) else { return };
            mark = in_turn;
        }
        if matches!(seen, Seen::Directory(_)) && mark.hint.has(Hint::ATTRIBUTES) {
            self.tell_went_below(&mark.key, now);
        }
        if matches!(seen, Seen::Directory(_))
            && mark.hint.has(Hint::MOVED_HERE)
            && self.may_owe_deletions(&mark.key)
        {
            mark.hint = mark.hint.with(Hint::INCOMPLETE);
        }
        if let Seen::Busy(stat) = seen {
            mark.found_open(&stat);
            self.note_open(&mut mark, dir, stat, now);
        }
        match seen {
            Seen::StatOnly(_) if newborn => self.dirty.defer_newborn(mark),
            Seen::Busy(stat) if mark.hint.has(Hint::ASKED) => {
                let (path, hint) = (dir.path().join(&mark.key.name), mark.hint);
                self.saw((place, mark.key.dir), path, Seen::Busy(stat), hint);
                mark.hint = hint.without(Hint::ASKED).with(Hint::WROTE);
                mark.lose_snapshot();
                // Repeated requests must not put off the snapshot.
                if mark.is_overdue(now) && self.may_be_hot(dir, &mark.key.name) {
                    return self.look_hot(mark, place, dir, stat, now);
                }
                self.dirty.defer(mark, now);
            }
            Seen::Busy(stat) if mark.is_overdue(now) && self.may_be_hot(dir, &mark.key.name) => {
                self.look_hot(mark, place, dir, stat, now);
            }
            Seen::Busy(_) => self.dirty.defer(mark, now),
            // Renamed or deleted a moment ago: the event for that will take over this mark.
            Seen::Gone if mark.is_expected() => self.look_again(mark, now),
            Seen::Unreadable(errno) => self.unreadable(&mark, place, dir.path(), errno, now),
            seen if seen.stat().is_some_and(|stat| self.is_another(&mark.key, stat)) => {
                if let Some(mark) = self.dirty.puzzle(mark, now) {
                    self.done(&mark, place, dir.path(), seen);
                }
            }
            seen => {
                self.done(&mark, place, dir.path(), seen);
                self.report_delay(&mark, place, dir, now);
            }
        }
    }

    /// Reports the changes that have to come before a file or link. Returns its mark, unless that was put back to wait
    /// for more of them.
    fn after_earlier_changes(&mut self, mark: Mark, stat: &Stat, now: Instant) -> Option<Mark> {
        if self.is_replaced_again(&mark, now) {
            self.dirty.put_back(mark, Some(now + LINK_PAUSE));
            return None;
        }
        self.tell_found(mark.zone, stat.ctime, now);
        if stat.kind == Kind::Symlink && self.is_early_link(&mark, stat.ctime, now) {
            // New directories are listed between the looks, and other marks need not wait for that.
            let pauses = self.fresh.len() > 0 || self.dirty.has_displaced(mark.zone);
            self.dirty.put_back_link(mark, pauses.then(|| now + LINK_PAUSE));
            return None;
        }
        if let Some(objects) = self.objects_before(&mark, stat.ctime, now) {
            // It keeps its place: a later file of the repository may name it.
            self.dirty.put_back(mark, None);
            self.list_objects(objects, now);
            return None;
        }
        Some(mark)
    }

    /// Whether a file is so new that its writer may not show yet. One that was hard-linked here, as git does with objects,
    /// is complete. Within one tick of the clock, the only sign of that is a content without a write.
    fn awaits_first_writer(&mut self, mark: &Mark, dir: &Dir, now: Instant) -> bool {
        if !mark.is_newborn(now) {
            return false;
        }
        let found = dir.look(&mark.key.name);
        let Found::Present(stat) = found else { return found.may_exist() };
        is_untouched(&stat)
            && (stat.kind != Kind::File
                || stat.size == 0
                || mark.unclosed.is_some()
                || self.has_unread(&mark.key, EventMask::MODIFY))
    }

    /// Examines the name of a mark. A file that a program is writing is [`Seen::Busy`].
    fn examine_closed(
        &mut self,
        mark: &Mark,
        (place, dir): (Place, &Dir),
        hint: Hint,
        now: Instant,
    ) -> Seen {
        let is_writing = mark.unclosed.is_some_and(|last| now < last + UNKNOWN_QUIET);
        let awaits_close = mark.unclosed.is_some_and(|last| {
            now < last + UNKNOWN_QUIET_SKIPPED && !self.may_be_hot(dir, &mark.key.name)
        });
        let patience =
            if is_writing || awaits_close { Patience::WaitIfUnknown } else { Patience::Wait };
        let evidence = if mark.is_closed || is_writing {
            Evidence::Event
        } else if mark.hint == Hint::ASKED && self.unwatched.is_empty() {
            Evidence::NoWrite
        } else {
            Evidence::Lacking
        };
        match self.examine_marked((place, dir, &mark.key.name), hint, (patience, evidence)) {
            // The next writer may have begun since the events were read.
            Seen::Small { stat, .. } | Seen::Large(stat)
                if evidence != Evidence::Lacking
                    && !is_writing
                    && pickbox_fs::writers::has_failed()
                    && self.has_unread(&mark.key, EventMask::MODIFY) =>
            {
                Seen::Busy(stat)
            }
            seen => seen,
        }
    }

    /// Reports deletions below a directory before its new mode. Deletions are normally delayed; if
    /// a directory is emptied and then opened to others, they would see the old files on the other
    /// nodes (P11).
    fn tell_went_below(&mut self, directory: &Key, now: Instant) {
        let Some(top) = self.tree.child(directory.dir, &directory.name) else { return };
        if !self.is_above_went(top) {
            return;
        }
        let tree = &self.tree;
        let went = self.dirty.went().filter(|mark| tree.is_within(mark.key.dir, top));
        let went: Vec<u64> = went.map(|mark| mark.id).collect();
        for id in went {
            if let Some(mark) = self.dirty.take_went(id) {
                self.look_for(mark, now);
            }
        }
    }

    /// Whether deletions below a directory may be unreported. The store then checks the disk before
    /// it proposes the directory's move (P10).
    fn may_owe_deletions(&mut self, directory: &Key) -> bool {
        let lacks_events = self.walks.count() > 0 || !self.unwatched.is_empty();
        let top = self.tree.child(directory.dir, &directory.name);
        lacks_events || top.is_none_or(|top| self.is_above_went(top))
    }

    /// Whether a deleted name below a directory waits to be reported.
    fn is_above_went(&mut self, directory: DirId) -> bool {
        if self.above_went.0 != self.dirty.went_count() {
            let mut above = HashSet::new();
            for mark in self.dirty.went() {
                let mut at = Some(mark.key.dir);
                while let Some(dir) = at.filter(|dir| above.insert(*dir)) {
                    at = self.tree.key(dir).map(|key| key.dir);
                }
            }
            self.above_went = (self.dirty.went_count(), above);
        }
        self.above_went.1.contains(&directory)
    }

    /// Reports files in new directories that existed at that time. No event says when they were
    /// created, and they are marked later than files that changed after them: a git ref would be
    /// reported before its object (P10).
    fn tell_found(&mut self, zone: Zone, upto: Time, now: Instant) {
        if std::mem::replace(&mut self.tells_found, true) {
            // A call from below: these files are reported in order already.
            return;
        }
        for _ in 0..FOUND_MAX {
            let Some(mark) = self.dirty.take_found(zone, upto) else { break };
            if self.tell_above(mark.key.dir, now) {
                self.look_for(mark, now);
            } else {
                self.dirty.put_behind(mark, None);
            }
        }
        self.tells_found = false;
    }

    /// Whether a file was saved again by a rename since the events were read. The look may have found that
    /// version, which must come after the changes before it (P10).
    fn is_replaced_again(&mut self, mark: &Mark, now: Instant) -> bool {
        self.turn_of == Some(mark.id)
            && mark.hint.has(Hint::PAIRED.with(Hint::ASKED))
            && now < mark.first + REPLACED_WAIT_MAX
            && self.has_unread(&mark.key, EventMask::MOVED_TO)
    }

    /// Whether a user has made or switched a link at this time, and new or renamed directories may have older files that
    /// are not reported yet. The link may lead to them: a release must be whole before it is served.
    fn is_early_link(&self, mark: &Mark, changed: Time, now: Instant) -> bool {
        self.turn_of == Some(mark.id)
            && mark.hint.has(Hint::CREATED.with(Hint::MOVED_HERE))
            && !mark.hint.has(Hint::FRESH)
            && now < mark.first + DEFER_MAX
            && (self.has_unlisted(mark.zone)
                || self.dirty.has_found(mark.zone, changed)
                || self.dirty.has_displaced(mark.zone))
    }

    fn unreadable(&mut self, mark: &Mark, place: Place, dir: &RelPath, errno: Errno, now: Instant) {
        if place == Place::Folder {
            self.unreadable.add(&mut self.tree, Some(mark.key.clone()), Tried::Look, now);
        }
        self.done(mark, place, dir, Seen::Unreadable(errno));
    }

    /// Whether snapshots are taken of this file when it stays open.
    pub(crate) fn may_be_hot(&self, dir: &Dir, name: &Name) -> bool {
        self.hot.policy(&dir.path().join(name)) == HotPolicy::Snapshot
    }

    /// Whether another directory is known by this name. The known one was renamed a moment ago, and
    /// the event for that must come first.
    fn is_another(&self, key: &Key, stat: &Stat) -> bool {
        let known = self.tree.child(key.dir, &key.name).and_then(|id| self.tree.get(id));
        known.is_some_and(|node| node.ino != stat.ino)
    }

    /// Takes a snapshot of a file that has been open for too long, if it changed since the last
    /// one or the store lacks that one.
    fn look_hot(&mut self, mark: Mark, place: Place, dir: &Dir, stat: Stat, now: Instant) {
        if mark.is_handed(&stat) {
            return self.dirty.keep_hot(mark, stat, now);
        }
        let (path, hint) = (dir.path().join(&mark.key.name), mark.hint.with(Hint::HOT));
        let seen = examine_entry(dir, &mark.key.name, hint, (Patience::None, Evidence::Lacking));
        let stat = match &seen {
            Seen::Small { stat: read, .. } | Seen::Large(read) if read.same_inode(&stat) => *read,
            // The file changes all the time, or it has left the name and its event will follow.
            _ => return self.dirty.defer(mark, now),
        };
        self.saw((place, mark.key.dir), path, seen, hint);
        self.report_delay(&mark, place, dir, now);
        self.dirty.keep_hot(mark, stat, now);
    }

    /// Reports what was found, and removes the mark.
    fn done(&mut self, mark: &Mark, place: Place, dir: &RelPath, seen: Seen) {
        if matches!(seen, Seen::Gone | Seen::ParentGone) && self.is_root_unlinked() {
            return self.lose_root();
        }
        if seen == Seen::Gone
            && let Some(id) = self.tree.child(mark.key.dir, &mark.key.name)
        {
            // The store now forgets everything below. If the directory comes back, all of it is
            // reported again.
            self.forget(id);
        }
        if place == Place::Folder {
            self.linked.update(&mut self.tree, &mark.key, seen.stat());
        }
        let path = dir.join(&mark.key.name);
        if let (Place::Folder, Seen::Special(stat)) = (place, &seen)
            && self.folder(place).is_some_and(|folder| folder.identity().dev != stat.dev)
        {
            self.notices.met_mount(&path);
        }
        self.saw((place, mark.key.dir), path, seen, mark.hint.without(Hint::HOT));
        self.tree.release(mark.key.dir);
    }

    fn saw(&mut self, (place, dir): (Place, DirId), path: RelPath, seen: Seen, hint: Hint) {
        let dir_ino = self.tree.get(dir).map_or(0, |node| node.ino);
        self.saw_in(dir_ino, place, path, seen, hint);
    }

    fn saw_in(&mut self, dir_ino: u64, place: Place, path: RelPath, seen: Seen, hint: Hint) {
        self.has_reported_gone |= matches!(seen, Seen::Gone | Seen::ParentGone);
        let may_miss_write = vouches_for_content(&seen, hint) && self.walks.count() > 0;
        let hint = if may_miss_write { hint.with(Hint::INCOMPLETE) } else { hint };
        let is_skipped =
            matches!(seen, Seen::Large(_)) && self.hot.policy(&path) == HotPolicy::Skip;
        let hint = if is_skipped { hint.with(Hint::WHOLE_ONLY) } else { hint };
        let observation = Observation { place, path, dir_ino, seen, hint };
        self.outbox.push_back(Sighting::Saw(observation));
    }

    /// Reports once that all known deletions have been sent, so the store can weigh them as a whole
    /// (trap T20). Not during a walk, which may find a missing file elsewhere.
    pub(crate) fn report_deletions_complete(&mut self) {
        if self.has_reported_gone && !self.walks.is_running() && self.dirty.is_burst_over() {
            self.has_reported_gone = false;
            self.outbox.push_back(Sighting::DeletionsComplete);
        }
    }

    /// Examines a path with its content, because the store asked for it.
    pub(crate) fn answer(&mut self, path: RelPath, now: Instant) {
        let keys = self.meant_by(&path);
        for key in &keys {
            self.note(key, NameEvent::Found(Hint::ASKED), now);
        }
        if keys.is_empty()
            && let Some(folder) = self.folder(Place::Folder)
        {
            // Its directory is unknown, so there is nothing to mark for later.
            let (dir_ino, seen) = examine(folder, &path, Hint::ASKED, Patience::Wait);
            self.saw_in(dir_ino, Place::Folder, path, seen, Hint::ASKED);
        }
    }

    /// Answers a flush when all marks up to `noted` are reported.
    pub(crate) fn flushed(&mut self, id: Question, noted: u64) {
        self.report_cut_marks();
        let (mut open_count, mut open) = (0, Vec::new());
        for key in self.dirty.open_before(noted).filter(|key| !self.is_cut(key)) {
            let Some((Place::Folder, dir)) = self.tree.path(key.dir) else { continue };
            open_count += 1;
            if open.len() < OPEN_NAMED_MAX {
                open.push(dir.join(&key.name));
            }
        }
        open.sort_unstable();
        self.outbox.push_back(Sighting::Flushed(Flushed { id, open_count, open }));
    }
}

/// Whether the store may take a look as proof that a file was only renamed, linked or given other
/// attributes.
fn vouches_for_content(seen: &Seen, hint: Hint) -> bool {
    let has_event = hint.has(Hint::ATTRIBUTES.with(Hint::PAIRED).with(Hint::CREATED));
    let file = seen.stat().filter(|stat| stat.kind == Kind::File);
    !hint.has(Hint::WROTE) && file.is_some_and(|stat| has_event || stat.nlink > 1)
}

/// Whether nothing happened to an inode since it was made, as far as the file system tells.
fn is_untouched(stat: &Stat) -> bool {
    stat.btime == Time::default() || stat.ctime <= stat.btime
}
