//! The changes of a path in the exact past, also those that it had under its former names.

use pickbox_raft_core::ids::Index;
use pickbox_types::name::RelPath;
use pickbox_types::past::{ChangeOrder, ChangeQuery, ChangeScope, PastChange, PastEntry};

use crate::source::{ChangeReader, NotedChange, PastSource, previous};

/// How a file or directory came to its path.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Provenance {
    /// It was created there, or the path is free.
    Here,
    /// This entry moved it, or a directory above it. It had this path before.
    Moved(Index, RelPath),
}

impl Provenance {
    /// What a change tells about the file that is at `path` after it.
    fn by(change: &PastChange, path: &RelPath) -> Option<Self> {
        let former = change.from.as_ref().and_then(|from| path.rebased(&change.path, from));
        match former {
            Some(former) => Some(Self::Moved(change.key.index, former)),
            None => (change.path == *path && change.before.is_none()).then_some(Self::Here),
        }
    }
}

/// Reads the changes that concern a path, the newest first. If its latest file or directory was renamed there, the
/// changes of the former path follow, as far back as it had that path.
#[derive(Debug)]
pub struct Trail {
    query: ChangeQuery,
    changes: ChangeReader,
    is_former: bool,
    /// How the latest file came to the path, with the entry that decided it and the length of the path that it moved.
    origin: Option<(Index, usize, Provenance)>,
}

impl Trail {
    /// The changes after `since`, and up to `until`. `node` may spare the changes of all other nodes.
    #[must_use]
    pub fn new(path: &RelPath, [since, until]: [Option<Index>; 2], node: Option<&str>) -> Self {
        // Below the top, the renames of other nodes are needed to follow the path.
        let node = node.filter(|_| path.is_root()).map(str::to_owned);
        let order = ChangeOrder::NewestFirst;
        Self::of(ChangeQuery { path: path.clone(), node, since, until, order, after: None })
    }

    fn of(query: ChangeQuery) -> Self {
        let changes = ChangeReader::new(query.clone(), ChangeScope::Files);
        Self { query, changes, is_former: false, origin: None }
    }

    /// The path whose changes are being read.
    #[must_use]
    pub fn path(&self) -> &RelPath {
        &self.query.path
    }

    /// The next change of that path; `None` at its end.
    ///
    /// # Errors
    /// Those of the node.
    pub fn read<N: PastSource>(&mut self, node: &mut N) -> Result<Option<NotedChange>, N::Error> {
        let Some(noted) = self.changes.read(node)? else { return Ok(None) };
        let (index, depth) = (noted.change.key.index, noted.change.path.as_bytes().len());
        if self.is_former && self.origin.as_ref().is_some_and(|it| it.0 > index) {
            return Ok(None);
        }
        // If one entry moved both a file and its directory, the file's own change has its former path.
        if self.origin.as_ref().is_none_or(|it| it.0 == index && it.1 < depth)
            && let Some(origin) = Provenance::by(&noted.change, self.path())
        {
            self.origin = Some((index, depth, origin));
        }
        Ok(Some(noted))
    }

    /// The trail of the former path, if the changes so far show one.
    #[must_use]
    pub fn former(self) -> Option<Self> {
        let (.., Provenance::Moved(index, path)) = self.origin? else { return None };
        let query = ChangeQuery { path, until: Some(previous(index)), ..self.query };
        Some(Self { is_former: true, ..Self::of(query) })
    }

    /// Whether a change is at or below the path, or moved a directory above it that brought something there or took
    /// something away.
    ///
    /// # Errors
    /// Those of the node.
    pub fn is_about<N: PastSource>(
        &self,
        node: &mut N,
        change: &PastChange,
    ) -> Result<bool, N::Error> {
        let path = self.path();
        if change.from.iter().chain([&change.path]).any(|it| it.is_within(path)) {
            return Ok(true);
        }
        let index = change.key.index;
        let index = if path.is_within(&change.path) { index } else { previous(index) };
        Ok(node.entry_at(path, index)?.is_some())
    }

    /// What a change has changed at the path itself, or has taken away from it.
    pub(crate) fn displaced<N: PastSource>(
        &self,
        node: &mut N,
        change: &PastChange,
    ) -> Result<Option<PastEntry>, N::Error> {
        let from = change.from.as_ref().unwrap_or(&change.path);
        if from == self.path() {
            Ok(change.before.clone())
        } else if self.path().is_within(from) {
            node.entry_at(self.path(), previous(change.key.index))
        } else {
            Ok(None)
        }
    }
}
