//! Reads files of the user, which may change meanwhile: bytes count only if the `stat` is the same before and after.

use std::sync::Arc;

use pickbox_fs::{Dir, File, Folder, FolderError, Holes};
use pickbox_types::name::{Name, RelPath};
use pickbox_types::stat::Stat;
use rustix::io::Errno;

use super::PIECE_BYTES;
use crate::sqlite::view::DatabaseView;

/// An open file of the user, with the `stat` that the engine expects.
#[derive(Clone, Debug)]
pub(crate) struct LiveFile {
    file: Arc<File>,
    expect: Stat,
    /// For a snapshot: the file that it was copied from, with the `stat` that the copy stands for.
    original: Option<Box<Self>>,
    /// For a database that is read in place: its version, which may have other bytes and another size than the file.
    view: Option<Arc<DatabaseView>>,
}

/// Why a file cannot be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ReadError {
    /// It does not match the expected `stat` (any more).
    Changed,
    /// It cannot be opened or read, with the error of the system.
    Unreadable(String),
    /// The disk cannot return its bytes ([`is_damage`]), with the error of the system.
    Damaged(String),
}

/// Whether an error of a read means that the stored bytes are lost: a bad sector, a wrong checksum (`EFSBADCRC`), or
/// invalid structures of the file system (`EFSCORRUPTED`).
pub(crate) fn is_damage(errno: Errno) -> bool {
    matches!(errno, Errno::IO | Errno::BADMSG | Errno::UCLEAN)
}

impl LiveFile {
    /// Opens a file and compares it with the expected `stat`: identity, size and mtime count, the name does not.
    pub(crate) fn open(folder: &Folder, path: &RelPath, expect: Stat) -> Result<Self, ReadError> {
        let live = Self { expect, ..Self::open_any(folder, path)? };
        live.look()?;
        Ok(live)
    }

    /// Opens whatever file is at a path, and expects it to stay as it is now.
    pub(crate) fn open_any(folder: &Folder, path: &RelPath) -> Result<Self, ReadError> {
        let (parent, name) = path.split().ok_or(ReadError::Changed)?;
        let file = folder.dir(&parent).and_then(|dir| dir.open_read(&name)).map_err(read_error)?;
        Self::as_it_is(file)
    }

    fn as_it_is(file: File) -> Result<Self, ReadError> {
        let expect = file.stat().map_err(|errno| ReadError::Unreadable(errno.to_string()))?;
        Ok(Self { file: Arc::new(file), expect, original: None, view: None })
    }

    /// Reads from `copy` from now on. Changes of this file no longer matter.
    pub(crate) fn replace_with(self, copy: File) -> Result<Self, ReadError> {
        let copy = Self::as_it_is(copy)?;
        let expect = Stat { size: copy.size(), ..self.expect };
        Ok(Self { original: Some(Box::new(Self { expect, ..self })), ..copy })
    }

    /// Reads from `copy`, which stands for `original` with this `stat`, whatever their sizes are.
    pub(crate) fn standing_for(
        copy: File,
        original: File,
        expect: Stat,
    ) -> Result<Self, ReadError> {
        let original = Self { file: Arc::new(original), expect, original: None, view: None };
        Ok(Self { original: Some(Box::new(original)), ..Self::as_it_is(copy)? })
    }

    /// A snapshot that is only to be read from now on, and so need not keep its original open.
    pub(crate) fn without_original(self) -> Self {
        Self { original: None, ..self }
    }

    /// Reads a version of the database `file` through `view`.
    pub(crate) fn viewing(view: DatabaseView, file: File) -> Result<Self, ReadError> {
        let expect = Stat { size: view.size()?, ..view.look()? };
        Ok(Self { file: Arc::new(file), expect, original: None, view: Some(Arc::new(view)) })
    }

    /// As [`Self::open`], in an open directory.
    pub(crate) fn open_in(dir: &Dir, name: &Name, expect: Stat) -> Result<Self, ReadError> {
        Self::expecting(dir.open_read(name), expect)
    }

    /// The same with the result of opening it.
    pub(crate) fn expecting(
        opened: Result<File, FolderError>,
        expect: Stat,
    ) -> Result<Self, ReadError> {
        let file = opened.map_err(read_error)?;
        let live = Self { file: Arc::new(file), expect, original: None, view: None };
        live.look()?;
        Ok(live)
    }

    /// The current `stat`, if it still matches. A snapshot gives that of its original when the copy began.
    pub(crate) fn look(&self) -> Result<Stat, ReadError> {
        if let Some(view) = &self.view {
            return view.look();
        }
        match self.file.stat() {
            Ok(stat) if stat.same_content_hint(&self.expect) => {
                Ok(self.original.as_ref().map_or(stat, |original| original.expect))
            }
            Ok(_) => Err(ReadError::Changed),
            Err(errno) => Err(ReadError::Unreadable(errno.to_string())),
        }
    }

    /// The expected size.
    pub(crate) fn size(&self) -> u64 {
        self.expect.size
    }

    /// Fills the buffer from `offset` on.
    pub(crate) fn read(&self, buffer: &mut [u8], offset: u64) -> Result<(), ReadError> {
        match &self.view {
            Some(view) => view.read(buffer, offset),
            None => read_exact(&self.file, buffer, offset),
        }
    }

    /// Whether [`Self::read`] may give other bytes than [`Self::file`] has.
    pub(crate) fn is_view(&self) -> bool {
        self.view.is_some()
    }

    /// Waits until the user's file is on disk. A snapshot has no name, so syncing it would keep nothing.
    pub(crate) fn sync(&self) -> Result<(), ReadError> {
        let file = self.original.as_ref().map_or(&self.file, |original| &original.file);
        file.sync_data().map_err(|error| ReadError::Unreadable(error.to_string()))
    }

    /// The open file itself.
    pub(crate) fn file(&self) -> &Arc<File> {
        &self.file
    }
}

fn read_error(error: FolderError) -> ReadError {
    match error {
        FolderError::Absent(_) | FolderError::NotDirectory(_) | FolderError::WrongKind(_) => {
            ReadError::Changed
        }
        other => ReadError::Unreadable(other.to_string()),
    }
}

/// Fills the buffer. A file that ends too early is not the expected one.
pub(crate) fn read_exact(file: &File, buffer: &mut [u8], offset: u64) -> Result<(), ReadError> {
    file.read_exact_at(buffer, offset).map_err(|error| match error.kind() {
        std::io::ErrorKind::UnexpectedEof => ReadError::Changed,
        _ if Errno::from_io_error(&error).is_some_and(is_damage) => {
            ReadError::Damaged(error.to_string())
        }
        _ => ReadError::Unreadable(error.to_string()),
    })
}

/// The start of the buffer, as long as the rest of a file if that fits.
pub(crate) fn slice_of(buffer: &mut [u8], rest: u64) -> &mut [u8] {
    let len = usize::try_from(rest).unwrap_or(usize::MAX).min(buffer.len());
    buffer.get_mut(..len).unwrap_or_default()
}

/// Copies the first `size` bytes of a file into an empty one. Its zeros become `holes`.
pub(crate) fn copy(from: &File, to: &File, size: u64, holes: Holes) -> std::io::Result<()> {
    to.resize(size)?;
    let mut buffer = vec![0; PIECE_BYTES];
    for offset in (0..size).step_by(PIECE_BYTES) {
        let piece = slice_of(&mut buffer, size - offset);
        from.read_exact_at(piece, offset)?;
        to.write_sparse_at(piece, offset, holes)?;
    }
    Ok(())
}
