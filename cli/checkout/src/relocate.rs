//! Decides which directories get their places in one step. Pure.
//!
//! One that is on this host with all its entries is renamed. Any other is put together in the staging directory first.
//! Either is then exchanged with what has its name, so that a reader finds the old release or the new one.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_types::name::RelPath;
use pickbox_types::past::Depth;
use pickbox_types::record::Body;

use crate::attributes::HostRights;
use crate::course::{Arrival, Course, Rank};
use crate::ledger::{WrittenEntry, WrittenFiles};
use crate::tree::{WantedEntry, WantedTree, below, upwards, within};

/// How one path gets its entry, with all that is below it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Relocation {
    /// The directory that is renamed; `None` if the entry is put together.
    pub(crate) from: Option<RelPath>,
    pub(crate) rank: Rank,
}

/// The relocations of one pass. None of their paths lies below another.
#[derive(Debug, Default)]
pub(crate) struct Relocations {
    by_path: BTreeMap<RelPath, Relocation>,
    /// Each renamed directory, with the path that it gets.
    sources: BTreeMap<RelPath, RelPath>,
}

impl Relocations {
    /// `may_replace_top` says whether the top itself can be exchanged. Otherwise each directory in it is.
    ///
    /// `is_on_disk` says whether a directory of the ledger still has its path. A user may have replaced it, or a pass that
    /// was killed before it could record that.
    pub(crate) fn of(
        course: &Course,
        (wanted, ledger, rights): (&WantedTree, &WrittenFiles, &HostRights),
        may_replace_top: bool,
        is_on_disk: impl Fn(&RelPath) -> bool,
    ) -> Self {
        let is_directory =
            |path: &RelPath| wanted.get(path).is_some_and(|it| it.body == Body::Directory);
        // Whether the entries at and below `here` are those that are wanted at `path`.
        let has = |here: &RelPath, path: &RelPath| {
            let mut found = within(ledger.entries(), here);
            let is_next = |(_, wanted): (&RelPath, &WantedEntry),
                           (_, found): (&RelPath, &WrittenEntry)| {
                found.body == wanted.body
                    && (found.body == Body::Directory
                        || found.mark.is_none_or(|it| it == rights.mark(wanted)))
            };
            within(wanted, path).all(|wanted| {
                found.next().is_some_and(|found| {
                    found.0.rebased(here, path).as_ref() == Some(wanted.0) && is_next(wanted, found)
                })
            }) && found.next().is_none()
        };
        let mut arrivals = course.arrivals();
        if !may_replace_top && let Some(Arrival { rank, .. }) = arrivals.remove(&RelPath::root()) {
            let children = below(wanted, &RelPath::root(), Depth::One);
            arrivals.extend(children.map(|path| (path.clone(), Arrival { origin: None, rank })));
        }
        arrivals.retain(|path, _| is_directory(path) && !has(path, path));
        let places: BTreeSet<RelPath> = arrivals.keys().cloned().collect();
        arrivals.retain(|path, _| !upwards(path).skip(1).any(|above| places.contains(&above)));
        let mut all = Self::default();
        for (path, Arrival { origin, rank }) in &arrivals {
            let is_apart = |from: &RelPath| {
                let is_in_the_way = |above: RelPath| {
                    arrivals.contains_key(&above)
                        || all.sources.contains_key(&above)
                        || wanted.contains_key(&above) && !is_directory(&above)
                };
                !path.is_root()
                    && !from.is_root()
                    && !upwards(from).skip(1).any(is_in_the_way)
                    && below(&arrivals, from, Depth::All).next().is_none()
                    && within(&all.sources, from).next().is_none()
            };
            let from =
                origin.clone().filter(|from| is_apart(from) && has(from, path) && is_on_disk(from));
            all.sources.extend(from.clone().map(|from| (from, path.clone())));
            // The former release can wait for all that precedes the last change of the new one.
            let last = ledger.entries().get(path).map_or(0, |_| course.last_within(path));
            all.by_path.insert(path.clone(), Relocation { from, rank: last.max(*rank) });
        }
        for (from, path) in all.sources.iter().filter(|(from, _)| wanted.contains_key(from)) {
            let rank = arrivals.get(path).map_or(0, |it| it.rank).max(course.last_within(from));
            all.by_path.entry(from.clone()).or_insert(Relocation { from: None, rank });
        }
        all
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_path.is_empty()
    }

    pub(crate) fn by_path(&self) -> &BTreeMap<RelPath, Relocation> {
        &self.by_path
    }

    /// The paths whose entries are put together.
    pub(crate) fn built(&self) -> impl Iterator<Item = &RelPath> {
        self.by_path.iter().filter(|(_, it)| it.from.is_none()).map(|(path, _)| path)
    }

    /// All paths that get or lose an entry.
    pub(crate) fn places(&self) -> impl Iterator<Item = &RelPath> {
        self.by_path.keys().chain(self.sources.keys())
    }

    /// Whether a path is at or below one of the [`Self::places`].
    pub(crate) fn covers(&self, path: &RelPath) -> bool {
        !self.is_empty()
            && upwards(path)
                .any(|it| self.by_path.contains_key(&it) || self.sources.contains_key(&it))
    }

    /// Whether the entry at a path stays, in a directory that is renamed.
    pub(crate) fn carries(&self, path: &RelPath) -> bool {
        !self.sources.is_empty() && upwards(path).any(|it| self.sources.contains_key(&it))
    }
}
