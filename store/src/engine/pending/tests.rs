//! Tests of the records and their explanations, without an engine.

use pickbox_fs::Folder;
use pickbox_types::content_id::ContentId;
use proptest::prelude::*;
use rustix::io::Errno;

use super::explanation::{
    Circumstances, Explanation, FlushRule, HealthRule, NextStep, Obstacle, TransferState,
};
use super::repeats::{REPEATS_MAX, REST_MS};
use super::*;
use crate::engine::gates::{Gates, Halt};

const ONE: LocalId = LocalId::new(11);
const TWO: LocalId = LocalId::new(12);
const LOOK: Look = Look::until(2_000);

fn some_stat() -> Stat {
    Folder::open(&std::env::temp_dir()).unwrap().root().stat_self().unwrap()
}

fn holders() -> Holders {
    Holders { content: ContentId::of(b"large"), nodes: BTreeSet::new() }
}

fn set_ms(pending: &mut Pending, now_ms: u64) {
    pending.end_pass();
    pending.set_time(now_ms * 1_000);
}

#[test]
fn an_edit_has_one_reason_at_each_step() {
    let mut pending = Pending::default();
    pending.await_look(ONE, LOOK);
    assert_eq!(pending.reason(ONE), Some(Wait::Look { at_ms: 2_000 }));
    pending.compare(ONE);
    pending.begin_offer(ONE, Ticket(1), some_stat());
    assert_eq!(pending.reason(ONE), Some(Wait::Offered));
    pending.offer_is_held(ONE, holders());
    pending.queue(ONE);
    assert_eq!(pending.reason(ONE), Some(Wait::Queued(None)));
    pending.block(ONE, Blocker::Rules);
    assert_eq!(pending.reason(ONE), Some(Wait::Queued(Some(Blocker::Rules))));
    pending.send(ONE);
    assert_eq!((pending.reason(ONE), pending.active_count()), (Some(Wait::InFlight), 1));
    pending.land(ONE);
    assert_eq!(pending.end_offer(ONE), Some(Ticket(1)));
    assert_eq!((pending.reason(ONE), pending.active_count()), (None, 0));
}

#[test]
fn only_an_outcome_ends_a_flight() {
    let mut pending = Pending::default();
    pending.send(ONE);
    pending.queue(ONE);
    pending.hold(ONE, 1);
    pending.refuse(ONE);
    pending.forget(ONE);
    assert_eq!(pending.reason(ONE), Some(Wait::InFlight));
}

#[test]
fn a_blocked_row_lets_the_others_go_first() {
    let mut pending = Pending::default();
    pending.queue(ONE);
    pending.queue(TWO);
    pending.queue(ONE);
    assert_eq!(pending.queued().collect::<Vec<_>>(), [ONE, TWO]);
    pending.block(ONE, Blocker::Content);
    assert_eq!(pending.queued().collect::<Vec<_>>(), [TWO, ONE]);
    assert!(pending.wants_draft());
    pending.send(TWO);
    assert!(!pending.wants_draft(), "only the content worker can release the other one");
}

#[test]
fn a_later_hold_takes_passed_deletions_but_not_approved_ones() {
    let mut pending = Pending::default();
    pending.check_deletion(ONE);
    pending.pass_deletions(&BTreeSet::new());
    pending.hold(TWO, 1);
    pending.approve_deletion(TWO);
    assert_eq!(pending.recall_passed(), [ONE]);
    assert_eq!(pending.holds().count(), 0);
}

#[test]
fn a_passed_deletion_is_not_checked_again_after_a_failed_proposal() {
    let mut pending = Pending::default();
    pending.check_deletion(ONE);
    pending.pass_deletions(&BTreeSet::new());
    pending.send(ONE);
    pending.land(ONE);
    pending.check_deletion(ONE);
    assert_eq!(pending.reason(ONE), Some(Wait::Queued(None)));
}

/// A flush passes rows that depend on a hold, so that reason must end with the hold and not with the next draft.
#[test]
fn no_row_depends_on_a_hold_that_is_decided() {
    let mut pending = Pending::default();
    pending.hold(ONE, 1);
    pending.queue(TWO);
    pending.block(TWO, Blocker::HeldDeletion);
    assert_eq!(pending.reason(TWO), Some(Wait::Queued(Some(Blocker::HeldDeletion))));
    pending.approve_deletion(ONE);
    assert_eq!(pending.reason(TWO), Some(Wait::Queued(None)));
}

#[test]
fn work_that_ends_and_starts_again_in_one_turn_keeps_its_age() {
    let mut pending = Pending::default();
    pending.await_look(ONE, LOOK);
    set_ms(&mut pending, 5_000);
    pending.compare(ONE);
    pending.await_look(ONE, LOOK);
    assert_eq!(pending.since_ms(ONE), Some(0));
    pending.compare(ONE);
    set_ms(&mut pending, 6_000);
    pending.await_look(ONE, LOOK);
    assert_eq!(pending.since_ms(ONE), Some(6_000));
}

#[test]
fn the_wait_for_a_person_does_not_count_as_a_stall() {
    let mut pending = Pending::default();
    pending.hold(ONE, 1);
    set_ms(&mut pending, 60_000);
    pending.approve_deletion(ONE);
    assert_eq!(pending.since_ms(ONE), Some(60_000));
}

#[test]
fn transfers_that_never_lead_to_a_commit_are_no_progress() {
    let mut pending = Pending::default();
    for round in 1..=3 {
        pending.begin_offer(ONE, Ticket(round), some_stat());
        set_ms(&mut pending, round * 1_000);
        pending.offer_is_held(ONE, holders());
    }
    assert_eq!(pending.since_ms(ONE), Some(1_000));
}

#[test]
fn a_change_that_repeats_rests_until_it_makes_progress() {
    let mut pending = Pending::default();
    pending.queue(ONE);
    for _ in 0..REPEATS_MAX {
        assert_eq!(pending.rests_until_ms(ONE), None);
        pending.committed(ONE, Headway::None);
    }
    assert_eq!(pending.rests_until_ms(ONE), Some(REST_MS));
    set_ms(&mut pending, REST_MS);
    assert_eq!(pending.rests_until_ms(ONE), None);
    pending.committed(ONE, Headway::None);
    assert_eq!(pending.rests_until_ms(ONE), Some(2 * REST_MS));
    pending.committed(ONE, Headway::Made);
    assert_eq!(pending.rests_until_ms(ONE), None);
}

/// The number of transitions that [`transition`] knows.
const TRANSITIONS: u8 = 25;

fn transition(pending: &mut Pending, (kind, id): (u8, LocalId), step: u64, stat: Stat) {
    match kind {
        0 => pending.compare(id),
        1 => pending.refuse(id),
        2 => pending.await_operator(id),
        3 => pending.withdraw(id),
        4 => pending.forget(id),
        5 => pending.queue(id),
        6 => pending.unqueue(id),
        7 => pending.block(id, Blocker::Content),
        8 => pending.note_blocker(id, Blocker::LargeFile(None)),
        9 => drop(pending.send(id)),
        10 => pending.land(id),
        11 => pending.check_deletion(id),
        12 => pending.pass_deletions(&BTreeSet::new()),
        13 => drop(pending.recall_passed()),
        14 => pending.hold(id, u32::from(step.is_multiple_of(2))),
        15 => pending.approve_deletion(id),
        16 => pending.forget_deletion(id),
        17 => pending.await_look(id, LOOK),
        18 => pending.mark_missing(id, step),
        19 => pending.begin_offer(id, Ticket(step), stat),
        20 => pending.offer_is_held(id, holders()),
        21 => drop(pending.end_offer(id)),
        22 => pending.keep_quarantined(id, Quarantined::Writer),
        23 => pending.expose(id),
        _ => set_ms(pending, step),
    }
}

proptest! {
    #[test]
    fn any_transitions_keep_the_indexes_and_can_be_undone(
        steps in prop::collection::vec((0..TRANSITIONS, (10..14_u64).prop_map(LocalId::new)), 0..80)
    ) {
        let (mut pending, stat) = (Pending::default(), some_stat());
        for (step, what) in (0..).zip(steps) {
            transition(&mut pending, what, step, stat);
            prop_assert_eq!(pending.check(), Ok(()));
        }
        for id in (10..14).map(LocalId::new) {
            pending.land(id);
            pending.end_offer(id);
            pending.forget(id);
        }
        pending.end_pass();
        prop_assert_eq!((pending.ids().count(), pending.active_count()), (0, 0));
        prop_assert!((10..14).all(|id| pending.since_ms(LocalId::new(id)).is_none()));
    }
}

/// A node on which only these halts hold.
struct Halted(&'static [Halt]);

impl Circumstances for Halted {
    fn is_ignore_file(&self, _: LocalId) -> bool {
        false
    }

    fn now_ms(&self) -> u64 {
        0
    }

    fn halts(&self) -> Gates {
        Gates::new(|halt| self.0.contains(&halt))
    }

    fn reason_of(&self, _: LocalId) -> Option<Wait> {
        None
    }

    fn name_of_hold(&self, number: u32) -> String {
        format!("node1-{number}")
    }

    fn is_decided(&self, _: u32) -> bool {
        false
    }

    fn is_overwrite(&self, _: LocalId) -> bool {
        false
    }

    fn obstacle(&self, _: LocalId) -> Option<Obstacle> {
        None
    }

    fn outgoing(&self, _: LocalId) -> TransferState {
        TransferState { text: "on its way".to_owned(), is_moving: true }
    }

    fn incoming_content(&self, _: ContentId) -> TransferState {
        self.outgoing(ONE)
    }

    fn has_moving_transfers(&self) -> bool {
        true
    }
}

#[test]
fn a_halt_is_the_reason_of_the_work_that_it_stops() {
    let paused = Halted(&[Halt::Paused]);
    let words = "is waiting because the host is paused: run `pickbox resume`";
    for wait in [Wait::Weighing, Wait::Queued(None), Wait::Queued(Some(Blocker::Rules))] {
        let why = Explanation::of_row(ONE, wait, &paused);
        assert_eq!((why.words().as_str(), why.flush), (words, FlushRule::Waits));
    }
    assert_eq!(Explanation::of_file(None, &paused).words(), words);
    let sent = Explanation::of_row(ONE, Wait::InFlight, &paused);
    assert!(matches!(sent.next, NextStep::Within(_)), "a pause does not stop a commit");
}

#[test]
fn work_without_progress_is_an_alarm_with_an_action() {
    let repeats = Wait::Queued(Some(Blocker::Repeats { until_ms: 9 }));
    for wait in [repeats, Wait::Quarantined(Quarantined::Failed(Errno::IO))] {
        let why = Explanation::of_row(ONE, wait, &Halted(&[]));
        assert!(why.health == HealthRule::Alarm && matches!(why.next, NextStep::Action(_)));
    }
}
