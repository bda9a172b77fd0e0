//! The open files of *drafts*, and the disk space that they may need.
//!
//! A draft is a file in staging (the daemon's directory beside the folder) that a client writes piece by piece, and
//! then commits in a transaction. It begins empty, or is first *filled* with the bytes of a version.

use std::collections::BTreeMap;

use pickbox_fs::{File, Holes};
use pickbox_types::content_id::ContentId;
use pickbox_types::files::{DRAFT_PIECE_BYTES_MAX, DraftId, FileAnswer, FileRefusal};
use pickbox_types::name::Name;
use pickbox_types::requests::{Answer, Request};

use crate::contents::staging::fits;
use crate::engine::clients::content_reads::ContentRange;
use crate::engine::clients::pending_restores::PendingRestore;
use crate::engine::clients::pending_transactions::{PendingTransaction, StagedFile};

/// Drafts at a time; each has a file open.
pub(in crate::engine) const DRAFTS_MAX: usize = 512;
/// A draft that no request names for so long is removed, since its client has probably died. Living clients pause for
/// less.
pub(in crate::engine) const DRAFT_IDLE_MS: u64 = 60 * 60 * 1_000;

/// All drafts of this run, and the transactions that use them.
#[derive(Debug, Default)]
pub(in crate::engine) struct Drafts {
    all: BTreeMap<DraftId, Draft>,
    last: u64,
    /// Drafts that begin with a version and do not have all of its bytes yet.
    filling: Vec<DraftFill>,
    /// Transactions that wait until a majority has their large contents.
    pub(super) ahead: Vec<PendingTransaction>,
    /// Restores: transactions that wait for the bytes of old versions, from the history or from other nodes.
    pub(super) returning: Vec<PendingRestore>,
}

#[derive(Debug)]
struct Draft {
    name: Name,
    file: File,
    /// Whether it began by sharing the blocks of another file (a reflink), which take no space until they are
    /// overwritten.
    is_clone: bool,
    size: u64,
    /// Bytes written so far, as an estimate of the disk space that it has taken.
    written: u64,
    used_ms: u64,
}

/// A draft that gets the bytes of a version before its client gets the answer.
#[derive(Debug)]
pub(super) struct DraftFill {
    pub(super) draft: DraftId,
    /// The next piece.
    pub(super) range: ContentRange,
    pub(super) request: Request,
}

impl DraftFill {
    pub(super) fn answer(self, answer: Answer) {
        (self.request.reply)(answer);
    }
}

/// The content that a transaction takes from a draft.
#[derive(Debug)]
pub(super) enum DraftContent {
    Bytes(Vec<u8>),
    File(StagedFile),
}

impl Drafts {
    /// Whether a draft waits for a content.
    pub(in crate::engine) fn wait_for(&self, content: ContentId) -> bool {
        self.ranges().any(|range| range.content == content)
    }

    /// Whether transactions wait until a majority has their large contents.
    pub(in crate::engine) fn await_majority(&self) -> bool {
        !self.ahead.is_empty()
    }

    /// The time at which the first draft is too old.
    pub(in crate::engine) fn due_ms(&self) -> Option<u64> {
        self.all.values().map(|draft| draft.used_ms + DRAFT_IDLE_MS).min()
    }

    /// Drafts that no request has named for too long.
    pub(super) fn idle(&self, now_ms: u64) -> Vec<DraftId> {
        let idle = self.all.iter().filter(|(_, draft)| draft.used_ms + DRAFT_IDLE_MS <= now_ms);
        idle.map(|(id, _)| *id).collect()
    }

    pub(super) fn is_full(&self) -> bool {
        self.all.len() >= DRAFTS_MAX
    }

    /// Whether `more` bytes fit beside all drafts and the space that the node needs for itself. Otherwise an upload
    /// could fill the disk, which halts replication.
    pub(super) fn has_room_for(&self, more: u64, free_bytes: u64) -> bool {
        let sum =
            |bytes: fn(&Draft) -> u64| self.all.values().map(bytes).fold(0, u64::saturating_add);
        // Each draft counts with its present size, because its holes and shared blocks take space once they are
        // written. For one that is being filled, that is only the part copied so far. The rest may take no space, as
        // shared blocks or holes, so `Engine::fill` checks the free space before each piece instead.
        let needed = sum(|draft| draft.size).saturating_add(more);
        // What the drafts have written is already missing from `free_bytes`, and would otherwise count twice. Rewrites
        // inflate `written`, so it is capped at the size.
        let taken = sum(|draft| draft.written.min(draft.size));
        fits(needed, free_bytes.saturating_add(taken))
    }

    pub(super) fn next_id(&mut self) -> DraftId {
        self.last += 1;
        DraftId(self.last)
    }

    /// Adds an empty draft.
    pub(super) fn insert(&mut self, id: DraftId, name: Name, file: File, now_ms: u64) {
        let draft = Draft { name, file, is_clone: false, size: 0, written: 0, used_ms: now_ms };
        self.all.insert(id, draft);
    }

    /// Removes a draft, and returns the name of its file for the caller to delete.
    pub(super) fn remove(&mut self, id: DraftId) -> Option<Name> {
        self.all.remove(&id).map(|draft| draft.name)
    }

    /// Removes a draft whose file a transaction takes over. `None` refuses the transaction with `NoDraft`. If the
    /// `stat` has failed, the file stays in staging until the next start.
    pub(super) fn take_file(&mut self, id: DraftId) -> Option<StagedFile> {
        let draft = self.all.remove(&id)?;
        let stat = draft.file.stat().ok()?;
        Some(StagedFile { name: draft.name, stat })
    }

    pub(super) fn size(&self, id: DraftId) -> Option<u64> {
        self.all.get(&id).map(|draft| draft.size)
    }

    /// Lets a draft share the blocks of a file, where the file system can.
    pub(super) fn share(&mut self, draft: DraftId, source: &File) {
        if let Some(draft) = self.all.get_mut(&draft) {
            draft.is_clone = draft.file.clone_from(source);
        }
    }

    /// Writes into a draft, and returns its new size. The client gets `NoSpace` for any failure of the disk; only the
    /// daemon's log has the real error.
    pub(super) fn write(
        &mut self,
        id: DraftId,
        offset: u64,
        data: &[u8],
        now_ms: u64,
    ) -> Result<u64, Answer> {
        let Some(draft) = self.all.get_mut(&id) else {
            return Err(Answer::File(FileAnswer::Not(FileRefusal::NoDraft)));
        };
        draft.used_ms = now_ms;
        if let Err(error) = draft.file.write_all_at(data, offset) {
            log::warn!("event=draft_failed error=\"{error}\"");
            return Err(Answer::NoSpace);
        }
        // An empty write does not extend the file, whatever its offset.
        if !data.is_empty() {
            draft.size = draft.size.max(offset + length_of(data));
            draft.written = draft.written.saturating_add(length_of(data));
            // A range that is written again takes no more space, and `has_room_for` would give credit for it twice. In
            // a draft with holes, the size does not cap that. `sparse_bytes` is what such a file takes on the disk, and
            // `None` for any other.
            if let Some(allocated) = draft.file.sparse_bytes() {
                draft.written = draft.written.min(allocated);
            }
        }
        Ok(draft.size)
    }

    /// Reads from a draft. One that cannot be read is reported as `NoDraft` too, and stays until it is dropped or idle.
    pub(super) fn read(
        &mut self,
        id: DraftId,
        offset: u64,
        length: usize,
        now_ms: u64,
    ) -> FileAnswer {
        let Some(draft) = self.all.get_mut(&id) else {
            return FileAnswer::Not(FileRefusal::NoDraft);
        };
        draft.used_ms = now_ms;
        let rest = draft.size.saturating_sub(offset);
        // The client chooses `length`, so the first limit bounds the memory. A read beyond the end (`rest`) would fail.
        let length =
            length.min(DRAFT_PIECE_BYTES_MAX).min(usize::try_from(rest).unwrap_or(usize::MAX));
        let mut data = vec![0; length];
        match draft.file.read_exact_at(&mut data, offset) {
            Ok(()) => FileAnswer::Bytes(data),
            Err(error) => {
                log::warn!("event=draft_unreadable error=\"{error}\"");
                FileAnswer::Not(FileRefusal::NoDraft)
            }
        }
    }

    /// What the drafts that are being filled need next, in their order.
    pub(super) fn ranges(&self) -> impl Iterator<Item = ContentRange> + '_ {
        self.filling.iter().map(|fill| fill.range)
    }

    pub(super) fn push_fill(&mut self, fill: DraftFill) {
        self.filling.push(fill);
    }

    /// Takes out the draft at a position of [`Self::ranges`].
    pub(super) fn take_fill(&mut self, position: usize) -> DraftFill {
        self.filling.remove(position)
    }

    /// Gives a draft the next piece of its version.
    pub(super) fn add_piece(
        &mut self,
        fill: &mut DraftFill,
        piece: &[u8],
        now_ms: u64,
    ) -> Result<(), Answer> {
        let Some(draft) = self.all.get_mut(&fill.draft) else {
            return Err(Answer::File(FileAnswer::Not(FileRefusal::NoDraft)));
        };
        // Writes only the pages that differ, so that a clone goes on sharing the others.
        let mut written = draft.file.update_at(piece, fill.range.offset, Holes::Pages);
        if fill.range.is_last() {
            // Sets the exact size: the file that was cloned may be longer, and zeros at the end may have been left a
            // hole.
            written = written.and_then(|()| Ok(draft.file.resize(fill.range.size)?));
        }
        if let Err(error) = written {
            log::warn!("event=draft_failed error=\"{error}\"");
            return Err(Answer::NoSpace);
        }
        fill.range.offset += length_of(piece);
        draft.size = fill.range.offset;
        draft.used_ms = now_ms;
        // Shared blocks have taken no free space, so `has_room_for` must not give credit for them. For a copy, the size
        // is an estimate: it includes pages of zeros that were left as holes, until `write` corrects it.
        draft.written = if draft.is_clone { 0 } else { draft.size };
        Ok(())
    }

    /// Takes the drafts that wait for a content.
    pub(super) fn take_waiting(&mut self, content: ContentId) -> Vec<DraftFill> {
        let waits = |fill: &mut DraftFill| fill.range.content == content;
        self.filling.extract_if(.., waits).collect()
    }

    /// Refuses the clients that wait for a draft.
    pub(super) fn give_up(&mut self, answer: &Answer) {
        self.filling.drain(..).for_each(|fill| fill.answer(answer.clone()));
    }
}

pub(super) fn length_of(data: &[u8]) -> u64 {
    u64::try_from(data.len()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use pickbox_fs::Folder;

    use super::*;
    use crate::contents::staging::LEFT_BYTES;

    #[test]
    fn rewriting_one_range_does_not_make_the_holes_of_a_draft_count_as_written() {
        const MIB: u64 = 1 << 20;
        let home = tempfile::tempdir().unwrap();
        let folder = Folder::open(home.path()).unwrap();
        let name = Name::new("draft").unwrap();
        let file = folder.root().create_new(&name).unwrap();
        let mut drafts = Drafts::default();
        let id = drafts.next_id();
        drafts.insert(id, name, file, 0);
        drafts.write(id, 32 * MIB, b"end", 0).unwrap();
        for _ in 0..32 {
            drafts.write(id, 0, &vec![1; 1 << 20], 0).unwrap();
        }
        assert!(!drafts.has_room_for(0, LEFT_BYTES + 16 * MIB));
        assert!(drafts.has_room_for(0, LEFT_BYTES + 40 * MIB));
    }
}
