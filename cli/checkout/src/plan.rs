//! Compares the wanted tree with what was found on the disk, and decides what to do in which order. Pure.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use pickbox_types::name::RelPath;
use pickbox_types::record::Body;
use pickbox_types::stat::{Kind, Stat};

use crate::tree::{WantedTree, upwards};

/// The set-user-ID, set-group-ID and sticky bits.
const SPECIAL_BITS: u16 = 0o7000;

/// What is at a path on the disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FoundEntry {
    pub(crate) stat: Stat,
    /// Its content if that came from the cluster. `None` is a local change, which is never just deleted.
    pub(crate) body: Option<Body>,
    /// Whether it got the wanted attributes and was not touched since.
    pub(crate) is_settled: bool,
}

/// The paths that were examined, with all their parents. `None`: nothing is there.
pub(crate) type FoundEntries = BTreeMap<RelPath, Option<FoundEntry>>;

/// The work of one pass, path by path. [`crate::sequence`] orders the files and links.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct PassPlan {
    /// Local additions, to be moved aside.
    pub(crate) strangers: Vec<RelPath>,
    /// Directories to create, parents first.
    pub(crate) directories: Vec<RelPath>,
    pub(crate) files: Vec<RelPath>,
    /// Files and links that have the right content and may have wrong attributes.
    pub(crate) adjusted: Vec<RelPath>,
    /// A release has links too, so new links come before replaced ones, and deep ones first.
    pub(crate) links: Vec<RelPath>,
    /// Entries that the cluster has deleted, parents last.
    pub(crate) deleted: Vec<RelPath>,
    /// Directories that get their attributes, parents last.
    pub(crate) finished: Vec<RelPath>,
}

impl PassPlan {
    /// Plans for a process that runs as `user`.
    pub(crate) fn of(wanted: &WantedTree, findings: &FoundEntries, user: u32) -> Self {
        let (mut plan, mut finished) = (Self::default(), BTreeSet::new());
        // Directories that give way to a file or a link. Their entries leave with them.
        let mut replaced = BTreeSet::new();
        for (path, found) in findings {
            let parent = path.split().map(|(parent, _)| parent);
            let is_replaced = parent.as_ref().is_some_and(|parent| replaced.contains(parent));
            let list = match (wanted.get(path).map(|entry| &entry.body), found) {
                (None, None) => continue,
                (None, Some(_)) if path.is_root() => continue,
                (None, Some(FoundEntry { body: None, .. })) => &mut plan.strangers,
                (None, Some(_)) if is_replaced => {
                    replaced.insert(path.clone());
                    continue;
                }
                (None, Some(_)) => &mut plan.deleted,
                (Some(body), Some(found))
                    if found.body.as_ref() == Some(body) && found.is_settled =>
                {
                    continue;
                }
                (Some(Body::Directory), found) => {
                    finished.insert(path.clone());
                    if found.as_ref().is_some_and(|found| found.stat.kind == Kind::Directory) {
                        continue;
                    }
                    &mut plan.directories
                }
                (Some(body), Some(found))
                    if found.body.as_ref() == Some(body) && can_adjust(&found.stat, user) =>
                {
                    plan.adjusted.push(path.clone());
                    continue;
                }
                (Some(body), _) => {
                    replaced.insert(path.clone());
                    if matches!(body, Body::File { .. }) {
                        &mut plan.files
                    } else {
                        &mut plan.links
                    }
                }
            };
            list.push(path.clone());
            // A change of its entries changes a directory's time.
            finished.extend(parent);
        }
        plan.links.sort_by_cached_key(|path| {
            (matches!(findings.get(path), Some(Some(_))), Reverse(path.names().count()))
        });
        plan.deleted.reverse();
        let is_directory =
            |path: &RelPath| wanted.get(path).is_some_and(|it| it.body == Body::Directory);
        plan.finished = finished.into_iter().rev().filter(is_directory).collect();
        plan
    }

    /// The paths that get a new entry.
    pub(crate) fn created(&self) -> impl Iterator<Item = &RelPath> {
        self.directories.iter().chain(&self.files).chain(&self.links)
    }

    /// The new entries that only undo local changes, with their directories, in order. The cluster has changed the
    /// paths in `arriving`.
    pub(crate) fn repairs(&self, arriving: &BTreeSet<RelPath>) -> Vec<RelPath> {
        let unchanged = self.created().filter(|path| !arriving.contains(*path));
        let needed: BTreeSet<RelPath> = unchanged.flat_map(upwards).collect();
        self.created().filter(|path| needed.contains(*path)).cloned().collect()
    }

    /// The local additions and changes that the plan moves aside.
    pub(crate) fn local_changes<'a>(
        &'a self,
        findings: &'a FoundEntries,
    ) -> impl Iterator<Item = &'a RelPath> {
        let is_local = |path: &&RelPath| {
            matches!(findings.get(path), Some(Some(FoundEntry { body: None, .. })))
        };
        self.strangers.iter().chain(self.created().filter(is_local))
    }
}

/// A file with a second name is replaced instead: new attributes would apply to that name too.
fn can_adjust(stat: &Stat, user: u32) -> bool {
    stat.nlink == 1 && stat.mode & SPECIAL_BITS == 0 && (user == 0 || user == stat.uid)
}
