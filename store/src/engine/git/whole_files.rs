//! Sends and places the index and the list of tables.

use pickbox_fs::{Dir, Found};
use pickbox_types::level::Level;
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

/// A lock that git has not written to for so long was left behind, or waits for a person.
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
        let (Some(which), Body::File { size: ..=READ_BYTES_MAX, content }) = (found, &new.body)
        else {
            return Ok(Ok(None));
        };
        let Some((directory, name)) = path.split().filter(|_| self.index.level() >= Level::RULES)
        else {
            return Ok(Ok(None));
        };
        let head = directory.join(&named("HEAD"));
        if which == WholeFile::Index && self.disk.folder.look(&head) == Found::Absent {
            return Ok(Ok(None));
        }
        let bytes = match new.inline.clone() {
            Some(bytes) => bytes,
            None => match self.read_of_git(&directory, &name) {
                Some(bytes) if content.names(&bytes) => bytes,
                // git has replaced it since. Without a note, a mere refresh would count as a change.
                Some(_) if self.is_replaced(id)? => {
                    self.pending.unqueue(id);
                    self.look_again(id)?;
                    return Ok(Err(Blocker::Unsettled));
                }
                _ => return Ok(Ok(None)),
            },
        };
        Ok(Ok(match which {
            WholeFile::List => reftable::newest_update(&bytes).map(Note::Reftable),
            WholeFile::Index => {
                git_index::fingerprint(&bytes, |name| self.read_of_git(&directory, name))
                    .map(Note::GitIndex)
            }
        }))
    }

    /// Whether the file of a row has changed since it was seen, and is not sent from a snapshot.
    pub(super) fn is_replaced(&mut self, id: LocalId) -> Result<bool, Fatal> {
        let Some(row) = self.row(id)? else { return Ok(false) };
        let now = self.look(row.parent, &row.name);
        let is_same =
            row.seen.is_some_and(|seen| now.is_surely(|now| seen.stat.same_content_hint(now)));
        Ok(!is_same && !self.contents.snapshots.is_on_offer(id))
    }

    /// Waits while git is rewriting a file that is about to be replaced, or has just done so. git would rename its
    /// version over the one that arrives, and nobody would know that it is based on the one before.
    pub(in crate::engine) fn await_git(
        &mut self,
        dir: &Dir,
        parent: LocalId,
        name: &Name,
        seen: &Stat,
    ) -> Result<Option<WaitReason>, Fatal> {
        let Some(which) = WholeFile::of(name) else { return Ok(None) };
        let now = wall_time(&self.disk.folder);
        // RACE: if git takes the lock and reads the file between these looks and the exchange, its version replaces the
        // arriving one, which goes to the history.
        if dir.look(&which.lock()).may_be(|it| now.secs.abs_diff(it.mtime.secs) < LOCK_SECS_MAX) {
            return Ok(Some(WaitReason::GitLock));
        }
        if dir.look(name).may_be(|now| !now.same_inode(seen)) {
            self.ask_while_waiting(parent, name)?;
            return Ok(Some(WaitReason::Look(parent, name.clone())));
        }
        Ok(None)
    }
}
