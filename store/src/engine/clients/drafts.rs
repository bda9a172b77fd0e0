//! Drafts: files that clients write in staging before a transaction uses them. So a client that dies leaves no partial
//! file in the folder.
//!
//! A draft has a temporary name, so the next start removes it. The log does not know it until a transaction takes it,
//! which ends the draft. A draft that begins with a version is *filled* before its client gets the answer: it
//! [reads](super::version_reads) the version like any client, one piece a pass. Where the file system can, it first
//! shares the blocks of a file, and then writes only what differs.

use pickbox_raft_core::ids::Index;
use pickbox_types::content_id::ContentId;
use pickbox_types::files::{DRAFT_PIECE_BYTES_MAX, DraftId, FileAnswer, FileRefusal};
use pickbox_types::name::{Name, RelPath};
use pickbox_types::op::Refusal;
use pickbox_types::record::Body;
use pickbox_types::requests::{Answer, Request};

use crate::contents::staging::LEFT_BYTES;
use crate::engine::clients::content_reads::ContentRange;
use crate::engine::clients::draft_files::{DraftContent, DraftFill, length_of};
use crate::engine::clients::version_reads::VersionRead;
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;

/// Free bytes at which the filling of a draft is given up. It is more than the node needs to go on, and less than a new
/// draft has to leave, so that other small writes do not end one that has just fitted.
const FILL_LEFT_BYTES: u64 = LEFT_BYTES / 2;

impl Engine {
    /// Begins an empty draft, or one with the bytes that a path had after an entry. `announced_bytes` is the size that
    /// the client means to write, so that a lack of space shows before the upload.
    pub(in crate::engine) fn begin_draft(
        &mut self,
        request: Request,
        from: Option<(RelPath, Index)>,
        announced_bytes: u64,
    ) -> Result<(), Fatal> {
        let version = match from {
            None => None,
            Some((path, index)) => match self.body_as_of(&path, index)? {
                Some(Body::File { size, content }) => Some((content, size)),
                other => {
                    let refusal = match other {
                        None => FileRefusal::NotFound(path),
                        Some(Body::Directory) => FileRefusal::Cannot(path, Refusal::IsADirectory),
                        Some(_) => FileRefusal::Cannot(path, Refusal::NotAFile),
                    };
                    (request.reply)(Answer::File(FileAnswer::Not(refusal)));
                    return Ok(());
                }
            },
        };
        self.begin_draft_of(request, version, announced_bytes)
    }

    /// Begins an empty draft, or one with the content of this hash and size. With a content, only its size is checked
    /// against the free space: no client announces bytes for such a draft. `write_draft` checks any growth.
    pub(super) fn begin_draft_of(
        &mut self,
        request: Request,
        version: Option<(ContentId, u64)>,
        announced_bytes: u64,
    ) -> Result<(), Fatal> {
        let draft = match self.new_draft(version.map_or(announced_bytes, |(_, size)| size)) {
            Ok(draft) => draft,
            Err(answer) => {
                (request.reply)(answer);
                return Ok(());
            }
        };
        // An empty version has no piece to copy.
        match version.filter(|(_, size)| *size > 0) {
            None => (request.reply)(Answer::File(FileAnswer::Draft(draft))),
            Some((content, size)) => {
                let range = ContentRange { content, size, offset: 0 };
                self.fill(DraftFill { draft, range, request })?;
            }
        }
        Ok(())
    }

    fn new_draft(&mut self, size: u64) -> Result<DraftId, Answer> {
        // Each draft keeps a file open.
        if self.clients.drafts.is_full() {
            return Err(Answer::File(FileAnswer::Not(FileRefusal::TooMuch)));
        }
        if !self.has_room_for(size) {
            // The history drops old versions in the background, so that another attempt may succeed. `has_room_for`
            // demands that `LEFT_BYTES` stay free beside the draft, so less would not help.
            self.disk.history.make_room(size.saturating_add(LEFT_BYTES));
            return Err(Answer::NoSpace);
        }
        let id = self.clients.drafts.next_id();
        let name = Name::made(format!("t.draft.{}", id.0));
        let file = self.disk.staging.create_new(&name).map_err(|error| {
            log::warn!("event=draft_failed error=\"{error}\"");
            // The disk refused although it seemed to have room, perhaps for a quota. So the history has to shrink.
            self.disk.history.note_refusal(size);
            Answer::NoSpace
        })?;
        self.clients.drafts.insert(id, name, file, self.clock.now_ms);
        Ok(id)
    }

    fn has_room_for(&self, more: u64) -> bool {
        self.clients.drafts.has_room_for(more, self.free_bytes())
    }

    /// Copies the next piece of a version into a draft, which then goes to the end of the queue.
    fn fill(&mut self, mut fill: DraftFill) -> Result<(), Fatal> {
        let DraftFill { draft, range, .. } = fill;
        let filled = match self.read_version(range)? {
            VersionRead::Later => Ok(()),
            VersionRead::Refused(answer) => Err(answer),
            // Drafts that are filled together were each admitted against the same free space. A full disk would halt
            // the node, and these drafts would never end and free it.
            VersionRead::Piece(_) if self.free_bytes() < FILL_LEFT_BYTES => {
                self.disk.history.make_room(range.size.saturating_add(LEFT_BYTES));
                Err(Answer::NoSpace)
            }
            VersionRead::Piece(piece) => {
                // Before the first piece, the draft clones a file that should have the version. Each verified piece is
                // still compared with the clone, so a wrong byte there does no harm. A clone at a later piece could
                // replace the pieces that are verified already. The empty list excludes no file as known to be wrong.
                if range.offset == 0
                    && let Some(source) = self.version_file(range, &[])?
                {
                    self.clients.drafts.share(draft, &source.file);
                }
                let written = self.clients.drafts.add_piece(&mut fill, &piece, self.clock.now_ms);
                // The disk refused although it seemed to have room, perhaps for a quota. So the history has to shrink.
                written.inspect_err(|_| self.disk.history.note_refusal(range.size))
            }
        };
        let answer = match filled {
            Ok(()) if fill.range.offset < range.size => {
                self.clients.drafts.push_fill(fill);
                return Ok(());
            }
            Ok(()) => Answer::File(FileAnswer::Draft(draft)),
            Err(answer) => {
                self.drop_draft(draft);
                answer
            }
        };
        fill.answer(answer);
        if !self.is_wanted_in_staging(range.content) {
            // An open file keeps its blocks, which the next drafts may need. But it stays open while another draft, a
            // reader or a repair waits for the content, which might otherwise have to be fetched and checked again.
            self.forget_open(range.content);
        }
        Ok(())
    }

    /// Copies one piece into the first draft that is not waiting for a fetch. One piece a pass keeps edits from
    /// waiting.
    pub(in crate::engine) fn fill_drafts(&mut self) -> Result<(), Fatal> {
        let next = self.clients.drafts.ranges().position(|range| self.can_read(range));
        next.map(|at| self.clients.drafts.take_fill(at)).map_or(Ok(()), |fill| self.fill(fill))
    }

    /// Whether [`Self::fill_drafts`] has work.
    pub(in crate::engine) fn has_drafts_to_fill(&self) -> bool {
        self.clients.drafts.ranges().any(|range| self.can_read(range))
    }

    /// A content could not be fetched: refuses the clients that wait for it.
    pub(in crate::engine) fn draft_content_failed(&mut self, content: ContentId, why: &str) {
        for fill in self.clients.drafts.take_waiting(content) {
            self.drop_draft(fill.draft);
            fill.answer(Answer::Unavailable(why.to_owned()));
        }
    }

    /// Writes into a draft, at its end if there is no offset.
    pub(in crate::engine) fn write_draft(
        &mut self,
        id: DraftId,
        offset: Option<u64>,
        data: &[u8],
    ) -> Answer {
        let Some(size) = self.clients.drafts.size(id) else {
            return Answer::File(FileAnswer::Not(FileRefusal::NoDraft));
        };
        let offset = offset.unwrap_or(size);
        let more = offset.saturating_add(length_of(data)).saturating_sub(size);
        // The engine's one thread does the write, so a piece of any size would delay all other work.
        if data.len() > DRAFT_PIECE_BYTES_MAX {
            return Answer::File(FileAnswer::Not(FileRefusal::TooMuch));
        }
        // A client may write more than it announced, and a full disk would halt replication.
        if !self.has_room_for(more) {
            return Answer::NoSpace;
        }
        match self.clients.drafts.write(id, offset, data, self.clock.now_ms) {
            Ok(size) => Answer::File(FileAnswer::Written(size)),
            Err(answer) => {
                // The disk refused although it seemed to have room, perhaps for a quota. So the history has to shrink.
                self.disk.history.note_refusal(size.saturating_add(more));
                answer
            }
        }
    }

    /// Reads from a draft.
    pub(in crate::engine) fn read_draft(
        &mut self,
        id: DraftId,
        offset: u64,
        length: usize,
    ) -> FileAnswer {
        self.clients.drafts.read(id, offset, length, self.clock.now_ms)
    }

    /// Ends a draft for a transaction. Returns its bytes if they are no more than `bytes_max`, the room in the log
    /// entry, and else its file, which has to be sent to the other nodes separately. The transaction then owns that
    /// file, and deletes it if it is refused.
    pub(super) fn take_draft(
        &mut self,
        id: DraftId,
        bytes_max: u64,
    ) -> Result<DraftContent, FileRefusal> {
        let size = self.clients.drafts.size(id).ok_or(FileRefusal::NoDraft)?;
        if size > bytes_max {
            let file = self.clients.drafts.take_file(id).ok_or(FileRefusal::NoDraft)?;
            return Ok(DraftContent::File(file));
        }
        let read = self.read_draft(id, 0, usize::try_from(size).unwrap_or(usize::MAX));
        self.drop_draft(id);
        let FileAnswer::Bytes(data) = read else { return Err(FileRefusal::NoDraft) };
        Ok(DraftContent::Bytes(data))
    }

    /// Removes a draft, if it still exists.
    pub(in crate::engine) fn drop_draft(&mut self, id: DraftId) {
        if let Some(name) = self.clients.drafts.remove(id)
            && let Err(error) = self.disk.staging.unlink(&name)
        {
            log::warn!("event=draft_left error=\"{error}\"");
        }
    }

    /// Removes the drafts that clients have left.
    pub(in crate::engine) fn drafts_tick(&mut self) {
        for id in self.clients.drafts.idle(self.clock.now_ms) {
            self.drop_draft(id);
        }
    }

    /// Refuses all clients that wait for a draft or a transaction with large contents.
    pub(in crate::engine) fn give_up_drafts(&mut self, answer: &Answer) {
        self.clients.drafts.give_up(answer);
        self.give_up_restores(answer);
        self.give_up_large_transactions(answer);
    }
}
