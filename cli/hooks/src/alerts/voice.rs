//! Decides when a host speaks for the cluster.
//!
//! Each host times the facts that it sees. One that has lasted is due, unless some host has reported it. An alert has all
//! present facts, so those that belong together cause one. The host of the latest alert sends the all-clear: two hosts
//! that see the cluster differently would otherwise contradict each other forever.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pickbox_types::alert_board::{FACTS_MAX, PostedAlert, SentAlert};
use serde::{Deserialize, Serialize};

use super::summary::NoticedVerdict;

/// Planned work may take so many quiet times.
pub(super) const PLANNED_FACTOR: u32 = 10;
/// A fact that returns within this part of the quiet time has not ended.
const RETURN_PART: u32 = 4;
/// All must have been well for this part of the quiet time before the all-clear.
const CLEAR_PART: u32 = 12;

/// How soon a fact is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Urgency {
    /// At once: it has happened, and will not pass.
    Event,
    /// After the quiet time.
    Trouble,
    /// After [`PLANNED_FACTOR`] quiet times.
    Planned,
    /// Not while its cause lasts, which is a fact too.
    Consequence,
}

/// What a host sees at one moment.
#[derive(Clone, Debug, Default)]
pub(super) struct Sighting {
    pub(super) verdict: NoticedVerdict,
    /// By their hashes.
    pub(super) facts: BTreeMap<u64, Urgency>,
    pub(super) conflicts: u64,
    /// Whether the host has a majority and has started. Otherwise a fact that it does not see may still be there.
    pub(super) is_complete: bool,
    /// Whether a standby is about to take over, which is better told in the same alert.
    pub(super) awaits_takeover: bool,
    /// The other hosts that are meant to have this hook.
    pub(super) other_hosts: BTreeSet<String>,
}

/// What this host knows to have been reported, by whichever host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Reported {
    /// Whether the events from before the hook are among the facts.
    has_begun: bool,
    /// The entry of the latest alert that was taken up.
    heard: u64,
    pub(super) facts: BTreeSet<u64>,
    pub(super) conflicts: u64,
    pub(super) verdict: NoticedVerdict,
    /// The host that owes the all-clear.
    opened_by: Option<String>,
    /// Whether other hosts had this hook when the daemon last answered.
    pub(super) has_other_hosts: bool,
}

impl Reported {
    /// Takes up the latest alert of the cluster.
    pub(super) fn hear(&mut self, PostedAlert { index, node, alert }: &PostedAlert) {
        if std::mem::replace(&mut self.heard, index.get()) != index.get() {
            self.note(alert, node);
        }
    }

    /// Takes up an alert of a host. After an all-clear, any problem that this host still sees is news again.
    pub(super) fn note(&mut self, alert: &SentAlert, node: &str) {
        if !alert.is_open {
            self.facts.clear();
        }
        self.facts.extend(&alert.facts);
        self.conflicts = alert.conflicts;
        self.verdict = if alert.is_open { NoticedVerdict::Degraded } else { NoticedVerdict::Ok };
        self.opened_by = alert.is_open.then(|| node.to_owned());
    }

    /// Takes up an alert of this host, which may have had more facts than the others learn.
    pub(super) fn note_own(&mut self, seen: &Sighting, node: &str) {
        self.note(&seen.alert(""), node);
        self.facts.extend(seen.facts.keys());
        self.verdict = seen.verdict;
    }
}

impl Sighting {
    /// What the other hosts learn of an alert about this.
    pub(super) fn alert(&self, hook: &str) -> SentAlert {
        SentAlert {
            hook: hook.to_owned(),
            is_open: self.verdict != NoticedVerdict::Ok,
            conflicts: self.conflicts,
            facts: self.facts.keys().copied().take(FACTS_MAX).collect(),
        }
    }
}

/// How long a fact has been there, weighted by its urgency, and how long it has been gone.
#[derive(Clone, Copy, Debug, Default)]
struct Age {
    lasted: Duration,
    gone: Duration,
}

/// The clocks of one hook on one host.
#[derive(Debug)]
pub(super) struct Voice {
    quiet_time: Duration,
    ages: BTreeMap<u64, Age>,
    /// For how long there have been more conflicts than were reported.
    more_conflicts: Option<Duration>,
    /// For how long the verdict has been OK.
    well: Option<Duration>,
}

impl Voice {
    pub(super) fn new(quiet_time: Duration) -> Self {
        Self { quiet_time, ages: BTreeMap::new(), more_conflicts: None, well: None }
    }

    /// Takes up a sighting that came `elapsed` after the last one.
    pub(super) fn observe(&mut self, seen: &Sighting, elapsed: Duration, reported: &mut Reported) {
        for (fact, urgency) in &seen.facts {
            let step = match urgency {
                Urgency::Event | Urgency::Trouble => elapsed,
                Urgency::Planned => elapsed / PLANNED_FACTOR,
                Urgency::Consequence => Duration::ZERO,
            };
            let grow =
                |age: &mut Age| *age = Age { lasted: age.lasted + step, gone: Duration::ZERO };
            self.ages.entry(*fact).and_modify(grow).or_default();
        }
        let count = |time: Option<Duration>| time.map_or(Duration::ZERO, |it| it + elapsed);
        self.well = (seen.verdict == NoticedVerdict::Ok).then(|| count(self.well));
        if !seen.is_complete {
            return;
        }
        self.more_conflicts =
            (seen.conflicts > reported.conflicts).then(|| count(self.more_conflicts));
        reported.conflicts = reported.conflicts.min(seen.conflicts);
        if !std::mem::replace(&mut reported.has_begun, true) {
            let events = seen.facts.iter().filter(|(_, it)| **it == Urgency::Event);
            reported.facts.extend(events.map(|(fact, _)| *fact));
        }
        for (_, age) in self.ages.iter_mut().filter(|(fact, _)| !seen.facts.contains_key(fact)) {
            age.gone += elapsed;
        }
        for fact in &reported.facts {
            self.ages.entry(*fact).or_default();
        }
        self.ages.retain(|_, age| age.gone <= self.quiet_time / RETURN_PART);
        reported.facts.retain(|fact| self.ages.contains_key(fact));
    }

    /// Whether the host `me` has an alert or an all-clear to send.
    pub(super) fn is_due(&self, seen: &Sighting, reported: &Reported, me: &str) -> bool {
        let patience = self.quiet_time * if seen.awaits_takeover { 2 } else { 1 };
        let mut news = seen.facts.iter().filter(|(fact, _)| !reported.facts.contains(fact));
        let has_news = news.any(|(fact, urgency)| match urgency {
            Urgency::Event => reported.has_begun && seen.is_complete,
            Urgency::Consequence => false,
            _ => self.ages.get(fact).is_some_and(|it| it.lasted >= patience),
        });
        let has_conflict =
            seen.conflicts > reported.conflicts && self.more_conflicts >= Some(patience);
        let is_mine = |host: &String| host == me || !seen.other_hosts.contains(host);
        // No alert follows the all-clear, so it should not leave the admin with "the service is starting".
        let well_for = if seen.awaits_takeover { patience } else { self.quiet_time / CLEAR_PART };
        let is_over =
            reported.opened_by.as_ref().is_some_and(is_mine) && self.well >= Some(well_for);
        has_news || has_conflict || is_over
    }
}

#[cfg(test)]
mod tests {
    use pickbox_raft_core::ids::Index;
    use pickbox_types::alert_board::{AlertBoard, BoardChange};
    use proptest::prelude::*;

    use super::Urgency::{Consequence, Event, Planned, Trouble};
    use super::*;

    const HOSTS: [&str; 3] = ["a", "b", "c"];

    /// The alerts of three hosts in 20 minutes, as their second, their host and their facts. `sees` gives the facts of
    /// a host in a second, and whether it has a majority; `None` while it is down.
    fn alerts(
        sees: impl Fn(&str, u64) -> Option<(Vec<(u64, Urgency)>, bool)>,
    ) -> Vec<(u64, &'static str, Vec<u64>)> {
        let (mut board, mut sent) = (AlertBoard::default(), Vec::new());
        let mut hosts =
            HOSTS.map(|it| (it, Voice::new(Duration::from_mins(1)), Reported::default()));
        for second in 1..1_200 {
            for (me, voice, reported) in &mut hosts {
                let Some((facts, is_complete)) = sees(me, second) else { continue };
                let is_well = facts.iter().all(|it| it.1 == Event);
                let sighting = Sighting {
                    verdict: if is_well { NoticedVerdict::Ok } else { NoticedVerdict::Degraded },
                    facts: facts.into_iter().collect(),
                    is_complete,
                    other_hosts: HOSTS.map(str::to_owned).into(),
                    ..Sighting::default()
                };
                board
                    .latest("mail")
                    .filter(|_| is_complete)
                    .into_iter()
                    .for_each(|it| reported.hear(it));
                voice.observe(&sighting, Duration::from_secs(1), reported);
                if voice.is_due(&sighting, reported, me) {
                    sent.push((second, *me, sighting.facts.keys().copied().collect()));
                    reported.note_own(&sighting, me);
                    if is_complete {
                        board.apply(
                            &BoardChange::Sent(sighting.alert("mail")),
                            me,
                            Index::new(sent.len().try_into().unwrap()),
                        );
                    }
                }
            }
        }
        sent
    }

    /// The facts that are there in a second.
    fn during(second: u64, all: &[(u64, Urgency, std::ops::Range<u64>)]) -> Vec<(u64, Urgency)> {
        all.iter().filter(|it| it.2.contains(&second)).map(|it| (it.0, it.1)).collect()
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]

        #[test]
        fn trouble_is_two_alerts_if_it_lasts_and_none_otherwise(
            length in 1..900_u64,
            is_planned: bool,
            delays in [0..3_u64, 0..3_u64, 0..3_u64],
        ) {
            let (urgency, limit) = if is_planned { (Planned, 600) } else { (Trouble, 60) };
            let all = [(1, urgency, 10..10 + length), (2, Consequence, 12..9 + length)];
            let sent = alerts(|host, second| {
                let delay = delays[HOSTS.iter().position(|it| *it == host)?];
                Some((during(second.saturating_sub(delay), &all), true))
            });
            let facts: Vec<_> = sent.into_iter().map(|it| it.2.first().copied()).collect();
            prop_assert_eq!(facts, if length > limit { vec![Some(1), None] } else { Vec::new() });
        }
    }

    #[test]
    fn the_all_clear_waits_for_a_service_that_is_starting_but_not_forever() {
        let mut voice = Voice::new(Duration::from_mins(1));
        let mut reported = Reported { opened_by: Some("a".to_owned()), ..Reported::default() };
        let up = Sighting { is_complete: true, ..Sighting::default() };
        let starting = Sighting { awaits_takeover: true, ..up.clone() };
        voice.observe(&starting, Duration::ZERO, &mut reported);
        voice.observe(&starting, Duration::from_mins(1), &mut reported);
        assert!(voice.is_due(&up, &reported, "a"));
        assert!(!voice.is_due(&starting, &reported, "a"));
        voice.observe(&starting, Duration::from_mins(1), &mut reported);
        assert!(voice.is_due(&starting, &reported, "a"));
    }

    #[test]
    fn a_takeover_is_told_at_once_with_its_cause_and_never_again() {
        let all = [(1, Trouble, 10..200), (2, Event, 22..u64::MAX), (3, Event, 0..u64::MAX)];
        let sent = alerts(|host, at| {
            (host != "c" || !(10..200).contains(&at)).then(|| (during(at, &all), true))
        });
        assert_eq!(sent, [(22, "a", vec![1, 2, 3]), (205, "a", vec![2, 3])]);
    }

    #[test]
    fn trouble_that_comes_and_goes_counts_as_lasting_and_a_later_return_is_news() {
        let is_there = |at: u64| at < 300 && at % 20 < 17 || (500..600).contains(&at);
        let sent =
            alerts(|_, at| Some((Vec::from_iter(is_there(at).then_some((1, Trouble))), true)));
        assert_eq!(sent.iter().map(|it| it.2.len()).collect::<Vec<_>>(), [1, 0, 1, 0]);
    }

    #[test]
    fn hosts_that_see_different_things_do_not_contradict_each_other() {
        let sent = alerts(|host, at| {
            let fact = HOSTS[..2].iter().position(|it| *it == host).filter(|_| at < 900);
            Some((Vec::from_iter(fact.map(|it| (u64::try_from(it).unwrap(), Trouble))), true))
        });
        assert_eq!(sent, [(61, "a", vec![0]), (61, "b", vec![1]), (905, "b", vec![])]);
    }

    #[test]
    fn a_host_without_a_majority_speaks_for_itself_and_one_all_clear_ends_it() {
        let sent = alerts(|host, at| match (host, (10..300).contains(&at)) {
            (_, false) => Some((Vec::new(), true)),
            ("c", true) => Some((vec![(2, Trouble)], false)),
            (_, true) => Some((vec![(1, Trouble)], true)),
        });
        assert_eq!(sent, [(70, "a", vec![1]), (70, "c", vec![2]), (305, "a", vec![])]);
    }

    #[test]
    fn another_host_goes_on_if_the_one_that_spoke_fails() {
        let all = [(1, Trouble, 10..150), (2, Trouble, 100..400)];
        let sent = alerts(|host, at| {
            (host != "a" || !(100..400).contains(&at)).then(|| (during(at, &all), true))
        });
        assert_eq!(sent, [(70, "a", vec![1]), (160, "b", vec![2]), (405, "b", vec![])]);
    }
}
