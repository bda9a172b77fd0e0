//! Delays changes of directories until the deletions below them are committed.
//!
//! A deletion may be held until a person decides. Meanwhile, a new mode, owner or place of a directory above it waits
//! too. If a closed directory is emptied and then opened, the other nodes must not show its former files.

use std::collections::HashSet;

use crate::engine::deletions::emptied_directories::{DeletionCounts, OPENS_MS};
use crate::engine::fatal::Fatal;
use crate::engine::outbound::file_order::WAIT_MS;
use crate::engine::row_view::Below;
use crate::engine::state::Engine;
use crate::folder::{FolderError, Kind, Stat};
use crate::name::DEPTH_MAX;
use crate::placed::{LocalId, Placed};

/// A directory with missing files is checked again after this.
const LOOK_AGAIN_MS: u64 = 50;
/// The rights of all users but the owner.
const OTHERS: u16 = 0o077;

impl Engine {
    /// The attributes of a directory changed on the disk.
    pub(in crate::engine) fn directory_changed(&mut self, id: LocalId, before: &Stat, now: &Stat) {
        let is_opened = now.mode & !before.mode & OTHERS != 0 || now.ids() != before.ids();
        if now.kind == Kind::Directory && is_opened {
            self.deletions.emptied.opened(id, self.clock.now_ms);
        }
    }

    /// Whether a directory was opened a moment ago. The deletions of its files may not be reported yet.
    pub(in crate::engine) fn is_just_opened(&self, id: LocalId) -> bool {
        self.deletions.emptied.is_just_opened(id, self.clock.now_ms)
    }

    /// Whether a row in the outbox is a directory whose change waits for deletions below it.
    pub(in crate::engine) fn is_being_emptied(&mut self, id: LocalId) -> Result<bool, Fatal> {
        let Some(Placed { seen: Some(seen), base, .. }) = self.row(id)? else {
            return Ok(false);
        };
        if seen.stat.kind != Kind::Directory {
            return Ok(false);
        }
        let Some(base) = base else { return Ok(self.is_just_opened(id)) };
        let since_ms = self.outbound.outbox.since_ms(id).unwrap_or_default();
        let (shown, agreed) = (seen.attributes(), &base.view.attributes);
        let is_opened = shown.mode & !agreed.mode & OTHERS != 0 || shown.owner != agreed.owner;
        // While large files below hold it back, each of them would cause another look at all its files.
        if self.is_above_held(id)? || is_opened && self.waits_for_offer(id)? {
            return Ok(true);
        }
        // Deletions are reported a little later than modes, and after a start much later. The disk already shows them.
        let is_less = if is_opened { self.lacks_files_below(id)? } else { Some(false) };
        let is_less = is_less.unwrap_or_else(|| self.clock.now_ms < since_ms + OPENS_MS);
        if is_less {
            self.deletions.emptied.wait_until(self.clock.now_ms + LOOK_AGAIN_MS);
            return Ok(true);
        }
        Ok(self.clock.now_ms < since_ms.saturating_add(WAIT_MS) && self.is_above_others(id)?)
    }

    /// Whether a file that the log has below a directory is missing or replaced on the disk. `None` if the directory
    /// has too many files to check.
    fn lacks_files_below(&mut self, id: LocalId) -> Result<Option<bool>, Fatal> {
        if let Some(missing) = self.deletions.emptied.missing.get(&id).copied() {
            if self.is_missing(missing)? {
                return Ok(Some(true));
            }
            self.deletions.emptied.missing.remove(&id);
        }
        let missing = match self.find_below(id, Self::is_missing)? {
            Below::Found(missing) => missing,
            Below::Nothing => return Ok(Some(false)),
            Below::TooMuch => return Ok(None),
        };
        if let Some(Placed { parent, name, .. }) = self.row(missing)? {
            self.ask_examine(parent, &name)?;
        }
        self.deletions.emptied.missing.insert(id, missing);
        Ok(Some(true))
    }

    /// Whether the log has the file of a row, and the disk does not have it at its place.
    fn is_missing(&mut self, id: LocalId) -> Result<bool, Fatal> {
        let Some(Placed { parent, name, seen, base: Some(base), .. }) = self.row(id)? else {
            return Ok(false);
        };
        if self.index.record(base.id)?.is_none() {
            return Ok(false);
        }
        Ok(match self.dir(parent).and_then(|dir| dir.stat(&name)) {
            Ok(found) => !seen.is_some_and(|seen| seen.stat.same_inode(&found)),
            // If the daemon may not read the directory, the file counts as present.
            Err(error) => !matches!(error, FolderError::Blocked { .. }),
        })
    }

    /// Whether the deletion of a file below a directory is held.
    pub(in crate::engine) fn is_above_held(&mut self, id: LocalId) -> Result<bool, Fatal> {
        let guard = &self.deletions.held;
        let known = DeletionCounts { ever: guard.entered(), now: guard.held_count() };
        if self.deletions.emptied.held != known {
            let rows = guard.held().collect();
            self.deletions.emptied.above_held = self.above(rows)?;
            self.deletions.emptied.held = known;
        }
        Ok(self.deletions.emptied.above_held.contains(&id))
    }

    /// Whether a deletion below a directory is in progress, or a missing file there may be one.
    pub(in crate::engine) fn is_above_others(&mut self, id: LocalId) -> Result<bool, Fatal> {
        let guard = &self.deletions.held;
        let known = DeletionCounts {
            ever: guard.entered() + self.deletions.emptied.left(),
            now: guard.fresh_count() + guard.passed().len() + self.deletions.missing.len(),
        };
        if self.deletions.emptied.is_outdated(known, self.clock.now_ms) {
            let mut rows: Vec<_> = guard.fresh().chain(guard.passed().iter().copied()).collect();
            rows.extend(self.deletions.missing.keys());
            let above = self.above(rows)?;
            self.deletions.emptied.update_others(above, known, self.clock.now_ms);
        }
        Ok(self.deletions.emptied.is_above_others(id))
    }

    /// All directories above these rows.
    fn above(&mut self, rows: Vec<LocalId>) -> Result<HashSet<LocalId>, Fatal> {
        let mut above = HashSet::new();
        for mut at in rows {
            for _ in 0..DEPTH_MAX {
                let Some(row) = self.row(at)? else { break };
                at = row.parent;
                if at == LocalId::ROOT || !above.insert(at) {
                    break;
                }
            }
        }
        Ok(above)
    }
}
