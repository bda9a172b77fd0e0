//! Operations on names, as mkdir(2), link(2), rename(2) and similar calls do them.

use std::collections::BTreeMap;
use std::sync::Arc;

use rustix::io::Errno;

use super::events::Mask;
use super::volume::{Data, DirEntry, Id, InodeContent, Link, Result, Volume};
use crate::Kind;

/// How an entry is renamed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RenameKind {
    /// Replaces an existing entry.
    Replace,
    NoReplace,
    Exchange,
}

/// A name in a directory.
#[derive(Clone, Copy, Debug)]
pub(super) struct NamePosition<'n> {
    pub(super) dir: Id,
    pub(super) name: &'n [u8],
}

impl Volume {
    pub(super) fn is_there(&self, dir: Id) -> Result<()> {
        if self.inode(dir)?.nlink == 0 { Err(Errno::NOENT) } else { Ok(()) }
    }

    /// Creates an entry at a free name.
    pub(super) fn make(
        &mut self,
        at: NamePosition<'_>,
        content: InodeContent,
        mode: u16,
    ) -> Result<DirEntry> {
        match self.entry(at.dir, at.name) {
            Ok(_) => return Err(Errno::EXIST),
            Err(Errno::NOENT) => self.is_there(at.dir)?,
            Err(other) => return Err(other),
        }
        if self.free_bytes() == 0 {
            return Err(Errno::NOSPC);
        }
        let is_dir = matches!(content, InodeContent::Directory { .. });
        let mut inode = self.new_inode(content, mode, self.free_number());
        self.births.insert(inode.number, inode.btime);
        inode.nlink = if is_dir { 2 } else { 1 };
        inode.inherit_lists(self.inode(at.dir)?);
        let (id, link) = (Id(self.next()), Link(self.next()));
        if matches!(inode.content, InodeContent::File) {
            self.data.insert(id, Data::default());
        }
        self.inodes.insert(id, Arc::new(inode));
        self.insert(at, DirEntry { id, link })?;
        self.changed();
        self.send_event(link, id, Mask::CREATE);
        Ok(DirEntry { id, link })
    }

    pub(super) fn make_dir(&mut self, at: NamePosition<'_>, mode: u16) -> Result<DirEntry> {
        self.make(at, InodeContent::Directory { entries: BTreeMap::new(), parent: at.dir }, mode)
    }

    /// Adds a name to an inode.
    pub(super) fn link(&mut self, id: Id, at: NamePosition<'_>) -> Result<()> {
        if self.inode(id)?.kind() == Kind::Directory {
            return Err(Errno::PERM);
        }
        match self.entry(at.dir, at.name) {
            Ok(_) => return Err(Errno::EXIST),
            Err(Errno::NOENT) => self.is_there(at.dir)?,
            Err(other) => return Err(other),
        }
        let (link, now) = (Link(self.next()), self.now());
        let inode = self.inode_mut(id)?;
        (inode.nlink, inode.ctime) = (inode.nlink + 1, now);
        self.insert(at, DirEntry { id, link })?;
        self.changed();
        self.send_event(link, id, Mask::CREATE);
        Ok(())
    }

    /// Inserts an entry into a directory, with timestamps and link counts.
    fn insert(&mut self, at: NamePosition<'_>, entry: DirEntry) -> Result<()> {
        self.entries_mut(at.dir)?.insert(at.name.to_vec(), entry);
        self.links.insert(entry.link, (at.dir, at.name.to_vec()));
        if let InodeContent::Directory { parent, .. } = &mut self.inode_mut(entry.id)?.content {
            *parent = at.dir;
            self.inode_mut(at.dir)?.nlink += 1;
        }
        self.touch(at.dir)
    }

    fn remove_entry(&mut self, at: NamePosition<'_>) -> Result<DirEntry> {
        let entry = self.entries_mut(at.dir)?.remove(at.name).ok_or(Errno::NOENT)?;
        if self.inode(entry.id)?.kind() == Kind::Directory {
            let dir = self.inode_mut(at.dir)?;
            dir.nlink = dir.nlink.saturating_sub(1);
        }
        self.touch(at.dir)?;
        Ok(entry)
    }

    fn touch(&mut self, dir: Id) -> Result<()> {
        let now = self.now();
        let inode = self.inode_mut(dir)?;
        (inode.mtime, inode.ctime) = (now, now);
        Ok(())
    }

    /// Deletes an entry that is not a directory.
    pub(super) fn unlink(&mut self, at: NamePosition<'_>) -> Result<()> {
        let entry = self.entry(at.dir, at.name)?;
        if self.inode(entry.id)?.kind() == Kind::Directory {
            return Err(Errno::ISDIR);
        }
        self.remove_entry(at)?;
        self.drop_link(entry)?;
        self.changed();
        self.queues.push(at.dir, at.name, Mask::DELETE, 0, false);
        self.free_unused(entry.id);
        Ok(())
    }

    pub(super) fn remove_dir(&mut self, at: NamePosition<'_>) -> Result<()> {
        let entry = self.entry(at.dir, at.name)?;
        if !self.entries(entry.id)?.is_empty() {
            return Err(Errno::NOTEMPTY);
        }
        self.remove_entry(at)?;
        self.drop_link(entry)?;
        self.changed();
        self.queues.push(at.dir, at.name, Mask::DELETE, 0, true);
        self.free_unused(entry.id);
        Ok(())
    }

    /// Removes one name of an inode; a directory has no other.
    fn drop_link(&mut self, entry: DirEntry) -> Result<()> {
        let now = self.now();
        self.links.remove(&entry.link);
        let inode = self.inode_mut(entry.id)?;
        let is_dir = inode.kind() == Kind::Directory;
        inode.nlink = if is_dir { 0 } else { inode.nlink.saturating_sub(1) };
        inode.ctime = now;
        Ok(())
    }

    /// Whether `dir` is `top` or lies below it.
    pub(super) fn is_within(&self, mut dir: Id, top: Id) -> bool {
        loop {
            if dir == top {
                return true;
            }
            match self.inode(dir).map(|inode| &inode.content) {
                Ok(InodeContent::Directory { parent, .. }) if *parent != dir => dir = *parent,
                _ => return false,
            }
        }
    }

    pub(super) fn rename(
        &mut self,
        from: NamePosition<'_>,
        to: NamePosition<'_>,
        how: RenameKind,
    ) -> Result<()> {
        let moved = self.entry(from.dir, from.name)?;
        let there = match self.entry(to.dir, to.name) {
            Ok(there) => Some(there),
            Err(Errno::NOENT) => None,
            Err(other) => return Err(other),
        };
        self.is_there(to.dir)?;
        let is_dir =
            |volume: &Self, id| volume.inode(id).is_ok_and(|it| it.kind() == Kind::Directory);
        match (how, there) {
            (RenameKind::NoReplace, Some(_)) => return Err(Errno::EXIST),
            (RenameKind::Exchange, None) => return Err(Errno::NOENT),
            _ => {}
        }
        if is_dir(self, moved.id) && self.is_within(to.dir, moved.id) {
            return Err(Errno::INVAL);
        }
        if let (RenameKind::Exchange, Some(there)) = (how, there) {
            if is_dir(self, there.id) && self.is_within(from.dir, there.id) {
                return Err(Errno::INVAL);
            }
            return self.exchange(from, moved, to, there);
        }
        if let Some(there) = there {
            // Both are names of the same inode, so nothing happens (rename(2)).
            if there.id == moved.id {
                return Ok(());
            }
            match (is_dir(self, moved.id), is_dir(self, there.id)) {
                (true, false) => return Err(Errno::NOTDIR),
                (false, true) => return Err(Errno::ISDIR),
                (true, true) if !self.entries(there.id)?.is_empty() => return Err(Errno::NOTEMPTY),
                _ => {}
            }
            self.remove_entry(to)?;
            self.drop_link(there)?;
        }
        self.remove_entry(from)?;
        self.insert(to, moved)?;
        self.moved(moved.id)?;
        self.changed();
        self.send_move_events(from, to, moved.id);
        if let Some(there) = there {
            self.free_unused(there.id);
        }
        Ok(())
    }

    fn exchange(
        &mut self,
        from: NamePosition<'_>,
        one: DirEntry,
        to: NamePosition<'_>,
        other: DirEntry,
    ) -> Result<()> {
        if one.id == other.id {
            return Ok(());
        }
        self.remove_entry(from)?;
        self.remove_entry(to)?;
        self.insert(to, one)?;
        self.insert(from, other)?;
        self.moved(one.id)?;
        self.moved(other.id)?;
        self.changed();
        self.send_move_events(from, to, one.id);
        self.send_move_events(to, from, other.id);
        Ok(())
    }

    fn moved(&mut self, id: Id) -> Result<()> {
        let now = self.now();
        self.inode_mut(id)?.ctime = now;
        Ok(())
    }

    fn send_move_events(&mut self, from: NamePosition<'_>, to: NamePosition<'_>, id: Id) {
        let is_dir = self.inode(id).is_ok_and(|inode| inode.kind() == Kind::Directory);
        let cookie = self.queues.next_cookie();
        self.queues.push(from.dir, from.name, Mask::MOVED_FROM, cookie, is_dir);
        self.queues.push(to.dir, to.name, Mask::MOVED_TO, cookie, is_dir);
        self.queues.push_self(id, Mask::MOVE_SELF);
    }
}
