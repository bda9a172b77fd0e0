//! One node's folder as programs see it: every way to a file's bytes goes through here, so that it
//! is known which bytes were there before, and which calls destroyed them.
//!
//! The daemon moves files while programs work, so a name says nothing about what a call met. What
//! is destroyed is told by the inode: a program that overwrites one reads it first, through the
//! same descriptor; one that takes a name away holds what stood there open, and looks afterwards
//! whether it has lost its last name. Programs of one node do not write to one inode at a time:
//! what came of that would be theirs.

use std::collections::HashSet;
use std::fs::{File, Metadata, OpenOptions};
use std::io::{self, Read, Seek};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Instant;

use pickbox_support::clock;
use rustix::fs::OFlags;

use super::book::{Book, Deed};
use super::content::{Hash, describe, hash, hex};
use crate::cluster::{Daemon, Door};

/// Larger files are left alone.
const BYTES_MAX: u64 = 8 << 20;

/// Inodes that programs of this node write to.
#[derive(Debug, Default)]
pub(super) struct Busy {
    writing: HashSet<u64>,
    /// Those of them that have lost their last name meanwhile, to a program.
    unlinked: HashSet<u64>,
}

/// One node's folder.
#[derive(Debug)]
pub(super) struct Site {
    pub node: usize,
    pub folder: PathBuf,
    /// How its daemon is asked.
    pub door: Door,
    pub book: Arc<Book>,
    /// The program that stores through mappings, if there is a C compiler.
    pub mapper: Option<PathBuf>,
    busy: Mutex<Busy>,
}

/// A file that a program has open for writing. One that gives up lets the kernel close it as it is.
#[derive(Debug)]
pub(super) struct Held<'a> {
    site: &'a Site,
    /// None once it is closed.
    file: Option<File>,
    inode: u64,
    what: &'static str,
    path: PathBuf,
    /// What it holds.
    pub bytes: Vec<u8>,
    opened: Instant,
    /// What it held when it was opened, if it was there.
    before: Option<Hash>,
    is_changed: bool,
}

impl Site {
    pub(super) fn new(
        node: usize,
        daemon: &Daemon,
        book: Arc<Book>,
        mapper: Option<PathBuf>,
    ) -> Self {
        let (folder, door) = (daemon.folder.clone(), daemon.door());
        Self { node, folder, door, book, mapper, busy: Mutex::default() }
    }

    fn busy(&self) -> MutexGuard<'_, Busy> {
        self.busy.lock().expect("no writer panicked")
    }

    /// A path below the folder, in words.
    pub(super) fn told(&self, path: &Path) -> String {
        path.strip_prefix(&self.folder).unwrap_or(path).to_string_lossy().into_owned()
    }

    fn deed(&self, what: &'static str, path: &Path, size: usize, overwrote: Option<Hash>) -> Deed {
        Deed { order: 0, node: self.node, what, path: self.told(path), size, overwrote }
    }

    /// A new file.
    pub(super) fn create(&self, path: &Path, what: &'static str) -> io::Result<Held<'_>> {
        let mut busy = self.busy();
        let mut options = OpenOptions::new();
        let file = options.read(true).write(true).create_new(true).open(path)?;
        let inode = file.metadata()?.ino();
        busy.writing.insert(inode);
        Ok(self.held(file, inode, what, path, Vec::new(), None))
    }

    /// A file that is there, if nobody here writes to it.
    pub(super) fn open(&self, path: &Path, what: &'static str) -> io::Result<Held<'_>> {
        let mut busy = self.busy();
        let mut options = OpenOptions::new();
        let file = options.read(true).write(true).custom_flags(no_follow()).open(path)?;
        let metadata = file.metadata()?;
        // What is written through one of several names is not seen under the others.
        if !is_usable(&metadata) || metadata.nlink() != 1 || !busy.writing.insert(metadata.ino()) {
            return Err(io::ErrorKind::ResourceBusy.into());
        }
        let bytes = read_all(&file)?;
        let before = hash(&bytes);
        self.note_seen(&bytes, path);
        Ok(self.held(file, metadata.ino(), what, path, bytes, Some(before)))
    }

    /// Notes a content that must have been closed by somebody. The programs that work apart keep no book, and a
    /// conflict copy of one of their files comes to the top of the folder if its directory is gone.
    fn note_seen(&self, bytes: &[u8], path: &Path) {
        if !super::check::is_alone(bytes) {
            self.book.seen(self.node, hash(bytes), &self.told(path));
        }
    }

    fn held(
        &self,
        file: File,
        inode: u64,
        what: &'static str,
        path: &Path,
        bytes: Vec<u8>,
        before: Option<Hash>,
    ) -> Held<'_> {
        let (path, opened, file) = (path.to_owned(), clock::now(), Some(file));
        Held { site: self, file, inode, what, path, bytes, opened, before, is_changed: false }
    }

    /// What a file holds, if nobody here writes to it.
    pub(super) fn look(&self, path: &Path) -> io::Result<Vec<u8>> {
        let busy = self.busy();
        let file = OpenOptions::new().read(true).custom_flags(no_follow()).open(path)?;
        let metadata = file.metadata()?;
        if !is_usable(&metadata) || busy.writing.contains(&metadata.ino()) {
            return Err(io::ErrorKind::ResourceBusy.into());
        }
        let bytes = read_all(&file)?;
        self.note_seen(&bytes, path);
        Ok(bytes)
    }

    /// Does what moves names and destroys nothing. Not while another program of this node takes a name
    /// away: that one looks before and after, and would not know what it hit.
    pub(super) fn moving<T>(&self, work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let _busy = self.busy();
        work()
    }

    /// Does what may take away the last name of the file at `path`, and finds out whether it did. `work` gets the
    /// same name in the directory that stands there now: the daemon may move that meanwhile, and even put it back.
    pub(super) fn taking<T>(
        &self,
        path: &Path,
        what: &'static str,
        work: impl FnOnce(&Path) -> io::Result<T>,
    ) -> io::Result<T> {
        let mut busy = self.busy();
        let dir = File::open(path.parent().unwrap_or(path))?;
        let here = format!("/proc/{}/fd/{}", std::process::id(), dir.as_raw_fd());
        let here = Path::new(&here).join(path.file_name().unwrap_or_default());
        let before = OpenOptions::new().read(true).custom_flags(no_follow()).open(&here);
        let before = before.and_then(|file| file.metadata().map(|metadata| (file, metadata)));
        let before = before.ok().filter(|(_, metadata)| metadata.is_file());
        let done = work(&here)?;
        let Some((file, metadata)) = before else {
            // Something else stood there, or nothing; the daemon may have come between.
            self.book.blind(self.node, what, &self.told(path));
            return Ok(done);
        };
        let names = file.metadata()?.nlink();
        if names == 0 {
            if busy.writing.contains(&metadata.ino()) {
                busy.unlinked.insert(metadata.ino());
            }
            let bytes = read_all(&file)?;
            let deed = self.deed(what, path, bytes.len(), None);
            self.book.destroyed(hash(&bytes), deed);
        } else if names == metadata.nlink() {
            self.book.blind(self.node, what, &self.told(path));
        }
        Ok(done)
    }
}

impl Held<'_> {
    /// The bytes that were there are about to be destroyed.
    fn change(&mut self) {
        if !std::mem::replace(&mut self.is_changed, true)
            && let Some(before) = self.before
        {
            let deed = self.site.deed(self.what, &self.path, self.bytes.len(), None);
            self.site.book.destroyed(before, deed);
        }
        self.site.book.was_open(hash(&self.bytes), self.opened);
    }

    pub(super) fn truncate(&mut self, length: usize) -> io::Result<()> {
        self.change();
        self.file()?.set_len(u64::try_from(length).unwrap_or(0))?;
        self.bytes.resize(length, 0);
        Ok(())
    }

    pub(super) fn write_at(&mut self, offset: usize, bytes: &[u8]) -> io::Result<()> {
        self.change();
        let done = self.file()?.write_all_at(bytes, u64::try_from(offset).unwrap_or(0));
        if done.is_ok() {
            self.overlay(offset, bytes);
        } else {
            // Some of them may be there.
            self.bytes = read_all(self.file()?)?;
        }
        done
    }

    fn file(&self) -> io::Result<&File> {
        self.file.as_ref().ok_or_else(|| io::ErrorKind::NotConnected.into())
    }

    fn overlay(&mut self, offset: usize, bytes: &[u8]) {
        let end = offset + bytes.len();
        if self.bytes.len() < end {
            self.bytes.resize(end, 0);
        }
        self.bytes[offset..end].copy_from_slice(bytes);
    }

    pub(super) fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.write_at(self.bytes.len(), bytes)
    }

    /// Stores through a mapping, by a program of its own: this one has no descriptor that could
    /// write while the mapping is there.
    pub(super) fn store(mut self, offset: usize, bytes: &[u8], pause_ms: u64) -> io::Result<()> {
        let Some(mapper) = self.site.mapper.clone() else {
            return self.write_at(offset, bytes).and_then(|()| self.close());
        };
        self.change();
        let same = format!("/proc/{}/fd/{}", std::process::id(), self.file()?.as_raw_fd());
        let reader = File::open(same)?;
        let writer = self.file.replace(reader).ok_or(io::ErrorKind::NotConnected)?;
        let done = super::mapped::store(&mapper, writer, (offset, bytes), pause_ms);
        if done.is_ok() {
            self.overlay(offset, bytes);
        } else {
            self.bytes = read_all(self.file()?)?;
        }
        done.and_then(|()| self.close())
    }

    pub(super) fn close(mut self) -> io::Result<()> {
        self.end()
    }

    fn end(&mut self) -> io::Result<()> {
        let Some(file) = self.file.take() else { return Ok(()) };
        let mut busy = self.site.busy();
        let held = read_all(&file)?;
        let names = file.metadata()?.nlink();
        let (site, content) = (self.site, hash(&self.bytes));
        if held != self.bytes {
            let path = site.told(&self.path);
            let (ours, found) = (describe(&self.bytes), describe(&held));
            site.book.broken(format!(
                "n{} {path}: somebody else wrote to the file that {} had open: {ours} / {found}",
                site.node + 1,
                self.what
            ));
        }
        site.book.was_open(content, self.opened);
        drop(file);
        busy.writing.remove(&self.inode);
        let was_unlinked = busy.unlinked.remove(&self.inode);
        if !self.is_changed && self.before.is_some() {
            return Ok(());
        }
        let deed = site.deed(self.what, &self.path, self.bytes.len(), self.before);
        if names == 0 {
            site.book.destroyed(content, deed.clone());
            if !was_unlinked {
                let path = site.told(&self.path);
                let hex = hex(&content);
                site.book.broken(format!(
                    "n{} {path}: the file that {} had open was unlinked by no program: {hex}",
                    site.node + 1,
                    self.what
                ));
            }
        }
        site.book.closed(content, deed);
        Ok(())
    }
}

impl Drop for Held<'_> {
    fn drop(&mut self) {
        if let Err(error) = self.end() {
            let path = self.site.told(&self.path);
            self.site
                .book
                .broken(format!("n{} {path} cannot be closed: {error}", self.site.node + 1));
        }
    }
}

/// Without `O_NONBLOCK`, as programs do: they wait for the daemon's lease, which takes microseconds.
fn no_follow() -> i32 {
    i32::try_from(OFlags::NOFOLLOW.bits()).expect("a flag")
}

fn is_usable(metadata: &Metadata) -> bool {
    metadata.is_file() && metadata.len() <= BYTES_MAX
}

/// Reads to the end, which moves if another writer truncates the file meanwhile.
fn read_all(mut file: &File) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    file.rewind()?;
    file.read_to_end(&mut bytes)?;
    Ok(bytes)
}
