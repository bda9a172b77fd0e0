//! Turns the differences between the log and a cut into the steps of a transaction.
//!
//! Only files are renamed. A directory under a new name is made anew, and its files move there. So any rearrangement has
//! the same four rounds: park the files that leave a name which is needed, remove what is in the way, make the new tree
//! from the top, and remove the rest from the bottom.

use std::collections::BTreeMap;

use crate::files::Step;
use crate::name::RelPath;
use crate::record::Attributes;

/// What a path has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PathState {
    /// Otherwise it is a file or a symlink.
    pub is_directory: bool,
    /// With the time of a directory.
    pub attributes: Attributes,
}

/// Where the content of a path in the cut comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ContentSource<C> {
    /// The log has it at this path, which may be the same.
    Logged(RelPath),
    /// It is new.
    New(C),
}

/// One path in the log and in the cut.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PathChange<C> {
    /// In the log.
    pub before: Option<PathState>,
    /// In the cut.
    pub after: Option<(PathState, ContentSource<C>)>,
}

/// All paths that differ, with all that the log has below a directory that is gone.
pub type PathChanges<C> = BTreeMap<RelPath, PathChange<C>>;

/// The files that cannot come by a rename, because their source stays or another file takes it.
#[derive(Debug, PartialEq, Eq)]
pub struct ContentsNeeded(pub Vec<RelPath>);

/// A file that is renamed.
struct Mover {
    at: RelPath,
    attributes: Attributes,
}

impl<C> PathChange<C> {
    fn source(&self) -> Option<&RelPath> {
        if let Some((_, ContentSource::Logged(path))) = &self.after { Some(path) } else { None }
    }

    fn changes_kind(&self) -> bool {
        let both = self.before.as_ref().zip(self.after.as_ref());
        both.is_some_and(|(before, (after, _))| before.is_directory != after.is_directory)
    }
}

/// The steps that lead from the log to the cut. `parking` gives an unused path for each number.
///
/// # Errors
/// If renames do not suffice for some files.
pub fn plan<C>(
    mut changes: PathChanges<C>,
    parking: impl Fn(usize) -> RelPath,
) -> Result<Vec<Step<C>>, ContentsNeeded> {
    let (mut movers, mut steps, mut last) = (movers(&changes)?, Vec::new(), Vec::new());
    let mut vacated = Vec::new();
    for (path, change) in changes.iter().rev().filter(|(_, it)| it.before.is_some()) {
        let mut upwards = std::iter::successors(Some(path.clone()), |it| Some(it.split()?.0));
        let is_in_the_way =
            upwards.any(|it| changes.get(&it).is_some_and(PathChange::changes_kind));
        match movers.get_mut(path) {
            Some(mover) if is_in_the_way || change.after.is_some() => {
                mover.at = parking(steps.len());
                steps.push(Step::Rename(path.clone(), mover.at.clone()));
                vacated.push(path.clone());
            }
            None if is_in_the_way => {
                steps.push(Step::Remove(path.clone()));
                vacated.push(path.clone());
            }
            None if change.after.is_none() => last.push(Step::Remove(path.clone())),
            _ => {}
        }
    }
    for path in vacated {
        changes.entry(path).and_modify(|change| change.before = None);
    }
    for (path, change) in changes {
        make(&path, change, &mut movers, &mut steps);
    }
    steps.extend(last);
    Ok(steps)
}

/// The files that are renamed, by their paths in the log.
fn movers<C>(changes: &PathChanges<C>) -> Result<BTreeMap<RelPath, Mover>, ContentsNeeded> {
    let (mut movers, mut needed) = (BTreeMap::new(), Vec::new());
    for (path, change) in changes {
        let Some(from) = change.source().filter(|from| *from != path) else { continue };
        match changes
            .get(from)
            .filter(|it| it.source() != Some(from))
            .and_then(|it| it.before.clone())
        {
            Some(PathState { is_directory: false, attributes }) if !movers.contains_key(from) => {
                movers.insert(from.clone(), Mover { at: from.clone(), attributes });
            }
            _ => needed.push(path.clone()),
        }
    }
    if needed.is_empty() { Ok(movers) } else { Err(ContentsNeeded(needed)) }
}

/// Adds the steps that give a path what the cut has there.
fn make<C>(
    path: &RelPath,
    change: PathChange<C>,
    movers: &mut BTreeMap<RelPath, Mover>,
    steps: &mut Vec<Step<C>>,
) {
    let Some((PathState { is_directory, mut attributes }, source)) = change.after else { return };
    let (mut present, mtime) = (change.before.map(|it| it.attributes), attributes.mtime);
    let needs_time = is_directory && present.as_ref().is_none_or(|it| it.mtime != mtime);
    let mut gets_time = is_directory;
    match source {
        ContentSource::New(content) => {
            steps.push(Step::Put { path: path.clone(), content });
            gets_time = true;
        }
        ContentSource::Logged(from) => {
            if let Some(mover) = movers.remove(&from) {
                steps.push(Step::Rename(mover.at, path.clone()));
                present = Some(mover.attributes);
            }
        }
    }
    if let Some(mut present) = present {
        if gets_time {
            present.mtime = mtime;
        }
        // A node that does not replicate owners leaves them as they are.
        attributes.owner = attributes.owner.or_else(|| present.owner.clone());
        if present != attributes {
            steps.push(Step::Attributes(path.clone(), attributes));
        }
    }
    if needs_time {
        steps.push(Step::DirectoryTime(path.clone(), mtime));
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// A content of 0 is a directory.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    struct Entry {
        content: u8,
        mode: u16,
    }

    type Tree = BTreeMap<RelPath, Entry>;

    fn has_parent(tree: &Tree, path: &RelPath) -> bool {
        let (parent, _) = path.split().unwrap();
        parent.is_root() || tree.get(&parent).is_some_and(|it| it.content == 0)
    }

    fn tree() -> impl Strategy<Value = Tree> {
        let paths = prop::sample::select(
            &["a", "a.x", "a/a", "a/a/a", "a/b", "b", "b/a", "b/a/b", "c"][..],
        );
        prop::collection::btree_map(paths, (prop_oneof![Just(0), 1..5_u8], 0..2_u16), 0..9)
            .prop_map(|drawn| {
                let mut tree = Tree::new();
                for (path, (content, mode)) in drawn {
                    let path = RelPath::new(path).unwrap();
                    if has_parent(&tree, &path) {
                        tree.insert(path, Entry { content, mode });
                    }
                }
                tree
            })
    }

    fn changes(old: &Tree, new: &Tree, needed: &[RelPath]) -> PathChanges<Entry> {
        let state = |it: &Entry| PathState {
            is_directory: it.content == 0,
            attributes: Attributes { mode: it.mode, ..Attributes::default() },
        };
        let source = |path: &RelPath, entry: &Entry| {
            let may_move = entry.content > 0 && !needed.contains(path);
            let mut logged = old.iter().filter(|(at, _)| may_move || *at == path);
            logged
                .find(|(_, it)| it.content == entry.content)
                .map_or(ContentSource::New(*entry), |(at, _)| ContentSource::Logged(at.clone()))
        };
        let change = |path| PathChange {
            before: old.get(path).map(state),
            after: new.get(path).map(|it| (state(it), source(path, it))),
        };
        old.keys()
            .chain(new.keys())
            .filter(|it| old.get(it) != new.get(it))
            .map(|path| (path.clone(), change(path)))
            .collect()
    }

    fn apply(tree: &mut Tree, step: Step<Entry>) {
        let (path, entry) = match step {
            Step::Put { path, content } => {
                let mode = tree.get(&path).unwrap_or(&content).mode;
                (path, Entry { mode, ..content })
            }
            Step::Rename(from, to) => (to, tree.remove(&from).unwrap()),
            Step::Attributes(path, Attributes { mode, .. }) => {
                (path.clone(), Entry { mode, ..tree[&path] })
            }
            Step::Remove(path) => {
                tree.remove(&path).unwrap();
                return assert!(tree.keys().all(|it| !it.is_within(&path)));
            }
            _ => return,
        };
        assert!(has_parent(tree, &path));
        assert!(
            tree.insert(path, entry).is_none_or(|it| (it.content == 0) == (entry.content == 0))
        );
    }

    proptest! {
        #[test]
        fn the_steps_lead_from_any_tree_to_any_other(mut old in tree(), new in tree()) {
            let parking = |number| RelPath::new(format!("parked{number}")).unwrap();
            let mut needed = Vec::new();
            let steps = loop {
                match plan(changes(&old, &new, &needed), parking) {
                    Ok(steps) => break steps,
                    Err(ContentsNeeded(more)) => needed.extend(more),
                }
            };
            for step in steps {
                apply(&mut old, step);
            }
            prop_assert_eq!(old, new);
        }
    }
}
