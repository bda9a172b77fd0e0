//! The answers to one mirror.

use std::sync::Arc;
use std::time::Duration;

use pickbox_admin::mirror::{
    Changed, Chunk, Depth, FeedRefusal, FilePart, ListQuery, ListedEntry, NEXT_WAIT, OrderPage,
    OrderQuery, PAGE_CHUNKS_MAX, Page, Step, TopState, UntrackedPage,
};
use pickbox_raft_core::ids::Index;
use pickbox_support::clock;
use pickbox_types::name::RelPath;
use pickbox_types::past::{ChangeOrder, ChangeQuery, TreeQuery};
use pickbox_types::record::Body;
use pickbox_types::rules::{RuleSet, SendOrder};

use super::border::{self, Guest};
use super::journal::Journal;
use super::reading::{Content, DirectoryChanges, FeedReader, position};
use super::source::{FeedSource, Pulse};

/// A mirror hears of entries that leave its directory alone after this time. It has to hear of them, because
/// `pickbox wait --mirrors` compares indices.
const UNRELATED_WAIT: Duration = Duration::from_millis(500);

/// One connection.
#[derive(Debug)]
pub(super) struct FeedSession<'a> {
    guest: Guest<'a>,
    reader: FeedReader<'a>,
    /// The newest entry that this connection knows the journal to have.
    known: Option<Index>,
    /// The number of the mirror's run, once it has introduced itself.
    run: Option<u64>,
}

impl<'a> FeedSession<'a> {
    pub(super) fn new(guest: Guest<'a>, reader: FeedReader<'a>) -> Self {
        Self { guest, reader, known: None, run: None }
    }

    pub(super) fn introduce(&mut self, run: u64) {
        self.run = Some(run);
    }

    pub(super) fn run(&self) -> Option<u64> {
        self.run
    }

    /// One page of the changes between two trees.
    pub(super) fn changes(
        &self,
        query: OrderQuery,
        pulse: &mut Pulse<'_>,
    ) -> Result<OrderPage, FeedRefusal> {
        let page = self.changes_page(query, pulse)?;
        page.is_exact.then(|| page.order.clone()).ok_or(FeedRefusal::TooEarly)
    }

    /// One page of the files that became ignored between two trees, as far as the past has them.
    pub(super) fn untracked(
        &self,
        query: OrderQuery,
        pulse: &mut Pulse<'_>,
    ) -> Result<UntrackedPage, FeedRefusal> {
        let since = query.since.max(self.guest.enrolled);
        let page = self.changes_page(OrderQuery { since, ..query }, pulse)?;
        Ok(UntrackedPage { files: page.untracked.clone(), next: page.order.next })
    }

    fn changes_page(
        &self,
        query: OrderQuery,
        pulse: &mut Pulse<'_>,
    ) -> Result<Arc<DirectoryChanges>, FeedRefusal> {
        if query.since < self.guest.enrolled {
            return Err(FeedRefusal::TooEarly);
        }
        // A node that lacks the later tree refuses this.
        self.entry(&RelPath::root(), query.until, pulse)?;
        self.reader.order(self.guest.directory, query, pulse)
    }

    /// For each file of the mirror, whether `order=strict` applies to it.
    pub(super) fn strict(&self, rules: &RuleSet, paths: &[RelPath]) -> Vec<bool> {
        let in_folder = paths.iter().map(|it| self.guest.directory.clone().join_all(it.names()));
        in_folder.map(|it| rules.policy(it.as_bytes(), false).order == SendOrder::Strict).collect()
    }

    /// What is at the path of the mirror's directory.
    pub(super) fn top(&self, index: Index, pulse: &mut Pulse<'_>) -> Result<TopState, FeedRefusal> {
        let Guest { directory, enrolled } = self.guest;
        if self.entry(&RelPath::root(), index, pulse)?.is_some() || directory.is_root() {
            return Ok(TopState::Here);
        }
        let mut path = RelPath::root();
        for name in directory.names() {
            path = path.join(&name);
            let query = TreeQuery { path: path.clone(), index, depth: Depth::Zero, after: None };
            if self
                .reader
                .tree(query, pulse)?
                .entries
                .iter()
                .any(|(_, it)| it.body != Body::Directory)
            {
                return Ok(TopState::Replaced);
            }
        }
        let order = ChangeOrder::NewestFirst;
        let mut query = ChangeQuery {
            path,
            since: Some(enrolled),
            until: Some(index),
            order,
            ..ChangeQuery::default()
        };
        loop {
            let page = self.reader.changes(&query, pulse)?;
            match (page.changes.iter().find_map(|it| border::fate(directory, it)), page.next) {
                (Some(state), _) => return Ok(state),
                (None, None) => return Ok(TopState::Missing),
                (None, next) => query.after = next,
            }
        }
    }

    /// The step from the tree that the mirror has to the newest one.
    pub(super) fn next(
        &mut self,
        journal: &Journal,
        source: &dyn FeedSource,
        have: Option<Index>,
    ) -> Result<Step, FeedRefusal> {
        let have = have.filter(|have| *have >= self.guest.enrolled);
        if have.is_none() || have > self.known {
            let newest = journal.catch_up(source)?;
            if newest < have.unwrap_or(self.guest.enrolled) {
                return Err(FeedRefusal::Behind);
            }
            self.known = Some(newest);
            if have.is_none() {
                return Ok(Step { index: newest, changed: Changed::Everything });
            }
        }
        let (start, mut seen) = (clock::now(), have.unwrap_or_default());
        let mut until = start + NEXT_WAIT;
        loop {
            let news = journal.wait(source, (self.guest.directory, seen), until)?;
            if news.newest > seen {
                (seen, until) = (news.newest, start + UNRELATED_WAIT);
                self.known = Some(seen);
            } else if news.is_cut_off && Some(seen) == have {
                return Err(FeedRefusal::Behind);
            }
            if !news.places.is_empty() || clock::now() >= until {
                return Ok(Step { index: seen, changed: border::summary(news.places) });
            }
        }
    }

    /// One page of a tree.
    pub(super) fn list(
        &self,
        query: &ListQuery,
        pulse: &mut Pulse<'_>,
    ) -> Result<Page, FeedRefusal> {
        let (directory, index, depth) = (self.guest.directory, query.index, query.depth);
        let top = self.entry(&query.path, index, pulse)?;
        let is_top = directory.is_root() && query.path.is_root();
        let is_directory = is_top || top.as_ref().is_some_and(|top| top.body == Body::Directory);
        let mut entries = Vec::from_iter(top.filter(|_| query.after.is_none()));
        if !is_directory || depth == Depth::Zero {
            return Ok(Page { entries, next: None });
        }
        let in_folder = |path| border::in_folder(directory, path).ok_or(FeedRefusal::Invalid);
        let path = in_folder(&query.path)?;
        let mut after = query.after.as_ref().map(in_folder).transpose()?;
        loop {
            let query = TreeQuery { path: path.clone(), index, depth, after: after.take() };
            let page = self.reader.tree(query, pulse)?;
            let shown = page
                .entries
                .iter()
                .filter_map(|(path, it)| border::shown(self.guest.directory, path, it));
            entries.extend(shown);
            // The engine's cursor may be a name that a directory had while it was outside. So the mirror's cursor is
            // the last entry, and a page without one is skipped.
            if page.next.is_none() || !page.entries.is_empty() {
                let next = page.next.as_ref().and(entries.last()).map(|last| last.path.clone());
                return Ok(Page { entries, next });
            }
            after.clone_from(&page.next);
        }
    }

    /// One page of the chunks of a file.
    pub(super) fn chunks(
        &mut self,
        path: &RelPath,
        index: Index,
        from: u64,
        pulse: &mut Pulse<'_>,
    ) -> Result<Vec<Chunk>, FeedRefusal> {
        let content = self.content(path, index, pulse)?;
        let outline = self.reader.outline(content, pulse)?;
        Ok(outline.chunks.iter().skip(position(from)).take(PAGE_CHUNKS_MAX).copied().collect())
    }

    /// The bytes of all parts.
    pub(super) fn read(
        &mut self,
        index: Index,
        parts: &[FilePart],
        pulse: &mut Pulse<'_>,
    ) -> Result<Vec<u8>, FeedRefusal> {
        let mut bytes = Vec::new();
        for part in parts {
            let content = self.content(&part.path, index, pulse)?;
            self.reader.read(content, (part.offset, part.len), &mut bytes, pulse)?;
        }
        Ok(bytes)
    }

    /// The content of a file in a tree, and its size.
    pub(super) fn content(
        &self,
        path: &RelPath,
        index: Index,
        pulse: &mut Pulse<'_>,
    ) -> Result<Content, FeedRefusal> {
        match self.entry(path, index, pulse)?.map(|entry| entry.body) {
            Some(Body::File { size, content }) => Ok((content, size)),
            _ => Err(FeedRefusal::NotFound),
        }
    }

    /// What the mirror has at a path. Every request about a tree begins here.
    fn entry(
        &self,
        path: &RelPath,
        index: Index,
        pulse: &mut Pulse<'_>,
    ) -> Result<Option<ListedEntry>, FeedRefusal> {
        let Guest { directory, enrolled } = self.guest;
        if index < enrolled {
            return Err(FeedRefusal::TooEarly);
        }
        let Some(path) = border::in_folder(directory, path) else { return Ok(None) };
        let query = TreeQuery { path, index, depth: Depth::Zero, after: None };
        let page = self.reader.tree(query, pulse)?;
        Ok(page
            .entries
            .first()
            .and_then(|(path, entry)| border::shown(self.guest.directory, path, entry)))
    }
}
