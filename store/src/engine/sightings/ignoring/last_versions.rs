//! Copies the last version of a file into the history when a new ignore rule takes it out of the cluster's tree.
//!
//! A deleted file is moved into the history, but this one stays in the folder, so it has to be copied. That is done a
//! few pieces a pass, so that edits do not wait. A program may write to the file meanwhile. The copy is kept only if it
//! has the hash of the version, so a log file that has only grown since then still gives its version.

use std::collections::VecDeque;

use pickbox_fs::File;
use pickbox_types::content_id::ContentId;
use pickbox_types::hasher::ContentCheck;
use pickbox_types::name::{Name, RelPath};

use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;
use crate::placed::Placed;

/// The copy in staging. A start removes it, like any draft.
const STAGED: &str = "t.draft.untracked";
/// The bytes of one read, and the reads of one pass.
const PIECE_BYTES: u64 = 1 << 20;
const PIECES_PER_PASS: usize = 16;

/// A version that is still to be copied.
#[derive(Debug)]
struct LastVersion {
    path: RelPath,
    content: ContentId,
    size: u64,
}

/// A copy that is being made.
#[derive(Debug)]
struct Copying {
    version: LastVersion,
    from: File,
    to: File,
    done: u64,
    check: ContentCheck,
}

/// The versions that are still to be copied.
#[derive(Debug, Default)]
pub(super) struct LastVersions {
    waiting: VecDeque<LastVersion>,
    copying: Option<Copying>,
}

impl Copying {
    /// Copies the next piece.
    fn advance(&mut self) -> std::io::Result<()> {
        let length = (self.version.size - self.done).min(PIECE_BYTES);
        let mut piece = vec![0; usize::try_from(length).map_err(std::io::Error::other)?];
        self.from.read_exact_at(&mut piece, self.done)?;
        self.to.write_all_at(&piece, self.done)?;
        self.check.update(&piece);
        self.done += length;
        Ok(())
    }
}

impl Engine {
    /// Queues the file of a row to be copied, if it turns out to have this content. An empty file has no bytes to keep.
    pub(super) fn keep_last_version(&mut self, row: &Placed, content: ContentId, size: u64) {
        // The copy is opened by path, which a file in quarantine lacks. The queue is not stored and does not follow
        // renames. Either only costs this node's copy of the version.
        if let Ok(Some(directory)) = self.path_of_row(row.parent)
            && size > 0
        {
            let version = LastVersion { path: directory.join(&row.name), content, size };
            self.sightings.ignoring.last_versions.waiting.push_back(version);
        }
    }

    pub(in crate::engine) fn has_versions_to_copy(&self) -> bool {
        let versions = &self.sightings.ignoring.last_versions;
        versions.copying.is_some() || !versions.waiting.is_empty()
    }

    /// Copies a few pieces. A failure only costs this node's copy.
    pub(in crate::engine) fn copy_last_versions(&mut self) -> Result<(), Fatal> {
        for _ in 0..PIECES_PER_PASS {
            let versions = &mut self.sightings.ignoring.last_versions;
            let mut copying = match versions.copying.take() {
                Some(copying) => copying,
                None => match versions.waiting.pop_front().map(|next| self.begin_copy(next)) {
                    Some(Some(copying)) => copying,
                    Some(None) => continue,
                    None => break,
                },
            };
            let is_read = copying.advance().is_ok();
            if is_read && copying.done < copying.version.size {
                self.sightings.ignoring.last_versions.copying = Some(copying);
                continue;
            }
            let staged = Name::made(STAGED.to_owned());
            let content = copying.version.content;
            // The hash fails after a read error or an edit. And a content that `pickbox forget` has removed must not
            // come back.
            let is_wanted = copying.check.finish().is_ok() && !self.index.is_forgotten(content)?;
            if !is_wanted || !self.keep_in_history(&staged, content) {
                drop(self.disk.staging.unlink(&staged));
            }
        }
        Ok(())
    }

    /// Opens a file and its copy. `None` if the version is not to be copied, or cannot be.
    fn begin_copy(&self, version: LastVersion) -> Option<Copying> {
        let history = &self.disk.history;
        // Unlike a move into the history, a copy takes new space, and must not fill the disk. Nor may it exceed what
        // the history is allowed to hold. A content that the history has already needs no second copy.
        let has_room = version.size <= history.room().bytes.min(self.free_bytes() / 2);
        let (directory, name) = version.path.split()?;
        if !has_room || history.has(version.content) {
            return None;
        }
        let from = self.disk.folder.dir(&directory).ok()?.open_read(&name).ok()?;
        let to = self.disk.staging.create_anew(&Name::made(STAGED.to_owned())).ok()?;
        Some(Copying { check: ContentCheck::new(version.content), version, from, to, done: 0 })
    }
}
