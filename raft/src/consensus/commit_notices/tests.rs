use std::sync::Arc;

use pickbox_raft_core::ids::{Incarnation, Index, LogPosition, ReadId, Serial, Term};
use pickbox_raft_core::log::{Payload, Proposal};
use proptest::prelude::*;

use super::*;
use crate::cluster_tests::rig::open_node;
use crate::{Start, clock};

const LEADER: u64 = 1;
const PEERS: [u64; 2] = [2, 3];

fn proposal(origin: u64, data: Vec<u8>) -> Content {
    Content::Proposal(Proposal {
        origin: NodeId::new(origin),
        incarnation: Incarnation::new(1),
        serial: Serial::new(1),
        holders: None,
        payload: Payload::Data(data),
    })
}

/// The output of a leader with two followers, and what they hear of it.
struct Leader {
    notices: CommitNotices,
    now: Instant,
    last: Index,
    commit: Index,
    /// The highest commit index that was sent to each peer.
    told: BTreeMap<u64, Index>,
    notice_count: u32,
}

impl Leader {
    fn new() -> Self {
        Self {
            notices: CommitNotices::default(),
            now: clock::now(),
            last: Index::ZERO,
            commit: Index::ZERO,
            told: PEERS.map(|peer| (peer, Index::ZERO)).into(),
            notice_count: 0,
        }
    }

    /// Sifts the output together with this message to each peer.
    fn send(&mut self, mut output: Output, body: Option<&Body>) {
        let (from, term) = (NodeId::new(LEADER), Term::new(1));
        for (to, body) in PEERS.into_iter().filter_map(|peer| Some((peer, body?.clone()))) {
            output.messages.push(Message { from, to: NodeId::new(to), term, body });
        }
        for message in self.notices.sift(&mut output, self.now) {
            self.notice_count += u32::from(matches!(message.body, Body::Commit { .. }));
            if let Body::Commit { commit } | Body::Append { commit, .. } = message.body {
                self.told.insert(message.to.get(), commit);
            }
        }
    }

    fn write(&mut self, origin: u64) {
        self.append_and_commit(proposal(origin, Vec::new()));
    }

    fn append_and_commit(&mut self, content: Content) {
        // Each turn of the thread also has output without entries.
        self.send(Output::default(), None);
        self.last = self.last.next();
        let entry = Entry { index: self.last, term: Term::new(1), content };
        let (entries, previous) = (vec![Arc::new(entry)], LogPosition::default());
        let log_ops = vec![LogOp::Append(entries.clone())];
        let append = Body::Append { previous, commit: self.commit, entries: entries.clone() };
        self.send(Output { log_ops, ..Output::default() }, Some(&append));
        self.commit = self.last;
        let notice = Body::Commit { commit: self.commit };
        self.send(Output { committed: entries, ..Output::default() }, Some(&notice));
    }

    /// Time passes; the thread wakes only at its deadline.
    fn wait(&mut self, time: Duration) {
        let end = self.now + time;
        if let Some(due) = self.notices.deadline().filter(|due| *due <= end) {
            self.now = due;
            self.send(Output::default(), None);
        }
        self.now = end;
    }

    fn uninformed(&self) -> Vec<u64> {
        self.told.iter().filter(|(_, told)| **told < self.commit).map(|(peer, _)| *peer).collect()
    }

    fn after_writes(count: u32, origin: u64, gap: Duration) -> Self {
        let mut leader = Self::new();
        for _ in 0..count {
            leader.wait(gap);
            leader.write(origin);
        }
        leader
    }
}

/// The first write follows no commit, so it is not part of the streak.
#[test]
fn a_client_without_pauses_costs_no_notices_but_those_to_its_node() {
    let free = 2 * (FREE_PROPOSALS + 1);
    assert_eq!(Leader::after_writes(100, LEADER, PROMPT).notice_count, free);
    assert_eq!(Leader::after_writes(100, 2, PROMPT).notice_count, 100 + free / 2);
}

#[test]
fn a_writer_that_waits_for_other_nodes_is_never_delayed() {
    let leader = Leader::after_writes(100, LEADER, PROMPT + Duration::from_micros(1));
    assert_eq!((leader.notice_count, leader.uninformed()), (200, Vec::new()));
}

#[test]
fn a_pause_or_another_origin_ends_the_streak() {
    for (pause, origin, uninformed) in
        [(GAP_MAX, LEADER, &PEERS[..]), (2 * GAP_MAX, LEADER, &[]), (Duration::ZERO, 2, &[])]
    {
        let mut leader = Leader::after_writes(100, LEADER, PROMPT);
        leader.wait(pause);
        leader.write(origin);
        leader.write(LEADER);
        assert_eq!(leader.uninformed(), uninformed, "{pause:?}, {origin}");
    }
}

#[test]
fn no_other_message_overtakes_a_notice() {
    let mut leader = Leader::after_writes(100, LEADER, PROMPT);
    assert_eq!(leader.uninformed(), PEERS);
    let answer = Body::ReadIndexReply { id: ReadId::new(1), index: Some(leader.commit) };
    leader.send(Output::default(), Some(&answer));
    assert_eq!((leader.uninformed(), leader.notices.deadline()), (Vec::new(), None));
}

#[test]
fn the_commit_of_an_entry_of_raft_itself_is_told_at_once() {
    let mut leader = Leader::after_writes(100, LEADER, PROMPT);
    leader.append_and_commit(Content::Noop);
    assert!(leader.uninformed().is_empty());
}

#[test]
fn a_notice_goes_before_a_large_append() {
    let mut leader = Leader::after_writes(100, LEADER, PROMPT);
    let before = leader.notice_count;
    leader.append_and_commit(proposal(LEADER, vec![0; 32 * 1024]));
    assert_eq!(leader.notice_count - before, 2);
}

/// A follower that lags gets one notice for each of its acknowledgements, with no append between them.
#[test]
fn a_newer_notice_is_due_when_the_first_was() {
    let mut leader = Leader::after_writes(100, LEADER, PROMPT);
    let due = leader.notices.deadline();
    leader.wait(HOLD / 2);
    leader.send(Output::default(), Some(&Body::Commit { commit: leader.commit }));
    assert_eq!(leader.notices.deadline(), due);
}

#[test]
fn the_consensus_thread_wakes_for_a_held_notice() {
    let home = tempfile::tempdir().unwrap();
    let (parts, _) = open_node(&home.path().join("n1"), "n1", Start::Bootstrap, 0);
    let mut consensus = parts.consensus;
    // Until it leads and has nothing to do. Its log writer does not run, so nothing follows.
    while consensus.timeout() <= Some(HOLD) {
        consensus.turn().unwrap();
    }
    consensus.notices = Leader::after_writes(100, LEADER, Duration::ZERO).notices;
    assert!(consensus.timeout().is_some_and(|timeout| timeout <= HOLD));
}

proptest! {
    #[test]
    fn the_origin_hears_of_a_commit_at_once_and_all_others_soon(
        streaks in prop::collection::vec(
            (1..=3_u64, prop::collection::vec(prop_oneof![9 => 0..600_u64, 1 => 0..5_000_u64], 1..60)),
            1..5,
        ),
    ) {
        let mut leader = Leader::new();
        for (origin, pauses_us) in streaks {
            for pause in pauses_us.into_iter().map(Duration::from_micros) {
                leader.write(origin);
                let uninformed = leader.uninformed();
                prop_assert!(!uninformed.contains(&origin));
                prop_assert!(leader.told.values().all(|told| told.next() >= leader.commit));
                leader.wait(pause);
                prop_assert_eq!(leader.uninformed(), if pause < HOLD { uninformed } else { Vec::new() });
            }
        }
    }
}
