//! Reading versions back, piece by piece.
//!
//! Each piece is read from an open file at its offset: from the live file between two equal looks, else from
//! staging or history. A content that fits into one piece is hashed here. The reader of a larger one hashes
//! all of it and compares with the SHA-256 that comes with each piece, so this thread does one read at a time
//! for versions of any size.
//!
//! A damaged file is repaired, and the content is fetched from other nodes for the reader. Wrong bytes in a live file
//! show with its last piece ([`super::read_checks`]), so only a repeated read gets the right ones. The content worker
//! verifies large objects of the history while they are read.

use crate::content_id::ContentId;
use crate::contents::live_file::LiveFile;
use crate::contents::{ContentCommand, FetchFailure};
use crate::engine::clients::content_reads::{ContentRange, WaitingReader};
use crate::engine::fatal::Fatal;
use crate::engine::ports::{Answer, Outgoing, Piece, Request};
use crate::engine::state::Engine;
use crate::folder::File;
use crate::record::{Body, FileId};

impl Engine {
    /// Answers with a piece of what a version held.
    pub(in crate::engine) fn cat(
        &mut self,
        request: Request,
        body: Option<Body>,
        offset: u64,
    ) -> Result<(), Fatal> {
        let answer = match body {
            None | Some(Body::Directory) => Answer::NotFound,
            Some(Body::Symlink { target }) => link_piece(&target, offset),
            Some(Body::File { content, .. })
                if let Some(gone) = self.refuse_forgotten(content)? =>
            {
                gone
            }
            Some(Body::File { size, content }) => {
                let range = ContentRange { content, size, offset };
                match self.piece(range)? {
                    Some(data) => range.answer(data),
                    None if self.waits_for_space() => Answer::Unavailable(
                        "this node lacks the content, and cannot fetch it because its disk is full: ask another \
                         node with --addr"
                            .to_owned(),
                    ),
                    None if self.clients.content_reads.is_full() => Answer::Busy,
                    None => {
                        self.clients.content_reads.wait(range, request);
                        self.fetch_for_client(content, size);
                        return Ok(());
                    }
                }
            }
        };
        (request.reply)(answer);
        Ok(())
    }

    /// Fetches a content that a client waits for. The worker reports each failure of a fetch only once, so one that has
    /// failed starts anew.
    pub(super) fn fetch_for_client(&mut self, content: ContentId, size: u64) {
        let transfers = &mut self.contents.transfers;
        if transfers.has_failed(content) && transfers.fetching.remove(&content) {
            transfers.fetch_over(content);
            self.out.push_back(Outgoing::Content(ContentCommand::Release(content)));
        }
        self.fetch_from(content, size, Vec::new());
    }

    /// A content that fits into one piece, if this node has it.
    pub(in crate::engine) fn whole_piece(
        &mut self,
        content: ContentId,
        size: u64,
    ) -> Result<Option<Vec<u8>>, Fatal> {
        let range = ContentRange { content, size, offset: 0 };
        if range.is_whole() { self.piece(range) } else { Ok(None) }
    }

    /// Bytes of a content, if this node has them.
    fn piece(&mut self, range: ContentRange) -> Result<Option<Vec<u8>>, Fatal> {
        if range.len() == 0 {
            return Ok(Some(Vec::new()));
        }
        if let Some(data) = self.clients.content_reads.read_open(range, self.clock.now_ms) {
            return Ok(Some(data));
        }
        for id in self.index.holders_of_content(range.content, 8)? {
            if let Some(bytes) = self.inbound.incoming.get(id, range.content) {
                let from = usize::try_from(range.offset).unwrap_or(usize::MAX);
                let rest = bytes.get(from..).unwrap_or_default();
                return Ok(rest.get(..range.len()).map(<[u8]>::to_vec));
            }
            if let Some(live) = self.live_file(id, range.content)?
                && let Some(data) = self.live_piece(id, &live, range)?
            {
                return Ok(Some(data));
            }
        }
        Ok(self.stored_piece(range).or_else(|| self.packed_piece(range)))
    }

    /// Bytes of a content that went through the log.
    fn packed_piece(&self, range: ContentRange) -> Option<Vec<u8>> {
        let data = self.disk.history.read_packed(range.content)?;
        let rest = data.get(usize::try_from(range.offset).ok()?..)?;
        rest.get(..range.len()).map(<[u8]>::to_vec)
    }

    /// Bytes from the file of `id` in the user's folder. If they are wrong or cannot be read, the file is checked.
    fn live_piece(
        &mut self,
        id: FileId,
        live: &LiveFile,
        range: ContentRange,
    ) -> Result<Option<Vec<u8>>, Fatal> {
        let data = range.read(live.file());
        let Ok(stat) = live.look() else { return Ok(None) };
        let data = data.filter(|data| self.clients.content_reads.checks.accepts(range, data));
        if data.is_none() {
            self.clients.content_reads.checks.fail(stat, self.clock.now_ms);
            self.row_of(id)?.map_or(Ok(false), |local| self.check_file(local))?;
        }
        Ok(data)
    }

    /// The file of `id` in the user's folder, if it holds that content.
    pub(in crate::engine) fn live_file(
        &self,
        id: FileId,
        content: ContentId,
    ) -> Result<Option<LiveFile>, Fatal> {
        let Some(local) = self.row_of(id)? else { return Ok(None) };
        let Some(row) = self.row(local)?.filter(|row| row.content() == Some(content)) else {
            return Ok(None);
        };
        let (Some(seen), Some(path)) = (row.seen, self.path_of_row(local)?) else {
            return Ok(None);
        };
        if self.scrubs.distrusts(local)
            || self.clients.content_reads.checks.has_failed(&seen.stat, self.clock.now_ms)
        {
            return Ok(None);
        }
        Ok(LiveFile::open(&self.disk.folder, &path, seen.stat).ok())
    }

    /// Bytes from staging or history. The file stays open for the next piece.
    fn stored_piece(&mut self, range: ContentRange) -> Option<Vec<u8>> {
        let is_it = |file: &File| file.stat().is_ok_and(|stat| stat.size == range.size);
        let staged = self
            .disk
            .staging
            .open_read(&crate::engine::inbound::staged::whole_name(range.content))
            .ok();
        if let Some(file) = staged.filter(is_it)
            && let Some(data) = range.read(&file)
        {
            self.clients.content_reads.keep(range.content, file, self.clock.now_ms);
            return Some(data);
        }
        let file = self.disk.history.open_object(range.content)?;
        let data = if is_it(&file) { range.read(&file) } else { None };
        if data.is_none() || !range.is_whole() {
            self.out.push_back(Outgoing::Content(ContentCommand::Verify(range.content)));
        }
        let data = data?;
        self.clients.content_reads.keep(range.content, file, self.clock.now_ms);
        Some(data)
    }

    /// A content has arrived in staging: answers the readers that wait for it.
    pub(in crate::engine) fn answer_content_reads(
        &mut self,
        content: ContentId,
    ) -> Result<(), Fatal> {
        let ready = self.clients.content_reads.take_waiting(content);
        if ready.is_empty() {
            return Ok(());
        }
        for WaitingReader { range, request } in ready {
            let data = self.piece(range)?;
            (request.reply)(match data {
                Some(data) => range.answer(data),
                None => Answer::Unavailable("the content does not match its checksum".into()),
            });
        }
        self.release_fetched(content);
        Ok(())
    }

    /// Removes a content that was fetched for a reader from staging, unless a file or a repair waits for it.
    pub(in crate::engine) fn release_fetched(&mut self, content: ContentId) {
        if !self.inbound.stuck.wants(content) && !self.scrubs.wants(content) {
            self.release_unless_coming(content);
        }
    }

    /// A content could not be fetched: refuses the readers that wait for it.
    pub(in crate::engine) fn fail_content_reads(
        &mut self,
        content: ContentId,
        reason: FetchFailure,
    ) {
        let why = match reason {
            FetchFailure::NobodyHasIt => "no reachable node still has the content",
            FetchFailure::NobodyReachable => "no other node can be reached",
            FetchFailure::NoSpace => "the disk is full",
            FetchFailure::Disk => "a disk error occurred",
            FetchFailure::Busy => "too many files are being fetched; try again later",
        };
        if self.clients.content_reads.wait_for(content) || self.clients.drafts.wait_for(content) {
            // Otherwise the worker would go on asking for it.
            self.release_unwanted(Some(content));
        }
        for WaitingReader { request, .. } in self.clients.content_reads.take_waiting(content) {
            (request.reply)(Answer::Unavailable(why.into()));
        }
        self.draft_content_failed(content, why);
    }

    /// An object of the history turned out to be damaged.
    pub(in crate::engine) fn forget_open(&mut self, content: ContentId) {
        self.clients.content_reads.close(content);
    }
}

fn link_piece(target: &[u8], offset: u64) -> Answer {
    let size = u64::try_from(target.len()).unwrap_or(u64::MAX);
    let from = usize::try_from(offset).unwrap_or(usize::MAX).min(target.len());
    let data = target.get(from..).unwrap_or_default().to_vec();
    Answer::Piece(Piece { size, offset, content: None, data })
}
