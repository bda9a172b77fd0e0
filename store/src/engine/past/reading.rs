//! Answers requests about the *exact past*: the tree after any entry of the log, the changes between entries, and the
//! contents of their versions.
//!
//! The index has the rows. This file cuts them into pages that fit into one answer, and adds names of authors and what
//! this node knows about the bytes.

use std::ops::ControlFlow;

use pickbox_raft_core::ids::Index;
use pickbox_types::files::{FileAnswer, FileRefusal, LISTING_MAX};
use pickbox_types::name::RelPath;
use pickbox_types::op::Refusal;
use pickbox_types::past::{
    ChangeHead, ChangePage, ChangeQuery, ChangeRow, ChangeScope, Depth, FileState, NotedPage,
    PastAnswer, PastChange, PastEntry, PastQuery, PastRefusal, TreePage, TreeQuery,
};
use pickbox_types::record::{Body, FileId};
use pickbox_types::requests::{Answer, Request};

use crate::engine::fatal::Fatal;
use crate::engine::ports::Availability;
use crate::engine::state::Engine;
use crate::index::{OwnClock, StateAt};

/// A page ends when its JSON may have this size. An answer has at most 1 MiB.
const PAGE_BYTES: usize = 768 * 1024;
/// The JSON of an entry without its parts of variable length, rounded up.
const ENTRY_BYTES: usize = 512;
/// One byte of a name becomes at most so many in JSON.
const ESCAPED_BYTES: usize = 8;

/// How much of a page is used. The bytes are an upper bound for its JSON.
#[derive(Debug, Default)]
struct PageRoom {
    items: usize,
    bytes: usize,
}

impl PageRoom {
    fn count_path(&mut self, path: &RelPath) {
        self.bytes += path.as_bytes().len() * ESCAPED_BYTES;
    }

    fn count_state(&mut self, state: &FileState) {
        let target = if let Body::Symlink { target } = &state.body { target.len() } else { 0 };
        self.bytes += ENTRY_BYTES + (target + state.attributes.bytes()) * ESCAPED_BYTES;
    }

    /// Ends an item, and tells whether the page is full.
    fn end_item(&mut self) -> ControlFlow<()> {
        self.items += 1;
        // The count bounds the time for which one request keeps the engine busy. The bytes keep long paths and
        // attributes from making an answer too large to send.
        if self.items < LISTING_MAX && self.bytes < PAGE_BYTES {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        }
    }
}

impl Engine {
    /// Answers a request about the past, after the entries that it may name were applied.
    pub(in crate::engine) fn past_request(
        &mut self,
        request: Request,
        query: PastQuery,
    ) -> Result<(), Fatal> {
        let answer = match query {
            // The wrapper only says that the client needs no SHA-256 for a version that is named by a hash tree. The
            // engine's answer is the same.
            PastQuery::WithTrees(query) => return self.past_request(request, *query),
            PastQuery::Moment(at) => {
                let clock = OwnClock { node: &self.name, now_ms: self.wall_now_ms() };
                self.index.moment(&at, clock)?.map(PastAnswer::Moment).map_err(FileRefusal::Past)
            }
            PastQuery::Tree(query) => self.tree_page(&query)?.map(PastAnswer::Tree),
            // The plain form has only the changes that a folder shows, and no notes. `NotedChanges` can also ask for
            // the times of directories, or only for restores and undos (*jobs*).
            PastQuery::Changes(query) => self
                .change_page(&query, ChangeScope::Files)?
                .map(|noted| PastAnswer::Changes(noted.page)),
            PastQuery::NotedChanges(query, scope) => {
                self.change_page(&query, scope)?.map(PastAnswer::NotedChanges)
            }
            PastQuery::IsForgotten(content) => {
                Ok(PastAnswer::IsForgotten(self.index.is_forgotten(content)?))
            }
            PastQuery::ForgottenInSnapshots => {
                Ok(PastAnswer::ForgottenInSnapshots(self.index.forgotten_in_snapshots()?))
            }
            PastQuery::Content { content, size, offset } => {
                return self.cat(as_bytes(request), Some(Body::File { size, content }), offset);
            }
            PastQuery::Snapshots => Ok(PastAnswer::Snapshots(self.index.snapshots().clone())),
            PastQuery::ChangeSnapshots(change) => {
                self.change_snapshots(request, change);
                return Ok(());
            }
        };
        (request.reply)(Answer::File(answer.map_or_else(FileAnswer::Not, FileAnswer::Past)));
        Ok(())
    }

    fn tree_page(&self, query: &TreeQuery) -> Result<Result<TreePage, FileRefusal>, Fatal> {
        // For an entry that is pruned or not applied yet, the rows would give a wrong tree.
        if let Err(refusal) = self.index.check_exact(query.index) {
            return Ok(Err(FileRefusal::Past(refusal)));
        }
        let entry = |found: StateAt| self.past_entry(found.id, found.version(), found.state);
        let top = self.index.entry_at(&query.path, query.index)?;
        // Only the entry itself is asked for. It may be of any kind, and a missing one gives an empty page.
        if query.depth == Depth::Zero {
            let entries = top.map(|top| (query.path.clone(), entry(top))).into_iter().collect();
            return self
                .with_directory_times(TreePage { entries, next: None }, query.index)
                .map(Ok);
        }
        // The root has no entry, but always exists.
        if top.is_none() && !query.path.is_root() {
            return Ok(Err(FileRefusal::NotFound(query.path.clone())));
        }
        // Here and above, an empty page would pass for an empty directory.
        if top.as_ref().is_some_and(|top| top.state.body != Body::Directory) {
            return Ok(Err(FileRefusal::Cannot(query.path.clone(), Refusal::NotADirectory)));
        }
        let mut entries = Vec::new();
        let mut room = PageRoom::default();
        let next = self.index.walk_past(query, top.as_ref(), |path, found| {
            room.count_path(&path);
            room.count_state(&found.state);
            entries.push((path, entry(found)));
            room.end_item()
        })?;
        self.with_directory_times(TreePage { entries, next }, query.index).map(Ok)
    }

    /// Gives the directories of a page the modification times that they had at `index`. Changes of those times have
    /// rows of their own, so the entries of the walk lack them.
    fn with_directory_times(&self, mut page: TreePage, index: Index) -> Result<TreePage, Fatal> {
        for (_, entry) in page.entries.iter_mut().filter(|(_, entry)| entry.body == Body::Directory)
        {
            entry.attributes.mtime = self.index.directory_time_at(entry.id, index)?;
        }
        Ok(page)
    }

    fn change_page(
        &self,
        query: &ChangeQuery,
        scope: ChangeScope,
    ) -> Result<Result<NotedPage, FileRefusal>, Fatal> {
        // The cluster records the exact past only once all members are upgraded.
        let Some(past) = self.index.past() else {
            return Ok(Err(FileRefusal::Past(PastRefusal::NeedsUpgrade)));
        };
        let mut changes = Vec::new();
        let mut notes = Vec::new();
        let mut room = PageRoom::default();
        let next = self.index.search_changes((query, scope), |row| {
            let ChangeRow { head, file, before, after, job, more } = row;
            // A note says why a change is no edit of a user, as for a file that was there before its folder was
            // replicated.
            notes.push(more.note);
            let ChangeHead { key, node, wall_ms, path, from } = head;
            from.iter().chain([&path]).for_each(|path| room.count_path(path));
            let mut entry = |state: FileState| {
                room.count_state(&state);
                // Clients know a version by the later of two entries: the one that made its content, or the one that
                // gave it its name.
                self.past_entry(file, state.made.max(state.named), state)
            };
            let before = before.map(&mut entry);
            let after = after.map(&mut entry);
            changes.push(PastChange { key, node, wall_ms, path, from, before, after, job });
            room.end_item()
        })?;
        let index = self.index.position().index;
        // A range that reaches into pruned entries is not refused, since a listing of all changes wants those that are
        // left. The search begins after this entry, and the client is told so. An undo checks it, or it would take back
        // only a part of the changes.
        let exact_since = past.exact_since();
        let states = changes.iter().map(|change| self.state_of(change.after.as_ref()));
        let states = states.collect::<Result<_, _>>()?;
        Ok(Ok(NotedPage { page: ChangePage { index, exact_since, changes, states, next }, notes }))
    }

    /// Whether the result of a change is the present state of its file, and else whether its bytes are here. `Gone`
    /// speaks only for this node: another one may still have them.
    fn state_of(&self, after: Option<&PastEntry>) -> Result<Availability, Fatal> {
        let Some(after) = after else { return Ok(Availability::Gone) };
        // A change of attributes alone leaves the version's number as it is, so they are compared too. Otherwise a
        // state from before a `chmod` would be shown as the current one.
        let is_current = self.index.record(after.id)?.map(FileState::from).is_some_and(|now| {
            (now.made.max(now.named), &now.attributes) == (after.version, &after.attributes)
        });
        Ok(match after.body {
            _ if is_current => Availability::Current,
            // Empty files, directories and symlinks need no stored bytes.
            Body::File { size: 1.., content } if !self.has_bytes(content)? => Availability::Gone,
            _ => Availability::Kept,
        })
    }

    fn past_entry(&self, id: FileId, version: Index, state: FileState) -> PastEntry {
        let FileState { parent, body, attributes, author, .. } = state;
        PastEntry { id, parent, body, attributes, version, author: self.author_name(author) }
    }
}

/// Makes a request take a piece of a version as plain bytes.
fn as_bytes(request: Request) -> Request {
    let client = request.reply;
    let reply = move |answer| {
        client(match answer {
            Answer::Piece(piece) => Answer::File(FileAnswer::Bytes(piece.data)),
            other => other,
        });
    };
    Request { reply: Box::new(reply), ..request }
}
