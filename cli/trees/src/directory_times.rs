//! The times that directories get at the end of a plan. Programs sort releases by them.
//!
//! The log gives the present time to every directory in which a transaction changes something, so these tasks come last.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_types::files::{Index, Step};
use pickbox_types::name::RelPath;
use pickbox_types::record::Body;
use pickbox_types::time::Time;

use crate::plan::{Task, Verb};
use crate::source::{PastSource, parent};

/// Times by the paths that the directories have after the tasks. Zero means that a time is not known.
pub(crate) type Times = BTreeMap<RelPath, Time>;

/// The directories whose times the tasks change.
pub(crate) fn touched(tasks: &[Task]) -> BTreeSet<RelPath> {
    let paths = tasks.iter().flat_map(|task| &task.steps).flat_map(Step::paths);
    paths.flat_map(|path| [parent(path), path.clone()]).collect()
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
