//! Finds and removes the bytes of a forgotten version in the places beside the history and the log.
//!
//! `pickbox forget` promises that no host keeps an old version, such as a leaked secret. The bytes can also be in the
//! folder, in quarantine or in staging, from where they would enter the history after it was cleared. And they can be
//! in a log or in files that the node set aside.

use std::collections::BTreeSet;

use pickbox_fs::{Dir, FolderError};
use pickbox_raft_core::ids::Index;
use pickbox_types::content_id::ContentId;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::record::Body;
use pickbox_types::stat::Kind;
use rustix::io::Errno;

use crate::contents::ContentCommand;
use crate::contents::file_hash::FileIds;
use crate::engine::disk::state_dir::{DISCARDED, names_in};
use crate::engine::fatal::Fatal;
use crate::engine::inbound::staged::content_of_whole;
use crate::engine::ports::Outgoing;
use crate::engine::state::Engine;
use crate::placed::LocalId;

/// Files that are checked for whether the folder still has a forgotten version of them. With more, the node waits.
const UNPLACED_MAX: usize = 1_024;

/// The ids of a file. One that cannot be read may be a forgotten one, so that is an error.
fn ids_of(dir: &Dir, name: &Name) -> Result<FileIds, FolderError> {
    FileIds::of(&dir.open_read(name)?).map_err(|error| {
        let errno = Errno::from_io_error(&error).unwrap_or(Errno::IO);
        FolderError::from_errno(dir.path().join(name), errno)
    })
}

impl Engine {
    /// Why a forgotten content is, or may be, on its way into the history, in words for the status. While there is such
    /// a reason, clearing the history is not final. Any one reason suffices, so only the first is named, and staging is
    /// cleared when no other is left.
    pub(super) fn forget_obstacle(
        &mut self,
        through: Index,
    ) -> Result<Option<&'static str>, Fatal> {
        // A file that has yet to be updated may still have the forgotten version, which placing moves into the history.
        // Only changes up to the entry that forgot it, `through`, can have displaced it.
        let unplaced = self.inbound.unplaced.all().take_while(|(since, _)| *since <= through);
        for (number, (_, file)) in unplaced.enumerate() {
            let row = self.row_of(file)?;
            // The check is repeated at each tick, so it is bounded. A file beyond the bound may have the forgotten
            // version, and counts as if it had.
            if number >= UNPLACED_MAX || row.map_or(Ok(false), |id| self.is_of_forgotten(id))? {
                return Ok(Some(
                    "its folder still has a forgotten version; `pickbox status` there says why",
                ));
            }
        }
        // A former version goes from quarantine into the history when its last writer has closed it.
        for id in self.pending.quarantined() {
            if self.is_of_forgotten(id)? {
                return Ok(Some(
                    "a program there may still have a forgotten version open; restart it",
                ));
            }
        }
        // Until then, the rows that were checked above may not show what the disk has.
        if !self.has_scanned() {
            return Ok(Some("it has not scanned its folder yet"));
        }
        // The patches of a service's large file build on each other, so a forgotten one goes only by a merge.
        if self.disk.history.patches().has_forgotten() {
            self.disk.history.request_trim();
            return Ok(Some("it is merging the patches of a large file"));
        }
        Ok(self.clear_staging()?.then_some("it is ending a transfer"))
    }

    /// Whether the file of a row has a forgotten content, or is an edit of one that is not read yet.
    ///
    /// An unread file counts with the content of its base, since it may turn out to be unchanged. A file that is gone
    /// has no bytes.
    fn is_of_forgotten(&self, id: LocalId) -> Result<bool, Fatal> {
        let Some(row) = self.row(id)? else { return Ok(false) };
        let base = row.base.as_ref().map(|base| &base.view.body);
        match row.seen.as_ref().and_then(|seen| seen.body.as_ref().or(base)) {
            Some(Body::File { content, .. }) => Ok(self.index.is_forgotten(*content)?),
            _ => Ok(false),
        }
    }

    /// Begins to remove forgotten contents from staging. Returns whether it found any, so that the caller checks again.
    ///
    /// The remnants of broken transfers (`t.rest.N`) all go, since they may be of any file.
    fn clear_staging(&mut self) -> Result<bool, Fatal> {
        let mut is_left = false;
        let mut has_remnants = false;
        // A fetch that went on would bring the content back after the history was cleared. `release_unwanted` has it
        // ended unless something still waits for it.
        for content in self.contents.transfers.fetching.clone() {
            if self.index.is_forgotten(content)? {
                is_left = true;
                self.release_unwanted(Some(content));
            }
        }
        for name in names_in(&self.disk.staging)? {
            let text = String::from_utf8_lossy(name.as_bytes());
            has_remnants |= text.starts_with("t.rest.");
            let Some(content) = text.rsplit('.').next().and_then(ContentId::parse_hex) else {
                continue;
            };
            if !self.index.is_forgotten(content)? {
                continue;
            }
            is_left = true;
            // A whole content takes the usual way into the history, and is removed there. That way tells the content
            // worker, which would otherwise believe that staging still has it. Names with `t.` are the transfers of the
            // content worker, which removes them itself.
            if content_of_whole(&name).is_some() {
                // The worker counts one offer of the given node as used. With another node's id, it could take an offer
                // for done whose change is still to come.
                self.retire_staged(content, self.me);
            } else if !text.starts_with("t.") {
                // This is `k.HASH`, a small content that the engine wrote here to move it into the history at once. It
                // is left only if that failed.
                self.disk.staging.unlink(&name)?;
            }
        }
        if has_remnants {
            self.out.push_back(Outgoing::Content(ContentCommand::DropRemnants));
        }
        // The worker removes its files later, so the purge is not final until a check finds none.
        Ok(is_left || has_remnants)
    }

    /// Removes the log that was set aside when this node was admitted anew. Nothing reads it.
    pub(super) fn remove_former_log(&self) -> Result<(), Fatal> {
        let names = ["lost", "raft"].map(|name| Name::made(name.to_owned()));
        let Some(dir) = below(&self.disk.state.dir()?, names)? else { return Ok(()) };
        for name in names_in(&dir)? {
            // These two have no contents of files. `identity` is moved here last, so the next admission tells by it
            // that the files here are of a finished move, and removes them. `run` only lists the node's former runs;
            // nothing depends on it staying.
            if !matches!(name.as_bytes(), b"identity" | b"run") {
                dir.unlink(&name)?;
            }
        }
        Ok(())
    }

    /// Removes the files with forgotten contents from one directory of those that `--discard-local` moved aside.
    /// Returns its subdirectories.
    ///
    /// The other files may be a user's only copies, and stay. Only files with one of the forgotten `sizes` are hashed.
    pub(super) fn clear_discarded(
        &self,
        path: &RelPath,
        sizes: &BTreeSet<u64>,
    ) -> Result<Vec<RelPath>, Fatal> {
        let mut directories = BTreeSet::new();
        // The files were moved into the state directory, or into the one on the folder's own mount.
        for top in [Some(&self.disk.state.dir()?), self.disk.state.near().map(|(near, _)| near)]
            .into_iter()
            .flatten()
        {
            let names = [Name::made(DISCARDED.to_owned())].into_iter().chain(path.names());
            let Some(dir) = below(top, names)? else { continue };
            for name in names_in(&dir)? {
                let stat = dir.stat(&name)?;
                if stat.kind == Kind::Directory {
                    directories.insert(path.join(&name));
                } else if stat.kind == Kind::File
                    // A symlink or a pipe has no content to hash. The size only saves reading the other files, and the
                    // hash decides: a file with other bytes must stay. The log may know a large file by its SHA-256 or
                    // by a hash over its blocks, so both ids are tried.
                    && sizes.contains(&stat.size)
                    && ids_of(&dir, &name)?.find(|id| self.index.is_forgotten(id))?.is_some()
                {
                    dir.unlink(&name)?;
                }
            }
        }
        Ok(directories.into_iter().collect())
    }
}

/// The directory that one or more names lead to, if it exists.
fn below(top: &Dir, names: impl IntoIterator<Item = Name>) -> Result<Option<Dir>, Fatal> {
    let mut found: Option<Dir> = None;
    for name in names {
        found = match found.as_ref().unwrap_or(top).open_dir(&name) {
            Err(FolderError::Absent(_)) => return Ok(None),
            other => Some(other?),
        };
    }
    Ok(found)
}
