//! How versions leave the store of patches: into files of the folder, and as patches for other hosts. Each block is
//! checked on its way, so that damage on this disk does not spread.
//!
//! A *patch* has the blocks in which a version differs from its *former* one, and a version's *chain* is its patches
//! back to one from nothing, the newest first. Its `Tree` has a `Leaf` (a hash and a quick checksum) for each block,
//! and the root of the tree is the version's name.

use std::collections::BTreeSet;
use std::sync::Arc;

use pickbox_fs::{Dir, File, Holes};
use pickbox_types::block_tree::{BLOCK_BYTES, Block};
use pickbox_types::content_id::ContentId;

use super::adding::{each_block, require_room};
use super::format::{Header, PatchReader, PatchWriter};
use super::store::Chain;
use super::tree::{BlockNumber, Leaf, blocks_in, offset_of};
use super::{PatchError, PatchStore, Summary, Tree};
use crate::contents::live_file::slice_of;

/// So many further blocks of a file are compared with the tree whenever it is patched, and repaired if they differ. This
/// stands in for the scrub, which cannot finish a busy file.
const CHECKED_BLOCKS: usize = 16;
/// Adjacent blocks are written together, up to so many bytes.
const RUN_BYTES_MAX: usize = 256 * 1024;

/// Writes blocks into a file that has its size already.
struct BlockWriter<'a> {
    file: &'a File,
    size: u64,
    first: BlockNumber,
    run: Vec<u8>,
}

impl BlockWriter<'_> {
    fn push(&mut self, number: BlockNumber, block: &Block) -> Result<(), PatchError> {
        if number != self.first + self.run.len() / BLOCK_BYTES || self.run.len() >= RUN_BYTES_MAX {
            self.flush()?;
            self.first = number;
        }
        self.run.extend_from_slice(block);
        Ok(())
    }

    /// Writes the collected blocks. The last block of the file is cut to its size, since it was filled with zeros.
    fn flush(&mut self) -> Result<(), PatchError> {
        let offset = offset_of(self.first);
        let bytes = slice_of(&mut self.run, self.size.saturating_sub(offset));
        self.file.write_sparse_at(bytes, offset, Holes::Spans)?;
        self.run.clear();
        Ok(())
    }
}

impl PatchStore {
    /// The tree of a version that is about to get a successor, and is therefore kept in memory.
    pub(crate) fn tree(&self, version: ContentId) -> Result<Arc<Tree>, PatchError> {
        let tree = self.load(&self.chain(version)?)?;
        self.state().cache(version, tree.clone());
        Ok(tree)
    }

    /// The tree of the first version in a chain, from the nearest one that is in memory.
    pub(super) fn load(&self, chain: &Chain) -> Result<Arc<Tree>, PatchError> {
        self.load_beside(chain, None)
    }

    /// Loads a tree while the caller has that of another version. If that one is in the chain, the two share their equal
    /// groups, and the patches before it are not read again.
    fn load_beside(
        &self,
        chain: &Chain,
        other: Option<(ContentId, &Arc<Tree>)>,
    ) -> Result<Arc<Tree>, PatchError> {
        let cached = {
            let state = self.state();
            let in_memory = |version: &ContentId| match other {
                Some((its, tree)) if its == *version => Some(tree),
                _ => state.trees.get(version),
            };
            chain
                .iter()
                .enumerate()
                .find_map(|(at, (version, _))| Some((at, in_memory(version)?.clone())))
        };
        let (count, mut tree) = cached.unwrap_or((chain.len(), Arc::default()));
        let links = chain.get(..count).unwrap_or_default();
        if let Some((version, _)) = links.first() {
            let start = tree.clone();
            links
                .iter()
                .rev()
                .try_for_each(|link| self.read_patch(link, |file| follow(&mut tree, file)))?;
            // Computing a root takes time, so at first only the last one is checked.
            if tree.id() != *version {
                // Only the root after each patch tells which one has a wrong leaf.
                tree = start;
                for link in links.iter().rev() {
                    self.read_patch(link, |file| {
                        follow(&mut tree, file)?;
                        if tree.id() == link.0 { Ok(()) } else { Err(PatchError::Damaged) }
                    })?;
                }
            }
        }
        Ok(tree)
    }

    /// Visits these blocks of the first version in a chain, in any order.
    fn read_blocks(
        &self,
        chain: &Chain,
        tree: &Tree,
        numbers: Vec<BlockNumber>,
        mut visit: impl FnMut(BlockNumber, Leaf, &Block) -> Result<(), PatchError>,
    ) -> Result<(), PatchError> {
        // Blocks of zeros are stored in no patch.
        let (zeros, mut wanted): (BTreeSet<_>, BTreeSet<_>) =
            numbers.into_iter().partition(|number| tree.leaf(*number) == Leaf::ZEROS);
        zeros.into_iter().try_for_each(|number| visit(number, Leaf::ZEROS, &[0; BLOCK_BYTES]))?;
        for link in chain {
            if wanted.is_empty() {
                break;
            }
            self.read_patch(link, |file| {
                let mut reader = PatchReader::open(file)?;
                while !wanted.is_empty()
                    && let Some(frame) = reader.next_frame()?
                {
                    // A patch may have an outdated state of a block. Only one with the leaf of the wanted version
                    // counts, and a frame without any such block is not even decompressed.
                    let is_its = |number, leaf| tree.leaf(number) == leaf;
                    if frame
                        .entries
                        .iter()
                        .any(|(number, leaf)| wanted.contains(number) && is_its(*number, *leaf))
                    {
                        reader.each_block(&frame, |number, leaf, block| {
                            let is_wanted = is_its(number, leaf) && wanted.remove(&number);
                            if is_wanted { visit(number, leaf, block) } else { Ok(()) }
                        })?;
                    }
                }
                Ok(())
            })?;
        }
        if wanted.is_empty() {
            return Ok(());
        }
        // No patch has a block that the tree names, so a leaf on the disk has changed since the tree was read. The
        // checks find and mark the damaged patch. If they do not, the newest is marked, so that the version is fetched
        // again.
        chain.iter().try_for_each(|(version, _)| self.check(*version).map(drop))?;
        chain.iter().take(1).for_each(|(version, patch)| self.note_damage(*version, patch));
        Err(PatchError::Damaged)
    }

    /// Turns a file that has the version `from`, or is empty, into the version `to`. `dir` is on the same disk.
    ///
    /// # Errors
    /// After an error, the file may have blocks of both.
    pub fn write_version(
        &self,
        dir: &Dir,
        file: &File,
        from: Option<ContentId>,
        to: ContentId,
    ) -> Result<(), PatchError> {
        let former = from.map_or(Ok(Arc::default()), |from| self.load(&self.chain(from)?))?;
        let chain = self.chain(to)?;
        let tree = self.load(&chain)?;
        let mut numbers = tree.differing(&former);
        // Even an overwrite can need new blocks, in a hole or a clone. Failing now leaves the file whole.
        require_room(dir, offset_of(numbers.len()))?;
        if file.stat()?.size != tree.size() {
            file.resize(tree.size())?;
        }
        // The other blocks are taken on trust, except for a sample. An empty file has none that could be corrupt.
        if from.is_some() {
            numbers.extend(differing_sample(file, &tree, to));
        }
        let mut writer = BlockWriter { file, size: tree.size(), first: 0, run: Vec::new() };
        self.read_blocks(&chain, &tree, numbers, |number, _, block| writer.push(number, block))?;
        writer.flush()
    }

    /// Checksums of the version `basis`, which this host has. A peer that has the version `wanted`, of `size` bytes,
    /// can tell from them which blocks to send.
    ///
    /// # Errors
    /// If the basis cannot be read.
    pub fn summary(
        &self,
        basis: ContentId,
        wanted: ContentId,
        size: u64,
    ) -> Result<Summary, PatchError> {
        Ok(Summary::of(&*self.tree(basis)?, wanted, blocks_in(size)))
    }

    /// Writes the patch from the basis of a summary to a version into an empty file. `dir` is on the same disk.
    ///
    /// # Errors
    /// If the version cannot be read, or the disk refuses.
    pub fn write_patch(
        &self,
        dir: &Dir,
        file: &File,
        summary: &Summary,
        version: ContentId,
    ) -> Result<(), PatchError> {
        let chain = self.chain(version)?;
        let basis = summary.basis.map(|basis| self.load(&self.chain(basis)?));
        let sound_basis = basis.as_ref().and_then(|loaded| loaded.as_ref().ok());
        let tree = self.load_beside(&chain, summary.basis.zip(sound_basis))?;
        let numbers = match basis {
            None => tree.differing(&Tree::default()),
            Some(Ok(basis)) => tree.differing(&basis),
            // This host cannot read the peer's basis, so the peer's checksums have to tell, which may send more blocks.
            Some(Err(_)) => summary.lacking(&tree),
        };
        // Blocks are compressed, so the patch takes about as much as the whole chain at most.
        let stored = chain.iter().map(|(_, patch)| patch.bytes).sum();
        require_room(dir, offset_of(numbers.len()).min(stored))?;
        let mut writer = PatchWriter::new(file);
        self.read_blocks(&chain, &tree, numbers, |number, leaf, block| {
            writer.push(number, leaf, block)
        })?;
        writer.finish(Header { former: summary.basis, version, size: tree.size() }, self.nonce())
    }

    /// Whether a file has nothing but what interrupted writes from the `former` version to `later` ones can leave: the
    /// size of one of them, and in each block the bytes of one of them.
    ///
    /// Such a file can simply be replaced. Any other bytes are a user's edit, which has to be set aside first.
    pub(crate) fn is_mixture(
        &self,
        file: &File,
        former: ContentId,
        later: &[ContentId],
    ) -> Result<bool, PatchError> {
        let tree = self.load(&self.chain(former)?)?;
        let size = file.stat()?.size;
        let mut sizes = vec![tree.size()];
        let mut written = BTreeSet::new();
        for version in later {
            let link =
                self.state().versions.get(version).map(|stored| (*version, stored.patch.clone()));
            self.read_patch(&link.ok_or(PatchError::Lacking)?, |patch| {
                let mut reader = PatchReader::open(patch)?;
                sizes.push(reader.header.size);
                while let Some(frame) = reader.next_frame()? {
                    written.extend(frame.entries.iter().map(|(number, leaf)| (*number, leaf.sum)));
                }
                Ok(())
            })?;
        }
        let shortest = sizes.iter().copied().min().unwrap_or_default();
        let judged = each_block(file, size, |number, block| {
            let mut sums = written.range((number, 0)..=(number, u128::MAX));
            let is_of_a_version = tree.leaf(number).matches(block)
                || sums.any(|(_, sum)| Leaf { sum: *sum, ..Leaf::ZEROS }.matches(block));
            // A write changes the size first. So a block that reaches beyond the shortest version may be all zeros
            // still, or be a block of the former version that is cut short. Without a later version, nothing was
            // resized.
            let may_be_resized = offset_of(number + 1) > shortest && !later.is_empty();
            let is_cut_short = number + 1 == blocks_in(size) && size < tree.size();
            if is_of_a_version || (may_be_resized && (Leaf::ZEROS.matches(block) || is_cut_short)) {
                Ok(())
            } else {
                Err(PatchError::Changed)
            }
        });
        match judged {
            // A block is of no version, or the file has shrunk meanwhile.
            Err(PatchError::Changed) => Ok(false),
            other => other.map(|()| sizes.contains(&size)),
        }
    }

    /// Reads the patch of a version, and returns its length. A damaged one is noted, and later replaced by a peer's.
    ///
    /// # Errors
    /// `Damaged`, or `Lacking` if it has gone meanwhile.
    pub fn check(&self, version: ContentId) -> Result<u64, PatchError> {
        let (link, former) = {
            let state = self.state();
            let stored = state.versions.get(&version).ok_or(PatchError::Lacking)?;
            ((version, stored.patch.clone()), stored.former)
        };
        self.read_patch(&link, |file| {
            let mut reader = PatchReader::open(file)?;
            // The store knows both versions only from the name of the file.
            if (reader.header.version, reader.header.former) != (version, former) {
                return Err(PatchError::Damaged);
            }
            while let Some(frame) = reader.next_frame()? {
                reader.each_block(&frame, |_, leaf, block| {
                    if Leaf::of(block) == leaf { Ok(()) } else { Err(PatchError::Damaged) }
                })?;
            }
            Ok(link.1.bytes)
        })
    }

    /// Computes the tree of each version from the patches on the disk, and notes those as damaged that give a wrong
    /// root. This finds wrong block numbers and sizes, which the hashes of the blocks do not cover.
    pub fn check_trees(&self) {
        let mut successors = self.state().successors();
        let mut next = vec![(None, Arc::<Tree>::default())];
        while let Some((former, start)) = next.pop() {
            for version in successors.remove(&former).unwrap_or_default() {
                // A merge may have given the version another former one since the list was made. It is not damaged then.
                let link = self
                    .state()
                    .versions
                    .get(&version)
                    .filter(|stored| stored.former == former)
                    .map(|stored| (version, stored.patch.clone()));
                let mut tree = start.clone();
                let is_sound = link.is_some_and(|link| {
                    let read = self.read_patch(&link, |file| {
                        follow(&mut tree, file)?;
                        if tree.id() == version { Ok(()) } else { Err(PatchError::Damaged) }
                    });
                    read.is_ok()
                });
                // The successors of a damaged patch would fail too, through no fault of their own.
                if is_sound {
                    next.push((Some(version), tree));
                }
            }
        }
    }
}

/// Applies the leaves of a patch to the tree of its former version.
fn follow(tree: &mut Arc<Tree>, file: &File) -> Result<(), PatchError> {
    let mut reader = PatchReader::open(file)?;
    let tree = Arc::make_mut(tree);
    tree.resize(reader.header.size);
    while let Some(frame) = reader.next_frame()? {
        frame.entries.into_iter().for_each(|(number, leaf)| tree.set(number, leaf));
    }
    Ok(())
}

/// Among a few adjacent blocks, those in which a file differs from the tree or cannot be read. The version's hash
/// chooses them, so that the samples cover the whole file over time.
fn differing_sample(file: &File, tree: &Tree, version: ContentId) -> Vec<BlockNumber> {
    let drawn = usize::from_le_bytes(version.0.first_chunk().copied().unwrap_or_default());
    let first =
        drawn.checked_rem(tree.blocks().div_ceil(CHECKED_BLOCKS)).unwrap_or(0) * CHECKED_BLOCKS;
    let differs = |number: &BlockNumber| {
        let mut block = [0; BLOCK_BYTES];
        let offset = offset_of(*number);
        file.read_exact_at(slice_of(&mut block, tree.size() - offset), offset).is_err()
            || !tree.leaf(*number).matches(&block)
    };
    (first..tree.blocks().min(first + CHECKED_BLOCKS)).filter(differs).collect()
}
