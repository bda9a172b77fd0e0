//! The lines of `pickbox log` from the exact past.

use std::collections::BTreeMap;

use pickbox_raft_core::ids::Index;
use pickbox_restore::trail::Trail;
use pickbox_restore::{NotedChange, PastSource};
use pickbox_types::history_rows::HistoryKey;
use pickbox_types::name::RelPath;
use pickbox_types::past::PastChange;

/// A search for changes, from the newest backwards.
pub(super) struct ChangeSearch<'a> {
    /// Only the changes after this entry are read.
    pub(super) since: Option<Index>,
    pub(super) node_name: Option<&'a str>,
    pub(super) is_wanted: &'a dyn Fn(&PastChange) -> bool,
    /// The search may end when it has the newest so many.
    pub(super) count_max: usize,
    /// Whether the path is not a directory. Only its versions are listed then.
    pub(super) is_file: bool,
}

impl ChangeSearch<'_> {
    /// Finds the changes at or below a path, the newest first. If the file or directory there was renamed, it is followed
    /// back.
    pub(super) fn run<N: PastSource>(
        &self,
        node: &mut N,
        path: &RelPath,
    ) -> Result<Vec<NotedChange>, N::Error> {
        let mut found = BTreeMap::<HistoryKey, NotedChange>::new();
        let mut next = Some(Trail::new(path, [self.since, None], self.node_name));
        while let Some(mut trail) = next {
            while let Some(noted) = trail.read(node)? {
                let change = &noted.change;
                if found.len() >= self.count_max
                    && found.first_key_value().is_some_and(|it| *it.0 > change.key)
                {
                    break;
                }
                let is_listed = (self.is_wanted)(change)
                    && if self.is_file {
                        change.path == *trail.path()
                    } else {
                        trail.is_about(node, change)?
                    };
                if is_listed {
                    found.insert(change.key, noted);
                    if found.len() > self.count_max {
                        found.pop_first();
                    }
                }
            }
            next = trail.former();
        }
        Ok(found.into_values().rev().collect())
    }
}
