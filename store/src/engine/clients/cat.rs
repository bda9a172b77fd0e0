//! Answers the clients that [read versions](super::version_reads), piece by piece.
//!
//! No piece is normally sent before the whole file has been checked against its hash, and a content that this node
//! lacks has to be fetched first. Meanwhile the reader waits in a queue, and each pass does one step for one reader, so
//! that a large file delays no edits.

use pickbox_types::record::Body;
use pickbox_types::requests::{Answer, Piece, Request};

use super::content_reads::{ContentRange, WaitingReader};
use super::version_reads::VersionRead;
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;

/// A request times out after 30 s, and the check of a very large file takes longer. So after this time a reader gets
/// one piece ahead of the check. Only the client's own hash of the whole content covers that piece.
const PATIENCE_MS: u64 = 20_000;

impl Engine {
    /// Answers with a piece of what a version held.
    pub(in crate::engine) fn cat(
        &mut self,
        request: Request,
        body: Option<Body>,
        offset: u64,
    ) -> Result<(), Fatal> {
        match body {
            None | Some(Body::Directory) => (request.reply)(Answer::NotFound),
            Some(Body::Symlink { target }) => (request.reply)(link_piece(&target, offset)),
            Some(Body::File { size, content }) => {
                let range = ContentRange { content, size, offset };
                self.serve_reader(WaitingReader { range, request, since_ms: self.clock.now_ms })?;
            }
        }
        Ok(())
    }

    /// Answers a reader, or puts it at the end of those that wait.
    pub(super) fn serve_reader(&mut self, reader: WaitingReader) -> Result<(), Fatal> {
        let range = reader.range;
        let answer = match self.read_version(range)? {
            VersionRead::Piece(data) => range.answer(data),
            VersionRead::Refused(answer) => answer,
            // Without this piece, a file whose check outlasts the timeout of a request could not be read.
            VersionRead::Later if let Some(data) = self.piece_ahead(&reader) => range.answer(data),
            // Each waiting reader keeps a file open or a fetch going, so their number is limited.
            VersionRead::Later if self.clients.content_reads.is_full() => {
                // The attempt has perhaps begun a fetch, for which this reader will not wait. It is ended unless a file
                // or another client wants the content.
                self.release_unwanted(Some(range.content));
                Answer::Busy
            }
            VersionRead::Later => {
                self.clients.content_reads.wait(reader);
                return Ok(());
            }
        };
        (reader.request.reply)(answer);
        Ok(())
    }

    /// An unchecked piece for a reader whose request is about to time out, if a file is open for its content.
    fn piece_ahead(&self, reader: &WaitingReader) -> Option<Vec<u8>> {
        if self.clock.now_ms < reader.since_ms + PATIENCE_MS {
            return None;
        }
        reader.range.read(self.clients.content_reads.file_of(reader.range)?)
    }

    /// Does one step for the first reader that is not waiting for a fetch. One that is would only ask for the same
    /// fetch in every pass, and keep the engine from sleeping. It is answered when its fetch ends, by
    /// `read_content_came` or `fail_content_reads`.
    pub(in crate::engine) fn readers_pass(&mut self) -> Result<(), Fatal> {
        let next = self.clients.content_reads.ranges().position(|range| self.can_read(range));
        let reader = next.and_then(|at| self.clients.content_reads.take_reader(at));
        reader.map_or(Ok(()), |reader| self.serve_reader(reader))
    }

    /// Whether [`Self::readers_pass`] has work.
    pub(in crate::engine) fn has_readers_to_serve(&self) -> bool {
        self.clients.content_reads.ranges().any(|range| self.can_read(range))
    }
}

/// The target of a symlink as a piece. The target is in the record, so there is nothing to fetch or check.
fn link_piece(target: &[u8], offset: u64) -> Answer {
    let size = u64::try_from(target.len()).unwrap_or(u64::MAX);
    let from = usize::try_from(offset).unwrap_or(usize::MAX).min(target.len());
    let data = target.get(from..).unwrap_or_default().to_vec();
    Answer::Piece(Piece { size, offset, content: None, data })
}
