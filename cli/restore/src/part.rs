//! The part of a tree that can differ between two moments, so that the cost of a comparison follows the change.

use std::collections::BTreeMap;

use pickbox_raft_core::ids::Index;
use pickbox_types::name::{NAME_BYTES_MAX, PATH_BYTES_MAX, RelPath};
use pickbox_types::past::{
    ChangeNote, ChangeQuery, ChangeScope, Depth, PastChange, PastEntry, TreePage, TreeQuery,
};
use pickbox_types::record::Body;

use crate::source::{ChangeReader, NotedChange, PastSource, parent};

/// Looking up so many single paths takes about as long as one page of a tree.
const PATHS_PER_PAGE: usize = 64;

/// The places that a change may have altered. A move has two, and nothing connects them.
pub fn places(change: PastChange) -> impl Iterator<Item = (RelPath, Depth)> {
    let is_directory =
        |entry: &Option<PastEntry>| entry.iter().any(|it| it.body == Body::Directory);
    let (was, is) = (is_directory(&change.before), is_directory(&change.after));
    let depth = if was != is || is && change.from.is_some() { Depth::All } else { Depth::Zero };
    change.from.into_iter().chain([change.path]).map(move |path| {
        // The past keeps only the lower part of a path that is too long. That part may look like any other path.
        let may_be_cut = path.as_bytes().len() + NAME_BYTES_MAX >= PATH_BYTES_MAX;
        if may_be_cut { (RelPath::root(), Depth::All) } else { (path, depth) }
    })
}

/// Paths at and below a top, in the order of a walk. Each stands for itself, or for all below it too.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Part(Vec<(RelPath, Depth)>);

impl Part {
    /// All that is at or below a path.
    #[must_use]
    pub fn whole(top: &RelPath) -> Self {
        Self(vec![(top.clone(), Depth::All)])
    }

    /// The paths at and below `top` that changed between two indices, and the directories between them and `top`. It is
    /// the whole tree if that is less to read, or if the changes are not known.
    ///
    /// # Errors
    /// Those of the node.
    pub fn changed<N: PastSource>(
        node: &mut N,
        top: &RelPath,
        indices: [Index; 2],
    ) -> Result<Self, N::Error> {
        let [one, other] = indices;
        let (since, until) = (one.min(other), one.max(other));
        let query = ChangeQuery {
            path: top.clone(),
            since: Some(since),
            until: Some(until),
            ..ChangeQuery::default()
        };
        let mut changes = ChangeReader::new(query, ChangeScope::WithTimes);
        // Both ways go on side by side, and the one that ends first is the cheaper one.
        let (mut paths, mut probes) =
            (BTreeMap::new(), indices.map(|it| Self::whole(top).walk(it)));
        let mut paid = 0;
        while changes.read_page(node)? {
            if since < changes.exact_since() {
                return Ok(Self::whole(top));
            }
            for NotedChange { change, note, .. } in changes.rest_of_page() {
                let is_time = note == Some(ChangeNote::DirectoryTime);
                for (path, depth) in places(change) {
                    let depth = if is_time && !path.is_root() { Depth::Zero } else { depth };
                    let known = paths.entry(path).or_insert(depth);
                    *known = depth.max(*known);
                }
            }
            let due = (paths.len() / PATHS_PER_PAGE).max(paid + usize::from(changes.has_pages()));
            for _ in paid..due {
                let [one, other] = probes.each_mut().map(|probe| probe.next_page(node));
                if one?.or(other?).is_none() {
                    return Ok(Self::whole(top));
                }
            }
            paid = due;
        }
        Ok(Self::of(top, &paths))
    }

    fn of(top: &RelPath, changed: &BTreeMap<RelPath, Depth>) -> Self {
        let mut paths = BTreeMap::from([(top.clone(), Depth::Zero)]);
        for (path, depth) in changed {
            if *depth == Depth::All && top.is_within(path) {
                return Self::whole(top);
            }
            if path.is_within(top) {
                paths.insert(path.clone(), *depth);
                let mut above = parent(path);
                while above.is_within(top) && !paths.contains_key(&above) {
                    paths.insert(above.clone(), Depth::Zero);
                    above = parent(&above);
                }
            }
        }
        let mut paths: Vec<_> = paths.into_iter().collect();
        paths.sort_by(|(one, _), (other, _)| one.names().cmp(other.names()));
        paths.dedup_by(|(later, _), (earlier, depth)| {
            *depth == Depth::All && later.is_within(earlier)
        });
        Self(paths)
    }

    /// The entries of this part at an index.
    #[must_use]
    pub fn walk(&self, index: Index) -> PartWalk {
        PartWalk { paths: self.0.clone().into_iter(), index, below: None }
    }
}

/// Lists a [`Part`]. A directory comes before its entries, and those are ordered by the bytes of their names.
#[derive(Debug)]
pub struct PartWalk {
    paths: std::vec::IntoIter<(RelPath, Depth)>,
    index: Index,
    /// The next page of the directory that is being listed.
    below: Option<TreeQuery>,
}

impl PartWalk {
    /// The next entries, which may be none; `None` at the end.
    ///
    /// # Errors
    /// Those of the node.
    pub fn next_page<N: PastSource>(
        &mut self,
        node: &mut N,
    ) -> Result<Option<Vec<(RelPath, PastEntry)>>, N::Error> {
        if let Some(query) = self.below.take() {
            let TreePage { entries, next } = node.tree(&query)?;
            self.below = next.map(|next| TreeQuery { after: Some(next), ..query });
            return Ok(Some(entries));
        }
        let Some((path, depth)) = self.paths.next() else { return Ok(None) };
        let entry = if path.is_root() { None } else { node.entry_at(&path, self.index)? };
        let is_directory = entry.as_ref().map_or(path.is_root(), |it| it.body == Body::Directory);
        if is_directory && depth != Depth::Zero {
            self.below =
                Some(TreeQuery { path: path.clone(), index: self.index, depth, after: None });
        }
        Ok(Some(entry.map(|entry| (path, entry)).into_iter().collect()))
    }

    /// Visits all entries.
    ///
    /// # Errors
    /// Those of the node.
    pub fn visit<N: PastSource>(
        mut self,
        node: &mut N,
        mut visit: impl FnMut(RelPath, PastEntry),
    ) -> Result<(), N::Error> {
        while let Some(page) = self.next_page(node)? {
            for (path, entry) in page {
                visit(path, entry);
            }
        }
        Ok(())
    }

    /// Lists a directory and its entries, but not what is below those.
    pub(crate) fn of_directory(path: RelPath, index: Index) -> Self {
        Part(vec![(path, Depth::One)]).walk(index)
    }
}
