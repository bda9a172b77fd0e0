//! `pickbox wait --mirrors`: waits until the mirrors have the changes up to an index.

use std::time::{Duration, Instant};

use pickbox_admin::advice::inert;
use pickbox_admin::client::Target;
use pickbox_base::exit::CliError;
use pickbox_client::StatusPoll;
use pickbox_support::clock;
use pickbox_types::mirror_status::MirrorStatus;
use pickbox_types::name::RelPath;

/// A node reuses the reports of the others for a moment. Even the shortest wait outlasts that.
const SHORTEST: Duration = Duration::from_millis(400);
/// Most mirrors that an error names.
const NAMED_MAX: usize = 20;

/// What the mirrors have to reach.
#[derive(Debug)]
pub(crate) struct MirrorGoal {
    pub(crate) index: u64,
    /// Only mirrors whose directory overlaps this path count.
    pub(crate) below: RelPath,
    /// Whether their hooks must have run too.
    pub(crate) needs_hooks: bool,
}

/// Why a mirror has not reached the goal.
#[derive(Debug, PartialEq, Eq)]
enum Lack {
    Behind(String),
    /// Waiting does not help.
    Failed(String),
}

pub(crate) fn wait(target: &Target, goal: &MirrorGoal, until: Instant) -> Result<(), CliError> {
    let (until, index) = (until.max(clock::now() + SHORTEST), goal.index);
    let mut poll = StatusPoll::new(target, Some(until));
    loop {
        let report = poll.next_report()?;
        let (mut behind, mut failed) = (Vec::new(), Vec::new());
        for mirror in &report.mirrors {
            match lack(mirror, goal) {
                Some(Lack::Behind(why)) => behind.push(format!("{}: {why}", mirror.name)),
                Some(Lack::Failed(why)) => failed.push(format!("{}: {why}", mirror.name)),
                None => {}
            }
        }
        if !failed.is_empty() {
            let text = format!("The hooks of mirrors did not succeed for index {index}");
            return Err(listed(&text, &failed));
        } else if behind.is_empty() {
            return Ok(());
        } else if poll.is_late() {
            let text = format!("Timed out: not all mirrors have reached index {index} (timed-out)");
            return Err(listed(&text, &behind));
        }
    }
}

fn listed(text: &str, lines: &[String]) -> CliError {
    let more = lines.len().checked_sub(NAMED_MAX).filter(|more| *more > 0);
    let more = more.map(|more| format!("and {more} more; `pickbox mirrors` lists all"));
    let lines: Vec<_> = lines.iter().take(NAMED_MAX).cloned().chain(more).collect();
    CliError::Cluster(format!("{text}:\n  {}", lines.join("\n  ")))
}

/// A mirror whose directory is hidden may be concerned.
fn lack(mirror: &MirrorStatus, goal: &MirrorGoal) -> Option<Lack> {
    if mirror.directory.as_ref().is_some_and(|directory| !directory.overlaps(&goal.below)) {
        return None;
    }
    let hooks = mirror.hooks.as_ref().filter(|it| goal.needs_hooks && it.done_index < goal.index);
    let placed = mirror.placed_index;
    let why = match (hooks, &mirror.problem) {
        (None, _) if placed >= goal.index => return None,
        _ if mirror.served_by.is_none() => format!(
            "is offline: start it, or remove it with `pickbox mirrors revoke {}`",
            mirror.name
        ),
        (Some(hooks), _) if placed >= goal.index => match &hooks.failure {
            Some(why) if hooks.failed_index >= goal.index => {
                return Some(Lack::Failed(inert(why)));
            }
            _ => "has the changes, but its hooks have not run for them yet".to_owned(),
        },
        (_, Some(problem)) => problem.clone(),
        _ if placed == 0 => "is still copying its first tree".to_owned(),
        _ => format!("has the changes up to index {placed}"),
    };
    Some(Lack::Behind(why))
}

#[cfg(test)]
mod tests {
    use pickbox_types::mirror_status::MirrorHooks;

    use super::*;

    #[test]
    fn a_mirror_counts_if_its_directory_is_concerned_and_its_hooks_if_asked() {
        let path = |text: &str| RelPath::new(text).unwrap();
        let goal =
            |index, below, needs_hooks| MirrorGoal { index, below: path(below), needs_hooks };
        let failure = Some("hook a failed".to_owned());
        let mirror = MirrorStatus {
            directory: Some(path("a/b")),
            served_by: Some("node1".to_owned()),
            placed_index: 9,
            hooks: Some(MirrorHooks { done_index: 5, failure, failed_index: 7 }),
            ..MirrorStatus::default()
        };
        for done in [goal(9, "", false), goal(10, "a/c", true), goal(5, "a", true)] {
            assert_eq!(lack(&mirror, &done), None, "{done:?}");
        }
        for behind in [goal(10, "a/b/c", false), goal(8, "a", true)] {
            assert!(matches!(lack(&mirror, &behind), Some(Lack::Behind(_))), "{behind:?}");
        }
        assert!(matches!(lack(&mirror, &goal(7, "", true)), Some(Lack::Failed(_))));
    }
}
