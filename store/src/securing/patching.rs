//! Secures a large file of a cut that travels as a [patch](crate::patches): only the blocks that differ from its former
//! version.
//!
//! The service waits while it is paused, so the pause does as little as it can: it compares the checksums of the blocks
//! with those of the former version, and copies the blocks that differ. Hashing and compressing them follows
//! afterwards. If there is a whole copy anyway, of an SQLite database or by a clone, the comparison waits until after
//! the pause too.

use std::sync::Arc;

use pickbox_fs::File;
use pickbox_types::content_id::ContentId;

use super::secured::{Obstacle, Secured, SecuredBytes, StagedCopy};
use super::{Copier, FileOrder, Method, Round, Securer};
use crate::contents::CutCopy;
use crate::patches::{ChangedBlocks, OpenVersion, PatchError, PatchStore};

/// What the patch of a file begins from.
#[derive(Clone, Debug)]
pub(crate) struct PatchStart {
    pub(crate) store: Arc<PatchStore>,
    /// The version to compare with, which this keeps in the store. `None` until the store has a version of the file.
    pub(crate) former: Option<OpenVersion>,
}

/// A patch in staging, whose version this host has.
#[derive(Debug)]
pub(crate) struct MadePatch {
    pub(crate) file: StagedCopy,
    /// Keeps the new version in the store until the cut has ended.
    pub(crate) opened: OpenVersion,
    /// The size of the version.
    pub(crate) size: u64,
}

impl From<PatchError> for Obstacle {
    fn from(error: PatchError) -> Self {
        match error {
            PatchError::Disk(errno) => errno.into(),
            // The next attempt finds that the store lacks the former version, and begins anew.
            PatchError::Lacking | PatchError::Damaged | PatchError::Changed => Self::Changed,
        }
    }
}

/// What became of a file that may be patched.
pub(super) enum Compared {
    /// It was compared, with this result.
    Now(SecuredBytes),
    /// It is compared only in the pause, because it would change again before.
    InPause,
    /// The caller copies or clones it whole. If it is patched, that copy is compared after the pause.
    Afterwards,
}

impl Securer {
    /// Copies the changed blocks of a file, if it is patched and now is the time for that.
    pub(super) fn compare_blocks(
        &mut self,
        order: &mut FileOrder,
        file: &File,
        size: u64,
    ) -> Result<Compared, Obstacle> {
        let is_paused = self.round == Round::Pause;
        // A clone is preferred when comparing would make the pause too long.
        if order.prefers_clone() {
            return Ok(Compared::Afterwards);
        }
        let Some(start) = &mut order.patch else { return Ok(Compared::Afterwards) };
        let former = match &start.former {
            Some(_) if order.method == Method::CopyInPause && !is_paused => {
                return Ok(Compared::InPause);
            }
            Some(former) => former.clone(),
            // A first version hashes and compresses all blocks. In the pause, a plain copy is quicker.
            None if is_paused => return Ok(Compared::Afterwards),
            // Before the pause it is stored even for a busy file, so that the pause has something to compare with.
            None => start.former.insert(start.store.import(file, size)?).clone(),
        };
        let tree = start.store.tree(former.version)?;
        let (numbers, blocks) = self.copier.copy_changed(file, size, &tree)?;
        // An unchanged file needs no patch only if the log has that version. One that was just imported is not in the
        // log.
        let is_as_expected =
            numbers.is_empty() && size == tree.size() && order.expected == Some(former.version);
        Ok(Compared::Now(if is_as_expected {
            SecuredBytes::Expected
        } else {
            SecuredBytes::Blocks(Box::new((ChangedBlocks { former, size, numbers }, blocks)))
        }))
    }

    /// Whether a file has the bytes of a version. `None` if the store cannot read that version, so that the caller has
    /// to hash.
    pub(super) fn has_version(
        &mut self,
        start: &PatchStart,
        version: ContentId,
        file: &File,
        size: u64,
    ) -> Option<Result<bool, Obstacle>> {
        let tree = start.store.tree(version).ok()?;
        Some(if size == tree.size() { self.copier.equals(file, &tree) } else { Ok(false) })
    }
}

impl Secured {
    /// Turns the changed blocks, or a finished copy, into a patch, if the file travels as one. This runs after the
    /// pause.
    pub(super) fn make_patch(&mut self, copier: &mut Copier) -> Result<(), Obstacle> {
        let Some(PatchStart { store, former }) = self.patch.take() else { return Ok(()) };
        let compared;
        let (changed, blocks) = match &self.bytes {
            SecuredBytes::Blocks(both) => &**both,
            SecuredBytes::Copy(copy) => {
                let file = copy.open()?;
                let size = copy.stat.size;
                let former = former.map_or_else(|| store.import(&file, size), Ok)?;
                let (numbers, blocks) =
                    copier.copy_changed(&file, size, &*store.tree(former.version)?)?;
                compared = (ChangedBlocks { former, size, numbers }, blocks);
                &compared
            }
            // A database can turn out so small that it travels inside the log's entry.
            _ => return Ok(()),
        };
        let mut file = copier.create()?;
        // Copies go to memory when the disk is full, but the store keeps its patches on the disk.
        let CutCopy::Staged(name) = &file.place else {
            return Err(Obstacle::NoRoom(blocks.stat.size));
        };
        let opened = store.make(changed, &blocks.open()?, &copier.staging, name)?;
        file.stat = file.open()?.stat()?;
        self.bytes = SecuredBytes::Patch(Box::new(MadePatch { file, opened, size: changed.size }));
        Ok(())
    }
}
