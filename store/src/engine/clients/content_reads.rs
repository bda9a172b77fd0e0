//! Clients that read versions, and what stays open for them between two pieces.
//!
//! A client asks for each piece in a request of its own. Before the first piece, the whole file is checked against its
//! hash, and perhaps fetched from another node. Keeping the file and the result of the check saves doing that for every
//! piece.

use std::collections::VecDeque;
use std::sync::Arc;

use pickbox_fs::File;
use pickbox_types::content_id::ContentId;
use pickbox_types::record::FileId;
use pickbox_types::requests::{Answer, Piece, Request};
use pickbox_types::stat::Stat;

use super::draft_files::DRAFTS_MAX;
use super::version_check::VersionCheck;

/// Most bytes of one piece.
pub const CAT_PIECE_BYTES: u64 = 256 * 1024;
/// Requests that may wait for a content.
const WAITING_MAX: usize = 64;
/// Contents that may be open: as many as there can be waiting readers and *drafts*, clients' new files that may be
/// filled from a version. Closing one early can lose it, since one that was fetched for a reader is stored nowhere
/// else, and the history may evict its copy meanwhile. The size only makes that rare: no place is reserved, and
/// finished versions and readers between two pieces take places too.
const OPEN_MAX: usize = DRAFTS_MAX + WAITING_MAX;
/// Contents that stay open after their last piece, for a reader that needs them twice. They are few, because an open
/// file keeps its disk space even when it is deleted.
const FINISHED_MAX: usize = 8;
/// A content is closed so long after its last use: the time that a client may be silent.
const OPEN_MS: u64 = 60_000;

/// Readers, and the versions that are open for them.
#[derive(Debug, Default)]
pub(in crate::engine) struct ContentReads {
    /// The one that was used last comes first.
    open: VecDeque<OpenVersion>,
    waiting: VecDeque<WaitingReader>,
}

/// Where a file is that should have a content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    Folder(FileId),
    Staging,
    History,
}

/// A file that should have a content.
#[derive(Debug)]
pub(super) struct VersionFile {
    pub(super) origin: Origin,
    pub(super) file: Arc<File>,
    pub(super) stat: Stat,
}

impl VersionFile {
    pub(super) fn new(origin: Origin, file: Arc<File>) -> Option<Self> {
        Some(Self { origin, stat: file.stat().ok()?, file })
    }
}

/// A content that is being read.
#[derive(Debug)]
pub(super) struct OpenVersion {
    /// The range that was asked for last.
    range: ContentRange,
    used_ms: u64,
    pub(super) check: VersionCheck,
    pub(super) source: Option<VersionFile>,
    /// The files that turned out to have other bytes, so that the search does not return them again.
    pub(super) rejected: Vec<Stat>,
    /// How often it was fetched since a piece of it could be read. The count ends a series of fetches that bring
    /// nothing readable.
    pub(super) fetches: u8,
}

impl OpenVersion {
    /// Whether the last piece was delivered, so that the version may be closed early. Asking for that piece is not
    /// enough. Until a whole file has matched the hash (`is_proven`), the check or the search for a sound file goes on,
    /// and closing would make it begin again. If `fetches` is not zero, a fetched file is yet to be read, and the open
    /// file is the only copy on this node. Before the last piece, the reader will be back for more.
    fn is_finished(&self) -> bool {
        self.check.is_proven() && self.fetches == 0 && self.range.is_last()
    }
}

/// A reader whose content is being checked or fetched.
#[derive(Debug)]
pub(super) struct WaitingReader {
    pub(super) range: ContentRange,
    pub(super) request: Request,
    pub(super) since_ms: u64,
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

    pub(super) fn is_last(&self) -> bool {
        self.size.saturating_sub(self.offset) <= CAT_PIECE_BYTES
    }

    /// Reads this range from a file, without checking the bytes.
    pub(super) fn read(&self, file: &File) -> Option<Vec<u8>> {
        let mut data = vec![0; self.len()];
        file.read_exact_at(&mut data, self.offset).ok().map(|()| data)
    }

    /// Takes this range from a whole content in memory.
    pub(super) fn of(&self, whole: &[u8]) -> Option<Vec<u8>> {
        whole.get(usize::try_from(self.offset).ok()?..)?.get(..self.len()).map(<[u8]>::to_vec)
    }

    pub(super) fn answer(&self, data: Vec<u8>) -> Answer {
        let Self { content, size, offset } = *self;
        Answer::Piece(Piece { size, offset, content: Some(content), data })
    }
}

impl ContentReads {
    /// Whether versions are open, which are closed after some time.
    pub(in crate::engine) fn is_active(&self) -> bool {
        !self.open.is_empty()
    }

    /// Takes out what is known of a content, to read this range. [`Self::keep`] puts it back.
    pub(super) fn take(&mut self, range: ContentRange, used_ms: u64) -> OpenVersion {
        match self.position(range).and_then(|at| self.open.remove(at)) {
            Some(known) => OpenVersion { range, used_ms, ..known },
            None => OpenVersion {
                range,
                used_ms,
                check: VersionCheck::default(),
                source: None,
                rejected: Vec::new(),
                fetches: 0,
            },
        }
    }

    /// The size has to match too: a client may name a wrong one, whose failed check must not affect other readers.
    fn position(&self, range: ContentRange) -> Option<usize> {
        self.open
            .iter()
            .position(|open| open.range.content == range.content && open.range.size == range.size)
    }

    /// Keeps a version open as the one that was used last. If too many are open, or too many finished, those with the
    /// oldest last use are closed. A reader that returns to a closed version has it searched for, checked and perhaps
    /// fetched anew.
    pub(super) fn keep(&mut self, version: OpenVersion) {
        self.open.truncate(OPEN_MAX - 1);
        self.open.push_front(version);
        let mut finished = 0;
        self.open.retain(|open| {
            finished += usize::from(open.is_finished());
            !open.is_finished() || finished <= FINISHED_MAX
        });
    }

    /// The file that is open for a content.
    pub(super) fn file_of(&self, range: ContentRange) -> Option<&File> {
        Some(&self.open.get(self.position(range)?)?.source.as_ref()?.file)
    }

    /// Closes a content for all its readers: it was forgotten on purpose, its fetch has failed, or a draft is done with
    /// it and nobody else waits.
    pub(super) fn close(&mut self, content: ContentId) {
        self.open.retain(|open| open.range.content != content);
    }

    /// Closes all versions. A node with a full disk does that when a named snapshot of the folder is deleted: the
    /// history may then remove its contents, but an open file would keep its space.
    pub(in crate::engine) fn close_all(&mut self) {
        self.open.clear();
    }

    /// Closes the versions that were not used for a while.
    pub(super) fn close_unused(&mut self, now_ms: u64) {
        self.open.retain(|open| now_ms.saturating_sub(open.used_ms) < OPEN_MS);
    }

    /// Whether no more readers may wait. Each one keeps a file open or a fetch going, so their number is limited.
    pub(super) fn is_full(&self) -> bool {
        self.waiting.len() >= WAITING_MAX
    }

    pub(super) fn wait(&mut self, reader: WaitingReader) {
        self.waiting.push_back(reader);
    }

    /// Whether a client waits for a piece of a content.
    pub(in crate::engine) fn wait_for(&self, content: ContentId) -> bool {
        self.ranges().any(|range| range.content == content)
    }

    /// What the waiting readers have asked for, in their order.
    pub(super) fn ranges(&self) -> impl Iterator<Item = ContentRange> + '_ {
        self.waiting.iter().map(|reader| reader.range)
    }

    pub(super) fn take_reader(&mut self, position: usize) -> Option<WaitingReader> {
        self.waiting.remove(position)
    }

    pub(super) fn take_waiting(&mut self, content: ContentId) -> VecDeque<WaitingReader> {
        let (taken, others) =
            self.waiting.drain(..).partition(|reader| reader.range.content == content);
        self.waiting = others;
        taken
    }

    /// Refuses all readers that wait.
    pub(super) fn give_up(&mut self, answer: &Answer) {
        for WaitingReader { request, .. } in self.waiting.drain(..) {
            (request.reply)(answer.clone());
        }
    }
}
