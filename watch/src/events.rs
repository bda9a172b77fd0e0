//! Applies inotify events to the marks and the tree.

use std::time::Instant;

use inotify::EventMask;
use pickbox_types::moment_scope::is_marker;
use pickbox_types::observation::{Hint, Place};

use crate::dirty::NameEvent;
use crate::lane::EnterReason;
use crate::moves::Half;
use crate::source::InotifyEvent;
use crate::transient::is_transient;
use crate::tree::{DirId, Key};
use crate::watcher::{WatchError, Watcher};

/// Most reads before other work; this covers more than the default queue of 16384 events.
const READS_MAX: u32 = 64;
/// Events from which on no more are read ahead.
const READ_AHEAD_MAX: usize = 4_096;

/// Whether the kernel's queue is empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Drained {
    /// It was empty a moment ago.
    Empty,
    /// There may be more events.
    More,
}

impl Watcher {
    /// Reads the kernel's queue until it is empty, and only sets marks. Everything written before
    /// this call is marked after it, since the kernel queues an event before the system call
    /// returns.
    pub(crate) fn drain(&mut self, now: Instant) -> Result<Drained, WatchError> {
        self.reached.take();
        for event in std::mem::take(&mut self.read_ahead) {
            self.apply(event, now);
        }
        for _ in 0..READS_MAX {
            match self.source.read() {
                Ok(events) => events.into_iter().for_each(|event| self.apply(event, now)),
                Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {
                    self.note_empty_queue();
                    return Ok(Drained::Empty);
                }
                Err(error) if error.kind() == std::io::ErrorKind::Interrupted => {}
                Err(error) => return Err(WatchError::Io(error)),
            }
        }
        Ok(Drained::More)
    }

    /// Whether this name has had such an event since the last [`Self::drain`], which will apply it.
    pub(crate) fn has_unread(&mut self, key: &Key, mask: EventMask) -> bool {
        while self.read_ahead.len() < READ_AHEAD_MAX
            && let Ok(events) = self.source.read()
        {
            self.read_ahead.extend(events);
        }
        self.read_ahead.iter().any(|event| {
            event.mask.contains(mask)
                && event.name.as_ref() == Some(&key.name)
                && self.wds.owner(event.wd) == Some(key.dir)
        })
    }

    fn apply(&mut self, event: InotifyEvent, now: Instant) {
        if event.mask.contains(EventMask::Q_OVERFLOW) {
            self.wds.overflowed();
            return self.lost_events();
        }
        if event.mask.contains(EventMask::IGNORED) {
            return self.unwatched_by_kernel(event.wd);
        }
        let Some(dir) = self.wds.owner(event.wd) else { return };
        let Some(name) = event.name else { return self.apply_to_self(dir, event.mask) };
        let key = Key { dir, name };
        if self.is_beside(dir) {
            return self.apply_beside(&key, event.mask, now);
        }
        // Editors delete a temporary name at each save.
        if event.mask.contains(EventMask::DELETE)
            && !is_transient(key.name.as_bytes())
            && !self.is_cut(&key)
        {
            self.lone.deleted(&key, now);
        }
        if event.mask.contains(EventMask::ISDIR) {
            self.apply_to_directory(key, event.mask, event.cookie, now);
        } else {
            self.apply_to_file(key, event.mask, event.cookie, now);
        }
    }

    fn is_beside(&self, dir: DirId) -> bool {
        self.roots.iter().any(|root| root.dir == dir && root.place != Place::Folder)
    }

    /// Only the events of a root about itself count: the parent reports those of other directories.
    fn apply_to_self(&mut self, dir: DirId, mask: EventMask) {
        if self.root() != Some(dir) {
            return;
        }
        // It may have been moved back.
        let moved = mask.contains(EventMask::MOVE_SELF) && !self.is_root_here();
        if moved || mask.intersects(EventMask::DELETE_SELF | EventMask::UNMOUNT) {
            self.lose_root();
        }
    }

    fn unwatched_by_kernel(&mut self, wd: i32) {
        let Some(dir) = self.wds.ignored(wd) else { return };
        if self.root() == Some(dir) {
            return self.lose_root();
        }
        if let Some(node) = self.tree.get_mut(dir) {
            node.wd = None;
        }
        // The directory has a name but no watch: it was deleted, or a delete was misread. Check it.
        if let Some(key) = self.tree.key(dir) {
            self.push_fresh(key, EnterReason::Appeared);
        }
    }

    /// In quarantine only markers and late writes matter; names are changed only by the daemon.
    fn apply_beside(&mut self, key: &Key, mask: EventMask, now: Instant) {
        if is_marker(&key.name) {
            if mask.contains(EventMask::MODIFY) {
                self.pass_copy_moment(&key.name, now);
            }
        } else if mask.contains(EventMask::CLOSE_WRITE) {
            self.note(key, NameEvent::Closed, now);
        } else if mask.contains(EventMask::MODIFY) {
            self.note(key, NameEvent::Modified, now);
        }
    }

    fn apply_to_file(&mut self, key: Key, mask: EventMask, cookie: u32, now: Instant) {
        if mask.intersects(EventMask::MOVED_TO | EventMask::DELETE) {
            self.doubt_others(&key);
        }
        if mask.contains(EventMask::DELETE) {
            self.report_if_unseen(&key);
            self.mark_deletion_for_cut(&key, now);
        }
        if mask.contains(EventMask::MOVED_FROM) {
            let hint = self.dirty.hint(&key);
            self.note(&key, NameEvent::Went, now);
            self.keep_half(cookie, key, hint, None, now);
        } else if mask.contains(EventMask::MOVED_TO) {
            let half = self.moves.pair(cookie);
            let may_miss_write = match &half {
                Some(half) => {
                    was_unwatched(half.hint)
                        || self.is_ignored_file(&half.from)
                        || self.is_cut(&half.from)
                }
                // The rename of the name's former file says nothing about this one.
                None => self.dirty.hint(&key).has(Hint::PAIRED),
            };
            self.note(&key, NameEvent::MovedHere(half.as_ref().map(|half| half.hint)), now);
            if may_miss_write {
                self.note(&key, NameEvent::Found(Hint::INCOMPLETE), now);
            }
            if let Some(half) = half {
                self.dirty.pair(&half.from, &key, now);
                self.release_half(&half);
            }
        } else if let Some(what) = plain(mask) {
            self.note(&key, what, now);
        }
    }

    fn apply_to_directory(&mut self, key: Key, mask: EventMask, cookie: u32, now: Instant) {
        let known = self.tree.child(key.dir, &key.name);
        if mask.contains(EventMask::MOVED_FROM) {
            let hint = self.dirty.hint(&key);
            self.note(&key, NameEvent::Went, now);
            self.keep_half(cookie, key, hint, known, now);
        } else if mask.contains(EventMask::MOVED_TO) {
            self.directory_moved_here(key, cookie, now);
        } else if mask.contains(EventMask::DELETE) {
            self.note(&key, NameEvent::Went, now);
            if let Some(id) = known {
                self.forget(id);
            }
        } else if let Some(what) = plain(mask) {
            self.note(&key, what, now);
            if what == NameEvent::Created {
                self.note_unwatched(&key);
                self.dirty.hurry(&key, now);
            }
            let unwatched = known.and_then(|id| self.tree.get(id)?.wd).is_none();
            // This includes a directory that could not be entered before its permissions changed.
            if unwatched || what == NameEvent::Created {
                self.push_fresh(key, EnterReason::Appeared);
            }
        }
    }

    /// Called when a name is deleted or another file takes it. If the file was written under this
    /// name, or under the one before a rename, and never examined, it may have another name here.
    fn doubt_others(&mut self, key: &Key) {
        let hint = self.dirty.hint(key);
        if hint.has(Hint::CREATED.with(Hint::PAIRED)) && hint.has(Hint::WROTE) {
            self.doubted.insert(key.dir);
        }
    }

    fn directory_moved_here(&mut self, key: Key, cookie: u32, now: Instant) {
        let half = self.moves.pair(cookie);
        self.note(&key, NameEvent::MovedHere(half.as_ref().map(|half| half.hint)), now);
        self.dirty.hurry(&key, now);
        let mut why = EnterReason::Appeared;
        if let Some(half) = half {
            self.dirty.pair(&half.from, &key, now);
            // Only if it is still at the old name; otherwise newer information exists.
            let id =
                half.dir.filter(|&id| !self.tree.is_linked(id) || self.tree.is_at(id, &half.from));
            if let Some(id) = id {
                let kept_its_name = self.tree.is_linked(id);
                let old = self.tree.path(id);
                self.displace(&key, now);
                if self.tree.relink(id, key.clone()) && kept_its_name {
                    why = EnterReason::MovedWithin;
                }
                if self.zone_of(&key) != self.zone_of(&half.from) {
                    self.assign_zones();
                }
                if let Some((_, old)) = old
                    && self.old_paths.add(&mut self.tree, old, id, now)
                {
                    self.walks.widen_waiting();
                }
            }
            self.release_half(&half);
        }
        if why == EnterReason::Appeared {
            self.note_unwatched(&key);
        }
        self.push_fresh(key, why);
    }

    fn keep_half(&mut self, cookie: u32, from: Key, hint: Hint, dir: Option<DirId>, now: Instant) {
        self.hold_half(&from, dir);
        if let Some(oldest) = self.moves.keep(Some(cookie), from, hint, dir, now) {
            self.give_up_half(&oldest);
        }
    }

    /// Frees a name for another directory. The former one may be found elsewhere soon.
    pub(crate) fn displace(&mut self, key: &Key, now: Instant) {
        let Some(id) = self.tree.child(key.dir, &key.name) else { return };
        self.hold_half(key, Some(id));
        self.tree.unlink(id);
        let hint = Hint::default();
        if let Some(oldest) = self.moves.keep(None, key.clone(), hint, Some(id), now) {
            self.give_up_half(&oldest);
        }
    }

    fn hold_half(&mut self, from: &Key, dir: Option<DirId>) {
        self.tree.hold(from.dir);
        if let Some(id) = dir {
            self.tree.hold(id);
        }
    }

    fn release_half(&mut self, half: &Half) {
        if let Some(id) = half.dir {
            self.tree.release(id);
        }
        self.tree.release(half.from.dir);
    }

    /// Removes directories that were moved out of the folder, so that they send no more events.
    /// Waits while new directories are being entered, since the moved ones may be among them.
    pub(crate) fn expire_moves(&mut self, now: Instant) {
        if self.fresh.has_work() {
            return;
        }
        while let Some(half) = self.moves.expired(now) {
            self.give_up_half(&half);
        }
        // A walk that waits may have been requested by an old path.
        if !self.walks.has_waiting() {
            self.old_paths.expire(&mut self.tree, now);
        }
    }

    fn give_up_half(&mut self, half: &Half) {
        if let Some(id) = half.dir
            && (!self.tree.is_linked(id)
                || half.cookie.is_some() && self.tree.is_at(id, &half.from))
        {
            self.forget(id);
        }
        self.release_half(half);
    }

    /// Removes a directory and everything below it. The watches are removed even if the directory
    /// seems deleted: if it still exists outside the folder, it must not send events.
    pub(crate) fn forget(&mut self, top: DirId) {
        for id in self.tree.subtree(top) {
            if let Some(wd) = self.tree.get_mut(id).and_then(|node| node.wd.take()) {
                self.source.remove(wd);
                self.wds.remove(wd);
            }
            self.unwatched.remove(&id);
            self.notices.forget(id);
            self.tree.unlink(id);
        }
    }
}

/// Whether a file with this mark may have been written without an event since it was last reported.
fn was_unwatched(hint: Hint) -> bool {
    hint.has(Hint::FRESH.with(Hint::SCANNED).with(Hint::LINKED).with(Hint::INCOMPLETE))
        || hint.has(Hint::MOVED_HERE) && !hint.has(Hint::PAIRED)
}

/// The meaning of events other than renames.
fn plain(mask: EventMask) -> Option<NameEvent> {
    let meanings = [
        (EventMask::CREATE, NameEvent::Created),
        (EventMask::CLOSE_WRITE, NameEvent::Closed),
        (EventMask::MODIFY, NameEvent::Modified),
        (EventMask::DELETE, NameEvent::Went),
        (EventMask::ATTRIB, NameEvent::Attributes),
    ];
    meanings.into_iter().find(|(bit, _)| mask.contains(*bit)).map(|(_, what)| what)
}
