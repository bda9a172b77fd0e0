//! Reads trees and contents of the whole folder, through caches that all mirrors share.
//!
//! The engine finds a content by its hash, possibly in a file outside the mirror's directory, and does not verify a
//! piece of a large one. If that file has just been changed, the piece holds bytes that the mirror must not see. So no
//! byte leaves here unless it is proven to belong to the content.

use std::io::{self, Cursor, Read};
use std::sync::Arc;
use std::time::Duration;

use pickbox_admin::mirror::{
    Chunk, Depth, FeedRefusal, OrderPage, OrderQuery, OrderedChange, UntrackedFile,
};
use pickbox_raft_core::ids::Index;
use pickbox_store::contents::list_chunks;
use pickbox_types::content_id::ContentId;
use pickbox_types::files::FileAnswer;
use pickbox_types::name::RelPath;
use pickbox_types::past::{
    CONTENT_PIECE_BYTES, ChangeNote, ChangePage, ChangeQuery, ChangeScope, NotedPage, PastAnswer,
    PastEntry, TreePage, TreeQuery,
};
use pickbox_types::record::Body;

use super::cache::Cache;
use super::source::{FeedSource, Pulse, Question, ask, changes};

/// Memory for each of the caches.
const TREES_BYTES_MAX: usize = 16 * 1024 * 1024;
const ORDERS_BYTES_MAX: usize = 4 * 1024 * 1024;
const OUTLINES_BYTES_MAX: usize = 16 * 1024 * 1024;
const PIECES_BYTES_MAX: usize = 32 * 1024 * 1024;
/// How long trees and pieces are kept. This also limits how long a version is served after `pickbox forget`.
const KEPT: Duration = Duration::from_secs(30);
/// How long outlines are kept. Making one means reading the whole content.
const OUTLINES_KEPT: Duration = Duration::from_hours(1);
/// The length of every piece of a content but the last.
const PIECE_BYTES: u64 = 256 * 1024;

const _: () = assert!(CONTENT_PIECE_BYTES == 1 << PIECE_BYTES.ilog2());

/// The hash and the size of a content.
pub(super) type Content = (ContentId, u64);

/// What is known of a content after all of it was read and verified.
#[derive(Debug)]
pub(super) struct Outline {
    pub(super) chunks: Vec<Chunk>,
    /// The hash of each piece.
    pieces: Vec<ContentId>,
}

/// One page of the changes of a directory.
#[derive(Debug)]
pub(super) struct DirectoryChanges {
    pub(super) order: OrderPage,
    pub(super) untracked: Vec<UntrackedFile>,
    /// Whether the exact past reaches back to the first of the two trees.
    pub(super) is_exact: bool,
}

/// See the module.
#[derive(Debug)]
pub(super) struct Caches {
    trees: Cache<(Index, RelPath, Depth, Option<RelPath>), TreePage>,
    orders: Cache<(RelPath, OrderQuery), DirectoryChanges>,
    outlines: Cache<Content, Outline>,
    /// By their own hash.
    pieces: Cache<ContentId, Vec<u8>>,
}

impl Default for Caches {
    fn default() -> Self {
        Self {
            trees: Cache::new(TREES_BYTES_MAX, KEPT),
            orders: Cache::new(ORDERS_BYTES_MAX, KEPT),
            outlines: Cache::new(OUTLINES_BYTES_MAX, OUTLINES_KEPT),
            pieces: Cache::new(PIECES_BYTES_MAX, KEPT),
        }
    }
}

impl Caches {
    /// Frees what is too old.
    pub(super) fn expire(&self) {
        self.trees.expire();
        self.orders.expire();
        self.outlines.expire();
        self.pieces.expire();
    }
}

/// The reader of one connection.
#[derive(Debug)]
pub(super) struct FeedReader<'a> {
    source: &'a dyn FeedSource,
    caches: &'a Caches,
    /// The outline that was used last. The cache may drop it during a long transfer.
    current: Option<(Content, Arc<Outline>)>,
}

impl<'a> FeedReader<'a> {
    pub(super) fn new(source: &'a dyn FeedSource, caches: &'a Caches) -> Self {
        Self { source, caches, current: None }
    }

    /// One page of a tree.
    pub(super) fn tree(
        &self,
        query: TreeQuery,
        pulse: &mut Pulse<'_>,
    ) -> Result<Arc<TreePage>, FeedRefusal> {
        let key = (query.index, query.path.clone(), query.depth, query.after.clone());
        let key_bytes = key.1.as_bytes().len() + key.3.as_ref().map_or(0, |it| it.as_bytes().len());
        self.caches.trees.get(&key, pulse, |pulse| {
            let answer = ask(self.source, Question::Tree(query), || pulse.beat())?;
            let FileAnswer::Past(PastAnswer::Tree(page)) = answer else {
                return Err(FeedRefusal::Busy);
            };
            let bytes = 2 * key_bytes + page.entries.iter().map(entry_bytes).sum::<usize>();
            Ok((page, bytes))
        })
    }

    /// One page of the changes of the whole folder.
    pub(super) fn changes(
        &self,
        query: &ChangeQuery,
        pulse: &mut Pulse<'_>,
    ) -> Result<ChangePage, FeedRefusal> {
        changes(self.source, (query, ChangeScope::Files), || pulse.beat())
    }

    /// One page of the changes of a directory, as they are seen from within, and the files among them that became ignored.
    pub(super) fn order(
        &self,
        directory: &RelPath,
        asked: OrderQuery,
        pulse: &mut Pulse<'_>,
    ) -> Result<Arc<DirectoryChanges>, FeedRefusal> {
        self.caches.orders.get(&(directory.clone(), asked), pulse, |pulse| {
            let OrderQuery { since, until, after } = asked;
            let query = ChangeQuery {
                path: directory.clone(),
                since: Some(since),
                until: Some(until),
                after,
                ..ChangeQuery::default()
            };
            let answer =
                ask(self.source, Question::Changes(query, ChangeScope::Files), || pulse.beat())?;
            let FileAnswer::Past(PastAnswer::NotedChanges(NotedPage { page, notes })) = answer
            else {
                return Err(FeedRefusal::Busy);
            };
            let changes: Vec<_> =
                page.changes.iter().flat_map(|it| OrderedChange::within(directory, it)).collect();
            let noted =
                page.changes.iter().zip(notes).filter(|(_, it)| *it == Some(ChangeNote::Untracked));
            let untracked: Vec<_> =
                noted.filter_map(|(it, _)| UntrackedFile::within(directory, it)).collect();
            let paths = page.changes.iter().flat_map(|it| it.from.iter().chain([&it.path]));
            let paths = paths.chain(untracked.iter().map(|it| &it.path)).chain([directory]);
            let bytes = size_of_val(changes.as_slice())
                + size_of_val(untracked.as_slice())
                + paths.map(|it| it.as_bytes().len()).sum::<usize>();
            let order = OrderPage { changes, next: page.next };
            Ok((DirectoryChanges { order, untracked, is_exact: since >= page.exact_since }, bytes))
        })
    }

    /// The outline of a content.
    pub(super) fn outline(
        &mut self,
        content: Content,
        pulse: &mut Pulse<'_>,
    ) -> Result<Arc<Outline>, FeedRefusal> {
        if let Some((_, outline)) = self.current.as_ref().filter(|(it, _)| *it == content) {
            return Ok(outline.clone());
        }
        let outline = self.caches.outlines.get(&content, pulse, |pulse| {
            let (mut pieces, mut offset) = (Vec::new(), 0);
            let next = || {
                let piece = self.unverified_piece(content, offset, pulse)?;
                pieces.push(ContentId::of(&piece));
                offset += PIECE_BYTES;
                Ok(piece)
            };
            let mut stream =
                Pieces { next, piece: Cursor::default(), refusal: FeedRefusal::Unavailable };
            let listed = list_chunks(&mut stream, content.1).ok();
            let (chunks, _) = listed.filter(|(_, id)| *id == content.0).ok_or(stream.refusal)?;
            let chunks: Vec<_> = chunks.iter().map(|it| Chunk { len: it.len, id: it.id }).collect();
            let bytes = size_of_val(chunks.as_slice()) + size_of_val(pieces.as_slice());
            Ok((Outline { chunks, pieces }, bytes))
        })?;
        self.current = Some((content, outline.clone()));
        Ok(outline)
    }

    /// Appends a range of a content to `out`.
    pub(super) fn read(
        &mut self,
        content: Content,
        (mut offset, len): (u64, u32),
        out: &mut Vec<u8>,
        pulse: &mut Pulse<'_>,
    ) -> Result<(), FeedRefusal> {
        let end = offset.checked_add(len.into()).filter(|end| *end <= content.1);
        let end = end.ok_or(FeedRefusal::NotFound)?;
        while offset < end {
            let start = offset - offset % PIECE_BYTES;
            let piece = self.piece(content, start, pulse)?;
            let stop = end.min(start.saturating_add(PIECE_BYTES));
            let bytes = piece.get(position(offset - start)..position(stop - start));
            out.extend_from_slice(bytes.ok_or(FeedRefusal::Unavailable)?);
            offset = stop;
        }
        Ok(())
    }

    fn piece(
        &mut self,
        content: Content,
        offset: u64,
        pulse: &mut Pulse<'_>,
    ) -> Result<Arc<Vec<u8>>, FeedRefusal> {
        let expected = if content.1 <= PIECE_BYTES {
            content.0
        } else {
            let outline = self.outline(content, pulse)?;
            *outline.pieces.get(position(offset / PIECE_BYTES)).ok_or(FeedRefusal::Unavailable)?
        };
        self.caches.pieces.get(&expected, pulse, |pulse| {
            let piece = self.unverified_piece(content, offset, pulse)?;
            let bytes = piece.len();
            if expected.names(&piece) { Ok((piece, bytes)) } else { Err(FeedRefusal::Unavailable) }
        })
    }

    fn unverified_piece(
        &self,
        (content, size): Content,
        offset: u64,
        pulse: &mut Pulse<'_>,
    ) -> Result<Vec<u8>, FeedRefusal> {
        match ask(self.source, Question::Piece { content, size, offset }, || pulse.beat())? {
            FileAnswer::Bytes(bytes) => Ok(bytes),
            _ => Err(FeedRefusal::Unavailable),
        }
    }
}

/// The pieces of a content as one stream.
struct Pieces<F> {
    next: F,
    piece: Cursor<Vec<u8>>,
    /// Why the stream is not the content, if it is not.
    refusal: FeedRefusal,
}

impl<F: FnMut() -> Result<Vec<u8>, FeedRefusal>> Read for Pieces<F> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if position(self.piece.position()) >= self.piece.get_ref().len() {
            let next = (self.next)().inspect_err(|refusal| self.refusal = *refusal);
            self.piece = Cursor::new(next.unwrap_or_default());
        }
        self.piece.read(buffer)
    }
}

/// A number as a position in a slice.
pub(super) fn position(number: u64) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}

fn entry_bytes(item: &(RelPath, PastEntry)) -> usize {
    let (path, PastEntry { body, attributes, author, .. }) = item;
    let target = if let Body::Symlink { target } = body { target.len() } else { 0 };
    size_of_val(item) + path.as_bytes().len() + target + attributes.bytes() + author.len()
}
