//! The log and the old versions for a member that is away.

use pickbox_raft::api::{Command, Release};
use pickbox_raft_core::log::{Content, Payload};
use pickbox_types::content_id::ContentId;
use pickbox_types::level::Level;
use pickbox_types::problem_kind::ProblemKind;

use super::fleet::{Fleet, share};
use crate::agreed::payload;
use crate::engine::lifecycle::catchup::sender::HELD_LOG_BYTES_MAX;

/// The second host misses one edit.
fn with_one_away() -> Fleet {
    let mut fleet = Fleet::new(3);
    share(&mut fleet, 0, "a", "first");
    fleet.pass(1, 10_000);
    edit(&mut fleet, "second");
    fleet
}

fn edit(fleet: &mut Fleet, text: &str) {
    fleet.hosts[0].write("a", text);
    fleet.look(0);
    fleet.settle_others(1);
}

fn released(fleet: &Fleet, host: usize) -> Release {
    let last = fleet.commands.iter().rev().find_map(|(at, command)| match command {
        Command::Checkpoint(release) if *at == host => Some(*release),
        _ => None,
    });
    last.unwrap()
}

fn fills_history(fleet: &mut Fleet) -> bool {
    let alarms = fleet.hosts[1].engine().store_status().unwrap().alarms;
    alarms.iter().any(|alarm| alarm.kind == ProblemKind::HistoryFilling)
}

#[test]
fn every_node_keeps_what_a_member_lacks_until_that_has_it() {
    let mut fleet = with_one_away();
    let [through, lacked_after] = [0, 1].map(|at| fleet.hosts[at].engine().index.position().index);
    for at in [0, 2] {
        fleet.hosts[at].engine().disk.space.told = Some(1 << 40);
        fleet.checkpoint(at);
        let kept = Release { through, lacked_after, kept_bytes_max: HELD_LOG_BYTES_MAX };
        assert_eq!(released(&fleet, at), kept);
    }
    fleet.settle();
    fleet.pass(1, 10_000);
    assert_eq!([0, 2].map(|at| released(&fleet, at)), [Release::all(through); 2]);
}

#[test]
fn a_full_disk_ends_the_kept_log_also_after_a_restart() {
    let mut fleet = with_one_away();
    fleet.stop(0);
    fleet.start(0);
    for (free, kept_bytes_max) in [(1 << 40, HELD_LOG_BYTES_MAX), (0, 0)] {
        fleet.hosts[0].engine().disk.space.told = Some(free);
        fleet.pass(0, 1_000);
        let release = released(&fleet, 0);
        assert!(release.lacked_after < release.through, "{release:?}");
        assert_eq!(release.kept_bytes_max, kept_bytes_max);
    }
}

#[test]
fn a_state_raises_an_alarm_only_for_a_missed_version() {
    for has_missed in [false, true] {
        let mut fleet = with_one_away();
        if has_missed {
            edit(&mut fleet, "the third");
        }
        // It neither places nor fetches anything.
        fleet.hosts[1].engine().lose_root();
        fleet.need_state(1, 0);
        (0..3).for_each(|_| fleet.pass(0, 100));
        assert_eq!(fleet.hosts[1].next, fleet.log_len());
        assert_eq!(fills_history(&mut fleet), has_missed);
    }
}

#[test]
fn a_large_version_that_came_and_went_meanwhile_is_fetched() {
    let (mut fleet, large) = (with_one_away(), "x".repeat(40_000));
    fleet.stop(1);
    edit(&mut fleet, &large);
    edit(&mut fleet, "the last");
    for entry in &mut fleet.log[fleet.hosts[1].next..] {
        let Content::Proposal(proposal) = &mut entry.content else { continue };
        let Payload::Data(bytes) = &mut proposal.payload else { continue };
        let mut change = payload::decode(bytes).unwrap();
        change.wall_ms -= 60_000;
        *bytes = payload::encode(&change, Level::UNTRACK).unwrap();
    }
    fleet.start(1);
    fleet.settle();
    assert!(fleet.hosts[1].engine().disk.history.has_version(ContentId::of(large.as_bytes())));
    assert!(!fills_history(&mut fleet));
}
