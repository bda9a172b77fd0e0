//! Sends and places git's `index` and `tables.list`, the two files that git rewrites as a whole for any change.
//!
//! Even `git status` rewrites the index, with this host's inodes and times. If such a *refresh* won a conflict against
//! a commit, the next commit would undo the last. The log reads no files, so each version is sent with a *note*: a
//! fingerprint of what an index stages, or the newest update index of a list of ref tables.

use pickbox_fs::{Dir, Found};
use pickbox_types::name::{Name, RelPath};
use pickbox_types::op::{Incoming, Note};
use pickbox_types::record::Body;
use pickbox_types::stat::Stat;
use pickbox_types::{git_index, reftable};

use super::reading::{READ_BYTES_MAX, named};
use crate::engine::fatal::Fatal;
use crate::engine::inbound::wait_reason::WaitReason;
use crate::engine::outbound::wall_clock::wall_time;
use crate::engine::pending::reason::Blocker;
use crate::engine::state::Engine;
use crate::placed::LocalId;

/// A lock that git has not written to for so long was left behind, or waits for a person. It delays placing no further.
const LOCK_SECS_MAX: u64 = 8;

/// The two files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WholeFile {
    Index,
    List,
}

impl WholeFile {
    fn of(name: &Name) -> Option<Self> {
        match name.as_bytes() {
            b"index" => Some(Self::Index),
            name => (name == reftable::LIST.as_bytes()).then_some(Self::List),
        }
    }

    fn lock(self) -> Name {
        named(if self == Self::Index { "index.lock" } else { "tables.list.lock" })
    }
}

impl Engine {
    /// The note for a new version at a path, if it is an index or a list of tables.
    pub(in crate::engine) fn git_note(
        &mut self,
        id: LocalId,
        path: &RelPath,
        new: &Incoming,
    ) -> Result<Result<Option<Note>, Blocker>, Fatal> {
        let found = path.names().next_back().as_ref().and_then(WholeFile::of);
        // The engine's one thread reads and parses the file, so its size is limited. A version without a note counts as
        // a real change in a conflict.
        let (Some(which), Body::File { size: ..=READ_BYTES_MAX, content }) = (found, &new.body)
        else {
            return Ok(Ok(None));
        };
        let Some((directory, name)) = path.split() else { return Ok(Ok(None)) };
        // `index` is a common name. Only beside a `HEAD` is it git's.
        let head = directory.join(&named("HEAD"));
        // Another program's file must not lose a conflict as a mere refresh. After a failed look the note is made, or a
        // refresh of a real index could win against a commit. A list of tables has no `HEAD` beside it.
        if which == WholeFile::Index && self.disk.folder.look(&head) == Found::Absent {
            return Ok(Ok(None));
        }
        let bytes = match new.inline.clone() {
            Some(bytes) => bytes,
            None => match self.read_of_git(&directory, &name) {
                // The hash shows that these are the bytes that are being sent. The note must not describe a later
                // version.
                Some(bytes) if content.names(&bytes) => bytes,
                // git has replaced it since. Without a note, a mere refresh would count as a change. So the row leaves
                // the outbox, where each attempt would meet the same stale version, until the new one is read.
                Some(_) if self.is_replaced(id)? => {
                    self.pending.unqueue(id);
                    self.look_again(id)?;
                    return Ok(Err(Blocker::Unsettled));
                }
                // The read failed, or the bytes differ although no newer version is to be expected from a look. Waiting
                // might never end, so it goes without a note, and counts as a real change in a conflict.
                _ => return Ok(Ok(None)),
            },
        };
        Ok(Ok(match which {
            // This number decides no conflict. If a later list that builds on this one loses, it tells which of that
            // list's updates are lost.
            WholeFile::List => reftable::newest_update(&bytes).map(Note::Reftable),
            WholeFile::Index => {
                // A split index has most of its entries in a second file, `sharedindex.ID`.
                git_index::fingerprint(&bytes, |name| self.read_of_git(&directory, name))
                    .map(Note::GitIndex)
            }
        }))
    }

    /// Whether the file of a row may have changed since it was seen. A file that is sent from a copy, because it keeps
    /// changing, does not count: it would never be found unchanged.
    pub(super) fn is_replaced(&mut self, id: LocalId) -> Result<bool, Fatal> {
        let Some(row) = self.row(id)? else { return Ok(false) };
        let now = self.look(row.parent, &row.name);
        // A failed look counts as a change, so the callers wait for the watcher. If git has replaced the file, a
        // refresh would otherwise go without its note, or a table be deleted before the list that drops it is sent.
        let is_same =
            row.seen.is_some_and(|seen| now.is_surely(|now| seen.stat.same_content_hint(now)));
        Ok(!is_same && !self.contents.snapshots.is_on_offer(id))
    }

    /// Waits while git is rewriting a file that is about to be replaced, or has just done so. git would rename its
    /// version over the one that arrives, and nobody would know that it is based on the one before. A look that fails
    /// (`may_be`) could hide just that, so it makes the file wait too.
    pub(in crate::engine) fn await_git(
        &mut self,
        dir: &Dir,
        parent: LocalId,
        name: &Name,
        seen: &Stat,
    ) -> Result<Option<WaitReason>, Fatal> {
        // There is no test for `HEAD` here. Another program's `index` loses nothing by these short waits.
        let Some(which) = WholeFile::of(name) else { return Ok(None) };
        let now = wall_time(&self.disk.folder);
        // The age of the lock is taken in both directions, or a stale lock with a time in the future would block
        // placing until then.
        // RACE: if git takes the lock and reads the file between these looks and the exchange, its version replaces the
        // arriving one, which goes to the history.
        if dir.look(&which.lock()).may_be(|lock| now.secs.abs_diff(lock.mtime.secs) < LOCK_SECS_MAX)
        {
            return Ok(Some(WaitReason::GitLock));
        }
        // git has just renamed a new version into place. That has to be seen first, so that it counts as a concurrent
        // edit.
        if dir.look(name).may_be(|now| !now.same_inode(seen)) {
            self.ask_while_waiting(parent, name)?;
            return Ok(Some(WaitReason::Look(parent, name.clone())));
        }
        Ok(None)
    }
}
