//! The one way to read the bytes of a version, for clients, mirrors and drafts (files that clients prepare for a
//! transaction).
//!
//! No file is trusted for its name or its row, since a program or the disk may have changed it: bytes count once they
//! are [proven](super::version_check). The sources are tried in turn: the folder, staging, the history, bytes that came
//! in log entries, and then the other nodes. A file that fails is handed over for a check, which leads to its repair.

use std::sync::Arc;

use pickbox_types::content_id::ContentId;
use pickbox_types::record::FileId;
use pickbox_types::requests::Answer;
use pickbox_types::stat::Stat;

use super::content_reads::{CAT_PIECE_BYTES, ContentRange, OpenVersion, Origin, VersionFile};
use super::version_check::Checked;
use crate::contents::live_file::LiveFile;
use crate::contents::{ContentCommand, FetchFailure};
use crate::engine::fatal::Fatal;
use crate::engine::inbound::staged::whole_name;
use crate::engine::ports::Outgoing;
use crate::engine::state::Engine;
use crate::sqlite::files::is_database_with_wal;

/// Files of the folder that are tried for a content.
const HOLDERS_MAX: usize = 8;
/// Fetches in a row that may bring nothing readable. The first may only find a damaged file in staging.
const FETCHES_MAX: u8 = 3;

/// The result of an attempt to read.
#[derive(Debug)]
pub(super) enum VersionRead {
    Piece(Vec<u8>),
    /// It is being checked or fetched: try again if [`Engine::can_read`].
    Later,
    Refused(Answer),
}

impl Engine {
    /// Reads a piece of a content, or does the next step towards that.
    pub(super) fn read_version(&mut self, range: ContentRange) -> Result<VersionRead, Fatal> {
        let refused = |why: &str| Ok(VersionRead::Refused(Answer::Unavailable(why.to_owned())));
        // `pickbox forget` must take effect at once, even while a copy still exists or is open.
        if let Some(gone) = self.refuse_forgotten(range.content)? {
            return Ok(VersionRead::Refused(gone));
        }
        let mut version = self.clients.content_reads.take(range, self.clock.now_ms);
        let read = match self.read_here(&mut version, range)? {
            // The content is one piece, so this reader is done, and no check is worth keeping. An open `source` is kept
            // all the same: a fetched file has left staging, and other readers would have to fetch it again.
            Checked::Right(data) if range.size <= CAT_PIECE_BYTES && version.source.is_none() => {
                return Ok(VersionRead::Piece(data));
            }
            Checked::Right(data) => {
                // The limit is on fetches in a row that bring nothing. A long read may lose its source several times.
                version.fetches = 0;
                VersionRead::Piece(data)
            }
            Checked::NotYet => VersionRead::Later,
            // From here on, no source on this node has the bytes.
            // A fetch needs room in staging, so the client is sent to another host at once.
            Checked::Wrong if self.waits_for_space() => {
                return refused(
                    "this host lacks the content, and cannot fetch it because its disk is full: ask another \
                     host with --addr",
                );
            }
            // Otherwise a content that always fails its check would be fetched without end.
            Checked::Wrong if version.fetches >= FETCHES_MAX => {
                return refused("the content does not match its checksum");
            }
            Checked::Wrong => {
                self.fetch_for_client(range);
                VersionRead::Later
            }
        };
        self.clients.content_reads.keep(version);
        Ok(read)
    }

    /// Whether another attempt gets further, without an event. It does not while the content is being fetched and no
    /// file is open to be checked.
    pub(super) fn can_read(&self, range: ContentRange) -> bool {
        !self.contents.transfers.fetching.contains(&range.content)
            || self.clients.content_reads.file_of(range).is_some()
    }

    /// A content that fits into one piece, if this node has it.
    pub(in crate::engine) fn whole_piece(
        &mut self,
        content: ContentId,
        size: u64,
    ) -> Result<Option<Vec<u8>>, Fatal> {
        let range = ContentRange { content, size, offset: 0 };
        // Otherwise the first piece of a longer content would pass for all of it.
        if !range.is_last() {
            return Ok(None);
        }
        let mut version = self.clients.content_reads.take(range, self.clock.now_ms);
        Ok(match self.read_here(&mut version, range)? {
            Checked::Right(data) => Some(data),
            Checked::Wrong | Checked::NotYet => None,
        })
    }

    /// Tries the sources on this node. `Wrong` means that none of them has the bytes.
    fn read_here(
        &mut self,
        version: &mut OpenVersion,
        range: ContentRange,
    ) -> Result<Checked, Fatal> {
        // An empty piece needs no source, so the lack of one must not start a fetch.
        if range.len() == 0 {
            return Ok(Checked::Right(Vec::new()));
        }
        loop {
            if version.source.is_none() {
                version.source = self.version_file(range, &version.rejected)?;
            }
            let Some(source) = version.source.take() else {
                return Ok(self.piece_from_log(range)?.map_or(Checked::Wrong, Checked::Right));
            };
            match (version.check.read(&source.file, range), source.origin) {
                (Checked::Wrong, _) => {
                    version.rejected.push(source.stat);
                    self.doubt(&source, range.content)?;
                }
                // A file of the folder is closed between two pieces: while it is open, it counts as being in use, and a
                // slow client would delay work that needs it unused, such as patching it in place.
                (read @ Checked::Right(_), Origin::Folder(_)) => return Ok(read),
                (read, _) => {
                    version.source = Some(source);
                    return Ok(read);
                }
            }
        }
    }

    /// Bytes of a content that came in a log entry, which has its own checksum.
    fn piece_from_log(&self, range: ContentRange) -> Result<Option<Vec<u8>>, Fatal> {
        for id in self.index.holders_of_content(range.content, HOLDERS_MAX)? {
            if let Some(bytes) = self.inbound.incoming.get(id, range.content) {
                return Ok(range.of(&bytes));
            }
        }
        Ok(self.disk.history.read_packed(range.content).and_then(|bytes| range.of(&bytes)))
    }

    /// The next file that should have a content, other than the `rejected` ones, which have failed their check.
    pub(super) fn version_file(
        &self,
        range: ContentRange,
        rejected: &[Stat],
    ) -> Result<Option<VersionFile>, Fatal> {
        let is_new =
            |file: &VersionFile| !rejected.iter().any(|bad| bad.same_content_hint(&file.stat));
        for id in self.index.holders_of_content(range.content, HOLDERS_MAX)? {
            if let Some(live) = self.live_file(id, range)?.filter(is_new) {
                return Ok(Some(live));
            }
        }
        let old = || {
            let file = self.disk.history.open_object(range.content)?;
            VersionFile::new(Origin::History, Arc::new(file)).filter(is_new)
        };
        Ok(self.staged_file(range.content).filter(is_new).or_else(old))
    }

    fn staged_file(&self, content: ContentId) -> Option<VersionFile> {
        let file = self.disk.staging.open_read(&whole_name(content)).ok()?;
        VersionFile::new(Origin::Staging, Arc::new(file))
    }

    /// The file of `id` in the user's folder, if it should have that content.
    fn live_file(&self, id: FileId, range: ContentRange) -> Result<Option<VersionFile>, Fatal> {
        let Some(local) = self.row_of(id)? else { return Ok(None) };
        // With another content, the file would be read whole only to fail its proof, and be checked for corruption.
        let Some(row) = self.row(local)?.filter(|row| row.content() == Some(range.content)) else {
            return Ok(None);
        };
        let (Some(seen), Some(path)) = (row.seen, self.path_of_row(local)?) else {
            return Ok(None);
        };
        // The file is corrupt, or is suspected to be. Its proof would read it all, probably in vain.
        if self.scrubs.distrusts(local) {
            return Ok(None);
        }
        // A service's file that travels as patches is changed in place, so it would have moved on before it is read.
        // The fetch that follows has the content worker make the version from the patches.
        if self.disk.history.patches().has(range.content) {
            return Ok(None);
        }
        // The version of an SQLite database includes the commits in its write-ahead log, which the file itself lacks.
        // The file would fail its proof, and be suspected of corruption although it is sound.
        if is_database_with_wal(&self.disk.folder, &path, &seen.stat) {
            return Ok(None);
        }
        let live = LiveFile::open(&self.disk.folder, &path, seen.stat).ok();
        Ok(live.and_then(|live| VersionFile::new(Origin::Folder(id), live.file().clone())))
    }

    /// Asks for a check of a file that did not have its content, so that it is repaired if it is corrupt.
    fn doubt(&mut self, source: &VersionFile, content: ContentId) -> Result<(), Fatal> {
        match source.origin {
            Origin::Folder(id) => {
                self.row_of(id)?.map_or(Ok(false), |local| self.check_file(local))?;
            }
            Origin::History => {
                self.out.push_back(Outgoing::Content(ContentCommand::Verify(content)));
            }
            // The fetch that follows finds this file and reports it as arrived. `read_content_came` then releases it,
            // unless a file or a repair waits for it, so that the next fetch gets a new one.
            Origin::Staging => {}
        }
        Ok(())
    }

    /// Asks the content worker to fetch a content from the other nodes.
    fn fetch_for_client(&mut self, range: ContentRange) {
        let ContentRange { content, size, .. } = range;
        let transfers = &mut self.contents.transfers;
        // The worker reports the failure of a fetch only once. A reader that joined a failed fetch would never hear of
        // it, so that fetch is ended and begun again. If it is no longer among the running ones, there is nothing to
        // end. One that has not failed is joined, or its progress would be lost.
        if transfers.has_failed(content) && transfers.fetching.remove(&content) {
            transfers.fetch_over(content);
            self.out.push_back(Outgoing::Content(ContentCommand::Release(content)));
        }
        self.fetch_from(content, size, Vec::new());
    }

    /// Serves the readers of a content that has arrived in staging. The file is opened for them and then released, so
    /// its space is free once they are done.
    pub(in crate::engine) fn read_content_came(&mut self, content: ContentId) -> Result<(), Fatal> {
        let ranges = self.clients.content_reads.ranges().chain(self.clients.drafts.ranges());
        let mut ranges: Vec<_> = ranges.filter(|range| range.content == content).collect();
        // Clients may name different sizes for one content, and each size is checked on its own.
        ranges.sort_by_key(|range| range.size);
        ranges.dedup_by_key(|range| range.size);
        for &range in &ranges {
            let mut version = self.clients.content_reads.take(range, self.clock.now_ms);
            version.source = version.source.take().or_else(|| self.staged_file(content));
            version.fetches = version.fetches.saturating_add(1);
            self.clients.content_reads.keep(version);
        }
        // If no reader waits, the content was fetched for something else, which still needs it in staging.
        if !ranges.is_empty() {
            self.release_fetched(content);
        }
        let readers = self.clients.content_reads.take_waiting(content);
        readers.into_iter().try_for_each(|reader| self.serve_reader(reader))
    }

    /// Removes a content that was fetched for a reader from staging, unless a file or a repair waits for it. Those take
    /// it from staging by its name, so they would have to fetch it again.
    pub(in crate::engine) fn release_fetched(&mut self, content: ContentId) {
        if !self.inbound.stuck.wants(content) && !self.scrubs.wants(content) {
            // Dropping it would also end a fetch that has begun again. Such a content is left to the sweep of staging,
            // which checks whether it is still wanted.
            self.release_unless_coming(content);
        }
    }

    /// Refuses the readers and drafts that wait for a content that could not be fetched.
    pub(in crate::engine) fn fail_content_reads(
        &mut self,
        content: ContentId,
        reason: FetchFailure,
    ) {
        let why = match reason {
            FetchFailure::NobodyHasIt => "no reachable host still has the content",
            FetchFailure::NobodyReachable => "no other host can be reached",
            FetchFailure::NoSpace => "the disk is full",
            FetchFailure::Disk => "a disk error occurred",
            FetchFailure::Busy => "too many files are being fetched; try again later",
        };
        let reads = &self.clients.content_reads;
        // If no reader or draft lacks an open file for the content, the fetch was for placing or a repair, which go on
        // waiting for it. Otherwise all who wait for the content are refused. Readers share their open file, so one can
        // have a file while another lacks it only if they name different sizes. That case is not told apart.
        let lacks =
            |range: ContentRange| range.content == content && reads.file_of(range).is_none();
        if !reads.ranges().chain(self.clients.drafts.ranges()).any(lacks) {
            return;
        }
        // The sweep of staging then ends the fetch, unless something wants it. Otherwise the worker would go on asking.
        self.release_unwanted(Some(content));
        self.forget_open(content);
        for reader in self.clients.content_reads.take_waiting(content) {
            (reader.request.reply)(Answer::Unavailable(why.into()));
        }
        self.draft_content_failed(content, why);
    }

    /// Closes the file that is open for the readers of a content.
    pub(in crate::engine) fn forget_open(&mut self, content: ContentId) {
        self.clients.content_reads.close(content);
    }
}
