//! The state of an upgrade: which nodes run which version, and what to do next.

use std::collections::BTreeMap;

use crate::report::node_report::NodeReport;
use crate::report::status::StatusReport;

impl StatusReport {
    /// The nodes of each version, as far as known.
    fn versions(&self) -> BTreeMap<&str, Vec<&str>> {
        let mut versions: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for NodeReport { node_id, vitals, .. } in &self.nodes {
            if let Some(vitals) = vitals.as_ref().filter(|vitals| !vitals.version.is_empty()) {
                versions.entry(vitals.version.as_str()).or_default().push(node_id.as_str());
            }
        }
        versions
    }

    /// Whether the nodes run different versions.
    pub(crate) fn versions_differ(&self) -> bool {
        self.versions().len() > 1
    }

    /// Whether every node knows newer rules than those in force.
    fn can_finish(&self) -> bool {
        let newer = |node: &NodeReport| {
            node.vitals.as_ref().is_some_and(|vitals| vitals.rules.newest > vitals.rules.level)
        };
        !self.nodes.is_empty() && self.nodes.iter().all(newer)
    }

    /// The message about an upgrade in progress, if there is one.
    pub(crate) fn upgrade_words(&self) -> Option<String> {
        let versions = self.versions();
        if versions.len() > 1 {
            let groups = versions
                .iter()
                .map(|(version, nodes)| format!("{version} on {}", nodes.join(" and ")));
            let groups: Vec<_> = groups.collect();
            return Some(format!(
                "the hosts run different versions: {}. They are compatible: upgrade the \
                 remaining hosts one by one, or downgrade the upgraded ones",
                groups.join(", ")
            ));
        }
        self.can_finish().then(|| {
            "all hosts are upgraded, but the cluster still uses the old format, so you can \
             still downgrade. Run `pickbox finish-upgrade` to switch to the new format; \
             after that a downgrade is not possible"
                .to_owned()
        })
    }
}

#[cfg(test)]
mod tests {
    use pickbox_types::level::Level;

    use crate::report::status::tests::healthy;

    #[test]
    fn an_upgrade_is_told_while_it_lasts() {
        let mut report = healthy();
        assert_eq!(report.upgrade_words(), None);
        report.nodes[2].vitals.as_mut().unwrap().version = "9.1.0".to_owned();
        let words = report.upgrade_words().unwrap();
        assert!(words.contains("9.1.0 on node3"), "{words}");
        assert!(report.nodes_text().lines().next().unwrap().ends_with("VERSION"));
        let mut report = healthy();
        for node in &mut report.nodes {
            let rules = &mut node.vitals.as_mut().unwrap().rules;
            (rules.level, rules.newest) = (Level::from_report(6), Level::from_report(7));
        }
        assert!(report.upgrade_words().unwrap().contains("finish-upgrade"));
        report.nodes[0].vitals = None;
        assert_eq!(report.upgrade_words(), None, "nobody knows what that one can");
    }
}
