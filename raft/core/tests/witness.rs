//! Two servers and a witness: its changes of members, and when a leader turns to it.

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::sync::Arc;

    use pickbox_raft_core::event::{
        Aim, Change, ChangeId, ChangeRefusal, JoinAuthorization, LogOp, RoleName,
    };
    use pickbox_raft_core::ids::{
        Fingerprint, Incarnation, Index, IoSeq, LogPosition, NodeId, Serial,
    };
    use pickbox_raft_core::log::{Payload, Proposal};
    use pickbox_raft_core::members::{JoinToken, Member, MemberRole, Members};
    use pickbox_raft_core::message::{Body, Message};
    use pickbox_raft_core::time::Time;
    use pickbox_raft_core::{Config, Core, CoreEvent, Output, Redundancy, Restored};
    use proptest::prelude::*;

    const FIRST: NodeId = NodeId::new(1);
    const SECOND: NodeId = NodeId::new(2);
    const WITNESS: NodeId = NodeId::new(3).as_witness();
    /// The time between two looks at the clocks.
    const TURN_MS: u64 = 50;

    fn key(number: u64) -> Fingerprint {
        Fingerprint([u8::try_from(number).unwrap(); 32])
    }

    fn members(voters: &[NodeId]) -> Members {
        let member = |id: &NodeId| Member {
            id: *id,
            name: format!("node{}", id.unmarked()),
            address: format!("host:{}", id.unmarked()),
            role: MemberRole::Voter,
            key: Some(key(id.unmarked().get())),
        };
        let members = voters.iter().map(member).collect();
        Members { members, next_id: NodeId::new(5), ..Members::default() }
    }

    fn join(name: u64, key: Fingerprint, warrant: JoinAuthorization) -> Change {
        Change::Join { name: format!("node{name}"), address: format!("host:{name}"), key, warrant }
    }

    /// A token for the node of this name, which admits a witness if `issued_by` is marked.
    fn token(name: u64, issued_by: NodeId) -> JoinToken {
        let name = Some(format!("node{name}"));
        JoinToken { public_key: [7; 32], name, issued_at: 0, expires_at: 10, issued_by }
    }

    /// One change, or a token and the join that uses it.
    fn arbitrary_changes() -> impl Strategy<Value = Vec<Change>> {
        let number = || 1_u64..7;
        let id = || {
            let id = (1_u64..10).prop_map(NodeId::new);
            prop_oneof![id.clone(), id.prop_map(NodeId::as_witness)]
        };
        let warrant =
            prop_oneof![Just(JoinAuthorization::SameUser), Just(JoinAuthorization::Listed)];
        let one = prop_oneof![
            (number(), number(), warrant).prop_map(|(name, of, by)| join(name, key(of), by)),
            id().prop_map(Change::Remove),
            id().prop_map(Change::Promote),
            id().prop_map(Change::Demote),
            (id(), number()).prop_map(|(old, name)| Change::Replace {
                old,
                name: format!("node{name}"),
                address: format!("host:{name}"),
            }),
            number().prop_map(|name| Change::Add {
                name: format!("node{name}"),
                address: format!("host:{name}"),
                aim: Aim::Voter,
            }),
        ];
        let by_token = (number(), number(), id()).prop_map(|(name, of, issued_by)| {
            let join = join(name, key(of), JoinAuthorization::Token([7; 32]));
            vec![Change::IssueToken(token(name, issued_by)), join]
        });
        prop_oneof![2 => one.prop_map(|change| vec![change]), 1 => by_token]
    }

    fn check_change(current: &Members, next: &Members, change: &Change) {
        assert!(next.is_sound() && current.on_the_way_to(next.clone()).is_sound());
        assert!(next.voting_servers().next().is_some(), "somebody can lead");
        assert!(next.members.len() - next.servers().count() <= 1, "one witness at most");
        for new in next.members.iter().filter(|member| current.get(member.id).is_none()) {
            assert_eq!(new.id.unmarked(), current.next_id, "a number is given out once");
            assert!(!new.role.is_voter(), "it catches up first");
            assert!(!new.id.is_witness() || next.voting_servers().count() < 3);
            let is_former =
                |old: &&Member| old.name == new.name || (old.key.is_some() && old.key == new.key);
            for former in current.members.iter().filter(is_former) {
                assert_eq!(former.id.is_witness(), new.id.is_witness(), "a member keeps its kind");
            }
            if let Change::Join { warrant, .. } = change {
                let is_invited = matches!(warrant, JoinAuthorization::Token(key)
                    if current.token(key).is_some_and(JoinToken::is_for_witness));
                assert_eq!(new.id.is_witness(), is_invited, "the token decides the kind");
            }
        }
    }

    proptest! {
        #[test]
        fn any_changes_leave_a_server_that_votes_and_at_most_one_witness(
            steps in proptest::collection::vec((arbitrary_changes(), any::<[bool; 2]>()), 1..30),
        ) {
            let mut current = members(&[FIRST, SECOND, WITNESS]);
            for (changes, [is_connected, catches_up]) in steps {
                for change in changes {
                    if let Ok(changed) = current.changed(&change, Index::ZERO, |_| is_connected) {
                        check_change(&current, &changed.members, &change);
                        current = changed.members;
                    }
                }
                for member in &mut current.members {
                    if catches_up && matches!(member.role, MemberRole::Staging { .. }) {
                        member.role = MemberRole::Voter;
                    }
                }
            }
        }

        /// A server that is left out is excused only in a set of voters that has a witness.
        #[test]
        fn holders_are_the_voting_servers_for_which_no_witness_stands_in(
            sets in [voters(1), voters(0)],
            left_out in voters(0),
        ) {
            let list = Members { outgoing_voters: sets[1].clone(), ..members(&sets[0]) };
            for (holders, voters) in list.holder_sets(&left_out).iter().zip(&sets) {
                prop_assert!(holders.iter().all(|id| voters.contains(id) && !id.is_witness()));
                for server in voters.iter().filter(|id| !id.is_witness()) {
                    let is_excused = voters.contains(&WITNESS) && left_out.contains(server);
                    prop_assert_eq!(holders.contains(server), !is_excused);
                }
            }
        }
    }

    fn voters(least: usize) -> impl Strategy<Value = Vec<NodeId>> {
        proptest::sample::subsequence(vec![FIRST, SECOND, NodeId::new(4), WITNESS], least..=4)
    }

    /// Random changes show that nothing else is admitted. This shows that the witness is.
    #[test]
    fn a_wiped_witness_returns_only_with_a_token_for_a_witness_and_under_a_new_number() {
        let rejoin = |issued_by, warrant| {
            let tokens = vec![token(3, issued_by)];
            let current = Members { tokens, ..members(&[FIRST, SECOND, WITNESS]) };
            current.changed(&join(3, key(3), warrant), Index::ZERO, |_| false)
        };
        let by_token = JoinAuthorization::Token([7; 32]);
        for warrant in [JoinAuthorization::Listed, JoinAuthorization::SameUser, by_token] {
            assert!(matches!(rejoin(FIRST, warrant), Err(ChangeRefusal::Taken(_))));
        }
        let changed = rejoin(FIRST.as_witness(), by_token).unwrap();
        assert_eq!(changed.member.id, NodeId::new(5).as_witness());
        assert!(changed.members.has_removed(WITNESS));
    }

    /// The three cores on a network that takes no time. `FIRST` leads.
    struct Cluster {
        cores: [Core; 3],
        now_ms: u64,
        messages: VecDeque<Message>,
        /// How long the disk of `SECOND` takes, and when each of its syncs ends. The other disks take no time.
        sync_ms: u64,
        syncs: VecDeque<(u64, IoSeq)>,
        witness_writes: u64,
    }

    fn place(id: NodeId) -> usize {
        usize::try_from(id.unmarked().get()).unwrap() - 1
    }

    impl Cluster {
        fn new() -> Self {
            let start = |id| {
                let members = members(&[FIRST, SECOND, WITNESS]);
                let mut restored = Restored::default();
                restored.replay(&LogOp::Reset { at: LogPosition::default(), members }).unwrap();
                Core::new(Config::new(id, id.get()), restored, Index::ZERO, Time::from_micros(0))
            };
            let mut cluster = Self {
                cores: [FIRST, SECOND, WITNESS].map(start),
                now_ms: 0,
                messages: VecDeque::new(),
                sync_ms: 0,
                syncs: VecDeque::new(),
                witness_writes: 0,
            };
            cluster.now_ms = cluster.leader().deadline().as_micros().div_ceil(1_000);
            cluster.step(FIRST, CoreEvent::Tick);
            cluster.deliver(|_| true);
            cluster.pass(500);
            assert_eq!(cluster.leader().redundancy(), Some(Redundancy::Full));
            cluster.witness_writes = 0;
            cluster
        }

        fn leader(&self) -> &Core {
            &self.cores[place(FIRST)]
        }

        fn step(&mut self, id: NodeId, event: CoreEvent) {
            let mut out = Output::default();
            self.cores[place(id)].step(Time::from_micros(self.now_ms * 1_000), event, &mut out);
            assert_eq!(out.fatal, None);
            self.messages.extend(out.messages);
            if let Some(entry) = out.committed.last() {
                self.step(id, CoreEvent::Applied { applied: entry.index, placed: entry.index });
            }
            if let Some(need) = out.need_state {
                let members = self.leader().members().clone();
                self.step(id, CoreEvent::StateInstalled { at: need.at_least, members });
            }
            if out.log_ops.is_empty() {
                return;
            }
            self.witness_writes += u64::from(id == WITNESS);
            if id == SECOND && self.sync_ms > 0 {
                self.syncs.push_back((self.now_ms + self.sync_ms, out.io));
            } else {
                self.step(id, CoreEvent::Durable(out.io));
            }
        }

        fn deliver(&mut self, arrives: impl Fn(&Message) -> bool) {
            while let Some(message) = self.messages.pop_front() {
                if arrives(&message) {
                    self.step(message.to, CoreEvent::Message(message));
                }
            }
        }

        fn pass(&mut self, time_ms: u64) {
            for _ in 0..time_ms / TURN_MS {
                self.deliver(|_| true);
                self.now_ms += TURN_MS;
                while let Some((_, io)) =
                    self.syncs.front().copied().filter(|(at, _)| *at <= self.now_ms)
                {
                    self.syncs.pop_front();
                    self.step(SECOND, CoreEvent::Durable(io));
                }
                for id in [FIRST, SECOND, WITNESS] {
                    self.step(id, CoreEvent::Tick);
                }
                self.deliver(|_| true);
            }
        }

        fn propose(&mut self) {
            self.propose_held_by(None);
        }

        fn propose_held_by(&mut self, holders: Option<Vec<NodeId>>) {
            let proposal = Proposal {
                origin: FIRST,
                incarnation: Incarnation::new(1),
                serial: Serial::new(self.leader().last().index.get()),
                holders,
                payload: Payload::Data(vec![7; 10]),
            };
            self.step(FIRST, CoreEvent::Propose(Arc::new(proposal)));
        }
    }

    #[test]
    fn an_origin_may_do_without_its_own_copy_but_not_without_that_of_a_prompt_server() {
        let mut cluster = Cluster::new();
        let last = cluster.leader().last();
        cluster.propose_held_by(Some(vec![FIRST]));
        assert_eq!(cluster.leader().last(), last);
        cluster.propose_held_by(Some(vec![SECOND]));
        assert_eq!(cluster.leader().last().index, last.index.next());
        assert_eq!(cluster.leader().redundancy(), Some(Redundancy::ServerBehind(FIRST)));
    }

    /// A compaction beyond what the witness has is no reason for a batch, nor for a warning.
    #[test]
    fn while_both_servers_keep_up_the_witness_writes_about_once_a_minute() {
        for compacts in [false, true] {
            let mut cluster = Cluster::new();
            for _ in 0..1_000 {
                cluster.propose();
                cluster.pass(200);
                if compacts {
                    cluster.step(FIRST, CoreEvent::Compact { through: cluster.leader().commit() });
                }
                assert_eq!(cluster.leader().redundancy(), Some(Redundancy::Full));
            }
            // Three batches. After a compaction each is a position, and the entries after it.
            assert!((3..=6).contains(&cluster.witness_writes), "{}", cluster.witness_writes);
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(24))]

        /// The server answers each heartbeat, and only its disk is slow.
        #[test]
        fn a_server_is_left_out_for_as_long_as_it_needs_over_a_second_to_confirm(
            sync_ms in prop_oneof![1_u64..=950, 1_100_u64..3_000],
        ) {
            let mut cluster = Cluster::new();
            cluster.sync_ms = sync_ms;
            for turn in 1..=120 {
                cluster.propose();
                cluster.pass(TURN_MS);
                let leader = cluster.leader();
                if sync_ms > 1_000 && turn * TURN_MS >= 1_000 {
                    prop_assert_eq!(leader.left_out(), [SECOND]);
                    prop_assert_eq!(leader.redundancy(), Some(Redundancy::ServerBehind(SECOND)));
                    prop_assert_eq!(leader.commit(), leader.last().index);
                } else {
                    prop_assert_eq!(leader.left_out(), []);
                    prop_assert_eq!(cluster.witness_writes, 0);
                }
            }
            cluster.pass(sync_ms + 500);
            prop_assert_eq!(cluster.leader().left_out(), []);
            prop_assert_eq!(cluster.leader().redundancy(), Some(Redundancy::Full));
        }
    }

    /// If the witness had the leader's last proposal, it would refuse its vote to the only server that may campaign.
    #[test]
    fn the_server_that_stays_is_elected_although_it_missed_the_last_entry_of_a_leader_that_left() {
        for change in [Change::Remove(FIRST), Change::Demote(FIRST)] {
            let mut cluster = Cluster::new();
            cluster.step(FIRST, CoreEvent::ChangeMembers { request: ChangeId(1), change });
            while cluster.leader().members().is_joint() {
                let message = cluster.messages.pop_front().unwrap();
                cluster.step(message.to, CoreEvent::Message(message));
            }
            cluster.propose();
            let last = cluster.leader().last();
            cluster.deliver(|message| match &message.body {
                Body::Append { entries, .. } if message.to == SECOND => {
                    entries.iter().all(|entry| entry.position() != last)
                }
                _ => true,
            });
            cluster.pass(3_000);
            assert_eq!(cluster.cores[place(SECOND)].role(), RoleName::Leader);
        }
    }
}
