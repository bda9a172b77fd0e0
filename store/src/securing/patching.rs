//! Secures a file that travels as a [patch](crate::patches).
//!
//! The job compares the file with its former version, and copies only the blocks that differ. If there is a whole copy
//! anyway, of a database or by a clone, that is compared after the pause. Then the blocks are hashed and compressed.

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
    /// `None` until the store has a version of the file.
    pub(crate) former: Option<OpenVersion>,
}

/// A patch in staging, whose version this host has.
#[derive(Debug)]
pub(crate) struct MadePatch {
    pub(crate) file: StagedCopy,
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
    Now(SecuredBytes),
    /// It would change again before the pause.
    InPause,
    /// It is copied or cloned whole.
    Afterwards,
}

impl Securer {
    pub(super) fn compare_blocks(
        &mut self,
        order: &mut FileOrder,
        file: &File,
        size: u64,
    ) -> Result<Compared, Obstacle> {
        let is_paused = self.round == Round::Pause;
        let prefers_clone = order.prefers_clone();
        let Some(start) = order.patch.as_mut().filter(|_| !prefers_clone) else {
            return Ok(Compared::Afterwards);
        };
        let former = match &start.former {
            Some(_) if order.method == Method::CopyInPause && !is_paused => {
                return Ok(Compared::InPause);
            }
            Some(former) => former.clone(),
            None if is_paused => return Ok(Compared::Afterwards),
            None => start.former.insert(start.store.import(file, size)?).clone(),
        };
        let tree = start.store.tree(former.version)?;
        let (numbers, blocks) = self.copier.copy_changed(file, size, &tree)?;
        let is_as_expected =
            numbers.is_empty() && size == tree.size() && order.expected == Some(former.version);
        Ok(Compared::Now(if is_as_expected {
            SecuredBytes::Expected
        } else {
            SecuredBytes::Blocks(Box::new((ChangedBlocks { former, size, numbers }, blocks)))
        }))
    }

    /// Whether a file has a version that the store has. `None` if it does not have that.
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
    /// Turns the changed blocks, or a finished copy, into a patch.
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
            _ => return Ok(()),
        };
        let mut file = copier.create()?;
        let CutCopy::Staged(name) = &file.place else {
            return Err(Obstacle::NoRoom(blocks.stat.size));
        };
        let opened = store.make(changed, &blocks.open()?, (&copier.staging, name))?;
        file.stat = file.open()?.stat()?;
        self.bytes = SecuredBytes::Patch(Box::new(MadePatch { file, opened, size: changed.size }));
        Ok(())
    }
}
