//! Fills one staged file from local bytes and from a node, and verifies its SHA-256.

use std::collections::HashMap;
use std::io::{self, Read, Write};

use pickbox_admin::mirror::{Chunk, FilePart, READ_BYTES_MAX};
use pickbox_fs::{File, Holes};
use pickbox_store::contents::chunks::CHUNK_BYTES_MIN;
use pickbox_store::contents::list_chunks;
use pickbox_types::content_id::ContentId;
use pickbox_types::hasher::Hasher;
use pickbox_types::name::RelPath;

use crate::failure::CopyFailure;
use crate::similar::is_large;
use crate::survey::read_pieces;

/// Chunks that are fetched and written together.
const WINDOW_CHUNKS: usize = 32;

/// A file of the wanted tree.
#[derive(Clone, Copy, Debug)]
pub struct WantedFile<'a> {
    /// Its path in that tree.
    pub path: &'a RelPath,
    /// Its size.
    pub size: u64,
    /// Its hash.
    pub content: ContentId,
}

impl WantedFile<'_> {
    pub(crate) fn has_chunks(&self) -> bool {
        usize::try_from(self.size).map_or(true, |size| size > CHUNK_BYTES_MIN)
    }
}

/// The contents of the wanted tree.
pub trait Supplier {
    /// Writes a file, and returns whether the result has the wanted content. `to` may have a beginning or a former version of it, and `former`
    /// may have parts of it.
    ///
    /// # Errors
    /// With [`FeedRefusal::Unavailable`](pickbox_admin::mirror::FeedRefusal) if no node has the content.
    fn write(
        &mut self,
        wanted: WantedFile<'_>,
        former: Option<&File>,
        to: &File,
    ) -> Result<bool, CopyFailure>;

    /// The bytes of some small files. The caller verifies them.
    ///
    /// # Errors
    /// As [`Self::write`].
    fn read_small(&mut self, files: &[WantedFile<'_>]) -> Result<Vec<Vec<u8>>, CopyFailure>;

    /// For each of these files, whether the rule `order=strict` applies to it.
    ///
    /// # Errors
    /// If the node does not answer, or refuses.
    fn strict(&mut self, paths: &[RelPath]) -> Result<Vec<bool>, CopyFailure>;
}

/// The requests by which a mirror gets the contents of one tree.
pub trait Feed {
    /// All chunks of a file.
    ///
    /// # Errors
    /// If the node does not answer, or refuses.
    fn chunks(&mut self, path: &RelPath) -> Result<Vec<Chunk>, CopyFailure>;

    /// The bytes of each part.
    ///
    /// # Errors
    /// As [`Self::chunks`].
    fn read(&mut self, parts: &[FilePart]) -> Result<Vec<Vec<u8>>, CopyFailure>;

    /// For each of these files, whether the rule `order=strict` applies to it.
    ///
    /// # Errors
    /// If the node does not answer, or refuses.
    fn strict(&mut self, paths: &[RelPath]) -> Result<Vec<bool>, CopyFailure>;
}

impl<F: Feed> Supplier for F {
    fn write(
        &mut self,
        wanted: WantedFile<'_>,
        former: Option<&File>,
        to: &File,
    ) -> Result<bool, CopyFailure> {
        // Local bytes may change at any time.
        Ok(wanted.has_chunks() && assemble(self, wanted, former, to)?
            || download(self, wanted, to)?)
    }

    fn read_small(&mut self, files: &[WantedFile<'_>]) -> Result<Vec<Vec<u8>>, CopyFailure> {
        let whole = |file: &WantedFile<'_>| FilePart {
            path: file.path.clone(),
            offset: 0,
            len: u32::try_from(file.size).unwrap_or(READ_BYTES_MAX),
        };
        self.read(&files.iter().map(whole).collect::<Vec<_>>())
    }

    fn strict(&mut self, paths: &[RelPath]) -> Result<Vec<bool>, CopyFailure> {
        Feed::strict(self, paths)
    }
}

/// A file that is written from its beginning to its end. Pages that it has already are not written again.
#[derive(Debug)]
pub struct GrowingFile<'a> {
    file: &'a File,
    offset: u64,
    /// Its length before.
    former_size: u64,
    hasher: Hasher,
}

impl<'a> GrowingFile<'a> {
    /// Keeps the first `size` bytes of a file, and goes on after them. It is to get `content`, or one with the same kind
    /// of id.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn after(file: &'a File, size: u64, content: ContentId) -> io::Result<Self> {
        let mut hasher = Hasher::like(content);
        let former_size = file.stat()?.size;
        read_pieces(file, size, |piece| {
            hasher.update(piece);
            Ok(())
        })?;
        Ok(Self { file, offset: size, former_size, hasher })
    }

    pub(crate) fn push(&mut self, bytes: &[u8]) -> io::Result<()> {
        if self.offset < self.former_size {
            self.file.update_at(bytes, self.offset, Holes::Pages)?;
        } else {
            self.file.write_sparse_at(bytes, self.offset, Holes::Pages)?;
        }
        self.hasher.update(bytes);
        self.offset += u64::try_from(bytes.len()).unwrap_or(0);
        Ok(())
    }

    /// Whether it has become this content.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn is(self, content: ContentId) -> io::Result<bool> {
        // A hole at the end does not extend the file.
        self.file.resize(self.offset)?;
        // The hasher was made for this kind of id.
        Ok(self.hasher.finish().into_id() == content)
    }
}

impl Write for GrowingFile<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.push(bytes).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Copies a local file, or shares its blocks where the file system can. Returns whether it had the wanted content.
#[must_use]
pub fn copy(from: &File, to: &File, WantedFile { size, content, .. }: WantedFile<'_>) -> bool {
    let copy = || {
        let mut growing = GrowingFile::after(to, 0, content)?;
        if is_large(size) && growing.former_size == 0 && to.clone_from(from) {
            return GrowingFile::after(to, size, content)?.is(content);
        }
        read_pieces(from, size, |piece| growing.push(piece))?;
        growing.is(content)
    };
    copy().unwrap_or(false)
}

/// Fetches every byte of a file. Returns whether the result is this content.
fn download(
    feed: &mut impl Feed,
    WantedFile { path, size, content }: WantedFile<'_>,
    to: &File,
) -> Result<bool, CopyFailure> {
    let mut growing = GrowingFile::after(to, 0, content)?;
    for offset in (0..size).step_by(usize::try_from(READ_BYTES_MAX).unwrap_or(1)) {
        let len = u32::try_from(size - offset).unwrap_or(u32::MAX).min(READ_BYTES_MAX);
        let part = FilePart { path: path.clone(), offset, len };
        feed.read(&[part])?.iter().try_for_each(|bytes| growing.push(bytes))?;
    }
    Ok(growing.is(content)?)
}

/// Fetches the chunks of a file that `former` and the beginning of `to` lack. One that repeats, as in a hole, is fetched once. Returns whether
/// the result is this content.
fn assemble(
    feed: &mut impl Feed,
    WantedFile { path, size, content }: WantedFile<'_>,
    former: Option<&File>,
    to: &File,
) -> Result<bool, CopyFailure> {
    let (chunks, begun) = (feed.chunks(path)?, local_chunks(to).unwrap_or_default());
    let done = chunks.iter().zip(&begun).take_while(|(wanted, (had, _))| *wanted == had).count();
    let (kept, rest) = chunks.split_at(done);
    let mut growing =
        GrowingFile::after(to, kept.iter().map(|it| u64::from(it.len)).sum(), content)?;
    // Otherwise a chunk that ends in a hole could not be read back.
    to.resize(size).map_err(io::Error::from)?;
    let mut places: HashMap<Chunk, (&File, u64)> = HashMap::new();
    if let Some(file) = former {
        places.extend(local_chunks(file).into_iter().flatten().map(|(it, at)| (it, (file, at))));
    }
    places.extend(begun.into_iter().take(done).map(|(chunk, offset)| (chunk, (to, offset))));
    for window in rest.chunks(WINDOW_CHUNKS) {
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
        let mut fetched = feed.read(&lacking)?.into_iter();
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

/// The chunks of a local file, each with its offset. `None` if the file is empty or cannot be read.
fn local_chunks(file: &File) -> Option<Vec<(Chunk, u64)>> {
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
