//! Fills one staged file from local bytes and from a node, and verifies its SHA-256.

use std::collections::HashMap;
use std::io::{self, Read};

use pickbox_admin::mirror::{Chunk, FilePart, READ_BYTES_MAX};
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
    fn read(&mut self, parts: &[FilePart]) -> Result<Vec<Vec<u8>>, MirrorFailure>;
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

/// Fetches every byte of a file. Returns whether the result is this content.
pub(super) fn download(
    supplier: &mut dyn Supplier,
    (path, size, content): (&RelPath, u64, ContentId),
    to: &File,
) -> Result<bool, MirrorFailure> {
    let mut growing = GrowingFile::new(to)?;
    for offset in (0..size).step_by(usize::try_from(READ_BYTES_MAX).unwrap_or(1)) {
        let len = u32::try_from(size - offset).unwrap_or(u32::MAX).min(READ_BYTES_MAX);
        let part = FilePart { path: path.clone(), offset, len };
        supplier.read(&[part])?.iter().try_for_each(|bytes| growing.push(bytes))?;
    }
    Ok(growing.is(content)?)
}

/// Fetches the chunks of a file that `former` lacks. One that repeats, as in a hole, is fetched once. Returns whether
/// the result is this content.
pub(super) fn assemble(
    supplier: &mut dyn Supplier,
    (path, size, content): (&RelPath, u64, ContentId),
    former: Option<&File>,
    to: &File,
) -> Result<bool, MirrorFailure> {
    let mut growing = GrowingFile::new(to)?;
    // Otherwise a chunk that ends in a hole could not be read back.
    to.resize(size).map_err(io::Error::from)?;
    let mut places = former.and_then(chunk_places).unwrap_or_default();
    for window in supplier.chunks(path)?.chunks(WINDOW_CHUNKS) {
        let (mut lacking, mut sources, mut offset) = (Vec::new(), Vec::new(), growing.offset);
        for chunk in window {
            sources.push(places.get(chunk).copied());
            places.entry(*chunk).or_insert_with(|| {
                lacking.push(FilePart { path: path.clone(), offset, len: chunk.len });
                (to, offset)
            });
            offset += u64::from(chunk.len);
        }
        if offset > size {
            return Ok(false);
        }
        let mut fetched = supplier.read(&lacking)?.into_iter();
        for (chunk, source) in window.iter().zip(sources) {
            let Some((file, offset)) = source else {
                growing.push(&fetched.next().unwrap_or_default())?;
                continue;
            };
            let mut bytes = vec![0; usize::try_from(chunk.len).unwrap_or(0)];
            if file.read_exact_at(&mut bytes, offset).is_err() {
                return Ok(false);
            }
            growing.push(&bytes)?;
        }
    }
    Ok(growing.is(content)?)
}

/// Where each chunk of a local file begins. `None` if the file is empty or cannot be read.
fn chunk_places(file: &File) -> Option<HashMap<Chunk, (&File, u64)>> {
    let size = file.stat().ok().map(|stat| stat.size).filter(|size| *size > 0)?;
    let (chunks, _) = list_chunks(FileFromStart { file, offset: 0 }, size).ok()?;
    Some(
        chunks
            .into_iter()
            .map(|it| (Chunk { len: it.len, id: it.id }, (file, it.offset)))
            .collect(),
    )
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
