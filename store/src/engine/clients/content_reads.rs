//! Clients that read old versions, and the files that stay open for them between two pieces.

use super::read_checks::ReadChecks;
use crate::content_id::ContentId;
use crate::contents::live_file::read_exact;
use crate::engine::ports::{Answer, Piece, Request};
use crate::folder::File;

/// Most bytes of one piece.
pub const CAT_PIECE_BYTES: u64 = 256 * 1024;
/// Requests that may wait for a content.
const WAITING_MAX: usize = 64;
/// Contents that stay open between pieces. A content fetched for a reader is stored nowhere else, and the
/// history may evict its copy meanwhile.
const OPEN_MAX: usize = 8;
/// A content is closed so long after its last piece: the time that a client may be silent.
const OPEN_MS: u64 = 60_000;

/// Readers, and the files that are open for them.
#[derive(Debug, Default)]
pub(in crate::engine) struct ContentReads {
    open: Vec<OpenContent>,
    waiting: Vec<WaitingReader>,
    pub(super) checks: ReadChecks,
}

#[derive(Debug)]
struct OpenContent {
    content: ContentId,
    file: File,
    used_ms: u64,
}

/// A reader whose content is being fetched.
#[derive(Debug)]
pub(super) struct WaitingReader {
    pub(super) range: ContentRange,
    pub(super) request: Request,
}

/// The piece of a content that begins at an offset.
#[derive(Clone, Copy, Debug)]
pub(super) struct ContentRange {
    pub(super) content: ContentId,
    pub(super) size: u64,
    pub(super) offset: u64,
}

impl ContentRange {
    pub(super) fn len(&self) -> usize {
        let rest = self.size.saturating_sub(self.offset);
        usize::try_from(rest.min(CAT_PIECE_BYTES)).unwrap_or_default()
    }

    pub(super) fn is_whole(&self) -> bool {
        self.offset == 0 && self.size <= CAT_PIECE_BYTES
    }

    /// Whether these bytes may be right. Only the reader can verify a part of a larger content.
    fn accepts(&self, data: &[u8]) -> bool {
        !self.is_whole() || ContentId::of(data) == self.content
    }

    pub(super) fn read(&self, file: &File) -> Option<Vec<u8>> {
        let mut data = vec![0; self.len()];
        read_exact(file, &mut data, self.offset).ok()?;
        self.accepts(&data).then_some(data)
    }

    pub(super) fn answer(&self, data: Vec<u8>) -> Answer {
        let Self { content, size, offset } = *self;
        Answer::Piece(Piece { size, offset, content: Some(content), data })
    }
}

impl ContentReads {
    /// Whether files are open, which are closed after some time.
    pub(in crate::engine) fn is_active(&self) -> bool {
        !self.open.is_empty()
    }

    /// Keeps a file open. If there are too many, the one with the oldest last use is closed.
    pub(super) fn keep(&mut self, content: ContentId, file: File, used_ms: u64) {
        self.open.retain(|open| open.content != content);
        if self.open.len() >= OPEN_MAX
            && let Some((at, _)) = self.open.iter().enumerate().min_by_key(|(_, open)| open.used_ms)
        {
            self.open.remove(at);
        }
        self.open.push(OpenContent { content, file, used_ms });
    }

    /// Reads from the file that is open for a content. A file that lacks these bytes is closed.
    pub(super) fn read_open(&mut self, range: ContentRange, now_ms: u64) -> Option<Vec<u8>> {
        let open = self.open.iter_mut().find(|open| open.content == range.content)?;
        open.used_ms = now_ms;
        let data = range.read(&open.file);
        if data.is_none() {
            self.close(range.content);
        }
        data
    }

    pub(super) fn close(&mut self, content: ContentId) {
        self.open.retain(|open| open.content != content);
    }

    pub(in crate::engine) fn close_all(&mut self) {
        self.open.clear();
    }

    /// Closes the files that were not used for a while.
    pub(super) fn close_unused(&mut self, now_ms: u64) {
        self.open.retain(|open| now_ms.saturating_sub(open.used_ms) < OPEN_MS);
    }

    /// Whether no more readers may wait.
    pub(super) fn is_full(&self) -> bool {
        self.waiting.len() >= WAITING_MAX
    }

    pub(super) fn wait(&mut self, range: ContentRange, request: Request) {
        self.waiting.push(WaitingReader { range, request });
    }

    /// Whether a client waits for a piece of a content.
    pub(in crate::engine) fn wait_for(&self, content: ContentId) -> bool {
        self.waiting.iter().any(|waiting| waiting.range.content == content)
    }

    pub(super) fn take_waiting(&mut self, content: ContentId) -> Vec<WaitingReader> {
        self.waiting.extract_if(.., |waiting| waiting.range.content == content).collect()
    }

    /// Refuses all readers that wait.
    pub(super) fn give_up(&mut self, answer: &Answer) {
        for WaitingReader { request, .. } in self.waiting.drain(..) {
            (request.reply)(answer.clone());
        }
    }
}
