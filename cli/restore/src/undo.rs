//! Takes back selected changes, and keeps all others.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_raft_core::ids::Index;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::past::{ChangeNote, ChangeQuery, ChangeScope, PastChange};
use pickbox_types::record::FileId;
use pickbox_types::restoring::JobMark;
use pickbox_types::time::Time;

use crate::directory_times::{self, Times};
use crate::ledger::{Ledger, Maker, Posting};
use crate::part::PartWalk;
use crate::picture::{Item, ItemKey};
use crate::plan::{LeftPath, LeftReason, Plan};
use crate::planner::plan_at;
use crate::repositories::partly_undone;
use crate::source::{ChangeReader, NotedChange, Obstacle, PastSource, parent, previous};
use crate::undone_tree::{UndoneTree, undone_tree};

/// Which changes are taken back.
#[derive(Clone, Debug)]
pub struct Undo<'a> {
    /// Only those of the files that are or were at or below this path,
    pub top: &'a RelPath,
    /// and that are not at or below one of these, before or after the undo.
    pub excluded: &'a [RelPath],
    /// Only those of the node with this name.
    pub node: Option<&'a str>,
    /// Only those of the job that began at this index and has this hash of its arguments.
    pub job: Option<(Index, u32)>,
    /// Each has the changes after its first index, up to the second.
    pub ranges: Vec<(Index, Index)>,
    /// The mark of this undo. It reads the changes after [`JobMark::after`].
    pub mark: JobMark,
}

/// The result of planning an undo.
#[derive(Debug)]
pub struct Undone {
    /// What it does.
    pub plan: Plan,
    /// Whether any change is selected.
    pub has_any: bool,
    /// The number of files in the range that stay because they were there before the folder was replicated.
    pub existing: usize,
}

/// What the changes of the range tell.
#[derive(Default)]
struct Findings {
    ledger: Ledger,
    /// For each directory, a path in it at some index.
    leads: BTreeMap<ItemKey, (RelPath, Index)>,
    /// The time of each directory before the range; `None` if other work has changed it too.
    times: BTreeMap<FileId, Option<Time>>,
    has_any: bool,
    existing: usize,
}

impl Undo<'_> {
    /// The plan for the folder of index `now`.
    ///
    /// It reads all changes of the range and after it, and the directories above the changed files. That is enough: a
    /// file that is in the way of another one, or in a directory that goes, came there in this time.
    ///
    /// # Errors
    /// Those of the node, and if the exact past begins after the range does.
    pub fn plan<N: PastSource>(&self, node: &mut N, now: Index) -> Result<Undone, N::Error> {
        let Findings { mut ledger, leads, times, has_any, existing } = self.read(node, now)?;
        add_directories(node, &mut ledger, leads.into_iter().collect())?;
        let excluded = ledger.selected_within(self.excluded);
        let repositories = partly_undone(node, &ledger, (self.top, &excluded), now)?;
        ledger.deselect(&excluded);
        ledger.deselect(&ledger.selected_within(&repositories));
        let UndoneTree { present, wanted, mut left, .. } =
            fitted(node, &mut ledger, self.top, now)?;
        let directories = present.iter().filter(|(_, item)| item.is_directory());
        let places: BTreeMap<_, _> = directories.map(|(key, _)| (key, present.path(key))).collect();
        let mut tasks = plan_at(node, present, &wanted, now)?;
        // A restore may have changed nothing but times.
        if !tasks.is_empty() || self.job.is_some() {
            let is_covered = |path: &RelPath| {
                path.is_within(self.top)
                    && !self.excluded.iter().chain(&repositories).any(|it| path.is_within(it))
            };
            let (touched, mut former) = (directory_times::touched(&tasks), Times::new());
            for (key, _) in wanted.iter().filter(|(_, item)| item.is_directory()) {
                let path = wanted.path(key);
                let time = match (times.get(&key.id()), places.get(&key)) {
                    _ if !is_covered(&path) => None,
                    (Some(time), Some(place)) if !touched.contains(&path) => {
                        let present = node.entry_at(place, now)?.map(|it| it.attributes.mtime);
                        time.filter(|time| Some(*time) != present)
                    }
                    (Some(time), _) => *time,
                    // A job has changed its entries and kept its time.
                    (None, Some(place)) if touched.contains(&path) => {
                        node.entry_at(place, now)?.map(|it| it.attributes.mtime)
                    }
                    (None, _) => None,
                };
                former.extend(time.map(|time| (path, time)));
            }
            directory_times::add(node, &mut tasks, former, now)?;
        }
        left.extend(
            repositories.into_iter().map(|path| LeftPath::new(path, LeftReason::Repository)),
        );
        Ok(Undone { plan: Plan { tasks, left }, has_any, existing })
    }

    fn maker(&self, change: &PastChange) -> Maker {
        // Otherwise a second run of `--since 5m` would take back the first one.
        if change.job.is_some_and(|mark| mark.command == self.mark.command) {
            return Maker::ThisCommand;
        }
        let index = change.key.index;
        let is_selected = self.ranges.iter().any(|(after, upto)| *after < index && index <= *upto)
            && self.node.is_none_or(|node| node == change.node)
            && self.job.is_none_or(|job| change.job.map(|it| (it.began, it.command)) == Some(job));
        if is_selected { Maker::Selected } else { other(change) }
    }

    fn read<N: PastSource>(&self, node: &mut N, now: Index) -> Result<Findings, N::Error> {
        let query = ChangeQuery {
            since: Some(self.mark.after),
            until: Some(now),
            ..ChangeQuery::default()
        };
        let (mut changes, mut found) =
            (ChangeReader::new(query, ChangeScope::WithTimes), Findings::default());
        while changes.read_page(node)? {
            if self.mark.after < changes.exact_since() {
                return Err(Obstacle::BeforePast(changes.exact_since()).into());
            }
            for NotedChange { change, note, .. } in changes.rest_of_page() {
                match (self.maker(&change), note) {
                    (maker, Some(ChangeNote::DirectoryTime)) => {
                        found.add_time(&change, &maker);
                        if maker == Maker::Selected && self.job.is_some() {
                            found.add_timed_directory(change);
                        }
                    }
                    (Maker::Selected, Some(ChangeNote::Existing)) => {
                        found.existing += usize::from(change.path.is_within(self.top));
                        found.add(other(&change), change, self.top);
                    }
                    (maker, _) => found.add(maker, change, self.top),
                }
            }
        }
        Ok(found)
    }
}

fn other(change: &PastChange) -> Maker {
    Maker::Other { node: change.node.clone(), wall_ms: change.wall_ms }
}

impl Findings {
    fn add(&mut self, maker: Maker, change: PastChange, top: &RelPath) {
        self.has_any |= maker == Maker::Selected;
        let PastChange { key, path, from, before, after, job, .. } = change;
        let from = from.as_ref().unwrap_or(&path);
        let sides = [(before, from, previous(key.index)), (after, &path, key.index)];
        let [before, after] = sides.map(|(entry, path, index)| {
            let (id, item) = Item::of(path, entry?)?;
            self.leads.entry(item.parent).or_insert_with(|| (path.clone(), index));
            Some((id, item))
        });
        if before != after
            && let Some(id) = before.as_ref().or(after.as_ref()).map(|(id, _)| *id)
        {
            let [before, after] = [before, after].map(|side| side.map(|(_, item)| item));
            let is_within = path.is_within(top) || from.is_within(top);
            self.ledger.post(Posting {
                id,
                before,
                after,
                maker,
                is_within,
                is_of_job: job.is_some(),
            });
        }
    }

    /// Makes a directory known although nothing in it may have changed.
    fn add_timed_directory(&mut self, PastChange { key, path, before, .. }: PastChange) {
        if let Some(directory) = before {
            self.has_any = true;
            let inside = path.join(&Name::made("any".to_owned()));
            self.leads.entry(ItemKey::Directory(directory.id)).or_insert((inside, key.index));
        }
    }

    fn add_time(&mut self, change: &PastChange, maker: &Maker) {
        if let Some(ended) = &change.before {
            let time = self.times.entry(ended.id).or_insert(Some(ended.attributes.mtime));
            time.take_if(|_| matches!(maker, Maker::Other { .. }));
        }
    }
}

/// The undone tree, with all entries of the directories that it merges.
fn fitted<N: PastSource>(
    node: &mut N,
    ledger: &mut Ledger,
    top: &RelPath,
    now: Index,
) -> Result<UndoneTree, N::Error> {
    let mut listed = BTreeSet::new();
    loop {
        let tree = undone_tree(ledger, top);
        if tree.merged.is_subset(&listed) {
            return Ok(tree);
        }
        for directory in tree.merged.into_iter().filter(|key| listed.insert(*key)) {
            PartWalk::of_directory(ledger.path(directory), now).visit(node, |path, entry| {
                if let Some((id, item)) = Item::of(&path, entry) {
                    ledger.add_unchanged(id, item);
                }
            })?;
        }
    }
}

/// Adds the directories that have not changed. Any index shows their present state.
fn add_directories<N: PastSource>(
    node: &mut N,
    ledger: &mut Ledger,
    mut leads: Vec<(ItemKey, (RelPath, Index))>,
) -> Result<(), N::Error> {
    while let Some((directory, (below, index))) = leads.pop() {
        if ledger.knows(directory) {
            continue;
        }
        let path = parent(&below);
        let found = node.entry_at(&path, index)?.and_then(|entry| Item::of(&path, entry));
        let Some((id, item)) = found.filter(|(id, _)| *id == directory.id()) else {
            return Err(Obstacle::PathTooLong(below).into());
        };
        leads.push((item.parent, (path, index)));
        ledger.add_unchanged(id, item);
    }
    Ok(())
}
