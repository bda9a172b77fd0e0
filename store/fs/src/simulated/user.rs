//! What users and their programs do on a simulated volume: by paths from its root, and through open
//! descriptors.

use rustix::io::Errno;

use super::events::Mask;
use super::names::{NamePosition, RenameKind};
use super::volume::{DirEntry, InodeContent, Result};
use super::{FileSystem, Link, Volume};
use crate::{Kind, Stat};
use pickbox_types::time::Time;

/// A file that a program has open for writing, or mapped.
#[derive(Debug)]
pub struct Open {
    fs: FileSystem,
    at: DirEntry,
    boot: u64,
}

impl Drop for Open {
    fn drop(&mut self) {
        let mut volume = self.fs.volume();
        if volume.boot == self.boot {
            // The kernel reports the close when no descriptor or mapping is left.
            volume.send_event(self.at.link, self.at.id, Mask::CLOSE_WRITE);
            volume.closed(self.at.id, true);
        }
    }
}

impl Open {
    /// Writes from an offset.
    ///
    /// # Errors
    /// `NOSPC`; `IO` after a power cut.
    pub fn write_at(&self, bytes: &[u8], offset: u64) -> Result<()> {
        self.store(bytes, offset)?;
        self.fs.volume().send_event(self.at.link, self.at.id, Mask::MODIFY);
        Ok(())
    }

    /// Writes at the end.
    ///
    /// # Errors
    /// As [`Self::write_at`].
    pub fn append(&self, bytes: &[u8]) -> Result<()> {
        let size = self.stat()?.size;
        self.write_at(bytes, size)
    }

    /// Writes through a mapping, without an event.
    ///
    /// # Errors
    /// As [`Self::write_at`].
    pub fn store(&self, bytes: &[u8], offset: u64) -> Result<()> {
        let mut volume = self.fs.volume();
        if volume.boot != self.boot {
            return Err(Errno::IO);
        }
        volume.tick();
        volume.note_edit(self.at.id);
        volume.store(self.at.id, bytes, offset)
    }

    /// Writes through a mapping to a page that it has written before. The times change only if the file was synced
    /// meanwhile: until then the page stays writable, and the kernel does not notice the write.
    ///
    /// # Errors
    /// As [`Self::write_at`]; `FAULT` beyond the end of the file.
    pub fn store_again(&self, bytes: &[u8], offset: u64) -> Result<()> {
        self.stat()?;
        let is_dirty = self.fs.volume().data.get(&self.at.id).is_some_and(|it| it.edited.is_some());
        self.land(bytes, offset)?;
        if is_dirty { Ok(()) } else { self.store(bytes, offset) }
    }

    /// Submits a direct write, as `io_submit(2)` does. The times change, without an event and without any byte.
    ///
    /// # Errors
    /// As [`Self::write_at`].
    pub fn submit(&self) -> Result<()> {
        self.store(&[], 0)
    }

    /// A submitted write lands, which changes no time and raises no event.
    ///
    /// # Errors
    /// As [`Self::write_at`]; `FAULT` beyond the end of the file.
    pub fn land(&self, bytes: &[u8], offset: u64) -> Result<()> {
        self.stat()?;
        let from = usize::try_from(offset).map_err(|_| Errno::FAULT)?;
        let mut volume = self.fs.volume();
        let data = volume.data.get_mut(&self.at.id).ok_or(Errno::IO)?;
        let page = data.now.get_mut(from..from.saturating_add(bytes.len())).ok_or(Errno::FAULT)?;
        page.copy_from_slice(bytes);
        Ok(())
    }

    /// Makes its bytes durable. Its times may still be lost.
    ///
    /// # Errors
    /// `IO` after a power cut.
    pub fn sync_data(&self) -> Result<()> {
        self.stat()?;
        self.fs.volume().sync_data(self.at.id);
        Ok(())
    }

    /// Sets its size.
    ///
    /// # Errors
    /// As [`Self::write_at`].
    pub fn truncate(&self, len: usize) -> Result<()> {
        let mut volume = self.fs.volume();
        if volume.boot != self.boot {
            return Err(Errno::IO);
        }
        volume.tick();
        volume.resize(self.at.id, len)?;
        volume.send_event(self.at.link, self.at.id, Mask::MODIFY);
        Ok(())
    }

    /// All of its bytes.
    ///
    /// # Errors
    /// `IO` after a power cut.
    pub fn read(&self) -> Result<Vec<u8>> {
        let volume = self.fs.volume();
        let data = volume.data.get(&self.at.id).filter(|_| volume.boot == self.boot);
        data.map(|data| data.now.clone()).ok_or(Errno::IO)
    }

    /// Looks at it.
    ///
    /// # Errors
    /// `IO` after a power cut.
    pub fn stat(&self) -> Result<Stat> {
        let volume = self.fs.volume();
        if volume.boot == self.boot { volume.stat(self.at.id) } else { Err(Errno::IO) }
    }
}

impl Volume {
    /// The directory and the last name of a path.
    fn split<'p>(&self, path: &'p str) -> Result<NamePosition<'p>> {
        let (dir, name) = path.rsplit_once('/').unwrap_or(("", path));
        if name.is_empty() {
            return Err(Errno::EXIST);
        }
        let dir = self.walk(Self::ROOT, dir.as_bytes())?.id;
        self.entries(dir)?;
        Ok(NamePosition { dir, name: name.as_bytes() })
    }

    fn found(&self, path: &str) -> Result<DirEntry> {
        let at = self.split(path)?;
        self.entry(at.dir, at.name)
    }

    /// The path of an entry in a directory, for messages.
    pub(super) fn name_of(&self, at: DirEntry, name: &[u8]) -> String {
        let mut path = String::from_utf8_lossy(name).into_owned();
        let mut id = at.id;
        if !matches!(self.inode(id).map(super::volume::Inode::kind), Ok(Kind::Directory)) {
            let Some((dir, name)) = self.links.get(&at.link) else { return path };
            (id, path) = (*dir, String::from_utf8_lossy(name).into_owned());
        }
        while id != Self::ROOT {
            let Ok(InodeContent::Directory { parent, .. }) =
                self.inode(id).map(|inode| &inode.content)
            else {
                break;
            };
            let entries = self.entries(*parent).ok();
            let own = entries.and_then(|all| all.iter().find(|(_, entry)| entry.id == id));
            let Some((own, _)) = own else { return path };
            path = format!("{}/{path}", String::from_utf8_lossy(own));
            id = *parent;
        }
        path
    }
}

/// Actions of users. Symlinks on the way are not followed; every call can fail as on Linux.
impl FileSystem {
    fn user(&self) -> std::sync::MutexGuard<'_, Volume> {
        let mut volume = self.volume();
        volume.tick();
        volume
    }

    /// Opens a file for writing without truncating it; creates it if necessary.
    ///
    /// # Errors
    /// As open(2).
    pub fn open(&self, path: &str) -> Result<Open> {
        let mut volume = self.user();
        let at = volume.split(path)?;
        let entry = match volume.entry(at.dir, at.name) {
            Err(Errno::NOENT) => volume.make(at, InodeContent::File, 0o644)?,
            other => other?,
        };
        match volume.inode(entry.id)?.kind() {
            Kind::File => {}
            Kind::Directory => return Err(Errno::ISDIR),
            Kind::Symlink => return Err(Errno::LOOP),
            Kind::Special => return Err(Errno::NXIO),
        }
        volume.opened(entry.id, true);
        let boot = volume.boot;
        drop(volume);
        Ok(Open { fs: self.clone(), at: entry, boot })
    }

    /// Writes a whole file in place: open, truncate, write, close.
    ///
    /// # Errors
    /// As open(2) and write(2).
    pub fn write(&self, path: &str, bytes: &[u8]) -> Result<()> {
        let file = self.open(path)?;
        if file.stat()?.size > 0 {
            file.truncate(0)?;
        }
        file.write_at(bytes, 0)
    }

    /// The bytes of a file.
    ///
    /// # Errors
    /// As open(2).
    pub fn read(&self, path: &str) -> Result<Vec<u8>> {
        let volume = self.volume();
        let id = volume.found(path)?.id;
        volume.data.get(&id).map(|data| data.now.clone()).ok_or(Errno::ISDIR)
    }

    /// The target of a symlink.
    ///
    /// # Errors
    /// As readlink(2).
    pub fn read_link(&self, path: &str) -> Result<Vec<u8>> {
        let volume = self.volume();
        match &volume.inode(volume.found(path)?.id)?.content {
            InodeContent::Symlink(target) => Ok(target.clone()),
            _ => Err(Errno::INVAL),
        }
    }

    /// As `lstat(2)`.
    ///
    /// # Errors
    /// As lstat(2).
    pub fn stat(&self, path: &str) -> Result<Stat> {
        let volume = self.volume();
        volume.stat(volume.found(path)?.id)
    }

    /// The names in a directory, in order.
    ///
    /// # Errors
    /// As opendir(3).
    pub fn names(&self, path: &str) -> Result<Vec<String>> {
        let volume = self.volume();
        let dir = volume.walk(Volume::ROOT, path.as_bytes())?.id;
        let names = volume.entries(dir)?.keys();
        Ok(names.map(|name| String::from_utf8_lossy(name).into_owned()).collect())
    }

    /// As mkdir(2).
    ///
    /// # Errors
    /// As mkdir(2).
    pub fn make_dir(&self, path: &str) -> Result<()> {
        let mut volume = self.user();
        let at = volume.split(path)?;
        volume.make_dir(at, 0o755).map(|_| ())
    }

    /// As rmdir(2).
    ///
    /// # Errors
    /// As rmdir(2).
    pub fn remove_dir(&self, path: &str) -> Result<()> {
        let mut volume = self.user();
        let at = volume.split(path)?;
        volume.remove_dir(at)
    }

    /// As unlink(2).
    ///
    /// # Errors
    /// As unlink(2).
    pub fn unlink(&self, path: &str) -> Result<()> {
        let mut volume = self.user();
        let at = volume.split(path)?;
        volume.unlink(at)
    }

    /// As rename(2), which replaces an existing entry.
    ///
    /// # Errors
    /// As rename(2).
    pub fn rename(&self, from: &str, to: &str) -> Result<()> {
        let mut volume = self.user();
        let (from, to) = (volume.split(from)?, volume.split(to)?);
        volume.rename(from, to, RenameKind::Replace)
    }

    /// As renameat2(2) with `RENAME_EXCHANGE`.
    ///
    /// # Errors
    /// As renameat2(2).
    pub fn exchange(&self, one: &str, other: &str) -> Result<()> {
        let mut volume = self.user();
        let (one, other) = (volume.split(one)?, volume.split(other)?);
        volume.rename(one, other, RenameKind::Exchange)
    }

    /// As link(2).
    ///
    /// # Errors
    /// As link(2).
    pub fn hard_link(&self, from: &str, to: &str) -> Result<()> {
        let mut volume = self.user();
        let id = volume.found(from)?.id;
        let at = volume.split(to)?;
        volume.link(id, at)
    }

    /// As symlink(2).
    ///
    /// # Errors
    /// As symlink(2).
    pub fn symlink(&self, target: &str, path: &str) -> Result<()> {
        let mut volume = self.user();
        let at = volume.split(path)?;
        volume.make(at, InodeContent::Symlink(target.as_bytes().to_vec()), 0o777).map(|_| ())
    }

    /// As mkfifo(3).
    ///
    /// # Errors
    /// As mkfifo(3).
    pub fn make_pipe(&self, path: &str) -> Result<()> {
        let mut volume = self.user();
        let at = volume.split(path)?;
        volume.make(at, InodeContent::Special, 0o644).map(|_| ())
    }

    /// As chmod(2); no link is followed.
    ///
    /// # Errors
    /// As chmod(2).
    pub fn set_mode(&self, path: &str, mode: u16) -> Result<()> {
        let mut volume = self.user();
        let DirEntry { id, link } = volume.found(path)?;
        if volume.inode(id)?.kind() == Kind::Symlink {
            return Err(Errno::LOOP);
        }
        volume.change_inode(id, link, |inode| inode.set_mode(mode))
    }

    /// As lchown(2), for the user only. The daemon's is 0.
    ///
    /// # Errors
    /// As lchown(2).
    pub fn set_owner(&self, path: &str, uid: u32) -> Result<()> {
        let mut volume = self.user();
        let DirEntry { id, link } = volume.found(path)?;
        volume.change_inode(id, link, |inode| inode.uid = uid)
    }

    /// As lchown(2), for the group only.
    ///
    /// # Errors
    /// As lchown(2).
    pub fn set_group(&self, path: &str, gid: u32) -> Result<()> {
        let mut volume = self.user();
        let DirEntry { id, link } = volume.found(path)?;
        volume.change_inode(id, link, |inode| inode.gid = gid)
    }

    /// As lsetxattr(2).
    ///
    /// # Errors
    /// As lsetxattr(2).
    pub fn set_attribute(&self, path: &str, name: &str, value: &[u8]) -> Result<()> {
        let mut volume = self.user();
        let DirEntry { id, link } = volume.found(path)?;
        volume.inode(id)?.check_attribute(name.as_bytes())?;
        volume.change_inode(id, link, |inode| inode.set_attribute(name.as_bytes(), value))
    }

    /// As lremovexattr(2).
    ///
    /// # Errors
    /// As lremovexattr(2).
    pub fn remove_attribute(&self, path: &str, name: &str) -> Result<()> {
        let mut volume = self.user();
        let DirEntry { id, link } = volume.found(path)?;
        if !volume.inode(id)?.attributes.contains_key(name.as_bytes()) {
            return Err(Errno::NODATA);
        }
        volume.change_inode(id, link, |inode| {
            inode.attributes.remove(name.as_bytes());
        })
    }

    /// The extended attributes, by name.
    ///
    /// # Errors
    /// As llistxattr(2).
    pub fn attributes(&self, path: &str) -> Result<Vec<(String, Vec<u8>)>> {
        let volume = self.volume();
        let all = &volume.inode(volume.found(path)?.id)?.attributes;
        let in_text = |name: &Vec<u8>| String::from_utf8_lossy(name).into_owned();
        Ok(all.iter().map(|(name, value)| (in_text(name), value.clone())).collect())
    }

    /// As utimensat(2), without following a symlink.
    ///
    /// # Errors
    /// As utimensat(2).
    pub fn set_mtime(&self, path: &str, mtime: Time) -> Result<()> {
        let mut volume = self.user();
        let DirEntry { id, link } = volume.found(path)?;
        volume.change_inode(id, link, |inode| inode.mtime = mtime)
    }

    /// Whether a file has another name or an open descriptor for writing.
    #[must_use]
    pub fn is_open(&self, path: &str) -> bool {
        let volume = self.volume();
        volume.found(path).is_ok_and(|entry| volume.has_writers(entry.id) && entry.link != Link(0))
    }
}
