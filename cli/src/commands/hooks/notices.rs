//! Decides when the state of the cluster is worth a run of an `--on-status` hook, and words the message.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use pickbox_admin::{ClusterVerdict, StatusReport};
use serde::{Deserialize, Serialize};

/// The verdict of `pickbox status`, or that the daemon gives none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum NoticedVerdict {
    #[default]
    Ok,
    Degraded,
    NoQuorum,
    Unreachable,
}

impl NoticedVerdict {
    pub(super) fn word(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Degraded => "degraded",
            Self::NoQuorum => "no-quorum",
            Self::Unreachable => "unreachable",
        }
    }
}

/// The facts whose change is news. A new hook takes the cluster to be well, so it reports trouble that exists already.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct StatusSummary {
    pub(super) verdict: NoticedVerdict,
    conflicts: u64,
    /// The id of each hold, with the name of its node.
    holds: BTreeSet<(String, String)>,
}

impl StatusSummary {
    /// The summary after a look at the cluster. `None`: the daemon did not answer. The failure of the hook itself does
    /// not count, or each try would change the verdict and cause the next.
    pub(super) fn after(&self, report: Option<&StatusReport>, hook_name: &str) -> Self {
        let Some(report) = report else {
            return Self { verdict: NoticedVerdict::Unreachable, ..self.clone() };
        };
        let own = format!("hook {hook_name} ");
        let verdict = match report.verdict {
            ClusterVerdict::NoQuorum => NoticedVerdict::NoQuorum,
            _ if report.reasons.iter().all(|it| it.text.starts_with(&own)) => NoticedVerdict::Ok,
            _ => NoticedVerdict::Degraded,
        };
        let mut holds = BTreeSet::new();
        for node in &report.nodes {
            match &node.vitals {
                Some(it) => holds
                    .extend(it.holds.iter().map(|hold| (node.node_id.clone(), hold.id.clone()))),
                None => holds
                    .extend(self.holds.iter().filter(|(name, _)| *name == node.node_id).cloned()),
            }
        }
        Self { verdict, conflicts: report.conflicts, holds }
    }

    /// What is new in comparison with an earlier summary, as words for `PICKBOX_EVENTS`.
    pub(super) fn events_since(&self, earlier: &Self) -> Vec<&'static str> {
        let events = [
            ("verdict", self.verdict != earlier.verdict),
            ("conflict", self.conflicts > earlier.conflicts),
            ("hold", !self.holds.is_subset(&earlier.holds)),
        ];
        events.into_iter().filter_map(|(word, is_new)| is_new.then_some(word)).collect()
    }

    /// The first line of the message.
    pub(super) fn subject(&self, earlier: &Self, place: &str) -> String {
        let events = self.events_since(earlier).into_iter().map(|event| match event {
            "verdict" => format!(" (was {})", earlier.verdict.word().to_uppercase()),
            other => format!(", new {other}"),
        });
        format!(
            "Pickbox {place}: {}{}",
            self.verdict.word().to_uppercase(),
            events.collect::<String>()
        )
    }

    /// The lines about what waits for a person's decision.
    pub(super) fn decisions(&self) -> Vec<String> {
        let conflicts = (self.conflicts > 0).then(|| {
            format!("Open conflicts: {}. `pickbox conflicts` lists them.", self.conflicts)
        });
        let hold = |(node, id): &(String, String)| {
            format!("Changes of {node} are held as {id}. `pickbox held` shows them.")
        };
        conflicts.into_iter().chain(self.holds.iter().map(hold)).collect()
    }
}

/// Keeps a verdict that passes quickly from counting.
#[derive(Debug, Default)]
pub(super) struct VerdictFilter {
    /// Since when the verdict has differed from the one that counts.
    differs_since: Option<Instant>,
}

impl VerdictFilter {
    /// The verdict that counts now. A cluster that moves from one kind of trouble to another is not well either.
    pub(super) fn pass(
        &mut self,
        (counted, seen): (NoticedVerdict, NoticedVerdict),
        quiet_time: Duration,
        now: Instant,
    ) -> NoticedVerdict {
        if seen == counted || now >= *self.differs_since.get_or_insert(now) + quiet_time {
            self.differs_since = None;
            return seen;
        }
        counted
    }
}

#[cfg(test)]
mod tests {
    use pickbox_raft::clock;

    use super::NoticedVerdict::{Degraded, NoQuorum, Ok};
    use super::*;

    #[test]
    fn a_verdict_counts_when_it_has_differed_for_the_quiet_time() {
        let (mut filter, mut counted, mut now) = (VerdictFilter::default(), Ok, clock::now());
        let counted = [NoQuorum, NoQuorum, Ok, NoQuorum, Degraded, Degraded, Ok].map(|seen| {
            now += Duration::from_secs(1);
            counted = filter.pass((counted, seen), Duration::from_secs(2), now);
            counted
        });
        assert_eq!(counted, [Ok, Ok, Ok, Ok, Ok, Degraded, Degraded]);
    }

    #[test]
    fn only_a_conflict_or_hold_that_appears_is_news() {
        let summary = |conflicts, holds: &[&str]| StatusSummary {
            verdict: Ok,
            conflicts,
            holds: holds.iter().map(|id| ("web1".to_owned(), (*id).to_owned())).collect(),
        };
        let before = summary(2, &["a"]);
        assert!(summary(1, &[]).events_since(&before).is_empty());
        assert_eq!(
            summary(3, &["b"]).subject(&before, "x"),
            "Pickbox x: OK, new conflict, new hold"
        );
        assert_eq!(
            before.after(None, "page").subject(&before, "x"),
            "Pickbox x: UNREACHABLE (was OK)"
        );
    }
}
