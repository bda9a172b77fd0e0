//! How versions of large files come into the store of patches: from a file of this host, or as the patch of a peer.
//!
//! A *patch* has the blocks in which a version differs from its *former* one. A version is named by the root of its
//! `Tree`, which has a `Leaf` (a hash and a quick checksum) for each block. So the former tree and the changed blocks
//! give the new name, and the rest of the file need not be read.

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

/// Visits the blocks in the first `size` bytes of a file. A short last block is filled with zeros.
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

/// Fails unless so many more bytes leave the disk its reserve. On a full disk the whole node would have to stop.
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
    /// A number that no other patch of this host has had. It makes the bytes of each patch unique, so that transfers,
    /// which go by hash, never confuse two. The time is in it because serial numbers can repeat after a restart.
    pub(super) fn nonce(&self) -> u64 {
        (self.history.wall().as_secs() << 32) | (self.next_serial() & u64::from(u32::MAX))
    }

    /// Adds the first `size` bytes of a file as a version, with a patch from nothing. If the file changes meanwhile,
    /// that version never existed, but it is still a good start for the next patch.
    ///
    /// # Errors
    /// `Changed` if the file is shorter, or when the disk refuses.
    pub fn import(&self, file: &File, size: u64) -> Result<OpenVersion, PatchError> {
        // The caller has checked the size, so the file has grown since. Its tree would take too much memory.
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
            // A new tree is all zeros, so holes take no room in the patch.
            Leaf::ZEROS => Ok(()),
            leaf => {
                tree.set(number, leaf);
                writer.push(number, leaf, block)
            }
        })?;
        let header = Header { former: None, version: tree.id(), size };
        writer.finish(header, self.nonce())?;
        self.insert(&scratch.dir, &scratch.name, header, tree)
    }

    /// Writes the patch for the changed blocks in `blocks` into the empty file `name`, and adds its version.
    pub(crate) fn make(
        &self,
        changed: &ChangedBlocks,
        blocks: &File,
        dir: &Dir,
        name: &Name,
    ) -> Result<OpenVersion, PatchError> {
        let ChangedBlocks { former, size, numbers } = changed;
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
        self.insert(dir, name, header, tree)
    }

    /// Verifies the patch of a peer, and adds its version durably. The file stays where it is.
    ///
    /// # Errors
    /// `Lacking` without its former version; `Damaged` if it does not lead to `version`.
    pub fn accept(
        &self,
        dir: &Dir,
        name: &Name,
        version: ContentId,
    ) -> Result<OpenVersion, PatchError> {
        // The store has the version already, so the patch is not needed.
        if let Some(opened) = self.renew(version) {
            return Ok(opened);
        }
        let file = dir.open_read(name)?;
        let mut reader = PatchReader::open(&file)?;
        let header = reader.header;
        // The former version stays open, so that it is not removed before the new one builds on it.
        let former = header
            .former
            .map(|former| self.open_version(former).ok_or(PatchError::Lacking))
            .transpose()?;
        let former_tree = former.as_ref().map(|opened| self.tree(opened.version)).transpose();
        // If this host's own chain is damaged, that is no fault of the peer's patch: the former version is lacking.
        let mut tree = former_tree
            .map_err(|_| PatchError::Lacking)?
            .map_or_default(|shared| Tree::clone(&shared));
        tree.resize(header.size);
        while let Some(frame) = reader.next_frame()? {
            reader.each_block(&frame, |_, leaf, block| {
                if Leaf::of(block) == leaf { Ok(()) } else { Err(PatchError::Damaged) }
            })?;
            frame.entries.into_iter().for_each(|(number, leaf)| tree.set(number, leaf));
        }
        // Each block matches its leaf, so the right root proves the whole version. The header has to agree too, because
        // the stored file is named after it.
        if tree.id() != version || header.version != version {
            return Err(PatchError::Damaged);
        }
        self.insert(dir, name, header, tree)
    }
}
