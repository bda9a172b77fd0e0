//! Drafts: files that clients write in staging before a transaction uses them.
//!
//! A draft has a temporary name, so the next start removes it. The log does not know it until a transaction
//! takes it, which ends the draft. A draft that begins with a version shares the blocks of that version where
//! the file system can. Else the bytes are copied, one piece a turn, so that no other work waits long.

use std::sync::Arc;

use pickbox_raft::core::ids::Index as LogIndex;

use crate::content_id::ContentId;
use crate::contents::staging::LEFT_BYTES;
use crate::engine::clients::draft_files::{DraftContent, DraftFill, length_of};
use crate::engine::fatal::Fatal;
use crate::engine::inbound::staged::whole_name;
use crate::engine::ports::{Answer, Request};
use crate::engine::state::Engine;
use crate::files::{DRAFT_PIECE_BYTES_MAX, DraftId, FileAnswer, FileRefusal};
use crate::folder::File;
use crate::name::{Name, RelPath};
use crate::op::Refusal;
use crate::record::Body;

/// Files that are checked for a content.
const HOLDERS_MAX: usize = 8;

/// How a draft gets the bytes of a version.
#[derive(Debug)]
enum VersionSource {
    /// The draft has them already.
    Shared,
    /// From this file, piece by piece.
    Copy(Arc<File>),
    /// From another node.
    Remote,
}

impl Engine {
    /// Begins an empty draft, or one with the bytes of a version.
    pub(in crate::engine) fn begin_draft(
        &mut self,
        request: Request,
        from: Option<(RelPath, LogIndex)>,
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

    /// Begins an empty draft, or one with the content of this hash and size.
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
        match version.filter(|(_, size)| *size > 0) {
            None => (request.reply)(Answer::File(FileAnswer::Draft(draft))),
            Some(version) => self.fill(request, draft, version)?,
        }
        Ok(())
    }

    fn new_draft(&mut self, size: u64) -> Result<DraftId, Answer> {
        if self.clients.drafts.is_full() {
            return Err(Answer::File(FileAnswer::Not(FileRefusal::TooMuch)));
        }
        if !self.has_room_for(size) {
            self.disk.history.make_room(size.saturating_add(LEFT_BYTES));
            return Err(Answer::NoSpace);
        }
        let id = self.clients.drafts.next_id();
        let name = Name::made(format!("t.draft.{}", id.0));
        let file = self.disk.staging.create_new(&name).map_err(|error| {
            log::warn!("event=draft_failed error=\"{error}\"");
            Answer::NoSpace
        })?;
        self.clients.drafts.insert(id, name, file, self.clock.now_ms);
        Ok(id)
    }

    fn has_room_for(&self, more: u64) -> bool {
        self.clients.drafts.has_room_for(more, self.free_bytes())
    }

    /// Brings the bytes of a version into a draft: at once, by copying, or from another node.
    fn fill(
        &mut self,
        request: Request,
        draft: DraftId,
        (content, size): (ContentId, u64),
    ) -> Result<(), Fatal> {
        if let Some(gone) = self.refuse_forgotten(content)? {
            self.drop_draft(draft);
            (request.reply)(gone);
            return Ok(());
        }
        let source = match self.version_source(draft, content)? {
            VersionSource::Shared => {
                (request.reply)(Answer::File(FileAnswer::Draft(draft)));
                return Ok(());
            }
            VersionSource::Copy(file) => Some(file),
            VersionSource::Remote => {
                self.fetch_for_client(content, size);
                None
            }
        };
        self.clients.drafts.push_fill(DraftFill::new(draft, (content, size), source, request));
        Ok(())
    }

    /// Lets a draft share the blocks of a file with this content, or finds a file to copy.
    fn version_source(
        &mut self,
        draft: DraftId,
        content: ContentId,
    ) -> Result<VersionSource, Fatal> {
        for id in self.index.holders_of_content(content, HOLDERS_MAX)? {
            if let Some(bytes) = self.inbound.incoming.get(id, content) {
                let written = self.clients.drafts.write(draft, 0, &bytes, self.clock.now_ms);
                return Ok(match written {
                    Ok(_) => VersionSource::Shared,
                    Err(_) => VersionSource::Remote,
                });
            }
            if let Some(live) = self.live_file(id, content)? {
                let is_shared =
                    self.clients.drafts.share(draft, live.file()) && live.look().is_ok();
                return Ok(if is_shared {
                    VersionSource::Shared
                } else {
                    VersionSource::Copy(live.file().clone())
                });
            }
        }
        let staged = self.disk.staging.open_read(&whole_name(content)).ok();
        let stored = staged.or_else(|| self.disk.history.open_object(content));
        let Some(file) = stored.or_else(|| self.disk.history.open_packed(content)) else {
            return Ok(VersionSource::Remote);
        };
        Ok(if self.clients.drafts.share(draft, &file) {
            VersionSource::Shared
        } else {
            VersionSource::Copy(Arc::new(file))
        })
    }

    /// Copies one piece for one draft.
    pub(in crate::engine) fn fill_drafts(&mut self) {
        let Some(mut fill) = self.clients.drafts.next_to_copy() else { return };
        match self.clients.drafts.copy_piece(&mut fill, self.clock.now_ms) {
            // At the end of the queue: the next turn copies for another draft.
            Ok(true) => self.clients.drafts.push_fill(fill),
            Ok(false) if fill.is_verified() => {
                let draft = fill.draft;
                fill.answer(Answer::File(FileAnswer::Draft(draft)));
            }
            Ok(false) => {
                // A program wrote to the file meanwhile, so the content has to come from another node.
                fill.restart();
                self.fetch_from(fill.content, fill.size, Vec::new());
                self.clients.drafts.push_fill(fill);
            }
            Err(answer) => {
                self.drop_draft(fill.draft);
                fill.answer(answer);
            }
        }
    }

    /// A content has arrived in staging.
    pub(in crate::engine) fn draft_content_came(&mut self, content: ContentId) {
        if !self.clients.drafts.wait_for(content) {
            return;
        }
        let file = self.disk.staging.open_read(&whole_name(content)).ok().map(Arc::new);
        self.clients.drafts.set_source(content, file.as_ref());
        // The file stays open without its name.
        self.release_fetched(content);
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
        if data.len() > DRAFT_PIECE_BYTES_MAX {
            return Answer::File(FileAnswer::Not(FileRefusal::TooMuch));
        }
        if !self.has_room_for(more) {
            return Answer::NoSpace;
        }
        match self.clients.drafts.write(id, offset, data, self.clock.now_ms) {
            Ok(size) => Answer::File(FileAnswer::Written(size)),
            Err(answer) => answer,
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

    /// Ends a draft for a transaction: its bytes if they are no more than `bytes_max`, else its file.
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
