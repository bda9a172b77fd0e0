//! How far back the history of a cluster is complete, and on how many nodes a snapshot is.

use pickbox_types::history_status::{HistoryStatus, Horizon, SnapshotGap, bytes_complete_since};
use serde::{Deserialize, Serialize};

use crate::report::node_report::{NodeReport, Reached};

/// How far back the history of the cluster is complete. A field is null if the nodes cannot tell.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryExtent {
    /// Names, modes and owners are exact from this entry on.
    pub names_since: Option<Horizon>,
    /// The contents of all versions that were displaced after this entry are on a node that answers.
    pub contents_since: Option<Horizon>,
    /// The later of the two.
    pub complete_since: Option<Horizon>,
}

impl HistoryExtent {
    /// The extent according to these nodes.
    #[must_use]
    pub fn of(nodes: &[NodeReport]) -> Self {
        let names_since = nodes.iter().filter_map(|node| node.history()?.names_since).max();
        let contents_since =
            bytes_complete_since(nodes.iter().filter_map(NodeReport::history), nodes.len());
        let complete_since =
            names_since.zip(contents_since).map(|(names, contents)| names.max(contents));
        Self { names_since, contents_since, complete_since }
    }

    /// The same in words, with times as `time` writes them.
    #[must_use]
    pub fn words(&self, time: impl Fn(u64) -> String) -> Option<String> {
        let since = |horizon: Horizon| match horizon {
            Horizon { wall_ms: 0, index: 0 } => "since the cluster was created".to_owned(),
            Horizon { wall_ms: 0, index } => format!("since @{index}"),
            Horizon { wall_ms, index } => format!("since {} (@{index})", time(wall_ms)),
        };
        match (self.names_since, self.contents_since) {
            (Some(names), Some(contents)) if contents <= names => {
                Some(format!("complete {}", since(names)))
            }
            (Some(names), Some(contents)) => Some(format!(
                "complete {}; names, modes and owners {}",
                since(contents),
                since(names)
            )),
            (Some(names), None) => Some(format!(
                "names, modes and owners are complete {}; too few hosts answer to check the contents",
                since(names)
            )),
            (None, Some(contents)) => Some(format!("contents are complete {}", since(contents))),
            (None, None) => None,
        }
    }
}

impl NodeReport {
    /// Its history, if it answers and its version reports that.
    #[must_use]
    pub fn history(&self) -> Option<&HistoryStatus> {
        self.vitals.as_ref().filter(|_| self.reached == Reached::Yes)?.history.as_ref()
    }

    /// What it lacks of the snapshot at an index, if it answers and knows.
    #[must_use]
    pub fn gap_of(&self, index: u64) -> Option<SnapshotGap> {
        self.history().and(self.vitals.as_ref())?.gap_of(index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_history_is_complete_since_the_later_of_names_and_contents() {
        let words = |names: Option<u64>, contents: Option<u64>| {
            let at = |index| Horizon { index, wall_ms: index };
            let (names_since, contents_since) = (names.map(at), contents.map(at));
            HistoryExtent { names_since, contents_since, complete_since: None }
                .words(|ms| format!("T{ms}"))
        };
        assert_eq!(words(Some(5), Some(0)).unwrap(), "complete since T5 (@5)");
        assert_eq!(
            words(Some(0), Some(9)).unwrap(),
            "complete since T9 (@9); names, modes and owners since the cluster was created"
        );
        assert!(words(Some(5), None).unwrap().contains("too few hosts answer"));
        assert_eq!(words(None, None), None);
    }
}
