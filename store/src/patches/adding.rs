//! How versions come into the store: from a file of this host, or as the patch of another one.

use pickbox_fs::{Dir, File, free_bytes};
use pickbox_types::block_tree::{BLOCK_BYTES, Block};
use pickbox_types::content_id::ContentId;
use pickbox_types::name::Name;

use super::format::{Header, PatchReader, PatchWriter};
use super::store::OpenVersion;
use super::tree::{BlockNumber, Leaf, blocks_in, offset_of};
use super::{PATCHED_BYTES_MAX, PatchError, PatchStore, Tree};
use crate::contents::live_file::slice_of;
use crate::contents::staging::fits;

/// A piece stays in the processor's cache between its read and its checksums.
const PIECE_BLOCKS: usize = 64;

/// Visits the blocks in the first `size` bytes of a file.
pub(crate) fn each_block<E: From<std::io::Error>>(
    file: &File,
    size: u64,
    mut visit: impl FnMut(BlockNumber, &Block) -> Result<(), E>,
) -> Result<(), E> {
    let mut buffer = vec![0; PIECE_BLOCKS * BLOCK_BYTES];
    for first in (0..blocks_in(size)).step_by(PIECE_BLOCKS) {
        let piece = slice_of(&mut buffer, size - offset_of(first));
        file.read_exact_at(piece, offset_of(first))?;
        let read = piece.len();
        buffer.truncate(read);
        buffer.resize(read.next_multiple_of(BLOCK_BYTES), 0);
        (first..).zip(buffer.as_chunks().0).try_for_each(|(number, block)| visit(number, block))?;
    }
    Ok(())
}

/// Fails unless so many more bytes leave the disk its reserve.
pub(super) fn require_room(dir: &Dir, bytes: u64) -> Result<(), PatchError> {
    if fits(bytes, free_bytes(dir)?) { Ok(()) } else { Err(rustix::io::Errno::NOSPC.into()) }
}

/// The blocks of a file that differ from a version, which lie one after the other in another file.
#[derive(Debug)]
pub(crate) struct ChangedBlocks {
    pub(crate) former: OpenVersion,
    /// The size of the file.
    pub(crate) size: u64,
    pub(crate) numbers: Vec<BlockNumber>,
}

impl PatchStore {
    /// A number that no other patch of this host has had.
    pub(super) fn nonce(&self) -> u64 {
        self.history.wall().as_secs() << 32 | self.next_serial() & u64::from(u32::MAX)
    }

    /// Adds the first `size` bytes of a file as a version, with a patch from nothing. If the file changes meanwhile, that
    /// version never existed, but it is still a good start for the next patch.
    ///
    /// # Errors
    /// `Changed` if the file is shorter, or when the disk refuses.
    pub fn import(&self, file: &File, size: u64) -> Result<OpenVersion, PatchError> {
        if size > PATCHED_BYTES_MAX {
            return Err(PatchError::Changed);
        }
        let scratch = self.scratch(&self.dir()?);
        require_room(&scratch.dir, file.sparse_bytes().unwrap_or(size))?;
        let target = scratch.create()?;
        let mut tree = Tree::default();
        let mut writer = PatchWriter::new(&target);
        tree.resize(size);
        each_block(file, size, |number, block| match Leaf::of(block) {
            Leaf::ZEROS => Ok(()),
            leaf => {
                tree.set(number, leaf);
                writer.push(number, leaf, block)
            }
        })?;
        let header = Header { former: None, version: tree.id(), size };
        writer.finish(header, self.nonce())?;
        self.insert((&scratch.dir, &scratch.name), header, tree)
    }

    /// Writes the patch for the changed blocks in `blocks` into the empty file `name`, and adds its version.
    pub(crate) fn make(
        &self,
        ChangedBlocks { former, size, numbers }: &ChangedBlocks,
        blocks: &File,
        (dir, name): (&Dir, &Name),
    ) -> Result<OpenVersion, PatchError> {
        let target = dir.open_ours(name)?;
        let mut tree = Tree::clone(&*self.tree(former.version)?);
        let mut writer = PatchWriter::new(&target);
        tree.resize(*size);
        each_block(blocks, offset_of(numbers.len()), |at, block| {
            let number = *numbers.get(at).ok_or(PatchError::Changed)?;
            let leaf = Leaf::of(block);
            tree.set(number, leaf);
            writer.push(number, leaf, block)
        })?;
        let header = Header { former: Some(former.version), version: tree.id(), size: *size };
        writer.finish(header, self.nonce())?;
        self.insert((dir, name), header, tree)
    }

    /// Verifies the patch of a peer, and adds its version durably. The file stays where it is.
    ///
    /// # Errors
    /// `Lacking` without its former version; `Damaged` if it does not lead to `version`.
    pub fn accept(
        &self,
        (dir, name): (&Dir, &Name),
        version: ContentId,
    ) -> Result<OpenVersion, PatchError> {
        if let Some(opened) = self.renew(version) {
            return Ok(opened);
        }
        let file = dir.open_read(name)?;
        let mut reader = PatchReader::open(&file)?;
        let header = reader.header;
        let former =
            header.former.map(|it| self.open_version(it).ok_or(PatchError::Lacking)).transpose()?;
        let former_tree = former.as_ref().map(|it| self.tree(it.version)).transpose();
        let mut tree = former_tree
            .map_err(|_| PatchError::Lacking)?
            .map(|it| Tree::clone(&it))
            .unwrap_or_default();
        tree.resize(header.size);
        while let Some(frame) = reader.next_frame()? {
            reader.each_block(&frame, |_, leaf, block| {
                if Leaf::of(block) == leaf { Ok(()) } else { Err(PatchError::Damaged) }
            })?;
            frame.entries.into_iter().for_each(|(number, leaf)| tree.set(number, leaf));
        }
        if [tree.id(), header.version] != [version; 2] {
            return Err(PatchError::Damaged);
        }
        self.insert((dir, name), header, tree)
    }
}
