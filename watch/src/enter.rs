//! Enters directories: each gets its watch before it is listed, so no change is missed in between
//! (trap T2).

use std::sync::Arc;
use std::time::Instant;

use inotify::WatchMask;
use log::warn;
use pickbox_fs::{Dir, FolderError, Found, ListedEntry};
use pickbox_types::ignored::IGNORE_FILE;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::observation::{Hint, Place, Sighting};
use pickbox_types::stat::{Kind, Stat};
use rustix::io::Errno;

use crate::dirty::NameEvent;
use crate::lane::{Current, EnterReason, Job, Lane};
use crate::reach::Unreached;
use crate::source::AddError;
use crate::transient::is_transient;
use crate::tree::{DirId, Key};
use crate::unreadable::Tried;
use crate::watcher::Watcher;

/// Most files of a walk that are reported in one sighting.
const LOOKS_MAX: usize = 128;

/// No `OPEN`, `ACCESS`, `CLOSE_NOWRITE`: readers, including the daemon, must not fill the queue.
/// `EXCL_UNLINK`: events of deleted files are not needed.
fn mask(place: Place, at: Option<&Key>) -> WatchMask {
    let written = WatchMask::CLOSE_WRITE | WatchMask::MODIFY;
    let names = WatchMask::CREATE | WatchMask::DELETE | WatchMask::MOVE | WatchMask::ATTRIB;
    let always = written | WatchMask::ONLYDIR | WatchMask::EXCL_UNLINK;
    match (place, at) {
        (Place::Beside(_), _) => always,
        (Place::Folder, Some(_)) => always | names,
        (Place::Folder, None) => always | names | WatchMask::MOVE_SELF | WatchMask::DELETE_SELF,
    }
}

impl Watcher {
    /// Sets a watch on an open directory.
    pub(crate) fn add_watch(
        &self,
        dir: &Dir,
        place: Place,
        at: Option<&Key>,
    ) -> Result<i32, AddError> {
        self.source.add(dir, mask(place, at))
    }

    /// Queues a directory that is new or must be checked; it is entered before the next step of a
    /// walk. An equal job that has not begun stands for this one, or each flush would wait for all repetitions.
    pub(crate) fn push_fresh(&mut self, key: Key, why: EnterReason) {
        if self.unbegun.insert((key.clone(), why)) {
            self.tree.hold(key.dir);
            self.fresh.push(Job::new(Some(key), why));
        }
    }

    /// Enters and lists some new directories. Returns whether there was work.
    pub(crate) fn step_fresh(&mut self, entries_max: usize, now: Instant) -> bool {
        let mut lane = std::mem::take(&mut self.fresh);
        if !self.zones.is_empty() {
            lane.bring_forward(|key| self.path_of(key).is_some_and(|it| self.zones.overlaps(&it)));
        }
        let worked = self.step_lane(&mut lane, entries_max, now);
        // More directories may have been queued meanwhile.
        lane.append(std::mem::take(&mut self.fresh));
        self.fresh = lane;
        worked
    }

    /// Continues with a lane for about `entries_max` entries. Returns whether there was work.
    pub(crate) fn step_lane(&mut self, lane: &mut Lane, entries_max: usize, now: Instant) -> bool {
        let mut worked = false;
        for _ in 0..entries_max {
            if let Some(mut current) = lane.current.take() {
                match current.listing.next() {
                    Some(Ok(entry)) => {
                        self.found(&mut current, entry, lane, now);
                        lane.current = Some(current);
                    }
                    Some(Err(error)) => {
                        self.hand_on_looks(&mut current, now);
                        self.not_listed(lane, (current.id, &current.dir), &error, now);
                        self.tree.release(current.id);
                    }
                    None => self.listed(*current, now),
                }
            } else if let Some(job) = lane.pop(now) {
                self.step_job(job, lane, now);
            } else {
                break;
            }
            worked = true;
        }
        worked
    }

    fn step_job(&mut self, job: Job, lane: &mut Lane, now: Instant) {
        if let Some(key) = &job.at {
            self.unbegun.remove(&(key.clone(), job.why));
        }
        let done = match self.enter(&job, lane, now) {
            Entered::Listing(current) => {
                lane.current = Some(current);
                Some(job)
            }
            Entered::Done => Some(job),
            Entered::NotThere if self.has_left(&job) => lane.try_once_more(job, now),
            Entered::NotThere => lane.try_later(job, now),
        };
        if let Some(key) = done.and_then(|job| job.at) {
            self.tree.release(key.dir);
        }
    }

    /// Whether the directory of a job has lost its name, and the events about that are in the kernel's queue.
    fn has_left(&self, job: &Job) -> bool {
        let Some(key) = &job.at else { return false };
        let Ok((_, parent)) = self.reach(key.dir) else { return false };
        // Linux queues the events of a rename or removal before it unlocks the parent, and reading the parent waits for
        // that lock.
        matches!(parent.stat(&key.name), Err(FolderError::Absent(_)))
            && parent.first_names(1).surely_exists()
    }

    fn found(&mut self, current: &mut Current, entry: ListedEntry, lane: &mut Lane, now: Instant) {
        let key = Key { dir: current.id, name: entry.name };
        current.names.push(key.name.clone());
        let is_fresh = matches!(current.why, EnterReason::Appeared | EnterReason::MovedWithin);
        if !is_fresh
            && entry.kind != Some(Kind::Directory)
            && self.look_in_passing(current, &key, now)
        {
            return;
        }
        let reason = if is_fresh { Hint::SCANNED.with(Hint::FRESH) } else { Hint::SCANNED };
        self.note(&key, NameEvent::Found(reason), now);
        let stat = || current.dir.look(&key.name).present();
        if is_fresh && let Some(stat) = stat().filter(|stat| stat.kind != Kind::Directory) {
            self.dirty.found(&key, stat.ctime);
        }
        // A directory that is not entered gets no watch.
        let may_be_directory = entry.kind.map_or_else(
            || current.dir.look(&key.name).may_be(|stat| stat.kind == Kind::Directory),
            |kind| kind == Kind::Directory,
        );
        // In a directory without a watch, no event tells that another one has taken the name.
        let is_known = |id| {
            let node = self.tree.get(id).filter(|_| self.tree.is_linked(id));
            node.zip(stat()).is_some_and(|(node, stat)| node.ino == stat.ino)
        };
        let looks_after_itself = current.why == EnterReason::Sweep
            && self.tree.child(current.id, &key.name).is_some_and(is_known);
        if may_be_directory && !looks_after_itself {
            let why = if current.why == EnterReason::Walk {
                EnterReason::Walk
            } else {
                EnterReason::Appeared
            };
            self.tree.hold(key.dir);
            lane.push_next(Job::new(Some(key), why));
        }
    }

    /// Examines a file during a walk without a mark, and returns whether it did so. Nearly all
    /// files that a walk finds are unchanged, and a million marks would be made for nothing. Three
    /// kinds get a mark: directories, which must be in order with pending renames; names that have
    /// a mark already; and temporary names.
    fn look_in_passing(&mut self, current: &mut Current, key: &Key, now: Instant) -> bool {
        if self.dirty.is_marked(key) || is_transient(key.name.as_bytes()) {
            return false;
        }
        match current.dir.stat(&key.name) {
            Ok(stat) if stat.kind != Kind::Directory => {
                self.linked.update(&mut self.tree, key, Some(&stat));
                current.looks.push((key.name.clone(), stat));
                if current.looks.len() >= LOOKS_MAX {
                    self.hand_on_looks(current, now);
                }
                true
            }
            // The entry changed its kind, is gone or may not be examined: a mark will find out.
            Ok(_) | Err(_) => false,
        }
    }

    /// Reports the files that a walk examined in a directory, after the directory itself and all
    /// above it.
    fn hand_on_looks(&mut self, current: &mut Current, now: Instant) {
        let looks = std::mem::take(&mut current.looks);
        if looks.is_empty() {
            return;
        }
        let is_told = self.tell_above(current.id, now);
        match self.tree.path(current.id).filter(|_| is_told) {
            Some((_, dir)) => {
                self.outbox.push_back(Sighting::Looked { dir, ino: current.ino, looks });
            }
            // The directory's path is not certain yet. Marks wait until it is.
            None => {
                for (name, _) in looks {
                    self.note(&Key { dir: current.id, name }, NameEvent::Found(Hint::SCANNED), now);
                }
            }
        }
    }

    fn listed(&mut self, mut current: Current, now: Instant) {
        self.hand_on_looks(&mut current, now);
        // The directory's path is not certain yet: list it again later.
        if !self.tell_above(current.id, now)
            && let Some(key) = self.tree.key(current.id)
        {
            self.push_fresh(key, EnterReason::Appeared);
        }
        // Also for a new directory: it may be a known one that the watcher had lost.
        if let Some((_, dir)) = self.tree.path(current.id) {
            self.has_reported_gone = true;
            self.outbox.push_back(Sighting::Listed { dir, ino: current.ino, names: current.names });
        }
        self.tree.release(current.id);
    }

    fn not_listed(
        &mut self,
        lane: &mut Lane,
        (id, dir): (DirId, &Dir),
        error: &FolderError,
        now: Instant,
    ) {
        let at = self.tree.key(id);
        if let (FolderError::Absent(_), Some(key)) = (error, &at) {
            // It was removed while it was open (getdents64(2)): whatever has its name by now is another one.
            return self.push_fresh(key.clone(), EnterReason::Appeared);
        }
        lane.failure_count += 1;
        if at.is_some() || self.root() == Some(id) {
            // It may have been renamed since it was opened.
            let path = self.tree.path(id).map_or_else(|| dir.path().clone(), |(_, path)| path);
            self.cannot_enter(at, path, error, now);
        }
    }

    fn cannot_enter(&mut self, at: Option<Key>, dir: RelPath, error: &FolderError, now: Instant) {
        // The report and the next try go by its name. After a rename neither applies, so it must be listed then.
        let id = at.as_ref().and_then(|key| self.tree.child(key.dir, &key.name));
        if let Some(node) = id.and_then(|id| self.tree.get_mut(id)) {
            node.seen = 0;
        }
        let errno = error.errno();
        if errno == Errno::XDEV {
            self.notices.met_mount(&dir);
        } else {
            self.unreadable.add(&mut self.tree, at, Tried::Listing, now);
            warn!("directory '{dir}' cannot be listed: {errno}");
        }
        self.outbox.push_back(Sighting::Unlisted { dir, errno });
    }

    /// Opens, watches and starts to list a directory.
    fn enter(&mut self, job: &Job, lane: &mut Lane, now: Instant) -> Entered {
        if job.at.as_ref().is_some_and(|key| self.stays_out(key)) {
            return Entered::Done;
        }
        let opened = self.open_job(job).and_then(|dir| match dir.stat_self() {
            Ok(stat) => Ok((dir, stat)),
            Err(error) => Err(Unreached::Failed(Place::Folder, error)),
        });
        let (dir, stat) = match opened {
            Ok(opened) => opened,
            Err(Unreached::Elsewhere) => return Entered::NotThere,
            Err(Unreached::Failed(_, error)) => {
                // An event of the directory above reports new permissions; above the root there is
                // none.
                let is_told = job.at.is_some() && matches!(error, FolderError::Blocked { .. });
                lane.failure_count += u64::from(!is_told);
                // The path of this directory, not of the parent at which opening failed.
                let known = job
                    .at
                    .as_ref()
                    .and_then(|key| self.tree.path(key.dir).map(|(_, dir)| dir.join(&key.name)));
                let dir = known.unwrap_or_else(|| error.path().clone());
                self.cannot_enter(job.at.clone(), dir, &error, now);
                return Entered::Done;
            }
            Err(Unreached::Forgotten(..) | Unreached::TooLong) => return Entered::Done,
        };

        let Some((id, known)) = self.watch(job, &dir, &stat, now) else {
            return Entered::NotThere;
        };
        for _ in 0..self.moves.found(id) {
            self.tree.release(id);
        }
        self.notices.entered(id, &dir);
        // Its event may still be unread, and nothing below is reported before it.
        if let Some(key) = job.at.as_ref().filter(|_| known != KnownPlace::WhereExpected) {
            self.note(key, NameEvent::Found(Hint::SCANNED), now);
            self.dirty.hurry(key, now);
        }
        // A walk may have passed its new place already, but not its old one.
        let generation = self.walks.generation();
        let met = self.tree.get_mut(id).map(|node| std::mem::replace(&mut node.seen, generation));
        let complete = job.why == EnterReason::MovedWithin && met == Some(generation);
        if complete && known == KnownPlace::WhereExpected {
            return Entered::Done;
        }
        // If the directory was not where expected, marks below it were examined at the wrong place.
        let why = match (job.why, known) {
            (EnterReason::Walk, _) => EnterReason::Walk,
            (EnterReason::Sweep, KnownPlace::WhereExpected | KnownPlace::New) => EnterReason::Sweep,
            _ => EnterReason::Appeared,
        };
        match dir.list() {
            Ok(listing) => {
                self.tree.hold(id);
                self.find_rules(id, &dir, now);
                let (names, looks) = (Vec::new(), Vec::new());
                Entered::Listing(Box::new(Current {
                    id,
                    dir,
                    ino: stat.ino,
                    why,
                    listing,
                    names,
                    looks,
                }))
            }
            Err(error) => {
                self.not_listed(lane, (id, &dir), &error, now);
                Entered::Done
            }
        }
    }

    /// Reports the rule file of a directory before its other entries, wherever it is in the
    /// listing.
    fn find_rules(&mut self, id: DirId, dir: &Dir, now: Instant) {
        let Ok(name) = Name::new(IGNORE_FILE) else { return };
        // In a directory that may not be searched, no other entry can be read either.
        if let Found::Absent | Found::Unknown(FolderError::Blocked { .. }) = dir.look(&name) {
            return;
        }
        let key = Key { dir: id, name };
        self.note(&key, NameEvent::Found(Hint::SCANNED), now);
        if self.tell_above(id, now)
            && let Some(mark) = self.dirty.take_named(&key, now)
        {
            self.look_for(mark, now);
        }
    }

    fn open_job(&self, job: &Job) -> Result<Arc<Dir>, Unreached> {
        let Some(key) = &job.at else {
            let root = self.root().ok_or(Unreached::TooLong)?;
            return self.reach(root).map(|(_, dir)| dir);
        };
        let (place, parent) = self.reach(key.dir)?;
        parent.open_dir(&key.name).map(Arc::new).map_err(|error| match error {
            FolderError::Absent(_) | FolderError::NotDirectory(_) => Unreached::Elsewhere,
            error => Unreached::Failed(place, error),
        })
    }

    /// Sets a watch on an open directory and finds its node by the watch descriptor: the kernel
    /// returns the same descriptor for the same inode, whatever path we had for it.
    fn watch(
        &mut self,
        job: &Job,
        dir: &Dir,
        stat: &Stat,
        now: Instant,
    ) -> Option<(DirId, KnownPlace)> {
        let added = self.add_watch(dir, Place::Folder, job.at.as_ref());
        let Some(key) = &job.at else { return Some((self.root()?, KnownPlace::WhereExpected)) };
        let wd = match added {
            Ok(wd) => wd,
            Err(AddError::Limit) => {
                return Some((self.without_watch(key, stat, now), KnownPlace::New));
            }
            Err(AddError::Gone(_)) => return None,
        };
        let owner = self
            .wds
            .owner(wd)
            .filter(|&id| self.tree.get(id).is_some_and(|node| node.ino == stat.ino));
        if let Some(id) = owner {
            if self.tree.is_at(id, key) {
                return Some((id, KnownPlace::WhereExpected));
            }
            self.displace(key, now);
            if !self.tree.relink(id, key.clone()) {
                // The directory would be below itself, so renames were missed.
                self.lost_events();
                return None;
            }
            return Some((id, KnownPlace::Elsewhere));
        }
        let id = self.node_at(key, now, |node_wd| node_wd.is_none());
        self.wds.add(wd, id);
        self.unwatched.remove(&id);
        if let Some(node) = self.tree.get_mut(id) {
            (node.wd, node.ino) = (Some(wd), stat.ino);
        }
        Some((id, KnownPlace::New))
    }

    /// The node at `key` if its watch is suitable, else a new node in its place.
    fn node_at(&mut self, key: &Key, now: Instant, suits: impl Fn(Option<i32>) -> bool) -> DirId {
        match self.tree.child(key.dir, &key.name) {
            Some(id) if self.tree.get(id).is_some_and(|node| suits(node.wd)) => id,
            _ => {
                self.displace(key, now);
                self.tree.link_new(key.clone())
            }
        }
    }

    /// trap T4: continue without a watch; the directory is listed regularly.
    fn without_watch(&mut self, key: &Key, stat: &Stat, now: Instant) -> DirId {
        let id = self.node_at(key, now, |wd| wd.is_none());
        if let Some(node) = self.tree.get_mut(id) {
            node.ino = stat.ino;
        }
        self.unwatched.insert(id);
        id
    }
}

/// The result of entering a directory.
#[derive(Debug)]
enum Entered {
    /// The listing has started.
    Listing(Box<Current>),
    /// Nothing is left to do: the directory is gone, complete, or was reported as unreadable.
    Done,
    /// The directory is not there; the event that explains this may follow.
    NotThere,
}

/// Where the directory was, compared with the expected place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum KnownPlace {
    WhereExpected,
    Elsewhere,
    New,
}
