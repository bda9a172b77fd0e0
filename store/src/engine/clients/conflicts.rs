//! Lists open conflicts, and resolves one as a person decides.
//!
//! When two versions of a file conflict, the *winner* keeps the path. The *loser* becomes a conflict copy beside it, or
//! is only in the history. A decision must apply to the two versions that the person has seen, or it would discard an
//! edit that nobody looked at.

use pickbox_types::history_rows::{HistoryFilter, HistoryRow};
use pickbox_types::name::RelPath;
use pickbox_types::op::{Op, SeenVersion};
use pickbox_types::record::{Body, FileId, Record};
use pickbox_types::requests::{
    Answer, ConflictKey, ConflictLine, ConflictPage, ConflictSide, Query, Request,
};

use crate::engine::fatal::Fatal;
use crate::engine::outbound::api_write::ApiWrite;
use crate::engine::state::Engine;

/// Conflicts in one page.
const PAGE_MAX: usize = 100;
/// Bytes of paths in one page: as JSON they may become eight times as long.
const PAGE_PATH_BYTES_MAX: usize = 64 * 1024;
/// Copies that an ambiguous request is answered with: all that a file may have.
const NAMED_MAX: usize = crate::agreed::LOSING_LINES_MAX;

impl Engine {
    /// A page of the conflicts, by age: first those with a copy, then those whose losing version is only in the
    /// history.
    pub(in crate::engine) fn conflicts(
        &self,
        after: Option<ConflictKey>,
    ) -> Result<ConflictPage, Fatal> {
        let mut page = ConflictPage { open: self.index.counts().conflicts, ..Default::default() };
        let (copy, row) = match after {
            None => (None, None),
            Some(ConflictKey::Copy(id)) => (Some(id), None),
            Some(ConflictKey::Lost(key)) => (None, Some(key)),
        };
        let mut room = PAGE_PATH_BYTES_MAX;
        // The copies come first, so a page that begins in the history is past them.
        if row.is_none() {
            // One more than fits, to learn whether there is a next page.
            for id in self.index.copies(copy, PAGE_MAX + 1)? {
                let Some(line) = self.conflict_of_copy(id)? else { continue };
                if !take_in(&mut page, line, ConflictKey::Copy(id), &mut room) {
                    return Ok(page);
                }
            }
        }
        for row in self.index.history(&HistoryFilter::Lost, row, PAGE_MAX + 1)? {
            let key = row.key;
            let line = self.conflict_in_history(row)?;
            if !take_in(&mut page, line, ConflictKey::Lost(key), &mut room) {
                return Ok(page);
            }
        }
        // The last page: a full page has returned above.
        page.next = None;
        Ok(page)
    }

    /// The line of a conflict copy. `None` is only defensive: the log keeps a copy and its winner pointing at each
    /// other, and takes the copy off the list when either is deleted. So no page loses a line by it.
    fn conflict_of_copy(&self, copy: FileId) -> Result<Option<ConflictLine>, Fatal> {
        let Some(loser) = self.index.record(copy)? else { return Ok(None) };
        let Some(id) = loser.conflict_of else { return Ok(None) };
        let Some(winner) = self.index.record(id)? else { return Ok(None) };
        let Some(line) = winner.losing.iter().find(|line| line.copy == copy) else {
            return Ok(None);
        };
        Ok(Some(ConflictLine {
            path: self.index.path_of(id)?.unwrap_or_default(),
            copy: Some(self.index.path_of(copy)?.unwrap_or_default()),
            since: line.since,
            wall_ms: line.wall_ms,
            loser: self.side(&loser),
            winner: Some(self.side(&winner)),
        }))
    }

    fn conflict_in_history(&self, row: HistoryRow) -> Result<ConflictLine, Fatal> {
        let winner = self.index.record(row.file)?;
        let path = self.index.path_of(row.file)?.unwrap_or(row.path);
        let author = self.author_name(row.author);
        Ok(ConflictLine {
            path,
            copy: None,
            since: row.key.index,
            wall_ms: row.wall_ms,
            loser: ConflictSide { index: row.made, author, body: row.body, mtime: None },
            winner: winner.map(|winner| self.side(&winner)),
        })
    }

    fn side(&self, record: &Record) -> ConflictSide {
        ConflictSide {
            index: record.made(),
            author: self.author_name(record.author),
            body: record.body.clone(),
            mtime: (record.body != Body::Directory).then_some(record.attributes.mtime),
        }
    }

    /// Proposes the end of a conflict with the versions that are current here. This node has applied all writes
    /// that were acknowledged before the request.
    pub(in crate::engine) fn resolve(&mut self, request: Request) -> Result<(), Fatal> {
        let Query::Resolve { path, take, seen } = &request.query else { return Ok(()) };
        let take = *take;
        let seen = *seen;
        match self.conflict_at(path)? {
            Ok((file, copy)) => {
                let versions = [self.index.record(file)?, self.index.record(copy)?];
                let [Some(winner), Some(loser)] = versions else {
                    (request.reply)(Answer::NotFound);
                    return Ok(());
                };
                // If the log has other versions than the person saw, the decision could discard an edit that nobody
                // looked at. A client that names no versions accepts the current ones.
                let has_changed = seen.is_some_and(|seen| seen != (winner.made(), loser.made()));
                // With a change on its way, this folder shows something else than the log's versions, which the
                // decision would name. The person has compared both files, so both count.
                if has_changed || self.is_ahead(file)? || self.is_ahead(copy)? {
                    (request.reply)(Answer::Changed);
                    return Ok(());
                }
                // With the versions, the log can refuse the decision if one of the files changes before it commits.
                let file = SeenVersion { id: file, version: winner.version };
                let copy = SeenVersion { id: copy, version: loser.version };
                self.take_write(ApiWrite::new(request, Op::Resolve { file, copy, take }));
            }
            Err(answer) => (request.reply)(answer),
        }
        Ok(())
    }

    /// The winner and the copy of the conflict at a path, which may name either of them.
    fn conflict_at(&self, path: &RelPath) -> Result<Result<(FileId, FileId), Answer>, Fatal> {
        let Some(id) = self.index.resolve(path)? else { return Ok(Err(Answer::NotFound)) };
        let Some(record) = self.index.record(id)? else { return Ok(Err(Answer::NotFound)) };
        if let Some(winner) = record.conflict_of {
            return Ok(Ok((winner, id)));
        }
        Ok(match record.losing.as_slice() {
            // There is no copy to keep or discard. A loser that is only in the history stays listed until the history
            // drops its row.
            [] => Err(Answer::NotFound),
            [line] => Ok((id, line.copy)),
            // The file has several copies, so the person has to name the one that is meant.
            lines => {
                let mut paths = Vec::new();
                for line in lines.iter().take(NAMED_MAX) {
                    paths.extend(self.index.path_of(line.copy)?);
                }
                Err(Answer::Several(paths))
            }
        })
    }

    /// Whether this folder has an edit of a file that is on its way to the log. The person then saw that edit, not the
    /// version that the decision would name.
    fn is_ahead(&self, id: FileId) -> Result<bool, Fatal> {
        let local = self.row_of(id)?;
        Ok(local.is_some_and(|local| self.pending.is_ahead(local)))
    }
}

/// Adds a line to a page, and sets the key of the next page. Returns `false` when the page is full.
fn take_in(
    page: &mut ConflictPage,
    line: ConflictLine,
    key: ConflictKey,
    room: &mut usize,
) -> bool {
    let copy = line.copy.as_ref().map_or(0, |copy| copy.as_bytes().len());
    let bytes = line.path.as_bytes().len() + copy;
    // The exception for the first line is only defensive: two paths of the greatest length fit into an empty page.
    let is_too_long = *room < bytes && !page.conflicts.is_empty();
    if page.conflicts.len() >= PAGE_MAX || is_too_long {
        return false;
    }
    *room = room.saturating_sub(bytes);
    page.conflicts.push(line);
    page.next = Some(key);
    true
}
