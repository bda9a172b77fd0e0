//! Returns a path to a moment.

use std::collections::BTreeSet;

use pickbox_raft_core::ids::Index;
use pickbox_types::name::RelPath;
use pickbox_types::record::Body;

use crate::directory_times::{self, Times};
pub use crate::former_tree::LaterItems;
use crate::former_tree::{FormerTree, former_tree};
use crate::part::Part;
use crate::picture::{ItemKey, Picture, parking_path};
use crate::plan::{LeftPath, LeftReason, Plan, Task};
use crate::planner::plan_at;
use crate::source::{PastSource, parent};

/// What to restore.
#[derive(Clone, Copy, Debug)]
pub struct Restore<'a> {
    /// The path. No link on the way to it is followed.
    pub path: &'a RelPath,
    /// The moment.
    pub at: Index,
    /// What happens to the items that came later.
    pub later: LaterItems,
    /// Whether the plan lists the files that are as they were. It must read the whole tree for that.
    pub lists_unchanged: bool,
}

/// A part of the tree at one index.
#[derive(Default)]
struct Sight {
    picture: Picture,
    times: Times,
}

impl Sight {
    /// Adds the part at `top`, and the items above it.
    fn read<N: PastSource>(
        &mut self,
        node: &mut N,
        (top, part): (&RelPath, &Part),
        index: Index,
    ) -> Result<(), N::Error> {
        let mut path = RelPath::root();
        for name in parent(top).names() {
            path = path.join(&name);
            let Some(entry) = node.entry_at(&path, index)? else { return Ok(()) };
            self.picture.add(&path, entry);
        }
        part.walk(index).visit(node, |path, entry| {
            if entry.body == Body::Directory {
                self.times.insert(path.clone(), entry.attributes.mtime);
            }
            self.picture.add(&path, entry);
        })
    }

    fn has(&self, path: &RelPath) -> bool {
        self.picture.along(path).len() == path.names().count()
    }
}

impl Restore<'_> {
    /// The plan for the folder of index `now`; `None` if the path did not exist then, and is not to be removed.
    ///
    /// # Errors
    /// Those of the node.
    pub fn plan<N: PastSource>(&self, node: &mut N, now: Index) -> Result<Option<Plan>, N::Error> {
        let Self { path, at, later, lists_unchanged } = *self;
        let part =
            if lists_unchanged { Part::whole(path) } else { Part::changed(node, path, [at, now])? };
        let (mut then, mut present) = (Sight::default(), Sight::default());
        then.read(node, (path, &part), at)?;
        present.read(node, (path, &part), now)?;
        if let Some(parked) = parking_path(path) {
            present.read(node, (&parked, &Part::whole(&parked)), now)?;
        }
        if !then.has(path) {
            if later == LaterItems::Keep || !present.has(path) {
                return Ok(None);
            }
            then = Sight::default();
        }
        let tree = former_tree((&then.picture, &present.picture), path, later, now.get());
        let mut left = left(&tree, &present.picture);
        left.retain(|it| lists_unchanged || it.reason != LeftReason::Same);
        let mut tasks = plan_at(node, present.picture, &tree.wanted, now)?;
        let times = wanted_times((then.times, &present.times), &tasks, &left);
        directory_times::add(node, &mut tasks, times, now)?;
        Ok(Some(Plan { tasks, left }))
    }
}

/// Each directory gets its former time, or keeps its present one if a later item stays in it.
fn wanted_times((mut then, now): (Times, &Times), tasks: &[Task], left: &[LeftPath]) -> Times {
    for later in left.iter().filter(|it| it.reason != LeftReason::Same) {
        let directory = parent(&later.path);
        if let Some((time, present)) = then.get_mut(&directory).zip(now.get(&directory)) {
            *time = *present;
        }
    }
    let touched = directory_times::touched(tasks);
    then.retain(|path, time| touched.contains(path) || now.get(path) != Some(time));
    then
}

/// The files that are as they were, and the items that came later.
fn left(tree: &FormerTree, present: &Picture) -> Vec<LeftPath> {
    let later: BTreeSet<ItemKey> = tree.later.iter().copied().collect();
    let mut left = Vec::new();
    for (key, item) in tree.wanted.preorder() {
        let reason = if tree.aside.contains(&key) {
            LeftReason::MovedAside(present.path(key))
        } else if later.contains(&key) {
            LeftReason::Newer
        } else if !item.is_directory() && present.get(key) == Some(item) {
            LeftReason::Same
        } else {
            continue;
        };
        left.push(LeftPath::new(tree.wanted.path(key), reason));
    }
    left
}
