//! The changes of a path in the exact past, also those that it had under its former names.

use std::collections::BTreeMap;

use pickbox_admin::files::client::ChangeWalk;
use pickbox_admin::node::Freshness;
use pickbox_store::files::Index;
use pickbox_store::history_rows::HistoryKey;
use pickbox_store::name::RelPath;
use pickbox_store::past::{ChangeOrder, ChangeQuery, PastChange};
use pickbox_store::requests::Availability;

use crate::client::NodeClient;
use crate::exit::CliError;

/// Changes in the order of the log, each with the state of the version that it made.
pub(super) type FoundChanges = BTreeMap<HistoryKey, (PastChange, Availability)>;

/// A search for changes, from the newest backwards.
pub(super) struct ChangeSearch<'a> {
    /// Only the changes after this entry are read.
    pub(super) since: Option<Index>,
    pub(super) node_name: Option<&'a str>,
    pub(super) is_wanted: &'a dyn Fn(&PastChange) -> bool,
    /// The search may end when it has the newest so many.
    pub(super) count_max: usize,
    pub(super) freshness: Freshness,
}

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

impl ChangeSearch<'_> {
    /// Finds the changes at or below a path. If the file or directory there was renamed, it is followed back.
    pub(super) fn run(
        &self,
        node: &mut NodeClient,
        path: &RelPath,
    ) -> Result<FoundChanges, CliError> {
        let mut found = FoundChanges::new();
        let mut origin = self.scan(node, path, None, &mut found)?;
        while let Some(Provenance::Moved(index, former)) = origin {
            origin = self.scan(node, &former, Some(previous(index)), &mut found)?;
        }
        Ok(found)
    }

    /// Adds the changes of one path, and returns how its latest file came there. A former path is read up to `until`,
    /// and only as far back as the file had it.
    fn scan(
        &self,
        node: &mut NodeClient,
        path: &RelPath,
        until: Option<Index>,
        found: &mut FoundChanges,
    ) -> Result<Option<Provenance>, CliError> {
        // Below the top, the renames of other nodes are needed to follow the path.
        let node_name = self.node_name.filter(|_| path.is_root()).map(str::to_owned);
        let (since, order) = (self.since, ChangeOrder::NewestFirst);
        let query =
            ChangeQuery { path: path.clone(), node: node_name, since, until, order, after: None };
        // The entry that decided it, and the length of the path that it moved.
        let mut origin = None::<(Index, usize, Provenance)>;
        let mut walk = ChangeWalk::new(query, self.freshness);
        while let Some(page) = node.ask(|client| walk.next_page(client))? {
            for (change, state) in page.changes.into_iter().zip(page.states) {
                let (index, depth) = (change.key.index, change.path.as_bytes().len());
                let is_full = found.len() >= self.count_max
                    && found.first_key_value().is_some_and(|(oldest, _)| *oldest > change.key);
                if is_full || until.is_some() && origin.as_ref().is_some_and(|it| it.0 > index) {
                    return Ok(origin.map(|it| it.2));
                }
                // If one entry moved both a file and its directory, the file's own change has its former path.
                if origin.as_ref().is_none_or(|it| it.0 == index && it.1 < depth) {
                    origin = Provenance::by(&change, path).map(|it| (index, depth, it)).or(origin);
                }
                if (self.is_wanted)(&change) && is_about(node, &change, path)? {
                    found.insert(change.key, (change, state));
                    if found.len() > self.count_max {
                        found.pop_first();
                    }
                }
            }
        }
        Ok(origin.map(|it| it.2))
    }
}

fn previous(index: Index) -> Index {
    Index::new(index.get().saturating_sub(1))
}

/// The move of a directory above a path counts only if it brought something there, or took something away.
fn is_about(node: &mut NodeClient, change: &PastChange, path: &RelPath) -> Result<bool, CliError> {
    if change.from.iter().chain([&change.path]).any(|it| it.is_within(path)) {
        return Ok(true);
    }
    let index = change.key.index;
    let index = if path.is_within(&change.path) { index } else { previous(index) };
    Ok(node.ask(|client| client.entry_at(path, index))?.is_some())
}
