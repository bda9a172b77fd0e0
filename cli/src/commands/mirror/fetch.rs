//! Fills one staged file from local bytes and from a node, and verifies its SHA-256.

use std::collections::HashMap;
use std::io::{self, Read};

use pickbox_admin::mirror::{Chunk, Part, READ_BYTES_MAX};
use pickbox_store::content_id::ContentId;
use pickbox_store::contents::list_chunks;
use pickbox_store::folder::File;
use pickbox_store::hasher::Hasher;
use pickbox_store::name::RelPath;

use super::failure::MirrorFailure;
use super::survey::read_pieces;

/// Chunks that are fetched and written together.
const WINDOW_CHUNKS: usize = 32;

/// The contents of one tree of the cluster.
pub(super) trait Supplier {
    /// All chunks of a file.
    fn chunks(&mut self, path: &RelPath) -> Result<Vec<Chunk>, MirrorFailure>;
    /// The bytes of each part.
    fn read(&mut self, parts: &[Part]) -> Result<Vec<Vec<u8>>, MirrorFailure>;
}

/// A file that is written from its beginning.
pub(super) struct GrowingFile<'a> {
    file: &'a File,
    offset: u64,
    hasher: Hasher,
}

impl<'a> GrowingFile<'a> {
    pub(super) fn new(file: &'a File) -> io::Result<Self> {
        file.resize(0)?;
        Ok(Self { file, offset: 0, hasher: Hasher::default() })
    }

    pub(super) fn push(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_sparse_at(bytes, self.offset)?;
        self.hasher.update(bytes);
        self.offset += u64::try_from(bytes.len()).unwrap_or(0);
        Ok(())
    }

    /// Whether it has become this content.
    pub(super) fn is(self, content: ContentId) -> io::Result<bool> {
        // A hole at the end does not extend the file.
        self.file.resize(self.offset)?;
        Ok(self.hasher.finish() == content)
    }
}

/// Copies a local file. Returns whether it had this content.
pub(super) fn copy(from: &File, to: &File, (size, content): (u64, ContentId)) -> io::Result<bool> {
    let mut growing = GrowingFile::new(to)?;
    read_pieces(from, size, |piece| growing.push(piece))?;
    growing.is(content)
}

/// Fetches a file, except for the chunks that `former` has. Returns whether the result is this content.
pub(super) fn download(
    supplier: &mut dyn Supplier,
    (path, size, content): (&RelPath, u64, ContentId),
    former: Option<&File>,
    to: &File,
) -> Result<bool, MirrorFailure> {
    let mut growing = GrowingFile::new(to)?;
    let part = |offset, len| Part { path: path.clone(), offset, len };
    let Some((former, offsets)) = former.and_then(|file| Some((file, chunk_offsets(file)?))) else {
        for offset in (0..size).step_by(usize::try_from(READ_BYTES_MAX).unwrap_or(1)) {
            let len = u32::try_from(size - offset).unwrap_or(u32::MAX).min(READ_BYTES_MAX);
            supplier
                .read(&[part(offset, len)])?
                .iter()
                .try_for_each(|bytes| growing.push(bytes))?;
        }
        return Ok(growing.is(content)?);
    };
    for window in supplier.chunks(path)?.chunks(WINDOW_CHUNKS) {
        let (mut lacking, mut offset) = (Vec::new(), growing.offset);
        for chunk in window {
            if !offsets.contains_key(chunk) {
                lacking.push(part(offset, chunk.len));
            }
            offset += u64::from(chunk.len);
        }
        if offset > size {
            return Ok(false);
        }
        let mut fetched = supplier.read(&lacking)?.into_iter();
        for chunk in window {
            let Some(offset) = offsets.get(chunk) else {
                growing.push(&fetched.next().unwrap_or_default())?;
                continue;
            };
            let mut bytes = vec![0; usize::try_from(chunk.len).unwrap_or(0)];
            if former.read_exact_at(&mut bytes, *offset).is_err() {
                return Ok(false);
            }
            growing.push(&bytes)?;
        }
    }
    Ok(growing.is(content)?)
}

/// Where each chunk of a local file begins. `None` if the file is empty or cannot be read.
fn chunk_offsets(file: &File) -> Option<HashMap<Chunk, u64>> {
    let size = file.stat().ok().map(|stat| stat.size).filter(|size| *size > 0)?;
    let (chunks, _) = list_chunks(FileFromStart { file, offset: 0 }, size).ok()?;
    Some(chunks.into_iter().map(|it| (Chunk { len: it.len, id: it.id }, it.offset)).collect())
}

struct FileFromStart<'a> {
    file: &'a File,
    offset: u64,
}

impl Read for FileFromStart<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read_at(buffer, self.offset)?;
        self.offset += u64::try_from(count).unwrap_or(0);
        Ok(count)
    }
}
