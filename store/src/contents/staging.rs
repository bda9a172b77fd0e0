//! The worker's files in the staging directory: partial contents, and whole ones under their hash.
//!
//! - `t.ORIGIN.INCARNATION.TICKET`, `t.own.TICKET`, `t.content.SHA256`: partial. `t.draft.N`: written by the engine.
//!   They hold only bytes that another node has or that were never acknowledged, so they are removed at start.
//! - `t.rest.N`: a large partial file that is kept for the next attempt.
//! - `f.SHA256`: bytes that were found under the name of another content, and set aside.
//! - `c.SHA256`: a whole content. If it hashes to its name, it belongs to the daemon. If not, it was exchanged with a
//!   file of the folder, and belongs to the user.

use std::ops::Range;

use pickbox_fs::{Dir, File, FolderError, Holes, free_bytes};
use pickbox_types::content_id::{ContentId, INLINE_BYTES_MAX};
use pickbox_types::name::Name;
use pickbox_types::zones::Zone;
use rustix::io::Errno;

use super::file_hash::{CheckedFile, check_file};
use super::hasher::{Digest, Hasher};
use super::live_file::copy;
use super::machine::{PullFailure, PullKey};
use super::{page_cache, remnants};

/// Bytes that an incoming content must leave free. If it took the last ones, the node would pause because of a file
/// that it cannot place anyway.
pub(crate) const LEFT_BYTES: u64 = 64 * 1024 * 1024;

/// How the names of the engine's drafts begin.
pub(crate) const DRAFT_PREFIX: &[u8] = b"t.draft.";

/// Whether a content may come in.
pub(crate) fn fits(size: u64, free_bytes: u64) -> bool {
    free_bytes.checked_sub(size).is_some_and(|left| left >= LEFT_BYTES)
}

/// The name of a whole content in staging. It is always valid, so this never returns `None`.
#[must_use]
pub fn staged_name(content: ContentId) -> Option<Name> {
    Name::new(format!("c.{content}")).ok()
}

/// A whole content that was found in staging at start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Recovered {
    /// The content in its name.
    pub content: ContentId,
    /// Its size.
    pub size: u64,
    /// Whether its bytes match the name.
    pub integrity: Integrity,
}

/// Whether the bytes of a file match its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Integrity {
    /// They do.
    Intact,
    /// They do not. A power outage damaged the file before it was synced, or it is a user's file that was exchanged into
    /// this place. It is renamed to its own hash, never removed.
    Foreign,
}

/// Cleans up staging before the worker starts. Partial files are removed or set aside. Whole ones are verified, and renamed to
/// `f.SHA256` if they do not match their name, so that they are never placed. All other files are left as they are.
///
/// # Errors
/// When the directory cannot be read or changed.
pub fn recover(dir: &Dir) -> Result<Vec<Recovered>, FolderError> {
    let mut found = Vec::new();
    for listed in dir.list()?.collect::<Vec<_>>() {
        let name = listed?.name;
        if name.as_bytes().starts_with(DRAFT_PREFIX) || name.as_bytes().starts_with(b"t.own.") {
            dir.unlink(&name)?;
        } else if name.as_bytes().starts_with(b"t.") {
            remnants::set_aside(dir, &name)?;
        } else if let Some(content) = parse_staged(&name) {
            let file = dir.open_read(&name)?;
            let CheckedFile { size, mismatch } = check_file(&file, content).map_err(|_| {
                FolderError::Other { path: dir.path().join(&name), errno: Errno::IO }
            })?;
            let integrity = if let Some(actual) = mismatch {
                log::warn!(
                    "a staged file does not match its hash: content={content} found={actual}"
                );
                set_aside(dir, &name, actual)?;
                Integrity::Foreign
            } else {
                Integrity::Intact
            };
            found.push(Recovered { content, size, integrity });
        }
    }
    Ok(found)
}

/// Renames a file that does not match its name to its own hash.
fn set_aside(dir: &Dir, name: &Name, actual: Digest) -> Result<(), FolderError> {
    let aside = Name::new(format!("f.{actual}"));
    let aside = aside.map_err(|_| FolderError::Absent(dir.path().clone()))?;
    match dir.rename_no_replace(name, dir, &aside) {
        // The same bytes are there already.
        Err(FolderError::Exists(_)) => dir.unlink(name),
        other => other,
    }
}

pub(crate) fn parse_staged(name: &Name) -> Option<ContentId> {
    let hex = name.as_bytes().strip_prefix(b"c.")?;
    ContentId::parse_hex(std::str::from_utf8(hex).ok()?)
}

/// The disk space that a partial file gets at its start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reservation {
    /// Its whole length is reserved.
    Whole,
    /// It begins as one hole, if so many bytes are free.
    Sparse(u64),
}

impl Reservation {
    /// For a copy of this file.
    pub(crate) fn like(file: &File) -> Self {
        file.sparse_bytes().map_or(Self::Whole, Self::Sparse)
    }

    /// The bytes that must be free for a content of this size.
    pub(crate) fn bytes(self, size: u64) -> u64 {
        match self {
            Self::Whole => size,
            Self::Sparse(bytes) => bytes,
        }
    }
}

/// A content that is being written.
#[derive(Debug)]
pub(crate) struct Partial {
    name: Name,
    file: File,
    size: u64,
    reservation: Reservation,
    holes: Holes,
    /// Its directory, if the file had bytes before, most of which are right.
    reused_in: Option<Dir>,
    written: u64,
    flushed: u64,
    hasher: Hasher,
}

impl Partial {
    /// Creates the file and reserves its space, if [`LEFT_BYTES`] stay free.
    pub(crate) fn create(dir: &Dir, key: PullKey, size: u64) -> Result<Self, PullFailure> {
        Self::create_with(dir, key, size, Reservation::Whole)
    }

    /// The same for a content that may be sparse.
    pub(crate) fn create_with(
        dir: &Dir,
        key: PullKey,
        size: u64,
        reservation: Reservation,
    ) -> Result<Self, PullFailure> {
        if size > 0 && !fits(reservation.bytes(size), free_bytes(dir).unwrap_or(u64::MAX)) {
            return Err(PullFailure::NoSpace);
        }
        let name = partial_name(key).ok_or(PullFailure::Disk)?;
        let file = match dir.create_new(&name) {
            // Left by an earlier attempt of this run, whose removal failed.
            Err(FolderError::Exists(_)) => {
                dir.unlink(&name).map_err(failure)?;
                dir.create_new(&name)
            }
            other => other,
        };
        let file = file.map_err(failure)?;
        let partial = Self {
            name,
            file,
            size,
            reservation,
            holes: Holes::Pages,
            reused_in: None,
            written: 0,
            flushed: 0,
            hasher: hasher_for(key),
        };
        if size <= INLINE_BYTES_MAX {
            // It is written by one call, which tells as soon whether there is room.
            return Ok(partial);
        }
        partial.reserve().inspect_err(|_| partial.remove(dir))?;
        Ok(partial)
    }

    fn reserve(&self) -> Result<(), PullFailure> {
        match self.reservation {
            Reservation::Whole => self.reserve_range(&(0..self.size)),
            Reservation::Sparse(_) => self.file.resize(self.size).map_err(errno_failure),
        }
    }

    /// Reserves the space of some bytes.
    pub(crate) fn reserve_range(&self, range: &Range<u64>) -> Result<(), PullFailure> {
        let reserved = match self.file.reserve(range.start, range.end - range.start) {
            // A file system that cannot reserve space reports a full disk later.
            Err(Errno::OPNOTSUPP) => self.file.resize(self.size),
            other => other,
        };
        reserved.map_err(errno_failure)
    }

    /// Makes it share the blocks of a file of any size, and keeps its own size. False if the file system cannot.
    pub(crate) fn rebase(&self, basis: &File) -> Result<bool, PullFailure> {
        // ioctl_ficlone(2) takes an unaligned end of the source only as the end of the target.
        self.file.resize(0).map_err(errno_failure)?;
        let is_cloned = self.file.clone_from(basis);
        if is_cloned {
            self.file.resize(self.size).map_err(errno_failure)?;
        } else {
            self.reserve()?;
        }
        Ok(is_cloned)
    }

    pub(crate) fn name(&self) -> &Name {
        &self.name
    }

    /// Takes over a file of this size that has another name in this directory. Its bytes are still to be counted.
    pub(crate) fn take(
        dir: &Dir,
        key: PullKey,
        from: &Name,
        size: u64,
    ) -> Result<Self, PullFailure> {
        let name = partial_name(key).ok_or(PullFailure::Disk)?;
        dir.rename_no_replace(from, dir, &name).map_err(failure)?;
        let file = dir.open_ours(&name).map_err(failure)?;
        let reservation = Reservation::Whole;
        Ok(Self {
            name,
            file,
            size,
            reservation,
            holes: Holes::Pages,
            reused_in: None,
            written: 0,
            flushed: 0,
            hasher: hasher_for(key),
        })
    }

    /// Replaces this empty file with a remnant or spare of any size, and reserves the space that it lacks.
    pub(crate) fn resume(&mut self, dir: &Dir, name: &Name, file: File) -> Result<(), PullFailure> {
        self.remove(dir);
        dir.rename_no_replace(name, dir, &self.name).map_err(failure)?;
        (self.file, self.reused_in) = (file, Some(dir.reopen().map_err(failure)?));
        self.file.resize(self.size).map_err(errno_failure)?;
        self.reserve()
    }

    /// Goes on in a copy, because the content turns out not to begin with the bytes of its spare.
    fn leave_spare(&mut self) -> Result<(), PullFailure> {
        let dir = self.reused_in.as_ref().ok_or(PullFailure::Disk)?;
        let file = dir.create_anew(&self.name).map_err(failure)?;
        copy(&self.file, &file, self.size, self.holes).map_err(|error| io_failure(&error))?;
        self.file = file;
        Ok(())
    }

    /// Bytes written and hashed, from the start.
    pub(crate) fn written(&self) -> u64 {
        self.written
    }

    /// The size of the whole content.
    pub(crate) fn size(&self) -> u64 {
        self.size
    }

    /// Whether it had other bytes before. Then a power outage could leave a mixture that looks like an edit.
    pub(crate) fn is_reused(&self) -> bool {
        self.reused_in.is_some()
    }

    /// Makes it share the blocks of `source`, if the file system can.
    pub(crate) fn clone_from(&self, source: &File) -> bool {
        self.file.clone_from(source)
    }

    /// The file, to read back what was cloned.
    pub(crate) fn file(&self) -> &File {
        &self.file
    }

    /// Gives up the open file.
    pub(crate) fn into_file(self) -> File {
        self.file
    }

    /// Chooses the holes of the bytes that are written from now on, by where the content will be placed.
    pub(crate) fn write_for(&mut self, zone: Zone) {
        self.holes = if zone.is_service() { Holes::Spans } else { Holes::Pages };
    }

    /// Appends bytes.
    pub(crate) fn write(&mut self, bytes: &[u8]) -> Result<(), PullFailure> {
        self.write_at(bytes, self.written)?;
        self.count(bytes);
        Ok(())
    }

    /// Writes bytes without counting them. Blocks of zeros give their reserved space back, so a sparse file stays sparse.
    pub(crate) fn write_at(&mut self, bytes: &[u8], offset: u64) -> Result<(), PullFailure> {
        let written = if self.size <= INLINE_BYTES_MAX {
            // Its size is not set ahead, so a hole at its end would be missing.
            self.file.write_all_at(bytes, offset)
        } else if self.is_reused() {
            match self.file.update_at(bytes, offset, self.holes) {
                Err(error) if error.kind() == std::io::ErrorKind::PermissionDenied => {
                    self.leave_spare()?;
                    self.file.update_at(bytes, offset, self.holes)
                }
                updated => updated,
            }
        } else {
            self.file.write_sparse_at(bytes, offset, self.holes)
        };
        written.map_err(|error| io_failure(&error))
    }

    /// Counts the next bytes, which are in the file already.
    pub(crate) fn count(&mut self, bytes: &[u8]) {
        #[cfg(test)]
        super::costs::hashed(bytes);
        self.hasher.update(bytes);
        self.written += u64::try_from(bytes.len()).unwrap_or_default();
        // The next version of a reused file reads all of it again.
        if !self.is_reused() && self.written - self.flushed >= page_cache::STEP_BYTES {
            page_cache::drop_behind(&self.file, self.flushed..self.written);
            self.write_behind();
        }
    }

    /// Asks the kernel to start writing the new bytes to disk, so that little is left for the sync at the end.
    fn write_behind(&mut self) {
        self.file.write_behind(self.flushed, self.written - self.flushed);
        self.flushed = self.written;
    }

    /// Has the kernel begin what [`Self::sync`] waits for.
    pub(crate) fn start_sync(&self) {
        if !self.is_reused() {
            self.file.write_behind(self.flushed, self.written - self.flushed);
        }
    }

    /// Waits until the bytes are on disk.
    pub(crate) fn sync(&self) -> Result<(), PullFailure> {
        self.file.sync_data().map_err(|error| io_failure(&error))
    }

    /// Renames it to its hash. If that fails, the file is removed.
    pub(crate) fn publish(self, dir: &Dir) -> Result<ContentId, PullFailure> {
        assert!(self.written == self.size, "only a whole content gets a name");
        let content = self.content();
        let name = staged_name(content).ok_or(PullFailure::Disk)?;
        loop {
            match self.take_name(dir, &name, content) {
                Ok(()) => return Ok(content),
                // The file that had the name was placed meanwhile.
                Err(FolderError::Absent(_)) if self.is_there(dir) => {}
                Err(error) => {
                    self.remove(dir);
                    return Err(failure(error));
                }
            }
        }
    }

    fn is_there(&self, dir: &Dir) -> bool {
        dir.look(&self.name).surely_exists()
    }

    /// Gives the file its name. An older file with the same bytes may be there, perhaps not synced: this one replaces
    /// it. If the older file has other bytes, it belongs to a user, and is set aside for the recovery to find.
    fn take_name(&self, dir: &Dir, name: &Name, content: ContentId) -> Result<(), FolderError> {
        match dir.rename_no_replace(&self.name, dir, name) {
            Err(FolderError::Exists(_)) => {}
            other => return other,
        }
        let older = dir.open_read(name)?;
        let checked = check_file(&older, content).map_err(|error| {
            let errno = Errno::from_io_error(&error).unwrap_or(Errno::IO);
            FolderError::from_errno(dir.path().clone(), errno)
        })?;
        let Some(actual) = checked.mismatch else {
            dir.exchange(&self.name, dir, name)?;
            self.remove(dir);
            return Ok(());
        };
        log::warn!(
            "an existing staged file did not match its hash: content={content} found={actual}"
        );
        set_aside(dir, name, actual)?;
        dir.rename_no_replace(&self.name, dir, name)
    }

    /// The hash of the bytes so far.
    pub(crate) fn content(&self) -> ContentId {
        self.hasher.clone().finish().into_id()
    }

    /// Removes it.
    pub(crate) fn remove(&self, dir: &Dir) {
        if let Err(error) = dir.unlink(&self.name) {
            log::warn!("cannot remove a partially received file: {error}");
        }
    }
}

fn hasher_for(key: PullKey) -> Hasher {
    if let PullKey::Content(content) = key { Hasher::like(content) } else { Hasher::default() }
}

fn partial_name(key: PullKey) -> Option<Name> {
    let text = match key {
        PullKey::Offer { origin, id } => {
            format!("t.{origin}.{}.{}", id.incarnation, id.ticket.0)
        }
        PullKey::Content(content) => format!("t.content.{content}"),
        PullKey::Own(ticket) => format!("t.own.{}", ticket.0),
    };
    Name::new(text).ok()
}

/// Opens a whole content.
pub(crate) fn open_staged(dir: &Dir, content: ContentId) -> Option<File> {
    dir.open_read(&staged_name(content)?).ok()
}

/// Stores a small content whole.
pub(crate) fn store_small(dir: &Dir, content: ContentId, bytes: &[u8]) -> Result<(), PullFailure> {
    let size = u64::try_from(bytes.len()).unwrap_or_default();
    let mut partial = Partial::create(dir, PullKey::Content(content), size)?;
    let is_right = |partial: &Partial| (partial.content() == content).then_some(());
    match partial.write(bytes).and_then(|()| is_right(&partial).ok_or(PullFailure::Mismatch)) {
        Ok(()) => partial.publish(dir).map(|_| ()),
        Err(error) => {
            partial.remove(dir);
            Err(error)
        }
    }
}

/// Syncs a whole content and its name.
pub(crate) fn sync_staged(dir: &Dir, content: ContentId) -> Result<(), PullFailure> {
    let file = open_staged(dir, content).ok_or(PullFailure::NotHere)?;
    file.sync_data().map_err(|error| io_failure(&error))?;
    dir.sync().map_err(failure)
}

/// Removes a whole content.
pub(crate) fn remove_staged(dir: &Dir, content: ContentId) {
    if let Some(name) = staged_name(content)
        && let Err(error) = dir.unlink(&name)
        && !matches!(error, FolderError::Absent(_))
    {
        log::warn!("cannot remove a staged file that is no longer needed: {error}");
    }
}

#[expect(clippy::needless_pass_by_value, reason = "made for map_err")]
pub(crate) fn failure(error: FolderError) -> PullFailure {
    match error {
        FolderError::NoSpace(_) => PullFailure::NoSpace,
        _ => PullFailure::Disk,
    }
}

fn errno_failure(errno: Errno) -> PullFailure {
    match errno {
        Errno::NOSPC | Errno::DQUOT | Errno::FBIG => PullFailure::NoSpace,
        _ => PullFailure::Disk,
    }
}

fn io_failure(error: &std::io::Error) -> PullFailure {
    Errno::from_io_error(error).map_or(PullFailure::Disk, errno_failure)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::contents::PIECE_BYTES;

    /// Fault 49: a sparse file does not fill the disk of a peer, and has the same bytes there.
    #[test]
    fn a_sparse_content_takes_the_room_of_its_bytes() {
        use std::os::unix::fs::MetadataExt;

        let home = tempfile::tempdir().unwrap();
        let folder = pickbox_fs::Folder::open(home.path()).unwrap();
        let dir = folder.root();
        let pieces = 64;
        let size = u64::try_from(pieces * PIECE_BYTES).unwrap() + 5;
        let mut partial =
            Partial::create(dir, PullKey::Own(super::super::Ticket(1)), size).unwrap();
        let mut whole = Hasher::default();
        for number in 0..pieces {
            let mut piece = vec![0; PIECE_BYTES];
            if number % 16 == 3 {
                piece[70_000..70_010].copy_from_slice(b"0123456789");
            }
            whole.update(&piece);
            partial.write(&piece).unwrap();
        }
        whole.update(&[0; 5]);
        partial.write(&[0; 5]).unwrap();
        partial.sync().unwrap();
        let content = partial.publish(dir).unwrap();
        assert_eq!(content, whole.finish().into_id());
        let file = open_staged(dir, content).unwrap();
        assert_eq!(check_file(&file, content).unwrap(), CheckedFile { size, mismatch: None });
        let held = home.path().join(format!("c.{content}")).metadata().unwrap().blocks() * 512;
        assert!(held <= 1024 * 1024, "{held} bytes for {size}");
    }

    /// The engine places a staged content while the same content arrives again.
    #[test]
    fn a_content_gets_its_name_while_the_former_one_leaves() {
        let home = tempfile::tempdir().unwrap();
        let folder = pickbox_fs::Folder::open(home.path()).unwrap();
        let (dir, content) = (folder.root(), ContentId::of(b"same"));
        let staged = home.path().join(format!("c.{content}"));
        let count = 2_000;
        std::thread::scope(|scope| {
            let publisher = scope.spawn(|| {
                for number in 0..count {
                    let key = PullKey::Own(super::super::Ticket(number));
                    let mut partial = Partial::create(dir, key, 4).unwrap();
                    partial.write(b"same").unwrap();
                    assert_eq!(partial.publish(dir), Ok(content));
                }
            });
            while !publisher.is_finished() {
                let _ = std::fs::rename(&staged, home.path().join("placed"));
            }
        });
        let left = std::fs::read_dir(home.path()).unwrap().flatten();
        let left: Vec<_> = left.filter(|file| file.path() != staged).collect();
        assert_eq!(left.len(), 1, "only what was placed: {left:?}");
    }

    /// Source: trap T21.
    #[test]
    fn what_comes_in_leaves_the_node_room_to_work() {
        assert!(fits(1, LEFT_BYTES + 1));
        assert!(!fits(1, LEFT_BYTES));
        assert!(!fits(u64::MAX, LEFT_BYTES));
    }
}
