//! The table of nodes in a status report.

use std::fmt::Write;

use pickbox_types::node_status::{NodeStatus, Watcher};
use serde::{Deserialize, Serialize};

use crate::report::status::{MemberRole, Role, StatusReport};
use crate::text::table::{Side, bytes_words, table};

/// One node: what it reports itself, or what others know about it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeReport {
    /// Its name.
    pub node_id: String,
    /// Whether it answers.
    pub reached: Reached,
    /// Whether it leads, as far as the node that was asked knows.
    pub leads: bool,
    /// Whether it votes.
    pub member: MemberRole,
    /// Committed entries that are not fully in its folder yet; none if unknown.
    pub behind: Option<u64>,
    /// How many milliseconds ago it reported what follows; none if never.
    pub heard_ms_ago: Option<u64>,
    /// Its own report.
    #[serde(flatten)]
    pub vitals: Option<NodeStatus>,
}

/// Whether a node answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Reached {
    /// It answers.
    Yes,
    /// It is connected, but does not answer in time.
    Silent,
    /// It is not connected.
    No,
}

impl NodeReport {
    /// Its role in one word, or why it has none.
    #[must_use]
    pub fn role_word(&self) -> &'static str {
        match (self.reached, self.leads, self.member) {
            (Reached::No, ..) => "unreachable",
            (Reached::Silent, ..) => "no answer",
            (_, true, _) => "leader",
            (_, _, MemberRole::Voter) => "follower",
            (_, _, MemberRole::Learner) => "learner",
            (_, _, MemberRole::Staging) => "staging",
        }
    }

    fn row(&self) -> Vec<String> {
        let known = self.vitals.as_ref();
        // What a folder has, it keeps. The other figures are outdated while the node does not answer.
        let now = known.filter(|_| self.reached == Reached::Yes);
        let figure = |vitals: Option<&NodeStatus>, read: fn(&NodeStatus) -> u64| {
            vitals.map_or("-".to_owned(), |vitals| read(vitals).to_string())
        };
        let free = now.and_then(|vitals| vitals.disk);
        let watcher = now.map_or("-", |vitals| watcher_word(vitals.watcher));
        vec![
            self.node_id.clone(),
            self.role_word().to_owned(),
            figure(known, |vitals| vitals.commit_index),
            figure(known, |vitals| vitals.placed_index),
            self.behind.map_or("-".to_owned(), |behind| behind.to_string()),
            figure(now, |vitals| vitals.pending),
            figure(now, |vitals| vitals.conflicts),
            free.map_or("-".to_owned(), |disk| bytes_words(disk.free_bytes)),
            watcher.to_owned(),
        ]
    }
}

/// The sort key of a node's name: `node2` comes before `node10`.
#[must_use]
pub fn name_order(name: &str) -> (String, u64, String) {
    let stem = name.trim_end_matches(|char: char| char.is_ascii_digit());
    let number = name.strip_prefix(stem).and_then(|digits| digits.parse().ok());
    (stem.to_owned(), number.unwrap_or_default(), name.to_owned())
}

/// The state of a watcher in one word.
#[must_use]
pub fn watcher_word(watcher: Watcher) -> &'static str {
    match watcher {
        Watcher::Ok => "ok",
        Watcher::Degraded => "degraded",
        Watcher::Overflowed => "overflowed",
        Watcher::Silent => "no answer",
    }
}

impl StatusReport {
    /// The first lines to read: the verdict and its reasons.
    #[must_use]
    pub fn verdict_text(&self) -> String {
        let mut text = self.verdict_line();
        text.push('\n');
        for reason in &self.reasons {
            // Writing to a String cannot fail.
            let _ = writeln!(text, "  {reason}");
        }
        text
    }

    /// The table of nodes. It is empty on a node that was removed: it reaches no others, though none of them is
    /// down.
    #[must_use]
    pub fn nodes_text(&self) -> String {
        if self.is_excluded() || self.role == Role::Mirror {
            return String::new();
        }
        let head = [
            "NODE",
            "ROLE",
            "COMMITTED",
            "PLACED",
            "BEHIND",
            "PENDING",
            "CONFLICTS",
            "DISK FREE",
            "WATCHER",
        ];
        let mut rows = vec![head.map(str::to_owned).to_vec()];
        rows.extend(self.nodes.iter().map(NodeReport::row));
        if self.versions_differ() {
            let version = |node: &NodeReport| {
                node.vitals.as_ref().map_or("-".to_owned(), |vitals| vitals.version.clone())
            };
            let versions = self.nodes.iter().map(version);
            for (row, cell) in
                rows.iter_mut().zip(["VERSION".to_owned()].into_iter().chain(versions))
            {
                row.push(cell);
            }
        }
        if let Some(witness) = self.witness() {
            // It has no folder, and so none of the figures.
            let mut row = vec![witness.node_id.clone(), "witness".to_owned()];
            row.resize(rows.first().map_or(0, Vec::len), "-".to_owned());
            rows.push(row);
        }
        let sides = [[Side::Left; 2].as_slice(), &[Side::Right; 6]].concat();
        table(&rows, &sides)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::status::tests::healthy;

    #[test]
    fn the_nodes_stand_side_by_side() {
        let mut report = healthy();
        report.nodes[1].vitals.as_mut().unwrap().watcher = Watcher::Degraded;
        report.nodes[2].reached = Reached::No;
        let report = report.judged();
        let lines = report.nodes_text();
        assert_eq!(
            lines.lines().collect::<Vec<_>>(),
            [
                "NODE   ROLE         COMMITTED  PLACED  BEHIND  PENDING  CONFLICTS  DISK FREE  WATCHER",
                "node1  leader           18204   18204       0        0          0      52 GB  ok",
                "node2  follower         18204   18204       0        0          0      52 GB  degraded",
                "node3  unreachable      18204   18204       0        -          -          -  -",
            ]
        );
        let text = report.verdict_text();
        assert!(text.lines().nth(1).unwrap().starts_with("  node3: cannot be reached"), "{text}");
    }

    #[test]
    fn numbers_in_names_count() {
        let mut names = ["node10", "web", "node2", "node02", "db1"];
        names.sort_by_key(|name| name_order(name));
        assert_eq!(names, ["db1", "node02", "node2", "node10", "web"]);
    }
}
