//! Hashes whole files, whatever their offset is.

use std::io;

use pickbox_fs::File;
use pickbox_types::content_id::{ContentId, INLINE_BYTES_MAX};
use pickbox_types::hasher::{ContentCheck, Digest, Hasher};

use super::PIECE_BYTES;

/// Whether a file has a content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CheckedFile {
    pub(crate) size: u64,
    /// The file's own hash, if it is not the content.
    pub(crate) mismatch: Option<Digest>,
}

/// Tells whether a file has a content, whichever kind of id that has.
pub(crate) fn check_file(file: &File, content: ContentId) -> io::Result<CheckedFile> {
    let mut check = ContentCheck::new(content);
    let size = read_pieces(file, |piece| check.update(piece))?;
    Ok(CheckedFile { size, mismatch: check.finish().err() })
}

/// Whether the first `size` bytes of a file are a content.
pub(crate) fn begins_with(file: &File, content: ContentId, size: u64) -> io::Result<bool> {
    let mut check = ContentCheck::new(content);
    let mut buffer = vec![0; PIECE_BYTES];
    for offset in (0..size).step_by(PIECE_BYTES) {
        buffer.truncate(usize::try_from(size - offset).unwrap_or(PIECE_BYTES));
        file.read_exact_at(&mut buffer, offset)?;
        check.update(&buffer);
    }
    Ok(check.finish().is_ok())
}

/// The SHA-256 and the size of a file, to name it as a new content.
///
/// # Errors
/// When it cannot be read.
pub fn hash_file(file: &File) -> io::Result<(Digest, u64)> {
    let mut hasher = Hasher::default();
    let size = read_pieces(file, |piece| hasher.update(piece))?;
    Ok((hasher.finish(), size))
}

/// The ids under which the log may know the bytes of a file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FileIds {
    pub(crate) size: u64,
    pub(crate) sha256: Digest,
    /// `None` for a file that is too small to travel as a patch.
    pub(crate) tree: Option<ContentId>,
}

impl FileIds {
    /// Reads a file once.
    pub(crate) fn of(file: &File) -> io::Result<Self> {
        let mut whole = Hasher::default();
        let mut tree = (file.stat()?.size > INLINE_BYTES_MAX).then(Hasher::tree);
        let size = read_pieces(file, |piece| {
            whole.update(piece);
            if let Some(tree) = &mut tree {
                tree.update(piece);
            }
        })?;
        Ok(Self { size, sha256: whole.finish(), tree: tree.map(|tree| tree.finish().into_id()) })
    }

    /// The first of its ids that `is_known` accepts.
    pub(crate) fn find<E>(
        self,
        mut is_known: impl FnMut(ContentId) -> Result<bool, E>,
    ) -> Result<Option<ContentId>, E> {
        for id in [self.sha256.into_id()].into_iter().chain(self.tree) {
            if is_known(id)? {
                return Ok(Some(id));
            }
        }
        Ok(None)
    }
}

/// Passes all bytes of a file to `take`, and returns their number.
fn read_pieces(file: &File, mut take: impl FnMut(&[u8])) -> io::Result<u64> {
    // A start may hash a hundred thousand small files.
    let size = usize::try_from(file.stat()?.size).unwrap_or(PIECE_BYTES);
    let mut buffer = vec![0; size.clamp(4096, PIECE_BYTES)];
    let mut offset = 0;
    loop {
        let read = file.read_at(&mut buffer, offset)?;
        if read == 0 {
            return Ok(offset);
        }
        take(buffer.get(..read).unwrap_or_default());
        offset += u64::try_from(read).unwrap_or_default();
    }
}
