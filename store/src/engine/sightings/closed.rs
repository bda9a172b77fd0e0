//! Deals with directories and files whose mode shuts out their own owner. They are called *closed* here.
//!
//! The owner of a directory may remove their own right to write to it (mode 0555), as package caches and releases do.
//! On the node where that was done, nothing needs to be written there any more. On the others this daemon has to place
//! files in it, and the mode binds the daemon too unless it is root. So the directory is *opened*, which means made
//! writable for its owner, while a file is placed in it. That temporary mode must never be replicated.

use pickbox_fs::{FolderError, Found};
use pickbox_types::name::Name;
use pickbox_types::record::{Attributes, Body, FileId};
use pickbox_types::stat::{Kind, Stat};
use pickbox_types::time::Time;

use crate::engine::fatal::Fatal;
use crate::engine::inbound::wait_reason::{Placing, WaitReason};
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed, Seen};

/// What the owner of a directory needs to change what is in it.
const OWNER_CHANGES: u16 = 0o300;
/// The right of the owner of a file to read it.
const OWNER_READS: u16 = 0o400;

impl Engine {
    /// Tries again to place a file for which permission was denied, with the directories involved open meanwhile. Any
    /// other reason to wait is returned as it is.
    pub(in crate::engine) fn place_in_closed(
        &mut self,
        id: FileId,
        refused: WaitReason,
    ) -> Placing<()> {
        // Only "permission denied" can come from a directory's mode. For any other error, opening it would not help.
        let is_refused = matches!(
            &refused,
            WaitReason::Blocked(FolderError::Blocked { errno: rustix::io::Errno::ACCESS, .. })
        );
        if !is_refused {
            return Err(refused.into());
        }
        let mut opened = Vec::new();
        for dir in self.directories_of(id)? {
            if let Some(closed) = self.open_directory(dir)? {
                opened.push((dir, closed));
            }
        }
        // No mode of ours was the obstacle, so a second try would fail too.
        if opened.is_empty() {
            return Err(refused.into());
        }
        // The directories are closed again also if placing fails.
        let placed = self.place_file(id);
        for (dir, closed) in opened {
            self.close_directory(dir, &closed)?;
        }
        placed
    }

    /// The directory of a file here, its directory in the log, and the file itself: moving a directory changes its
    /// `..`.
    fn directories_of(&self, id: FileId) -> Result<Vec<LocalId>, Fatal> {
        let here = self.row_of(id)?;
        let there = match self.index.record(id)? {
            Some(record) => self.row_of(record.parent)?,
            None => None,
        };
        let from = match here {
            Some(here) => self.row(here)?.map(|row| row.parent),
            None => None,
        };
        let mut all: Vec<_> = [from, there, here].into_iter().flatten().collect();
        all.dedup();
        Ok(all)
    }

    /// Lets the owner of a directory change its entries. Returns its former state if it was closed.
    fn open_directory(&mut self, id: LocalId) -> Result<Option<Seen>, Fatal> {
        let Some(mut row) = self.row(id)? else { return Ok(None) };
        let Some(closed) = row.seen.clone().filter(|seen| seen.stat.kind == Kind::Directory) else {
            return Ok(None);
        };
        let Ok(dir) = self.dir(id) else { return Ok(None) };
        let Ok(mut stat) = dir.stat_self() else { return Ok(None) };
        let mode = stat.mode;
        let open = stat.mode | OWNER_CHANGES;
        // It is open already, so its mode was not the obstacle.
        if mode == open {
            return Ok(None);
        }
        // A user has changed the mode, which is not reported yet. Restoring the row's mode would undo that.
        if mode != closed.stat.mode {
            return Ok(None);
        }
        // `placed_with` notes the former mode in `unsupported`, which has the attributes that the row stands for
        // although the disk shows others. If this process ends before the directory is closed again, the open mode is
        // not taken for an edit.
        stat.mode = open;
        row.seen =
            Some(closed.clone().with_stat(stat).placed_with(&closed.attributes(), &closed.xattrs));
        self.set_row(id, Some(&row))?;
        // A crash must find this row, so it is in the journal before the mode changes.
        self.flush_journal()?;
        if dir.set_own_mode(open).is_ok() {
            return Ok(Some(closed));
        }
        // The daemon may not change the mode, so the row must not claim that it did.
        row.seen = Some(closed);
        self.set_row(id, Some(&row))?;
        Ok(None)
    }

    /// Gives a directory its former mode again, unless its wanted mode changed meanwhile.
    fn close_directory(&mut self, id: LocalId, closed: &Seen) -> Result<(), Fatal> {
        let (Some(mut row), Ok(dir)) = (self.row(id)?, self.dir(id)) else { return Ok(()) };
        let Some(seen) = row.seen.take() else { return Ok(()) };
        // The placing has set a new mode from the log on this very directory, so it is not open any more. The former
        // one would undo that.
        if seen.attributes().mode != closed.attributes().mode {
            return Ok(());
        }
        match dir.set_own_mode(closed.stat.mode) {
            Ok(stat) => {
                // The note of the open mode has to go, or a user's later `chmod` to that mode would not be sent.
                row.seen =
                    Some(Seen { unsupported: closed.unsupported.clone(), ..seen.with_stat(stat) });
                self.set_row(id, Some(&row))
            }
            Err(error) => {
                log::warn!("event=mode_not_set error=\"{error}\"");
                Ok(())
            }
        }
    }

    /// Takes in that the watcher could not read a file, perhaps because its owner closed it. Its content is unknown,
    /// but the new mode is replicated, so that the other nodes close their copies.
    pub(in crate::engine) fn closed_to_this_daemon(
        &mut self,
        parent: LocalId,
        name: &Name,
    ) -> Result<(), Fatal> {
        let Some((id, mut row)) = self.row_at(parent, name)? else { return Ok(()) };
        let now = self.look(parent, name);
        // Without a version in the log there is no content to go with the new mode, and no copy to close.
        let (Some(seen), Some(base)) = (&row.seen, &row.base) else { return Ok(()) };
        let body = &base.view.body;
        let Body::File { size, .. } = *body else { return Ok(()) };
        // Another size shows that it lacks the log's content, even though it cannot be read.
        let is_closed = now.is_surely(|now| now.mode & OWNER_READS == 0 && now.size == size);
        if self.lifecycle.suspects.contains(&base.id) && !is_closed {
            // A power outage may have damaged it, so it is queued as not placed, and no `wait` succeeds until a read
            // does. If its own mode forbids that, none ever will, and its size has to do.
            self.inbound.unplaced.insert(base.id);
            return Ok(());
        }
        let Found::Present(now) = now else { return Ok(()) };
        // The row gets the log's content below without a read. A directory or link has no such content, and another
        // inode is another file, which may have any bytes.
        if now.kind != Kind::File || !seen.stat.same_inode(&now) {
            return Ok(());
        }
        // Only permissions count as changed. The change time of zero makes the next successful look read the file. Size
        // and modification time stay those of the base, or a time would be sent for bytes that nobody has read. So an
        // edit that the file may hold is not sent until it can be read again.
        let mtime = base.view.attributes.mtime;
        let ctime = Time::default();
        let stat = Stat { size, mtime, ctime, ..now };
        // With an access list, the mode alone does not say what the owning group may do. If the list cannot be read,
        // nothing is sent, since the mode could give that group more rights on the other hosts.
        let Ok(read) = self.read_attributes(parent, name, &now, Some(seen)) else {
            return Ok(());
        };
        let closed = self.seen(stat, Some(body.clone()), Some(seen)).with(Some(read.attached));
        if *seen != closed {
            row.seen = Some(closed);
            self.set_row(id, Some(&row))?;
            self.settle(id)?;
        }
        Ok(())
    }

    /// Narrows the mode of a directory that a user made here and that is merged with one of the log at the same path.
    /// Only the rights that both have remain, so the merge shows neither's files to more users.
    pub(in crate::engine) fn close_as_joined(
        &mut self,
        id: LocalId,
        row: &mut Placed,
        agreed: &Attributes,
    ) {
        let Some(seen) = &mut row.seen else { return };
        let joined = seen.attributes().joined_to(agreed).mode;
        if joined == seen.attributes().mode {
            return;
        }
        // If it is gone by now, the watcher will report it.
        let Ok(dir) = self.dir(id) else { return };
        match dir.set_own_mode(joined) {
            Ok(stat) => *seen = seen.clone().with_stat(stat),
            // It belongs to another user. The merge goes on, and the directory keeps its wider mode.
            Err(error) => log::warn!("event=mode_not_set error=\"{error}\""),
        }
    }

    /// Closes directories that a former run left open when it was killed. `noted` are the rows in that run's journal.
    pub(in crate::engine) fn close_left_open(&mut self, noted: &[LocalId]) -> Result<(), Fatal> {
        for id in noted {
            let Some(seen) = self.row(*id)?.and_then(|row| row.seen) else { continue };
            // The mode that the disk had, and the mode that the row stands for.
            let shown = seen.stat.mode;
            let wanted = seen.attributes().mode;
            // This recognizes the row that `open_directory` writes, which opens only directories.
            let is_left_open = seen.stat.kind == Kind::Directory
                // The row notes attributes that the disk does not show. This is only a shortcut: without such a note
                // the two modes are equal, and the next two tests cannot both hold.
                && !seen.is_whole()
                // A mode that lets the owner change entries was never opened, so there is nothing to restore.
                && wanted & OWNER_CHANGES != OWNER_CHANGES
                // Opening adds just these bits. Any other difference is a mode that the disk did not store when the
                // directory was placed, and is not ours to undo.
                && shown & 0o700 == (wanted | OWNER_CHANGES) & 0o700;
            if !is_left_open {
                continue;
            }
            let Ok(dir) = self.dir(*id) else { continue };
            // Any other mode is a user's edit, or shows that the directory was closed in time. Only the owner's bits
            // were opened, so only they are restored.
            if dir.stat_self().is_ok_and(|now| now.mode == shown)
                && let Ok(stat) = dir.set_own_mode((shown & !0o700) | (wanted & 0o700))
                && let Some(mut row) = self.row(*id)?
            {
                let wanted = seen.attributes();
                let xattrs = seen.xattrs.clone();
                let closed = Seen { unsupported: None, ..seen.with_stat(stat) };
                row.seen = Some(closed.placed_with(&wanted, &xattrs));
                self.set_row(*id, Some(&row))?;
            }
        }
        Ok(())
    }
}
