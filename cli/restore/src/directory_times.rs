//! The times that directories get at the end of a plan. Programs sort releases by them.
//!
//! The log gives the present time to every directory in which a transaction changes something, so these tasks come last.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_raft_core::ids::Index;
use pickbox_types::files::Step;
use pickbox_types::name::RelPath;
use pickbox_types::record::Body;
use pickbox_types::time::Time;

use crate::plan::{Task, Verb};
use crate::source::{PastSource, parent};

/// Times by the paths that the directories have after the tasks. Zero means that a time is not known.
pub(crate) type Times = BTreeMap<RelPath, Time>;

/// The directories whose times the tasks change, by the paths that they have afterwards.
pub(crate) fn touched(tasks: &[Task]) -> BTreeSet<RelPath> {
    let mut touched = BTreeSet::<RelPath>::new();
    for step in tasks.iter().flat_map(|task| &task.steps) {
        if let Step::Rename(from, to) = step {
            let alike = touched.range(from..);
            let alike = alike.take_while(|path| path.as_bytes().starts_with(from.as_bytes()));
            let moved: Vec<_> =
                alike.filter_map(|path| Some((path.clone(), path.rebased(from, to)?))).collect();
            for (former, path) in moved {
                touched.remove(&former);
                touched.insert(path);
            }
        }
        touched.extend(step.paths().flat_map(|path| [parent(path), path.clone()]));
    }
    touched
}

/// Adds the tasks for the wanted times. Other directories keep the time that they have at `now`, if all their names stay.
pub(crate) fn add<N: PastSource>(
    node: &mut N,
    tasks: &mut Vec<Task>,
    mut wanted: Times,
    now: Index,
) -> Result<(), N::Error> {
    let (mut kept, mut renamed, mut moved) = (BTreeSet::new(), BTreeSet::new(), Vec::new());
    for change in tasks.iter().flat_map(|task| &task.changes) {
        if matches!(change.verb, Verb::Replace | Verb::Adjust) && change.from.is_none() {
            kept.insert(parent(&change.path));
        } else {
            renamed.extend(change.from.iter().chain([&change.path]).map(parent));
            moved.extend(
                change
                    .from
                    .as_ref()
                    .filter(|_| change.data.body == Body::Directory)
                    .map(|_| &change.path),
            );
        }
    }
    for path in kept.difference(&renamed) {
        if !path.is_root()
            && !wanted.contains_key(path)
            && !moved.iter().any(|top| path.is_within(top))
            && let Some(entry) = node.entry_at(path, now)?
        {
            wanted.insert(path.clone(), entry.attributes.mtime);
        }
    }
    let known = wanted.into_iter().filter(|(_, time)| *time != Time::default());
    tasks.extend(known.map(|(path, time)| Task {
        steps: vec![Step::DirectoryTime(path, time)],
        ..Task::default()
    }));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_touched_directory_is_followed_through_renames() {
        let rel = |path: &str| RelPath::new(path).unwrap();
        let steps = vec![
            Step::Remove(rel("aside/deep/file")),
            Step::Remove(rel("aside.old/file")),
            Step::Rename(rel("aside"), rel("home")),
        ];
        let found = touched(&[Task { steps, ..Task::default() }]);
        let has = ["home/deep", "aside.old", "aside/deep"].map(|path| found.contains(&rel(path)));
        assert_eq!(has, [true, true, false]);
    }
}
