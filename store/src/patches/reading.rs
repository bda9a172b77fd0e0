//! How versions leave the store: into files of the folder, and as patches for other hosts. Each block is checked on its way.

use std::collections::BTreeSet;
use std::sync::Arc;

use pickbox_fs::{Dir, File};
use pickbox_types::block_tree::{BLOCK_BYTES, Block};
use pickbox_types::content_id::ContentId;

use super::adding::{each_block, require_room};
use super::format::{Header, PatchReader, PatchWriter};
use super::store::Chain;
use super::tree::{BlockNumber, Leaf, blocks_in, offset_of};
use super::{PatchError, PatchStore, Summary, Tree};
use crate::contents::live_file::slice_of;

/// The blocks of a file that are compared with the tree whenever it is patched. A scrub cannot finish a busy file.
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

    fn flush(&mut self) -> Result<(), PatchError> {
        let offset = offset_of(self.first);
        self.file
            .write_sparse_at(slice_of(&mut self.run, self.size.saturating_sub(offset)), offset)?;
        self.run.clear();
        Ok(())
    }
}

impl PatchStore {
    /// The tree of a version that is about to get a successor.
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
            chain.iter().enumerate().find_map(|(at, (it, _))| Some((at, in_memory(it)?.clone())))
        };
        let (count, mut tree) = cached.unwrap_or((chain.len(), Arc::default()));
        let links = chain.get(..count).unwrap_or_default();
        if let Some((version, _)) = links.first() {
            let start = tree.clone();
            links
                .iter()
                .rev()
                .try_for_each(|link| self.read_patch(link, |file| follow(&mut tree, file)))?;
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
        let (zeros, mut wanted): (BTreeSet<_>, BTreeSet<_>) =
            numbers.into_iter().partition(|it| tree.leaf(*it) == Leaf::ZEROS);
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
                    let is_its = |number, leaf| tree.leaf(number) == leaf;
                    if frame
                        .entries
                        .iter()
                        .any(|(it, leaf)| wanted.contains(it) && is_its(*it, *leaf))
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
        // A leaf has changed since the tree was read.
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
        (dir, file): (&Dir, &File),
        from: Option<ContentId>,
        to: ContentId,
    ) -> Result<(), PatchError> {
        let former = from.map_or(Ok(Arc::default()), |it| self.load(&self.chain(it)?))?;
        let chain = self.chain(to)?;
        let tree = self.load(&chain)?;
        let mut numbers = tree.differing(&former);
        require_room(dir, offset_of(numbers.len()))?;
        if file.stat()?.size != tree.size() {
            file.resize(tree.size())?;
        }
        if from.is_some() {
            numbers.extend(differing_sample(file, &tree, to));
        }
        let mut writer = BlockWriter { file, size: tree.size(), first: 0, run: Vec::new() };
        self.read_blocks(&chain, &tree, numbers, |number, _, block| writer.push(number, block))?;
        writer.flush()
    }

    /// The summary of a version for a peer that has a `wanted` one of this size.
    ///
    /// # Errors
    /// If the basis cannot be read.
    pub fn summary(
        &self,
        basis: ContentId,
        (wanted, size): (ContentId, u64),
    ) -> Result<Summary, PatchError> {
        Ok(Summary::of(&*self.tree(basis)?, wanted, blocks_in(size)))
    }

    /// Writes the patch from the basis of a summary to a version into an empty file. `dir` is on the same disk.
    ///
    /// # Errors
    /// If the version cannot be read, or the disk refuses.
    pub fn write_patch(
        &self,
        (dir, file): (&Dir, &File),
        summary: &Summary,
        version: ContentId,
    ) -> Result<(), PatchError> {
        let chain = self.chain(version)?;
        let basis = summary.basis.map(|it| self.load(&self.chain(it)?));
        let sound_basis = basis.as_ref().and_then(|it| it.as_ref().ok());
        let tree = self.load_beside(&chain, summary.basis.zip(sound_basis))?;
        let numbers = match basis {
            None => tree.differing(&Tree::default()),
            Some(Ok(basis)) => tree.differing(&basis),
            Some(Err(_)) => summary.lacking(&tree),
        };
        let stored = chain.iter().map(|(_, patch)| patch.bytes).sum();
        require_room(dir, offset_of(numbers.len()).min(stored))?;
        let mut writer = PatchWriter::new(file);
        self.read_blocks(&chain, &tree, numbers, |number, leaf, block| {
            writer.push(number, leaf, block)
        })?;
        writer.finish(Header { former: summary.basis, version, size: tree.size() }, self.nonce())
    }

    /// Whether a file has nothing but what interrupted patches from `former` to `later` versions can leave: the size of one
    /// of them, and in each block the bytes of one of them.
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
            let link = self.state().versions.get(version).map(|it| (*version, it.patch.clone()));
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
            let is_known = tree.leaf(number).matches(block)
                || sums.any(|(_, sum)| Leaf { sum: *sum, ..Leaf::ZEROS }.matches(block))
                // A change of the size comes first, and cuts such a block short or fills it with zeros.
                || offset_of(number + 1) > shortest
                    && !later.is_empty()
                    && (Leaf::ZEROS.matches(block)
                        || number + 1 == blocks_in(size) && size < tree.size());
            if is_known { Ok(()) } else { Err(PatchError::Changed) }
        });
        match judged {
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

    /// Computes the tree of each version from the patches on the disk, which finds wrong numbers of blocks and wrong sizes.
    pub fn check_trees(&self) {
        let mut successors = self.state().successors();
        let mut next = vec![(None, Arc::<Tree>::default())];
        while let Some((former, start)) = next.pop() {
            for version in successors.remove(&former).unwrap_or_default() {
                let link = self
                    .state()
                    .versions
                    .get(&version)
                    .filter(|it| it.former == former)
                    .map(|it| (version, it.patch.clone()));
                let mut tree = start.clone();
                let is_sound = link.is_some_and(|link| {
                    let read = self.read_patch(&link, |file| {
                        follow(&mut tree, file)?;
                        if tree.id() == version { Ok(()) } else { Err(PatchError::Damaged) }
                    });
                    read.is_ok()
                });
                next.extend(is_sound.then_some((Some(version), tree)));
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

/// Among a few blocks that the version chooses, those in which a file differs from the tree or cannot be read.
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
