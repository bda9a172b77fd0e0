//! Finds the earlier states of a path that a hook would have run with, had it been there.
//!
//! If the newest tree fails the check, a host that missed a good one before it must still get that. Otherwise hosts
//! would serve different trees, depending on when their runners were up. A state in the middle of a burst may be half of
//! a change, so it is a candidate only if another host serves it.

use std::time::Duration;

use pickbox_admin::files::client::{ChangeWalk, NoPast};
use pickbox_admin::node::Freshness;
use pickbox_base::exit::CliError;
use pickbox_client::Session;
use pickbox_raft_core::ids::Index;
use pickbox_types::past::{ChangeOrder, ChangeQuery};

use crate::hook::Hook;
use crate::route::Route;

/// So many earlier states are tried.
const STATES_MAX: usize = 8;
/// The search ends after so many pages of changes.
const PAGES_MAX: usize = 200;

/// The indices of candidates after `since` and before the last change up to `until`, the newest first. There are none if
/// the cluster has no exact past.
pub(super) fn earlier_trees(
    hook: &Hook,
    route: &Route,
    (since, until): (u64, u64),
) -> Result<Vec<u64>, CliError> {
    let session = Session::at(hook.target.clone());
    let hooks =
        session.status()?.nodes.iter().flat_map(|node| &node.vitals).flat_map(|it| &it.hooks);
    let twins = hooks.filter(|other| other.name == hook.name && other.path == hook.job.path);
    let served: Vec<u64> = twins.filter_map(|other| other.active_index).collect();
    let query = ChangeQuery {
        path: route.scope(),
        since: Some(Index::new(since)),
        until: Some(Index::new(until)),
        order: ChangeOrder::NewestFirst,
        ..ChangeQuery::default()
    };
    let (mut node, mut changes, mut found) = (session.client()?, Vec::new(), Vec::new());
    let mut walk = ChangeWalk::new(query, Freshness::Local);
    for _ in 0..PAGES_MAX {
        let page = match node.ask(|client| walk.next_page(client)) {
            Ok(Some(page)) => page,
            Err(error) if NoPast::of(error.code()).is_none() => return Err(error),
            _ => break,
        };
        let concerning = page.changes.iter().filter(|change| {
            change
                .from
                .iter()
                .chain([&change.path])
                .any(|path| route.as_written(path, false).is_some())
        });
        changes.extend(concerning.map(|change| (change.key.index.get(), change.wall_ms)));
        changes.dedup_by_key(|(index, _)| *index);
        found = candidates(&changes, hook.job.quiet_time(), &served);
        if found.len() >= STATES_MAX {
            break;
        }
    }
    Ok(found)
}

/// Takes the indices and times of changes, the newest first, and the indices of the trees that other hosts serve.
fn candidates(changes: &[(u64, u64)], quiet_time: Duration, served: &[u64]) -> Vec<u64> {
    let pairs = changes.iter().zip(changes.iter().skip(1));
    let ends = pairs.filter(|((later, later_ms), (index, wall_ms))| {
        Duration::from_millis(later_ms.saturating_sub(*wall_ms)) >= quiet_time
            || served.iter().any(|served| (index..later).contains(&served))
    });
    ends.map(|(_, (index, _))| *index).take(STATES_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_candidate_ends_a_burst_or_is_served_elsewhere() {
        let changes = [(19, 9_100), (18, 9_000), (16, 5_200), (14, 5_100), (13, 5_000), (2, 4_000)];
        let found =
            |seconds, served: &[u64]| candidates(&changes, Duration::from_secs(seconds), served);
        assert_eq!(found(1, &[]), [16, 2]);
        assert_eq!(found(4, &[1, 15, 19]), [14]);
    }
}
