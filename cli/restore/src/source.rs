//! The node that this library asks.

use std::fmt;

use pickbox_raft_core::ids::Index;
use pickbox_types::name::RelPath;
use pickbox_types::past::{
    Availability, ChangeNote, ChangeQuery, ChangeScope, Depth, NotedPage, PastChange, PastEntry,
    TreePage, TreeQuery,
};

/// Answers questions about the exact past.
pub trait PastSource {
    /// Why it could not, or why the library cannot go on.
    type Error: From<Obstacle>;

    /// A page of a tree.
    ///
    /// # Errors
    /// If the node refuses or does not answer.
    fn tree(&mut self, query: &TreeQuery) -> Result<TreePage, Self::Error>;

    /// A page of changes.
    ///
    /// # Errors
    /// As [`Self::tree`].
    fn changes(
        &mut self,
        query: &ChangeQuery,
        scope: ChangeScope,
    ) -> Result<NotedPage, Self::Error>;

    /// What was at a path just after an entry. The folder itself has no entry.
    ///
    /// # Errors
    /// As [`Self::tree`].
    fn entry_at(&mut self, path: &RelPath, index: Index) -> Result<Option<PastEntry>, Self::Error> {
        let query = TreeQuery { path: path.clone(), index, depth: Depth::Zero, after: None };
        Ok(self.tree(&query)?.entries.pop().map(|(_, entry)| entry))
    }
}

/// Why the library cannot go on although the node answers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// The changes are known only after this entry.
    BeforePast(Index),
    /// The past has only the lower part of this path.
    PathTooLong(RelPath),
    /// This link leads out of the folder, or in a circle.
    StrayLink(RelPath),
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::BeforePast(index) => write!(
                f,
                "the exact past begins at index {index}, so earlier changes cannot be taken back: pass \
                 --since @{index} or a later moment"
            ),
            Self::PathTooLong(path) => write!(
                f,
                "cannot find the directory of {path}, since its path is too long: nothing was changed; use \
                 `pickbox restore PATH --at TIME` for the paths that you need"
            ),
            Self::StrayLink(path) => write!(
                f,
                "{path} is a symlink that leads out of the folder, or in a circle: pass a path that stays inside"
            ),
        }
    }
}

/// A change with all that the node says about it.
#[derive(Clone, Debug)]
pub struct NotedChange {
    /// The change.
    pub change: PastChange,
    /// The state of the version that it made.
    pub state: Availability,
    /// Why it is no edit.
    pub note: Option<ChangeNote>,
}

/// The changes that a query selects, one by one.
#[derive(Debug)]
pub struct ChangeReader {
    next: Option<ChangeQuery>,
    scope: ChangeScope,
    page: std::vec::IntoIter<NotedChange>,
    exact_since: Index,
}

impl ChangeReader {
    /// Nothing is asked yet.
    #[must_use]
    pub fn new(query: ChangeQuery, scope: ChangeScope) -> Self {
        Self { next: Some(query), scope, page: Vec::new().into_iter(), exact_since: Index::ZERO }
    }

    /// The next change; `None` at the end.
    ///
    /// # Errors
    /// Those of the node.
    pub fn read<N: PastSource>(&mut self, node: &mut N) -> Result<Option<NotedChange>, N::Error> {
        while self.page.len() == 0 && self.read_page(node)? {}
        Ok(self.page.next())
    }

    /// Asks for the next page, in place of what is left of this one. Returns false if there is none.
    pub(crate) fn read_page<N: PastSource>(&mut self, node: &mut N) -> Result<bool, N::Error> {
        let Some(query) = self.next.take() else { return Ok(false) };
        let NotedPage { page, notes } = node.changes(&query, self.scope)?;
        self.next = page.next.map(|next| ChangeQuery { after: Some(next), ..query });
        self.exact_since = page.exact_since;
        let all = page.changes.into_iter().zip(page.states).zip(notes);
        let all: Vec<_> =
            all.map(|((change, state), note)| NotedChange { change, state, note }).collect();
        self.page = all.into_iter();
        Ok(true)
    }

    /// What is left of the present page.
    pub(crate) fn rest_of_page(&mut self) -> impl Iterator<Item = NotedChange> {
        self.page.by_ref()
    }

    pub(crate) fn has_pages(&self) -> bool {
        self.next.is_some()
    }

    /// All changes after this entry are known, as of the last page.
    pub(crate) fn exact_since(&self) -> Index {
        self.exact_since
    }
}

/// The entry before this one.
pub(crate) fn previous(index: Index) -> Index {
    Index::new(index.get().saturating_sub(1))
}

/// The directory of a path; the top for the top.
pub(crate) fn parent(path: &RelPath) -> RelPath {
    path.split().map_or_default(|(parent, _)| parent)
}
