//! Recognises files of a former folder that the cluster has renamed since.
//!
//! The log keeps no former names. But a rename keeps content and modification time, and leaves nothing at the old name.
//! So a file with both, whose twin in the log has moved and is not in this folder, is that twin under its old name.

use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;
use crate::history_rows::HistoryFilter;
use crate::name::{DEPTH_MAX, RelPath};
use crate::reconcile::View;
use crate::record::{Body, FileId};

/// Files and old versions with the same content that are looked at.
const TWINS_MAX: usize = 64;

impl Engine {
    /// Whether the log has this file at another path, or had it in another directory.
    pub(super) fn was_renamed(&mut self, view: &View) -> Result<bool, Fatal> {
        let Body::File { content, size } = view.body else { return Ok(false) };
        let (mtime, mut paths) = (view.attributes.mtime, Vec::new());
        for id in self.index.holders_of_content(content, TWINS_MAX)? {
            let record = self.index.record(id)?;
            if record.is_some_and(|record| record.attributes.mtime == mtime)
                && self.has_moved(id)?
            {
                paths.extend(self.index.path_of(id)?);
            }
        }
        // Under another name, an old version may be a backup that a user made before an edit.
        let is_namesake =
            |path: &RelPath| path.split().is_some_and(|(_, name)| name == view.place.name);
        let old = self.index.newest_history(&HistoryFilter::Content(content), TWINS_MAX)?;
        let old = old.into_iter().filter(|row| row.attributes.mtime == mtime);
        paths.extend(old.map(|row| row.path).filter(is_namesake));
        // If the twin was here too, this is a copy.
        let Some(adoption) = &self.lifecycle.adoption else { return Ok(false) };
        let was_here = |path: &RelPath| {
            let Some((parent, name)) = path.split() else { return false };
            let stat = self.disk.folder.dir(&parent).and_then(|dir| dir.stat(&name));
            stat.is_ok_and(|stat| {
                (stat.size, stat.mtime) == (size, mtime) && adoption.was_there(&stat)
            })
        };
        Ok(paths.iter().any(|path| !was_here(path)))
    }

    /// Whether a file of the log, or a directory above it, got its name later than it was made.
    fn has_moved(&mut self, mut id: FileId) -> Result<bool, Fatal> {
        for _ in 0..DEPTH_MAX {
            let Some(record) = self.index.record(id)? else { break };
            if record.named > id.index {
                return Ok(true);
            }
            id = record.parent;
        }
        Ok(false)
    }
}
