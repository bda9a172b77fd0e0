//! Reads bytes for peers: from an offered file, from staging, from the history, or from a live file.

use pickbox_types::content_id::{ContentId, INLINE_BYTES_MAX};

use super::ContentWorker;
use super::content_file::{ContentFile, offer_over};
use crate::contents::Ticket;
use crate::contents::live_file::{LiveFile, ReadError};
use crate::contents::message::{Message, SmallItem, Source, encode};
use crate::contents::staging::open_staged;
use crate::locate::LocalFile;

/// Files that stay open between two requests for pieces.
const SERVED_MAX: usize = 16;

impl ContentWorker {
    /// The frame that answers a request for a piece.
    pub(super) fn piece(&mut self, source: Source, offset: u64, len: u32) -> Vec<u8> {
        let len = usize::try_from(len).unwrap_or(0);
        let mut frame = encode(&Message::Piece { source, offset }, len);
        let header = frame.len();
        frame.resize(header + len, 0);
        let read = match frame.get_mut(header..) {
            Some(buffer) if len > 0 => self.read_source(source, buffer, offset),
            _ => Err(ReadError::Changed),
        };
        match read {
            Ok(()) => frame,
            Err(_) => encode(&Message::Gone(source), 0),
        }
    }

    fn read_source(
        &mut self,
        source: Source,
        buffer: &mut [u8],
        offset: u64,
    ) -> Result<(), ReadError> {
        match source {
            Source::Offer(id) => self.read_offer(id.ticket, buffer, offset),
            Source::Content(content) => self.read_content(content, buffer, offset),
        }
    }

    fn read_offer(
        &mut self,
        ticket: Ticket,
        buffer: &mut [u8],
        offset: u64,
    ) -> Result<(), ReadError> {
        let live = self.offers.get(&ticket).ok_or(ReadError::Changed)?;
        let read = live.read(buffer, offset).and_then(|()| live.look());
        if let Err(error) = &read {
            self.late_results.push(offer_over(ticket, error.clone()));
        }
        read.map(|_| ())
    }

    fn read_content(
        &mut self,
        content: ContentId,
        buffer: &mut [u8],
        offset: u64,
    ) -> Result<(), ReadError> {
        self.patches.use_made(content, self.now());
        if !self.served.iter().any(|(open, _)| *open == content) {
            let served = self.open_content(content).ok_or(ReadError::Changed)?;
            self.served.truncate(SERVED_MAX - 1);
            self.served.push_front((content, served));
        }
        let open = self.served.iter().find(|(open, _)| *open == content);
        let read = open.map_or(Err(ReadError::Changed), |(_, file)| file.read(buffer, offset));
        if let Err(error) = &read {
            self.read_failed(content, error);
        }
        read
    }

    /// A file that should hold a content could not be read. If the disk is to blame, the engine will hear of it.
    pub(super) fn read_failed(&mut self, content: ContentId, error: &ReadError) {
        match error {
            ReadError::Damaged(_) => self.verify(content),
            ReadError::Changed | ReadError::Unreadable(_) => self.stop_serving(content),
        }
    }

    /// Closes the file from which a content was read.
    pub(super) fn stop_serving(&mut self, content: ContentId) {
        self.served.retain(|(open, _)| *open != content);
    }

    /// A file of this node that holds a content.
    pub(super) fn open_content(&self, content: ContentId) -> Option<ContentFile> {
        let staged =
            open_staged(&self.parts.staging, content).or_else(|| self.patches.open_made(content));
        staged.map(ContentFile::Ours).or_else(|| self.open_elsewhere(content))
    }

    /// The same, without looking in staging.
    pub(super) fn open_elsewhere(&self, content: ContentId) -> Option<ContentFile> {
        if let Some(file) = self.parts.history.open_object(content)
            && (self.damaged.is_empty()
                || file.stat().is_ok_and(|stat| !self.damaged.has(content, &stat)))
        {
            return Some(ContentFile::Ours(file));
        }
        if let Some(copy) = self.sole_copies.open(content) {
            return Some(ContentFile::Live(copy));
        }
        let is_sound = |file: &LocalFile| !self.damaged.has(content, &file.stat);
        let live = self.open_live(self.holders(content).into_iter().filter(is_sound));
        live.or_else(|| self.parts.history.open_packed(content).map(ContentFile::Ours))
    }

    /// A file that has, or had a moment ago, most chunks of a content.
    pub(super) fn open_donor(&self, content: ContentId) -> Option<ContentFile> {
        let rotten = || self.open_live(self.holders(content).into_iter());
        self.open_content(content)
            .or_else(|| self.lists.offered(content))
            .or_else(rotten)
            .or_else(|| self.open_unread(content))
    }

    /// A file that probably still has a content. If the index fails, its chunks are only fetched instead.
    pub(super) fn open_unread(&self, content: ContentId) -> Option<ContentFile> {
        self.open_live(self.parts.catalog.unread_holders(content).ok()?.into_iter())
    }

    pub(super) fn open_live(
        &self,
        mut files: impl Iterator<Item = LocalFile>,
    ) -> Option<ContentFile> {
        let open = |file: LocalFile| LiveFile::open(&self.parts.folder, &file.path, file.stat).ok();
        files.find_map(open).map(ContentFile::Live)
    }

    /// Files of the folder that hold a content, as far as the engine knows.
    pub(super) fn holders(&self, content: ContentId) -> Vec<LocalFile> {
        self.parts.catalog.holders(content).unwrap_or_else(|error| {
            log::warn!("event=locate_failed content={content} error=\"{error}\"");
            Vec::new()
        })
    }

    /// The frame that answers a request for small contents.
    pub(super) fn small(
        &mut self,
        batch: u64,
        contents: &[ContentId],
        bytes_max: usize,
    ) -> Vec<u8> {
        let (mut items, mut gone, mut payload) = (Vec::new(), Vec::new(), Vec::new());
        for content in contents {
            match self.read_small(*content) {
                None => gone.push(*content),
                Some(bytes) if items.is_empty() || payload.len() + bytes.len() <= bytes_max => {
                    let len = u32::try_from(bytes.len()).unwrap_or_default();
                    items.push(SmallItem { content: *content, len });
                    payload.extend_from_slice(&bytes);
                }
                // No room left: the peer requests it again.
                Some(_) => break,
            }
        }
        let mut frame = encode(&Message::Small { batch, items, gone }, payload.len());
        frame.extend_from_slice(&payload);
        frame
    }

    /// The bytes of a small content, if a file here holds them.
    pub(super) fn read_small(&mut self, content: ContentId) -> Option<Vec<u8>> {
        if let Some(bytes) = self.parts.history.read_packed(content) {
            return u64::try_from(bytes.len())
                .is_ok_and(|len| len <= INLINE_BYTES_MAX)
                .then_some(bytes);
        }
        let served = self.open_content(content)?;
        let size = served.size();
        if size > INLINE_BYTES_MAX {
            return None;
        }
        let mut bytes = vec![0; usize::try_from(size).ok()?];
        served.read(&mut bytes, 0).inspect_err(|error| self.read_failed(content, error)).ok()?;
        if !content.names(&bytes) {
            self.verify(content);
            return None;
        }
        Some(bytes)
    }
}
