//! The file of a patch, which has the blocks in which a version of a large file differs from its former one.
//!
//! It is a header, and *frames* of up to 64 blocks in any order; `docs/internals/format.md` draws it. A frame lists the
//! *leaves* of its blocks (a hash and a quick checksum each) before their bytes, so the tree of a version is read
//! without those. Blocks of zeros have a leaf but no bytes.
//!
//! A patch may come from a peer or a damaged disk, so each number is checked before memory is allocated for it.

use pickbox_fs::File;
use pickbox_types::block_tree::{BLOCK_BYTES, Block};
use pickbox_types::content_id::ContentId;
use serde::{Deserialize, Serialize};

use super::tree::{BlockNumber, Leaf, blocks_in};
use super::{PATCHED_BYTES_MAX, PatchError};
use crate::compression::{compress, inflate};

const MAGIC: [u8; 8] = *b"pbxpat01";
const HEADER_BYTES: usize = 96;
const FRAME_BLOCKS_MAX: usize = 64;
const FRAME_HEAD_BYTES: usize = 8;
const ENTRY_BYTES: usize = 52;
/// In a header, the former version of a patch that begins from an empty file.
const NOTHING: ContentId = ContentId([0; 32]);

// All fields are arrays of bytes, which postcard writes as they are. Numbers are little-endian.
#[derive(Serialize, Deserialize)]
struct StoredHeader {
    magic: [u8; 8],
    former: ContentId,
    version: ContentId,
    size: [u8; 8],
    /// The length of the patch, so that one which is cut off between two frames does not pass as complete.
    length: [u8; 8],
    nonce: [u8; 8],
}

/// The number of blocks in a frame, and the length of their bytes.
type StoredHead = ([u8; 4], [u8; 4]);
/// The number, the hash and the checksum of a block.
type StoredEntry = ([u8; 4], [u8; 32], [u8; 16]);

/// Where the bytes of a patch are: in a file, or in memory for the fuzzer.
pub(crate) trait Bytes {
    fn fill(&self, buffer: &mut [u8], offset: u64) -> Result<(), PatchError>;
}

impl Bytes for File {
    fn fill(&self, buffer: &mut [u8], offset: u64) -> Result<(), PatchError> {
        self.read_exact_at(buffer, offset).map_err(PatchError::of_patch)
    }
}

impl Bytes for &[u8] {
    fn fill(&self, buffer: &mut [u8], offset: u64) -> Result<(), PatchError> {
        let rest = usize::try_from(offset).ok().and_then(|start| self.get(start..));
        buffer.copy_from_slice(
            rest.and_then(|rest| rest.get(..buffer.len())).ok_or(PatchError::Damaged)?,
        );
        Ok(())
    }
}

fn wide(bytes: usize) -> u64 {
    u64::try_from(bytes).unwrap_or(u64::MAX)
}

fn stored(number: usize) -> [u8; 4] {
    u32::try_from(number).unwrap_or(u32::MAX).to_le_bytes()
}

fn number(bytes: [u8; 4]) -> usize {
    usize::try_from(u32::from_le_bytes(bytes)).unwrap_or(usize::MAX)
}

fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, PatchError> {
    postcard::from_bytes(bytes).map_err(|_| PatchError::Damaged)
}

/// What a patch leads from and to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    /// `None` for an empty file.
    pub(crate) former: Option<ContentId>,
    pub(crate) version: ContentId,
    /// The size of that version.
    pub(crate) size: u64,
}

impl Header {
    pub(crate) fn read(file: &File) -> Result<Self, PatchError> {
        Ok(PatchReader::open(file)?.header)
    }
}

/// Some blocks of a patch.
#[derive(Debug)]
pub(super) struct Frame {
    pub(super) entries: Vec<(BlockNumber, Leaf)>,
    data_at: u64,
    data_bytes: usize,
}

/// Reads a patch from its start.
#[derive(Debug)]
pub(super) struct PatchReader<'a, B> {
    bytes: &'a B,
    pub(super) header: Header,
    offset: u64,
    length: u64,
}

impl<'a, B: Bytes> PatchReader<'a, B> {
    pub(super) fn open(bytes: &'a B) -> Result<Self, PatchError> {
        let mut head = [0; HEADER_BYTES];
        bytes.fill(&mut head, 0)?;
        let StoredHeader { magic, former, version, size, length, .. } = decode(&head)?;
        let size = u64::from_le_bytes(size);
        let length = u64::from_le_bytes(length);
        // A patched version is always named by a tree. The size decides how much memory that tree takes.
        if magic != MAGIC || !version.is_tree() || size > PATCHED_BYTES_MAX {
            return Err(PatchError::Damaged);
        }
        let header =
            Header { former: Some(former).filter(|former| *former != NOTHING), version, size };
        Ok(Self { bytes, header, offset: wide(HEADER_BYTES), length })
    }

    /// Reads the leaves of the next frame, and skips its bytes. `None` at the end of the patch.
    pub(super) fn next_frame(&mut self) -> Result<Option<Frame>, PatchError> {
        if self.offset == self.length {
            return Ok(None);
        }
        let mut head = [0; FRAME_HEAD_BYTES];
        self.bytes.fill(&mut head, self.offset)?;
        let (count, data_bytes) = decode::<StoredHead>(&head)?;
        let count = number(count);
        let data_bytes = number(data_bytes);
        // A writer makes no empty frame, and stores blocks as they are if compression does not shorten them.
        if !(1..=FRAME_BLOCKS_MAX).contains(&count) || data_bytes > count * BLOCK_BYTES {
            return Err(PatchError::Damaged);
        }
        let mut list = vec![0; count * ENTRY_BYTES];
        self.bytes.fill(&mut list, self.offset + wide(FRAME_HEAD_BYTES))?;
        let entry = |bytes| {
            let (block, hash, sum) = decode::<StoredEntry>(bytes)?;
            let block = number(block);
            // A block beyond the size of the version would be written outside its file.
            if block >= blocks_in(self.header.size) {
                return Err(PatchError::Damaged);
            }
            Ok((block, Leaf { hash, sum: u128::from_le_bytes(sum) }))
        };
        let entries = list.chunks(ENTRY_BYTES).map(entry).collect::<Result<_, _>>()?;
        let data_at = self.offset + wide(FRAME_HEAD_BYTES + list.len());
        self.offset = data_at + wide(data_bytes);
        Ok(Some(Frame { entries, data_at, data_bytes }))
    }

    /// Visits the blocks of a frame that are not zeros, each after a look at its checksum.
    pub(super) fn each_block(
        &self,
        frame: &Frame,
        mut visit: impl FnMut(BlockNumber, Leaf, &Block) -> Result<(), PatchError>,
    ) -> Result<(), PatchError> {
        let filled = frame.entries.iter().filter(|(_, leaf)| *leaf != Leaf::ZEROS);
        let mut data = vec![0; frame.data_bytes];
        self.bytes.fill(&mut data, frame.data_at)?;
        let plain_bytes = filled.clone().count() * BLOCK_BYTES;
        // There is no flag for compression: the length tells.
        if data.len() != plain_bytes {
            let packed = std::mem::replace(&mut data, vec![0; plain_bytes]);
            if !inflate(&packed, &mut data) {
                return Err(PatchError::Damaged);
            }
        }
        filled.zip(data.as_chunks().0).try_for_each(|((number, leaf), block)| {
            if leaf.matches(block) {
                visit(*number, *leaf, block)
            } else {
                Err(PatchError::Damaged)
            }
        })
    }
}

/// Writes a patch into an empty file.
#[derive(Debug)]
pub(super) struct PatchWriter<'a> {
    file: &'a File,
    offset: u64,
    entries: Vec<u8>,
    data: Vec<u8>,
}

impl<'a> PatchWriter<'a> {
    pub(super) fn new(file: &'a File) -> Self {
        Self { file, offset: wide(HEADER_BYTES), entries: Vec::new(), data: Vec::new() }
    }

    pub(super) fn push(
        &mut self,
        number: BlockNumber,
        leaf: Leaf,
        block: &Block,
    ) -> Result<(), PatchError> {
        self.entries.extend_from_slice(&stored(number));
        self.entries.extend_from_slice(&leaf.hash);
        self.entries.extend_from_slice(&leaf.sum.to_le_bytes());
        if leaf != Leaf::ZEROS {
            self.data.extend_from_slice(block);
        }
        if self.entries.len() < FRAME_BLOCKS_MAX * ENTRY_BYTES { Ok(()) } else { self.end_frame() }
    }

    fn end_frame(&mut self) -> Result<(), PatchError> {
        let packed = compress(&self.data);
        let data = packed.as_deref().unwrap_or(&self.data);
        let head = [stored(self.entries.len() / ENTRY_BYTES), stored(data.len())];
        let frame = [head.as_flattened(), &self.entries, data].concat();
        self.file.write_all_at(&frame, self.offset)?;
        self.offset += wide(frame.len());
        self.entries.clear();
        self.data.clear();
        Ok(())
    }

    /// Writes the last frame, and then the header, whose version and length are known only now.
    ///
    /// The `nonce` makes the bytes unique. Transfers go by hash, so two equal patches would be one content to them,
    /// although they may be using both for different ends.
    pub(super) fn finish(mut self, header: Header, nonce: u64) -> Result<(), PatchError> {
        if !self.entries.is_empty() {
            self.end_frame()?;
        }
        let header = StoredHeader {
            magic: MAGIC,
            former: header.former.unwrap_or(NOTHING),
            version: header.version,
            size: header.size.to_le_bytes(),
            length: self.offset.to_le_bytes(),
            nonce: nonce.to_le_bytes(),
        };
        let bytes = postcard::to_vec(&header).map_err(|_| PatchError::Damaged)?;
        Ok(self.file.write_all_at(&bytes, 0)?)
    }
}

/// The number of blocks with bytes in a patch, for the fuzzer.
///
/// # Errors
/// If it is damaged.
pub fn reread_patch(bytes: &[u8]) -> Result<usize, PatchError> {
    let mut reader = PatchReader::open(&bytes)?;
    let mut count = 0;
    while let Some(frame) = reader.next_frame()? {
        reader.each_block(&frame, |_, _, _| {
            count += 1;
            Ok(())
        })?;
    }
    Ok(count)
}
