//! The order in which files, links and whole directories get their places. Pure.
//!
//! It is the order of the log, which is what `order=strict` needs, with two exceptions that keep a site whole. A link comes
//! after all that it leads to. A directory leaves its name only when the successor is there.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use pickbox_types::name::{Name, RelPath};
use pickbox_types::record::Body;

use crate::course::{Course, Rank};
use crate::plan::{FoundEntries, PassPlan};
use crate::relocate::Relocations;
use crate::tree::{WantedTree, upwards, within};

/// What gets its place next.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Arriving {
    File,
    /// One of the [`Relocations`].
    Whole,
    Link,
}

pub(crate) fn sequence<'a>(
    (plan, findings): (&'a PassPlan, &FoundEntries),
    (course, relocations): (&Course, &'a Relocations),
    wanted: &WantedTree,
) -> Vec<(Arriving, &'a RelPath)> {
    let mut all: Vec<_> =
        plan.files.iter().map(|path| (course.rank(path), Arriving::File, path)).collect();
    // Where the order of the log is not known, that of the times is the nearest.
    all.sort_by_key(|(.., path)| wanted.get(path).map(|entry| entry.attributes.mtime));
    all.extend(wholes(relocations).map(|(rank, path)| (rank, Arriving::Whole, path)));
    if !plan.links.is_empty() {
        let links = plan.links.iter().map(|path| (path.clone(), course.rank(path)));
        let ranks: BTreeMap<RelPath, Rank> =
            all.iter().map(|(rank, _, path)| ((*path).clone(), *rank)).chain(links).collect();
        let last_at = |target: &RelPath| {
            let above = upwards(target).filter_map(|path| ranks.get(&path));
            above.chain(within(&ranks, target).map(|(_, rank)| rank)).copied().max()
        };
        let mut known = HashMap::new();
        for path in &plan.links {
            let is_new = !matches!(findings.get(path), Some(Some(_)));
            let target = wanted.get(path).and_then(|entry| target(path, &entry.body));
            let rank = target.filter(|_| is_new).map_or(Rank::MAX, |target| {
                known.entry(target).or_insert_with_key(last_at).unwrap_or(0).max(course.rank(path))
            });
            all.push((rank, Arriving::Link, path));
        }
    }
    all.sort_by_key(|(rank, kind, _)| (*rank, *kind));
    all.into_iter().map(|(_, kind, path)| (kind, path)).collect()
}

/// The relocations, each after the one that fills the name which it leaves.
fn wholes(relocations: &Relocations) -> impl Iterator<Item = (Rank, &RelPath)> {
    let (by_path, mut ranks, mut all) = (relocations.by_path(), BTreeMap::new(), Vec::new());
    let mut seen = BTreeSet::new();
    for start in by_path.keys() {
        let fillers = std::iter::successors(by_path.get_key_value(start), |(_, it)| {
            by_path.get_key_value(it.from.as_ref()?)
        });
        let chain: Vec<_> = fillers.take_while(|(path, _)| seen.insert(*path)).collect();
        let before = chain.last().and_then(|(_, it)| ranks.get(it.from.as_ref()?).copied());
        let rank = chain.iter().map(|(_, it)| it.rank).chain(before).max().unwrap_or(0);
        for (path, _) in chain.into_iter().rev() {
            ranks.insert(path, rank);
            all.push((rank, path));
        }
    }
    all.into_iter()
}

/// Where a link leads if there is no other one on its way. `None` if that is outside, from where it may come back.
pub(crate) fn target(link: &RelPath, body: &Body) -> Option<RelPath> {
    let Body::Symlink { target } = body else { return None };
    let start = link.split().filter(|_| !target.starts_with(b"/"))?.0;
    target.split(|byte| *byte == b'/').try_fold(start, |at, name| match name {
        b"" | b"." => Some(at),
        b".." => at.split().map(|(parent, _)| parent),
        name => Some(at.join(&Name::new(name).ok()?)),
    })
}
