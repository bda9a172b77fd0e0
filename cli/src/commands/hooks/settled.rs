//! Finds the earlier states of a path that a hook would have run with, had it been there.
//!
//! If the newest tree fails the check, a host that missed a good one before it must still get that. Otherwise hosts
//! would serve different trees, depending on when their runners were up. States in the middle of a burst are no
//! candidates, since they may be half of a change.

use std::time::Duration;

use pickbox_admin::node::Freshness;
use pickbox_store::files::Index;
use pickbox_store::name::RelPath;
use pickbox_store::past::{ChangeOrder, ChangeQuery};

use crate::client::NodeClient;
use crate::exit::CliError;

/// So many earlier states are tried.
const STATES_MAX: usize = 8;
/// The search ends after so many pages of changes.
const PAGES_MAX: usize = 200;

/// The indices after `since` and before `until` at which the path then stayed unchanged for the quiet time, the newest
/// first. There are none if the cluster has no exact past.
pub(super) fn settled_indices(
    node: &mut NodeClient,
    path: &RelPath,
    (since, until): (u64, u64),
    quiet_time: Duration,
) -> Result<Vec<u64>, CliError> {
    let mut query = ChangeQuery {
        path: path.clone(),
        since: Some(Index::new(since)),
        until: Some(Index::new(until)),
        order: ChangeOrder::NewestFirst,
        ..ChangeQuery::default()
    };
    let mut changes: Vec<(u64, u64)> = Vec::new();
    for _ in 0..PAGES_MAX {
        let page = match node.client.changes(&query, Freshness::Local) {
            Err(error) if error.is("blocked") || error.is("compacted") => break,
            page => node.ask(|_| page)?,
        };
        changes.extend(page.changes.iter().map(|change| (change.key.index.get(), change.wall_ms)));
        changes.dedup();
        query.after = page.next;
        if query.after.is_none() || ends_of_bursts(&changes, quiet_time).len() >= STATES_MAX {
            break;
        }
    }
    Ok(ends_of_bursts(&changes, quiet_time))
}

/// Takes the indices and times of changes, the newest first.
fn ends_of_bursts(changes: &[(u64, u64)], quiet_time: Duration) -> Vec<u64> {
    let pairs = changes.iter().zip(changes.iter().skip(1));
    let ends = pairs.filter(|((later, later_ms), (index, wall_ms))| {
        later != index && Duration::from_millis(later_ms.saturating_sub(*wall_ms)) >= quiet_time
    });
    ends.map(|(_, (index, _))| *index).take(STATES_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_change_of_an_earlier_burst_is_a_candidate() {
        let changes = [(9, 9_100), (8, 9_000), (6, 5_200), (5, 5_100), (4, 5_000), (2, 4_000)];
        assert_eq!(ends_of_bursts(&changes, Duration::from_secs(1)), [6, 2]);
        assert!(ends_of_bursts(&changes, Duration::from_secs(4)).is_empty());
    }
}
