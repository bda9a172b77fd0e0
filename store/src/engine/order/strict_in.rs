//! The rule `order=strict`, on the way into this disk: a change is placed after all earlier files have arrived, and
//! changes that wait for this are placed in log order.
//!
//! Deletions come last. An index that changes again while it waits moves to the end, and until it is placed this disk
//! has the old one, which names the deleted files.

use pickbox_raft::core::ids::Index as LogIndex;

use crate::engine::fatal::Fatal;
use crate::engine::inbound::wait_reason::WaitReason;
use crate::engine::state::Engine;
use crate::folder::Kind;
use crate::record::{Body, FileId, Record};

impl Engine {
    /// Notes the result of an attempt to place a file.
    pub(in crate::engine) fn note_strict_wait(
        &mut self,
        id: FileId,
        why: Option<&WaitReason>,
    ) -> Result<(), Fatal> {
        if why != Some(&WaitReason::StrictOrder) {
            self.order.strict.leave(id);
        }
        let since = match why {
            // A new file is missing since its creation, whatever versions it had since.
            Some(WaitReason::Content(_)) if self.row_of(id)?.is_none() => Some(id.index),
            Some(WaitReason::Content(_)) => self.index.record(id)?.as_ref().map(Record::made),
            _ => None,
        };
        self.order.strict.set_lacking(id, since);
        Ok(())
    }

    /// Whether a file has to wait because of `order=strict`.
    pub(super) fn waits_in_strict_order(&mut self, id: FileId) -> Result<bool, Fatal> {
        if self.index.rules().is_empty() || self.is_aside(id)? {
            return Ok(false);
        }
        let (turn, entry) = if let Some(record) = self.index.record(id)? {
            let kind = if record.body == Body::Directory { Kind::Directory } else { Kind::File };
            let local = self.row_of(id)?;
            let is_strict = match local {
                Some(local) => self.is_strict_row(local)?,
                None => self.index.path_of(id)?.is_some_and(|path| self.is_strict(&path, kind)),
            };
            // A new directory shows nothing, and a file without its content has to request it.
            let is_new_directory = kind == Kind::Directory && local.is_none();
            if !is_strict || is_new_directory || self.lacks_bytes(id)? {
                return Ok(false);
            }
            (record.changed, record.changed)
        } else {
            let Some(local) = self.row_of(id)? else { return Ok(false) };
            if !self.is_strict_row(local)? {
                return Ok(false);
            }
            // After a start, the entry of a deletion is not known.
            let since = self.inbound.unplaced.since_of(id).filter(|it| *it > LogIndex::ZERO);
            (LogIndex::MAX, since.unwrap_or(LogIndex::MAX))
        };
        let (inbound, strict) = (&self.inbound, &mut self.order.strict);
        // Files that were not tried yet may turn out to lack their content.
        let next = inbound.unplaced.first(1).pop().and_then(|it| inbound.unplaced.since_of(it));
        Ok(!strict.enter(id, turn)
            || strict.lacks_content(id, entry)
            || next.is_some_and(|since| since <= entry))
    }

    /// Places strict changes whose turn has come, up to `most`.
    pub(in crate::engine) fn place_strict(&mut self, most: usize) -> Result<(), Fatal> {
        for _ in 0..most {
            let Some(id) = self.order.strict.first() else { break };
            if self.is_short_of_space() {
                break;
            }
            self.try_place(id)?;
            if self.order.strict.first() == Some(id) {
                break;
            }
        }
        Ok(())
    }
}
