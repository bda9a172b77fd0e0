//! Elections beside slow disks and links, and whether a witness could vote in time.

#[cfg(test)]
mod timed;

#[cfg(test)]
mod tests {
    use pickbox_raft_core::event::RoleName;
    use pickbox_raft_core::message::Body;
    use pickbox_raft_core::{CoreEvent, Redundancy, Unfitness};
    use proptest::prelude::*;

    use super::timed::Cluster;

    const WITNESS: usize = 2;
    const MINUTE_MS: u64 = 60_000;
    /// An ordinary takeover: twice the election timeout, and a few messages.
    const TAKEOVER_MS: u64 = 1_200;

    fn is_full(cluster: &Cluster) -> bool {
        cluster.leading().redundancy() == Some(Redundancy::Full)
    }

    fn is_unfit(cluster: &Cluster) -> bool {
        cluster.leading().redundancy() == Some(Redundancy::WitnessUnfit)
    }

    /// Checks that the present leader commits one entry after the other, as for the renewals of a lock.
    fn assert_stays(cluster: &mut Cluster) {
        let term = cluster.leading().term();
        for _ in 0..3 {
            cluster.commit(MINUTE_MS);
            cluster.pass(1_000);
        }
        assert_eq!(cluster.leading().term(), term);
    }

    fn delay_ms() -> impl Strategy<Value = u64> {
        prop_oneof![Just(0), 300_u64..6_000]
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(16))]

        #[test]
        fn the_first_election_is_won_however_slow_the_survivor_the_witness_and_their_link_are(
            seed in 0_u64..1_000,
            [own_ms, witness_ms, link_ms] in [delay_ms(), delay_ms(), delay_ms()],
        ) {
            let mut cluster = Cluster::with_witness(seed);
            let term = cluster.leading().term();
            let survivor = 1 - cluster.lose_leader();
            cluster.nodes[survivor].sync_ms = own_ms;
            cluster.nodes[WITNESS].sync_ms = witness_ms;
            cluster.nodes[WITNESS].link_ms = link_ms / 4;
            cluster.commit(MINUTE_MS);
            assert_stays(&mut cluster);
            prop_assert_eq!(cluster.leading().term(), term.next());
        }

        /// Here several may campaign, and each would unseat the other if elections did not get longer.
        #[test]
        fn a_bare_majority_of_slow_servers_elects_a_leader_that_stays(
            seed in 0_u64..1_000,
            count in prop::sample::select(vec![3_u64, 5]),
            disks in prop::collection::vec(prop::sample::select(vec![0_u64, 2_000, 2_000, 4_000]), 5),
            link_ms in prop::sample::select(vec![0_u64, 0, 400]),
        ) {
            let mut cluster = Cluster::of_servers(count, seed);
            let leader = cluster.lose_leader();
            cluster.nodes[(leader + 1) % 3].is_cut_off = count == 5;
            for (node, sync_ms) in cluster.nodes.iter_mut().zip(disks) {
                (node.sync_ms, node.link_ms) = (sync_ms, link_ms);
            }
            // A leader with a slow disk may still hand over to a quicker one.
            cluster.commit(2 * MINUTE_MS);
            cluster.pass(MINUTE_MS);
            cluster.commit(MINUTE_MS);
            assert_stays(&mut cluster);
        }

        #[test]
        fn the_leader_reports_redundancy_only_if_a_takeover_is_in_time(
            seed in 0_u64..1_000,
            sync_ms in 0_u64..2_500,
            link_ms in prop_oneof![Just(0), 0_u64..800],
        ) {
            let mut cluster = Cluster::with_witness(seed);
            (cluster.nodes[WITNESS].sync_ms, cluster.nodes[WITNESS].link_ms) = (sync_ms, link_ms);
            cluster.pass(150_000);
            prop_assert!(is_full(&cluster) || sync_ms > 500 || link_ms > 200, "a false alarm");
            if is_full(&cluster) {
                cluster.lose_leader();
                // A service is stopped 8.5 s after its last renewal, which may be a second old.
                cluster.commit(7_500);
            }
        }
    }

    /// Lets a survivor campaign while its requests get lost. Returns the time until it gives that election up.
    fn time_of_an_election(cluster: &mut Cluster, survivor: usize) -> u64 {
        let role = |cluster: &Cluster| cluster.nodes[survivor].core.role();
        cluster.until(TAKEOVER_MS, |it| role(it) == RoleName::Candidate);
        let began = cluster.now_ms;
        cluster.nodes[WITNESS].is_cut_off = true;
        cluster.until(MINUTE_MS, |it| role(it) == RoleName::PreCandidate);
        cluster.nodes[WITNESS].is_cut_off = false;
        cluster.now_ms - began
    }

    /// The survivor gets two late votes, and never hears the witness confirm an entry.
    fn after_late_votes() -> (Cluster, usize) {
        let mut cluster = Cluster::with_witness(1);
        let survivor = 1 - cluster.lose_leader();
        cluster.nodes[WITNESS].sync_ms = 3_000;
        for _ in 0..2 {
            cluster.nodes[WITNESS].is_cut_off = false;
            cluster.until(MINUTE_MS, |it| it.leader().is_some());
            cluster.nodes[WITNESS].is_cut_off = true;
            cluster.until(MINUTE_MS, |it| it.leader().is_none());
        }
        cluster.nodes[WITNESS].sync_ms = 0;
        (cluster, survivor)
    }

    #[test]
    fn each_late_vote_doubles_the_time_of_the_next_election() {
        let (mut cluster, survivor) = after_late_votes();
        cluster.nodes[WITNESS].is_cut_off = false;
        assert!((2_000..=4_000).contains(&time_of_an_election(&mut cluster, survivor)));
    }

    #[test]
    fn a_long_silence_leaves_elections_as_short_as_usual() {
        let (mut cluster, survivor) = after_late_votes();
        cluster.pass(MINUTE_MS);
        cluster.nodes[WITNESS].is_cut_off = false;
        for _ in 0..3 {
            assert!(time_of_an_election(&mut cluster, survivor) <= 1_010);
        }
        cluster.commit(TAKEOVER_MS);
    }

    #[test]
    fn a_commit_makes_elections_as_short_as_usual() {
        let (mut cluster, survivor) = after_late_votes();
        cluster.nodes[WITNESS].is_cut_off = false;
        cluster.commit(TAKEOVER_MS);
        cluster.nodes[WITNESS].is_cut_off = true;
        cluster.until(TAKEOVER_MS, |it| it.leader().is_none());
        cluster.nodes[WITNESS].is_cut_off = false;
        assert!(time_of_an_election(&mut cluster, survivor) <= 1_010);
    }

    #[test]
    fn a_busy_leader_hands_over_to_a_server_with_a_slow_disk() {
        let mut cluster = Cluster::of_servers(2, 1);
        let former = cluster.leader().unwrap();
        let term = cluster.leading().term();
        cluster.nodes[1 - former].sync_ms = 600;
        for _ in 0..8 {
            cluster.commit(1_000);
        }
        cluster.step(former, CoreEvent::Transfer(None));
        cluster.commit(5_000);
        assert_eq!((cluster.leader(), cluster.leading().term()), (Some(1 - former), term.next()));
    }

    #[test]
    fn the_only_voter_is_elected_although_its_own_vote_takes_long() {
        let mut cluster = Cluster::of_one_server();
        cluster.nodes[0].sync_ms = 2_000;
        cluster.commit(10_000);
        assert_eq!(cluster.leading().term().get(), 1);
    }

    #[test]
    fn a_witness_writes_about_once_a_minute_whether_the_cluster_rests_or_works() {
        for is_idle in [true, false] {
            let mut cluster = Cluster::with_witness(1);
            cluster.is_idle = is_idle;
            let before = cluster.nodes[WITNESS].syncs;
            for _ in 0..60 {
                if !is_idle {
                    cluster.commit(1_000);
                }
                cluster.pass(10_000);
                assert!(is_full(&cluster));
            }
            assert!((8..=10).contains(&(cluster.nodes[WITNESS].syncs - before)));
        }
    }

    #[test]
    fn a_slow_or_hanging_disk_is_found_in_an_idle_cluster_and_counts_again_when_it_is_quick() {
        for (sync_ms, ends_within_ms) in [(1_500, 40_000), (4_000, 40_000), (90_000, 125_000)] {
            let mut cluster = Cluster::with_witness(1);
            cluster.is_idle = true;
            cluster.nodes[WITNESS].sync_ms = sync_ms;
            cluster.until(85_000, |it| is_unfit(it));
            assert!(cluster.nodes[WITNESS].core.witness_unfitness().is_some());
            for _ in 0..2 * MINUTE_MS / 1_000 {
                cluster.pass(1_000);
                assert!(is_unfit(&cluster), "the alarm flaps");
            }
            cluster.nodes[WITNESS].sync_ms = 0;
            cluster.until(ends_within_ms, |it| is_full(it));
        }
    }

    #[test]
    fn one_slow_sync_now_and_then_raises_no_alarm() {
        let mut cluster = Cluster::with_witness(1);
        let before = cluster.nodes[WITNESS].syncs;
        cluster.until(5 * MINUTE_MS, |it| {
            let syncs = it.nodes[WITNESS].syncs - before;
            it.nodes[WITNESS].sync_ms = if syncs.is_multiple_of(2) { 8_000 } else { 100 };
            assert!(is_full(it));
            syncs == 6
        });
    }

    #[test]
    fn a_slow_server_counts_for_as_long_as_it_writes() {
        let mut cluster = Cluster::with_witness(1);
        let standby = 1 - cluster.leader().unwrap();
        cluster.nodes[standby].sync_ms = 2_000;
        for _ in 0..2 {
            cluster.commit(5_000);
            cluster.pass(3_000);
        }
        let Some(Unfitness::Slow(delays)) = cluster.leading().witness_unfitness() else { panic!() };
        assert_eq!(delays.server, cluster.nodes[standby].core.id());
        cluster.until(11_000, |it| is_full(it));
    }

    #[test]
    fn a_witness_with_a_full_disk_is_unfit_and_still_votes() {
        let mut cluster = Cluster::with_witness(1);
        cluster.step(WITNESS, CoreEvent::DiskFull(true));
        cluster.pass(200);
        assert_eq!(cluster.leading().witness_unfitness(), Some(Unfitness::DiskFull));
        let former = cluster.lose_leader();
        cluster.commit(TAKEOVER_MS);
        cluster.nodes[former].is_cut_off = false;
        cluster.until(5_000, |it| is_unfit(it));
        cluster.step(WITNESS, CoreEvent::DiskFull(false));
        cluster.until(200, |it| is_full(it));
    }

    /// It proves nothing, and reports an average of at most a second.
    #[test]
    fn a_witness_of_the_former_version_counts_whatever_its_syncs_take() {
        let mut cluster = Cluster::with_witness(1);
        cluster.alter = |message| {
            if let Body::HeartbeatReply { sync_us, .. } = &mut message.body
                && message.from.is_witness()
            {
                *sync_us = 1_000_000;
            }
        };
        cluster.pass(2 * MINUTE_MS);
        assert!(is_full(&cluster));
    }

    #[test]
    fn a_vote_is_refused_only_if_the_witness_has_said_so() {
        let mut cluster = Cluster::with_witness(1);
        cluster.nodes[WITNESS].sync_ms = 5_000;
        let survivor = 1 - cluster.lose_leader();
        cluster.until(MINUTE_MS, |it| {
            assert!(!it.nodes[survivor].core.is_refused_by_witness());
            it.leader().is_some()
        });
        cluster.commit(MINUTE_MS);

        // The other server lacks that entry.
        cluster.lose_leader();
        let behind = 1 - survivor;
        cluster.nodes[behind].is_cut_off = false;
        cluster.until(5_000, |it| it.nodes[behind].core.is_refused_by_witness());
        cluster.nodes[WITNESS].is_cut_off = true;
        cluster.until(5_000, |it| !it.nodes[behind].core.is_refused_by_witness());
    }
}
