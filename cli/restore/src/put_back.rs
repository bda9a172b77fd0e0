//! Restores without a moment: the previous version of a file, a version by its index, or the last deletion in a
//! directory. Each follows the [`Trail`] that `pickbox log` shows.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_raft_core::ids::Index;
use pickbox_types::name::RelPath;
use pickbox_types::past::{ChangeNote, PastChange, PastEntry};
use pickbox_types::record::Body;

use crate::directory_times::{self, Times};
use crate::part::Part;
use crate::picture::{Item, ItemKey, Picture};
use crate::plan::{LeftPath, LeftReason, Plan};
use crate::planner::plan_at;
use crate::source::{NotedChange, Obstacle, PastSource, parent, previous};
use crate::trail::Trail;

/// Changes of one node with shorter pauses between them belong together: `rm -r` takes its time.
pub const PAUSE_MS: u64 = 10_000;
/// The difference of clocks that a cluster has without an alarm.
const CLOCKS_APART_MS: u64 = 60_000;

/// An entry that comes back.
#[derive(Debug)]
struct Comeback {
    /// The path that it gets.
    path: RelPath,
    entry: PastEntry,
    /// A path and an index at which it was there.
    then: (RelPath, Index),
}

/// The plan for what happened to a path last: a file gets its previous version, and a directory gets back its last
/// deletion. A directory that was renamed away comes back as a copy. `None` if the exact past has no such thing.
///
/// # Errors
/// Those of the node.
pub fn last_loss<N: PastSource>(
    node: &mut N,
    path: &RelPath,
    now: Index,
) -> Result<Option<Plan>, N::Error> {
    let mut present = Present::new(now);
    let there = if path.is_root() {
        Some(Body::Directory)
    } else {
        node.entry_at(path, now)?.map(|it| it.body)
    };
    let former = match &there {
        Some(Body::Directory) => None,
        other => previous_entry(node, (path, other.as_ref()), now)?,
    };
    let back = match former {
        Some((one, _)) if one.entry.body != Body::Directory => vec![one],
        Some((Comeback { then: (from, index), .. }, true)) => {
            let mut all = Vec::new();
            Part::whole(&from).walk(index).visit(node, |old, entry| {
                let new = old.rebased(&from, path);
                all.extend(new.map(|path| Comeback { path, entry, then: (old, index) }));
            })?;
            all
        }
        None if there.is_some_and(|body| body != Body::Directory) => Vec::new(),
        _ => last_deletion(node, path, &mut present)?,
    };
    if back.is_empty() { Ok(None) } else { present.plan(node, back).map(Some) }
}

/// The plan for the version that an entry gave to the file of a path while that had another name; `None` if it gave none.
///
/// # Errors
/// Those of the node.
pub fn renamed_version<N: PastSource>(
    node: &mut N,
    (path, index): (&RelPath, Index),
    now: Index,
) -> Result<Option<Plan>, N::Error> {
    let mut next = Some(Trail::new(path, [Some(previous(index)), Some(now)], None));
    while let Some(mut trail) = next {
        while let Some(NotedChange { change, .. }) = trail.read(node)? {
            if change.key.index == index
                && change.path == *trail.path()
                && let Some(entry) = change.after
            {
                if change.path == *path || entry.body == Body::Directory {
                    return Ok(None);
                }
                let back = Comeback { path: path.clone(), entry, then: (change.path, index) };
                return Present::new(now).plan(node, vec![back]).map(Some);
            }
        }
        next = trail.former();
    }
    Ok(None)
}

/// What was displaced last from a path, or from its file under a former name, other than the `present` content. Also
/// whether it was moved away.
fn previous_entry<N: PastSource>(
    node: &mut N,
    (path, present): (&RelPath, Option<&Body>),
    now: Index,
) -> Result<Option<(Comeback, bool)>, N::Error> {
    let (mut next, mut best) =
        (Some(Trail::new(path, [None, Some(now)], None)), None::<(Comeback, bool)>);
    while let Some(mut trail) = next {
        while let Some(NotedChange { change, .. }) = trail.read(node)? {
            let index = previous(change.key.index);
            if best.as_ref().is_some_and(|(best, _)| best.then.1 >= index) {
                break;
            }
            let is_other = |entry: &PastEntry| {
                present
                    .is_none_or(|present| entry.body != *present && entry.body != Body::Directory)
            };
            if let Some(entry) = trail.displaced(node, &change)?.filter(is_other) {
                let back =
                    Comeback { path: path.clone(), entry, then: (trail.path().clone(), index) };
                best = Some((back, change.from.is_some()));
                break;
            }
        }
        next = trail.former();
    }
    Ok(best)
}

/// The moves of directories, by their entries.
#[derive(Default)]
struct Moves(BTreeMap<Index, Vec<(RelPath, RelPath)>>);

impl Moves {
    /// Where the place is now that a path had before an entry.
    fn since(&self, index: Index, mut path: RelPath) -> RelPath {
        for moves in self.0.range(index..).map(|(_, moves)| moves) {
            // The place itself stays if only its former occupant is moved.
            let above = moves.iter().filter(|(from, _)| path != *from && path.is_within(from));
            if let Some((from, to)) = above.max_by_key(|(from, _)| from.as_bytes().len()) {
                path = path.rebased(from, to).unwrap_or(path);
            }
        }
        path
    }
}

/// The newest deletions at or below a path that belong together, of what is still missing.
fn last_deletion<N: PastSource>(
    node: &mut N,
    top: &RelPath,
    present: &mut Present,
) -> Result<Vec<Comeback>, N::Error> {
    let (mut next, mut moves) =
        (Some(Trail::new(top, [None, Some(present.now)], None)), Moves::default());
    let mut best = Deletions::default();
    while let Some(mut trail) = next {
        let (mut group, mut of_entry) = (Deletions::default(), Vec::<PastChange>::new());
        loop {
            let noted = trail.read(node)?;
            // A deletion has the path from before its entry, so all moves of that entry must be known.
            if noted.as_ref().map(|it| it.change.key.index)
                != of_entry.last().map(|it| it.key.index)
            {
                for change in of_entry.drain(..) {
                    let path = moves.since(change.key.index, change.path.clone());
                    if path.is_within(top) && present.look(node, &path)? == Spot::Free {
                        group.add(path, change);
                    }
                }
            }
            let Some(NotedChange { change, note, .. }) = noted else { break };
            let is_outdated = group.newest.is_none() && Some(change.key.index) < best.newest;
            if is_outdated || of_entry.is_empty() && group.is_over_at(&change) {
                break;
            }
            match (&change.from, &change.after) {
                (Some(from), Some(after)) if after.body == Body::Directory => {
                    moves.0.entry(change.key.index).or_default().push((from.clone(), change.path));
                }
                (_, None) if note != Some(ChangeNote::Untracked) => of_entry.push(change),
                _ => {}
            }
        }
        best = if group.newest > best.newest { group } else { best };
        next = trail.former();
    }
    best.into_comebacks(node)
}

/// Deletions that belong together, gathered from the newest backwards.
#[derive(Default)]
struct Deletions {
    newest: Option<Index>,
    /// The entry, the node and the time of the oldest so far.
    oldest: Option<(Index, String, u64)>,
    /// Whether an earlier deletion was seen that does not belong to them.
    is_complete: bool,
    back: BTreeMap<RelPath, Comeback>,
}

impl Deletions {
    fn add(&mut self, path: RelPath, change: PastChange) {
        let PastChange { key, node, wall_ms, path: former, before: Some(entry), .. } = change
        else {
            return;
        };
        if self.is_complete || self.back.contains_key(&path) {
            return;
        }
        self.is_complete = self.oldest.as_ref().is_some_and(|(index, by, later_ms)| {
            *index != key.index && (*by != node || later_ms.saturating_sub(wall_ms) > PAUSE_MS)
        });
        if !self.is_complete {
            (self.newest, self.oldest) =
                (self.newest.or(Some(key.index)), Some((key.index, node, wall_ms)));
            self.back.insert(
                path.clone(),
                Comeback { path, entry, then: (former, previous(key.index)) },
            );
        }
    }

    /// Whether neither this change nor an earlier one can belong to them.
    fn is_over_at(&self, change: &PastChange) -> bool {
        self.is_complete
            || self.oldest.as_ref().is_some_and(|(_, by, later_ms)| {
                let apart_ms = if *by == change.node { 0 } else { CLOCKS_APART_MS };
                later_ms.saturating_sub(change.wall_ms) > PAUSE_MS + apart_ms
            })
    }

    /// The directories get their times from before the first deletion, which changed them.
    fn into_comebacks<N: PastSource>(self, node: &mut N) -> Result<Vec<Comeback>, N::Error> {
        let start = self.oldest.map_or_default(|(index, ..)| previous(index));
        let mut back: Vec<_> = self.back.into_values().collect();
        for one in back.iter_mut().filter(|it| it.entry.body == Body::Directory) {
            if let Some(then) =
                node.entry_at(&one.then.0, start)?.filter(|it| it.id == one.entry.id)
            {
                one.entry.attributes.mtime = then.attributes.mtime;
            }
        }
        Ok(back)
    }
}

/// What is at a path now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Spot {
    Taken,
    Free,
    /// A file has the place of a directory above it.
    Blocked,
}

/// The present tree, as far as it was looked up.
struct Present {
    now: Index,
    picture: Picture,
    missing: BTreeSet<RelPath>,
}

impl Present {
    fn new(now: Index) -> Self {
        Self { now, picture: Picture::default(), missing: BTreeSet::new() }
    }

    fn look<N: PastSource>(&mut self, node: &mut N, path: &RelPath) -> Result<Spot, N::Error> {
        let (mut key, mut at) = (ItemKey::ROOT, RelPath::root());
        for name in path.names() {
            if matches!(key, ItemKey::File(_)) {
                return Ok(Spot::Blocked);
            }
            at = at.join(&name);
            if self.picture.at((key, &name)).is_none() && !self.missing.contains(&at) {
                match node.entry_at(&at, self.now)? {
                    Some(entry) => self.picture.add(&at, entry),
                    None => drop(self.missing.insert(at.clone())),
                }
            }
            let Some(below) = self.picture.at((key, &name)) else { return Ok(Spot::Free) };
            key = below;
        }
        Ok(Spot::Taken)
    }

    /// The plan that puts these entries back, with the missing directories above them.
    fn plan<N: PastSource>(
        mut self,
        node: &mut N,
        mut back: Vec<Comeback>,
    ) -> Result<Plan, N::Error> {
        back.sort_by(|one, other| one.path.names().cmp(other.path.names()));
        for one in &back {
            self.look(node, &one.path)?;
        }
        let mut wanted = Wanted { picture: self.picture.clone(), times: Times::new(), count: 0 };
        let mut left = Vec::new();
        for one in back {
            let path = one.path.clone();
            left.extend(wanted.add(node, one)?.map(|reason| LeftPath::new(path, reason)));
        }
        let mut tasks = plan_at(node, self.picture, &wanted.picture, self.now)?;
        directory_times::add(node, &mut tasks, wanted.times, self.now)?;
        Ok(Plan { tasks, left })
    }
}

/// The tree with the entries that come back.
struct Wanted {
    picture: Picture,
    times: Times,
    /// The number of new items.
    count: usize,
}

impl Wanted {
    /// Adds an entry, or returns why it stays away.
    fn add<N: PastSource>(
        &mut self,
        node: &mut N,
        one: Comeback,
    ) -> Result<Option<LeftReason>, N::Error> {
        let Comeback { path, entry, then: (former, index) } = one;
        let (along, depth) = (self.picture.along(&path), path.names().count());
        let key = along.last().copied().unwrap_or(ItemKey::ROOT);
        let there = self.picture.get(key);
        let is_directory = there.is_none_or(Item::is_directory);
        if along.len() == depth {
            let item = there.zip(Item::of(&path, entry)).filter(|_| !is_directory);
            let Some((there, (_, item))) = item else { return Ok(Some(LeftReason::IsDirectory)) };
            self.picture.insert(key, Item { parent: there.parent, ..item });
            return Ok(None);
        }
        if !is_directory {
            return Ok(Some(LeftReason::FileInTheWay));
        }
        // Each missing directory is made like the one that was as far above the entry.
        let (mut missing, mut model, mut above) = (vec![(path.clone(), entry)], former, path);
        for _ in along.len() + 1..depth {
            above = parent(&above);
            model = Some(parent(&model)).filter(|it| !it.is_root()).unwrap_or(model);
            let found = node.entry_at(&model, index)?.filter(|it| it.body == Body::Directory);
            missing
                .push((above.clone(), found.ok_or_else(|| Obstacle::PathTooLong(above.clone()))?));
        }
        let mut parent = key;
        for (path, entry) in missing.into_iter().rev() {
            self.times.extend(
                (entry.body == Body::Directory).then(|| (path.clone(), entry.attributes.mtime)),
            );
            let Some((_, item)) = Item::of(&path, entry) else { continue };
            self.count += 1;
            self.picture.insert(ItemKey::New(self.count), Item { parent, ..item });
            parent = ItemKey::New(self.count);
        }
        Ok(None)
    }
}
