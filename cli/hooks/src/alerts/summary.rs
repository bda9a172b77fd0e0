//! The part of the status whose change is news, and the filter for changes that pass quickly.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use pickbox_admin::ClusterVerdict;
use pickbox_admin::problems::{Problem, ProblemId, ProblemKind};
use serde::{Deserialize, Serialize};

use super::view::ClusterView;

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
#[serde(from = "StoredSummary", into = "StoredSummary")]
pub(crate) struct StatusSummary {
    pub(super) verdict: NoticedVerdict,
    pub(super) conflicts: u64,
    /// Every problem of the status, and those that another one hides meanwhile.
    pub(super) problems: BTreeSet<ProblemId>,
    /// The tokens of the turns that began with a takeover. `None` before the first look: older ones are no news.
    pub(super) takeovers: Option<BTreeSet<u64>>,
}

/// A summary on disk. Released runners keep the holds apart, and neither an upgrade nor going back may repeat an alert.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct StoredSummary {
    verdict: NoticedVerdict,
    conflicts: u64,
    /// The name of a host, and the id of its hold.
    holds: BTreeSet<(String, String)>,
    problems: BTreeSet<ProblemId>,
    takeovers: Option<BTreeSet<u64>>,
}

impl From<StoredSummary> for StatusSummary {
    fn from(stored: StoredSummary) -> Self {
        let StoredSummary { verdict, conflicts, holds, mut problems, takeovers } = stored;
        problems.extend(holds.into_iter().map(|(host, id)| {
            Problem { hold: Some(id), ..Problem::new(ProblemKind::Held, &host, "") }.id()
        }));
        Self { verdict, conflicts, problems, takeovers }
    }
}

impl From<StatusSummary> for StoredSummary {
    fn from(summary: StatusSummary) -> Self {
        let StatusSummary { verdict, conflicts, mut problems, takeovers } = summary;
        let holds = problems.iter().filter_map(as_hold);
        let holds = holds.map(|(host, id)| (host.to_owned(), id.to_owned())).collect();
        problems.retain(|it| as_hold(it).is_none());
        Self { verdict, conflicts, holds, problems, takeovers }
    }
}

/// The host and the id, if the problem is a hold of that host. Alerts have words of their own for those.
pub(super) fn as_hold(problem: &ProblemId) -> Option<(&str, &str)> {
    match problem {
        ProblemId {
            kind: ProblemKind::Held,
            member: Some(host),
            hold: Some(id),
            mirror: None,
            hook: None,
            directory: None,
        } => Some((host, id)),
        _ => None,
    }
}

impl StatusSummary {
    /// The summary after a look at the cluster.
    pub(super) fn after(&self, view: &ClusterView) -> Self {
        let Ok(report) = &view.report else {
            return Self { verdict: NoticedVerdict::Unreachable, ..self.clone() };
        };
        let listed: Vec<_> = report.reasons.iter().map(Problem::id).collect();
        let verdict = match report.verdict {
            ClusterVerdict::Ok => NoticedVerdict::Ok,
            ClusterVerdict::Degraded => NoticedVerdict::Degraded,
            ClusterVerdict::NoQuorum => NoticedVerdict::NoQuorum,
        };
        let hidden = self.problems.iter().filter(|old| listed.iter().any(|id| id.hides(old)));
        let problems = listed.iter().chain(hidden).cloned().collect();
        let known = self.takeovers.iter().flatten().copied().filter(|it| view.may_have_turn(*it));
        let found = view.takeovers().map(|(_, it)| it.to.token.get());
        let takeovers = Some(known.chain(found).collect());
        Self { verdict, conflicts: report.conflicts, problems, takeovers }
    }

    /// Whether it has the takeover with this token, and an earlier summary did not.
    pub(super) fn is_new_takeover(&self, token: u64, earlier: &Self) -> bool {
        let has = |summary: &Self| summary.takeovers.as_ref().map(|all| all.contains(&token));
        (has(self), has(earlier)) == (Some(true), Some(false))
    }

    /// The problems that an earlier summary did not have.
    pub(super) fn problems_since<'a>(
        &'a self,
        earlier: &'a Self,
    ) -> impl Iterator<Item = &'a ProblemId> {
        self.problems.difference(&earlier.problems)
    }

    /// What is new in comparison with an earlier summary, as words for `PICKBOX_EVENTS`.
    pub(super) fn events_since(&self, earlier: &Self) -> Vec<&'static str> {
        let events = [
            ("verdict", self.verdict != earlier.verdict),
            ("conflict", self.conflicts > earlier.conflicts),
            ("hold", self.problems_since(earlier).any(|it| it.hold.is_some())),
            ("problem", self.problems_since(earlier).any(|it| as_hold(it).is_none())),
            (
                "takeover",
                self.takeovers.iter().flatten().any(|it| self.is_new_takeover(*it, earlier)),
            ),
        ];
        events.into_iter().filter_map(|(word, is_new)| is_new.then_some(word)).collect()
    }

    /// The first line of the message.
    pub(super) fn subject(&self, earlier: &Self, place: &str) -> String {
        let events = self.events_since(earlier).into_iter().map(|event| match event {
            "verdict" => format!(" (was {})", earlier.verdict.word().to_uppercase()),
            "problem" if earlier.verdict == NoticedVerdict::Ok => String::new(),
            "takeover" => String::new(),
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
        let hold = |(node, id): (&str, &str)| {
            format!("Changes of {node} are held as {id}. `pickbox held` shows them.")
        };
        conflicts.into_iter().chain(self.problems.iter().filter_map(as_hold).map(hold)).collect()
    }
}

/// Keeps a change of the verdict or of a problem from counting if it passes quickly.
#[derive(Debug, Default)]
pub(super) struct QuietFilter {
    /// Since when the verdict has differed from the one that counts.
    differs_since: Option<Instant>,
    /// Since when each problem has been there, or gone, without that counting. One that comes and goes delays no other.
    changed_since: BTreeMap<ProblemId, Instant>,
}

impl QuietFilter {
    /// The summary that counts now.
    pub(super) fn pass(
        &mut self,
        (counted, seen): (&StatusSummary, StatusSummary),
        quiet_time: Duration,
        now: Instant,
    ) -> StatusSummary {
        // A problem that awaits a decision does not pass by itself, so it counts at once.
        let may_pass = |id: &&ProblemId| id.hold.is_none() || counted.problems.contains(id);
        let changed = counted.problems.symmetric_difference(&seen.problems).filter(may_pass);
        let since =
            |id: &ProblemId| (id.clone(), self.changed_since.get(id).copied().unwrap_or(now));
        self.changed_since =
            changed.map(since).filter(|(_, since)| now < *since + quiet_time).collect();
        let too_recent = self.changed_since.keys().cloned().collect();
        StatusSummary {
            verdict: self.verdict((counted.verdict, seen.verdict), quiet_time, now),
            problems: &seen.problems ^ &too_recent,
            ..seen
        }
    }

    /// The verdict that counts now. A cluster that moves from one kind of trouble to another is not well either.
    fn verdict(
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
    use pickbox_support::clock;
    use proptest::prelude::*;

    use super::NoticedVerdict::{Degraded, NoQuorum, Ok};
    use super::*;

    #[test]
    fn a_verdict_counts_when_it_has_differed_for_the_quiet_time() {
        let (mut filter, mut counted, mut now) = (QuietFilter::default(), Ok, clock::now());
        let counted = [NoQuorum, NoQuorum, Ok, NoQuorum, Degraded, Degraded, Ok].map(|seen| {
            now += Duration::from_secs(1);
            counted = filter.verdict((counted, seen), Duration::from_secs(2), now);
            counted
        });
        assert_eq!(counted, [Ok, Ok, Ok, Ok, Ok, Degraded, Degraded]);
    }

    #[test]
    fn only_a_conflict_or_hold_that_appears_is_news() {
        let summary = |conflicts, holds: &[&str]| {
            let holds = holds.iter().map(|id| ("web1".to_owned(), (*id).to_owned())).collect();
            StatusSummary::from(StoredSummary { conflicts, holds, ..StoredSummary::default() })
        };
        let before = summary(2, &["a"]);
        assert!(summary(1, &[]).events_since(&before).is_empty());
        assert_eq!(
            summary(3, &["b"]).subject(&before, "x"),
            "Pickbox x: OK, new conflict, new hold"
        );
        assert_eq!(
            before.after(&ClusterView::silent()).subject(&before, "x"),
            "Pickbox x: UNREACHABLE (was OK)"
        );
    }

    proptest! {
        #[test]
        fn a_problem_that_lasts_is_news_once_whatever_the_others_do(
            others in prop::collection::vec(prop::collection::vec(1..4_u8, 0..4), 20),
            begin in 0..10_usize,
            length in 0..10_usize,
        ) {
            let id = |host: u8| Problem::new(ProblemKind::Unreachable, &host.to_string(), "").id();
            let (mut filter, mut counted) = (QuietFilter::default(), StatusSummary::default());
            let (mut now, mut told) = (clock::now(), Vec::new());
            for (second, mut hosts) in others.into_iter().enumerate() {
                hosts.extend((begin..begin + length).contains(&second).then_some(0));
                let problems = hosts.into_iter().map(id).collect();
                let seen = StatusSummary { problems, ..StatusSummary::default() };
                let next = filter.pass((&counted, seen), Duration::from_secs(2), now);
                if next.problems_since(&counted).any(|it| *it == id(0)) {
                    told.push((second, next.events_since(&counted)));
                }
                (counted, now) = (next, now + Duration::from_secs(1));
            }
            prop_assert_eq!(told, Vec::from_iter((length > 2).then(|| (begin + 2, vec!["problem"]))));
        }
    }
}
