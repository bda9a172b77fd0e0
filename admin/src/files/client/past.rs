//! The client's requests about the exact past and its snapshots.

use std::io::Write;

use pickbox_raft_core::ids::Index;
use pickbox_types::content_id::ContentId;
use pickbox_types::hasher::ContentCheck;
use pickbox_types::name::RelPath;
use pickbox_types::past::{
    At, CONTENT_PIECE_BYTES, ChangePage, ChangeQuery, ChangeScope, Depth, ForgottenFiles, Moment,
    NotedPage, PastEntry, PastQuery, TreePage, TreeQuery,
};
use pickbox_types::requests::Freshness;
use pickbox_types::snapshots::SnapshotChange;

use super::{Client, FileError, parse, wide};
use crate::files::FileCommand;
use crate::files::past::{ChangesReport, SnapshotList, SnapshotsReport, TreeReport};
use crate::protocol::refusal::Code;

fn invalid(what: &str) -> FileError {
    FileError::Answer(format!("an invalid {what}"))
}

fn noted_page(answer: &str) -> Result<NotedPage, FileError> {
    parse::<ChangesReport>(answer)?.page().ok_or_else(|| invalid("change"))
}

/// A listing of a tree of the past, page by page.
#[derive(Clone, Debug)]
pub struct TreeWalk {
    next: Option<TreeQuery>,
}

impl TreeWalk {
    /// A listing of the directory at `path` as it was just after entry `index`. Nothing is asked yet.
    #[must_use]
    pub fn new(path: &RelPath, index: Index, depth: Depth) -> Self {
        Self { next: Some(TreeQuery { path: path.clone(), index, depth, after: None }) }
    }

    /// A listing that begins where the query says.
    #[must_use]
    pub fn from_query(query: TreeQuery) -> Self {
        Self { next: Some(query) }
    }

    /// The next entries, with their paths from the top of the folder; `None` at the end. A directory comes before its
    /// entries, and those are ordered by the bytes of their names.
    ///
    /// # Errors
    /// See [`Client::moment`]. `not-found` or `not-a-directory` if the path was no directory then.
    pub fn next_page(
        &mut self,
        client: &mut Client,
    ) -> Result<Option<Vec<(RelPath, PastEntry)>>, FileError> {
        while let Some(query) = &self.next {
            let TreePage { entries, next } = client.tree(query)?;
            self.next = next.map(|next| TreeQuery { after: Some(next), ..query.clone() });
            if !entries.is_empty() {
                return Ok(Some(entries));
            }
        }
        Ok(None)
    }
}

/// The changes that a query selects, page by page. The client is free for other requests between two pages.
#[derive(Clone, Debug)]
pub struct ChangeWalk {
    next: Option<ChangeQuery>,
    freshness: Freshness,
}

impl ChangeWalk {
    /// A walk that begins where the query says. Nothing is asked yet.
    #[must_use]
    pub fn new(query: ChangeQuery, freshness: Freshness) -> Self {
        Self { next: Some(query), freshness }
    }

    /// The next page, which may be empty; `None` at the end. After an error, the same page is asked for again.
    ///
    /// # Errors
    /// See [`Client::moment`].
    pub fn next_page(&mut self, client: &mut Client) -> Result<Option<ChangePage>, FileError> {
        let Some(query) = &self.next else { return Ok(None) };
        let page = client.changes(query, self.freshness)?;
        self.next = page.next.map(|next| ChangeQuery { after: Some(next), ..query.clone() });
        Ok(Some(page))
    }
}

/// Why the exact past cannot answer a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoPast {
    /// There is none: the node is a mirror, or the upgrade of its cluster is not finished.
    NotRecorded,
    /// It begins after the moment that was asked for.
    TooEarly,
}

impl NoPast {
    /// What the code of a failed request about the past says; `None` if it failed for another reason.
    #[must_use]
    pub fn of(code: Option<Code>) -> Option<Self> {
        match code? {
            Code::UnknownCommand | Code::Blocked => Some(Self::NotRecorded),
            Code::Compacted => Some(Self::TooEarly),
            _ => None,
        }
    }
}

/// Requests for one piece, each of which a node ends after 30 s.
const PIECE_TRIES: usize = 40;

impl Client {
    /// From now on, the contents in trees and changes need not be SHA-256: see [`ContentId::is_tree`]. That saves the host
    /// from reading the large files of services.
    #[must_use]
    pub fn taking_trees(self) -> Self {
        Self { takes_trees: true, ..self }
    }

    fn ask_past(&mut self, query: PastQuery, freshness: Freshness) -> Result<String, FileError> {
        let has_contents = matches!(
            query,
            PastQuery::Tree(_) | PastQuery::Changes(_) | PastQuery::NotedChanges(..)
        );
        if self.takes_trees && has_contents {
            let query = PastQuery::WithTrees(Box::new(query.clone()));
            match self.ask(&FileCommand::Past { query, freshness }, &[]) {
                // Mirrors have no trees. Any other mistake is refused again below.
                Err(error) if error.has(Code::BadRequest) => self.takes_trees = false,
                answer => return answer,
            }
        }
        match self.ask(&FileCommand::Past { query, freshness }, &[]) {
            // After `LOCAL`, a node calls a request that it does not know malformed.
            Err(error) if error.has(Code::BadRequest) && freshness == Freshness::Local => {
                let plain = self.moment(&At::Now, Freshness::Fresh).err();
                Err(plain.filter(|plain| plain.has(Code::UnknownCommand)).unwrap_or(error))
            }
            answer => answer,
        }
    }

    /// A node may have to fetch the whole content first, which goes on after a request has timed out.
    fn ask_for_piece(&mut self, query: &PastQuery) -> Result<String, FileError> {
        for _ in 1..PIECE_TRIES {
            match self.ask_past(query.clone(), Freshness::Local) {
                Err(error) if error.has(Code::Unknown) => {}
                answer => return answer,
            }
        }
        self.ask_past(query.clone(), Freshness::Local)
    }

    /// Finds a moment of the exact past.
    ///
    /// # Errors
    /// See [`FileError`]. The code is `compacted` for a moment before the exact past, `blocked` while the cluster
    /// records none, and `unknown-command` if the node is a mirror. [`NoPast::of`] interprets them.
    pub fn moment(&mut self, at: &At, freshness: Freshness) -> Result<Moment, FileError> {
        parse(&self.ask_past(PastQuery::Moment(at.clone()), freshness)?)
    }

    /// What was at a path just after an entry. The folder itself has no entry.
    ///
    /// # Errors
    /// See [`Client::moment`].
    pub fn entry_at(
        &mut self,
        path: &RelPath,
        index: Index,
    ) -> Result<Option<PastEntry>, FileError> {
        let query = TreeQuery { path: path.clone(), index, depth: Depth::Zero, after: None };
        Ok(self.tree(&query)?.entries.pop().map(|(_, entry)| entry))
    }

    /// A page of a tree. [`TreeWalk`] reads all pages. A node that has applied the index answers without asking the
    /// majority.
    ///
    /// # Errors
    /// See [`TreeWalk::next_page`].
    pub fn tree(&mut self, query: &TreeQuery) -> Result<TreePage, FileError> {
        let answer = self.ask_past(PastQuery::Tree(query.clone()), Freshness::Fresh)?;
        parse::<TreeReport>(&answer)?.page().ok_or_else(|| invalid("entry"))
    }

    /// A page of changes. [`ChangeWalk`] reads all pages.
    ///
    /// # Errors
    /// See [`Client::moment`].
    pub fn changes(
        &mut self,
        query: &ChangeQuery,
        freshness: Freshness,
    ) -> Result<ChangePage, FileError> {
        let answer = self.ask_past(PastQuery::Changes(query.clone()), freshness)?;
        Ok(noted_page(&answer)?.page)
    }

    /// A page of changes with their notes.
    ///
    /// # Errors
    /// See [`Client::moment`].
    pub fn noted_changes(
        &mut self,
        query: &ChangeQuery,
        scope: ChangeScope,
        freshness: Freshness,
    ) -> Result<NotedPage, FileError> {
        noted_page(&self.ask_past(PastQuery::NotedChanges(query.clone(), scope), freshness)?)
    }

    /// Whether `pickbox forget` has removed a content, as far as the node knows.
    ///
    /// # Errors
    /// See [`FileError`].
    pub fn is_forgotten(&mut self, content: ContentId) -> Result<bool, FileError> {
        parse(&self.ask_past(PastQuery::IsForgotten(content), Freshness::Local)?)
    }

    /// The snapshots from which `pickbox forget` has removed contents, as far as the node knows.
    ///
    /// # Errors
    /// As [`Client::is_forgotten`].
    pub fn forgotten_in_snapshots(&mut self) -> Result<Vec<ForgottenFiles>, FileError> {
        parse(&self.ask_past(PastQuery::ForgottenInSnapshots, Freshness::Local)?)
    }

    /// Writes a content to `out`, from whichever node has it, and verifies its SHA-256.
    ///
    /// # Errors
    /// See [`FileError`]; then `out` may have part of the content. The code is `gone` if no reachable node has it.
    pub fn content(
        &mut self,
        size: u64,
        content: ContentId,
        out: &mut dyn Write,
    ) -> Result<(), FileError> {
        let mut check = ContentCheck::new(content);
        let mut offset = 0_u64;
        while offset < size {
            let answer = self.ask_for_piece(&PastQuery::Content { content, size, offset })?;
            let data = self.bytes_after(&answer, CONTENT_PIECE_BYTES)?;
            if data.is_empty() {
                let text = format!("the data ended after {offset} of {size} bytes");
                return Err(FileError::Damaged(text));
            }
            check.update(&data);
            out.write_all(&data).map_err(FileError::Local)?;
            offset = offset.saturating_add(wide(data.len()));
        }
        match check.finish() {
            Ok(_) => Ok(()),
            Err(actual) => Err(FileError::Damaged(format!(
                "the version has the SHA-256 {content}, but the received data has {actual}"
            ))),
        }
    }

    /// The snapshots and their schedule.
    ///
    /// # Errors
    /// See [`Client::moment`].
    pub fn snapshots(&mut self, freshness: Freshness) -> Result<SnapshotList, FileError> {
        parse::<SnapshotsReport>(&self.ask_past(PastQuery::Snapshots, freshness)?).map(Into::into)
    }

    /// Creates, deletes or schedules snapshots. Returns the index that a new one has.
    ///
    /// # Errors
    /// See [`Client::moment`].
    pub fn change_snapshots(&mut self, change: SnapshotChange) -> Result<Index, FileError> {
        let query = PastQuery::ChangeSnapshots(change);
        self.change(&FileCommand::Past { query, freshness: Freshness::Fresh }, &[])
    }
}
