//! The border of a mirror's directory, as pure functions. Every path crosses it here, in either direction.

use std::collections::BTreeMap;

use pickbox_admin::mirror::{CHANGED_PATHS_MAX, Changed, Depth, ListedEntry, TopState};
use pickbox_raft_core::ids::Index;
use pickbox_types::name::{PATH_BYTES_MAX, RelPath};
use pickbox_types::past::{PastChange, PastEntry};
use pickbox_types::record::Body;

/// What a mirror may read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Guest<'a> {
    /// Its directory.
    pub(crate) directory: &'a RelPath,
    /// The entry that enrolled it. Older trees are not served.
    pub(crate) enrolled: Index,
}

/// The path in the folder for a path of a mirror; `None` if it is too long to exist.
pub(super) fn in_folder(directory: &RelPath, path: &RelPath) -> Option<RelPath> {
    path.rebased(&RelPath::root(), directory).filter(|path| path.as_bytes().len() <= PATH_BYTES_MAX)
}

/// An entry of the folder as a mirror sees it, if it may. A file or symlink in the place of its directory is outside.
pub(super) fn shown(directory: &RelPath, path: &RelPath, entry: &PastEntry) -> Option<ListedEntry> {
    let path = path.rebased(directory, &RelPath::root())?;
    let is_inside = !path.is_root() || entry.body == Body::Directory;
    let (body, attributes) = (entry.body.clone(), entry.attributes.clone());
    is_inside.then_some(ListedEntry { path, body, attributes })
}

/// A place of the folder as a mirror sees it, if a change there concerns the mirror.
pub(super) fn seen(directory: &RelPath, path: &RelPath, depth: Depth) -> Option<(RelPath, Depth)> {
    if depth == Depth::All && directory.is_within(path) {
        return Some((RelPath::root(), Depth::All));
    }
    path.rebased(directory, &RelPath::root()).map(|path| (path, depth))
}

/// What a change has made of a mirror's directory, if it took that away. It does not say where it went.
pub(super) fn fate(directory: &RelPath, change: &PastChange) -> Option<TopState> {
    let was_directory = change.before.as_ref().is_some_and(|it| it.body == Body::Directory);
    let is_directory = change.after.as_ref().is_some_and(|it| it.body == Body::Directory);
    match &change.from {
        Some(from) => (is_directory && directory.is_within(from)).then_some(TopState::Renamed),
        None => (was_directory && !is_directory && change.path == *directory)
            .then_some(TopState::Deleted),
    }
}

/// At most [`CHANGED_PATHS_MAX`] places that cover these. None lies within another of [`Depth::All`].
pub(super) fn summary(mut places: Vec<(RelPath, Depth)>) -> Changed {
    loop {
        let mut deepest = BTreeMap::new();
        for (path, depth) in places {
            let known = deepest.entry(path).or_insert(depth);
            *known = depth.max(*known);
        }
        let is_whole = |path: &RelPath| deepest.get(path) == Some(&Depth::All);
        if is_whole(&RelPath::root()) {
            return Changed::Everything;
        }
        let needed = deepest.iter().filter(|(path, _)| !above(path).any(|it| is_whole(&it)));
        places = needed.map(|(path, depth)| (path.clone(), *depth)).collect();
        if places.len() <= CHANGED_PATHS_MAX {
            return Changed::Paths(places);
        }
        let longest = places.iter().map(|(path, _)| path.names().count()).max();
        for place in places.iter_mut().filter(|(path, _)| Some(path.names().count()) == longest) {
            *place = (parent(&place.0).unwrap_or_default(), Depth::All);
        }
    }
}

fn parent(path: &RelPath) -> Option<RelPath> {
    path.split().map(|(parent, _)| parent)
}

fn above(path: &RelPath) -> impl Iterator<Item = RelPath> {
    std::iter::successors(parent(path), parent)
}
