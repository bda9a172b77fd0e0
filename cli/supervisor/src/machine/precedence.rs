//! Decides when a standby may ask for a service that no host runs.
//!
//! The last writer goes first while it has unsent changes, then the host that the admin has chosen, and then the older
//! tickets, of which those of hosts in trouble or with differing settings come last. Each of them only has a head start,
//! so none can keep the service down for ever. The exception is a writer that was paused or whose last cut is
//! stale: only the admin can give up that many changes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pickbox_raft_core::ids::Index;
use pickbox_types::services::{ServiceOrder, ServiceRecord, Turn, TurnEnd};

use super::{Assignment, MemberReading, Time};

/// How long the standbys wait for a writer that may have unsent changes.
pub const WRITER_PATIENCE: Duration = Duration::from_secs(90);
/// A writer that was alive after its turn counts as dead after so long a silence.
const SILENCE: Duration = Duration::from_secs(10);
/// Of the time between two looks, only so much counts as that silence. A standby without a majority cannot look.
const WATCHED_MAX: Duration = Duration::from_secs(1);
/// The head start of the destination of a move.
const MOVE_HEAD_START: Duration = Duration::from_secs(20);
/// The head start of the last writer if it did not leave by itself, and of all hosts over one that is in trouble or
/// whose settings differ.
const PREFERENCE: Duration = Duration::from_secs(3);
/// The head start of each older ticket. Its standby may be dead.
const HEAD_START: Duration = Duration::from_millis(400);

/// What a standby sees of a service that no host runs.
#[derive(Debug)]
pub(super) struct Sight<'a> {
    pub(super) assignment: &'a Assignment,
    pub(super) now: Time,
    pub(super) record: &'a ServiceRecord,
    pub(super) members: &'a [MemberReading],
    pub(super) tickets: &'a Tickets,
}

/// The other hosts that have tickets.
#[derive(Debug, Default)]
pub(super) struct Tickets {
    /// Each with the token of its newest ticket.
    pub(super) all: BTreeMap<String, Index>,
    /// Those that have waited longer than this host.
    pub(super) older: BTreeSet<String>,
    /// The hosts whose settings differ from those that count, this one included.
    pub(super) differing: BTreeSet<String>,
}

/// What a standby does about a service that no host runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// It waits for the changes of this node.
    AwaitWriter(String),
    /// The same without a limit, unless the admin starts the service.
    AwaitAdmin(String),
    /// Other hosts have a head start.
    Defer,
    Take,
}

/// The time between two turns, as one standby has watched it.
#[derive(Debug)]
pub(super) struct Vacancy {
    /// The token of the turn before it.
    after: Option<Index>,
    order: ServiceOrder,
    since: Time,
    /// For how long the last writer was seen to be silent; `None` unless it was alive after its turn.
    writer_silence: Option<Duration>,
    /// When it was last looked for.
    looked_at: Time,
    /// Since when neither that writer nor a lock has been in the way.
    free_since: Option<Time>,
    /// Whether the wait for that writer has run out.
    has_given_up: bool,
}

impl Vacancy {
    pub(super) fn new(record: &ServiceRecord, now: Time) -> Self {
        let last = record.turns.last();
        let has_released = last.is_some_and(|turn| turn.end != Some(TurnEnd::Lost));
        Self {
            after: last.map(|turn| turn.token),
            order: record.order.clone(),
            since: now,
            writer_silence: has_released.then_some(Duration::ZERO),
            looked_at: now,
            free_since: Some(now),
            has_given_up: false,
        }
    }

    /// Whether the record has no newer turn or order.
    pub(super) fn lasts(&self, record: &ServiceRecord) -> bool {
        self.after == record.turns.last().map(|turn| turn.token) && self.order == record.order
    }

    /// Somebody holds the lock. The head starts begin again, but the wait for the writer does not.
    pub(super) fn interrupt(&mut self) {
        self.free_since = None;
    }

    pub(super) fn has_given_up(&self) -> bool {
        self.has_given_up
    }

    pub(super) fn judge(&mut self, sight: &Sight<'_>) -> Verdict {
        self.has_given_up = false;
        if let Some(turn) = sight.record.unsent() {
            let is_own = turn.node == sight.assignment.node;
            if is_own && !sight.record.is_failing() {
                let delay = if sight.keeps_losing() { PREFERENCE } else { Duration::ZERO };
                return if sight.now < self.since + delay { Verdict::Defer } else { Verdict::Take };
            }
            if !is_own && sight.record.awaited_turn().is_some() {
                self.free_since = None;
                return Verdict::AwaitAdmin(turn.node.clone());
            }
            if self.may_yet_send(turn, sight) {
                if sight.now < self.since + WRITER_PATIENCE {
                    self.free_since = None;
                    return Verdict::AwaitWriter(turn.node.clone());
                }
                self.has_given_up = !is_own;
            }
        }
        let free_since = *self.free_since.get_or_insert(sight.now);
        if sight.now < self.earliest(sight, free_since) { Verdict::Defer } else { Verdict::Take }
    }

    fn may_yet_send(&mut self, turn: &Turn, sight: &Sight<'_>) -> bool {
        let passed = sight.now.saturating_sub(std::mem::replace(&mut self.looked_at, sight.now));
        self.writer_silence = self.writer_silence.map(|time| time + passed.min(WATCHED_MAX));
        if sight.is_alive(&turn.node) || sight.has_come_back(turn) {
            self.writer_silence = Some(Duration::ZERO);
        } else if sight.has_stood_by_since(turn) {
            // It was alive after its turn, although not at this standby's first look: its daemon may be restarting.
            self.writer_silence.get_or_insert(Duration::ZERO);
        }
        let is_alive = self.writer_silence.is_some_and(|time| time < SILENCE);
        let is_member = sight.members.iter().any(|it| it.node == turn.node);
        is_member && (is_alive || !sight.majority_went_on(&turn.node))
    }

    /// The end of the other hosts' head starts.
    fn earliest(&self, sight: &Sight<'_>, mut from: Time) -> Time {
        let Sight { assignment: Assignment { node: me, .. }, record, tickets, .. } = *sight;
        if let ServiceOrder::Move { to, .. } = &record.order {
            if to == me {
                return from;
            } else if sight.is_alive(to) {
                from = from.max(self.since + MOVE_HEAD_START);
            }
        }
        if let Some(node) = sight.returning_writer() {
            if node == me {
                return from;
            } else if tickets.all.contains_key(node) && sight.is_alive(node) {
                from += PREFERENCE;
            }
        }
        let is_fit = |node: &String| record.trouble_on(node).is_none();
        let is_equal = |node: &String| !tickets.differing.contains(node);
        if !is_fit(me) && tickets.all.keys().any(is_fit) {
            from += PREFERENCE;
        }
        let is_better = |node: &String| is_equal(node) && is_fit(node) && sight.is_alive(node);
        if !is_equal(me) && tickets.all.keys().any(is_better) {
            from += PREFERENCE;
        }
        let ahead = u32::try_from(tickets.older.len()).unwrap_or(u32::MAX);
        from + HEAD_START.saturating_mul(ahead)
    }
}

impl Sight<'_> {
    /// A dead writer has been silent for nearly the time of its lock. A busy one answers late, but more often.
    fn is_alive(&self, node: &str) -> bool {
        let member = self.members.iter().find(|it| it.node == node);
        member.and_then(|it| it.silent_for).is_some_and(|time| time < self.assignment.ttl * 7 / 10)
    }

    /// Whether the host of a turn has taken a ticket since.
    fn has_stood_by_since(&self, turn: &Turn) -> bool {
        self.tickets.all.get(&turn.node).is_some_and(|ticket| *ticket > turn.token)
    }

    /// The same, and it is still connected. Its answers share a link with its contents, so the log can show sooner that
    /// it lives.
    fn has_come_back(&self, turn: &Turn) -> bool {
        self.has_stood_by_since(turn)
            && self.members.iter().any(|it| it.node == turn.node && it.silent_for.is_some())
    }

    /// Whether the writer could have reached a majority all the time since it fell silent. If not, as after a start of
    /// all hosts, its silence does not show that it has failed.
    ///
    /// A witness is not among the members here. It is often at another site, and outlasts a power cut of both servers.
    /// If it counted, the server that boots first would give up the changes of the other.
    fn majority_went_on(&self, writer: &str) -> bool {
        let voters = || self.members.iter().filter(|it| it.is_voter);
        let stayed = |it: &&MemberReading| {
            it.node == writer
                || it.silent_for.is_some() && !self.record.restarted.contains(&it.node)
        };
        self.record.restarted.is_empty() || 2 * voters().filter(stayed).count() > voters().count()
    }

    /// The last writer, unless it has failed or has left by itself.
    fn returning_writer(&self) -> Option<&String> {
        let turn = self.record.turns.last()?;
        let is_blameless = matches!(turn.end?, TurnEnd::Moved | TurnEnd::Stopped | TurnEnd::Lost);
        (is_blameless && !self.keeps_losing() && !self.record.is_failing()).then_some(&turn.node)
    }

    /// Whether the last writer has lost its lock twice in a row. Another host may do better.
    fn keeps_losing(&self) -> bool {
        matches!(self.record.turns.as_slice(), [.., one, next]
            if one.node == next.node && [one.end, next.end] == [Some(TurnEnd::Lost); 2])
    }
}

#[cfg(test)]
mod tests {
    use pickbox_types::cuts::CutMode;
    use pickbox_types::name::RelPath;
    use pickbox_types::services::{HostCondition, HostTrouble};
    use proptest::prelude::*;
    use proptest::sample::subsequence;

    use super::*;

    /// The second at which a node takes the service after `a` has lost its lock, and whether it gave up waiting.
    fn takeover(me: &str, restarted: &[&str], dies_at: u64, sent_at: u64) -> (u64, bool) {
        let (ttl, path) = (Duration::from_secs(10), RelPath::root());
        let assignment = &Assignment {
            node: me.into(),
            path,
            ttl,
            name: None,
            stop_timeout: ttl,
            setup: HostCondition::default(),
        };
        let mut record = ServiceRecord {
            turns: vec![Turn { node: "a".into(), end: Some(TurnEnd::Lost), ..Turn::default() }],
            restarted: restarted.iter().map(ToString::to_string).collect(),
            ..ServiceRecord::default()
        };
        let mut vacancy = Vacancy::new(&record, Time::ZERO);
        let second = (0..1_000).find(|&second| {
            record.turns[0].is_sent = second >= sent_at;
            let members = &["a", "b", "c"].map(|node| MemberReading {
                node: node.into(),
                is_voter: true,
                silent_for: Some(if node == "a" && second >= dies_at { ttl } else { Time::ZERO }),
            });
            let (now, tickets) = (Time::from_secs(second), &Tickets::default());
            vacancy.interrupt();
            vacancy.judge(&Sight { assignment, now, record: &record, members, tickets })
                == Verdict::Take
        });
        (second.unwrap(), vacancy.has_given_up())
    }

    #[test]
    fn a_writer_that_has_stood_by_since_its_turn_is_awaited_although_it_is_away_at_the_first_look()
    {
        let (ttl, end, token) = (Duration::from_secs(10), Some(TurnEnd::Lost), Index::new(5));
        let assignment = &Assignment {
            node: "b".into(),
            path: RelPath::root(),
            ttl,
            name: None,
            stop_timeout: ttl,
            setup: HostCondition::default(),
        };
        let turns = vec![Turn { node: "a".into(), end, token, ..Turn::default() }];
        let record = &ServiceRecord { turns, ..ServiceRecord::default() };
        let members = &["a", "b", "c"].map(|node| MemberReading {
            node: node.into(),
            is_voter: true,
            silent_for: (node != "a").then_some(Time::ZERO),
        });
        let taken_at = |ticket| {
            let all = BTreeMap::from([("a".to_owned(), Index::new(ticket))]);
            let tickets = &Tickets { all, ..Tickets::default() };
            let mut vacancy = Vacancy::new(record, Time::ZERO);
            (0..100).map(Time::from_secs).find(|&now| {
                vacancy.judge(&Sight { assignment, now, record, members, tickets }) == Verdict::Take
            })
        };
        assert_eq!([4, 6].map(taken_at), [Some(Time::ZERO), Some(SILENCE)]);
    }

    #[test]
    fn only_its_writer_or_the_admin_starts_a_service_whose_writer_has_barred_a_takeover() {
        let (ttl, end) = (Duration::from_secs(10), Some(TurnEnd::Lost));
        let verdict = |me: &str, trouble, cuts, is_sent| {
            let (node, path) = (me.to_owned(), RelPath::root());
            let assignment = &Assignment {
                node,
                path,
                ttl,
                name: None,
                stop_timeout: ttl,
                setup: HostCondition::default(),
            };
            let record = &ServiceRecord {
                turns: vec![Turn { node: "a".into(), end, cuts, is_sent, ..Turn::default() }],
                hosts: [("a".to_owned(), trouble)].into(),
                ..ServiceRecord::default()
            };
            let (now, tickets) = (10 * WRITER_PATIENCE, &Tickets::default());
            Vacancy::new(record, Time::ZERO).judge(&Sight {
                assignment,
                now,
                record,
                members: &[],
                tickets,
            })
        };
        let bar = Some(HostTrouble::LeftBehind);
        for cuts in [CutMode::On, CutMode::Off, CutMode::Failed] {
            assert_eq!(verdict("b", bar, cuts, false), Verdict::AwaitAdmin("a".into()));
            assert_eq!(verdict("a", bar, cuts, false), Verdict::Take);
            assert_eq!(verdict("b", None, cuts, false), Verdict::Take);
            assert_eq!(verdict("b", bar, cuts, true), Verdict::Take);
        }
    }

    #[test]
    fn a_standby_whose_settings_differ_waits_only_for_a_better_one() {
        let ttl = Duration::from_secs(10);
        let assignment = &Assignment {
            node: "b".into(),
            path: RelPath::root(),
            ttl,
            name: None,
            stop_timeout: ttl,
            setup: HostCondition::default(),
        };
        let wait = |differing: &[&str], trouble, silent_for| {
            let hosts = [("c".to_owned(), trouble)].into();
            let record = &ServiceRecord { hosts, ..ServiceRecord::default() };
            let members = &[MemberReading { node: "c".into(), is_voter: true, silent_for }];
            let tickets = &Tickets {
                all: [("c".to_owned(), Index::new(9))].into(),
                differing: differing.iter().map(ToString::to_string).collect(),
                ..Tickets::default()
            };
            let sight = Sight { assignment, now: Time::ZERO, record, members, tickets };
            Vacancy::new(record, Time::ZERO).earliest(&sight, Time::ZERO)
        };
        let alive = Some(Time::ZERO);
        assert_eq!(wait(&["b"], None, alive), PREFERENCE);
        let others = [
            wait(&["c"], None, alive),
            wait(&["b", "c"], None, alive),
            wait(&["b"], Some(HostTrouble::FailedToStart), alive),
            wait(&["b"], None, None),
        ];
        assert_eq!(others, [Time::ZERO; 4]);
    }

    proptest! {
        /// After an outage of the network, the standbys may reconnect before the writer does.
        #[test]
        fn time_without_a_look_is_no_silence_of_the_writer(outage in 0..70_u64) {
            let (ttl, path) = (Duration::from_secs(10), RelPath::root());
            let assignment =
                &Assignment { node: "b".into(), path, ttl, name: None, stop_timeout: ttl, setup: HostCondition::default() };
            let turn = Turn { node: "a".into(), end: Some(TurnEnd::Released), ..Turn::default() };
            let record = &ServiceRecord { turns: vec![turn], ..ServiceRecord::default() };
            let members = &[MemberReading { node: "a".into(), is_voter: true, silent_for: None }];
            let (mut vacancy, tickets) = (Vacancy::new(record, Time::ZERO), &Tickets::default());
            let looks = (1..100).find(|look| {
                let now = Time::from_secs(outage + look);
                vacancy.judge(&Sight { assignment, now, record, members, tickets }) == Verdict::Take
            });
            prop_assert_eq!(looks, Some(10));
        }

        #[test]
        fn standbys_wait_only_while_the_writer_may_yet_send(
            restarted in subsequence(&["a", "b", "c"], 0..=3),
            dies_at in prop_oneof![Just(0), 0..200_u64],
            sent_at in 0..200_u64,
        ) {
            let hope = match dies_at {
                _ if restarted.ends_with(&["b", "c"]) => sent_at,
                0 => 0,
                _ => sent_at.min(dies_at + 9),
            };
            prop_assert_eq!(takeover("b", &restarted, dies_at, sent_at), (hope.min(90), hope > 90));
            prop_assert_eq!(takeover("a", &restarted, u64::MAX, sent_at), (0, false));
        }
    }
}
