//! Makes the lists of chunks, and sends them to peers page by page while the files are still being read.

use pickbox_raft_core::ids::NodeId;
use pickbox_types::content_id::{ContentId, INLINE_BYTES_MAX};

use super::ContentWorker;
use super::chunk_lists::ChunkReader;
use super::content_file::{ContentFile, offer_over};
use super::jobs::ReadJob;
use super::peer_queues::Outgoing;
use crate::contents::chunker::Chunker;
use crate::contents::chunks::{Chunk, PageSummary, encode_page, page_at};
use crate::contents::machine::{Done, Input};
use crate::contents::message::{Message, PageForm, Source};

/// Chunks for which a page waits, unless it is the last one.
const PAGE_CHUNKS_MIN: usize = 64;
/// From this offset on a page waits for four times as many: the peer has enough to do, and each page costs messages.
const LONG_PAGES_FROM: u64 = 32 * 1024 * 1024;
/// Chunks from which on a page is worth a summary. One that matches no list costs a round trip.
const SUMMARY_CHUNKS_MIN: usize = 64;
/// Contents that are listed at a time, besides the offers. Peers ask again for others.
const LISTINGS_MAX: usize = 32;

impl ContentWorker {
    pub(super) fn begin_list(&mut self, source: Source, file: ContentFile) {
        self.jobs.push(ReadJob::List { source, size: file.size() });
        let mut reader = ChunkReader::caching(file);
        if let Source::Content(content) = source {
            reader.chunker.name_like(content);
        }
        self.lists.readers.insert(source, reader);
    }

    /// Forgets a list. Peers that still wait for it hear that it is gone.
    pub(super) fn end_list(&mut self, source: Source) {
        self.lists.readers.remove(&source);
        self.lists.bases.remove(&source);
        for peer in self.lists.awaited.remove(&source).unwrap_or_default().into_keys() {
            self.send(peer, Outgoing::Plain(Message::Gone(source)));
        }
    }

    fn has_room_for_list(&self) -> bool {
        self.lists.readers.len() < self.offers.len() + LISTINGS_MAX
    }

    /// Lists a content that the index lacks: it is from before an upgrade, or the index was lost.
    pub(super) fn index_basis(&mut self, content: ContentId) {
        let source = Source::Content(content);
        if self.has_room_for_list()
            && !self.lists.readers.contains_key(&source)
            && !self.parts.chunks.has(content)
            && let Some(file) = self.open_content(content).or_else(|| self.open_unread(content))
            && file.size() > INLINE_BYTES_MAX
        {
            self.begin_list(source, file);
            self.lists.bases.insert(source);
        }
    }

    /// A peer asks for a page.
    pub(super) fn answer_chunks(
        &mut self,
        to: NodeId,
        source: Source,
        offset: u64,
        form: PageForm,
    ) {
        if !self.lists.readers.contains_key(&source) {
            let Source::Content(content) = source else {
                return self.send_page(to, source, Vec::new(), form);
            };
            let Some(file) = self.open_content(content) else {
                return self.send_page(to, source, Vec::new(), form);
            };
            match self.parts.chunks.page(content, offset) {
                Some(page) => return self.send_page(to, source, page, form),
                None if self.has_room_for_list() => self.begin_list(source, file),
                None => return,
            }
        }
        self.lists.awaited.entry(source).or_default().insert(to, (offset, form));
        self.send_awaited_pages(source);
    }

    fn send_awaited_pages(&mut self, source: Source) {
        for (peer, (offset, form)) in self.lists.awaited.remove(&source).unwrap_or_default() {
            let chunker = self.lists.readers.get(&source).map(|reader| &reader.chunker);
            let page = page_at(chunker.map_or_default(Chunker::chunks), offset);
            let wanted = PAGE_CHUNKS_MIN * if offset < LONG_PAGES_FROM { 1 } else { 4 };
            if page.len() < wanted && chunker.is_some_and(|chunker| chunker.rest() > 0) {
                self.lists.awaited.entry(source).or_default().insert(peer, (offset, form));
            } else {
                self.send_page(peer, source, page.to_vec(), form);
            }
        }
    }

    fn send_page(&mut self, to: NodeId, source: Source, page: Vec<Chunk>, form: PageForm) {
        let is_summed = form == PageForm::Summary && page.len() >= SUMMARY_CHUNKS_MIN;
        match is_summed.then(|| PageSummary::of(&page)).flatten() {
            Some(page) => self.send(to, Outgoing::Plain(Message::Summary { source, page })),
            None => self.send(to, Outgoing::Page { source, page }),
        }
    }

    /// The page for which a message stands, and its bytes: if it is a summary that matches a list of this node.
    pub(super) fn expand(&mut self, message: &Message) -> Option<(Message, Vec<u8>)> {
        let Message::Summary { source, page: summary } = *message else { return None };
        let page = self.parts.chunks.read(|tables| tables.expand(&summary))?;
        let end = page.last()?.end();
        Some((Message::Chunks { source, offset: summary.offset, end }, encode_page(&page)))
    }

    /// Reads one piece for a list. Returns whether more is to be read.
    pub(super) fn step_list(&mut self, source: Source) -> bool {
        let read = self.with_buffer(|worker, buffer| {
            let (reader, index) =
                (worker.lists.readers.get_mut(&source)?, &mut worker.parts.chunks);
            Some(reader.step(buffer, |chunk| index.read(|tables| tables.successors(chunk.id))))
        });
        match (read, source) {
            (None, _) => {}
            (Some(Ok(None)), _) => {
                self.send_awaited_pages(source);
                return true;
            }
            (Some(Ok(Some(content))), _) => self.complete_list(source, content),
            (Some(Err(error)), Source::Offer(id)) => {
                self.input(Input::Done(offer_over(id.ticket, error)), &[]);
            }
            (Some(Err(error)), Source::Content(content)) => {
                self.end_list(source);
                self.read_failed(content, &error);
            }
        }
        false
    }

    fn complete_list(&mut self, source: Source, content: ContentId) {
        let chunks = self.lists.readers.get(&source).map(|reader| reader.chunker.chunks().to_vec());
        match source {
            Source::Content(expected) if expected != content => {
                self.end_list(source);
                return self.verify(expected);
            }
            Source::Content(_) => {
                self.send_awaited_pages(source);
                self.end_list(source);
            }
            Source::Offer(id) => {
                let Some(live) = self.offers.get(&id.ticket) else { return };
                let is_patch = self.machine.offers_patch(id.ticket);
                let done = match live.look() {
                    Ok(stat) => Done::OfferHashed { ticket: id.ticket, content, stat },
                    Err(error) => offer_over(id.ticket, error),
                };
                // The peers must know the hash before they can finish.
                self.input(Input::Done(done), &[]);
                self.send_awaited_pages(source);
                if is_patch {
                    return;
                }
            }
        }
        self.add_to_index(content, chunks.unwrap_or_default());
    }
}
