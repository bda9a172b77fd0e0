//! Leaves out the paths of a service that have been ignored since the moment, such as a search index. The node would
//! refuse them, and then no earlier moment could be restored at all.

use std::collections::BTreeSet;

use pickbox_base::exit::CliError;
use pickbox_client::NodeClient;
use pickbox_raft_core::ids::Index;
use pickbox_restore::whole::WholeDirectory;
use pickbox_restore::{PathChange, Plan, Verb};
use pickbox_types::ignored::IGNORE_FILE;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::record::Body;

use crate::shared::path_reports::{ignored_by, is_ignored_as_directory};

/// Takes them out of a plan for the moment `at`, and returns the topmost ones.
pub(super) fn leave_out_ignored(
    node: &mut NodeClient,
    directory: WholeDirectory<'_>,
    plan: &mut Plan,
    at: Index,
) -> Result<BTreeSet<RelPath>, CliError> {
    let created = directory.changes(plan).into_iter().filter(|it| it.verb == Verb::Create);
    let created: Vec<_> = created.collect();
    // Asking about each path is slow, and only needed below an ignore file that has changed.
    let mut with_new_rules = BTreeSet::new();
    for above in created.iter().flat_map(|it| upwards(&it.path).skip(1)).collect::<BTreeSet<_>>() {
        let file = above.join(&Name::made(IGNORE_FILE.to_owned()));
        if node
            .ask(|client| client.entry_at(&file, directory.now))?
            .is_some_and(|it| it.version > at)
        {
            with_new_rules.insert(above);
        }
    }
    let mut ignored = BTreeSet::new();
    for PathChange { path, data, .. } in created {
        if is_in_any(path, &with_new_rules)
            && !is_in_any(path, &ignored)
            && (ignored_by(&node.target, path).is_some()
                || data.body == Body::Directory && is_ignored_as_directory(&node.target, path))
        {
            ignored.insert(path.clone());
        }
    }
    plan.tasks.retain(|task| !task.steps.iter().any(|it| is_in_any(it.target(), &ignored)));
    Ok(ignored)
}

/// A path and the directories above it.
fn upwards(path: &RelPath) -> impl Iterator<Item = RelPath> {
    std::iter::successors(Some(path.clone()), |it| it.split().map(|(parent, _)| parent))
}

fn is_in_any(path: &RelPath, tops: &BTreeSet<RelPath>) -> bool {
    upwards(path).any(|it| tops.contains(&it))
}
